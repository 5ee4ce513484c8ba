//! The connections to one relay: reuse, idle timeout, and the relay's connection limit.
//!
//! After a 421, or if a reused connection closes before the message is accepted, nuncio reconnects within the same
//! attempt. If the relay closes an idle connection first, nuncio opens another, and no email is in doubt.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::RwLock;
use tokio::time::{Instant, sleep, timeout};

use super::connection::Connection;
use super::envelope::SmtpFailure;
use super::refusal::{is_connection_limit, is_login_limit};
use super::session::SmtpConnector;
use nuncio_runtime::lock::Mutex;

/// An idle connection may keep another worker out of the relay. Postfix caches its own for as long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// The same for the connection that carried the latest email, so that a paced campaign does not log in for each one.
const LAST_IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Replaces both once the relay is known to limit connections: enough to bridge two emails of a backlog.
const LIMITED_IDLE_TIMEOUT: Duration = Duration::from_millis(250);

/// How long a rejected handshake waits for concurrent ones, which show whether the relay is up.
const HANDSHAKE_WAIT: Duration = Duration::from_secs(2);

/// How long a relay may still count a connection that it has closed.
const RELEASE_DELAY: Duration = Duration::from_millis(50);

/// An established session.
pub(super) struct Pooled {
    pub(super) connection: Connection,
    /// It was opened for a test, perhaps by a process that sends nothing, and has carried no email.
    pub(super) is_test: bool,
    /// [`Pool::test_capacity`] has run since it was opened.
    is_capacity_tested: bool,
    _counted: Arc<()>,
}

pub(super) struct Pool {
    connector: SmtpConnector,
    /// With the time at which each was released. Used last in, first out, so that surplus connections expire.
    idle: Mutex<Vec<(Instant, Pooled)>>,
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
            idle: Mutex::default(),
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
            is_test: false,
            is_capacity_tested: false,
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
            self.record_limit(&text);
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
    pub(super) fn release(self: &Arc<Self>, pooled: Pooled) {
        if pooled.connection.is_interrupted {
            return;
        }
        let released = Instant::now();
        self.idle.lock().push((released, pooled));
        let pool = self.clone();
        tokio::spawn(async move {
            if let Some(pooled) = pool.take_when_expired(released).await {
                pooled.close().await;
            }
        });
    }

    /// Waits for the idle timeout of the session that was `released` then. `None` if it was reused.
    async fn take_when_expired(&self, released: Instant) -> Option<Pooled> {
        let is_limited = || self.is_limited.load(Ordering::Relaxed);
        loop {
            sleep(if is_limited() {
                LIMITED_IDLE_TIMEOUT
            } else {
                IDLE_TIMEOUT
            })
            .await;
            let is_tested = {
                let mut idle = self.idle.lock();
                let index = idle.iter().position(|(at, _)| *at == released)?;
                let is_last = idle.iter().rposition(|(_, it)| !it.is_test) == Some(index);
                if !is_last || is_limited() || released.elapsed() >= LAST_IDLE_TIMEOUT {
                    return Some(idle.remove(index).1);
                }
                std::mem::replace(&mut idle[index].1.is_capacity_tested, true)
            };
            if !is_tested {
                Box::pin(self.test_capacity()).await;
            }
        }
    }

    /// Tries one more connection, without a login. Otherwise only the workers that an idle session keeps out would learn
    /// of the relay's limit.
    async fn test_capacity(&self) {
        match timeout(HANDSHAKE_WAIT, self.connector.greet()).await {
            Ok(Ok(connection)) => connection.close().await,
            Ok(Err(SmtpFailure::Rejected(response))) => self.record_limit(&response.text("")),
            Ok(Err(_)) | Err(_) => {}
        }
    }

    /// Records that the relay rejected a further session with this reply.
    fn record_limit(&self, text: &str) {
        if !is_login_limit(text) {
            self.is_limited.store(true, Ordering::Relaxed);
        }
    }
}

impl Pooled {
    async fn close(self) {
        self.connection.close().await;
    }
}
