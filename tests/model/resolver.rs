//! A resolver's steps, as in `crates/resolver/src/lib.rs`: take over, gather evidence, decide, write.

use nuncio::domain::change::Change;
use nuncio::domain::evidence::controls::ControlResult;
use nuncio::domain::evidence::log_record::LogRecord;
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::evidence::resolve::{Case, Evidence, Verdict};
use nuncio::domain::gate::{Path, final_phase};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy;
use nuncio::domain::send::outcome::{Doubt, LookupResult, NotSent};
use nuncio::domain::send::resends::{ApiStatus, ResendTimes};
use nuncio::domain::send::settle::Source;

use crate::controls::lookups;
use crate::decisions::{blocked, resolve as decide};
use crate::process::Resolver;
use crate::provider::{Flight, Observed, Provider};
use crate::restore::{awaits_first_listing, until_listing};
use crate::row::{Lease, Takeover};
use crate::scenario::{
    Assumption, Deduplication, Log, Mutation, RESOLVE_WITHIN, Scenario, TIMEOUT, in_ticks, ticks,
};
use crate::state::State;
use crate::steps::{Description, Steps, due};

const WHO: &str = "resolver";

pub fn steps(steps: &mut Steps<'_>) {
    for (index, resolver) in steps.state.resolvers.iter().enumerate() {
        // Resolvers in the same state have the same steps.
        if index > 0 && steps.state.resolvers[index - 1] == *resolver {
            continue;
        }
        match *resolver {
            Resolver::Idle => idle(steps, index),
            Resolver::Investigating {
                takeover,
                announced,
                replayed,
            } => gather_evidence(steps, index, takeover, announced, replayed),
            Resolver::Replaying(takeover, flight) => replaying(steps, index, takeover, flight),
            Resolver::Writing { attempt, change } => writing(steps, index, attempt, change),
        }
        if *resolver != Resolver::Idle {
            let mut next = with_state(steps, index, Resolver::Idle);
            if let Resolver::Replaying(_, flight) = resolver {
                next.provider.abandon(steps.scenario, *flight);
            }
            steps.add(WHO, "is killed", 1, next);
        }
    }
}

fn with_state(steps: &Steps<'_>, index: usize, resolver: Resolver) -> State {
    let mut next = steps.now();
    next.resolvers[index] = resolver;
    next
}

fn idle(steps: &mut Steps<'_>, index: usize) {
    // Workers do not claim a queued row that has proof of being sent.
    let proved = steps.state.row.is_some_and(|row| row.proved);
    let from_the_queue = proved && due(steps.state, Phase::Queued);
    if !(due(steps.state, Phase::Sending) || from_the_queue) {
        return;
    }
    let mut next = steps.now();
    let Some(row) = &mut next.row else { return };
    if row.doubt.is_none() && steps.scenario.mutated(Mutation::OnlyKnownDoubtIsTakenOver) {
        return;
    }
    if row.lease == Lease::Claim {
        row.grant_grace();
        steps.add(WHO, "grants the worker a grace period", 0, next);
        return;
    }
    let takeover = row.take_over(steps.scenario);
    next.resolvers[index] = Resolver::Investigating {
        takeover,
        announced: steps.scenario.mutated(Mutation::ReplayIsNotAnnounced),
        replayed: None,
    };
    steps.add(WHO, "takes the row over", 0, next);
}

/// Gathers the evidence that the verdict requires, then takes the next step.
fn gather_evidence(
    steps: &mut Steps<'_>,
    index: usize,
    takeover: Takeover,
    announced: bool,
    replayed: Option<Observed>,
) {
    let scenario = steps.scenario;
    let mut case = case(scenario, steps.state, &takeover);
    if let Some(observed) = replayed {
        let outcome = observed.outcome();
        case.learn(&outcome);
        case.evidence = Evidence::Replay(outcome);
    }
    match decide(scenario, &case) {
        Verdict::Replay if !announced => {
            let mut next = steps.now();
            let guard_matches = next
                .row
                .as_mut()
                .is_some_and(|row| row.announce(takeover.attempt));
            next.resolvers[index] = if guard_matches {
                Resolver::Investigating {
                    takeover,
                    announced: true,
                    replayed,
                }
            } else {
                Resolver::Idle
            };
            steps.add(WHO, "announces a replay", 0, next);
        }
        Verdict::Replay if takeover.left < TIMEOUT => {
            let late = Some(Observed::NotSent(NotSent::LeaseTooShort));
            let next = Resolver::Investigating {
                takeover,
                announced,
                replayed: late,
            };
            let next = with_state(steps, index, next);
            steps.add(WHO, "resumes too late to replay", 0, next);
        }
        Verdict::Replay => {
            let mut at = takeover.provider;
            at += u8::from(scenario.mutated(Mutation::ReplayAtAnotherProvider));
            let bytes = rendered(scenario, steps.state, &takeover);
            let flight = Provider::flight(scenario, at, takeover.generation, bytes);
            let mut next = with_state(steps, index, Resolver::Replaying(takeover, flight));
            next.record_request(steps.scenario, takeover.attempt, TIMEOUT);
            steps.add(WHO, "replays", 0, next);
        }
        Verdict::LookUp => look_up(steps, index, &takeover, &case, replayed.is_some()),
        verdict @ (Verdict::Sent { .. }
        | Verdict::Failed
        | Verdict::Expired
        | Verdict::Superseded
        | Verdict::Suppressed
        | Verdict::Cancelled
        | Verdict::Requeue { .. }
        | Verdict::SendAgain { .. }
        | Verdict::Wait { .. }
        | Verdict::Park
        | Verdict::Unconfirmed) => {
            let change = Change::resolved(&verdict, case.cause, replayed.is_some());
            let next = decided(steps, index, &takeover, change);
            steps.add(
                WHO,
                Description::Decided("needs no more evidence", change),
                0,
                next,
            );
        }
    }
}

fn look_up(steps: &mut Steps<'_>, index: usize, takeover: &Takeover, case: &Case, requested: bool) {
    let scenario = steps.scenario;
    let truth = match is_other_scope(scenario, steps.state, takeover) {
        true => LookupResult::Absent,
        false => (steps.state.provider).shown(scenario, takeover.provider, takeover.generation),
    };
    let mut results = Vec::new();
    if !scenario.reliable_evidence {
        let failed = LookupResult::Failed {
            retry_after: None,
            text: String::new(),
        };
        results.push((failed, 1));
    }
    if scenario.log == Log::ByRecipient {
        // The log may format the recipient differently, so absence is never proof.
        results.push((LookupResult::Absent, 1));
    }
    if !scenario.assumes(Assumption::RecordIsOurs) {
        results.push((LookupResult::Found(vec![LogRecord::accepted("foreign")]), 1));
    }
    let results = results.into_iter();
    let unchecked = results.map(|(result, faults)| (result, ControlResult::None, faults));
    for (result, controls, faults) in lookups(scenario, steps.state, case, truth)
        .into_iter()
        .chain(unchecked)
    {
        let several = matches!(&result, LookupResult::Found(ids) if ids.len() > 1);
        let is_refused = matches!(result, LookupResult::Refused(_));
        let description = match result {
            LookupResult::Found(_) => "finds it in the log",
            LookupResult::Refused(_) => "finds a refusal in the log",
            LookupResult::Absent => "does not find it in the log",
            LookupResult::Failed { .. } => "fails to query the log",
        };
        let case = Case {
            evidence: Evidence::LookUp(result),
            controls,
            ..case.clone()
        };
        let change = Change::resolved(&decide(scenario, &case), case.cause, requested);
        // Lookups for other rows may have succeeded in the meantime.
        let progressing = Case {
            failing_for: ticks(0),
            ..case
        };
        let waits = Change::resolved(&decide(scenario, &progressing), case.cause, requested);
        if waits != change {
            let next = decided(steps, index, takeover, waits);
            steps.add(
                WHO,
                Description::Decided(description, waits),
                faults.max(1),
                next,
            );
        }
        let mut next = decided(steps, index, takeover, change);
        next.history.ignored_refusal |= is_refused && !change.to.is_final();
        next.provider.several |= scenario.log == Log::ByRecipient && several;
        steps.add(WHO, Description::Decided(description, change), faults, next);
    }
}

fn decided(steps: &Steps<'_>, index: usize, takeover: &Takeover, change: Change) -> State {
    let attempt = takeover.attempt;
    let mut next = with_state(steps, index, Resolver::Writing { attempt, change });
    let scenario = steps.scenario;
    let is_first = takeover.possible_duplicates == 0;
    let extra = u8::from(scenario.is_absent_extra && takeover.resent_absent);
    let index = takeover.possible_duplicates.saturating_sub(extra);
    let left = scenario.max_possible_duplicates.saturating_sub(index);
    let has_deadline = scenario.policy == Policy::AtLeastOnce
        && (scenario.fails_over || scenario.dedupe == Deduplication::Nothing)
        && left > 0
        && takeover.sends < scenario.max_sends
        && !awaits_first_listing(scenario, steps.state)
        && !next.overtaken
        && !(next.expired || next.paused > 0 || change.requested);
    // The model's lists are shorter than the half hour to which a recovery brings the last resend.
    let ends_list = scenario.again_at.is_some() && left == 1;
    let is_hastened = has_deadline && (index == 0 || next.recovered && !ends_list);
    if let Some(due) = scenario
        .again_at
        .max(scenario.held_until.filter(|_| left <= 2 && !next.recovered))
        .filter(|_| has_deadline && !is_hastened)
    {
        let wait = change.wait.map_or(0, in_ticks);
        next.history.late_resend |=
            change.to == Phase::Sending && takeover.last_request_age + wait > due;
        next.history.early_resend |=
            change.possible_duplicate && takeover.doubt_age + takeover.since < due;
    }
    if let Some(deadline) = scenario
        .after_error
        .filter(|_| is_first && takeover.cause == Doubt::ServerError)
        .or(scenario.deadline)
        .filter(|_| is_hastened && change.to == Phase::Sending)
    {
        let age = if is_first {
            takeover.doubt_age
        } else {
            takeover.last_request_age
        };
        next.history.late_resend |= age + change.wait.map_or(0, in_ticks) > deadline;
    }
    next
}

fn replaying(steps: &mut Steps<'_>, index: usize, takeover: Takeover, flight: Flight) {
    let provider = steps.state.provider.clone();
    let after_replay = |observed| Resolver::Investigating {
        takeover,
        announced: true,
        replayed: Some(observed),
    };
    for (after, observed, faults) in provider.reactions(steps.scenario, flight) {
        let mut next = with_state(steps, index, after_replay(observed));
        next.provider = after.clone();
        if let Some(row) = &mut next.row {
            let unclassified = Observed::Unknown(Doubt::Unclassified);
            let again = Observed::Unknown(Doubt::ReplayedFailure);
            row.repeated |= observed == unclassified
                || (observed == again && takeover.cause == Doubt::Unclassified);
        }
        steps.add(
            WHO,
            Description::Received("receives the response", observed),
            faults,
            next,
        );
        if after != provider {
            let lost = after_replay(Observed::Unknown(Doubt::ConnectionLost));
            let mut next = with_state(steps, index, lost);
            next.provider = after;
            let what = Description::Received("loses the response", observed);
            steps.add(WHO, what, faults + 1, next);
        }
    }
    let mut next = with_state(
        steps,
        index,
        after_replay(Observed::Unknown(Doubt::Timeout)),
    );
    next.provider.abandon(steps.scenario, flight);
    steps.add(WHO, "times out", 1, next);
}

fn writing(steps: &mut Steps<'_>, index: usize, attempt: u8, change: Change) {
    let mut next = with_state(steps, index, Resolver::Idle);
    let what = if next.write(steps.scenario, attempt, Phase::Sending, &change) {
        Description::Wrote(change.to)
    } else {
        if matches!(change.source, Some(Source::Replay | Source::LookUp)) {
            next.record_acceptance(steps.scenario);
        }
        Description::Plain("writes nothing: the claim was lost")
    };
    steps.add(WHO, what, 0, next);
}

/// The request bytes that the row's provider would receive now.
fn rendered(scenario: &Scenario, state: &State, takeover: &Takeover) -> u8 {
    if scenario.may_move {
        takeover.provider
    } else {
        state.bytes
    }
}

fn is_other_scope(scenario: &Scenario, state: &State, takeover: &Takeover) -> bool {
    scenario.changes_scope && takeover.request.is_some_and(|bytes| bytes != state.bytes)
}

/// The case as the resolver builds it.
fn case(scenario: &Scenario, state: &State, takeover: &Takeover) -> Case {
    let is_configured = !scenario.may_move || takeover.provider == state.provider_in_use(scenario);
    let mut case = Case {
        policy: match is_configured {
            true => scenario.policy,
            false => Policy::AtMostOnce,
        },
        capability: scenario.capability(),
        evidence: match takeover.proved {
            true => Evidence::Receipt(Delivery::Accepted),
            false => Evidence::None,
        },
        cause: takeover.cause,
        key_age: ticks(takeover.key_age),
        since_read: ticks(takeover.since),
        last_request_age: ticks(takeover.last_request_age),
        doubt_age: ticks(takeover.doubt_age),
        failing_for: ticks(RESOLVE_WITHIN),
        expired: false,
        superseded: false,
        overtaken: state.overtaken && !scenario.mutated(Mutation::ReplaySkipsTheGate),
        suppressed: false,
        cancelled: false,
        paused: state.paused > 0 && !scenario.mutated(Mutation::ReplaySkipsTheGate),
        request_unchanged: takeover.request == Some(rendered(scenario, state, takeover)),
        in_gap: takeover.in_gap,
        awaits_listing: awaits_first_listing(scenario, state)
            && !scenario.mutated(Mutation::GapDeadlineNeedsNoListing),
        is_listed: scenario.lists_gap && takeover.in_gap && takeover.possible_duplicates == 0,
        awaits_logs: until_listing(scenario, state)
            .filter(|_| !scenario.mutated(Mutation::GapListingIsNotAwaited)),
        other_scope: is_other_scope(scenario, state, takeover)
            && !scenario.mutated(Mutation::ScopeIsIgnored),
        hidden_by: None,
        trust_absence: scenario.trust_absence,
        lifetime: scenario
            .held_until
            .map(|age| ticks(age) + std::time::Duration::from_mins(1)),
        api: if scenario.held_until.is_some() && !scenario.mutated(Mutation::HoldIsIgnored) {
            ApiStatus::Down
        } else {
            ApiStatus::Normal
        },
        lost_lease: ticks(
            if scenario.again_at.is_some() && takeover.cause == Doubt::WorkerLost {
                TIMEOUT
            } else {
                0
            },
        ),
        has_spare: scenario.fails_over,
        provider_is_failing: false,
        has_recovered: state.recovered && !scenario.mutated(Mutation::RecoveryIsIgnored),
        controls: ControlResult::None,
        older_key_in_doubt: takeover.older_key_in_doubt,
        sends_left: takeover.sends < scenario.max_sends,
        possible_duplicates: takeover.possible_duplicates.into(),
        first_resend_at: takeover.first_resend_at.map(ticks),
        was_resent_absent: takeover.resent_absent
            && !scenario.mutated(Mutation::AbsentResendUsesUpTheLimit),
        resends: scenario.resends(),
        replay_exhausted: takeover.repeated,
        empty_reads: takeover.empty_reads.into(),
        checks: 0,
        request_timeout: ticks(TIMEOUT),
        resolve_within: ticks(RESOLVE_WITHIN),
    };
    if scenario.mutated(Mutation::DeadlineIsIgnored) {
        case.resends.within = None;
    }
    if scenario.mutated(Mutation::QuickResendIsIgnored) {
        case.resends.after_error = None;
    }
    if scenario.mutated(Mutation::ListIsIgnored) {
        case.resends.again_at = ResendTimes::NONE;
    }
    // These two misplace the second resend, by changing the length of the list.
    if scenario.mutated(Mutation::EveryResendIsHeld) {
        case.resends.max = 2;
    } else if scenario.mutated(Mutation::RecoveryHastensTheLast) {
        case.resends.max = 3;
    }
    if scenario.mutated(Mutation::QuickResendUsesUpTheLimit) {
        case.first_resend_at = None;
    }
    if let Some(phase) = blocked(scenario, state, Path::Replay, takeover.left).and_then(final_phase)
    {
        case.block(phase);
    }
    case
}
