//! The resolver, which settles the doubt that neither a receipt nor an operator has ended.
//!
//! The [`Scheduler`] finds rows whose lease has expired and runs independent queues for each provider. A queue takes
//! rows over, gathers the evidence that [`resolve`] asks for with no transaction open, and writes the decision with its
//! reason. Any number of instances may run at once: each takes different rows, and every write names its attempt.
//!
//! It may depend on `nuncio-engine` and the crates below it. Start with [`Scheduler`].

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;

use nuncio_config::{Channel, ConfiguredNames};
use nuncio_domain::evidence::resolve::{Evidence, Verdict, hold_back, resolve};
use nuncio_domain::ordering::stream::Ordering;
use nuncio_engine::receipts::record::ReceiptRecorder;
use nuncio_engine::worker::attachments::AttachmentBudget;
use nuncio_engine::worker::breakers::Breakers;
use nuncio_engine::worker::limiter::{Limiter, Limiters};
use nuncio_engine::worker::templates::TemplateCache;
use nuncio_ledger::doubt::backlog::{Backlog, ResolverStep};
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::transition::takeover::{StaleRow, WatchedChannel};
use nuncio_ledger::unsent::orphans::Orphans;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::Provider;
use nuncio_provider::client::Client;
use nuncio_runtime::lock::Mutex;
use nuncio_telemetry::metrics::{Metrics, channel as channel_label, result};

pub mod absent_resend;
mod api_outage;
mod budget;
mod controls;
mod earlier_requests;
mod evidence;
pub mod gap;
mod listing;
mod listing_cost;
mod log_health;
mod lookup;
mod queue;
mod reclassify;
pub mod reconcile;
mod recovery;
mod replay;
mod report;
mod scheduler;
mod verdict;

pub use verdict::VERDICTS;

use budget::ResendBudget;
use controls::SharedControls;
use lookup::ProviderLog;
use reconcile::Reconciler;
pub use report::ResolverReport;
pub use scheduler::Scheduler;

/// A scan of the backlog is repeated after this many times its duration at the earliest, to bound the database's load.
const SCAN_SHARE: u32 = 10;

/// Rows are taken over this far ahead of a limiter, so that no permit goes unused.
const READ_AHEAD: Duration = Duration::from_secs(2);

/// A dry run starts no lookup after this time.
const DRY_RUN_LIMIT: Duration = Duration::from_secs(30);

/// The part of a takeover's lease that is left for the write, which may take 10 s. If it is too short, another resolver
/// repeats the check and one of them wins.
const LEASE_MARGIN: Duration = Duration::from_secs(12);

/// The grace period for live workers to write their outcomes after an expired lease is first seen. A worker may have
/// just begun a 5 s wait for a connection, and backs off for up to 3 s after that; see [`nuncio_runtime::reconnect`].
const WORKER_GRACE: Duration = Duration::from_secs(10);

/// How long a replay may wait for the provider's rate limit before its row is deferred. A lookup renews its lease at
/// this interval instead.
const RATE_LIMIT_WAIT: Duration = Duration::from_secs(5);

/// This process's lease on a page of rows.
#[derive(Clone)]
struct Lease {
    since: Instant,
    until: Instant,
    stop: CancellationToken,
    /// The rows are not really held, so nothing may be sent or written.
    dry_run: bool,
    /// The queue that took the rows, if any.
    step: Option<ResolverStep>,
    /// When a resend is due, if one is. From then on, its lookups overtake other reads.
    deadline: Option<Instant>,
    controls: Arc<SharedControls>,
}

impl Lease {
    fn new(length: Duration, stop: CancellationToken) -> Self {
        let since = Instant::now();
        Self {
            since,
            until: since + length,
            stop,
            dry_run: false,
            step: None,
            deadline: None,
            controls: Arc::default(),
        }
    }
}

/// The resolver's dependencies and state, shared by all passes of a process.
pub struct Resolver {
    pub ledger: Ledger,
    /// The HTTP client for providers.
    pub client: Client,
    /// Nothing is replayed to an unavailable provider.
    pub breakers: Arc<Breakers>,
    pub metrics: Arc<Metrics>,
    names: ConfiguredNames,
    /// The channels whose rows it takes, by name.
    pub channels: HashMap<Arc<str>, Arc<Channel>>,
    /// Every configured provider: a row is checked where it was sent, whatever its channel uses now.
    pub providers: HashMap<Arc<str>, Provider>,
    /// Shared with the workers: a replay is a request like any other.
    pub limiters: Limiters,
    /// Request templates of earlier configurations.
    pub templates: TemplateCache,
    /// Bounds the memory of replays with attachments.
    attachments: AttachmentBudget,
    /// The maximum number of rows that one queue holds.
    batch: u32,
    every: Duration,
    resends: Mutex<ResendBudget>,
    reconciler: Reconciler,
    started: Instant,
    /// By channel: when the queued rows of a gap may be searched again.
    gap_rests: Mutex<HashMap<Arc<str>, Instant>>,
    logs: HashMap<Arc<str>, ProviderLog>,
    /// Unclassified responses up to this number have been reclassified.
    reclassified_until: AtomicI64,
    /// Receipts that another process left half applied have been applied.
    finished_receipts: AtomicBool,
    /// The ledger has the log scopes of this process's replays.
    recorded_scopes: AtomicBool,
}

impl Resolver {
    /// Takes channels and their providers from the configuration.
    #[must_use]
    pub fn new(
        ledger: Ledger,
        client: Client,
        breakers: Arc<Breakers>,
        limiters: Limiters,
        metrics: Arc<Metrics>,
        config: &nuncio_config::Config,
    ) -> Self {
        let providers = config.providers.iter();
        let providers: HashMap<_, _> = providers
            .map(|provider| (provider.name.clone(), provider.clone()))
            .collect();
        let log = |provider: &Provider| {
            let log = ProviderLog {
                provider: provider.clone(),
                limiter: limiters.log(&provider.name)?.clone(),
                health: Mutex::default(),
                gap_turn: tokio::sync::Mutex::default(),
            };
            Some((provider.name.clone(), log))
        };
        let logs = providers.values().filter_map(log).collect();
        let every = config.resolver.every;
        Self {
            started: Instant::now(),
            gap_rests: Mutex::default(),
            reconciler: Reconciler::new(
                ledger.clone(),
                client.clone(),
                limiters.clone(),
                metrics.clone(),
                &config.channels,
            ),
            templates: TemplateCache::new(ledger.clone()),
            attachments: AttachmentBudget::default(),
            ledger,
            client,
            breakers,
            metrics,
            names: config.names.clone(),
            channels: config
                .channels
                .iter()
                .map(|c| (c.name.clone(), c.clone()))
                .collect(),
            providers,
            limiters,
            logs,
            every,
            batch: config.resolver.batch,
            resends: Mutex::new(ResendBudget::new(
                config.resolver.max_resends,
                every,
                Instant::now(),
            )),
            reclassified_until: AtomicI64::new(0),
            finished_receipts: AtomicBool::new(false),
            recorded_scopes: AtomicBool::new(false),
        }
    }

    /// The rows that are due for a check, by provider.
    #[nuncio_runtime::boxed]
    pub async fn backlog(&self) -> Result<Vec<Backlog>, LedgerError> {
        let channels: Vec<String> = self.channels.keys().map(ToString::to_string).collect();
        self.ledger.backlog(&channels).await
    }

    /// Reports what a pass would do. Makes real lookups, but no replays and no writes.
    #[nuncio_runtime::boxed(?Send)]
    pub async fn dry_pass(&self) -> Result<ResolverReport, LedgerError> {
        let backlog = self.backlog().await?;
        let lease = Lease {
            dry_run: true,
            ..Lease::new(DRY_RUN_LIMIT, CancellationToken::new())
        };
        let mut rows = self
            .ledger
            .peek_stale(&self.watched(), self.batch, DRY_RUN_LIMIT)
            .await?;
        rows.sort_by(|a, b| a.provider.cmp(&b.provider));
        let preview = async |row: &StaleRow, controls| -> Result<_, LedgerError> {
            let Some(channel) = self.channels.get(&row.notification.channel) else {
                return Ok(verdict::CheckResult::nothing(row));
            };
            let lease = Lease {
                controls,
                ..lease.clone()
            };
            let Some((mut case, _)) = self.decide(row, channel, &lease).await? else {
                return Ok(verdict::CheckResult::nothing(row));
            };
            let own = backlog.iter().find(|one| one.provider == row.provider);
            case.failing_for = own.and_then(|one| one.log_failing_for).unwrap_or_default();
            let row = &mut row.clone();
            Box::pin(self.look_up_earlier_keys(row, channel, &lease, &mut case)).await?;
            let verdict = resolve(&case, &channel.schedule, 1.0);
            Ok(verdict::CheckResult {
                description: verdict::describe(row, &case, &verdict),
                name: verdict::name(&verdict),
                applied: true,
                ..verdict::CheckResult::nothing(row)
            })
        };
        let by_provider = rows.chunk_by(|a, b| a.provider == b.provider);
        let mut previews = stream::select_all(by_provider.map(|rows| {
            let (preview, controls) = (&preview, Arc::<SharedControls>::default());
            stream::iter(rows)
                .map(move |row| preview(row, controls.clone()))
                .buffered(queue::CONCURRENCY)
        }));
        let mut report = ResolverReport {
            dry_run: true,
            ..ResolverReport::default()
        };
        loop {
            tokio::select! {
                next = previews.next() => match next {
                    Some(written) => report.add(written?),
                    None => return Ok(report),
                },
                () = tokio::time::sleep_until(lease.until.into()), if !lease.stop.is_cancelled() => lease.stop.cancel(),
            }
        }
    }

    /// Rows that no pass checks, because their channel or provider is not configured.
    #[nuncio_runtime::boxed]
    pub async fn orphans(&self) -> Result<Vec<Orphans>, LedgerError> {
        self.ledger.orphans(&self.names, &Filter::default()).await
    }

    fn watched(&self) -> Vec<WatchedChannel> {
        let channels = self.channels.values();
        channels
            .map(|channel| (channel.name.to_string(), channel.suppression()))
            .collect()
    }

    /// Enough for a replay and a lookup, each with its wait for a permit.
    fn lease_length(&self, provider: &str) -> Duration {
        let timeout = self.providers.get(provider).map(|p| p.request_timeout);
        (timeout.unwrap_or_default() + RATE_LIMIT_WAIT) * 2 + LEASE_MARGIN
    }

    async fn settle(
        &self,
        mut row: StaleRow,
        lease: &Lease,
    ) -> Result<verdict::CheckResult, LedgerError> {
        // Only rows of these channels are taken over.
        let Some(channel) = self.channels.get(&row.notification.channel) else {
            return Ok(verdict::CheckResult::nothing(&row));
        };
        let Some((mut case, requested)) = self.decide(&row, channel, lease).await? else {
            return self.defer(&row).await;
        };
        Box::pin(self.look_up_earlier_keys(&mut row, channel, lease, &mut case)).await?;
        let decided = resolve(&case, &channel.schedule, fastrand::f64());
        if decided == Verdict::LookUp && !requested {
            return self.defer(&row).await;
        }
        let held_back = matches!(decided, Verdict::SendAgain { .. })
            && !self.resends.lock().try_take(Instant::now());
        let decided = if held_back { hold_back(&case) } else { decided };
        self.count(&channel.name, &decided);
        let name = verdict::name(&decided);
        let mut description = verdict::describe(&row, &case, &decided);
        if held_back {
            description = format!(
                "{}: waiting to be sent again (resolver.max_resends)",
                verdict::describe_evidence(&row, &case)
            );
        }
        if requested && !matches!(case.evidence, Evidence::Replay(_)) {
            description = format!("repeated the request, which settled nothing; {description}");
        }
        if !self.providers.contains_key(&*row.provider) {
            let provider = &row.provider;
            description = format!(
                "provider {provider} is not configured, so it cannot be queried; {description}"
            );
        }
        let applied = match verdict::as_move(&row, &case, &decided, requested, &description) {
            Ok(change) => {
                let changes = [change];
                let done = self.ledger.apply(&changes).await?;
                let done = done.contains(&row.notification.id);
                if !done && let Some(proof) = changes[0].as_evidence(&row.provider.as_str().into())
                {
                    // Proof of a send counts even if another decision was written meanwhile.
                    self.recorder().record(&[proof]).await?;
                }
                if let Some(release) = changes[0].as_release().filter(|_| !done && requested) {
                    self.ledger.apply(&[release]).await?;
                }
                if let (true, Verdict::Sent { .. }, Evidence::LookUp(result)) =
                    (done, &decided, &case.evidence)
                {
                    Box::pin(self.record_logged_delivery(&row, result)).await?;
                }
                done
            }
            Err(error) => {
                tracing::error!(%error, id = %row.notification.id, "illegal phase transition; this is a bug in nuncio");
                false
            }
        };
        tracing::debug!(
            id = %row.notification.id, channel = %channel.name, provider = %row.provider, verdict = name, took_place = applied,
            "checked a notification in doubt"
        );
        if !applied {
            self.metrics.moves_lost.inc();
        } else if let Some(Ordering::Strict { .. }) = channel.ordering {
            // If this fails, polling advances the stream a little later.
            let _ = self.ledger.wake_stream(row.notification.id).await;
        }
        Ok(verdict::CheckResult {
            description,
            name,
            applied,
            held_back,
            ..verdict::CheckResult::nothing(&row)
        })
    }

    /// Returns a row to the backlog as it was. It got no permit for a lookup, or no memory for its attachments.
    async fn defer(&self, row: &StaleRow) -> Result<verdict::CheckResult, LedgerError> {
        let id = row.notification.id;
        self.ledger
            .renew_lease(id, row.attempt, Duration::ZERO)
            .await?;
        Ok(verdict::CheckResult {
            deferred: Some(id),
            ..verdict::CheckResult::nothing(row)
        })
    }

    fn recorder(&self) -> ReceiptRecorder {
        ReceiptRecorder {
            ledger: self.ledger.clone(),
            metrics: self.metrics.clone(),
        }
    }

    fn count(&self, channel: &Arc<str>, decided: &Verdict) {
        let name = verdict::name(decided);
        self.metrics
            .verdicts
            .get_or_create(&result(channel, name))
            .inc();
        if matches!(decided, Verdict::SendAgain { .. }) {
            self.metrics
                .possible_duplicates
                .get_or_create(&channel_label(channel))
                .inc();
        }
    }
}

/// How many rows keep a limiter busy when a request takes `latency`.
fn rows_for_rate(limiter: &Limiter, latency: Duration) -> usize {
    if limiter.paused_for() > READ_AHEAD {
        return 0;
    }
    let seconds = (READ_AHEAD + latency).as_secs_f64();
    limiter
        .rate()
        .map_or(usize::MAX, |rate| (rate * seconds).ceil() as usize)
}

/// Returns a task's output, or propagates its panic.
fn joined<T>(result: Result<T, JoinError>) -> T {
    result.unwrap_or_else(|error| {
        std::panic::resume_unwind(
            error
                .try_into_panic()
                .unwrap_or_else(|cancelled| Box::new(cancelled)),
        )
    })
}
