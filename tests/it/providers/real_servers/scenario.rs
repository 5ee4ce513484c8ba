//! 200 at-most-once messages through a proxy that loses requests and responses, with one worker killed.
//!
//! A test calls [`Scenario::run`], settles what only its server's evidence can, and calls [`Scenario::judge`].

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use crate::harness::{Audit, Channel, Config, Loss, Proxy, Row, Supports, World, body, wait_until};

/// The name of the channel and of its provider.
pub const CHANNEL: &str = "real";

pub const MESSAGES: usize = 200;

/// Published before the worker is killed. The rest follow its replacement.
const FIRST_MESSAGES: usize = 120;

/// The worker is killed while it waits for the response to this request.
const KILLED_AT: u64 = 100;

/// Later requests lose nothing, so that every loss is followed by acceptances, which a lookup needs as controls.
const LOSSES_END: u64 = 160;

/// How many requests are lost, and how many responses besides the killed worker's.
pub const LOSSES: usize = 16;

fn loss(request: u64) -> Option<Loss> {
    match (request, request % 10) {
        (KILLED_AT, _) => Some(Loss::HeldResponse),
        (..LOSSES_END, 3) => Some(Loss::Request),
        (..LOSSES_END, 7) => Some(Loss::Response),
        _ => None,
    }
}

/// How nuncio talks to the server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// Email, without TLS.
    Smtp,
    /// SMS, in requests without a body.
    HttpGet,
}

pub struct Scenario {
    pub world: World,
    pub config: Config,
    protocol: Protocol,
    proxy: Proxy,
}

impl Scenario {
    /// `provider` is the content of `[providers.real]`, with `{address}` for the server's address.
    pub async fn new(protocol: Protocol, server: SocketAddr, provider: &str) -> Self {
        let (world, proxy) = tokio::join!(World::new(), Proxy::for_address(server));
        let channel = channel(protocol, provider).provider_at(proxy.address);
        let config = world.config().channel(channel);
        Self {
            world,
            config,
            protocol,
            proxy,
        }
    }

    /// Sends the messages, and returns their rows once all are final or parked. Its workers have stopped by then.
    pub async fn run(&self) -> Vec<Row> {
        let end = match self.protocol {
            Protocol::Smtp => "\r\n.\r\n",
            Protocol::HttpGet => "\r\n\r\n",
        };
        self.proxy.lose(end, loss);
        self.publish(0..FIRST_MESSAGES).await;
        let mut killed = self.world.start(&self.config).await;
        wait_until("a response is held", async || {
            (self.proxy.requests() > KILLED_AT).then_some(())
        })
        .await;
        killed.kill().await;
        self.world.advance_time(Duration::from_secs(61)).await;

        let worker = self.world.start(&self.config).await;
        self.publish(FIRST_MESSAGES..MESSAGES).await;
        let rows = self.world.wait_until_terminal(MESSAGES).await;
        worker.stop().await;
        assert!(self.proxy.requests() >= LOSSES_END, "every loss happened");
        rows
    }

    async fn publish(&self, numbers: Range<usize>) {
        let publisher = self.world.publisher(&self.config).await;
        let messages: Vec<_> = numbers
            .map(|number| message(self.protocol, &format!("message-{number}")))
            .collect();
        let published = messages.iter().map(|one| publisher.json(CHANNEL, one));
        futures_util::future::join_all(published).await;
    }

    /// Asserts that nobody got two, that everything that arrived is `sent`, and that nothing else is. `arrivals` lists
    /// the recipient of each message at the receiving end, which may lag, as may receipts. Returns the rows.
    pub async fn judge(&self, arrivals: impl AsyncFn() -> Vec<String>) -> Vec<Row> {
        let mut reported = Vec::new();
        let rows = wait_until("exactly what arrived is sent", async || {
            let mut arrived = BTreeSet::new();
            for to in arrivals().await {
                assert!(arrived.insert(to.clone()), "{to} got two");
            }
            let rows = self.world.rows().await;
            let sent = rows.iter().filter(|row| row.phase == Phase::Sent);
            let sent: BTreeSet<_> = sent.map(|row| row.recipient.clone()).collect();
            let different: Vec<_> = sent.symmetric_difference(&arrived).cloned().collect();
            if different != reported {
                eprintln!("either sent or arrived: {different:?}");
                reported = different;
            }
            reported.is_empty().then_some(rows)
        })
        .await;

        let sent = || rows.iter().filter(|row| row.phase == Phase::Sent);
        let by_evidence = sent().filter(|row| row.settled_by.as_deref() != Some("answer"));
        assert!(by_evidence.count() >= LOSSES, "evidence settled the losses");
        let audit = Audit {
            sent_elsewhere: sent().map(|row| (row.id.to_string(), 1)).collect(),
            ..Audit::default()
        };
        self.world.audit_with(&self.config, &audit).await;
        rows
    }
}

/// The at-most-once channel [`CHANNEL`] with this provider.
pub fn channel(protocol: Protocol, provider: &str) -> Channel {
    let mut channel = Channel::new(CHANNEL, AtMostOnce, Supports::Nothing).concurrency(8);
    channel.service = Some(format!("request_timeout = \"20s\"\n{provider}"));
    match protocol {
        Protocol::HttpGet => channel.setting("from = \"ACME\""),
        Protocol::Smtp => Channel {
            kind: "email",
            ..channel.setting("from = \"shop@example.com\"")
        },
    }
}

/// A message to a recipient that depends on the key alone.
pub fn message(protocol: Protocol, key: &str) -> Value {
    let mut message = body(CHANNEL, key);
    if protocol == Protocol::Smtp {
        message["to"] = json!(format!("{key}@example.org"));
        message["subject"] = json!("Your order has shipped");
    }
    message
}
