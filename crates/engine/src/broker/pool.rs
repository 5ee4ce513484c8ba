//! The consumers' connections. Each costs a thread and a few megabytes, here and at the broker, so channels share them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use lapin::Connection;
use tokio::sync::Mutex;

use super::connection::{BrokerError, connect};
use nuncio_config::Broker;

/// Up to this many channels get one connection each, so that a failure affects only one channel.
const MAX_CONNECTIONS: usize = 8;

/// How long to wait for the broker to confirm a close.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Closes a connection, ignoring errors. A blocked connection is skipped, since the broker would not read the close
/// frame.
#[nuncio_runtime::boxed]
pub async fn close_connection(connection: &Connection) {
    if !connection.status().blocked() {
        let closed = connection.close(200, "done".into());
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, closed).await;
    }
}

/// Releases a shared connection. The last user closes it.
#[nuncio_runtime::boxed]
pub async fn release(connection: Arc<Connection>) {
    if let Some(connection) = Arc::into_inner(connection) {
        close_connection(&connection).await;
    }
}

/// The connections of one process.
pub struct ConnectionPool {
    broker: Arc<Broker>,
    slots: Vec<Mutex<Weak<Connection>>>,
    shared: bool,
}

impl ConnectionPool {
    /// A pool for this many channels.
    #[must_use]
    pub fn new(broker: Arc<Broker>, channels: usize) -> Self {
        let each = (0..channels.min(MAX_CONNECTIONS)).map(|_| Mutex::default());
        Self {
            broker,
            slots: each.collect(),
            shared: channels > MAX_CONNECTIONS,
        }
    }

    /// Returns the connection for the channel at `index`, and opens it if necessary.
    #[nuncio_runtime::boxed]
    pub async fn get(&self, index: usize, channel: &str) -> Result<Arc<Connection>, BrokerError> {
        let mut slot = self.slots[index % self.slots.len()].lock().await;
        let connected = |connection: &Arc<Connection>| connection.status().connected();
        if let Some(connection) = slot.upgrade().filter(connected) {
            return Ok(connection);
        }
        let others = if self.shared { " and others" } else { "" };
        let connection = Arc::new(self.dedicated(&format!("{channel}{others}")).await?);
        *slot = Arc::downgrade(&connection);
        Ok(connection)
    }

    /// Makes the next [`Self::get`] open a new connection. Current users keep the old one.
    pub(crate) async fn invalidate(&self, index: usize) {
        *self.slots[index % self.slots.len()].lock().await = Weak::new();
    }

    /// An unshared connection, for a channel whose messages may close it.
    pub(crate) async fn dedicated(&self, channel: &str) -> Result<Connection, BrokerError> {
        connect(&self.broker, &format!("nuncio {channel}")).await
    }
}
