//! The connections to one relay: reuse, idle timeout, and the relay's connection limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::RwLock;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::connection::Connection;
use super::envelope::SmtpFailure;
use super::refusal::is_connection_limit;
use super::session::SmtpConnector;
use crate::lock::Mutex;

/// An idle connection may keep another worker out of the relay. Postfix caches its own for as long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// The same once the relay is known to limit connections: enough to bridge two emails of a backlog.
const LIMITED_IDLE_TIMEOUT: Duration = Duration::from_millis(250);

/// How long a rejected handshake waits for concurrent ones, which show whether the relay is up.
const HANDSHAKE_WAIT: Duration = Duration::from_secs(2);

/// How long a relay may still count a connection that it has closed.
const RELEASE_DELAY: Duration = Duration::from_millis(50);

/// An established session.
pub(super) struct Pooled {
    pub(super) connection: Connection,
    _counted: Arc<()>,
}

pub(super) struct Pool {
    connector: SmtpConnector,
    /// With the time at which each is closed. Used last in, first out, so that surplus connections expire.
    idle: Arc<Mutex<Vec<(Instant, Pooled)>>>,
    /// Each established session holds a clone.
    sessions: Arc<()>,
    /// Each handshake in progress holds a read lock.
    handshakes: RwLock<()>,
    is_limited: AtomicBool,
}

impl Pool {
    pub(super) fn new(connector: SmtpConnector) -> Self {
        Self {
            connector,
            idle: Arc::default(),
            sessions: Arc::default(),
            handshakes: RwLock::default(),
            is_limited: AtomicBool::new(false),
        }
    }

    pub(super) fn take_idle(&self) -> Option<Pooled> {
        self.idle.lock().pop().map(|(_, pooled)| pooled)
    }

    /// Opens a session. A transient rejection is throttling if it names a limit or the relay serves our other
    /// connections. Otherwise the relay is unreachable.
    pub(super) async fn connect(&self) -> Result<Pooled, SmtpFailure> {
        let handshake = self.handshakes.read().await;
        let opened = self.connector.open().await.map(|connection| Pooled {
            connection,
            _counted: self.sessions.clone(),
        });
        drop(handshake);
        if let Err(SmtpFailure::Rejected(response)) = &opened
            && response.status < 500
        {
            let text = response.text("");
            if !is_connection_limit(&text) && !self.has_sessions().await {
                return Err(SmtpFailure::NotSent(text));
            }
            self.is_limited.store(true, Ordering::Relaxed);
        }
        opened
    }

    async fn has_sessions(&self) -> bool {
        if Arc::strong_count(&self.sessions) == 1 {
            drop(timeout(HANDSHAKE_WAIT, self.handshakes.write()).await);
        }
        Arc::strong_count(&self.sessions) > 1
    }

    /// Closes a session and then opens another, so that the two never count against the relay's limit together.
    pub(super) async fn reconnect(&self, old: Pooled) -> Result<Pooled, SmtpFailure> {
        old.close().await;
        match self.connect().await {
            Err(SmtpFailure::Rejected(response)) if response.status < 500 => {
                sleep(RELEASE_DELAY).await;
                self.connect().await
            }
            opened => opened,
        }
    }

    /// Keeps a session for the next email, until the idle timeout.
    pub(super) fn release(&self, pooled: Pooled) {
        if pooled.connection.is_interrupted {
            return;
        }
        let deadline = Instant::now()
            + match self.is_limited.load(Ordering::Relaxed) {
                true => LIMITED_IDLE_TIMEOUT,
                false => IDLE_TIMEOUT,
            };
        self.idle.lock().push((deadline, pooled));
        let idle = self.idle.clone();
        tokio::spawn(async move {
            sleep_until(deadline).await;
            let expired = idle.lock().extract_if(.., |(at, _)| *at == deadline).next();
            if let Some((_, pooled)) = expired {
                pooled.close().await;
            }
        });
    }
}

impl Pooled {
    async fn close(self) {
        self.connection.close().await;
    }
}
