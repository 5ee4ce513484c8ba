//! The guarantees of `per_recipient`, `per_stream`, `budget` and a channel's `rate`.

use nuncio::domain::phase::Phase;

use super::Judge;
use crate::features::case::{CHANNEL_RATE, PER_RECIPIENT, STREAM_PERIOD};
use crate::features::journal::{Fact, Millis};
use crate::features::outcome::Outcome;

impl Judge<'_> {
    /// A restore resets the counter. With `latest_only`, doubt and failed deliveries count towards twice the limit, which
    /// no recipient reaches.
    pub(super) fn exceeds_quota(self) -> bool {
        let arrived = self
            .stream()
            .filter(|own| !Self { own, ..self }.known_copies().is_empty())
            .filter(|one| {
                let has_failed =
                    one.row.was_in_doubt || one.timeline.first(&Fact::Undelivered).is_some();
                !(has_failed && self.case.has("login-codes"))
            });
        self.case.has("per-recipient")
            && self.own.timeline.restores().is_empty()
            && arrived.count() > PER_RECIPIENT
    }

    /// Whether its recipient had got more of the stream, with this message, than all periods since the first submission
    /// allow. A resend in doubt is exempt, and a restore or a skip of time resets the counter.
    pub(super) fn exceeds_stream_limit(self) -> bool {
        let first_copy = |one: &Outcome| {
            let copies = one.timeline.copies();
            copies.first().copied().filter(|_| !one.row.was_in_doubt)
        };
        let timeline = &self.own.timeline;
        let Some(at) = first_copy(self.own).filter(|_| self.case.has("per-stream")) else {
            return false;
        };
        let start = self
            .stream()
            .filter_map(|one| one.timeline.first(&Fact::Submitting))
            .min();
        let sent = self
            .stream()
            .filter_map(first_copy)
            .filter(|other| *other <= at);
        timeline.restores().is_empty()
            && at < timeline.first_or_never(&Fact::TimeSkipped)
            && sent.count() as i64 > 1 + (at - start.unwrap_or(0)) / STREAM_PERIOD
    }

    /// Whether enough others to its recipient had been sent, or may have been, when it was reported as suppressed.
    pub(super) fn may_be_over_quota(self) -> bool {
        let reported = self
            .own
            .timeline
            .times(|fact| *fact == Fact::Reported(Phase::Suppressed))
            .pop();
        let is_earlier = |copy: &Millis| reported.is_none_or(|reported| *copy <= reported);
        let others = self
            .stream()
            .filter(|other| other.message.seq != self.own.message.seq);
        let counted = others.filter(|other| {
            other.row.was_in_doubt || other.timeline.copies().iter().any(is_earlier)
        });
        self.case.has("per-recipient") && counted.count() >= PER_RECIPIENT
    }

    /// Whether the channel had made more requests, with one of its own, than its rate allows since the first submission.
    /// Shorter spans cannot be judged, because a stall bunches requests.
    pub(super) fn exceeds_rate(self) -> bool {
        /// Covers the first turn, and those that a crash or restore of the database gives out again.
        const ALLOWANCE: Millis = 1500;
        let timeline = &self.own.timeline;
        if !self.case.has("channel-rate") {
            return false;
        }
        let is_request = |fact: &Fact| matches!(fact, Fact::Request { .. });
        let timelines = || self.all.iter().map(|one| &one.timeline);
        let start = timelines()
            .filter_map(|it| it.first(&Fact::Submitting))
            .min();
        let requests = Vec::from_iter(timelines().flat_map(|it| it.times(is_request)));
        timeline.times(is_request).into_iter().any(|at| {
            let allowed = (at - start.unwrap_or(0) + ALLOWANCE) * CHANNEL_RATE / 1000;
            requests.iter().filter(|other| **other <= at).count() as i64 > allowed
        })
    }

    /// Whether the channel had sent more, with one of its copies, than all periods so far allow. Single periods cannot be
    /// judged, because a copy may come long after its charge. A restore resets the counter.
    pub(super) fn exceeds_budget(self) -> bool {
        let Some((limit, period)) = self.case.budget() else {
            return false;
        };
        let timeline = &self.own.timeline;
        let copies: Vec<_> = self
            .all
            .iter()
            .flat_map(|one| {
                let refunded = one.timeline.times(|fact| *fact == Fact::AccountBlamed);
                one.timeline.copies().into_iter().skip(refunded.len())
            })
            .collect();
        let raised = timeline
            .first(&Fact::BudgetRaised)
            .filter(|_| self.case.has("daily-budget"));
        timeline.copies().into_iter().any(|at| {
            let periods = (self.start + at) / period - self.start / period + 1;
            let resets = timeline
                .restores()
                .into_iter()
                .filter(|restored| *restored <= at);
            let allowed =
                limit * (usize::try_from(periods).expect("not negative") + resets.count());
            raised.is_none_or(|raised| at < raised)
                && copies.iter().filter(|copy| **copy <= at).count() > allowed
        })
    }
}
