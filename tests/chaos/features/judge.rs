//! The guarantees, as pure functions of the journal and of what nuncio reports at the end.

use nuncio::domain::phase::Phase;

use super::case::{Case, GAP_TIMEOUT, PER_RECIPIENT};
use super::journal::{Fact, Millis, Timeline};
use super::workload::Message;

/// How long after an opt-out, a pause or the like a request may still start.
pub const GRACE: Millis = 3000;

/// One notification at the end of a round.
pub struct Outcome {
    pub message: Message,
    pub timeline: Timeline,
    /// `None` if the ledger has no row.
    pub phase: Option<Phase>,
    pub possible_duplicates: i32,
    pub is_on_stuck_list: bool,
}

impl Outcome {
    fn resends(&self) -> usize {
        self.timeline.times(|fact| *fact == Fact::Resending).len()
    }

    /// The copies beyond the first that are accounted for.
    fn allowed_duplicates(&self, case: &Case) -> usize {
        if case.has("at-most-once") {
            return self.resends();
        }
        let lost = self.timeline.0.iter().map(|(_, fact)| {
            if let Fact::LostCount(count) = fact {
                *count
            } else {
                0
            }
        });
        let counted = self.possible_duplicates + lost.sum::<i32>();
        self.resends() + usize::try_from(counted).expect("not negative")
    }
}

/// Judges one notification among all of its channel.
#[derive(Clone, Copy)]
pub struct Judge<'a> {
    pub case: &'a Case,
    pub all: &'a [Outcome],
    pub own: &'a Outcome,
}

impl<'a> Judge<'a> {
    pub fn violations(self) -> Vec<&'static str> {
        let Outcome {
            timeline,
            phase,
            message,
            ..
        } = self.own;
        let copies = timeline.copies();
        let is_early = |send_at| timeline.requests(None).iter().any(|at| *at < send_at);
        let is_late = |expiry| self.has_late_request(None, expiry, Millis::MAX);
        let checks = [
            (
                copies.len() > 1 + self.own.allowed_duplicates(self.case),
                "uncounted duplicate",
            ),
            (self.repeats_text(), "same text sent twice"),
            (self.exceeds_quota(), "over per_recipient"),
            (
                message.is_at_night && !timeline.requests(None).is_empty(),
                "request outside send_window",
            ),
            (
                message.is_outside_regions && !timeline.requests(None).is_empty()
                    || message.needs_fallback && !timeline.requests(Some(0)).is_empty(),
                "request outside regions",
            ),
            (self.is_out_of_order(), "sent after a newer message"),
            (
                message.send_at.is_some_and(is_early),
                "request before send_at",
            ),
            (
                message.expires_at.is_some_and(is_late),
                "request after expiry",
            ),
            (
                phase.is_some_and(Phase::certainly_not_sent) && !copies.is_empty(),
                "phase says not sent",
            ),
            (
                *phase == Some(Phase::Sent) && !self.has_arrived(),
                "phase says sent",
            ),
            (
                phase.is_some_and(|phase| timeline.first(&Fact::Reported(phase)).is_none()),
                "final phase not reported",
            ),
            (!self.has_valid_end(), "dropped without a rule"),
        ];
        let checks = checks.into_iter().chain(
            timeline
                .0
                .iter()
                .filter_map(|(at, fact)| self.check(*at, fact)),
        );
        let mut found: Vec<_> = checks
            .filter(|(is_violated, _)| *is_violated)
            .map(|(_, rule)| rule)
            .collect();
        found.sort_unstable();
        found.dedup();
        found
    }

    /// Whether the promise that a fact implies was broken. It holds until a restore loses it.
    fn check(self, at: Millis, fact: &Fact) -> Option<(bool, &'static str)> {
        let timeline = &self.own.timeline;
        let lost = timeline.lost_at(at);
        let requests = timeline.requests(None);
        Some(match fact {
            Fact::WrongContent => (true, "wrong content"),
            Fact::Reported(phase) => (
                phase.certainly_not_sent() && timeline.copies().iter().any(|copy| *copy < lost),
                "event or response says not sent",
            ),
            Fact::Stopped => (
                requests
                    .iter()
                    .any(|request| (at + 1..lost).contains(request)),
                "request after cancel",
            ),
            Fact::CampaignStopped => {
                // A cancel cannot find a message that a restore has lost.
                let is_known = timeline.first(&Fact::RowLost).is_none_or(|lost| lost > at);
                (
                    is_known && self.has_late_request(None, at, lost),
                    "request after bulk cancel",
                )
            }
            Fact::OptedOut => (
                self.has_late_request(None, at, lost),
                "request after opt-out",
            ),
            Fact::Paused { provider } => (
                self.has_late_request(*provider, at, timeline.pause_end(at)),
                "request during pause",
            ),
            Fact::Rescheduled { to } => {
                let is_in_time = timeline.running_time(at..self.own.message.send_at?) > GRACE;
                // It may have waited in the queue until after the backup.
                let restored = timeline.times(|fact| matches!(fact, Fact::Restored { .. }));
                let end = restored
                    .into_iter()
                    .filter(|restored| *restored > at)
                    .fold(*to, Millis::min);
                (
                    is_in_time && requests.iter().any(|request| *request < end),
                    "reschedule ignored",
                )
            }
            Fact::Submitting
            | Fact::Submitted
            | Fact::Request { .. }
            | Fact::MayEnd(_)
            | Fact::Resending
            | Fact::Resuming
            | Fact::Stalled { .. }
            | Fact::Restored { .. }
            | Fact::RowLost
            | Fact::LostCount(_) => return None,
        })
    }

    fn has_late_request(self, provider: Option<usize>, since: Millis, until: Millis) -> bool {
        let timeline = &self.own.timeline;
        let is_late = |at: Millis| at < until && timeline.running_time(since..at) > GRACE;
        timeline.requests(provider).into_iter().any(is_late)
    }

    fn stream(self) -> impl Iterator<Item = &'a Outcome> {
        self.all
            .iter()
            .filter(move |other| other.message.recipient == self.own.message.recipient)
    }

    fn newer(self) -> impl Iterator<Item = &'a Outcome> {
        self.stream()
            .filter(move |other| self.case.is_ordered() && other.message.seq > self.own.message.seq)
    }

    /// The message with the same text under another key, if the channel guards against that.
    fn twin(self) -> Option<&'a Outcome> {
        let own = &self.own.message;
        let twin = self
            .stream()
            .find(|other| other.message.text == own.text && other.message.seq != own.seq);
        twin.filter(|_| self.case.has("same-text"))
    }

    /// A log by recipient cannot tell apart two messages with the same text.
    fn has_arrived(self) -> bool {
        let own = &self.own.message;
        let counts = |other: &Message| {
            other.seq == own.seq || self.case.has("fuzzy-log") && other.text == own.text
        };
        self.stream()
            .any(|other| counts(&other.message) && !other.timeline.copies().is_empty())
    }

    fn repeats_text(self) -> bool {
        self.twin().is_some_and(|twin| {
            let [own, other] = [self.own, twin].map(|outcome| outcome.timeline.copies());
            let allowed =
                1 + self.own.allowed_duplicates(self.case) + twin.allowed_duplicates(self.case);
            !other.is_empty() && own.last() >= other.last() && own.len() + other.len() > allowed
        })
    }

    /// A restore resets the counter.
    fn exceeds_quota(self) -> bool {
        let restores = self
            .own
            .timeline
            .times(|fact| matches!(fact, Fact::Restored { .. }));
        let arrived = self
            .stream()
            .filter(|one| !one.timeline.copies().is_empty());
        self.case.has("per-recipient") && restores.is_empty() && arrived.count() > PER_RECIPIENT
    }

    /// Whether enough others to its recipient have passed the gate. One that is stopped later made no request.
    fn may_be_over_quota(self) -> bool {
        let others = self
            .stream()
            .filter(|other| other.message.seq != self.own.message.seq);
        let passed = others.filter(|other| {
            other.phase != Some(Phase::Suppressed)
                || !other.timeline.requests(None).is_empty()
                || other
                    .timeline
                    .first(&Fact::MayEnd(Phase::Suppressed))
                    .is_some()
        });
        self.case.has("per-recipient") && passed.count() >= PER_RECIPIENT
    }

    fn is_out_of_order(self) -> bool {
        let timeline = &self.own.timeline;
        let Some(own) = timeline.copies().pop() else {
            return false;
        };
        // A restore rewinds a strict stream, and at-least-once sends it again from there.
        let is_replayed = |newer: Millis| {
            self.case.has("strict")
                && self.case.has("at-least-once")
                && timeline.lost_at(newer) < own
        };
        let mut newer = self.newer().flat_map(|newer| newer.timeline.copies());
        newer.any(|newer| !is_replayed(newer) && timeline.running_time(newer..own) > GRACE)
    }

    fn has_valid_end(self) -> bool {
        // Two messages with the same text must not stop each other.
        let twin_counts = self.twin().is_some_and(|twin| {
            let is_stopped = twin.phase == Some(Phase::Unconfirmed)
                && Self { own: twin, ..self }.may_end_as(Phase::Unconfirmed);
            !twin.timeline.copies().is_empty() || twin.is_on_stuck_list || is_stopped
        });
        self.own.phase.is_some_and(|phase| {
            self.may_end_as(phase)
                || twin_counts && matches!(phase, Phase::Suppressed | Phase::Unconfirmed)
        })
    }

    fn may_end_as(self, phase: Phase) -> bool {
        let is_requested = self.own.timeline.first(&Fact::MayEnd(phase)).is_some();
        match phase {
            Phase::Sent => true,
            Phase::Parked => self.own.is_on_stuck_list,
            // The providers refuse nothing for good, and `max_sends` is out of reach.
            Phase::Queued | Phase::Sending | Phase::Failed => false,
            Phase::Expired => self.own.message.expires_at.is_some(),
            Phase::Superseded => self.may_be_superseded(),
            Phase::Suppressed => {
                is_requested || self.own.message.is_outside_regions || self.may_be_over_quota()
            }
            Phase::Cancelled => is_requested,
            Phase::Unconfirmed => {
                is_requested
                    || Phase::ALL
                        .into_iter()
                        .any(|phase| phase.certainly_not_sent() && self.may_end_as(phase))
            }
        }
    }

    /// With strict ordering, only a message that was missing or parked is skipped.
    fn may_be_superseded(self) -> bool {
        let Some(submitted) = self
            .newer()
            .filter_map(|newer| newer.timeline.first(&Fact::Submitting))
            .min()
        else {
            return false;
        };
        let timeline = &self.own.timeline;
        let was_in_time = timeline
            .first(&Fact::Submitted)
            .is_some_and(|at| timeline.running_time(at..submitted + GAP_TIMEOUT) > GRACE);
        let was_unavailable = !timeline
            .times(|fact| matches!(fact, Fact::RowLost | Fact::Reported(Phase::Parked)))
            .is_empty();
        !self.case.has("strict") || !was_in_time || was_unavailable
    }
}
