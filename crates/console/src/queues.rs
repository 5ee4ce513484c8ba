//! Polls RabbitMQ's queue depths in the background, so that no page waits for the broker.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use lapin::Connection;
use tokio_util::sync::CancellationToken;

use nuncio_config::{Broker, Channel};
use nuncio_engine::broker::connection::{BrokerError, connect};
use nuncio_engine::broker::pool::close_connection;
use nuncio_ops::queues::{ChannelQueues, QueueDepths, measure};
use nuncio_runtime::lock::Mutex;
use nuncio_runtime::periodic::repeat;

const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The configured queues and their last known depths.
pub(super) struct QueuePoller {
    pub(super) broker: Broker,
    pub(super) channels: Vec<Arc<Channel>>,
    latest: Mutex<QueueDepths>,
}

impl QueuePoller {
    pub(super) fn new(broker: Broker, channels: Vec<Arc<Channel>>) -> Self {
        Self {
            broker,
            channels,
            latest: Mutex::default(),
        }
    }

    /// Empty until the first poll completes, and without a broker.
    pub(super) fn latest(&self) -> QueueDepths {
        self.latest.lock().clone()
    }

    /// Polls until `stop` is cancelled.
    pub(super) async fn poll(&self, stop: CancellationToken) {
        if !self.broker.is_enabled() {
            return;
        }
        let mut connection = None;
        let state = (self, &mut connection);
        let polling = repeat(stop, Duration::ZERO, state, |(this, connection)| {
            this.refresh(connection).boxed()
        });
        polling.await;
        if let Some(connection) = connection {
            close_connection(&connection).await;
        }
    }

    async fn refresh(&self, connection: &mut Option<Connection>) -> Duration {
        let was_connected = connection.is_some();
        let result = self.poll_once(connection).await;
        if result.is_err() {
            *connection = None;
            // The broker may have closed this connection and still accept a new one.
            if was_connected {
                return Duration::ZERO;
            }
        }
        *self.latest.lock() = result.map_err(|error| error.to_string()).into();
        POLL_INTERVAL
    }

    async fn poll_once(
        &self,
        cached: &mut Option<Connection>,
    ) -> Result<Vec<ChannelQueues>, BrokerError> {
        let connection = match cached {
            Some(connection) => connection,
            None => cached.insert(connect(&self.broker, "nuncio console").await?),
        };
        let previous = self.latest().queues;
        measure(connection, &self.broker, &self.channels, &previous).await
    }
}
