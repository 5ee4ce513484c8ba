//! Times an action while login codes flow.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use crate::message::body;
use crate::stub::Stub;

/// The channel for login codes, and its provider.
pub(super) const CODES: &str = "codes";

/// Short enough that even the fastest command meets a code.
const CODE_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Serialize)]
pub(super) struct Timing {
    pub(super) action: &'static str,
    /// Until the last message is accepted, or the command has exited.
    pub(super) seconds: f64,
    /// Until the last message has reached the provider. Absent if the action sends nothing.
    pub(super) seconds_until_sent: Option<f64>,
    /// From a code's post to its arrival at the provider.
    pub(super) slowest_code_ms: f64,
}

pub(super) struct Timer<'a> {
    api: SocketAddr,
    /// Shared by all actions, because creating a client blocks while it reads the system's certificates.
    client: reqwest::Client,
    provider: &'a Stub,
    /// Gets only the codes, so that its delays are theirs.
    code_provider: &'a Stub,
    codes: u64,
    /// The messages that the actions have sent so far.
    pub(super) messages: u64,
    pub(super) timings: Vec<Timing>,
}

impl<'a> Timer<'a> {
    pub(super) fn new(api: SocketAddr, provider: &'a Stub, code_provider: &'a Stub) -> Self {
        Self {
            api,
            client: reqwest::Client::new(),
            provider,
            code_provider,
            codes: 0,
            messages: 0,
            timings: Vec::new(),
        }
    }

    /// Posts codes until `action` has ended and its `messages` are sent. Fails unless each code arrives exactly once.
    pub(super) async fn time(
        &mut self,
        name: &'static str,
        messages: u64,
        action: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        eprintln!("  {name}");
        self.code_provider.reset().await?;
        let stop = CancellationToken::new();
        let posting = tokio::spawn(post_codes(
            self.client.clone(),
            self.api,
            self.codes,
            stop.clone(),
        ));
        let stop = stop.drop_guard();

        let start = Instant::now();
        action.await.context(name)?;
        let seconds = start.elapsed().as_secs_f64();
        self.messages += messages;
        let (_, sent_at) = self.provider.reached(self.messages).await.context(name)?;
        drop(stop);

        let codes = posting.await?.context("cannot post a login code")?;
        self.codes += codes;
        self.code_provider.reached(codes).await.context(CODES)?;
        let totals = self.code_provider.totals().await?;
        anyhow::ensure!(
            totals.sent == codes && totals.references == Some(codes),
            "posted {codes} login codes during {name}, but the provider got {} ({} distinct)",
            totals.sent,
            totals.references.unwrap_or_default()
        );
        let delays = totals.publish_to_arrival;
        let delays = delays.context("the provider received no publish timestamps")?;
        self.timings.push(Timing {
            action: name,
            seconds,
            seconds_until_sent: (messages > 0).then(|| (sent_at - start).as_secs_f64()),
            slowest_code_ms: delays.max_us / 1000.0,
        });
        Ok(())
    }
}

/// Posts at least one code, and returns how many. A slow response does not delay the next post.
async fn post_codes(
    client: reqwest::Client,
    api: SocketAddr,
    first: u64,
    stop: CancellationToken,
) -> anyhow::Result<u64> {
    let mut ticks = interval(CODE_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let (mut posts, mut count) = (JoinSet::new(), 0);
    while count == 0 || !stop.is_cancelled() {
        ticks.tick().await;
        let post = client
            .post(format!("http://{api}/v1/notifications"))
            .header("content-type", "application/json")
            .body(body(CODES, first + count, false));
        posts.spawn(async move { post.send().await?.error_for_status()?.bytes().await });
        count += 1;
    }
    for response in posts.join_all().await {
        response?;
    }
    Ok(count)
}
