//! An operator's decision about one notification.
//!
//! The decision applies only to the state that the operator saw, identified by the attempt or by the number of sends. The
//! resolver's checks change the attempt, but not the sends. If the row has changed, its phase stays.

use super::decision::{
    Decision, Declined, FAILED_RESEND_WARNING, Remedy, cancelled_in_flight, decide, decide_checked,
    expired, is_too_late_to_cancel, require_parked,
};
use super::resend::{LIST_UNREAD, ResendCheck};
use super::{OpsError, applications, lookup};
use crate::explain::requests::RequestList;
use crate::outcome::OutcomeSummary;
use nuncio_config::ConfiguredNames;
use nuncio_domain::phase::Phase;
use nuncio_domain::request::RequestOutcome;
use nuncio_ledger::claim::cancel::CancelSource;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::transition::Move;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;

/// How often a decision is tried if only the resolver's checks interfere.
const MAX_TRIES: u32 = 5;

const COUNTED_AFTER_GAP: &str = "This counts as a possible duplicate, because the message ended before a gap in the ledger, which may have lost an earlier resend.";

pub struct ResolveRequest {
    pub decision: Decision,
    pub by: String,
    pub reason: String,
    /// The attempt that the operator saw.
    pub attempt: Option<u32>,
    /// The number of sends that the operator saw.
    pub sends: Option<u32>,
}

impl ResolveRequest {
    /// Whether it is a cancel of a row that has ended, which can only prevent resends.
    pub fn cancels_ended(&self, row: &Row) -> bool {
        self.decision == Decision::Cancel && row.phase.is_final()
    }

    /// Whether it is a cancel of an open row that can only prevent further requests.
    pub fn cancels_in_flight(&self, row: &Row) -> bool {
        self.decision == Decision::Cancel && is_too_late_to_cancel(row) && !self.is_stale(row)
    }

    /// Whether the row has left the state that the operator named.
    fn is_stale(&self, row: &Row) -> bool {
        let differs = |seen: Option<u32>, actual: u32| seen.is_some_and(|seen| seen != actual);
        differs(self.attempt, row.attempt) || differs(self.sends, row.sends)
    }

    /// Whether it names the state that the operator saw.
    pub const fn is_fenced(&self) -> bool {
        self.attempt.is_some() || self.sends.is_some()
    }
}

pub struct ResolveOutcome {
    /// The row before the change or, if nothing changed, as it is now.
    pub row: Row,
    pub phase: Phase,
    /// A description of the change, or why there was none.
    pub result: Result<String, Declined>,
}

impl ResolveOutcome {
    pub fn unchanged(row: Row, why: Declined) -> Self {
        let (phase, result) = (row.phase, Err(why));
        Self { row, phase, result }
    }

    pub fn message(&self, label: fn(Remedy) -> &'static str) -> String {
        match &self.result {
            Ok(change) => change.clone(),
            Err(why) if why.has_effect => why.render(label),
            Err(why) => format!("Nothing was changed. {}", why.render(label)),
        }
    }
}

/// The transition that the request would make, and the warnings about it.
#[nuncio_runtime::boxed]
pub async fn plan(
    ledger: &Ledger,
    names: &ConfiguredNames,
    request: &ResolveRequest,
    row: &Row,
) -> Result<Result<(Move, Vec<&'static str>), Declined>, OpsError> {
    if request.cancels_ended(row) && row.phase.can_reopen() {
        let cause = format!(
            "It is already {}. A cancel would prevent any resend.",
            row.phase
        );
        return Ok(Err(Declined::new(cause, &[])));
    }
    if request.is_stale(row) {
        return Ok(Err(changed_meanwhile(row)));
    }
    if request.cancels_in_flight(row) {
        let cause = "It is too late to stop its request. Once confirmed, the cancel stops any retry or resend.";
        return Ok(Err(Declined::new(cause, &[])));
    }
    let mut change = require_parked(row, &request.decision)
        .and_then(|()| decide_checked(names, row, &request.decision, &request.by, &request.reason));
    if let (
        Ok(_),
        Decision::Sent {
            provider_id: Some(id),
            ..
        },
    ) = (&change, &request.decision)
        && let Some(conflict) = provider_id_conflict(ledger, row, id).await?
    {
        return Ok(Err(conflict));
    }
    let mut warnings = Vec::new();
    if change.is_ok() && request.decision == Decision::Resend {
        let mut check = ResendCheck::run(ledger, names, &[row], None).await?;
        if let Some(why) = check.declined.remove(&row.id) {
            return Ok(Err(why));
        }
        warnings.extend((row.phase.certainly_not_sent()).then_some(FAILED_RESEND_WARNING));
        change = change.map(|it| check.count_duplicate(row, it, &request.by, &request.reason));
        if check.may_repeat_lost_resend(row) {
            warnings.push(COUNTED_AFTER_GAP);
        }
        warnings.extend(check.is_list_unread.then_some(LIST_UNREAD));
    }
    Ok(change.map(|change| (change, warnings)))
}

/// Describes what [`apply`] would do. The outcome has the current phase.
#[nuncio_runtime::boxed]
pub async fn preview(
    ledger: &Ledger,
    names: &ConfiguredNames,
    request: &ResolveRequest,
    row: Row,
) -> Result<ResolveOutcome, OpsError> {
    let (planned, phase) = (plan(ledger, names, request, &row).await?, row.phase);
    let result = planned.map(|(change, warnings)| {
        let outcome = describe_outcome(&row, change.to());
        let summary = format!("would change from {phase} to {}.{outcome}", change.to());
        warnings.iter().fold(summary, |text, one| text + " " + one)
    });
    Ok(ResolveOutcome { row, phase, result })
}

/// Applies the request, unless the notification has changed since `row` was read.
#[nuncio_runtime::boxed]
pub async fn apply(
    ledger: &Ledger,
    names: &ConfiguredNames,
    request: &ResolveRequest,
    row: Row,
) -> Result<ResolveOutcome, OpsError> {
    super::restored::require_recorded(ledger).await?;
    apply_verified(ledger, names, request, row).await
}

/// [`apply`] for a caller that has made sure that any gap is recorded.
pub(super) async fn apply_verified(
    ledger: &Ledger,
    names: &ConfiguredNames,
    request: &ResolveRequest,
    row: Row,
) -> Result<ResolveOutcome, OpsError> {
    let mut outcome = change_phase(ledger, names, request, row).await?;
    let row = &outcome.row;
    // The fence protects a phase, and a cancel cannot change that of an ended row.
    if request.decision != Decision::Cancel || request.is_stale(row) && !row.phase.is_final() {
        return Ok(outcome);
    }
    // Last, so that it holds whatever has become of the row, and no worker ends the row in the operator's place.
    let resendable = ledger
        .record_cancel(
            &[row.id],
            CancelSource::Single(&request.by),
            &request.reason,
        )
        .await
        .map_err(|error| unsure(row, error))?;
    if !outcome.phase.is_final() {
        outcome.result = Err(cancelled_in_flight());
    } else if row.phase.can_reopen() {
        let effect = if !resendable.is_empty() && has_started_resend(ledger, row).await? {
            "its resend through a spare has already started"
        } else {
            "will not be resent"
        };
        outcome.result = Err(Declined::with_effect(format!(
            "It is already {}, and {effect}.",
            row.phase
        )));
    }
    Ok(outcome)
}

async fn has_started_resend(ledger: &Ledger, row: &Row) -> Result<bool, LedgerError> {
    let mut requests = ledger.requests(&[row.id]).await?.into_values().flatten();
    Ok(requests.any(|it| it.resend_reason.is_some() && it.outcome != RequestOutcome::NotSent))
}

async fn change_phase(
    ledger: &Ledger,
    names: &ConfiguredNames,
    request: &ResolveRequest,
    mut row: Row,
) -> Result<ResolveOutcome, OpsError> {
    for _ in 0..MAX_TRIES {
        let (change, warnings) = match plan(ledger, names, request, &row).await? {
            Ok(planned) => planned,
            Err(why) => return Ok(ResolveOutcome::unchanged(row, why)),
        };
        let phase = change.to();
        if write(ledger, request, &row, change).await? {
            let by = format::name(&request.by);
            let outcome = describe_outcome(&row, phase);
            let summary = format!("changed from {} to {phase} by {by}.{outcome}", row.phase);
            let mut parts = vec![&*summary];
            parts.extend((phase == Phase::Queued).then_some("The next free worker will send it."));
            parts.extend(warnings);
            let result = Ok(parts.join(" "));
            return Ok(ResolveOutcome { row, phase, result });
        }
        let Some(current) = applications::row(ledger, row.id).await? else {
            let why = Declined::new("It has been pruned in the meantime.", &[]);
            return Ok(ResolveOutcome::unchanged(row, why));
        };
        // A check by the resolver is no conflict, unless the operator named the attempt.
        let was_only_checked = (current.phase, current.sends) == (Phase::Sending, row.sends)
            && row.phase == Phase::Sending
            && current.delivery == row.delivery;
        // Nor is a retry a reason to let a cancelled notification be sent.
        let still_applies =
            was_only_checked && request.attempt.is_none() || request.decision == Decision::Cancel;
        if !still_applies {
            let is_same = (current.attempt, current.phase) == (row.attempt, row.phase);
            let why = match is_same && current.expired() {
                true => expired(&current),
                false => changed_meanwhile(&current),
            };
            return Ok(ResolveOutcome::unchanged(current, why));
        }
        row = current;
    }
    let why = Declined::new("It keeps changing: try again.", &[]);
    Ok(ResolveOutcome::unchanged(row, why))
}

/// " Outcome: May have been sent.", as `nuncio find` shows a row that has ended in `phase`. Empty if it is resent.
fn describe_outcome(row: &Row, phase: Phase) -> String {
    if !phase.is_final() {
        return String::new();
    }
    let ended = Row {
        phase,
        ..row.clone()
    };
    let outcome = OutcomeSummary::of(&ended, &RequestList::new(&ended, Vec::new()));
    format!(" Outcome: {}.", outcome.label)
}

/// Returns `false` if the row has changed since it was read.
async fn write(
    ledger: &Ledger,
    request: &ResolveRequest,
    row: &Row,
    mut change: Move,
) -> Result<bool, OpsError> {
    let unsure = |error| unsure(row, error);
    if row.phase == Phase::Sent {
        let requeued = ledger.requeue_undelivered(&[change], None).await;
        return Ok(!requeued.map_err(unsure)?.is_empty());
    }
    if row.phase == Phase::Sending {
        let taken = ledger
            .take_over_for_operator(&[(row.id, row.sends)])
            .await?;
        let Some(attempt) = taken.get(&row.id).copied() else {
            return Ok(false);
        };
        let taken_over = Row {
            attempt,
            ..row.clone()
        };
        change = match decide(&taken_over, &request.decision, &request.by, &request.reason) {
            Ok(change) => change,
            Err(_) => return Ok(false), // Unreachable: only the attempt differs.
        };
    }
    let is_applied = !ledger.apply(&[change]).await.map_err(unsure)?.is_empty();
    if is_applied {
        advance_stream(ledger, row).await;
    }
    Ok(is_applied)
}

/// The error of a write that may have been committed.
fn unsure(row: &Row, error: LedgerError) -> OpsError {
    let handle = lookup::handle(row);
    OpsError::Unsure { error, handle }
}

/// Lets the next notification of the row's stream proceed. Best effort: otherwise it proceeds a little later.
pub(super) async fn advance_stream(ledger: &Ledger, row: &Row) {
    if row.stream.is_some() {
        let _ = ledger.wake_stream(row.id).await;
    }
}

/// One message at the provider is proof for only one notification.
async fn provider_id_conflict(
    ledger: &Ledger,
    row: &Row,
    provider_id: &str,
) -> Result<Option<Declined>, OpsError> {
    let first = row.first_request_at.unwrap_or(row.accepted_at);
    let last = row.last_request_at.unwrap_or(row.now);
    let owner = ledger.find_provider_id_owner(&row.provider, provider_id, row.id, (first, last));
    let Some(owner) = owner.await? else {
        return Ok(None);
    };
    Ok(applications::row(ledger, owner).await?.map(|owner| {
        let (key, channel) = (format::handle(&owner.key, owner.id), format::name(&owner.channel));
        let (id, provider) = (format::name(provider_id), format::name(&row.provider));
        let cause = format!(
            "The id {id} of {provider} already belongs to another notification: {key} on {channel}, which is {}. Find \
             out which of the two it is for. If both were sent, omit the provider id.",
            owner.phase,
        );
        Declined::new(cause, &[])
    }))
}

fn changed_meanwhile(row: &Row) -> Declined {
    let (phase, attempt, sends) = (row.phase, row.attempt, row.sends);
    let cause = format!(
        "It has changed in the meantime: it is now {phase}, with attempt {attempt} and sends {sends}. See `nuncio \
         explain`."
    );
    Declined::new(cause, &[])
}
