//! The guarantees of a channel's `latest_only`.

use nuncio::domain::phase::Phase;

use super::Judge;
use crate::features::journal::{Fact, Millis};
use crate::features::outcome::Outcome;
use crate::features::workload::OVERTAKE_MARGIN;

impl<'a> Judge<'a> {
    pub(super) fn may_have_newer_code(self) -> bool {
        self.case.has("login-codes")
            && self
                .other_codes()
                .any(|other| !self.has_fixed_timestamps() || self.is_newer_code(other))
    }

    /// Whether a request started long after the ledger had a newer message that overtakes it.
    pub(super) fn is_stale_code(self) -> bool {
        let timeline = &self.own.timeline;
        if !self.case.has("login-codes") || !self.has_fixed_timestamps() {
            return false;
        }
        self.other_codes()
            .filter(|other| self.is_newer_code(other) && self.is_always_overtaken_by(other))
            .filter_map(|newer| Some((newer.timeline.first(&Fact::Stored)?, newer.message.send_at)))
            .any(|(stored, send_at)| {
                let since = stored.max(send_at.unwrap_or(stored));
                self.has_late_request(None, since, timeline.lost_at(stored))
            })
    }

    /// A diversion needs an earlier request that may have failed, no category, and no refusal that nuncio knew of.
    pub(super) fn has_forbidden_diversion(self) -> bool {
        let submitted = self.own.timeline.first_or_never(&Fact::Submitting);
        let has_request =
            |other: &Outcome| other.row.was_in_doubt || !other.timeline.requests(None).is_empty();
        let was_refused = |other: &Outcome| {
            let timeline = &other.timeline;
            let failed = timeline.first_or_never(&Fact::Reported(Phase::Failed));
            failed < submitted
                && other.row.phase == Some(Phase::Failed)
                && other.row.requests.is_some()
                && timeline.lost_at(failed) == Millis::MAX
                && timeline.first(&Fact::Reopening).is_none()
        };
        self.own.row.is_diverted
            && (self.case.has("category-opt-out")
                || !self.other_codes().any(has_request)
                || self.other_codes().any(was_refused))
    }

    /// An email from SMTP has none, and a reschedule that arrives first brings its own.
    fn has_fixed_timestamps(self) -> bool {
        !self.case.has("smtp") && !self.case.has("reschedule")
    }

    fn other_codes(self) -> impl Iterator<Item = &'a Outcome> {
        self.stream()
            .filter(move |other| other.message.seq != self.own.message.seq)
    }

    /// Whether the newer one was never forgotten, suppressed as a repeat, or cancelled while it was scheduled.
    fn is_always_overtaken_by(self, newer: &'a Outcome) -> bool {
        let is_repeat = Self { own: newer, ..self }.twin().is_some();
        // A key that is cancelled ahead has no recipient, and a restore may have lost its marker.
        let may_be_cancelled_early = newer.message.send_at.is_some()
            || newer.row.is_cancelled_ahead
            || !newer.timeline.restores().is_empty();
        let is_void = |phase| {
            phase == Phase::Suppressed && is_repeat
                || phase == Phase::Cancelled && may_be_cancelled_early
        };
        // A restore may undo a suppression that was not reported yet.
        let may_hide_end = is_repeat && !newer.timeline.restores().is_empty();
        let ends = newer.timeline.times(
            |fact| matches!(fact, Fact::Reported(phase) | Fact::MayEnd(phase) if is_void(*phase)),
        );
        let waits_for_own = is_repeat
            && newer.message.text == self.own.message.text
            && self.case.has("at-most-once");
        newer.row.requests.is_some()
            && ends.is_empty()
            && !newer.row.phase.is_some_and(is_void)
            && !waits_for_own
            && !may_hide_end
    }

    fn is_newer_code(self, other: &Outcome) -> bool {
        other.message.occurred_at >= self.own.message.occurred_at + OVERTAKE_MARGIN
    }
}
