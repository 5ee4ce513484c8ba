//! Intake for commands and the console when there is no broker. Messages become queued rows, which the workers send.

use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::batch::{IngestResult, Ingester};
use super::raw::RawMessage;
use crate::worker::breakers::Breakers;
use crate::worker::lane::{Lane, LaneContext};
use crate::worker::limiter::Limiters;
use crate::worker::settler::Settler;
use nuncio_config::Config;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::client::Client;
use nuncio_telemetry::log_throttle::LogThrottle;
use nuncio_telemetry::metrics::Metrics;

/// How long a failing write is retried. An operator is waiting.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a message may not have been stored. Submitting it again is safe.
#[derive(Debug, Error)]
pub enum DirectIntakeError {
    /// The configuration has no such channel.
    #[error("there is no channel {0}")]
    UnknownChannel(String),
    /// The write failed until the timeout.
    #[error(
        "the database did not store the message within {} s: see `nuncio check`. Repeating this is safe",
        WRITE_TIMEOUT.as_secs()
    )]
    Timeout,
}

/// Takes messages through the same steps as a worker does, but sends none.
pub struct DirectIntake {
    lanes: Vec<Lane>,
    ingester: Ingester,
}

impl DirectIntake {
    /// Creates the intake for every channel. Nothing is connected or started. `ledger` must be opened with `config`.
    #[must_use]
    pub fn new(config: &Config, ledger: Ledger, client: Client) -> Self {
        let metrics = Arc::new(Metrics::new());
        let (settler, _) = Settler::new(ledger.clone(), metrics.clone(), CancellationToken::new());
        let context = LaneContext {
            settler,
            client,
            breakers: Arc::new(Breakers::new(ledger.clone(), metrics.clone())),
            limiters: Limiters::new(config, &ledger, &metrics),
            ledger: ledger.clone(),
            metrics,
        };
        let lanes = (config.channels.iter())
            .map(|channel| Lane::new(channel.clone(), context.clone(), config.retention));
        Self {
            lanes: lanes.collect(),
            ingester: Ingester {
                ledger,
                log_throttle: LogThrottle::default(),
                fails_fast: false,
            },
        }
    }

    /// Call before a run of submissions: it detects a restore, and reports the errors that a write would only retry.
    #[nuncio_runtime::boxed]
    pub async fn prepare(&self) -> Result<(), LedgerError> {
        self.ingester.ledger.beat().await?;
        self.ingester.ledger.finish_marks().await
    }

    /// Stores a message, or returns why it is rejected.
    #[nuncio_runtime::boxed]
    pub async fn submit(
        &self,
        channel: &str,
        message: RawMessage,
    ) -> Result<IngestResult, DirectIntakeError> {
        let (mut batch, stop) = ([message], CancellationToken::new());
        let results = (self.ingester).ingest(self.lane(channel)?, &mut batch, None, None, &stop);
        let results = timeout(WRITE_TIMEOUT, results).await.ok().flatten();
        (results.and_then(|mut results| results.pop())).ok_or(DirectIntakeError::Timeout)
    }

    /// Stores a message like a delivery from a queue: if it is rejected, it is quarantined.
    #[nuncio_runtime::boxed]
    pub async fn deliver(
        &self,
        channel: &str,
        message: RawMessage,
    ) -> Result<(), DirectIntakeError> {
        let (mut batch, stop) = ([message], CancellationToken::new());
        let stored =
            (self.ingester).ingest_deliveries(self.lane(channel)?, &mut batch, None, &stop);
        match timeout(WRITE_TIMEOUT, stored).await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(DirectIntakeError::Timeout),
        }
    }

    fn lane(&self, channel: &str) -> Result<&Lane, DirectIntakeError> {
        let lane = (self.lanes.iter()).find(|lane| &*lane.channel.name == channel);
        lane.ok_or_else(|| DirectIntakeError::UnknownChannel(channel.to_owned()))
    }
}
