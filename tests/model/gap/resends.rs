//! An operator resends a failed message, while restores lose some of those resends.
//!
//! The send keys, and the decision to count a resend, are the production code. The listing's statement is modelled.

use nuncio::domain::evidence::gap::Gap;
use nuncio::domain::message::identity::{generation_of, send_key};
use stateright::{Model, Property};
use uuid::Uuid;

use super::{check, minute};

const MAX_RESENDS: u8 = 4;
const MAX_RESTORES: u8 = 2;

const COUNTED: &str = "every further copy was counted";
const NO_COPY: &str = "a resend that follows the listing of its gap makes no second copy";
const NEEDS_GAP: &str = "without a gap, no resend is counted";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    ResendIsUncounted,
    GapCoversOnlyItsOwnPeriod,
    ListingIgnoresLaterKeys,
    EveryResendIsCounted,
}

#[derive(Debug)]
struct Operator(Option<Mutation>);

/// One row, which is `failed` or `sent`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Ledger {
    is_sent: bool,
    generation: u32,
    ended_at: u8,
    /// Their first and last minutes.
    gaps: Vec<(u8, u8)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    now: u8,
    ledger: Ledger,
    /// With the time at which it was taken.
    backup: Option<(Ledger, u8)>,
    /// The send key of each copy.
    log: Vec<Uuid>,
    /// No listing has followed the last restore. A log without send keys stays like that.
    is_unlisted: bool,
    resent_unlisted: bool,
    /// Every count, including those that a restore has lost.
    counted: u8,
    resends: u8,
    restores: u8,
}

impl Operator {
    fn ended_before_gap(&self, ledger: &Ledger) -> bool {
        ledger.gaps.iter().any(|&(since, until)| {
            let gap = Gap {
                since: minute(since),
                until: minute(until),
                sends_end: minute(until),
                covers_scheduled: true,
            };
            gap.may_have_lost_resend(minute(ledger.ended_at))
                && (ledger.ended_at > since || self.0 != Some(Mutation::GapCoversOnlyItsOwnPeriod))
        })
    }

    fn resend(&self, mut state: State, is_accepted: bool) -> State {
        let is_counted = self.0 == Some(Mutation::EveryResendIsCounted)
            || self.ended_before_gap(&state.ledger) && self.0 != Some(Mutation::ResendIsUncounted);
        state.now += 1;
        state.resends += 1;
        state.counted += u8::from(is_counted);
        state.resent_unlisted |= state.is_unlisted;
        let row = &mut state.ledger;
        row.generation += 1;
        (row.is_sent, row.ended_at) = (is_accepted, state.now);
        if is_accepted {
            state.log.push(send_key("sms", "order", row.generation));
        }
        state
    }

    /// `crates/ledger/src/restore/lost_resends.rs`.
    fn list(&self, mut state: State) -> State {
        let latest = state.log.iter().map(|key| generation_of(*key)).max();
        state.ledger.is_sent |= latest > Some(state.ledger.generation)
            && self.ended_before_gap(&state.ledger)
            && self.0 != Some(Mutation::ListingIgnoresLaterKeys);
        state.is_unlisted = false;
        state
    }
}

impl Model for Operator {
    type State = State;
    type Action = State;

    fn init_states(&self) -> Vec<State> {
        let mut state = State::default();
        state.ledger.generation = 1;
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<State>) {
        actions.push(State {
            backup: Some((state.ledger.clone(), state.now)),
            ..state.clone()
        });
        if !state.ledger.is_sent && state.resends < MAX_RESENDS {
            actions
                .extend([false, true].map(|is_accepted| self.resend(state.clone(), is_accepted)));
        }
        if state.is_unlisted {
            actions.push(self.list(state.clone()));
        }
        if state.restores < MAX_RESTORES
            && let Some((mut ledger, taken_at)) = state.backup.clone()
        {
            ledger.gaps.push((taken_at, state.now));
            actions.push(State {
                ledger,
                is_unlisted: true,
                restores: state.restores + 1,
                ..state.clone()
            });
        }
    }

    fn next_state(&self, _last: &State, next: State) -> Option<State> {
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(COUNTED, |_, state| {
                state.log.len() <= 1 + usize::from(state.counted)
            }),
            Property::<Self>::always(NO_COPY, |_, state| {
                state.resent_unlisted || state.log.len() <= 1
            }),
            Property::<Self>::always(NEEDS_GAP, |_, state| {
                state.restores > 0 || state.counted == 0
            }),
        ]
    }
}

#[test]
fn a_resend_that_may_repeat_a_lost_one_is_counted() {
    check(Operator(None), None);
}

#[test]
fn each_mutation_violates_a_property() {
    for (mutation, property) in [
        (Mutation::ResendIsUncounted, COUNTED),
        (Mutation::GapCoversOnlyItsOwnPeriod, COUNTED),
        (Mutation::ListingIgnoresLaterKeys, NO_COPY),
        (Mutation::EveryResendIsCounted, NEEDS_GAP),
    ] {
        check(Operator(Some(mutation)), Some(property));
    }
}
