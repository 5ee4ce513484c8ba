//! The finding `ledger_gap`, over three recorded gaps that may overlap and may hold messages.
//!
//! The merging of gaps and the history of findings are the production code. The status that feeds them is modelled.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};

use nuncio::domain::health::gap::GapPeriod;
use nuncio::domain::health::history::{FindingEvent, FindingKey, FindingRecord};
use nuncio::domain::health::{FindingCode, Level};
use nuncio::health::lifecycle::{Evaluation, Observation};
use stateright::{Model, Property};
use uuid::Uuid;

use super::{check, minute};

const MAX_GAPS: usize = 3;

/// The evaluations that a change can take: one ends the earlier finding, one begins the next, and one confirms it.
const CATCH_UP: u8 = 3;

const REPORTED: &str =
    "every gap is reported, even without messages, until it is acknowledged and decided";
const ONCE: &str = "an open finding is reported again only for a later gap";
const STAYS: &str =
    "the finding ends only when its gaps are acknowledged, and decided or followed by another";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutation {
    EmptyGapIsNoFinding,
    LaterGapIsIgnored,
    OverlapsAreNotMerged,
    AcknowledgementIsEnough,
}

#[derive(Debug)]
struct Monitor(Option<Mutation>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct RecordedGap {
    /// In minutes. It lasts five.
    since: u8,
    is_acknowledged: bool,
    is_reported: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Records(Vec<FindingRecord>);

impl Hash for Records {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        format!("{self:?}").hash(hasher);
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    gaps: Vec<RecordedGap>,
    holds_messages: bool,
    records: Records,
    /// The evaluations since the last change.
    evaluations: u8,
    /// The last report was a beginning.
    is_open: bool,
    was_repeated: bool,
    ended_early: bool,
}

impl State {
    fn unacknowledged(&self) -> impl Iterator<Item = &RecordedGap> {
        self.gaps.iter().filter(|it| !it.is_acknowledged)
    }

    fn needs_operator(&self) -> bool {
        self.holds_messages || self.unacknowledged().next().is_some()
    }

    fn after(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        change(&mut next);
        next.evaluations = 0;
        next
    }

    /// With `overlaps`, another worker records the last failover once more.
    fn record_gap(&mut self, overlaps: bool) {
        let last = self.gaps.last();
        self.gaps.push(RecordedGap {
            since: last.map_or(0, |it| it.since) + if overlaps { 1 } else { 20 },
            is_acknowledged: false,
            is_reported: overlaps && last.is_some_and(|it| it.is_reported && !it.is_acknowledged),
        });
    }

    fn report(&mut self, event: FindingEvent) {
        let has_news = self.unacknowledged().any(|it| !it.is_reported);
        if event == FindingEvent::Began {
            self.was_repeated |= self.is_open && !has_news;
            for gap in &mut self.gaps {
                gap.is_reported = true;
            }
        } else {
            let is_unacknowledged = self.unacknowledged().any(|it| it.is_reported);
            self.ended_early |= is_unacknowledged || self.holds_messages && !has_news;
        }
        self.is_open = event == FindingEvent::Began;
    }
}

impl Monitor {
    fn evaluation(&self, state: &State) -> Evaluation {
        let mut gaps = Vec::from_iter(state.unacknowledged().map(|it| GapPeriod {
            since: minute(it.since),
            until: minute(it.since + 5),
        }));
        if self.0 != Some(Mutation::OverlapsAreNotMerged) {
            gaps = GapPeriod::merge(gaps);
        }
        let is_found = state.needs_operator()
            && (state.holds_messages || self.0 != Some(Mutation::EmptyGapIsNoFinding))
            && (!gaps.is_empty() || self.0 != Some(Mutation::AcknowledgementIsEnough));
        let mut evaluation = Evaluation::default();
        if is_found {
            let key = FindingKey {
                code: FindingCode::LedgerGap.as_str().to_owned(),
                ..FindingKey::default()
            };
            let seen = Observation {
                level: Level::Warning,
                count: 0,
                total: 0,
                since: gaps.last().map(|it| it.since),
                sources: BTreeSet::new(),
            };
            evaluation.add(key, seen);
        }
        if self.0 != Some(Mutation::LaterGapIsIgnored) {
            evaluation.gaps = gaps;
        }
        evaluation
    }

    /// Evaluations are five minutes apart, which outlasts every delay. So all earlier times can be the same.
    fn evaluate(&self, state: &State) -> State {
        let (mut next, earlier) = (state.clone(), minute(0));
        let evaluation = self.evaluation(state);
        for change in evaluation.advance_members(&mut next.records.0, minute(5), Uuid::nil) {
            next.report(change.event);
        }
        next.records.0.retain(|it| it.ended_at.is_none());
        for record in &mut next.records.0 {
            let tracking = &mut record.tracking;
            (record.began_at, tracking.checked_at) = (earlier, earlier);
            tracking.milder_since = tracking.milder_since.and(Some(earlier));
            tracking.absent_since = tracking.absent_since.and(Some(earlier));
        }
        next.evaluations = CATCH_UP.min(state.evaluations + 1);
        next
    }
}

impl Model for Monitor {
    type State = State;
    type Action = State;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<State>) {
        actions.push(self.evaluate(state));
        actions.push(state.after(|next| next.holds_messages = false));
        actions.push(state.after(|next| {
            for gap in &mut next.gaps {
                gap.is_acknowledged = true;
            }
        }));
        if state.gaps.len() < MAX_GAPS {
            for (overlaps, holds) in [(false, false), (false, true), (true, false), (true, true)] {
                actions.push(state.after(|next| {
                    next.record_gap(overlaps);
                    next.holds_messages |= holds;
                }));
            }
        }
    }

    fn next_state(&self, _last: &State, next: State) -> Option<State> {
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::<Self>::always(REPORTED, |_, state| {
                state.evaluations < CATCH_UP
                    || state.is_open == state.needs_operator()
                        && state.unacknowledged().all(|it| it.is_reported)
            }),
            Property::<Self>::always(ONCE, |_, state| !state.was_repeated),
            Property::<Self>::always(STAYS, |_, state| !state.ended_early),
        ]
    }
}

#[test]
fn every_gap_is_reported_once_and_stays_open_until_it_is_handled() {
    check(Monitor(None), None);
}

#[test]
fn each_mutation_violates_a_property() {
    for (mutation, property) in [
        (Mutation::EmptyGapIsNoFinding, REPORTED),
        (Mutation::LaterGapIsIgnored, REPORTED),
        (Mutation::OverlapsAreNotMerged, ONCE),
        (Mutation::AcknowledgementIsEnough, STAYS),
    ] {
        check(Monitor(Some(mutation)), Some(property));
    }
}
