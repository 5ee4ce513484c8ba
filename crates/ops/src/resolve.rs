//! An operator's decision about one notification.
//!
//! The decision applies only to the state that the operator saw, identified by the attempt or by the number of sends, and
//! optionally by the phase. The resolver's checks change the attempt but not the sends, and another decision changes only
//! the phase. [`crate::applier`] checks and applies it as one item. No plan is stored.

use std::collections::HashSet;

use super::applier::{Applier, CheckedChange, ItemOutcome, describe_change};
use super::decision::{
    Decision, Declined, Remedy, cancelled_in_flight, decide, is_too_late_to_cancel, require_parked,
};
use super::{OpsError, applications, lookup};
use crate::outcome::OutcomeSummary;
use crate::requests::RequestList;
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::phase::Phase;
use nuncio_domain::request::RequestOutcome;
use nuncio_ledger::operator::decisions::{Action, DecisionItem, LastDecision};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::format;

pub struct ResolveRequest {
    pub decision: Decision,
    pub by: String,
    pub reason: String,
    /// The attempt that the operator saw.
    pub attempt: Option<u32>,
    /// The number of sends that the operator saw.
    pub sends: Option<u32>,
    /// The phase that the operator saw.
    pub phase: Option<Phase>,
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
        // Parking only ends the resolver's checks.
        let has_left =
            |seen: Phase| seen != row.phase && (seen, row.phase) != (Phase::Sending, Phase::Parked);
        differs(self.attempt, row.attempt)
            || differs(self.sends, row.sends)
            || self.phase.is_some_and(has_left)
    }

    /// The request as an item, for `row` as it is.
    fn item(&self, row: &Row) -> DecisionItem {
        let mut item = DecisionItem::new(row, self.decision.action());
        if let Decision::Sent { proof, provider_id } = &self.decision {
            (item.proof, item.provider_id) = (Some(proof.clone()), provider_id.clone());
        }
        item
    }

    fn applier<'a>(&'a self, ledger: &'a Ledger, names: &'a ConfiguredNames) -> Applier<'a> {
        Applier {
            ledger,
            names,
            by: &self.by,
            reason: &self.reason,
            stored: None,
            provider: "",
            earlier_providers: HashSet::new(),
        }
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

/// The change that the request would make, and the warnings about it.
#[nuncio_runtime::boxed]
pub async fn plan(
    ledger: &Ledger,
    names: &ConfiguredNames,
    request: &ResolveRequest,
    row: &Row,
) -> Result<Result<CheckedChange, Declined>, OpsError> {
    if let Some(why) = find_obstacle(ledger, request, row).await? {
        return Ok(Err(why));
    }
    let (applier, item) = (request.applier(ledger, names), request.item(row));
    let mut checked = applier.check(&[(&item, row)]).await?;
    Ok(checked.remove(0))
}

/// The checks for what only a single decision has: a fence that the operator names, and a typed provider id.
async fn find_obstacle(
    ledger: &Ledger,
    request: &ResolveRequest,
    row: &Row,
) -> Result<Option<Declined>, OpsError> {
    if request.cancels_ended(row) && row.phase.can_reopen() {
        let cause = format!(
            "It is already {}. A cancel would prevent any resend.",
            row.phase
        );
        return Ok(Some(Declined::new(cause, &[])));
    }
    if request.is_stale(row) {
        return Ok(Some(changed_meanwhile(ledger, request, row).await?));
    }
    if request.cancels_in_flight(row) {
        let cause = "It is too late to stop its request. Once confirmed, the cancel stops any retry or resend.";
        return Ok(Some(Declined::new(cause, &[])));
    }
    let Decision::Sent { provider_id, .. } = &request.decision else {
        return Ok(require_parked(row, &request.decision).err());
    };
    // A resend keeps the attempt, so a fence without the phase may be from before it.
    if row.phase == Phase::Queued
        && request.is_fenced()
        && request.phase.is_none()
        && let Some(last) = last_decision(ledger, row).await?
        && (last.action, last.attempt) == (Action::Resend, row.attempt)
    {
        let change = describe_change(&request.item(row), Some(row), Some(&last));
        let cause = format!(
            "It has changed in the meantime: {change}. To drop that resend, use the command that `nuncio explain` shows \
             now, or give the console its `phase`."
        );
        return Ok(Some(Declined::new(cause, &[])));
    }
    match provider_id {
        Some(id) if decide(row, &request.decision, &request.by, &request.reason).is_ok() => {
            provider_id_conflict(ledger, row, id).await
        }
        Some(_) | None => Ok(None),
    }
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
    let result = planned.map(|CheckedChange { to, warnings, .. }| {
        let outcome = describe_outcome(&row, to);
        let summary = format!("would change from {phase} to {to}.{outcome}");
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
    let is_cancel = request.decision == Decision::Cancel;
    // The fence protects a phase, and a cancel cannot change that of an ended row.
    let is_recorded = is_cancel && (row.phase.is_final() || !request.is_stale(&row));
    let planned = match plan(ledger, names, request, &row).await? {
        Err(why) if !is_recorded => return Ok(ResolveOutcome::unchanged(row, why)),
        planned => planned,
    };
    let (applier, items) = (request.applier(ledger, names), [request.item(&row)]);
    let applied = Box::pin(applier.apply(&items, vec![row.clone()])).await;
    let mut outcomes = applied.map_err(|error| {
        let handle = lookup::handle(&row);
        OpsError::Unsure { error, handle }
    })?;
    let (row, why) = match (planned, outcomes.remove(0)) {
        (Err(why), _) => (row, why),
        (Ok(checked), ItemOutcome::Done(phase)) => {
            let (by, outcome) = (format::name(&request.by), describe_outcome(&row, phase));
            let summary = format!("changed from {} to {phase} by {by}.{outcome}", row.phase);
            let mut parts = vec![&*summary];
            parts.extend((phase == Phase::Queued).then_some("The next free worker will send it."));
            parts.extend(checked.warnings);
            let result = Ok(parts.join(" "));
            return Ok(ResolveOutcome { row, phase, result });
        }
        (Ok(_), ItemOutcome::Refused(why)) => {
            (applications::row(ledger, row.id).await?.unwrap_or(row), why)
        }
        (Ok(_), ItemOutcome::Moved(_)) => {
            let Some(current) = applications::row(ledger, row.id).await? else {
                let why = Declined::new("It has been pruned in the meantime.", &[]);
                return Ok(ResolveOutcome::unchanged(row, why));
            };
            let why = changed_meanwhile(ledger, request, &current).await?;
            (current, why)
        }
    };
    let effect = if is_cancel {
        late_cancel_effect(ledger, &row).await?
    } else {
        None
    };
    Ok(ResolveOutcome::unchanged(row, effect.unwrap_or(why)))
}

/// What a recorded cancel does to a row that it could not end. `None` if nothing can send the row anyway.
async fn late_cancel_effect(ledger: &Ledger, row: &Row) -> Result<Option<Declined>, LedgerError> {
    if !row.phase.can_reopen() {
        return Ok((!row.phase.is_final()).then(cancelled_in_flight));
    }
    let is_undecided = matches!(
        row.delivery,
        None | Some(Delivery::Accepted | Delivery::Forwarded)
    );
    let effect =
        if row.phase == Phase::Sent && is_undecided && has_started_resend(ledger, row).await? {
            "its resend through a spare has already started"
        } else {
            "will not be resent"
        };
    let cause = format!("It is already {}, and {effect}.", row.phase);
    Ok(Some(Declined::with_effect(cause)))
}

async fn has_started_resend(ledger: &Ledger, row: &Row) -> Result<bool, LedgerError> {
    let mut requests = ledger.requests(&[row.id]).await?.into_values().flatten();
    Ok(requests.any(|it| it.resend_reason.is_some() && it.outcome != RequestOutcome::NotSent))
}

/// Whether a request that was declined repeats the decision that the same operator has last made about the row.
#[nuncio_runtime::boxed]
pub async fn is_repeat(
    ledger: &Ledger,
    request: &ResolveRequest,
    row: &Row,
) -> Result<bool, LedgerError> {
    Ok(last_decision(ledger, row).await?.is_some_and(|last| {
        last.by.as_ref() == Some(&request.by)
            && last.action == request.decision.action()
            && last.attempt >= request.attempt.unwrap_or(0)
    }))
}

async fn last_decision(ledger: &Ledger, row: &Row) -> Result<Option<LastDecision>, LedgerError> {
    Ok(ledger.last_decisions(&[row.id]).await?.remove(&row.id))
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

/// Names the decision that has changed the phase, or else the counters that a new request must give.
async fn changed_meanwhile(
    ledger: &Ledger,
    request: &ResolveRequest,
    row: &Row,
) -> Result<Declined, LedgerError> {
    let (phase, attempt, sends) = (row.phase, row.attempt, row.sends);
    let change = if request.phase.is_some() {
        let shown = DecisionItem {
            attempt: request.attempt.unwrap_or(attempt),
            sends: request.sends.unwrap_or(sends),
            ..request.item(row)
        };
        let last = last_decision(ledger, row).await?;
        describe_change(&shown, Some(row), last.as_ref())
    } else {
        format!("it is now {phase}, with attempt {attempt} and sends {sends}. See `nuncio explain`")
    };
    let cause = format!("It has changed in the meantime: {change}.");
    Ok(Declined::new(cause, &[]))
}
