//! When nuncio cannot know that a log hides a record: there is no control that would reveal it.

use super::Judge;
use crate::features::journal::{Fact, Millis};
use crate::features::outcome::Outcome;

/// How far the ledger's time of an event may be from the provider's, not counting stalls.
const MARGIN: Millis = 700;

impl Judge<'_> {
    /// Whether the log denied this copy, and had no control against it when it did so for the last time before the next
    /// request. A later control exposes all but a forgetful log.
    pub(super) fn is_undetectable(self, copy: Millis) -> bool {
        let timeline = &self.own.timeline;
        if timeline.restores().is_empty() && !self.case.has("forgetful-log") {
            return false;
        }
        let next = timeline.requests(None).into_iter().find(|at| *at > copy);
        let period = copy..next.unwrap_or(Millis::MAX);
        let mut denials = timeline.times(|fact| *fact == Fact::Hidden).into_iter();
        let denial = denials.rfind(|at| period.contains(at));
        denial.is_some_and(|denial| {
            !self
                .all
                .iter()
                .any(|other| self.is_control(other, copy, denial))
        })
    }

    /// A late or stalled log still shows earlier messages, and a forgetful one later messages. A blind one shows neither.
    fn is_control(self, other: &Outcome, copy: Millis, denial: Millis) -> bool {
        let timeline = &self.own.timeline;
        let Some(accepted) = &other.row.accepted else {
            return false;
        };
        let precedes = |first, second| timeline.running_time(first..second) > MARGIN;
        let is_before = timeline
            .first(&Fact::Submitting)
            .is_some_and(|at| precedes(accepted.end, at));
        let is_after = precedes(copy, accepted.start) && precedes(accepted.end, denial);
        scope(other, Millis::MAX) == scope(self.own, copy)
            && other.timeline.first(&Fact::Undelivered).is_none()
            && (is_before && (self.case.has("blind-log") || self.case.has("forgetful-log"))
                || is_after && !self.case.has("forgetful-log"))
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
