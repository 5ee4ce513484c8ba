//! Three messages with one text, on a channel with `same_text_within`. Each is newer than the one before.
//!
//! The gate and the decision about a repeat are the production code. Reservations and overtaking are modelled.

use nuncio::domain::evidence::receipt::{Delivery, FailureCause};
use nuncio::domain::gate::same_text::{Original, RepeatAction};
use nuncio::domain::gate::{Facts, Path, evaluate, final_phase};
use nuncio::domain::phase::Phase;
use nuncio::domain::request::{ProviderRequest, RequestOutcome};
use stateright::{Checker, HasDiscoveries, Model, Property};

const MESSAGES: usize = 3;
const FAULTS: u8 = 3;

const COUNTED: &str = "every further copy is counted, and at-most-once has none";
const EXCUSED: &str =
    "a suppressed repeat has an accepted original, or under at-most-once a parked one";
const ENDS: &str = "no message waits for ever";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    DoubtSuppresses,
    ReplacementIsUncounted,
    RepeatOvertakesWhatStopsIt,
    ReplacedIsAwaited,
}

#[derive(Clone, Copy, Debug)]
struct Channel {
    allows_duplicates: bool,
    latest_only: bool,
    mutation: Option<Mutation>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Message {
    /// `None` until it arrives.
    phase: Option<Phase>,
    in_doubt: bool,
    is_in_flight: bool,
    is_undelivered: bool,
    has_reservation: bool,
    is_replaced: bool,
    has_replaced: bool,
    was_resent: bool,
    copies: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    messages: [Message; MESSAGES],
    faults: u8,
}

impl Channel {
    fn is_overtaken(self, state: &State, own: usize, ignores_repeats: bool) -> bool {
        let is_spared = ignores_repeats && state.messages[own].in_doubt;
        let mut newer = state.messages[own + 1..].iter().filter_map(|it| it.phase);
        self.latest_only
            && newer.any(|phase| {
                matches!(phase, Phase::Sent | Phase::Failed)
                    || phase != Phase::Suppressed && !is_spared
            })
    }

    fn is_stopped(self, state: &State, own: usize) -> bool {
        let is_mutated = self.mutation == Some(Mutation::RepeatOvertakesWhatStopsIt);
        self.is_overtaken(state, own, !self.allows_duplicates && !is_mutated)
    }

    fn action(self, state: &State, index: usize) -> Option<RepeatAction> {
        let message = state.messages[index];
        let failed = message.is_undelivered.then_some(ProviderRequest {
            outcome: RequestOutcome::Accepted,
            delivery: Some(Delivery::Undelivered),
            cause: Some(FailureCause::Route),
            ..ProviderRequest::PENDING
        });
        let original = Original {
            phase: message.phase.filter(|_| message.has_reservation)?,
            in_doubt: message.in_doubt,
            is_outdated: self.is_overtaken(state, index, false)
                || message.is_replaced && self.mutation != Some(Mutation::ReplacedIsAwaited),
            requests: failed.as_slice(),
        };
        if message.in_doubt && self.mutation == Some(Mutation::DoubtSuppresses) {
            return Some(RepeatAction::SuppressInDoubt);
        }
        Some(original.action(self.allows_duplicates))
    }

    /// Claims a queued message, and passes the gate. `None` if it waits.
    fn claim(self, mut state: State, own: usize) -> Option<State> {
        let actions: [_; MESSAGES] =
            std::array::from_fn(|index| self.action(&state, index).filter(|_| index != own));
        let decision = actions.into_iter().flatten().max();
        let facts = Facts {
            overtaken: self.is_stopped(&state, own),
            same_text_sent: (decision >= Some(RepeatAction::SuppressInDoubt)).then_some("original"),
            same_text_pending: decision >= Some(RepeatAction::AwaitRequest),
            ..Facts::default()
        };
        let message = &mut state.messages[own];
        if let Err(blocked) = evaluate(Path::DueClaim, &facts) {
            let end = final_phase(blocked.cause)?;
            message.phase = Some(if message.in_doubt {
                Phase::Unconfirmed
            } else {
                end
            });
            return Some(state);
        }
        (message.phase, message.is_in_flight) = (Some(Phase::Sending), true);
        (message.has_reservation, message.is_replaced) = (true, false);
        message.has_replaced |= decision == Some(RepeatAction::Replace)
            && self.mutation != Some(Mutation::ReplacementIsUncounted);
        for (other, action) in state.messages.iter_mut().zip(actions) {
            other.has_reservation &= action != Some(RepeatAction::Send);
            other.is_replaced |= action == Some(RepeatAction::Replace);
        }
        Some(state)
    }

    /// What else can become of a message, with the faults that each step takes.
    fn steps(self, state: &State, own: usize) -> Vec<(u8, Message)> {
        let message = state.messages[own];
        let Message {
            phase,
            in_doubt,
            copies,
            ..
        } = message;
        let to = |phase, in_doubt, copies| Message {
            phase: Some(phase),
            in_doubt,
            copies,
            is_in_flight: false,
            ..message
        };
        let mut steps = Vec::new();
        if phase.is_none() {
            steps.push((0, to(Phase::Queued, false, 0)));
        } else if message.is_in_flight {
            steps.push((0, to(Phase::Sent, false, copies + 1)));
            steps.push((1, to(Phase::Queued, in_doubt, copies)));
            steps.extend([copies, copies + 1].map(|copies| (1, to(Phase::Sending, true, copies))));
            steps.extend((!in_doubt).then(|| (1, to(Phase::Failed, false, 0))));
        } else if phase == Some(Phase::Sent) && !message.was_resent && copies > 0 {
            steps.push((
                1,
                Message {
                    is_undelivered: true,
                    copies: 0,
                    ..message
                },
            ));
        } else if matches!(phase, Some(Phase::Sending | Phase::Parked)) {
            if phase == Some(Phase::Sending) {
                let proved = if copies > 0 {
                    Phase::Sent
                } else {
                    Phase::Queued
                };
                steps.push((0, to(proved, false, copies)));
                steps.push((0, to(Phase::Parked, true, copies)));
            }
            if self.is_stopped(state, own) {
                steps.push((0, to(Phase::Unconfirmed, true, copies)));
            } else if self.allows_duplicates && !message.was_resent {
                // By the resolver or an operator.
                steps.push((
                    0,
                    Message {
                        was_resent: true,
                        ..to(Phase::Queued, true, copies)
                    },
                ));
            }
        }
        steps
    }
}

impl Model for Channel {
    type State = State;
    type Action = State;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<State>) {
        for own in 0..MESSAGES {
            if state.messages[own].phase == Some(Phase::Queued) {
                actions.extend(self.claim(*state, own));
            }
            for (faults, message) in self.steps(state, own) {
                let mut next = *state;
                next.faults += faults;
                next.messages[own] = message;
                actions.extend((next.faults <= FAULTS).then_some(next));
            }
        }
    }

    fn next_state(&self, _last: &State, next: State) -> Option<State> {
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(COUNTED, |channel, state| {
                let sum = |value: fn(&Message) -> u8| state.messages.iter().map(value).sum::<u8>();
                let counted = sum(|it| u8::from(it.has_replaced) + u8::from(it.was_resent));
                sum(|it| it.copies) <= 1 + counted && (channel.allows_duplicates || counted == 0)
            }),
            Property::<Self>::always(EXCUSED, |channel, state| {
                !state.has(Phase::Suppressed)
                    || state.has(Phase::Sent)
                    || state.has(Phase::Parked) && !channel.allows_duplicates
            }),
            Property::<Self>::always(ENDS, |channel, state| {
                let can_proceed = |own: usize| {
                    state.messages[own].phase == Some(Phase::Queued)
                        && channel.claim(*state, own).is_some()
                };
                !state.has(Phase::Queued)
                    || state.has(Phase::Sending)
                    || (0..MESSAGES).any(can_proceed)
            }),
        ]
    }
}

impl State {
    fn has(&self, phase: Phase) -> bool {
        self.messages.iter().any(|it| it.phase == Some(phase))
    }
}

#[test]
fn every_property_holds_for_both_policies_with_and_without_latest_only() {
    for allows_duplicates in [false, true] {
        for latest_only in [false, true] {
            let channel = Channel {
                allows_duplicates,
                latest_only,
                mutation: None,
            };
            let checker = channel.checker().spawn_bfs().join();
            println!("{channel:?}: {} states", checker.unique_state_count());
            checker.assert_properties();
        }
    }
}

#[test]
fn each_mutation_violates_a_property() {
    for (mutation, allows_duplicates, latest_only, property) in [
        (Mutation::DoubtSuppresses, true, true, EXCUSED),
        (Mutation::ReplacementIsUncounted, true, true, COUNTED),
        (Mutation::RepeatOvertakesWhatStopsIt, false, true, EXCUSED),
        (Mutation::ReplacedIsAwaited, true, false, ENDS),
    ] {
        let channel = Channel {
            allows_duplicates,
            latest_only,
            mutation: Some(mutation),
        };
        let finish = HasDiscoveries::AnyOf([property].into());
        let checker = channel.checker().finish_when(finish).spawn_bfs().join();
        assert!(checker.discovery(property).is_some(), "{mutation:?}");
    }
}
