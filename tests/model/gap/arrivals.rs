//! Two messages with one recipient and text arrive after a gap, while the log is listed twice. The first was sent in the
//! gap, and the second may have been.
//!
//! What a timestamp means is the production code. Each step is one statement of `crates/ledger/src/restore/arrivals.rs`.
//! The model omits failed inserts, and the takeover of a record that allows for them: see `tests/it/ledger/gaps.rs`.

use nuncio::domain::evidence::gap::{Gap, may_precede};
use nuncio::domain::message::notification::{Content, Notification};
use stateright::{Model, Property};
use uuid::Uuid;

use super::{check, minute};

/// The minutes of the gap's end, of its detection, and of a later moment.
const IN_GAP: u8 = 1;
const NOTICED: u8 = 2;
const LATER: u8 = 3;

/// The last listing is that of the settled log.
const LISTINGS: u8 = 2;

const COUNTED: &str = "every further copy is counted";
const NO_COPY: &str =
    "a send key in the first listing prevents a copy of a message that waits for it";
const NO_LOSS: &str = "a new message that is not dated in the gap is sent only by a request";
const ONE_EACH: &str = "a record stands for only one message";
const CODE_LEAVES: &str = "a login code does not wait for a listing";
const CANCEL_IS_TRUE: &str = "a cancelled message was not sent";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    OnlyTheTimestampDecides,
    LateRecordIsIgnored,
    ArrivalIsNotStored,
    NothingWaits,
    WaitEndsDespiteRecord,
    TextProvesAnyMessage,
    RecordIsReused,
    CodeWaits,
    CancelIsCertain,
}

#[derive(Debug)]
struct Intake(Option<Mutation>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Stage {
    #[default]
    Unpublished,
    /// After `store_arrivals`.
    Announced,
    /// After `take_records`. The insert comes next.
    Compared,
    Waiting,
    Queued,
    InDoubt,
    Sent,
    Cancelled,
    Unconfirmed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Message {
    occurred_at: Option<u8>,
    /// It was sent in the gap, so the log has its record.
    is_lost: bool,
    stage: Stage,
    is_arrival: bool,
    waits: bool,
    /// Its minute has passed before the listing.
    has_timed_out: bool,
    /// It has been in doubt because of the gap.
    is_in_gap: bool,
    /// The index of the record that it has taken.
    record: Option<usize>,
    is_applied: bool,
    is_requested: bool,
    is_counted: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    has_keys: bool,
    is_code: bool,
    /// Only the last listing shows the first message.
    is_log_late: bool,
    messages: [Message; 2],
    /// For each message, whether its record is stored.
    is_stored: [bool; 2],
    /// Each listing takes three steps: it stores its records, matches the arrivals, and ends.
    listing_steps: u8,
}

impl Message {
    fn notification(self) -> Notification {
        Notification {
            id: Uuid::nil(),
            channel: "sms".into(),
            key: String::new(),
            to: String::new(),
            content: Content::default(),
            send_at: None,
            expires_at: None,
            occurred_at: self.occurred_at.map(minute),
            stream: None,
            seq: None,
        }
    }

    fn is_dated_in_gap(self) -> bool {
        let gap = Gap {
            since: minute(0),
            until: minute(IN_GAP),
            sends_end: minute(IN_GAP),
            covers_scheduled: true,
        };
        gap.may_have_sent(&self.notification(), false)
    }

    fn may_precede(self) -> bool {
        may_precede(&self.notification(), minute(NOTICED))
    }

    fn has_row(self) -> bool {
        ![Stage::Unpublished, Stage::Announced, Stage::Compared].contains(&self.stage)
    }

    fn has_ended(self) -> bool {
        [Stage::Sent, Stage::Cancelled, Stage::Unconfirmed].contains(&self.stage)
    }
}

impl State {
    fn listings(&self) -> u8 {
        self.listing_steps / 3
    }

    fn count(&self, matches: impl Fn(&Message) -> bool) -> usize {
        self.messages.iter().filter(|it| matches(it)).count()
    }

    fn with(mut self, own: usize, change: impl FnOnce(&mut Message)) -> Self {
        change(&mut self.messages[own]);
        self
    }

    /// Whether nothing is left to do, although a message may never be published.
    fn is_final(&self) -> bool {
        self.listings() == LISTINGS
            && self.messages.iter().all(|it| {
                it.stage == Stage::Unpublished
                    || it.has_ended() && (it.record.is_none() || it.is_applied)
            })
    }
}

impl Intake {
    fn is(&self, mutation: Mutation) -> bool {
        self.0 == Some(mutation)
    }

    /// `take_records`.
    fn take_record(&self, state: &mut State, own: usize) {
        let (message, other) = (state.messages[own], state.messages[1 - own]);
        let found = (0..2).find(|&index| {
            let is_match = if state.has_keys {
                index == own
            } else {
                message.may_precede()
            };
            let is_free = other.record != Some(index) || self.is(Mutation::RecordIsReused);
            state.is_stored[index] && is_match && is_free
        });
        if !self.is(Mutation::OnlyTheTimestampDecides) {
            state.messages[own].record = message.record.or(found);
        }
    }

    fn advance_listing(&self, mut state: State) -> State {
        for own in 0..2 {
            let (message, step) = (state.messages[own], state.listing_steps % 3);
            let is_hidden = state.is_log_late && own == 0 && state.listings() == 0;
            state.is_stored[own] |= step == 0 && message.is_lost && !is_hidden;
            if step == 0 && state.has_keys && message.has_row() || step == 1 && message.is_arrival {
                self.take_record(&mut state, own);
            }
        }
        state.listing_steps += 1;
        state
    }

    /// `store_arrivals`.
    fn announce(&self, state: State, own: usize) -> State {
        let may_wait = (!state.is_code || self.is(Mutation::CodeWaits))
            && state.listings() == 0
            && !self.is(Mutation::NothingWaits);
        state.with(own, |it| {
            let is_unsure = it.may_precede() && !it.is_dated_in_gap();
            it.is_arrival = !it.is_dated_in_gap() && !self.is(Mutation::ArrivalIsNotStored);
            (it.stage, it.waits) = (Stage::Announced, is_unsure && may_wait);
        })
    }

    /// `apply_lost_records`.
    fn apply_record(&self, message: &mut Message) {
        message.is_applied = true;
        if [Stage::Waiting, Stage::Queued].contains(&message.stage) {
            (message.stage, message.is_in_gap) = (Stage::InDoubt, true);
        }
        message.is_counted |= message.stage == Stage::Sent
            && !message.is_in_gap
            && !self.is(Mutation::LateRecordIsIgnored);
    }

    /// The listing proves the message sent, or the policy resends it.
    fn resolve(&self, state: State, own: usize) -> State {
        let is_proved = if state.has_keys {
            state.is_stored[own]
        } else {
            let used = state.count(|it| it.stage == Stage::Sent && !it.is_requested);
            state.is_stored.iter().filter(|it| **it).count() > used
                && (state.messages[own].is_dated_in_gap()
                    || self.is(Mutation::TextProvesAnyMessage))
        };
        state.with(own, |it| {
            (it.stage, it.is_requested, it.is_counted) = (Stage::Sent, !is_proved, !is_proved);
        })
    }

    fn steps(&self, state: State, own: usize, steps: &mut Vec<State>) {
        let message = state.messages[own];
        let to = |stage| state.with(own, |it| it.stage = stage);
        match message.stage {
            Stage::Unpublished => steps.push(self.announce(state, own)),
            Stage::Announced => {
                let mut next = to(Stage::Compared);
                self.take_record(&mut next, own);
                steps.push(next.with(own, |it| {
                    it.is_applied = it.record.is_some();
                    it.is_in_gap = it.is_applied || it.is_dated_in_gap();
                }));
            }
            Stage::Compared if message.is_in_gap => steps.push(to(Stage::InDoubt)),
            Stage::Compared if message.waits => steps.push(to(Stage::Waiting)),
            Stage::Compared => steps.push(to(Stage::Queued)),
            Stage::Waiting => {
                let is_clear = message.record.is_none() || self.is(Mutation::WaitEndsDespiteRecord);
                steps.extend((state.listings() > 0 && is_clear).then(|| to(Stage::Queued)));
                steps.push(to(Stage::Queued).with(own, |it| it.has_timed_out = true));
                steps.push(to(if self.is(Mutation::CancelIsCertain) {
                    Stage::Cancelled
                } else {
                    Stage::Unconfirmed
                }));
            }
            Stage::Queued => steps.push(to(Stage::Sent).with(own, |it| it.is_requested = true)),
            Stage::InDoubt if state.listings() > 0 => steps.push(self.resolve(state, own)),
            Stage::InDoubt | Stage::Sent | Stage::Cancelled | Stage::Unconfirmed => {}
        }
        if message.has_row() && message.record.is_some() && !message.is_applied {
            steps.push(state.with(own, |it| self.apply_record(it)));
        }
    }
}

impl Model for Intake {
    type State = State;
    type Action = State;

    fn init_states(&self) -> Vec<State> {
        let dates = [None, Some(IN_GAP), Some(NOTICED), Some(LATER)];
        let message = |occurred_at, is_lost| Message {
            occurred_at,
            is_lost,
            ..Message::default()
        };
        let all = (0..256_usize).map(|bits| State {
            has_keys: bits & 1 != 0,
            is_code: bits & 2 != 0,
            is_log_late: bits & 4 != 0,
            messages: [
                message(dates[(bits >> 4) & 3], true),
                message(dates[bits >> 6], bits & 8 != 0),
            ],
            ..State::default()
        });
        // Only a send key reveals a lost message with a new timestamp.
        all.filter(|state| state.has_keys || state.count(|it| it.is_lost && !it.may_precede()) == 0)
            .collect()
    }

    fn actions(&self, state: &State, actions: &mut Vec<State>) {
        if state.listings() < LISTINGS {
            actions.push(self.advance_listing(*state));
        }
        for own in 0..2 {
            self.steps(*state, own, actions);
        }
    }

    fn next_state(&self, _last: &State, next: State) -> Option<State> {
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            // The recipient cannot tell the two messages apart, so this compares the totals.
            Property::<Self>::always(COUNTED, |_, state| {
                let copies = state.count(|it| it.is_lost) + state.count(|it| it.is_requested);
                let messages = state.count(|it| it.is_lost || it.has_ended());
                !state.is_final() || copies <= messages + state.count(|it| it.is_counted)
            }),
            Property::<Self>::always(NO_COPY, |_, state| {
                let is_copy = |it: &Message| {
                    it.is_lost && it.is_requested && it.may_precede() && !it.has_timed_out
                };
                !state.has_keys || state.is_code || state.is_log_late || state.count(is_copy) == 0
            }),
            Property::<Self>::always(NO_LOSS, |_, state| {
                let [_, it] = state.messages;
                it.is_lost || it.stage != Stage::Sent || it.is_requested || it.is_dated_in_gap()
            }),
            Property::<Self>::always(ONE_EACH, |_, state| {
                let [one, other] = state.messages.map(|it| it.record);
                one.is_none() || one != other
            }),
            Property::<Self>::always(CODE_LEAVES, |_, state| {
                !state.is_code || state.count(|it| it.stage == Stage::Waiting) == 0
            }),
            Property::<Self>::always(CANCEL_IS_TRUE, |_, state| {
                state.count(|it| it.is_lost && it.stage == Stage::Cancelled) == 0
            }),
        ]
    }
}

#[test]
fn a_message_that_is_published_again_is_recognized_or_counted() {
    check(Intake(None), None);
}

#[test]
fn each_mutation_violates_a_property() {
    for (mutation, property) in [
        (Mutation::OnlyTheTimestampDecides, COUNTED),
        (Mutation::LateRecordIsIgnored, COUNTED),
        (Mutation::ArrivalIsNotStored, COUNTED),
        (Mutation::NothingWaits, NO_COPY),
        (Mutation::WaitEndsDespiteRecord, NO_COPY),
        (Mutation::TextProvesAnyMessage, NO_LOSS),
        (Mutation::RecordIsReused, ONE_EACH),
        (Mutation::CodeWaits, CODE_LEAVES),
        (Mutation::CancelIsCertain, CANCEL_IS_TRUE),
    ] {
        check(Intake(Some(mutation)), Some(property));
    }
}
