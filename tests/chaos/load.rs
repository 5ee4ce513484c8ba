//! The producer of a round. Like a producer with an outbox, it keeps its messages and republishes those that were
//! unconfirmed or lost with a deleted queue.

use std::time::Duration;

use chrono::{DateTime, Utc};
use fastrand::Rng;
use futures_util::future::try_join_all;
use lapin::Connection;
use nuncio::broker::publisher::{PublishError, Publisher};
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::harness::{Broker, Config, Deadline, World, body};
use crate::schedule::Setup;

/// The channels of a round.
pub const CHANNELS: [&str; 4] = ["amo", "alo", "amo-full", "alo-log"];

/// Messages that are published at the same time.
const CHUNK: usize = 20;

/// The timeout for a chunk: a broker with a memory alarm never responds.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

/// A channel and a key.
pub type Message = (String, String);

/// The distinct messages of a round, shuffled by the seed.
pub fn messages(setup: &Setup, rng: &mut Rng) -> Vec<Message> {
    let mut all: Vec<Message> = CHANNELS
        .into_iter()
        .flat_map(|channel| (1..=setup.messages).map(move |number| (channel, number)))
        .map(|(channel, number)| (channel.to_owned(), format!("{channel}-order-{number}")))
        .collect();
    rng.shuffle(&mut all);
    all
}

/// Whether a message has no timestamp even in a round that restores the ledger, so that only the listing protects it.
pub fn is_undated(key: &str) -> bool {
    key.ends_with(['0', '2', '4', '6', '8'])
}

pub struct Producer<'w> {
    world: &'w World,
    exchange: String,
    open: Option<(Connection, Publisher)>,
    /// Messages that the broker has confirmed.
    pub confirmed: u64,
    /// The `occurred_at` of every other message, for rounds that restore the ledger.
    pub occurred_at: Option<DateTime<Utc>>,
}

/// Requests republishing. The producer finishes when this is dropped.
pub struct Republisher {
    sender: mpsc::UnboundedSender<Vec<Message>>,
    all: Vec<Message>,
}

impl Republisher {
    /// Returns the handle and the producer's receiving end.
    pub fn new(all: &[Message]) -> (Self, mpsc::UnboundedReceiver<Vec<Message>>) {
        let (sender, inbox) = mpsc::unbounded_channel();
        let all = all.to_vec();
        (Self { sender, all }, inbox)
    }

    /// Republishes everything, after any pending messages.
    pub fn replay(&self) {
        for chunk in self.all.chunks(CHUNK) {
            let _ = self.sender.send(chunk.to_vec());
        }
    }
}

impl<'w> Producer<'w> {
    pub fn new(world: &'w World, config: &Config) -> Self {
        Self {
            world,
            exchange: config.exchange(),
            open: None,
            confirmed: 0,
            occurred_at: None,
        }
    }

    /// Publishes the copies of each message, spread over time so that faults hit messages at every stage.
    pub async fn publish_all(&mut self, all: &[Message], setup: &Setup) {
        let chunks: Vec<&[Message]> = all.chunks((CHUNK / setup.copies).max(1)).collect();
        let pause = setup.over / u32::try_from(chunks.len()).expect("a few hundred");
        let began = Instant::now();
        for (number, chunk) in (0_u32..).zip(chunks) {
            tokio::time::sleep_until(began + pause * number).await;
            let copies = chunk
                .iter()
                .flat_map(|message| std::iter::repeat_n(message, setup.copies));
            self.publish(&copies.cloned().collect::<Vec<_>>()).await;
        }
    }

    /// Republishes on request until the [`Republisher`] is dropped.
    pub async fn republish_on_request(
        &mut self,
        mut republisher: mpsc::UnboundedReceiver<Vec<Message>>,
    ) {
        while let Some(chunk) = republisher.recv().await {
            self.publish(&chunk).await;
        }
    }

    /// Retries until the whole chunk is confirmed.
    async fn publish(&mut self, chunk: &[Message]) {
        let mut patience = Deadline::new();
        loop {
            let done = tokio::time::timeout(PUBLISH_TIMEOUT, self.try_publish(chunk)).await;
            if let Ok(Ok(())) = done {
                break;
            }
            assert!(!patience.has_expired(), "cannot publish: {done:?}");
            self.open = None;
            // The broker is restarting; an immediate retry would be refused again.
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        for (channel, key) in chunk {
            let body = self.body(channel, key);
            self.world.record_published(channel, body.as_bytes());
        }
        self.confirmed += chunk.len() as u64;
    }

    fn body(&self, channel: &str, key: &str) -> String {
        let mut body = body(channel, key);
        if let Some(at) = self.occurred_at.filter(|_| !is_undated(key)) {
            body["occurred_at"] = json!(at);
        }
        body.to_string()
    }

    async fn try_publish(&mut self, chunk: &[Message]) -> Result<(), PublishError> {
        if self.open.is_none() {
            self.open = Some(connect(&self.world.broker, &self.exchange).await?);
        }
        let Some((_, publisher)) = &self.open else {
            return Ok(());
        };
        let each = chunk.iter().map(|(channel, key)| {
            let body = self.body(channel, key);
            async move { publisher.publish(channel, body.as_bytes(), None).await }
        });
        // The first failure aborts the chunk.
        try_join_all(each).await.map(|_| ())
    }
}

async fn connect(broker: &Broker, exchange: &str) -> lapin::Result<(Connection, Publisher)> {
    let (connection, channel) = broker.try_channel().await?;
    let publisher = Publisher::new(channel, exchange).await?;
    Ok((connection, publisher))
}
