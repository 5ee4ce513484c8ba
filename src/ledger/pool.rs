//! Connection pooling that recovers from cancelled calls, and from a server that vanishes without closing its connections.
//!
//! sqlx pings each connection that it gets back, which doubles the round trips of a statement. So a connection that is in
//! steady use stays checked out, and passes from one caller to the next. sqlx still opens and limits them.

use std::collections::VecDeque;
use std::future::ready;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, MutexGuard, Weak};
use std::time::{Duration, Instant};

use sqlx::pool::PoolConnection;
use sqlx::postgres::PgPoolOptions;
use sqlx::{Connection as _, Executor as _, PgConnection, PgPool, Postgres};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::error::has_sqlstate;
use super::restore::switchover::mark_session;
use super::schema::session::CommitLevel;
use super::{ACQUIRE_TIMEOUT, LedgerSettings, STATEMENT_TIMEOUT, schema};
use crate::lock::Mutex;

/// A connection that nobody has used for this long goes back to sqlx, whose idle timeout then applies.
const MAX_UNUSED: Duration = Duration::from_secs(10);

/// Creates a pool that connects on first use.
pub(super) fn open(settings: &LedgerSettings, outages: Arc<Outages>) -> sqlx::Result<Arc<Pool>> {
    let (marks_sessions, pgbouncer) = (settings.marks_sessions, settings.pgbouncer);
    let commit_level = CommitLevel::required(settings.synchronous_replication);
    let known_outages = outages.clone();
    let pool = PgPoolOptions::new()
        .after_connect(move |connection, _| {
            Box::pin(async move {
                // Behind PgBouncer, this would reach one server session, and hide the level of the others.
                if !pgbouncer {
                    commit_level.enforce(connection).await?;
                }
                if marks_sessions {
                    mark_session(connection).await?;
                }
                Ok(())
            })
        })
        .max_connections(settings.pool)
        .acquire_timeout(ACQUIRE_TIMEOUT)
        // A ping would cost a round trip per statement. A dead connection fails the statement, which is retried.
        .test_before_acquire(false)
        .before_acquire(move |_, connection| {
            let state = known_outages.state();
            let failed_at = state.timed_out_at.max(state.disconnected_at);
            let is_proven = failed_at.is_none_or(|at| connection.idle_for < at.elapsed());
            Box::pin(ready(Ok(is_proven)))
        });
    let pool = pool.connect_lazy_with(schema::session::options(&settings.url, pgbouncer)?);
    if let Some(file) = &settings.url_file {
        file.attach(&pool);
    }
    Ok(Pool::new(pool, outages))
}

/// What failures have shown about the database. Shared by all handles of a process.
#[derive(Debug, Default)]
pub(crate) struct Outages(Mutex<OutageState>);

#[derive(Debug, Default)]
pub(super) struct OutageState {
    /// When a statement last timed out.
    pub timed_out_at: Option<Instant>,
    /// When a statement last lost its connection.
    pub disconnected_at: Option<Instant>,
    /// When a server last ended a session because it was shutting down.
    pub shutdown_at: Option<Instant>,
    /// When the first heartbeat after the last successful one began.
    pub failing_since: Option<Instant>,
}

impl Outages {
    pub(super) fn state(&self) -> MutexGuard<'_, OutageState> {
        self.0.lock()
    }

    /// Records the error of a connection, if the server or the network has ended it.
    pub(super) fn record(&self, error: &sqlx::Error) {
        let (mut state, now) = (self.state(), Some(Instant::now()));
        if matches!(error, sqlx::Error::Io(_)) || has_sqlstate(error, &["57P"]) {
            state.disconnected_at = now;
        }
        // admin_shutdown
        if has_sqlstate(error, &["57P01"]) {
            state.shutdown_at = now;
        }
    }
}

/// Which part of the pool a caller may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PoolShare {
    Whole,
    /// All such callers together hold at most half of the connections, or the only one.
    Half,
}

/// sqlx's pool, and the connections that stay checked out of it. Callers are served in order.
#[derive(Debug)]
pub(crate) struct Pool {
    inner: PgPool,
    outages: Arc<Outages>,
    /// One permit for each connection. Its holder finds either an unused connection or capacity in `inner`.
    whole: Arc<Semaphore>,
    half: Arc<Semaphore>,
    unused: Mutex<Unused>,
}

#[derive(Debug, Default)]
struct Unused {
    /// With the end of their last use, oldest first. Taking turns keeps every connection alive and its statements prepared.
    connections: VecDeque<(CheckedOut, Instant)>,
    has_sweeper: bool,
    is_closed: bool,
}

#[derive(Debug)]
struct CheckedOut {
    connection: PoolConnection<Postgres>,
    since: Instant,
}

impl CheckedOut {
    /// sqlx's ping would wait forever for a server that hangs. Cancelling it closes the socket and frees the capacity.
    fn check_in(mut self) {
        tokio::spawn(timeout(STATEMENT_TIMEOUT, self.connection.return_to_pool()));
    }
}

impl Pool {
    pub fn new(inner: PgPool, outages: Arc<Outages>) -> Arc<Self> {
        let size = inner.options().get_max_connections() as usize;
        Arc::new(Self {
            inner,
            outages,
            whole: Arc::new(Semaphore::new(size)),
            half: Arc::new(Semaphore::new((size / 2).max(1))),
            unused: Mutex::default(),
        })
    }

    pub fn connect_options(&self) -> Arc<sqlx::postgres::PgConnectOptions> {
        self.inner.connect_options()
    }

    pub async fn acquire(self: &Arc<Self>, share: PoolShare) -> sqlx::Result<PooledConnection> {
        let mut half = None;
        if share == PoolShare::Half {
            // No timeout: each holder has one, and this wait says nothing about the database.
            half = self.half.clone().acquire_owned().await.ok();
        }
        let acquire = async {
            let whole = self.whole.clone().acquire_owned().await.ok();
            Ok(PooledConnection {
                held: Some(self.next_connection().await?),
                pool: self.clone(),
                permits: [whole, half],
                needs_reset: true,
            })
        };
        timeout(self.inner.options().get_acquire_timeout(), acquire)
            .await
            .unwrap_or(Err(sqlx::Error::PoolTimedOut))
    }

    async fn next_connection(&self) -> sqlx::Result<CheckedOut> {
        loop {
            let Some((mut held, used_at)) = self.unused.lock().connections.pop_front() else {
                break;
            };
            // It may be dead too, and would take another timeout to find out.
            if self.outages.state().timed_out_at > Some(used_at) {
                continue;
            }
            let needs_test = self.inner.options().get_test_before_acquire()
                || self.outages.state().disconnected_at > Some(used_at);
            if needs_test && let Err(error) = held.connection.ping().await {
                self.outages.record(&error);
                continue;
            }
            return Ok(held);
        }
        let mut connection = self.inner.acquire().await?;
        // From now on, only `check_in` returns it.
        connection.close_on_drop();
        Ok(CheckedOut {
            connection,
            since: Instant::now(),
        })
    }

    /// Keeps a clean connection for the next caller.
    fn keep(self: &Arc<Self>, held: CheckedOut) {
        let lifetime = self.inner.options().get_max_lifetime();
        let mut unused = self.unused.lock();
        if unused.is_closed || lifetime.is_some_and(|max| held.since.elapsed() > max) {
            return;
        }
        unused.connections.push_back((held, Instant::now()));
        if !std::mem::replace(&mut unused.has_sweeper, true) {
            tokio::spawn(sweep(Arc::downgrade(self)));
        }
    }

    /// Closes each connection once it is unused.
    pub async fn close(&self) {
        *self.unused.lock() = Unused {
            is_closed: true,
            ..Unused::default()
        };
        self.inner.close().await;
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        // Dropping a connection that is still attached needs a runtime.
        for (held, _) in self.unused.lock().connections.drain(..) {
            drop(held.connection.detach());
        }
    }
}

/// Applies [`MAX_UNUSED`] for as long as the pool exists.
async fn sweep(pool: Weak<Pool>) {
    loop {
        tokio::time::sleep(MAX_UNUSED).await;
        let Some(pool) = pool.upgrade() else { return };
        let connections = &mut pool.unused.lock().connections;
        let old = connections.partition_point(|(_, used_at)| used_at.elapsed() >= MAX_UNUSED);
        connections.drain(..old).for_each(|(it, _)| it.check_in());
    }
}

/// A pooled connection that is safe to drop at any await.
///
/// If a future is cancelled while it waits for `BEGIN`, the connection is left inside that transaction. Later writes
/// on it then succeed, and may be rolled back. So a connection is reset unless it is [released](Self::release).
pub(crate) struct PooledConnection {
    /// `None` only while it is dropped.
    held: Option<CheckedOut>,
    pool: Arc<Pool>,
    permits: [Option<OwnedSemaphorePermit>; 2],
    needs_reset: bool,
}

impl PooledConnection {
    /// Returns a connection on which every call has run to its end.
    pub fn release(mut self) {
        // A transaction that was dropped has only buffered its rollback.
        self.needs_reset = self.should_flush();
    }

    /// Closes the connection instead of returning it.
    pub fn discard(mut self) {
        self.held = None;
    }
}

impl Drop for PooledConnection {
    fn drop(&mut self) {
        let Some(mut held) = self.held.take() else {
            return;
        };
        if !self.needs_reset {
            return self.pool.keep(held);
        }
        let (pool, permits) = (self.pool.clone(), std::mem::take(&mut self.permits));
        let reset = async move {
            // Unlike a bare `rollback`, this logs a warning only if a transaction was open.
            if held.connection.execute("begin; rollback").await.is_ok() {
                pool.keep(held);
            }
            drop(permits);
        };
        // Without the timeout, a few cancelled statements would exhaust the pool even after a failover.
        tokio::spawn(async move { timeout(STATEMENT_TIMEOUT, reset).await });
    }
}

impl Deref for PooledConnection {
    type Target = PgConnection;

    fn deref(&self) -> &PgConnection {
        match &self.held {
            Some(held) => &held.connection,
            None => unreachable!("used after its drop"),
        }
    }
}

impl DerefMut for PooledConnection {
    fn deref_mut(&mut self) -> &mut PgConnection {
        match &mut self.held {
            Some(held) => &mut held.connection,
            None => unreachable!("used after its drop"),
        }
    }
}
