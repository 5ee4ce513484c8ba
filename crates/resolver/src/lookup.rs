//! One lookup: a permit for every request, and a record of whether the log works.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use thiserror::Error;
use tokio::time::{sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::log_health::LogHealth;
use super::{Lease, RATE_LIMIT_WAIT, Resolver, rows_for_rate};
use nuncio_config::Channel;
use nuncio_domain::evidence::controls::ControlResult;
use nuncio_domain::evidence::resolve::Case;
use nuncio_domain::limit::Feedback;
use nuncio_domain::send::outcome::LookupResult;
use nuncio_domain::send::resends::ApiStatus;
use nuncio_engine::worker::limiter::{Limiter, Permit};
use nuncio_ledger::LedgerError;
use nuncio_ledger::doubt::backlog::ResolverStep;
use nuncio_ledger::doubt::lookup_failures::WHOLE_LOG;
use nuncio_ledger::transition::takeover::StaleRow;
use nuncio_provider::log::{LogReader, LookupFailure, LookupRecords, failed};
use nuncio_provider::{LookupQuery, LookupStep, Provider};
use nuncio_runtime::lock::Mutex;
use nuncio_telemetry::traces::MessageSpan;

/// Throttled requests that one lookup repeats while others succeed. After that it counts as failed.
const MAX_THROTTLED: u32 = 10;

/// The longest `Retry-After` that a lookup in progress, or a single run, waits for.
pub(super) const MAX_PAUSE: Duration = Duration::from_mins(2);

pub(super) struct ProviderLog {
    pub(super) provider: Provider,
    pub(super) limiter: Arc<Limiter>,
    pub(super) health: Mutex<LogHealth>,
    /// The channels that share it take turns to compare their rows with its listing of a gap.
    pub(super) gap_turn: tokio::sync::Mutex<()>,
}

impl ProviderLog {
    pub(super) fn health(&self) -> MutexGuard<'_, LogHealth> {
        self.health.lock()
    }

    /// Its settle time and retention.
    pub(super) fn times(&self) -> (Duration, Duration) {
        let capability = self.provider.adapter.capability();
        capability.look_up.times().unwrap_or_default()
    }

    /// Whether the log has a listing, and is neither failing nor paused for long.
    pub(super) fn can_list(&self) -> bool {
        self.provider.adapter.listing().is_some()
            && !self.health().is_probing()
            && self.limiter.paused_for() <= MAX_PAUSE
    }

    /// How many lookups the log can serve soon.
    pub(super) fn capacity(&self) -> usize {
        let health = self.health();
        rows_for_rate(&self.limiter, health.latency).min(health.window(Instant::now()))
    }

    /// Waits for a permit. Gives up during a long pause and, if it `may_yield`, when more lookups are waiting than the
    /// log can serve soon.
    async fn permit(&self, may_yield: bool) -> Option<Permit> {
        let mut acquire = pin!(self.limiter.acquire());
        loop {
            if let Ok(permit) = timeout(RATE_LIMIT_WAIT, &mut acquire).await {
                return Some(permit);
            }
            let capacity = self.capacity().max(1);
            let is_surplus = may_yield && self.health().active > capacity;
            if is_surplus || self.limiter.paused_for() > MAX_PAUSE {
                return None;
            }
        }
    }
}

/// Why a lookup ended without a result.
#[derive(Debug, Error)]
pub(super) enum Interrupted {
    /// This says nothing about the row or the log.
    #[error("the lookup got no permit")]
    NoPermit,
    #[error(transparent)]
    Ledger(#[from] LedgerError),
}

/// Whose lookup waits for a permit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Priority {
    /// It gives up if more lookups are waiting than the log can serve soon.
    Row,
    /// It keeps waiting, because several rows depend on it.
    Control,
}

/// A log, as it is read under one lease.
pub(super) struct LogSession<'a> {
    pub(super) resolver: &'a Resolver,
    pub(super) log: &'a ProviderLog,
    pub(super) lease: &'a Lease,
    /// Throttled requests are repeated while another lookup has succeeded within this time.
    pub(super) progress_within: Duration,
}

/// Counts a lookup as active until it is dropped.
struct ActiveLookup<'a>(&'a ProviderLog);

impl Drop for ActiveLookup<'_> {
    fn drop(&mut self) {
        self.0.health().active -= 1;
    }
}

impl Resolver {
    /// Looks a row up, and adds to `case` what the controls say and how long lookups have been failing.
    /// `None` means that it got no permit, which says nothing about the row or the log. A row with a deadline waits at
    /// most one lookup's timeout beyond it.
    pub(super) async fn look_up(
        &self,
        row: &StaleRow,
        channel: &Channel,
        lease: &Lease,
        case: &mut Case,
    ) -> Result<Option<LookupResult>, LedgerError> {
        let Some(log) = self.logs.get(&*row.provider) else {
            return Ok(None);
        };
        let failing_for = log.health().failing_for(Instant::now());
        let probes_log =
            lease.step == Some(ResolverStep::Lookup) || case.api == ApiStatus::Restored;
        if !probes_log && failing_for.min(row.doubt_age) >= channel.resolve_within {
            case.failing_for = failing_for;
            let text = "skipped, because every lookup has failed for longer than resolve_within";
            return Ok(Some(failed(text)));
        }
        // A row that came to the queue of deadlines early must not keep the others waiting.
        let left = if lease.step == Some(ResolverStep::Deadline) {
            Some(Duration::ZERO)
        } else {
            case.until_deadline()
        };
        let session = LogSession {
            resolver: self,
            log,
            lease: &Lease {
                deadline: left.and_then(|left| Instant::now().checked_add(left)),
                ..lease.clone()
            },
            progress_within: channel.resolve_within,
        };
        let limit = left.map_or(Duration::MAX, |left| {
            left.saturating_add(log.provider.query_timeout())
        });
        let search = timeout(limit, session.search(row, channel, case));
        let search = search.map(|result| result.unwrap_or(Err(Interrupted::NoPermit)));
        let searched = self.keep_lease(row, lease, search).await;
        case.since_read = lease.since.elapsed();
        let result = match searched {
            Ok(read) => self.record_copies(row, lease, read).await?,
            Err(Interrupted::NoPermit) => {
                let is_late = case.is_overdue() && !lease.stop.is_cancelled();
                return Ok(is_late.then(|| failed("none came before the deadline for the resend")));
            }
            Err(Interrupted::Ledger(error)) => return Err(error),
        };
        let has_failed = matches!(result, LookupResult::Failed { .. })
            || case.controls == ControlResult::Missing;
        if has_failed && !lease.dry_run {
            case.failing_for = self.record_failure(log, row, channel).await?;
        } else if !lease.dry_run {
            session.record_log_success().await?;
            if case.controls.is_lacking() {
                // This counts against the row only. It may wait for a young control for the whole settle time.
                let pause = channel.schedule.longest.max(log.times().0);
                case.failing_for = self.record_row_failure(row, channel, pause).await?;
            } else if row.checks > 0 {
                self.ledger
                    .clear_lookup_failure(&row.provider, row.notification.id)
                    .await?;
            }
        }
        Ok(Some(result))
    }

    /// Looks up the control that this log lacked, if it is time to, or if `is_forced`.
    pub(super) async fn recheck_log(
        &self,
        log: &ProviderLog,
        stop: &CancellationToken,
        is_forced: bool,
    ) -> Result<(), LedgerError> {
        let session = LogSession {
            resolver: self,
            log,
            lease: &Lease::new(Duration::ZERO, stop.clone()),
            progress_within: Duration::ZERO,
        };
        match session.recheck_missing_control(is_forced).await {
            Ok(()) | Err(Interrupted::NoPermit) => Ok(()),
            Err(Interrupted::Ledger(error)) => Err(error),
        }
    }

    /// Renews a row's lease until `work` is done. Abandons the work if the row is lost.
    pub(super) async fn keep_lease<T>(
        &self,
        row: &StaleRow,
        lease: &Lease,
        work: impl Future<Output = Result<T, Interrupted>>,
    ) -> Result<T, Interrupted> {
        let done = CancellationToken::new();
        let renew = async {
            let _guard = done.clone().drop_guard();
            let (id, length) = (row.notification.id, lease.until - lease.since);
            let mut next = lease.since + RATE_LIMIT_WAIT;
            while done
                .run_until_cancelled(sleep_until(next.into()))
                .await
                .is_some()
            {
                next = Instant::now() + RATE_LIMIT_WAIT;
                if !lease.dry_run && !self.ledger.renew_lease(id, row.attempt, length).await? {
                    break;
                }
            }
            Ok::<_, LedgerError>(())
        };
        let work = async {
            let _guard = done.clone().drop_guard();
            Box::pin(work).await
        };
        // A renewal is always awaited: an abandoned one could overwrite the decision's due time.
        let (result, renewed) = tokio::join!(done.run_until_cancelled(work), renew);
        renewed?;
        result.unwrap_or(Err(Interrupted::NoPermit))
    }

    /// Returns how long the log as a whole, or the lookups of this row, have been failing.
    async fn record_failure(
        &self,
        log: &ProviderLog,
        row: &StaleRow,
        channel: &Channel,
    ) -> Result<Duration, LedgerError> {
        let (ledger, provider) = (&self.ledger, &row.provider);
        // One failure before a downtime and one after it must not add up to `resolve_within`.
        let max_gap = channel.resolve_within / 2;
        let of_log = ledger
            .record_lookup_failure(provider, WHOLE_LOG, max_gap)
            .await?;
        let pause = channel.schedule.longest;
        let of_row = self.record_row_failure(row, channel, pause).await?;
        let (mut health, now) = (log.health(), Instant::now());
        health.record_failure(now, of_log, log.limiter.paused_for());
        Ok(of_row.max(health.failing_for(now)))
    }

    /// Returns how long this row's lookups have been inconclusive. Its own `pause` counts, but not its time in the backlog.
    async fn record_row_failure(
        &self,
        row: &StaleRow,
        channel: &Channel,
        pause: Duration,
    ) -> Result<Duration, LedgerError> {
        let max_gap = (channel.resolve_within / 2).min(pause + self.every);
        self.ledger
            .record_lookup_failure(&row.provider, row.notification.id, max_gap)
            .await
    }
}

impl LogSession<'_> {
    /// [`LogSession::read_row`], with the checks that its result needs.
    async fn search(
        &self,
        row: &StaleRow,
        channel: &Channel,
        case: &mut Case,
    ) -> Result<LookupResult, Interrupted> {
        // After the deadline, the controls must not use up the time in which the row can be found.
        if !case.needs_controls() || case.is_overdue() {
            match self.read_row(row, channel).await? {
                LookupResult::Absent if case.needs_controls() => {}
                result @ (LookupResult::Found(_)
                | LookupResult::Refused(_)
                | LookupResult::Absent
                | LookupResult::Failed { .. }) => return Ok(result),
            }
        }
        self.look_up_with_controls(row, channel, case).await
    }

    /// Searches for a row's requests.
    pub(super) async fn read_row(
        &self,
        row: &StaleRow,
        channel: &Channel,
    ) -> Result<LookupResult, Interrupted> {
        let query = LookupQuery {
            message: channel.message(&row.notification, row.generation),
            from: row.first_request_at,
            until: row.last_request_at,
        };
        let span = MessageSpan::lookup(&row.notification, &self.log.provider);
        let result = match self.read(&query, Priority::Row).await? {
            Ok(records) => Box::pin(self.resolver.own_records(self, row, channel, records)).await?,
            Err(failure) => failure.into(),
        };
        span.end_lookup(&result);
        Ok(result)
    }

    /// One lookup. A panic caused by one row fails it, and does not stop the resolver.
    pub(super) async fn read(
        &self,
        query: &LookupQuery<'_>,
        priority: Priority,
    ) -> Result<LookupRecords, Interrupted> {
        self.log.health().active += 1;
        let _active = ActiveLookup(self.log);
        let read = AssertUnwindSafe(self.read_pages(query, priority));
        let panicked =
            "nuncio panicked while reading the response; this is a bug, see nuncio's log";
        let result = read
            .catch_unwind()
            .await
            .unwrap_or(Some(Err(LookupFailure::new(panicked))));
        result.ok_or(Interrupted::NoPermit)
    }

    async fn read_pages(
        &self,
        query: &LookupQuery<'_>,
        priority: Priority,
    ) -> Option<LookupRecords> {
        let (log, client) = (self.log, &self.resolver.client);
        let mut reader = LogReader::new(&log.provider, query);
        let (mut throttled, mut may_yield) = (0, priority == Priority::Row);
        loop {
            let request = match reader.next_step() {
                LookupStep::Done(result) => return Some(result),
                LookupStep::Request(request) => *request,
            };
            let slot = log.provider.read_slots.acquire(self.lease.deadline);
            let _slot = self.lease.stop.run_until_cancelled(slot).await?;
            let permit = log.permit(may_yield);
            let permit = self.lease.stop.run_until_cancelled(permit).await??;
            let started = Instant::now();
            let response = match client.exchange(request, reader.time_left()).await {
                Ok(response) => response,
                Err(failure) => return Some(Err(LookupFailure::new(failure.to_string()))),
            };
            let retry_after = response.retry_after();
            if response.status == 429 || (response.status == 503 && retry_after.is_some()) {
                permit.finish(Feedback::Throttled { retry_after });
                throttled += 1;
                if throttled <= MAX_THROTTLED
                    && log
                        .health()
                        .makes_progress(Instant::now(), self.progress_within)
                {
                    continue;
                }
            } else if response.status < 500 {
                permit.finish(Feedback::Served);
                log.health().latency = started.elapsed();
            }
            // Giving up now would discard the pages already read.
            may_yield = false;
            reader.push(response, started.elapsed());
        }
    }

    /// Records that the log works.
    async fn record_log_success(&self) -> Result<(), LedgerError> {
        let (resolver, log) = (self.resolver, self.log);
        let is_new_information = log
            .health()
            .record_success(Instant::now(), resolver.batch as usize);
        if is_new_information && !self.lease.dry_run {
            resolver
                .ledger
                .clear_lookup_failure(&log.provider.name, WHOLE_LOG)
                .await?;
        }
        Ok(())
    }
}
