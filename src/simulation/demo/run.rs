//! The demo's main loop: publish, send while killing workers, wait until nothing is open, compare.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures_util::{StreamExt as _, stream};
use serde_json::json;
use sqlx::PgPool;
use tokio_util::sync::CancellationToken;

use super::args::DemoArgs;
use super::channels::{CHANNELS, DemoProviders};
use super::config_file::Folder;
use super::intakes;
use super::observed::ChannelObservation;
use super::progress::DemoProgress;
use super::reconciled::reconcile;
use super::report::{ChannelReport, DemoReport};
use super::setup::{Servers, Setup};
use super::workers::{Workers, kills};
use nuncio_domain::message::notification::Kind;
use nuncio_engine::broker::publisher::Publisher;

/// How often the providers' counters are polled.
const TICK: Duration = Duration::from_millis(20);

/// How often the ledger is polled.
const LEDGER_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The time without progress after which the demo gives up: a few times the lease of a killed resolver.
const GIVE_UP_AFTER: Duration = Duration::from_secs(90);

/// Runs the whole demo. `None`: shut down. No worker outlives it.
pub(super) async fn run(
    args: &DemoArgs,
    servers: &Servers,
    setup: &Setup,
    folder: &Folder,
    providers: &DemoProviders,
    progress: &DemoProgress,
    stop: &CancellationToken,
) -> anyhow::Result<Option<DemoReport>> {
    let publishing = publish(setup, args.messages, progress);
    let Some(published) = stop.run_until_cancelled(publishing).await else {
        return Ok(None);
    };
    published?;
    let published = u64::from(args.messages) * CHANNELS.len() as u64;
    let mut workers = Workers::start(folder, args.workers)?;
    let mut run = DemoRun {
        setup,
        providers,
        progress,
        workers: &mut workers,
        kills: kills(args.seed, args.kills, published).into(),
        killed: 0,
        published,
    };
    let finalized = stop.run_until_cancelled(run.wait_until_terminal()).await;
    let killed = run.killed;
    workers.stop().await?;
    let Some(finalized) = finalized else {
        return Ok(None);
    };
    finalized?;
    let names = CHANNELS.map(|channel| channel.name);
    let Some(reconciled) = stop.run_until_cancelled(reconcile(setup, &names)).await else {
        return Ok(None);
    };
    let mut channels = Vec::new();
    for (channel, reconciled) in CHANNELS.into_iter().zip(reconciled?) {
        let mut observed =
            ChannelObservation::of(&channel, args.messages, setup, providers).await?;
        observed.reconciled = Some(reconciled);
        channels.push(ChannelReport::new(args, channel, observed));
    }
    let seconds = progress.seconds();
    let ways = intakes::show(&args.name, servers, setup);
    let Some(ways) = stop.run_until_cancelled(ways).await else {
        return Ok(None);
    };
    Ok(Some(DemoReport {
        args: args.clone(),
        killed,
        seconds,
        config: folder.config(),
        channels,
        ways: ways?,
        kept: false,
    }))
}

struct DemoRun<'a, 'f> {
    setup: &'a Setup,
    providers: &'a DemoProviders,
    progress: &'a DemoProgress,
    workers: &'a mut Workers<'f>,
    /// The requests after which the next kills come.
    kills: VecDeque<u64>,
    killed: u32,
    published: u64,
}

impl DemoRun<'_, '_> {
    async fn wait_until_terminal(&mut self) -> anyhow::Result<()> {
        let (mut seen, mut moved) = (LedgerSnapshot::default(), Instant::now());
        loop {
            let polled_at = Instant::now();
            let now = snapshot(&self.setup.pool).await?;
            if now != seen {
                (seen, moved) = (now, polled_at);
            }
            if now.rows >= self.published && now.open == 0 {
                self.show(now, self.providers.requests().await?);
                return Ok(());
            }
            if moved.elapsed() > GIVE_UP_AFTER {
                self.progress.line("no more progress; giving up");
                return Ok(());
            }
            self.workers.check()?;
            while polled_at.elapsed() < LEDGER_POLL_INTERVAL {
                let requests = self.providers.requests().await?;
                self.show(now, requests);
                let due = self.kills.front().is_some_and(|point| requests >= *point);
                if due && self.workers.in_mid_flight() {
                    self.kills.pop_front();
                    self.kill(requests).await?;
                    moved = Instant::now();
                }
                tokio::time::sleep(TICK).await;
            }
        }
    }

    async fn kill(&mut self, requests: u64) -> anyhow::Result<()> {
        let claims = snapshot(&self.setup.pool).await?.claims;
        let replaced = self.workers.replace_one().await?;
        self.killed += 1;
        self.progress.line(&format!(
            "killed {} after {requests} requests, with {claims} claims in flight; started {}",
            replaced.killed, replaced.started
        ));
        Ok(())
    }

    fn show(&self, snapshot: LedgerSnapshot, requests: u64) {
        let open = snapshot.open;
        let state = format!("{open} open; {requests} requests, {} kills", self.killed);
        self.progress.finished(snapshot.finished(), &state);
    }
}

/// A snapshot of all channels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LedgerSnapshot {
    rows: u64,
    /// Rows neither final nor parked.
    open: u64,
    /// Claims that are not in doubt.
    claims: u64,
    /// The sum of all attempt numbers, which grows with any progress.
    attempts: u64,
}

impl LedgerSnapshot {
    fn finished(self) -> u64 {
        self.rows - self.open
    }
}

async fn snapshot(pool: &PgPool) -> sqlx::Result<LedgerSnapshot> {
    let seen = sqlx::query!(
        r#"select count(*) as "rows!",
                  count(*) filter (where phase in ('queued', 'sending')) as "open!",
                  count(*) filter (where phase = 'sending' and doubt_since is null) as "claims!",
                  coalesce(sum(attempt), 0)::bigint as "attempts!"
           from notification"#
    )
    .fetch_one(pool)
    .await?;
    let count = |n: i64| u64::try_from(n).unwrap_or(0);
    Ok(LedgerSnapshot {
        rows: count(seen.rows),
        open: count(seen.open),
        claims: count(seen.claims),
        attempts: count(seen.attempts),
    })
}

/// Publishes awaiting the broker's confirm at one time.
const MAX_UNCONFIRMED: usize = 100;

/// Puts `messages` notifications on each channel's queue. When it returns, the broker has
/// confirmed every one of them.
async fn publish(setup: &Setup, messages: u32, progress: &DemoProgress) -> anyhow::Result<()> {
    let connection = setup.connect().await?;
    let publisher = Publisher::on_connection(&connection, &setup.config.broker.exchange).await?;
    let all = (1..=messages).flat_map(|number| {
        let channels = setup.config.channels.iter();
        channels.map(move |channel| (&*channel.name, body(channel.kind, number)))
    });
    let publisher = &publisher;
    let mut confirms = stream::iter(all)
        .map(|(channel, body)| async move { publisher.publish(channel, &body, None).await })
        .buffer_unordered(MAX_UNCONFIRMED);
    while let Some(confirmed) = confirms.next().await {
        confirmed.context("a notification could not be published")?;
        progress.published();
    }
    // The broker has them all; how the connection ends does not matter.
    let _ = connection.close(200, "done".into()).await;
    Ok(())
}

/// Numbers and addresses are from ranges reserved for fiction.
fn body(kind: Kind, number: u32) -> Vec<u8> {
    // As a producer makes it: from what happened, so that it is the same at every retry.
    let key = format!("order-{number:04}-shipped");
    let text = format!("Your order {number} is on its way.");
    let body = match kind {
        Kind::Sms => json!({
            "version": 1, "key": key, "text": text,
            "to": format!("+447700900{:03}", number % 1000),
        }),
        Kind::Email => json!({
            "version": 1, "key": key, "text": text,
            "subject": format!("Order {number}"),
            "to": format!("customer-{number}@example.org"),
        }),
    };
    body.to_string().into_bytes()
}
