//! `resend_absent`, as in `crates/resolver/src/absent_resend.rs`: prove absence without holding the row, and later write the resend.

use nuncio::domain::change::Change;
use nuncio::domain::evidence::absent_resend::{AbsenceCase, DoubtHistory};
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;

use crate::restore::IN_GAP;
use crate::row::Row;
use crate::scenario::{Mutation, SETTLE, Scenario, ticks};
use crate::state::State;
use crate::steps::Steps;

const WHO: &str = "listing";

/// A resend that is decided and not yet written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AbsentResend {
    attempt: u8,
    from: Phase,
    /// A lower bound of the age of the last request. A late outcome resets that age.
    last_request: i8,
    change: Change,
}

impl AbsentResend {
    fn of(row: Row, case: &AbsenceCase) -> Self {
        Self {
            attempt: row.attempt,
            from: row.phase,
            last_request: row.last_request.min(1),
            change: case.resend(),
        }
    }
}

/// Whether the pending resend can no longer apply. The behaviour then equals one without the listing, so it is not explored.
pub fn is_fenced_out(state: &State) -> bool {
    let pending = state.absent_resend.zip(state.row);
    pending.is_some_and(|(resend, row)| {
        state.expired
            || row.proved
            || row.last_request < resend.last_request
            || (row.attempt, row.phase) != (resend.attempt, resend.from)
    })
}

pub fn steps(steps: &mut Steps<'_>) {
    match (steps.state.absent_resend, steps.state.row) {
        (Some(resend), _) => write(steps, resend),
        (None, Some(row)) if steps.state.listings > 0 => prove(steps, row),
        (None, _) => {}
    }
}

fn prove(steps: &mut Steps<'_>, row: Row) {
    let (scenario, state) = (steps.scenario, steps.state);
    let Some(case) = case(scenario, state, row).filter(AbsenceCase::is_ready) else {
        return;
    };
    let record = state
        .provider
        .record_age()
        .filter(|_| is_in_scope(scenario, state, row));
    // A late log keeps its order, so it shows no later control before the record.
    let has_later_control = scenario.log_fault.is_none()
        || record.is_none_or(|age| (0..=age).any(|control| scenario.shows(control)))
        || scenario.mutated(Mutation::AbsenceNeedsNoLaterControl);
    // At the cost of a fault, the record is in the provider's queue, where only the lookup finds it.
    let is_shown = record.is_some_and(|age| scenario.shows(age));
    if !has_later_control || is_shown && !scenario.mutated(Mutation::AbsenceNeedsNoLookup) {
        return;
    }
    let mut next = steps.now();
    next.listings -= 1;
    next.absent_resend = Some(AbsentResend::of(row, &case));
    steps.add(WHO, "lacks the message", is_shown.into(), next);
}

fn write(steps: &mut Steps<'_>, resend: AbsentResend) {
    let mut next = steps.now();
    next.absent_resend = None;
    if next.write(steps.scenario, resend.attempt, resend.from, &resend.change)
        && let Some(row) = &mut next.row
    {
        row.resent_absent = !steps.scenario.mutated(Mutation::AbsentResendIsNotMarked);
        next.history.absent_resends += 1;
    }
    steps.add(WHO, "writes its resend", 0, next);
}

fn is_in_scope(scenario: &Scenario, state: &State, row: Row) -> bool {
    !scenario.changes_scope || row.request == Some(state.bytes)
}

/// `Ledger::absence_candidates` and `absence_case`.
fn case(scenario: &Scenario, state: &State, row: Row) -> Option<AbsenceCase> {
    let is_open = matches!(row.phase, Phase::Sending | Phase::Parked) && !row.proved;
    let doubt = row.doubt.filter(|_| is_open && state.paused == 0)?;
    let mut history = DoubtHistory {
        is_parked: row.phase == Phase::Parked,
        cause: Some(doubt.cause),
        doubt_age: ticks(doubt.age),
        last_request_age: ticks(u8::try_from(row.last_request).ok()?),
        sends: row.sends.into(),
        possible_duplicates: row.possible_duplicates.into(),
        was_restored: doubt.generation == IN_GAP
            && !scenario.mutated(Mutation::AbsenceIgnoresARestore),
        was_unclassified: false,
        was_resent: row.resent_absent,
        is_outdated: state.expired,
    };
    if scenario.mutated(Mutation::AbsenceIsNotAwaited) {
        history.last_request_age = ticks(SETTLE);
    } else if scenario.mutated(Mutation::AbsenceIgnoresTheCause) {
        history.cause = Some(Doubt::Timeout);
    } else if scenario.mutated(Mutation::AbsenceIgnoresTheLimit) {
        history.possible_duplicates = 0;
    }
    Some(AbsenceCase {
        history,
        policy: scenario.policy,
        max_sends: scenario.max_sends.into(),
        max_possible_duplicates: scenario.resends().absent_limit(),
        capability: scenario.capability(),
        trust_absence: scenario.trust_absence,
        listing_settle: ticks(SETTLE),
        is_in_scope: is_in_scope(scenario, state, row)
            || scenario.mutated(Mutation::ScopeIsIgnored),
    })
}
