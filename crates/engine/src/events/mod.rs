//! Status events for the application, published to an exchange and posted to webhooks.
//!
//! | module | purpose |
//! |---|---|
//! | [`ledger::event::triggers`](nuncio_ledger::event::triggers) | database triggers record every change |
//! | `lease` | one process at a time sends to a destination, which preserves order |
//! | `cloud_event` | encodes a change as a CloudEvent |
//! | `exchange` | publishes to the topic exchange; events are deleted after the publisher confirm, and refused ones are set aside |
//! | `webhook` | posts signed events, with retries |
//! | `window` | keeps requests to a webhook in flight, one per notification |
//! | `pacing` | sizes the window, and only probes a webhook that is unavailable |
//! | `backlog` | reports how many events are pending, and for how long |
//!
//! Each destination has its own queue in the ledger. No database resource is held during a send.

mod backlog;
mod cloud_event;
mod exchange;
mod lease;
mod pacing;
mod webhook;
mod window;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use thiserror::Error;
use tokio_util::sync::CancellationToken;

use crate::broker::connection::BrokerError;
use crate::broker::publisher::PublishError;
use crate::broker::topology::Topology;
use crate::worker::poll::Wakeups;
use nuncio_config::{self as config, Broker, Config};
use nuncio_domain::event::{Destination, EncodedEvent, QUARANTINE_EVENT};
use nuncio_ledger::event::PendingEvent;
use nuncio_ledger::event::recipient::RecipientEvent;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::client::Client;
use nuncio_telemetry::metrics::Metrics;
use nuncio_telemetry::metrics::events::destination as label;

#[derive(Debug, Error)]
enum EventSendError {
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error(transparent)]
    Open(#[from] BrokerError),
    #[error(transparent)]
    Publish(#[from] PublishError),
}

/// The `events` role.
pub struct EventDispatcher {
    ledger: Ledger,
    client: Client,
    metrics: Arc<Metrics>,
    broker: Broker,
    topology: Arc<Topology>,
    wakeups: Wakeups,
    settings: Option<config::EventsConfig>,
    /// The configured topics are recorded in the ledger.
    is_subscribed: AtomicBool,
}

impl EventDispatcher {
    /// Creates the role, whether or not `[events]` is configured.
    #[must_use]
    pub fn new(
        config: &Config,
        ledger: Ledger,
        client: Client,
        metrics: Arc<Metrics>,
        topology: Arc<Topology>,
        wakeups: Wakeups,
    ) -> Self {
        Self {
            ledger,
            client,
            metrics,
            broker: config.broker.clone(),
            topology,
            wakeups,
            settings: config.events.clone(),
            is_subscribed: AtomicBool::new(false),
        }
    }

    /// Installs the triggers if that is possible without waiting. Otherwise [`EventDispatcher::run`] retries.
    #[nuncio_runtime::boxed]
    pub async fn enable(&self) {
        if let Err(error) = self.subscribe().await {
            tracing::warn!(%error, "events about recipients and the quarantine are not recorded yet");
        }
        for destination in self.destinations() {
            drop(self.metrics.events.sent.get_or_create(&label(destination)));
            match self.ledger.enable_events(destination, 1).await {
                Ok(true) => {}
                Ok(false) => tracing::warn!(%destination, "events are not recorded yet"),
                Err(error) => tracing::warn!(%error, %destination, "events are not recorded yet"),
            }
        }
    }

    /// Sends until `stop`. Without `[events]`, only reports events that the ledger still records.
    #[nuncio_runtime::boxed]
    pub async fn run(self, stop: CancellationToken) {
        let publishing = async {
            if let Some(settings) = &self.settings
                && settings.publishes()
            {
                exchange::publish(&self, settings, &stop).await;
            }
        };
        let posting = async {
            if let Some(settings) = &self.settings {
                let mut senders = Vec::new();
                for webhook in &settings.webhooks {
                    senders.push(webhook::post(&self, settings, webhook, &stop));
                }
                join_all(senders).await;
            }
        };
        tokio::join!(publishing, posting, backlog::watch(&self, &stop));
    }

    fn destinations(&self) -> Vec<Destination> {
        self.settings
            .as_ref()
            .map(|settings| settings.destinations.clone())
            .unwrap_or_default()
    }

    /// Records the configured topics in the ledger, unless this process already has.
    async fn subscribe(&self) -> Result<(), LedgerError> {
        if let Some(settings) = &self.settings
            && !self.is_subscribed.load(Ordering::Relaxed)
        {
            for &destination in &settings.destinations {
                let topics = settings.topics(destination);
                self.ledger.subscribe(destination, &topics).await?;
            }
            self.is_subscribed.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    fn count_sent(&self, destination: Destination, events: usize) {
        let sent = &self.metrics.events.sent;
        sent.get_or_create(&label(destination))
            .inc_by(events as u64);
    }

    /// Reads and encodes the oldest events of the optional topics.
    async fn read_topics(
        &self,
        destination: Destination,
        settings: &config::EventsConfig,
        limit: u32,
    ) -> Result<Vec<(RecipientEvent, EncodedEvent)>, LedgerError> {
        self.subscribe().await?;
        if settings.topics(destination).is_empty() {
            return Ok(Vec::new());
        }
        let ledger = &self.ledger;
        let mut events = ledger.recipient_events(destination, limit).await?;
        if events.iter().any(|event| event.name == QUARANTINE_EVENT) {
            let rows: Vec<i64> = events.iter().map(|event| event.row).collect();
            let outdated = ledger.discard_outdated_quarantine_events(destination, &rows);
            let outdated = outdated.await?;
            events.retain(|event| !outdated.contains(&event.row));
        }
        let encoded = events.into_iter().map(|event| {
            let encoded = cloud_event::encode_topical(&event);
            (event, encoded)
        });
        Ok(encoded.collect())
    }

    /// Reads and encodes the oldest events, skipping those of pruned notifications. Also returns the ids of all rows
    /// read.
    async fn read(
        &self,
        destination: Destination,
        settings: &config::EventsConfig,
        limit: u32,
    ) -> Result<(Vec<i64>, Vec<(PendingEvent, EncodedEvent)>), LedgerError> {
        let events = self
            .ledger
            .events(destination, limit, settings.recipient)
            .await?;
        let mut rows: Vec<i64> = events.iter().map(|event| event.row).collect();
        rows.dedup();
        let encoded = events.into_iter().filter_map(|event| {
            let encoded = cloud_event::encode(&event);
            if encoded.is_none() {
                tracing::warn!(
                    notification = %event.notification_id, news = event.change.as_str(), %destination,
                    "event dropped: its notification was pruned before it could be sent"
                );
            }
            Some((event, encoded?))
        });
        Ok((rows, encoded.collect()))
    }
}
