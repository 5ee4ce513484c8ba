//! `resend_absent`: resends a notification in doubt, once, if the provider's settled log lacks it.
//!
//! This also acts under at-most-once, so it takes three proofs, none of which a setting can waive: the notification's
//! [history](AbsenceCase), a complete listing (`Absences::prove`), and then a lookup. No row is held meanwhile. The write is
//! fenced, and the worker that sends the resend applies the gate again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use futures_util::FutureExt;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::lookup::{Interrupted, LogSession, Priority};
use super::reconcile::{Absences, ListingFlaw, ReconcileError};
use super::verdict::{self, CheckResult};
use super::{Lease, Resolver, SCAN_SHARE};
use crate::config::Channel;
use crate::domain::change::{Change, DoubtAfter};
use crate::domain::evidence::absent_resend::AbsenceCase;
use crate::domain::evidence::capability::Lookup;
use crate::domain::evidence::log_record::RecordMeaning;
use crate::domain::evidence::resolve::Verdict;
use crate::domain::gate::{Path, final_phase};
use crate::domain::message::notification::Notification;
use crate::domain::phase::Phase;
use crate::domain::stored_text::{NO_SCOPE, UNKNOWN_SCOPE};
use crate::ledger::LedgerError;
use crate::ledger::claim::gate::Snapshot;
use crate::ledger::doubt::absent::{AbsenceCandidate, AbsenceSchedule};
use crate::ledger::transition::Move;
use crate::periodic::{interval, repeat, schedule};
use crate::provider::{LookupQuery, Message, Provider};
use crate::worker::gate::Gate;

/// The shortest pause between two listings of a provider's log.
const MIN_PAUSE: Duration = Duration::from_secs(60);

/// A notification is part of every listing for this long after its log has settled, and then once in each such period.
/// One that the log cannot decide therefore costs about a hundred listings.
const RETRY_PERIOD: Duration = Duration::from_secs(15 * 60);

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
        history: row.history,
        policy: channel.policy,
        max_sends: channel.max_sends,
        max_possible_duplicates: channel.resends.max,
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
        let channels = Vec::from_iter(self.channels.keys().map(|name| &**name));
        let mut rows = ledger.absence_candidates(name, &channels, &[]).await?;
        rows.retain(|row| {
            self.ready_case(row, provider).is_some_and(|(_, case)| {
                let settled_for = row
                    .history
                    .last_request_age
                    .saturating_sub(case.settle_time());
                ignores_schedule || is_due(settled_for, &schedule)
            })
        });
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
        for row in &rows {
            match absences.prove(row.id, row.requests.1) {
                Ok(()) => results.extend(self.resend_one(provider, row, absences.listed_at).await?),
                Err(found) => flaw = Some(found.to_string()),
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

    /// `None` unless a listing can decide the row now. A pause leaves the decision to its operator.
    fn ready_case(
        &self,
        row: &AbsenceCandidate,
        provider: &Provider,
    ) -> Option<(&Channel, AbsenceCase)> {
        let is_paused = self.breakers.channel_paused(&row.channel).is_some()
            || self.breakers.is_paused(provider);
        if is_paused || !row.has_later_acceptance {
            return None;
        }
        let channel = self.channels.get(&*row.channel)?;
        let case = absence_case(row, channel, &provider.name)?;
        case.is_ready().then_some((channel, case))
    }

    /// Lists the period of these rows' requests, and everything since if that period has no later control.
    async fn list_around(
        &self,
        provider: &Provider,
        rows: &[AbsenceCandidate],
        now: DateTime<Utc>,
    ) -> Result<Option<Absences>, ReconcileError> {
        let first = rows.iter().map(|row| row.requests.0).min();
        let Some((first, last)) = first.zip(rows.iter().map(|row| row.requests.1).max()) else {
            return Ok(None);
        };
        let lacks_control = |found: &Absences| {
            rows.iter()
                .any(|row| found.prove(row.id, row.requests.1) == Err(ListingFlaw::NoLaterControl))
        };
        let found = self.reconciler.find_absent(provider, first..last).await?;
        if found.as_ref().is_some_and(lacks_control) {
            return self.reconciler.find_absent(provider, first..now).await;
        }
        Ok(found)
    }

    /// Resends a notification that the listing lacks, unless it has had another request or a lookup finds a record.
    async fn resend_one(
        &self,
        provider: &Provider,
        listed: &AbsenceCandidate,
        listed_at: DateTime<Utc>,
    ) -> Result<Option<CheckResult>, LedgerError> {
        while !self.resends.lock().try_take(Instant::now()) {
            tokio::time::sleep(self.every).await;
        }
        let (ledger, name, id) = (&self.ledger, &provider.name, listed.id);
        // The resolver's own checks have changed the fence meanwhile.
        let row = ledger.absence_candidates(name, &[], &[id]).await?.pop();
        let Some(row) = row.filter(|row| row.requests == listed.requests) else {
            return Ok(None);
        };
        let notification = ledger.sendable_notification(id).await?;
        let Some(((channel, case), notification)) =
            self.ready_case(&row, provider).zip(notification)
        else {
            return Ok(None);
        };
        let query = LookupQuery {
            message: Message::new(channel, &notification, row.generation),
            from: row.requests.0,
            until: ledger.now().await?,
        };
        if case.capability.look_up != Lookup::None
            && !self.lookup_confirms(name, id, &query).await?
        {
            tracing::info!(provider = %name, %id, "not resent: a lookup failed, or found a record that the listing lacks");
            return Ok(None);
        }
        self.write_absence(&row, &case, &notification, channel, name, listed_at)
            .await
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
        };
        gate.read_facts().await?;
        gate.inspect().await?;
        gate.inspect_recipient_quota().await?;
        Ok(gate.check().err().and_then(|it| final_phase(it.cause)))
    }

    /// Whether each record that a lookup finds allows a retry, or has another notification's id. A listing may omit the
    /// provider's queue, and the provider may have rewritten the text or the sender, so neither is compared.
    async fn lookup_confirms(
        &self,
        provider: &str,
        id: Uuid,
        query: &LookupQuery<'_>,
    ) -> Result<bool, LedgerError> {
        let Some(log) = self.logs.get(provider) else {
            return Ok(false);
        };
        let session = LogSession {
            resolver: self,
            log,
            lease: &Lease::new(Duration::ZERO, CancellationToken::new()),
            progress_within: Duration::ZERO,
        };
        let mut records = match session.read(query, Priority::Row).await {
            Ok(Ok(records)) => records,
            Ok(Err(_)) | Err(Interrupted::NoPermit) => return Ok(false),
            Err(Interrupted::Ledger(error)) => return Err(error),
        };
        records.retain(|record| record.meaning() != RecordMeaning::Retryable);
        let ids: Vec<_> = records
            .iter()
            .filter_map(|record| Some((record.provider_id.as_deref()?, Some(query.message.to))))
            .collect();
        let owners = self.ledger.record_owners(provider, &ids).await?;
        Ok(records.iter().all(|record| {
            owners
                .iter()
                .any(|(known, owner)| *owner != id && record.provider_id.as_ref() == Some(known))
        }))
    }
}

/// Retry periods follow the clock, so that all old notifications share one listing.
fn is_due(settled_for: Duration, schedule: &AbsenceSchedule) -> bool {
    let period = |at: DateTime<Utc>| at.timestamp() / RETRY_PERIOD.as_secs().cast_signed();
    settled_for < RETRY_PERIOD || schedule.listed_at.map(period) != Some(period(schedule.now))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_undecided_notification_is_listed_less_often_after_its_first_period() {
        let minutes = |count: u64| Duration::from_secs(60 * count);
        for (settled_for, listed_at, expected) in [
            (14, Some(61), true),
            (15, Some(61), false),
            (15, Some(59), true),
            (600, None, true),
        ] {
            let schedule = AbsenceSchedule {
                listed_at: listed_at.map(|at| DateTime::UNIX_EPOCH + minutes(at)),
                is_paused: false,
                now: DateTime::UNIX_EPOCH + minutes(62),
            };
            assert_eq!(
                is_due(minutes(settled_for), &schedule),
                expected,
                "{listed_at:?}"
            );
        }
    }
}
