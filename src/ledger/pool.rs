//! Connection pooling that recovers from cancelled calls, and from a server that vanishes without closing its connections.

use std::future::ready;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, MutexGuard};
use std::time::Instant;

use sqlx::pool::PoolConnection;
use sqlx::postgres::PgPoolOptions;
use sqlx::{Executor as _, PgConnection, PgPool, Postgres};

use super::restore::switchover::mark_session;
use super::schema::session::CommitLevel;
use super::{ACQUIRE_TIMEOUT, LedgerSettings, STATEMENT_TIMEOUT, schema};
use crate::lock::Mutex;

/// Creates a pool that connects on first use.
pub(super) fn open(settings: &LedgerSettings, outages: Arc<Outages>) -> sqlx::Result<PgPool> {
    let (marks_sessions, pgbouncer) = (settings.marks_sessions, settings.pgbouncer);
    let commit_level = CommitLevel::required(settings.synchronous_replication);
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
        // Connections that were idle at a timeout may be dead too, and each would take another timeout to find out.
        .before_acquire(move |_, connection| {
            let timed_out_at = outages.state().timed_out_at;
            let is_proven = timed_out_at.is_none_or(|at| connection.idle_for < at.elapsed());
            Box::pin(ready(Ok(is_proven)))
        });
    let pool = pool.connect_lazy_with(schema::session::options(&settings.url, pgbouncer)?);
    if let Some(file) = &settings.url_file {
        file.attach(&pool);
    }
    Ok(pool)
}

/// What failures have shown about the database. Shared by all handles of a process.
#[derive(Debug, Default)]
pub(super) struct Outages(Mutex<OutageState>);

#[derive(Debug, Default)]
pub(super) struct OutageState {
    /// When a statement last timed out.
    pub timed_out_at: Option<Instant>,
    /// When the first heartbeat after the last successful one began.
    pub failing_since: Option<Instant>,
}

impl Outages {
    pub fn state(&self) -> MutexGuard<'_, OutageState> {
        self.0.lock()
    }
}

/// A pooled connection that is safe to drop at any await.
///
/// If a future is cancelled while it waits for `BEGIN`, sqlx returns the connection inside that transaction. Later writes
/// on it then succeed, and may be rolled back. So a connection is reset unless it is [released](Self::release).
///
/// Returning it to the pool has a timeout. sqlx pings it first and would wait forever for a server that hangs, so that a
/// few cancelled statements would exhaust the pool even after a failover.
pub(crate) struct PooledConnection {
    /// `None` only while it is dropped.
    connection: Option<PoolConnection<Postgres>>,
    needs_reset: bool,
}

impl PooledConnection {
    pub async fn acquire(pool: &PgPool) -> sqlx::Result<Self> {
        Ok(Self {
            connection: Some(pool.acquire().await?),
            needs_reset: true,
        })
    }

    /// Returns a connection on which every call has run to its end.
    pub fn release(mut self) {
        self.needs_reset = false;
    }

    /// Closes the connection instead of returning it.
    pub fn discard(mut self) {
        if let Some(mut connection) = self.connection.take() {
            connection.close_on_drop();
        }
    }
}

impl Drop for PooledConnection {
    fn drop(&mut self) {
        let Some(mut connection) = self.connection.take() else {
            return;
        };
        let needs_reset = self.needs_reset;
        if needs_reset {
            // Takes effect only if the reset fails or is cancelled.
            connection.close_on_drop();
        }
        let returned = async move {
            // Unlike a bare `rollback`, this logs a warning only if a transaction was open.
            if !needs_reset || connection.execute("begin; rollback").await.is_ok() {
                connection.return_to_pool().await;
            }
        };
        // Cancelling it closes the socket and frees the pool's permit.
        tokio::spawn(async move { tokio::time::timeout(STATEMENT_TIMEOUT, returned).await });
    }
}

impl Deref for PooledConnection {
    type Target = PgConnection;

    fn deref(&self) -> &PgConnection {
        (self.connection.as_deref()).unwrap_or_else(|| unreachable!("used after its drop"))
    }
}

impl DerefMut for PooledConnection {
    fn deref_mut(&mut self) -> &mut PgConnection {
        (self.connection.as_deref_mut()).unwrap_or_else(|| unreachable!("used after its drop"))
    }
}
