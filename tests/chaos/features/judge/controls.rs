//! When nuncio cannot know that a log hides a record: there is no control that would reveal it.

use super::Judge;
use crate::features::journal::{Fact, Millis};
use crate::features::outcome::Outcome;

/// How far the ledger's time of an event may be from the provider's, not counting stalls.
const MARGIN: Millis = 700;

impl Judge<'_> {
    /// Whether a forgetful log denied this copy before the next request, and no earlier control could expose it. Absence
    /// always needs a later control, which exposes every other kind of log.
    pub(super) fn is_undetectable(self, copy: Millis) -> bool {
        let timeline = &self.own.timeline;
        if !self.case.has("forgetful-log") {
            return false;
        }
        let next = timeline.requests(None).into_iter().find(|at| *at > copy);
        let period = copy..next.unwrap_or(Millis::MAX);
        let denials = timeline.times(|fact| *fact == Fact::Hidden);
        denials.iter().any(|at| period.contains(at))
            && !self
                .all
                .iter()
                .any(|other| self.is_earlier_control(other, copy))
    }

    fn is_earlier_control(self, other: &Outcome, copy: Millis) -> bool {
        let timeline = &self.own.timeline;
        let times = other.row.accepted_at.zip(timeline.first(&Fact::Submitting));
        times.is_some_and(|(accepted, submitted)| {
            timeline.running_time(accepted..submitted) > MARGIN
        }) && scope(other, Millis::MAX) == scope(self.own, copy)
            && other.timeline.first(&Fact::Undelivered).is_none()
    }
}

/// The provider and scope of the last copy up to a time.
fn scope(outcome: &Outcome, until: Millis) -> Option<(usize, bool)> {
    outcome.timeline.0.iter().rev().find_map(|(at, fact)| {
        let Fact::Request {
            provider,
            is_new_scope,
            sent: true,
            ..
        } = fact
        else {
            return None;
        };
        (*at <= until).then_some((*provider, *is_new_scope))
    })
}
