//! One lookup: a permit for every request, and a record of whether the log works.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use tokio::time::{sleep_until, timeout};

use super::log_health::LogHealth;
use super::{Lease, RATE_LIMIT_WAIT, Resolver, lock, rows_for_rate};
use crate::config::Channel;
use crate::domain::limit::Feedback;
use crate::domain::outcome::LookupResult;
use crate::ledger::LedgerError;
use crate::ledger::control::lookup_failures::WHOLE_LOG;
use crate::ledger::transition::takeover::StaleRow;
use crate::provider::log::{LogReader, failed};
use crate::provider::{LookupQuery, LookupStep, Message, Provider};
use crate::worker::limiter::{Limiter, Permit};

/// Throttled requests that one lookup repeats while others succeed. After that it counts as failed.
const MAX_THROTTLED: u32 = 10;

/// The longest `Retry-After` that a lookup in progress, or a single run, waits for.
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(120);

/// A provider's log.
pub(super) struct ProviderLog {
    pub(super) provider: Provider,
    pub(super) limiter: Arc<Limiter>,
    pub(super) health: Mutex<LogHealth>,
}

impl ProviderLog {
    pub(super) fn health(&self) -> MutexGuard<'_, LogHealth> {
        lock(&self.health)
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
}

impl Resolver {
    /// Looks a row up. Returns the result and, for a failure, how long lookups have been failing.
    /// `None` means that it got no permit, which says nothing about the row or the log.
    pub(super) async fn look_up(
        &self,
        row: &StaleRow,
        channel: &Channel,
        lease: &Lease,
    ) -> Result<Option<(LookupResult, Duration)>, LedgerError> {
        let Some(log) = self.logs.get(&*row.provider) else {
            return Ok(None);
        };
        let failing_for = log.health().failing_for(Instant::now());
        if !lease.probes_log && failing_for.min(row.doubt_age) >= channel.resolve_within {
            let text = "skipped, because every lookup has failed for longer than resolve_within";
            return Ok(Some((failed(text), failing_for)));
        }
        log.health().active += 1;
        // A panic caused by one row must not stop the resolver.
        let read = AssertUnwindSafe(self.read_log(log, row, channel, lease))
            .catch_unwind()
            .await;
        log.health().active -= 1;
        let panicked =
            "nuncio panicked while reading the response; this is a bug, see nuncio's log";
        let Some(result) = read.unwrap_or_else(|_| Ok(Some(failed(panicked))))? else {
            return Ok(None);
        };
        let mut failing_for = Duration::ZERO;
        match result {
            _ if lease.dry_run => {}
            LookupResult::Failed { .. } => {
                failing_for = self.record_failure(log, row, channel).await?
            }
            LookupResult::Found(_) | LookupResult::Absent => self.record_success(log, row).await?,
        }
        if log.provider.adapter.capability().look_up.is_by_recipient()
            && let LookupResult::Found(ids) = result
        {
            let own = self.own_records(log, row, channel, lease, ids).await?;
            return Ok(own.map(|result| (result, failing_for)));
        }
        Ok(Some((result, failing_for)))
    }

    pub(super) async fn read_log(
        &self,
        log: &ProviderLog,
        row: &StaleRow,
        channel: &Channel,
        lease: &Lease,
    ) -> Result<Option<LookupResult>, LedgerError> {
        let question = LookupQuery {
            message: Message::new(channel, &row.notification, row.generation),
            from: row.first_request_at,
            until: row.last_request_at,
        };
        let mut reader = LogReader::new(&log.provider, &question);
        let mut renewed = lease.since;
        let (mut throttled, mut has_pages) = (0, false);
        loop {
            let request = match reader.next_step() {
                LookupStep::Done(result) => return Ok(Some(result)),
                LookupStep::Request(request) => *request,
            };
            let Some(permit) = self
                .log_permit(log, row, lease, &mut renewed, has_pages)
                .await?
            else {
                return Ok(None);
            };
            let started = Instant::now();
            let response = match self.client.exchange(request, reader.time_left()).await {
                Ok(response) => response,
                Err(failure) => return Ok(Some(failed(failure.to_string()))),
            };
            let retry_after = response.retry_after();
            if response.status == 429 || (response.status == 503 && retry_after.is_some()) {
                permit.finish(Feedback::Throttled { retry_after });
                throttled += 1;
                if throttled <= MAX_THROTTLED
                    && log
                        .health()
                        .makes_progress(Instant::now(), channel.resolve_within)
                {
                    continue;
                }
            } else if response.status < 500 {
                permit.finish(Feedback::Served);
                log.health().latency = started.elapsed();
            }
            has_pages = true;
            reader.push(response, started.elapsed());
        }
    }

    /// Waits for a permit and renews the lease meanwhile. Gives up on shutdown, when the row was lost, and when more
    /// lookups are waiting than the log can serve soon, unless that would discard pages already read.
    async fn log_permit(
        &self,
        log: &ProviderLog,
        row: &StaleRow,
        lease: &Lease,
        renewed: &mut Instant,
        has_pages: bool,
    ) -> Result<Option<Permit>, LedgerError> {
        let done = lease.stop.child_token();
        let keep_lease = async {
            let _guard = done.clone().drop_guard();
            while done
                .run_until_cancelled(sleep_until((*renewed + RATE_LIMIT_WAIT).into()))
                .await
                .is_some()
            {
                *renewed = Instant::now();
                let (id, length) = (row.notification.id, lease.until - lease.since);
                if !lease.dry_run && !self.ledger.renew_lease(id, row.attempt, length).await? {
                    return Ok(false);
                }
            }
            Ok::<_, LedgerError>(true)
        };
        let acquire = async {
            let _guard = done.clone().drop_guard();
            let mut acquire = pin!(log.limiter.acquire());
            loop {
                if let Ok(permit) = timeout(RATE_LIMIT_WAIT, &mut acquire).await {
                    return Some(permit);
                }
                let capacity = log.capacity().max(1);
                let is_surplus = !has_pages && log.health().active > capacity;
                if is_surplus || log.limiter.paused_for() > MAX_PAUSE {
                    return None;
                }
            }
        };
        // A renewal is always awaited: an abandoned one could overwrite the decision's due time.
        let (permit, is_held) = tokio::join!(done.run_until_cancelled(acquire), keep_lease);
        Ok(if is_held? { permit.flatten() } else { None })
    }

    async fn record_success(&self, log: &ProviderLog, row: &StaleRow) -> Result<(), LedgerError> {
        if log
            .health()
            .record_success(Instant::now(), self.batch as usize)
        {
            self.ledger
                .clear_lookup_failure(&row.provider, WHOLE_LOG)
                .await?;
        }
        if row.checks > 0 {
            self.ledger
                .clear_lookup_failure(&row.provider, row.notification.id)
                .await?;
        }
        Ok(())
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
        // A row's own backoff counts, but not its time in the backlog.
        let max_gap = max_gap.min(channel.schedule.longest + self.every);
        let of_row = ledger
            .record_lookup_failure(provider, row.notification.id, max_gap)
            .await?;
        let (mut health, now) = (log.health(), Instant::now());
        health.record_failure(now, of_log, log.limiter.paused_for());
        Ok(of_row.max(health.failing_for(now)))
    }
}
