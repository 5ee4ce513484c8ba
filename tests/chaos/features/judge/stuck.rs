//! What follows a request in doubt: the list of resend times, logged refusals, and `resend_absent`.

use std::ops::Range;

use nuncio::domain::phase::Phase;

use super::Judge;
use crate::features::case::{LISTED_RESENDS, RESEND_FIRST, RESEND_WITHIN};
use crate::features::journal::{Fact, Millis};

impl Judge<'_> {
    /// Whether it had more resends than the list and `resend_absent` allow, or was parked before the end of the list.
    pub(super) fn has_wrong_resend_count(self) -> bool {
        let row = &self.own.row;
        let max = LISTED_RESENDS + i32::from(self.case.has("resend-absent"));
        let is_parked_early =
            row.phase == Some(Phase::Parked) && row.possible_duplicates < LISTED_RESENDS;
        let is_uncounted = self.own.timeline.restores().is_empty()
            && self.doubt_periods().len() > row.possible_duplicates.unsigned_abs() as usize;
        self.case.has("resend-times")
            && (row.possible_duplicates > max || is_parked_early || is_uncounted)
    }

    /// Whether a resend after the first came sooner than its minimum pause allows, or one of the last two during a known outage.
    pub(super) fn has_early_resend(self) -> bool {
        let timeline = &self.own.timeline;
        if !self.case.has("resend-times") || !timeline.restores().is_empty() {
            return false;
        }
        let outage =
            timeline.first_or_never(&Fact::ApiDown)..timeline.first_or_never(&Fact::ApiReturning);
        (1..)
            .zip(self.doubt_periods())
            .skip(1)
            .any(|(number, period)| {
                let is_held = number > LISTED_RESENDS - 2;
                let min_pause = if number == 2 && self.starts_list_without_evidence() {
                    RESEND_FIRST
                } else {
                    RESEND_WITHIN
                };
                is_held && outage.contains(&period.start) && outage.contains(&period.end)
                    || period.end - period.start < min_pause && !self.skips_time(period)
            })
    }

    /// Whether its second resend is the first of the list, and has no lookup or receipt to wait for. The resend of
    /// `resend_absent` has no position in the list. If a worker died between a claim and its request, the journal lacks
    /// that request, and this can apply to the list's second resend instead.
    fn starts_list_without_evidence(self) -> bool {
        let evidence = ["log", "replay+log", "fuzzy-log", "receipts"];
        self.own.row.was_first_resent_on_absence && !evidence.iter().any(|it| self.case.has(it))
    }

    /// Whether a request followed a refusal that only the log shows.
    pub(super) fn ignores_logged_refusal(self, at: Millis) -> bool {
        let timeline = &self.own.timeline;
        let Some(next) = timeline
            .requests(None)
            .into_iter()
            .find(|request| *request > at)
        else {
            return false;
        };
        // A skip backdates the request, and so takes the record out of a search by time.
        let is_out_of_range = self.case.has("fuzzy-log") && self.skips_time(at..next);
        timeline.restores().is_empty() && self.operator_resends() == 0 && !is_out_of_range
    }

    /// Under at-most-once, unproved doubt is followed only by an operator's resend, or by one counted resend on absence.
    pub(super) fn has_forbidden_absent_resend(self) -> bool {
        let restores = self.own.timeline.restores();
        let follows_restore = self.doubt_periods().iter().any(|period| {
            restores
                .iter()
                .any(|at| period.contains(at) && self.is_past_grace(*at, period.end))
        });
        let allowed = if follows_restore && self.operator_resends() == 0 {
            0
        } else {
            self.counted_absent_resends()
        };
        self.absent_resends() > allowed
    }

    /// Whether a resend on absence followed a newer message to its recipient.
    pub(super) fn resends_replaced_message(self) -> bool {
        let timeline = &self.own.timeline;
        self.absent_resends() > 0
            && self.operator_resends() == 0
            && self.replaced_at().is_some_and(|at| {
                self.doubt_periods().iter().any(|period| {
                    period.end < timeline.lost_at(0) && self.is_past_grace(at, period.end)
                })
            })
    }

    /// When a newer message to its recipient was first reported as sent or parked, if it also ended so.
    pub fn replaced_at(self) -> Option<Millis> {
        let stored = self.own.timeline.first(&Fact::Stored)?;
        let counts = |phase: Phase| matches!(phase, Phase::Sent | Phase::Parked);
        self.stream()
            .filter(|other| {
                other.message.occurred_at > self.own.message.occurred_at
                    && other.timeline.first(&Fact::Submitting) > Some(stored)
                    && other.row.phase.is_some_and(counts)
                    && other.timeline.first(&Fact::Undelivered).is_none()
                    && !other.row.is_erased
            })
            .flat_map(|other| {
                other
                    .timeline
                    .times(|fact| matches!(fact, Fact::Reported(phase) if counts(*phase)))
            })
            .min()
            // A skip backdates the rows in doubt, which can make the newer message the older one.
            .filter(|at| !self.skips_time(0..*at))
    }

    /// The resends under at-most-once that neither a replay, a log by reference nor an operator explains.
    pub fn absent_resends(self) -> usize {
        let other_reasons = ["at-least-once", "replay", "log", "replay+log", "receipts"];
        if other_reasons.iter().any(|level| self.case.has(level)) {
            return 0;
        }
        self.doubt_periods()
            .len()
            .saturating_sub(self.operator_resends())
    }

    /// The resends on absence that at-most-once may have made.
    pub(super) fn counted_absent_resends(self) -> usize {
        if self.case.has("at-most-once") && self.case.has("resend-absent") {
            self.counted_duplicates().min(1)
        } else {
            0
        }
    }

    fn operator_resends(self) -> usize {
        self.own
            .timeline
            .times(|fact| matches!(fact, Fact::Resending | Fact::Reopening))
            .len()
    }

    /// From each request that was left in doubt to the next request, if there was one.
    fn doubt_periods(self) -> Vec<Range<Millis>> {
        let (mut periods, mut since) = (Vec::new(), None);
        for (at, fact) in &self.own.timeline.0 {
            if *fact == Fact::LeftInDoubt {
                since = Some(*at);
            } else if matches!(fact, Fact::Request { .. }) {
                periods.extend(since.take().map(|since| since..*at));
            }
        }
        periods
    }

    fn skips_time(self, period: Range<Millis>) -> bool {
        let skips = self.own.timeline.times(|fact| *fact == Fact::TimeSkipped);
        skips.iter().any(|at| period.contains(at))
    }
}
