//! The Postgres ledger. All of its SQL is here.
//!
//! It may depend on `nuncio-settings` and the crates below it, so an edit of an adapter or of `nuncio-config` does not
//! rebuild it. Each folder adds methods to [`Ledger`]. Start with [`claim`] and [`transition`].
//!
//! | folder | subject |
//! |---|---|
//! | [`claim`] | inserting notifications, deduplication, the stored content format, rescheduling |
//! | [`attachments`] | the files of attachments |
//! | [`copies`] | which notifications belong to a message with several recipients |
//! | [`transition`] | phase changes: settling, claiming due rows, takeover, resends |
//! | [`stream`] | `latest` and `strict` ordering |
//! | [`restore`] | detecting a restore or failover, and marking possibly sent rows as in doubt |
//! | [`quarantine`] | messages that cannot become rows |
//! | [`receipt`] | delivery receipts |
//! | [`request`] | the requests of notifications that were resent or not delivered |
//! | [`reconcile`] | comparing a provider's whole log with the ledger |
//! | [`event`] | outgoing events and webhooks |
//! | [`suppression`] | the suppression list and its key |
//! | [`query`] | lookups, lists and searches |
//! | [`doubt`] | the resolver's backlog, and the state of providers' logs |
//! | [`unsent`] | notifications that cannot be sent at present, by cause |
//! | [`traffic`] | what a channel recently took in, refused, sent and lost |
//! | [`incident`] | findings, incidents and alerts |
//! | [`process`] | the registry of processes, their poll and their readiness |
//! | [`stats`] | delivery statistics: rollups and their collector |
//! | [`availability`] | circuit breakers, rate limits and routes |
//! | [`operator`] | pauses, blocks, bulk decisions, acknowledgements and the audit log |
//! | [`retention`] | pruning and erasure |
//! | [`schema`] | migrations, indexes, sequences and session settings |
//!
//! No transaction, row lock or connection is held while anything but the database is awaited.
//!
//! # Errors
//!
//! Any method fails with a [`LedgerError`] when the database is unreachable. A statement that times out is abandoned
//! with its connection, so **a failed write may still have been committed**. Claims and moves are safe to retry.

mod advisory_locks;
pub mod attachments;
pub mod availability;
pub mod claim;
pub mod clock;
pub mod copies;
pub mod doubt;
mod error;
pub mod event;
pub mod incident;
mod named_query;
pub mod operator;
pub mod pool;
pub mod process;
pub mod quarantine;
pub mod query;
pub mod receipt;
pub mod reconcile;
pub mod request;
pub mod restore;
pub mod retention;
pub mod schema;
mod statement;
pub mod stats;
pub mod stream;
pub mod suppression;
pub mod traffic;
pub mod transition;
pub mod unsent;

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use sqlx::PgConnection;

use claim::batch::FinishedBatches;
use claim::gate_batch::GateQueues;
use clock::ClockReading;
pub use error::LedgerError;
use nuncio_domain::gate::consent::ConsentRules;
use nuncio_runtime::lock::Mutex;
use nuncio_runtime::periodic::schedule::Task;
use nuncio_settings::ledger::{ChannelReceiptRules, OfferSettings};
pub use nuncio_settings::ledger::{ConnectionTest, LedgerSettings, SegmentCounter};
use nuncio_settings::visibility::{ContentSource, ContentVisibility};
use pool::{Connector, Outages, Pool, PoolShare, PooledConnection};
use process::processes::ProcessId;
use restore::detection::{RestoreDetector, VerifiedLedger};
use schema::session::CommitLevel;
use suppression::key::KeyRing;

/// The statement timeout, after which the connection is dropped. Longer than any statement takes on a healthy server,
/// and short enough to detect a hang within a lease.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long to wait for a free connection.
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(5);

/// A handle to the ledger. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Ledger {
    pool: Arc<Pool>,
    share: PoolShare,
    clock: Arc<Mutex<Option<ClockReading>>>,
    outages: Arc<Outages>,
    /// Connections go through PgBouncer in transaction mode.
    pgbouncer: bool,
    commit_level: CommitLevel,
    key_ring: Arc<KeyRing>,
    consent: Arc<ConsentRules>,
    receipt_rules: Arc<[ChannelReceiptRules]>,
    offers: Arc<OfferSettings>,
    finished_batches: Arc<FinishedBatches>,
    gate_queues: Arc<Mutex<GateQueues>>,
    detector: Arc<RestoreDetector>,
    /// See [`Ledger::pin`].
    pinned: Option<Arc<VerifiedLedger>>,
    /// See [`Ledger::compare_arrivals`].
    arrivals: Option<Arc<restore::arrivals::Arrivals>>,
    longest_lease: Duration,
    process: ProcessId,
    segment_counter: Option<Arc<dyn SegmentCounter>>,
    visibility: Arc<ContentVisibility>,
}

impl Ledger {
    /// Creates a pool that connects on first use. Fails only if the URL is invalid.
    pub fn open(settings: impl Into<LedgerSettings>) -> Result<Self, LedgerError> {
        let settings = settings.into();
        let outages = Arc::<Outages>::default();
        Ok(Self {
            pool: Pool::new(
                Connector::for_ledger(&settings)?,
                settings.pool,
                settings.connection_test,
                outages.clone(),
            ),
            share: PoolShare::Whole,
            clock: Arc::default(),
            outages,
            pgbouncer: settings.pgbouncer,
            commit_level: CommitLevel::required(settings.synchronous_replication),
            key_ring: Arc::new(KeyRing::new(settings.suppression_key)),
            consent: Arc::new(settings.consent),
            receipt_rules: settings.receipt_rules,
            offers: Arc::new(settings.offers),
            finished_batches: Arc::default(),
            gate_queues: Arc::default(),
            detector: Arc::new(RestoreDetector::new(settings.synchronous_replication)),
            pinned: None,
            arrivals: None,
            longest_lease: settings.longest_lease,
            process: ProcessId::new(),
            segment_counter: settings.segment_counter,
            visibility: Arc::new(settings.visibility),
        })
    }

    /// A handle that knows the channels of a configuration, for a command that has opened the ledger without them.
    #[must_use]
    pub fn with_channels(&self, settings: impl Into<LedgerSettings>) -> Self {
        let settings = settings.into();
        Self {
            consent: settings.consent.into(),
            receipt_rules: settings.receipt_rules,
            ..self.clone()
        }
    }

    /// Whether this handle's users must not see content, nor what would reveal it: its hashes, and a provider's texts,
    /// which may quote it. Lists and histories omit those by themselves.
    pub fn hides_content(&self, source: ContentSource<'_>) -> bool {
        self.visibility.hides(source)
    }

    /// A handle that keeps to the task's share of the pool.
    #[must_use]
    pub fn for_task(&self, task: &Task) -> Self {
        self.with_share(if task.is_background {
            PoolShare::Background
        } else {
            PoolShare::Whole
        })
    }

    /// A handle for the reads that applications request, which must leave connections for sending.
    #[must_use]
    pub fn for_api_reads(&self) -> Self {
        self.with_share(PoolShare::ApiReads)
    }

    fn with_share(&self, share: PoolShare) -> Self {
        Self {
            share,
            ..self.clone()
        }
    }

    /// Whether no [heartbeat](Ledger::beat) has succeeded for as long as a statement may take.
    #[must_use]
    pub fn is_unavailable(&self) -> bool {
        let since = self.outages.state().failing_since;
        since.is_some_and(|since| since.elapsed() >= STATEMENT_TIMEOUT)
    }

    /// Closes the pool once its connections are idle.
    pub async fn close(&self) {
        self.pool.close().await;
    }

    /// Runs one statement with the timeout. After any error but a data error the connection is dropped, because its
    /// server may be read-only, shutting down or gone.
    ///
    /// The futures of sqlx are large and deeply nested. Erasing them here keeps them out of every caller's type, which
    /// shrinks tasks and saves compile time.
    fn run<'a, T: Send + 'a>(
        &'a self,
        statement: impl for<'c> AsyncFnOnce(&'c mut PgConnection) -> Result<T, sqlx::Error>
        + for<'c> Statement<'c, T>
        + Send
        + 'a,
    ) -> BoxFuture<'a, Result<T, LedgerError>> {
        Box::pin(async move {
            let mut connection = self.acquire().await?;
            let done = with_timeout(start(statement, &mut connection)).await;
            self.release(connection, done.as_ref().err());
            done
        })
    }

    fn acquire(&self) -> BoxFuture<'_, Result<PooledConnection, sqlx::Error>> {
        // The server may have come back with an earlier state.
        let on_lost = |error: sqlx::Error| self.detector.record_error(&error.into());
        Box::pin(self.pool.acquire(self.share, on_lost))
    }

    /// Returns a connection to the pool, or discards it if its statement's error makes it suspect.
    fn release(&self, connection: PooledConnection, error: Option<&LedgerError>) {
        let Some(error) = error else {
            return connection.release();
        };
        if matches!(error, LedgerError::Timeout) {
            self.outages.state().timed_out_at = Some(Instant::now());
        } else if let LedgerError::Database(error) = error {
            self.outages.record(error);
        }
        if !error.is_data_error() {
            *self.clock.lock() = None;
            connection.discard();
        }
        self.detector.record_error(error);
    }
}

/// An async closure whose future is `Send`, which a bound on `AsyncFnOnce` cannot express.
trait Statement<'c, T>: FnOnce(&'c mut PgConnection) -> <Self as Statement<'c, T>>::Future {
    type Future: Future<Output = Result<T, sqlx::Error>> + Send;
}

impl<'c, T, F, R> Statement<'c, T> for F
where
    F: FnOnce(&'c mut PgConnection) -> R,
    R: Future<Output = Result<T, sqlx::Error>> + Send,
{
    type Future = R;
}

fn start<'c, T, F: Statement<'c, T>>(statement: F, connection: &'c mut PgConnection) -> F::Future {
    statement(connection)
}

/// Limits a statement to [`STATEMENT_TIMEOUT`]. Boxes it first, so that the timeout is compiled once per result type.
fn with_timeout<'a, T: 'a>(
    statement: impl Future<Output = Result<T, sqlx::Error>> + Send + 'a,
) -> impl Future<Output = Result<T, LedgerError>> + 'a {
    async fn limit<T>(statement: BoxFuture<'_, Result<T, sqlx::Error>>) -> Result<T, LedgerError> {
        match tokio::time::timeout(STATEMENT_TIMEOUT, statement).await {
            Ok(done) => Ok(done?),
            Err(_) => Err(LedgerError::Timeout),
        }
    }
    limit(Box::pin(statement))
}

/// Seconds as Postgres's `make_interval(secs => …)` takes them.
fn seconds(duration: Duration) -> f64 {
    duration.as_secs_f64()
}

/// Converts seconds from the database, clamping at zero.
fn age(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds).unwrap_or_default()
}

/// Converts the seconds `left` by the database's clock to a monotonic deadline. `started` precedes the query, so the
/// deadline is never late. `None` if there is no deadline, or it overflows.
fn to_deadline(started: Instant, left: Option<f64>) -> Option<Instant> {
    let left = Duration::try_from_secs_f64(left?.max(0.0)).ok()?;
    started.checked_add(left)
}

/// Converts a row count.
fn to_usize(count: i64) -> usize {
    usize::try_from(count).unwrap_or(0)
}

/// Converts a counter column, which the schema keeps non-negative.
fn count(value: i32) -> u32 {
    u32::try_from(value).unwrap_or(0)
}
