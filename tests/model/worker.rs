//! A worker's steps: delivery, claim, request, outcome, settling.

use nuncio::domain::change::Change;
use nuncio::domain::gate::Path;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy;
use nuncio::domain::send::attribution::Attribution;
use nuncio::domain::send::breaker::Availability;
use nuncio::domain::send::choice::{Binding, Candidates, ProviderCandidate};
use nuncio::domain::send::outcome::{Doubt, NotSent, Outcome};
use nuncio::domain::send::route::Resend;
use nuncio::domain::send::settle::Attempt;

use crate::decisions;
use crate::process::{Held, Worker};
use crate::provider::{Flight, Observed, Provider};
use crate::restore::{self, Backup};
use crate::row::Row;
use crate::scenario::{Deduplication, LEASE, Mutation, Scenario, TIMEOUT};
use crate::state::State;
use crate::steps::{Description, Steps, due};

const WHO: &str = "worker";

pub fn steps(steps: &mut Steps<'_>) {
    for (index, worker) in steps.state.workers.iter().enumerate() {
        // Workers in the same state have the same steps.
        if index > 0 && steps.state.workers[index - 1] == *worker {
            continue;
        }
        match *worker {
            Worker::Idle => idle(steps, index),
            Worker::Delivered { token, left } => delivered(steps, index, token, left),
            Worker::Held(held) => claimed(steps, index, held),
            Worker::Requesting(held, flight) => requesting(steps, index, held, flight),
            Worker::Settling {
                attempt,
                sends,
                in_doubt,
                resend,
                provider,
                observed,
            } => {
                let claim = Attempt {
                    number: attempt.into(),
                    sends: sends.into(),
                    max_sends: steps.scenario.max_sends.into(),
                    in_doubt,
                    // A channel's only provider always has index 0.
                    provider: if steps.scenario.fails_over {
                        provider.into()
                    } else {
                        0
                    },
                    another: None,
                };
                settling(steps, index, attempt, claim, resend, observed);
            }
        }
        if *worker != Worker::Idle {
            killed(steps, index);
        }
    }
}

fn with_state(steps: &Steps<'_>, index: usize, worker: Worker) -> State {
    let mut next = steps.now();
    next.workers[index] = worker;
    next
}

fn killed(steps: &mut Steps<'_>, index: usize) {
    let mut next = with_state(steps, index, Worker::Idle);
    match steps.state.workers[index] {
        Worker::Delivered { .. } if !steps.scenario.mutated(Mutation::AckBeforeTheClaim) => {
            next.queue += 1;
        }
        Worker::Requesting(_, flight) => next.provider.abandon(steps.scenario, flight),
        Worker::Idle | Worker::Delivered { .. } | Worker::Held(_) | Worker::Settling { .. } => {}
    }
    steps.add(WHO, "is killed", 1, next);
}

fn idle(steps: &mut Steps<'_>, index: usize) {
    if steps.state.queue > 0 {
        let delivered = Worker::Delivered { token: 0, left: 0 };
        let mut next = with_state(steps, index, delivered);
        next.queue -= 1;
        steps.add(WHO, "takes a delivery", 0, next);
    }
    if due(steps.state, Phase::Queued) && steps.state.paused == 0 {
        for (providers, faults) in steps.scenario.candidates() {
            claim_due(steps, index, providers, *faults);
        }
    }
}

fn claim_due(steps: &mut Steps<'_>, index: usize, providers: &[ProviderCandidate], faults: u8) {
    let mut next = steps.now();
    let in_use = next.provider_in_use(steps.scenario);
    let Some(row) = &mut next.row else { return };
    let mut resend = resend(steps.scenario, row, next.bytes).unwrap_or_default();
    // Only a recipient who asks again has a row that is queued on arrival.
    let is_diverted = steps.scenario.latest_only && row.attempt == 0;
    let provider = if steps.scenario.fails_over {
        let mut choice = Candidates(providers).for_claim(Binding {
            turn: (row.attempt > 0).then_some(row.provider.into()),
            resend: row.doubt.map(|_| resend),
            is_routed: row.is_routed,
        });
        if is_diverted {
            Candidates(providers).divert(&mut choice, 0);
        }
        // Without the trial, the choice is that for an avoided provider.
        let index = choice.alternatives(true).next().unwrap_or(choice.own);
        if providers[index].availability == Availability::Unavailable {
            return;
        }
        u8::from(index > 0)
    } else {
        in_use
    };
    let (known, was) = (row.request, row.provider);
    let overtaken = steps.scenario.latest_only && next.overtaken;
    row.claim_due(steps.scenario, provider, next.expired, overtaken);
    let left = steps.scenario.may_move && was != provider;
    if row.phase == Phase::Sending && row.doubt.is_some() && left {
        let held = held(row, provider, next.bytes, LEASE);
        next.workers[index] = settling_with(held, Observed::NotSent(NotSent::ProviderLeft));
    } else if row.phase == Phase::Sending {
        let stamp = match known {
            _ if is_diverted && steps.scenario.mutated(Mutation::DiversionIsNotRecorded) => None,
            _ if was != provider && row.doubt.is_some() => {
                Some(!steps.scenario.mutated(Mutation::MoveKeepsTheKey))
            }
            None => Some(false),
            Some(bytes) if bytes != next.bytes || was != provider => Some(true),
            Some(_) => None,
        };
        resend.is_deduplicated &= stamp != Some(true);
        next.workers[index] = Worker::Held(Held {
            stamp,
            resend,
            ..held(row, provider, next.bytes, LEASE)
        });
    }
    steps.add(WHO, "claims the due row", faults, next);
}

/// The facts of a resend, if the channel has a spare. A pin only removes behaviours, so there is none.
fn resend(scenario: &Scenario, row: &Row, bytes: u8) -> Option<Resend> {
    let doubt = row.doubt.filter(|_| scenario.fails_over)?;
    let is_remembered = |age| scenario.window.is_none_or(|window| age + LEASE <= window);
    Some(Resend {
        is_counted: row.possible_duplicates > 0,
        is_pinned: false,
        follows_failure: doubt.cause.blames_provider() && !row.is_routed,
        is_deduplicated: scenario.dedupe != Deduplication::Nothing
            && row.request == Some(bytes)
            && row.first_request.is_some_and(is_remembered),
    })
}

fn held(row: &Row, provider: u8, bytes: u8, left: u8) -> Held {
    Held {
        attempt: row.attempt,
        sends: row.sends,
        in_doubt: row.doubt.is_some(),
        resend: Resend::default(),
        generation: row.generation,
        provider,
        bytes,
        left,
        stamp: None,
    }
}

/// Claims and acks in one step. A crash between the two is modelled as a redelivery.
fn delivered(steps: &mut Steps<'_>, index: usize, token: u8, left: u8) {
    let mut next = steps.now();
    let (token, left) = if token == 0 {
        next.tokens += 1;
        (next.tokens, LEASE)
    } else {
        (token, left)
    };
    let provider = next.provider_in_use(steps.scenario);
    let row = match next.row {
        None if next.backup == Backup::Restored
            && !steps.scenario.mutated(Mutation::LostRowIsNew) =>
        {
            let row = Row::claimed(provider, next.bytes, token, false);
            *next.row.insert(restore::mark(steps.scenario, row))
        }
        None => {
            if steps.scenario.latest_only && !next.expired {
                let mut queued = with_state(steps, index, Worker::Idle);
                queued.row = Some(Row::queued(provider, next.bytes));
                steps.add(
                    WHO,
                    "queues the message of a recipient who waits",
                    0,
                    queued,
                );
            }
            let row = Row::claimed(provider, next.bytes, token, next.expired);
            next.row = Some(row);
            let mut unconfirmed = next.clone();
            unconfirmed.workers[index] = Worker::Delivered { token, left };
            steps.add(
                WHO,
                "claims, and the commit is not confirmed",
                1,
                unconfirmed,
            );
            row
        }
        Some(row) => row,
    };
    let ours = row.owner == token && row.attempt == 1;
    let claims = if steps.scenario.mutated(Mutation::RedeliveryClaimsAgain) {
        row.phase == Phase::Sending
    } else {
        ours && row.phase == Phase::Sending
    };
    next.workers[index] = if claims {
        // The worker sends the request that it recorded with the claim.
        Worker::Held(Held {
            // A grace period does not imply an earlier attempt: this is the first.
            in_doubt: false,
            ..held(&row, row.provider, row.request.unwrap_or(0), left)
        })
    } else {
        Worker::Idle
    };
    let what = if claims {
        "claims"
    } else {
        "drops a duplicate"
    };
    steps.add(WHO, what, 0, next);
}

fn claimed(steps: &mut Steps<'_>, index: usize, held: Held) {
    if let Some(new_key) = held.stamp {
        let mut next = steps.now();
        let guard_matches = next
            .row
            .as_mut()
            .is_some_and(|row| row.stamp(held.attempt, held.provider, held.bytes, new_key));
        next.workers[index] = if guard_matches {
            Worker::Held(Held {
                generation: held.generation + u8::from(new_key),
                stamp: None,
                ..held
            })
        } else {
            Worker::Idle
        };
        steps.add(WHO, "stamps the row", 0, next);
        return;
    }
    let path = match held {
        Held { in_doubt: true, .. } => Path::Resend,
        Held { attempt: 1, .. } => Path::FirstClaim,
        Held { .. } => Path::DueClaim,
    };
    if let Some(cause) = decisions::blocked(steps.scenario, steps.state, path, held.left) {
        let observed = Observed::NotSent(cause);
        let next = with_state(steps, index, settling_with(held, observed));
        steps.add(
            WHO,
            Description::Received("is stopped by the gate", observed),
            0,
            next,
        );
        return;
    }
    let flight = Provider::flight(steps.scenario, held.provider, held.generation, held.bytes);
    let mut next = with_state(steps, index, Worker::Requesting(held, flight));
    next.record_request(steps.scenario, held.attempt, TIMEOUT);
    next.history.sent_in_doubt |= held.in_doubt
        && steps.scenario.policy == Policy::AtMostOnce
        && next.history.forced + next.history.absent_resends == 0;
    steps.add(WHO, "makes its request", 0, next);
}

fn settling_with(held: Held, observed: Observed) -> Worker {
    Worker::Settling {
        attempt: held.attempt,
        sends: held.sends,
        in_doubt: held.in_doubt,
        resend: held.resend,
        provider: held.provider,
        observed,
    }
}

fn requesting(steps: &mut Steps<'_>, index: usize, held: Held, flight: Flight) {
    let provider = steps.state.provider.clone();
    for (after, observed, faults) in provider.reactions(steps.scenario, flight) {
        let mut next = with_state(steps, index, settling_with(held, observed));
        next.provider = after.clone();
        steps.add(
            WHO,
            Description::Received("receives the response", observed),
            faults,
            next,
        );
        if after != provider {
            let lost = Observed::Unknown(Doubt::ConnectionLost);
            let mut next = with_state(steps, index, settling_with(held, lost));
            next.provider = after;
            let what = Description::Received("loses the response", observed);
            steps.add(WHO, what, faults + 1, next);
        }
    }
    let gave_up = Observed::Unknown(Doubt::Timeout);
    let mut next = with_state(steps, index, settling_with(held, gave_up));
    next.provider.abandon(steps.scenario, flight);
    steps.add(WHO, "times out", 1, next);
}

/// The failover target depends on which providers are available at this moment.
fn settling(
    steps: &mut Steps<'_>,
    index: usize,
    attempt: u8,
    claim: Attempt,
    resend: Resend,
    observed: Observed,
) {
    let mut before = None;
    for (providers, faults) in steps.scenario.candidates() {
        let scenario = steps.scenario;
        let providers = Candidates(providers);
        let another = providers.spares(claim.provider).first().copied();
        let claim = Attempt { another, ..claim };
        let decide = |observed| decisions::settle(scenario, providers, claim, resend, observed);
        let change = decide(observed);
        if before.replace(change) != Some(change) {
            settle(steps, index, attempt, change, observed, *faults);
        }
        // Other messages may show that the refusal is part of a run.
        if observed == Observed::Refused
            && let Outcome::NotSent { cause, .. } = Attribution::Run.apply(
                observed.outcome(),
                claim.in_doubt && !resend.is_counted,
                true,
            )
        {
            let held = Observed::NotSent(cause);
            let change = decide(held);
            settle(steps, index, attempt, change, held, faults + 1);
        }
    }
}

fn settle(
    steps: &mut Steps<'_>,
    index: usize,
    attempt: u8,
    change: Change,
    observed: Observed,
    faults: u8,
) {
    let mut next = steps.now();
    let done = next.write(steps.scenario, attempt, Phase::Sending, &change);
    if done {
        steps.add(
            WHO,
            "settles, and the commit is not confirmed",
            faults + 1,
            next.clone(),
        );
    }
    if !done && observed == Observed::Accepted {
        next.record_acceptance(steps.scenario);
    }
    next.workers[index] = Worker::Idle;
    let what = if done {
        Description::Wrote(change.to)
    } else {
        Description::Plain("settles nothing: the claim was lost")
    };
    steps.add(WHO, what, faults, next);
}
