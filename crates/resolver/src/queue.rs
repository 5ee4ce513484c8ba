//! Drains the rows of one provider that need one [`ResolverStep`], through a sliding window.
//!
//! Only rows that can be served within seconds are taken over. The rest stay untouched in the ledger, where other
//! processes and operators can reach them.
//!
//! Each provider has separate queues for replays, lookups, policy decisions and rows past their deadline, so a slow log
//! delays neither resends nor other providers. A queue holds at most `resolver.batch` rows. If every lookup at a
//! provider has failed for `resolve_within`, the rows that have been in doubt that long go to the policy without a
//! lookup.
//!
//! The resolver alternates between the newest messages and the most urgent: those that are about to expire, or whose
//! evidence the provider will soon forget.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;
use uuid::Uuid;

use super::controls::SharedControls;
use super::listing::Listings;
use super::listing_cost::MIN_ROWS;
use super::lookup::{MAX_PAUSE, ProviderLog};
use super::verdict::CheckResult;
use super::{Lease, Resolver, ResolverReport, SCAN_SHARE, joined, rows_for_rate};
use nuncio_domain::evidence::capability::Capability;
use nuncio_ledger::LedgerError;
use nuncio_ledger::doubt::backlog::{BacklogSelection, ResolverStep, SelectedChannel};
use nuncio_runtime::lock::Mutex;
use nuncio_telemetry::trace_of;

/// Rows ranked at a time: several seconds of work at full speed.
const MAX_RANKED: u16 = 5000;

/// Concurrent replays, and concurrent decisions without a request, per provider.
pub(super) const CONCURRENCY: usize = 16;

/// How often the window is refilled. One statement fills all positions that came free meanwhile.
const REFILL_INTERVAL: Duration = Duration::from_millis(20);

/// How often progress is written to the ledger.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

type Checks = JoinSet<Result<CheckResult, LedgerError>>;

pub(super) struct CheckQueue {
    pub(super) resolver: Arc<Resolver>,
    pub(super) provider: String,
    pub(super) step: ResolverStep,
    /// Set in a single run, which ends because it ignores rows that come due later.
    pub(super) due_by: Option<DateTime<Utc>>,
    pub(super) report: Arc<Mutex<ResolverReport>>,
    pub(super) stop: CancellationToken,
    pub(super) controls: Arc<SharedControls>,
}

impl CheckQueue {
    /// Runs until no row is left. Every check that was started is finished, even after an error.
    pub(super) async fn drain(&self) -> Result<(), LedgerError> {
        let mut checks = Checks::new();
        let mut result = self.feed(&mut checks).await;
        if result.is_err() {
            self.stop.cancel();
        }
        self.controls.close();
        while let Some(check) = checks.join_next().await {
            result = result.and(joined(check).map(|written| self.report.lock().add(written)));
        }
        result
    }

    async fn feed(&self, checks: &mut Checks) -> Result<(), LedgerError> {
        let ledger = &self.resolver.ledger;
        if let Some(log) = self.log() {
            let is_forced = self.due_by.is_some();
            self.resolver
                .recheck_log(log, &self.stop, is_forced)
                .await?;
        }
        let (mut ranked, mut drawn) = (VecDeque::new(), 0);
        let mut listings = Listings::new();
        let (mut rank_at, mut has_more) = (Instant::now(), true);
        let (mut checked, mut reported_at) = (0, Instant::now());
        while !self.stop.is_cancelled() && !self.should_abort() {
            while let Some(check) = checks.try_join_next() {
                let written = joined(check)?;
                match written.deferred {
                    Some(id) if self.step == ResolverStep::Lookup => ranked.push_back(id),
                    Some(_) => {}
                    None => checked += 1,
                }
                self.report.lock().add(written);
            }
            let now = Instant::now();
            if (ranked.is_empty() && has_more) || (self.due_by.is_none() && now >= rank_at) {
                ranked = self.rank(drawn).await?;
                let ranking_time = now.elapsed();
                if let Some(log) = self.log().filter(|log| log.can_list())
                    && ranked.len() >= MIN_ROWS
                    && self.await_listing(&log.provider, &mut listings).await?
                {
                    ranked = self.rank(drawn).await?;
                }
                has_more = ranked.len() == usize::from(MAX_RANKED);
                rank_at = Instant::now() + self.resolver.every.max(ranking_time * SCAN_SHARE);
            }
            if ranked.is_empty() && checks.is_empty() {
                break;
            }
            if now >= reported_at + PROGRESS_INTERVAL {
                ledger
                    .record_progress(&self.provider, checked, now - reported_at)
                    .await?;
                (checked, reported_at) = (0, now);
            }
            let is_idle = ranked.is_empty() && checks.len() == self.controls.waiting();
            self.controls.advance(is_idle);
            let before = ranked.len();
            self.refill(&mut ranked, checks).await?;
            drawn += before - ranked.len();
            tokio::time::sleep(REFILL_INTERVAL).await;
        }
        Ok(())
    }

    /// Continues the alternation after the `drawn` rows of earlier rankings. A slow provider may serve only one row per
    /// ranking, so an order that always came second would never get a turn.
    async fn rank(&self, drawn: usize) -> Result<VecDeque<Uuid>, LedgerError> {
        let selection = self.selection();
        Ok(self
            .resolver
            .ledger
            .rank_backlog(&selection, MAX_RANKED, drawn % 2 == 1)
            .await?
            .into())
    }

    /// Takes rows over until the window is full. Other processes may have taken any of them since the ranking.
    async fn refill(
        &self,
        ranked: &mut VecDeque<Uuid>,
        checks: &mut Checks,
    ) -> Result<(), LedgerError> {
        let ledger = &self.resolver.ledger;
        // Rows that wait for the end of their round make no request.
        let window = self.window() + self.controls.waiting();
        while checks.len() < window && !ranked.is_empty() && !self.stop.is_cancelled() {
            if self.log().is_some_and(|log| log.health().is_probing()) {
                // A few urgent rows whose lookups always fail must not look like an outage.
                ranked.swap(0, fastrand::usize(..ranked.len()));
            }
            let ids: Vec<Uuid> = ranked
                .drain(..ranked.len().min(window - checks.len()))
                .collect();
            let length = self.resolver.lease_length(&self.provider);
            let lease = Lease {
                step: Some(self.step),
                deadline: (self.step == ResolverStep::Deadline).then(Instant::now),
                controls: self.controls.clone(),
                ..Lease::new(length, self.stop.clone())
            };
            for row in ledger
                .take_over(&self.resolver.watched(), &ids, length, ledger.token())
                .await?
            {
                let (resolver, lease) = (self.resolver.clone(), lease.clone());
                let trace = trace_of(&row.notification);
                checks.spawn(async move { resolver.settle(row, &lease).await }.instrument(trace));
            }
        }
        Ok(())
    }

    /// How many rows this queue may hold now.
    fn window(&self) -> usize {
        let resolver = &self.resolver;
        let resends = || resolver.resends.lock().available(Instant::now()) as usize;
        let window = match self.step {
            ResolverStep::Lookup => self.log().map_or(0, |log| {
                // As many again may wait for a slot, or be at the ledger.
                let slots = log.provider.read_slots.limit();
                log.capacity()
                    .min(slots.map_or(usize::MAX, |slots| 2 * slots))
            }),
            ResolverStep::Replay => {
                let limiter = resolver.limiters.send(&self.provider);
                limiter
                    .map_or(usize::MAX, |limiter| rows_for_rate(limiter, Duration::ZERO))
                    .min(CONCURRENCY)
            }
            ResolverStep::Policy => CONCURRENCY.min(resends()),
            ResolverStep::Deadline => resends(),
        };
        window.min(resolver.batch as usize)
    }

    /// A single run does not wait for an unavailable log.
    fn should_abort(&self) -> bool {
        let is_unavailable = self.log().is_some_and(|log| {
            log.limiter.paused_for() > MAX_PAUSE || log.health().is_unavailable()
        });
        is_unavailable && self.due_by.is_some()
    }

    /// The provider's log, if this is its lookup queue.
    fn log(&self) -> Option<&ProviderLog> {
        self.resolver
            .logs
            .get(&*self.provider)
            .filter(|_| self.step == ResolverStep::Lookup)
    }

    pub(super) fn selection(&self) -> BacklogSelection<'_> {
        let resolver = &self.resolver;
        let provider = resolver.providers.get(&*self.provider);
        let capability = provider.map_or(Capability::NONE, |p| p.adapter.capability());
        let timeout = provider.map_or(Duration::ZERO, |p| p.request_timeout);
        let channels = resolver.channels.values().map(|channel| SelectedChannel {
            name: &channel.name,
            paused: resolver.breakers.channel_paused(&channel.name).is_some(),
            resolve_within: channel.resolve_within,
            resends: channel.allows_duplicates(),
            first_check: channel.resends.first_check(true, None),
            has_spare: channel.providers.iter().any(|spare| {
                *spare.name != *self.provider && resolver.breakers.is_healthy(spare, None)
            }),
        });
        let log = resolver.logs.get(&*self.provider);
        BacklogSelection {
            provider: &self.provider,
            step: self.step,
            channels: channels.collect(),
            replay_window: capability
                .dedupe
                .window()
                .map(|window| window.saturating_sub(timeout)),
            retention: capability.look_up.times().map(|(_, retention)| retention),
            log_failing_for: log.map_or(Duration::ZERO, |log| {
                log.health().failing_for(Instant::now())
            }),
            due_by: self.due_by,
        }
    }
}
