//! Finds expired leases on schedule, and keeps a [`CheckQueue`] running wherever rows are due.
//!
//! `nuncio reconcile` checks the messages that were due when it started. It gives up on a provider's log after five
//! failed attempts to reach it, or if the provider sends a `Retry-After` of more than two minutes.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, Utc};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;

use super::queue::CheckQueue;
use super::{Resolver, ResolverReport, SCAN_SHARE, WORKER_GRACE, joined};
use nuncio_domain::evidence::capability::Capability;
use nuncio_engine::worker::templates::in_use;
use nuncio_ledger::LedgerError;
use nuncio_ledger::doubt::backlog::ResolverStep;
use nuncio_runtime::lock::Mutex;

const ALL_STEPS: [ResolverStep; 4] = [
    ResolverStep::Replay,
    ResolverStep::Lookup,
    ResolverStep::Policy,
    ResolverStep::Deadline,
];
/// The steps that `resolver.max_resends` limits.
const RESEND_STEPS: [ResolverStep; 2] = [ResolverStep::Policy, ResolverStep::Deadline];
/// The shortest time between passes that deadlines can cause, which bounds the database's load during an outage.
const MIN_PAUSE: Duration = Duration::from_millis(500);
/// The longest pause after a comparison with the logs of a gap, for which rows that arrive later must wait.
const MAX_GAP_PAUSE: Duration = Duration::from_secs(30);
/// How often a database that failed is checked for accepting writes.
const RECOVERY_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Resolver {
    /// After a failed pass, waits until the database accepts writes and workers have had time to write their outcomes.
    /// Returns early on shutdown.
    ///
    /// Leases expire during an outage. A resolver that reconnected first would take over rows whose outcome a worker
    /// knows: at-least-once would resend them, at-most-once would park them. An outage that failed no pass was shorter
    /// than the interval between passes, and does not matter.
    #[nuncio_runtime::boxed]
    pub async fn wait_for_recovery(&self, stop: &CancellationToken) {
        let recovered = async {
            while !matches!(self.ledger.writable().await, Ok(true)) {
                tokio::time::sleep(RECOVERY_POLL_INTERVAL).await;
            }
            tokio::time::sleep(WORKER_GRACE).await;
        };
        stop.run_until_cancelled(recovered).await;
    }
}

/// Runs a [`Resolver`], either [once](Scheduler::run_once) or [pass by pass](Scheduler::pass).
pub struct Scheduler {
    resolver: Arc<Resolver>,
    queues: JoinSet<(CheckQueue, Result<(), LedgerError>)>,
    api_tests: JoinSet<()>,
    /// A task for each provider with `resend_absent`, whose listings may outlast many passes.
    absent_resends: JoinSet<()>,
    /// A task for each channel whose rows are being compared with the logs after a gap. It returns the channel's name.
    gap_checks: JoinSet<Arc<str>>,
    checked_channels: HashSet<Arc<str>>,
    /// Whether the last pass saw a gap of the last day. Its listings are deleted when that ends. `None` before the first.
    had_recent_gap: Option<bool>,
    running: HashSet<(String, ResolverStep)>,
    report: Arc<Mutex<ResolverReport>>,
    next_pass: Instant,
    /// The last scan found nothing that could need the resolver, so the pass skips most statements.
    is_idle: bool,
    shutdown: CancellationToken,
    /// Stops the queues, on shutdown or after a database error.
    stop: CancellationToken,
}

impl Scheduler {
    /// Creates a scheduler that takes over no more rows once `shutdown` is cancelled.
    #[must_use]
    pub fn new(resolver: Arc<Resolver>, shutdown: &CancellationToken) -> Self {
        Self {
            resolver,
            queues: JoinSet::new(),
            api_tests: JoinSet::new(),
            absent_resends: JoinSet::new(),
            gap_checks: JoinSet::new(),
            checked_channels: HashSet::new(),
            had_recent_gap: None,
            running: HashSet::new(),
            report: Arc::default(),
            next_pass: Instant::now(),
            is_idle: false,
            shutdown: shutdown.clone(),
            stop: shutdown.child_token(),
        }
    }

    /// Starts a pass and reports what was decided, as soon as all is done or the next pass is due. A backlog
    /// continues in the background.
    ///
    /// # Errors
    /// When the database is unreachable. All queues have then stopped.
    #[nuncio_runtime::boxed]
    pub async fn pass(&mut self, every: Duration) -> Result<ResolverReport, LedgerError> {
        let result = async {
            let started = Instant::now();
            self.scan().await?;
            self.start_absent_resends();
            self.start_gap_checks().await?;
            self.start_queues(&ALL_STEPS, None).await?;
            let min_pause = (started.elapsed() * SCAN_SHARE).min(every * 4);
            self.next_pass = started + every.max(min_pause);
            // Each check may set a deadline that comes before the next pass.
            loop {
                let until = self.next_pass.min(Instant::now() + MIN_PAUSE);
                let done = timeout_at(until, self.join_queues())
                    .await
                    .ok()
                    .transpose()?;
                if Instant::now() >= self.next_pass {
                    return Ok(());
                }
                self.next_pass = started + self.pause_after(started, every).await?.max(min_pause);
                if done.is_some() {
                    return Ok(());
                }
            }
        }
        .await;
        self.take_report(result).await
    }

    /// The time from this pass to the next: `every`, unless a row of a channel with deadlines is due earlier.
    async fn pause_after(
        &self,
        started: Instant,
        every: Duration,
    ) -> Result<Duration, LedgerError> {
        let channels: Vec<_> = self
            .resolver
            .channels
            .values()
            .filter(|channel| channel.resends.first_check(true, None).is_some())
            .map(|channel| &*channel.name)
            .collect();
        if channels.is_empty() || self.is_idle {
            return Ok(every);
        }
        let next = self
            .resolver
            .ledger
            .next_check(&channels, started.elapsed(), every)
            .await?;
        Ok(next.map_or(every, |left| {
            (started.elapsed() + left).max(MIN_PAUSE).min(every)
        }))
    }

    /// Waits until the next pass is due. On shutdown, finishes the checks in progress, gives up the listings, and returns
    /// `false`.
    #[nuncio_runtime::boxed]
    pub async fn wait(&mut self) -> bool {
        self.shutdown
            .run_until_cancelled(sleep_until(self.next_pass))
            .await;
        let is_shutdown = self.shutdown.is_cancelled();
        if is_shutdown {
            self.stop_queues().await;
            self.gap_checks.shutdown().await;
            self.absent_resends.shutdown().await;
            self.resolver.reconciler.suspend_runs().await;
        }
        !is_shutdown
    }

    /// Checks every row that is due now, as fast as the providers allow. Rows at an unavailable log are left.
    ///
    /// # Errors
    /// When the database is unreachable. What was decided until then is written.
    #[nuncio_runtime::boxed]
    pub async fn run_once(&mut self) -> Result<ResolverReport, LedgerError> {
        let result = async {
            if self.scan().await? > 0 {
                // Waiting first lets these rows be ranked with the backlog instead of after it.
                self.stop
                    .run_until_cancelled(tokio::time::sleep(WORKER_GRACE))
                    .await;
                self.scan().await?;
            }
            while let Some(test) = self.api_tests.join_next().await {
                joined(test);
            }
            self.check_gaps().await?;
            let mut steps = &ALL_STEPS[..];
            loop {
                let now = self.resolver.ledger.now().await?;
                self.start_queues(steps, Some(now)).await?;
                self.join_queues().await?;
                // Lookups leave rows to the policy: resends over the budget, and rows at a failing log.
                let held_back = std::mem::take(&mut self.report.lock().held_back);
                if held_back == 0 && steps == RESEND_STEPS {
                    return self.resend_absent().await;
                }
                steps = &RESEND_STEPS;
            }
        }
        .await;
        let report = self.take_report(result).await;
        self.resolver.reconciler.suspend_runs().await;
        report
    }

    /// Starts the tasks in the first pass, and later propagates their panics.
    fn start_absent_resends(&mut self) {
        if let Some(ended) = self.absent_resends.try_join_next() {
            joined(ended);
        } else if self.absent_resends.is_empty() {
            let providers = self.resolver.providers.values();
            for provider in providers.filter(|it| it.resends_absent()) {
                let (resolver, stop) = (self.resolver.clone(), self.shutdown.clone());
                self.absent_resends
                    .spawn(resolver.keep_resending_absent(provider.clone(), stop));
            }
        }
    }

    /// What those tasks do, for a single run.
    async fn resend_absent(&self) -> Result<(), LedgerError> {
        let providers = self.resolver.providers.values();
        for provider in providers.filter(|it| it.resends_absent()) {
            let pass = self.resolver.resend_absent(provider, true);
            let results = self.stop.run_until_cancelled(pass).await.transpose()?;
            for result in results.unwrap_or_default() {
                self.report.lock().add(result);
            }
        }
        Ok(())
    }

    /// Starts a task for each channel that has none, if the ledger has a gap. A listing may outlast many passes.
    async fn start_gap_checks(&mut self) -> Result<(), LedgerError> {
        while let Some(ended) = self.gap_checks.try_join_next() {
            self.checked_channels.remove(&joined(ended));
        }
        let ledger = &self.resolver.ledger;
        let is_recent = ledger.has_gap(false).await?;
        let may_have_listings = self.had_recent_gap.unwrap_or(ledger.has_gap(true).await?);
        if may_have_listings && !is_recent {
            ledger.prune_gap_listings().await?;
        }
        self.had_recent_gap = Some(is_recent);
        if !ledger.has_gap(!self.is_idle).await? {
            return Ok(());
        }
        // A kept listing has recipients and texts.
        ledger.prune_runs().await?;
        for channel in self.resolver.channels.values() {
            if !self.checked_channels.insert(channel.name.clone()) {
                continue;
            }
            let (resolver, channel) = (self.resolver.clone(), channel.clone());
            let (report, stop) = (self.report.clone(), self.shutdown.clone());
            self.gap_checks.spawn(async move {
                let check = async {
                    let started = Instant::now();
                    if let Err(error) = resolver.check_gap(&channel, &report).await {
                        tracing::error!(channel = %channel.name, %error, "cannot compare a gap with the providers' logs");
                    }
                    tokio::time::sleep(MAX_GAP_PAUSE.min(started.elapsed() * SCAN_SHARE)).await;
                };
                stop.run_until_cancelled(Box::pin(check)).await;
                channel.name.clone()
            });
        }
        Ok(())
    }

    /// What those tasks do, for a single run.
    async fn check_gaps(&self) -> Result<(), LedgerError> {
        if self.resolver.ledger.has_gap(true).await? {
            for channel in self.resolver.channels.values() {
                let check = Box::pin(self.resolver.check_gap(channel, &self.report));
                self.stop.run_until_cancelled(check).await.transpose()?;
            }
        }
        Ok(())
    }

    /// Does the work that waits for no provider. Returns the number of leases that have just expired.
    async fn scan(&mut self) -> Result<u64, LedgerError> {
        let resolver = &self.resolver;
        resolver.finish_receipts().await?;
        let reclassified = resolver.reclassify().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot reclassify stored responses; retrying in the next pass");
            0
        });
        let channels = Vec::from_iter(resolver.channels.keys().map(|name| &**name));
        self.is_idle = !resolver.ledger.has_unresolved(&channels).await?;
        let mut just_ended = 0;
        if !self.is_idle {
            just_ended = resolver
                .ledger
                .grant_lease_grace(&resolver.watched(), WORKER_GRACE)
                .await?;
            resolver.wake_recovered().await?;
            resolver.start_api_tests(&mut self.api_tests).await?;
        }
        while let Some(test) = self.api_tests.try_join_next() {
            joined(test);
        }
        resolver.ledger.prune_lookup_failures().await?;
        let mut report = self.report.lock();
        report.reclassified += reclassified;
        report.just_ended = just_ended;
        Ok(just_ended)
    }

    async fn start_queues(
        &mut self,
        steps: &[ResolverStep],
        due_by: Option<DateTime<Utc>>,
    ) -> Result<(), LedgerError> {
        for name in self.providers_with_work().await? {
            let provider = self.resolver.providers.get(&*name);
            let capability = provider.map_or(Capability::NONE, |p| p.adapter.capability());
            for &step in steps {
                let applies = match step {
                    ResolverStep::Replay => capability.dedupe.window().is_some(),
                    ResolverStep::Lookup => capability.look_up.times().is_some(),
                    ResolverStep::Policy | ResolverStep::Deadline => true,
                };
                if !applies || !self.running.insert((name.clone(), step)) {
                    continue;
                }
                let queue = CheckQueue {
                    resolver: self.resolver.clone(),
                    provider: name.clone(),
                    step,
                    due_by,
                    report: self.report.clone(),
                    stop: self.stop.clone(),
                    controls: Arc::default(),
                };
                self.queues.spawn(async move {
                    let result = queue.drain().await;
                    (queue, result)
                });
            }
        }
        Ok(())
    }

    /// The providers that have due rows, or a missing control to look up again.
    async fn providers_with_work(&self) -> Result<Vec<String>, LedgerError> {
        let (resolver, ledger) = (&self.resolver, &self.resolver.ledger);
        let backlog = if self.is_idle {
            Vec::new()
        } else {
            resolver.backlog().await?
        };
        let mut providers: Vec<_> = backlog.into_iter().map(|one| one.provider).collect();
        if !providers.is_empty() && !resolver.recorded_scopes.load(Ordering::Relaxed) {
            let channels: Vec<_> = resolver.channels.values().cloned().collect();
            ledger.record_templates(&in_use(&channels)).await?;
            resolver.recorded_scopes.store(true, Ordering::Relaxed);
        }
        let logs: Vec<_> = resolver.logs.keys().map(ToString::to_string).collect();
        let missing = ledger.missing_controls(&logs).await?;
        providers.extend(missing.into_iter().map(|one| one.provider));
        Ok(providers)
    }

    /// Waits for all queues, or for the first error. Cancel-safe.
    async fn join_queues(&mut self) -> Result<(), LedgerError> {
        while let Some(ended) = self.queues.join_next().await {
            let (queue, result) = joined(ended);
            self.running.remove(&(queue.provider, queue.step));
            result?;
        }
        Ok(())
    }

    async fn stop_queues(&mut self) {
        self.stop.cancel();
        while let Err(error) = self.join_queues().await {
            tracing::warn!(%error, "cannot finish a check; it is repeated when its lease expires");
        }
        self.stop = self.shutdown.child_token();
    }

    async fn take_report(
        &mut self,
        result: Result<(), LedgerError>,
    ) -> Result<ResolverReport, LedgerError> {
        if let Err(error) = result {
            self.stop_queues().await;
            return Err(error);
        }
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        self.resolver
            .metrics
            .resolver_last_success
            .set(now.as_secs_f64());
        Ok(std::mem::take(&mut self.report.lock()))
    }
}
