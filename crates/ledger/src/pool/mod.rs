//! Connection pooling that recovers from cancelled calls, and from a server that vanishes without closing its connections.
//!
//! Callers never connect themselves. They wait in order for the next connection, whether another caller releases it or a
//! background task opens it, so a caller that gives up wastes no connection attempt.
//!
//! sqlx's own pool ties an attempt to its caller, hides why the server refused it, and pings after every statement.

mod connector;

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::sync::{Arc, MutexGuard, Weak};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection as _, Executor as _, PgConnection};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::connector::{AcquireTimeout, Connector};
use self::connector::{AdjustOptions, ConnectFailures};
use super::error::has_sqlstate;
use super::{ACQUIRE_TIMEOUT, STATEMENT_TIMEOUT};
use crate::ConnectionTest;
use nuncio_runtime::lock::Mutex;

/// A connection that nobody has used for this long is closed, at the latest after twice this time.
const MAX_UNUSED: Duration = Duration::from_mins(5);

/// A connection that has been unused for this long is used next, so that a firewall does not drop it as idle.
const TURN_AFTER: Duration = Duration::from_secs(1);

/// An older connection is replaced, which frees the memory that its session has accumulated.
const MAX_LIFETIME: Duration = Duration::from_mins(30);

/// How long the test of a connection may take. It leaves most of [`ACQUIRE_TIMEOUT`] for opening another.
const TEST_TIMEOUT: Duration = Duration::from_secs(2);

/// What failures have shown about the database. Shared by all handles of a process.
#[derive(Debug, Default)]
pub struct Outages(Mutex<OutageState>);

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
pub enum PoolShare {
    Whole,
    /// Background tasks and API reads together hold at most half of the connections, or the only one.
    Background,
    /// The reads that applications request. Their wait for that half can time out.
    ApiReads,
}

/// A pool that connects on first use, and serves its callers in order.
#[derive(Debug)]
pub struct Pool {
    connector: Arc<Connector>,
    size: u32,
    test: ConnectionTest,
    outages: Arc<Outages>,
    /// A permit for each caller that has a connection or is about to get one.
    callers: Arc<Semaphore>,
    /// A permit for each of those callers that does not have [`PoolShare::Whole`].
    limited_callers: Arc<Semaphore>,
    /// A permit for each connection that is open or being opened.
    capacity: Arc<Semaphore>,
    /// Held by the caller that gets the next connection.
    first_in_line: tokio::sync::Mutex<()>,
    /// Wakes that caller when a connection becomes unused or an attempt fails.
    changed: Notify,
    unused: Mutex<Unused>,
    failures: Mutex<ConnectFailures>,
    closed: CancellationToken,
    disconnects: TaskTracker,
}

#[derive(Debug, Default)]
struct Unused {
    /// Least recently used first.
    connections: VecDeque<OpenConnection>,
    has_sweeper: bool,
}

impl Unused {
    /// The most recently used connection, whose server process is still in the CPU's caches, unless another has been
    /// unused for [`TURN_AFTER`].
    fn take(&mut self) -> Option<OpenConnection> {
        let is_due = |it: &mut OpenConnection| it.used_at.elapsed() >= TURN_AFTER;
        let due = self.connections.pop_front_if(is_due);
        due.or_else(|| self.connections.pop_back())
    }
}

#[derive(Debug)]
struct OpenConnection {
    connection: PgConnection,
    /// Known if the URL is in a file.
    user: Option<String>,
    opened_at: Instant,
    used_at: Instant,
    /// Must be released before its caller's permit, so that the next caller can open a replacement.
    capacity: OwnedSemaphorePermit,
}

impl Pool {
    pub fn new(
        connector: Connector,
        size: u32,
        test: ConnectionTest,
        outages: Arc<Outages>,
    ) -> Arc<Self> {
        let permits = |count: u32| Arc::new(Semaphore::new(count.max(1) as usize));
        Arc::new(Self {
            connector: Arc::new(connector),
            size,
            test,
            outages,
            callers: permits(size),
            limited_callers: permits(size / 2),
            capacity: permits(size),
            first_in_line: tokio::sync::Mutex::default(),
            changed: Notify::new(),
            unused: Mutex::default(),
            failures: Mutex::default(),
            closed: CancellationToken::new(),
            disconnects: TaskTracker::new(),
        })
    }

    /// The server's address. The login may have been rotated since.
    pub fn connect_options(&self) -> &PgConnectOptions {
        &self.connector.options
    }

    /// Makes one attempt to open a connection that does not belong to the pool.
    pub async fn connect_unpooled(&self, adjust: AdjustOptions) -> sqlx::Result<PgConnection> {
        Ok(self.connector.log_in(adjust).await?.0)
    }

    /// Waits for a connection. `on_lost` receives the error of each connection that fails its test.
    pub async fn acquire(
        self: &Arc<Self>,
        share: PoolShare,
        on_lost: impl Fn(sqlx::Error) + Sync,
    ) -> sqlx::Result<PooledConnection> {
        let mut share_permit = None;
        if share == PoolShare::Background {
            // No timeout: each holder has one, and this wait says nothing about the database.
            share_permit = self.limited_callers.clone().acquire_owned().await.ok();
        }
        let began = Instant::now();
        let acquire = async {
            if share == PoolShare::ApiReads {
                share_permit = self.limited_callers.clone().acquire_owned().await.ok();
            }
            let permit = self.callers.clone().acquire_owned().await.ok();
            let mut pooled = PooledConnection {
                held: None,
                pool: self.clone(),
                permits: [permit, share_permit],
                needs_reset: true,
            };
            loop {
                let held = pooled.held.insert(self.next_connection(began).await?);
                match self.test_connection(held).await {
                    Ok(()) => return Ok(pooled),
                    Err(error) => on_lost(error),
                }
                pooled.held = None;
            }
        };
        timeout(ACQUIRE_TIMEOUT, acquire)
            .await
            .unwrap_or_else(|_| Err(self.failures.lock().timeout_since(began)))
    }

    /// The first connection that is released or opened, for a caller that has waited since `began`.
    async fn next_connection(self: &Arc<Self>, began: Instant) -> sqlx::Result<OpenConnection> {
        self.open_missing();
        let _first = self.first_in_line.lock().await;
        while !self.closed.is_cancelled() {
            let unused = self.unused.lock().take();
            match unused {
                // It may be dead too, and would take another timeout to find out.
                Some(held) if self.outages.state().timed_out_at > Some(held.used_at) => {
                    self.disconnect(held)
                }
                // Its user is about to lose its privileges.
                Some(held) if self.connector.has_replaced(held.user.as_deref()) => {
                    self.disconnect(held)
                }
                Some(held) => return Ok(held),
                None => {
                    self.failures.lock().take_error_since(began)?;
                    self.open_missing();
                    self.changed.notified().await;
                }
            }
        }
        Err(sqlx::Error::PoolClosed)
    }

    async fn test_connection(&self, held: &mut OpenConnection) -> sqlx::Result<()> {
        let is_suspect = self.outages.state().disconnected_at > Some(held.used_at);
        if self.test == ConnectionTest::AfterFailure && !is_suspect {
            return Ok(());
        }
        let Ok(result) = timeout(TEST_TIMEOUT, held.connection.ping()).await else {
            self.outages.state().timed_out_at = Some(Instant::now());
            return Err(sqlx::Error::Io(std::io::ErrorKind::TimedOut.into()));
        };
        result.inspect_err(|error| self.outages.record(error))
    }

    /// Starts connection attempts until every caller with a permit has a connection or an attempt.
    fn open_missing(self: &Arc<Self>) {
        while self.callers.available_permits() < self.capacity.available_permits()
            && !self.closed.is_cancelled()
            && let Ok(capacity) = self.capacity.clone().try_acquire_owned()
        {
            let attempt = self.clone().open_connection(capacity).boxed();
            tokio::spawn(self.closed.clone().run_until_cancelled_owned(attempt));
        }
    }

    /// Makes one attempt. If it fails, the first caller in line starts the next.
    async fn open_connection(self: Arc<Self>, capacity: OwnedSemaphorePermit) {
        let began = Instant::now();
        match self.connector.connect().await {
            Ok((connection, user)) => {
                self.failures.lock().record_success();
                self.keep(OpenConnection {
                    connection,
                    user,
                    opened_at: Instant::now(),
                    // An outage that began while it was opening makes it suspect too.
                    used_at: began,
                    capacity,
                });
            }
            Err(error) => {
                let pause = self.failures.lock().record(error, began);
                sleep(pause).await;
                drop(capacity);
                self.changed.notify_one();
            }
        }
    }

    /// Keeps a clean connection for the next caller.
    fn keep(self: &Arc<Self>, held: OpenConnection) {
        let mut unused = self.unused.lock();
        if self.closed.is_cancelled() || held.opened_at.elapsed() > MAX_LIFETIME {
            return self.disconnect(held);
        }
        unused.connections.push_back(held);
        self.changed.notify_one();
        if !std::mem::replace(&mut unused.has_sweeper, true) {
            tokio::spawn(sweep(Arc::downgrade(self)));
        }
    }

    /// Ends a session in the background. Postgres would log an error if the socket were only closed.
    fn disconnect(&self, held: OpenConnection) {
        drop(held.capacity);
        self.disconnects
            .spawn(timeout(TEST_TIMEOUT, held.connection.close()));
    }

    fn disconnect_unused_for(&self, time: Duration) {
        let connections = &mut self.unused.lock().connections;
        let old = connections.partition_point(|it| it.used_at.elapsed() >= time);
        connections.drain(..old).for_each(|it| self.disconnect(it));
    }

    /// Closes each connection once it is unused.
    pub async fn close(&self) {
        self.closed.cancel();
        self.changed.notify_one();
        self.disconnect_unused_for(Duration::ZERO);
        drop(self.callers.acquire_many(self.size).await);
        self.disconnects.close();
        self.disconnects.wait().await;
    }
}

/// Applies [`MAX_UNUSED`] for as long as the pool exists.
async fn sweep(pool: Weak<Pool>) {
    loop {
        sleep(MAX_UNUSED).await;
        let Some(pool) = pool.upgrade() else { return };
        pool.disconnect_unused_for(MAX_UNUSED);
    }
}

/// A pooled connection that is safe to drop at any await.
///
/// If a future is cancelled while it waits for `BEGIN`, the connection is left inside that transaction. Later writes
/// on it then succeed, and may be rolled back. So a connection is reset unless it is [released](Self::release).
pub struct PooledConnection {
    /// `None` only while it is acquired or dropped.
    held: Option<OpenConnection>,
    pool: Arc<Pool>,
    permits: [Option<OwnedSemaphorePermit>; 2],
    needs_reset: bool,
}

impl PooledConnection {
    /// Returns a connection on which every call has run to its end.
    pub fn release(mut self) {
        // A transaction that was dropped has only buffered its rollback. This method is hidden in sqlx's documentation,
        // which is why Cargo.toml pins its version.
        self.needs_reset = self.should_flush();
    }

    /// Closes the connection instead of returning it.
    pub fn discard(mut self) {
        if let Some(held) = self.held.take() {
            self.pool.disconnect(held);
        }
    }
}

impl Drop for PooledConnection {
    fn drop(&mut self) {
        let Some(mut held) = self.held.take() else {
            return;
        };
        if !self.needs_reset {
            held.used_at = Instant::now();
            return self.pool.keep(held);
        }
        let (pool, permits) = (self.pool.clone(), std::mem::take(&mut self.permits));
        let reset = async move {
            // Unlike a bare `rollback`, this logs a warning only if a transaction was open.
            if held.connection.execute("begin; rollback").await.is_ok() {
                held.used_at = Instant::now();
                pool.keep(held);
            }
        };
        // Without the timeout, a few cancelled statements would exhaust the pool even after a failover.
        tokio::spawn(async move {
            let _ = timeout(STATEMENT_TIMEOUT, reset).await;
            drop(permits);
        });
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
