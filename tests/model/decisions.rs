//! The product's real decision functions, wrapped so that mutations can be applied.

use nuncio::domain::change::Change;
use nuncio::domain::evidence::capability::Lookup;
use nuncio::domain::evidence::controls::{AbsenceTrust, ControlResult};
use nuncio::domain::evidence::resolve as resolving;
use nuncio::domain::evidence::resolve::{Case, Evidence, Verdict};
use nuncio::domain::gate::{self, Facts, Path};
use nuncio::domain::policy::Policy;
use nuncio::domain::send::choice::Candidates;
use nuncio::domain::send::outcome::{Doubt, LookupResult, NotSent, Outcome};
use nuncio::domain::send::route::Resend;
use nuncio::domain::send::settle::Attempt;

use crate::provider::Observed;
use crate::scenario::{Mutation, SCHEDULE, SETTLE, Scenario, TIMEOUT, ticks};
use crate::state::State;

/// Why the gate blocks a request now, with `lease_left` ticks left of its claim.
pub fn blocked(scenario: &Scenario, state: &State, path: Path, lease_left: u8) -> Option<NotSent> {
    let skips = if path == Path::Replay {
        Mutation::ReplaySkipsTheGate
    } else {
        Mutation::ClaimSkipsTheGate
    };
    let facts = Facts {
        expired: state.expired && !scenario.mutated(Mutation::NoExpiryCheck),
        lease_too_short: lease_left < TIMEOUT && !scenario.mutated(Mutation::NoLeaseCheck),
        suppressed: state.opted_out && !scenario.mutated(skips),
        overtaken: state.overtaken && !scenario.mutated(skips),
        channel_paused: state.paused > 0 && !scenario.mutated(skips),
        ..Facts::default()
    };
    gate::evaluate(path, &facts)
        .err()
        .map(|blocked| blocked.cause)
}

/// The change that the sender writes.
pub fn settle(
    scenario: &Scenario,
    providers: Candidates<'_>,
    mut attempt: Attempt,
    resend: Resend,
    observed: Observed,
) -> Change {
    let mut outcome = observed.outcome();
    if scenario.mutated(Mutation::RefusedInDoubtIsFailed) {
        attempt.in_doubt = false;
    }
    let timed_out = matches!(
        outcome,
        Outcome::Unknown {
            cause: Doubt::Timeout,
            ..
        }
    );
    if timed_out && scenario.mutated(Mutation::TimeoutIsNotSent) {
        outcome = Observed::NotSent(NotSent::NotProcessed).outcome();
    }
    providers.after_attempt(attempt, resend, &outcome, &SCHEDULE, 1.0)
}

/// The resolver's verdict.
pub fn resolve(scenario: &Scenario, case: &Case) -> Verdict {
    let real = |case: &Case| resolving::resolve(case, &SCHEDULE, 1.0);
    let Some(mutation) = scenario.mutation else {
        return real(case);
    };
    let verdict = real(&mutate_case(mutation, case));
    let is_active = |broken, applies| mutation == broken && applies;
    let lost_worker = case.cause == Doubt::WorkerLost;
    let parked_without_sends = verdict == Verdict::Park && !case.sends_left;
    if is_active(Mutation::LostWorkerIsNotSent, lost_worker) {
        Verdict::Requeue { new_key: false }
    } else if is_active(Mutation::ExpiredInDoubtIsExpired, case.expired) {
        Verdict::Expired
    } else if is_active(
        Mutation::AttemptsUsedUpInDoubtIsFailed,
        parked_without_sends,
    ) || is_active(Mutation::LoggedRefusalIsFailed, shows_refusal(case))
    {
        Verdict::Failed
    } else {
        verdict
    }
}

fn shows_refusal(case: &Case) -> bool {
    matches!(case.evidence, Evidence::LookUp(LookupResult::Refused(_)))
}

/// Falsifies the input of the decision that `mutation` ignores.
fn mutate_case(mutation: Mutation, case: &Case) -> Case {
    let mut case = case.clone();
    let failed = matches!(case.evidence, Evidence::LookUp(LookupResult::Failed { .. }));
    let is_active = |candidate| mutation == candidate;
    if is_active(Mutation::AbsentBeforeTheSettleTime) {
        case.last_request_age = ticks(SETTLE);
    }
    if is_active(Mutation::FailedLookUpIsAbsent) && failed {
        case.evidence = Evidence::LookUp(LookupResult::Absent);
        case.controls = ControlResult::Found;
    }
    if is_active(Mutation::LoggedRefusalIsIgnored) && shows_refusal(&case) {
        case.evidence = Evidence::LookUp(LookupResult::Absent);
    }
    if is_active(Mutation::AbsentByRecipientIsProof)
        && let Lookup::ByRecipient { settle, retention } = case.capability.look_up
    {
        case.capability.look_up = Lookup::ByReference { settle, retention };
        case.controls = ControlResult::Found;
    }
    if is_active(Mutation::ReplayAfterTheWindow) {
        case.key_age = ticks(0);
    }
    if is_active(Mutation::ReplayAfterTheWindow) || is_active(Mutation::StaleAges) {
        case.since_read = ticks(0);
    }
    case.request_unchanged |= is_active(Mutation::ReplayOfChangedBytes);
    case.older_key_in_doubt &= !is_active(Mutation::NewerKeyEndsOlderDoubt);
    if is_active(Mutation::NoLaterControlNeeded) {
        case.trust_absence = AbsenceTrust::Always;
    }
    if is_active(Mutation::UnboundedResends) {
        case.possible_duplicates = 0;
    }
    if is_active(Mutation::UnclassifiedIsResent) && case.cause == Doubt::Unclassified {
        case.cause = Doubt::ServerError;
    }
    if is_active(Mutation::ResendUnderAtMostOnce) {
        case.policy = Policy::AtLeastOnce;
    }
    case
}
