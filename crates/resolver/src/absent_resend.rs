//! `resend_absent`: resends a notification in doubt, once, if the provider's settled log lacks it.
//!
//! This also acts under at-most-once, so it takes three proofs, none of which a setting can waive: the notification's
//! [history](AbsenceCase), a complete listing (`Absences::prove`), and then a lookup. No row is held meanwhile. The write is
//! fenced, and the worker that sends the resend applies the gate again. Whatever prevents a resend is stored as the
//! notification's [hold](AbsenceHold).
//!
//! The log is listed only once the provider has accepted a later message. Until then, nothing is logged.
//!
//! If `resend_absent` cannot decide, it downloads the log again every minute at first, and later every 15 minutes.

use std::collections::HashSet;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio_util::sync::CancellationToken;

use super::reconcile::{Absences, FINAL_LOOKUPS, ReconcileError};
use super::verdict::{self, CheckResult};
use super::{Resolver, SCAN_SHARE};
use nuncio_config::Channel;
use nuncio_domain::change::{Change, DoubtAfter};
use nuncio_domain::evidence::absence_hold::{AbsenceHold, HoldReason, RETRY_PERIOD};
use nuncio_domain::evidence::absent_resend::{AbsenceCase, MAX_DOUBT_AGE};
use nuncio_domain::evidence::matching::Likeness;
use nuncio_domain::evidence::resolve::Verdict;
use nuncio_domain::gate::hours::Opening;
use nuncio_domain::gate::send_window::SendWindow;
use nuncio_domain::gate::{Path, final_phase};
use nuncio_domain::message::notification::{Kind, Notification};
use nuncio_domain::phase::Phase;
use nuncio_domain::policy::Policy;
use nuncio_domain::stored_text::{NO_SCOPE, UNKNOWN_SCOPE};
use nuncio_engine::worker::gate::Gate;
use nuncio_ledger::LedgerError;
use nuncio_ledger::claim::gate::Snapshot;
use nuncio_ledger::doubt::absence_holds::StoredHold;
use nuncio_ledger::doubt::absent::AbsenceCandidate;
use nuncio_ledger::transition::Move;
use nuncio_provider::{LookupQuery, Provider};
use nuncio_runtime::periodic::{interval, repeat, schedule};

/// The shortest pause between two listings of a provider's log.
const MIN_PAUSE: Duration = Duration::from_mins(1);

/// However rarely its send window opens, a notification that has been parked for this many days is left to an operator.
const MAX_PARKED_DAYS: u32 = 30;

/// A notification that a listing can decide now, and the result of its previous check.
struct DueRow {
    row: AbsenceCandidate,
    previous: Option<StoredHold>,
}

/// A candidate as [`AbsenceCase::decides_in`] needs it. `None` if `resend_absent` does not apply to it.
#[must_use]
pub fn absence_case(
    row: &AbsenceCandidate,
    channel: &Channel,
    provider: &str,
) -> Option<AbsenceCase> {
    // Only an operator resends from a provider that the channel no longer has.
    let provider = channel
        .providers
        .iter()
        .find(|it| *it.name == *provider && it.resends_absent())?;
    Some(AbsenceCase {
        history: row.history_within(channel.limits.send_window.as_ref()),
        policy: channel.policy,
        max_sends: channel.max_sends,
        max_possible_duplicates: channel.resends.absent_limit(),
        capability: provider.adapter.capability(),
        trust_absence: provider.trust_absence,
        listing_settle: provider.adapter.listing()?.properties().settle,
        is_in_scope: row.scope.as_deref().is_some_and(|scope| {
            ![NO_SCOPE, UNKNOWN_SCOPE].contains(&scope) && scope == channel.log_scope(provider)
        }),
    })
}

impl Resolver {
    /// Runs until `stop`. Of all processes, one at a time lists a provider's log.
    pub(super) async fn keep_resending_absent(
        self: Arc<Self>,
        provider: Provider,
        stop: CancellationToken,
    ) {
        repeat(
            stop,
            Duration::ZERO,
            (self, provider),
            |(this, provider)| this.poll_absent(provider).boxed(),
        )
        .await;
    }

    async fn poll_absent(&self, provider: &Provider) -> Duration {
        if let Err(error) = self.resend_absent(provider, false).await {
            tracing::error!(provider = %provider.name, %error, "cannot resend what the log lacks");
        }
        schedule::ABSENT_RESENDS.period
    }

    /// One pass over a provider's notifications in doubt. A single run `ignores_schedule`.
    pub(super) async fn resend_absent(
        &self,
        provider: &Provider,
        ignores_schedule: bool,
    ) -> Result<Vec<CheckResult>, LedgerError> {
        let (ledger, name, started) = (&self.ledger, &*provider.name, Instant::now());
        let (schedule, mut results) = (ledger.absence_schedule(name).await?, Vec::new());
        if schedule.is_paused && !ignores_schedule {
            return Ok(results);
        }
        let rows = self
            .due_rows(provider, schedule.now, ignores_schedule)
            .await?;
        let absences = match self.list_around(provider, &rows, schedule.now).await {
            Ok(Some(absences)) => absences,
            Err(ReconcileError::Ledger(error)) => return Err(error),
            Ok(None) | Err(ReconcileError::TakenOver | ReconcileError::File(_)) => {
                return Ok(results);
            }
        };
        let pause = interval(MIN_PAUSE).max(started.elapsed() * SCAN_SHARE);
        ledger
            .record_absence_listing(name, schedule.now, pause)
            .await?;
        let mut flaw = None;
        for batch in rows.chunks(FINAL_LOOKUPS) {
            let resends: Vec<_> = batch
                .iter()
                .map(|it| self.resend_one(provider, &it.row, &absences))
                .collect();
            for (due, result) in batch.iter().zip(join_all(resends).await) {
                match result? {
                    Ok(decided) => results.extend(decided),
                    Err(hold) => {
                        flaw = Some(hold.reason.describe());
                        let now = schedule.now + started.elapsed();
                        let stored = renew_hold(hold, due.previous.as_ref(), now, pause);
                        ledger.record_absence_hold(due.row.id, &stored).await?;
                    }
                }
            }
        }
        tracing::info!(
            provider = name,
            rows = rows.len(),
            decided = results.len(),
            reason = flaw,
            "listed the log to resend what it lacks"
        );
        Ok(results)
    }

    /// The notifications to list the log for. Records the holds that need no listing.
    async fn due_rows(
        &self,
        provider: &Provider,
        now: DateTime<Utc>,
        ignores_schedule: bool,
    ) -> Result<Vec<DueRow>, LedgerError> {
        let ledger = &self.ledger;
        let channels = Vec::from_iter(self.channels.keys().map(|name| &**name));
        let max_age = self
            .channels
            .values()
            .filter_map(|it| it.limits.send_window.as_ref())
            .map(|window| max_parked_time(window, now))
            .fold(MAX_DOUBT_AGE, Ord::max);
        let candidates = ledger
            .absence_candidates(&provider.name, &channels, max_age, &[])
            .await?;
        let ids = Vec::from_iter(candidates.iter().map(|row| row.id));
        let mut holds = ledger.absence_holds(&ids).await?;
        let (mut rows, mut replaceable) = (Vec::new(), Vec::new());
        for row in candidates {
            let Some((channel, case)) = self.unpaused_case(&row, provider) else {
                continue;
            };
            let Ok(wait) = case.decides_in() else {
                continue;
            };
            let previous = holds.remove(&row.id);
            let settled_for = row
                .history
                .last_request_age
                .saturating_sub(case.settle_time());
            let is_trying = is_trying(settled_for, previous.as_ref(), now);
            if let Some(opens) = window_opening(&row, channel, wait) {
                let waits_until = Some(opens + RETRY_PERIOD);
                // What already needs an operator keeps its reason.
                if is_trying
                    && !is_control_overdue(&row, channel.limits.send_window.as_ref(), settled_for)
                    && previous.is_none_or(|it| it.waits_until != waits_until)
                {
                    let hold = HoldReason::ClosedWindow.into();
                    let stored = StoredHold {
                        hold,
                        checked_at: row.now,
                        waits_until,
                    };
                    ledger.record_absence_hold(row.id, &stored).await?;
                }
            } else if wait.is_zero()
                && row.has_later_acceptance
                && (ignores_schedule
                    || is_trying
                    || previous.as_ref().is_some_and(|it| is_retry_due(it, now)))
            {
                replaceable.extend((case.policy == Policy::AtMostOnce).then_some(row.id));
                rows.push(DueRow { row, previous });
            }
        }
        let replaced = ledger.hold_replaced(&replaceable).await?;
        rows.retain(|it| !replaced.contains(&it.row.id));
        Ok(rows)
    }

    /// A pause leaves the decision to its operator.
    fn unpaused_case(
        &self,
        row: &AbsenceCandidate,
        provider: &Provider,
    ) -> Option<(&Channel, AbsenceCase)> {
        if self.breakers.channel_paused(&row.channel).is_some() || self.breakers.is_paused(provider)
        {
            return None;
        }
        let channel = self.channels.get(&*row.channel)?;
        Some((channel, absence_case(row, channel, &provider.name)?))
    }

    /// Lists the period of these rows' requests, or everything since if they need a later control.
    async fn list_around(
        &self,
        provider: &Provider,
        rows: &[DueRow],
        now: DateTime<Utc>,
    ) -> Result<Option<Absences>, ReconcileError> {
        let first = rows.iter().map(|it| it.row.requests.0).min();
        let Some((first, last)) = first.zip(rows.iter().map(|it| it.row.requests.1).max()) else {
            return Ok(None);
        };
        let lacks_control = |found: &Absences| {
            rows.iter().any(|it| {
                found
                    .covered_requests(it.row.id, it.row.requests.1)
                    .is_err_and(|hold| hold.reason.needs_later_control())
            })
        };
        let lacked_control = rows
            .iter()
            .flat_map(|it| &it.previous)
            .any(|it| it.hold.reason.needs_later_control());
        if !lacked_control {
            let found = self.reconciler.find_absent(provider, first..last).await?;
            if !found.as_ref().is_some_and(lacks_control) {
                return Ok(found);
            }
        }
        self.reconciler.find_absent(provider, first..now).await
    }

    /// Resends a notification if the listing and a lookup lack it. `None` if it has changed or was stopped meanwhile.
    async fn resend_one(
        &self,
        provider: &Provider,
        listed: &AbsenceCandidate,
        absences: &Absences,
    ) -> Result<Result<Option<CheckResult>, AbsenceHold>, LedgerError> {
        let (ledger, name, id) = (&self.ledger, &provider.name, listed.id);
        let Some(((channel, _), pager)) = self
            .unpaused_case(listed, provider)
            .zip(self.reconciler.pager(provider))
        else {
            return Ok(Ok(None));
        };
        let Some(notification) = ledger.sendable_notification(id).await? else {
            return Ok(Err(HoldReason::Unsendable.into()));
        };
        if let Err(hold) = absences.prove(id, listed.requests.1, &likeness(&notification, channel))
        {
            return Ok(Err(hold));
        }
        self.await_resend_budget().await;
        let query = LookupQuery {
            message: channel.message(&notification, listed.generation),
            from: listed.requests.0,
            until: ledger.now().await?,
        };
        if let Some(hold) = pager
            .final_lookup(ledger, &notification, &query, &HashSet::new())
            .await?
        {
            return Ok(Err(hold));
        }
        // The resolver's own checks have changed the fence meanwhile.
        let row = ledger
            .absence_candidates(name, &[], Duration::ZERO, &[id])
            .await?
            .pop();
        let Some(row) = row.filter(|row| row.requests == listed.requests) else {
            return Ok(Ok(None));
        };
        let is_open = window_opening(&row, channel, Duration::ZERO).is_none();
        let Some((_, case)) = self
            .unpaused_case(&row, provider)
            .filter(|(_, case)| is_open && case.is_ready())
        else {
            return Ok(Ok(None));
        };
        self.write_absence(
            &row,
            &case,
            &notification,
            channel,
            name,
            absences.listed_at,
        )
        .await
        .map(Ok)
    }

    /// Takes one resend of `resolver.max_resends`.
    async fn await_resend_budget(&self) {
        while !self.resends.lock().try_take(Instant::now()) {
            tokio::time::sleep(self.every).await;
        }
    }

    /// Resends a notification whose absence is proved. A blocked resend must not be counted, so the gate is read first.
    async fn write_absence(
        &self,
        row: &AbsenceCandidate,
        case: &AbsenceCase,
        notification: &Notification,
        channel: &Channel,
        name: &str,
        listed_at: DateTime<Utc>,
    ) -> Result<Option<CheckResult>, LedgerError> {
        let (ledger, id) = (&self.ledger, row.id);
        let (change, verdict, decision) =
            match self.inspect_gate(row, notification, channel).await? {
                None => (
                    case.resend(),
                    Verdict::SendAgain {
                        new_key: case.resend().new_key,
                    },
                    "so resend_absent sends it again: a possible duplicate",
                ),
                Some(Phase::Suppressed) => (
                    Change {
                        doubt: DoubtAfter::Kept,
                        ..Change::to(Phase::Unconfirmed)
                    },
                    Verdict::Unconfirmed,
                    "and the suppression list or a setting of the channel blocks a resend",
                ),
                // Whatever has cancelled or overtaken it also closes it.
                Some(_) => return Ok(None),
            };
        let description = format!(
            "listed the log of {name}, which shows later messages but no send of this one, {decision}"
        );
        let from = if row.history.is_parked {
            Phase::Parked
        } else {
            Phase::Sending
        };
        let Ok(decided) = Move::of(id, row.attempt, from, change) else {
            return Ok(None); // Unreachable: both changes are legal in both phases.
        };
        let decided = decided
            .unless_expired()
            .note("resolver", "decision", description.clone());
        let is_applied = if change.possible_duplicate {
            ledger
                .resend_absent(&decided, row.requests.1, listed_at)
                .await?
        } else {
            ledger.apply(&[decided]).await?.contains(&id)
        };
        if !is_applied {
            return Ok(None);
        }
        self.count(&channel.name, &verdict);
        Ok(Some(CheckResult {
            key: notification.key.clone(),
            channel: channel.name.clone(),
            description,
            name: verdict::name(&verdict),
            applied: true,
            held_back: false,
            deferred: None,
        }))
    }

    /// The phase in which the gate would end the resend, if any. Reserves nothing.
    async fn inspect_gate(
        &self,
        row: &AbsenceCandidate,
        notification: &Notification,
        channel: &Channel,
    ) -> Result<Option<Phase>, LedgerError> {
        let (now, stop) = (Instant::now(), CancellationToken::new());
        let mut gate = Gate {
            ledger: &self.ledger,
            breakers: &self.breakers,
            metrics: &self.metrics,
            stop: &stop,
            channel,
            provider: None,
            notification,
            path: Path::Replay,
            is_bound_resend: false,
            attempt: row.attempt,
            sends: row.history.sends,
            lease_ends: now,
            expires: None,
            snapshot: Snapshot::of_claim(now),
            region_fault: OnceLock::new(),
        };
        gate.read_facts().await?;
        gate.inspect().await?;
        gate.inspect_recipient_quota().await?;
        Ok(gate.check().err().and_then(|it| final_phase(it.cause)))
    }
}

/// What a record of this notification would look like.
fn likeness(notification: &Notification, channel: &Channel) -> Likeness {
    let text = match channel.kind {
        Kind::Sms => &notification.content.text,
        Kind::Email => &notification.content.subject,
    };
    Likeness::new(Some(&notification.to), text.as_deref())
}

/// When the channel's send window and the message's hours open, if they are closed after `wait`.
fn window_opening(
    row: &AbsenceCandidate,
    channel: &Channel,
    wait: Duration,
) -> Option<DateTime<Utc>> {
    let times = row.allowed_times(channel.limits.send_window.as_ref());
    match times.next_opening(row.now + wait) {
        Opening::At(opens) => Some(opens),
        Opening::Now | Opening::Never => None,
    }
}

/// Whether the provider has accepted no later message, although the window and the row's hours have been open for
/// [`RETRY_PERIOD`] since the log settled.
fn is_control_overdue(
    row: &AbsenceCandidate,
    window: Option<&SendWindow>,
    settled_for: Duration,
) -> bool {
    let times = row.allowed_times(window);
    !row.has_later_acceptance && times.open_time(row.now - settled_for..row.now) >= RETRY_PERIOD
}

/// A time in which the window was open for [`MAX_DOUBT_AGE`] in every time zone, which a day at each end allows for.
fn max_parked_time(window: &SendWindow, now: DateTime<Utc>) -> Duration {
    let day = Duration::from_hours(24);
    let suffices =
        |days: &u32| window.open_time(now - day * (days - 1)..now - day, None) >= MAX_DOUBT_AGE;
    day * (3..MAX_PARKED_DAYS)
        .find(suffices)
        .unwrap_or(MAX_PARKED_DAYS)
}

/// Whether a notification is part of every listing: see [`RETRY_PERIOD`].
fn is_trying(settled_for: Duration, previous: Option<&StoredHold>, now: DateTime<Utc>) -> bool {
    previous.is_none_or(|it| {
        it.hold.reason == HoldReason::ClosedWindow
            || it.hold.reason != HoldReason::Replaced
                && (settled_for < RETRY_PERIOD || it.waits_until > Some(now))
    })
}

/// Retry periods follow the clock, so that all old notifications share one listing.
fn is_retry_due(previous: &StoredHold, now: DateTime<Utc>) -> bool {
    let period = |at: DateTime<Utc>| at.timestamp() / RETRY_PERIOD.as_secs().cast_signed();
    period(previous.checked_at) != period(now)
}

/// A queue extends the wait beyond the next listing, which follows `pause`. Any other reason lets it run out, so that one
/// failed listing pages nobody.
fn renew_hold(
    hold: AbsenceHold,
    previous: Option<&StoredHold>,
    now: DateTime<Utc>,
    pause: Duration,
) -> StoredHold {
    let extended = Some(now + pause + RETRY_PERIOD);
    let waits_until = if hold.reason == HoldReason::SenderQueue {
        extended
    } else {
        previous.and_then(|it| it.waits_until).min(extended)
    };
    StoredHold {
        hold,
        checked_at: now,
        waits_until,
    }
}

#[cfg(test)]
mod tests {
    use super::HoldReason::{ClosedWindow, IncompleteListing, Replaced, SenderQueue};
    use super::*;
    use nuncio_domain::evidence::absent_resend::DoubtHistory;
    use nuncio_domain::gate::hours::Hours;
    use nuncio_domain::time_zone::TimeZone;

    fn minutes(count: u64) -> Duration {
        Duration::from_secs(60 * count)
    }

    fn at(minute: u64) -> DateTime<Utc> {
        DateTime::UNIX_EPOCH + minutes(minute)
    }

    #[test]
    fn a_later_message_becomes_overdue_within_a_notifications_own_hours() {
        let row = AbsenceCandidate {
            id: uuid::Uuid::nil(),
            channel: "sms".to_owned(),
            attempt: 1,
            generation: 1,
            requests: (at(0), at(0)),
            history: DoubtHistory::default(),
            scope: None,
            has_later_acceptance: false,
            time_zone: None,
            hours: Hours::parse("08:00-09:00", TimeZone::UTC).map(Box::new),
            now: at(600),
        };
        assert!(!is_control_overdue(&row, None, minutes(74)));
        assert!(is_control_overdue(&row, None, minutes(75)));
    }

    #[test]
    fn an_undecided_notification_is_listed_less_often_unless_it_only_waits() {
        for (settled_for, checks, expected) in [
            (600, &[][..], true),
            (14, &[(IncompleteListing, 61)], true),
            (15, &[(IncompleteListing, 61)], false),
            (15, &[(IncompleteListing, 59)], true),
            (14, &[(Replaced, 61)], false),
            (600, &[(ClosedWindow, 61)], true),
            (600, &[(SenderQueue, 61)], true),
            (600, &[(SenderQueue, 47), (IncompleteListing, 61)], true),
            (600, &[(SenderQueue, 46), (IncompleteListing, 61)], false),
        ] {
            let mut stored = None;
            for &(reason, minute) in checks {
                stored = Some(renew_hold(
                    reason.into(),
                    stored.as_ref(),
                    at(minute),
                    minutes(1),
                ));
            }
            let is_due = is_trying(minutes(settled_for), stored.as_ref(), at(62))
                || stored.is_some_and(|it| is_retry_due(&it, at(62)));
            assert_eq!(is_due, expected, "{settled_for} {checks:?}");
        }
    }
}
