//! The guarantees, as pure functions of the journal and of what nuncio reports at the end.
//!
//! tests/chaos/README.md lists every exception with the documented behaviour behind it. Add none without both.

mod codes;
mod controls;
mod limits;
mod requests;
mod resend_waits;
mod resends;
mod stuck;

use nuncio::domain::phase::Phase;

use super::case::{Case, GAP_TIMEOUT};
use super::journal::{Fact, Millis};
use super::outcome::Outcome;
use super::workload::Message;

/// How long after an opt-out, a pause or the like a request may still start.
pub const GRACE: Millis = 3000;

/// Judges one notification among all of its channel.
#[derive(Clone, Copy)]
pub struct Judge<'a> {
    pub case: &'a Case,
    /// When the round started, in Unix time.
    pub start: Millis,
    pub all: &'a [Outcome],
    pub own: &'a Outcome,
}

impl<'a> Judge<'a> {
    pub fn violations(self) -> Vec<&'static str> {
        let Outcome {
            timeline,
            row,
            message,
            ..
        } = self.own;
        let phase = row.phase;
        if message.is_for_tomorrow() {
            let is_early = phase == Some(Phase::Sent) || !timeline.requests(None).is_empty();
            return Vec::from_iter(is_early.then_some("sent a day early"));
        }
        let copies = self.known_copies();
        let is_early = |send_at| timeline.requests(None).iter().any(|at| *at < send_at);
        let is_late = |expiry| self.has_late_request(None, expiry, Millis::MAX);
        let moves = self.moves_in_doubt();
        let absent_resends = self.counted_absent_resends();
        let checks = [
            (
                copies.len() > 1 + self.allowed_duplicates(),
                "uncounted duplicate",
            ),
            (
                moves.count > self.allowed_duplicates() + absent_resends,
                "uncounted move to another provider",
            ),
            (
                moves.reuses_key,
                "send key in doubt used at another provider",
            ),
            (self.has_wrong_resend_count(), "wrong number of resends"),
            (self.has_early_resend(), "resend before its time"),
            (
                self.has_forbidden_absent_resend(),
                "forbidden resend in doubt",
            ),
            (
                self.resends_replaced_message(),
                "resend on absence after a newer message",
            ),
            (self.lacks_record(), "copy without a record"),
            (
                self.has_false_record(),
                "record of an acceptance that did not happen",
            ),
            (
                self.has_forbidden_delivery_resend(),
                "forbidden delivery resend",
            ),
            (self.loses_failure(), "failure neither resent nor reported"),
            (self.ignores_rest(), "resend while the timer rests"),
            (self.repeats_text(), "same text sent twice"),
            (self.exceeds_quota(), "over per_recipient"),
            (self.exceeds_stream_limit(), "over per_stream"),
            (self.exceeds_budget(), "over budget"),
            (self.exceeds_rate(), "over the channel's rate"),
            (!row.traces.is_empty(), "erased, but still in the ledger"),
            (
                message.is_at_night && !timeline.requests(None).is_empty(),
                "request outside send_window",
            ),
            (
                message.is_outside_regions && !timeline.requests(None).is_empty()
                    || message.needs_fallback && !timeline.requests(Some(0)).is_empty(),
                "request outside regions",
            ),
            (self.is_stale_code(), "latest_only ignored"),
            (self.has_forbidden_diversion(), "forbidden diversion"),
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
                phase == Some(Phase::Sent) && !self.has_arrived(),
                "phase says sent",
            ),
            (
                !row.is_cancelled_ahead
                    && phase.is_some_and(|phase| timeline.first(&Fact::Reported(phase)).is_none()),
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
        // The operator may resend a row that has failed, unless it has the record of a cancel.
        let reopening = timeline.first_or_never(&Fact::Reopening);
        let is_restored = !timeline.restores().is_empty();
        Some(match fact {
            Fact::WrongContent => (true, "wrong content"),
            Fact::RefusalLogged => (
                self.ignores_logged_refusal(at),
                "request after a logged refusal",
            ),
            Fact::AwaitsEvidence => (self.misses_deadline(at), "resend.within ignored"),
            Fact::Reported(phase) => {
                let end = if matches!(phase, Phase::Failed | Phase::Suppressed) {
                    lost.min(reopening)
                } else {
                    lost
                };
                (
                    phase.certainly_not_sent()
                        && self.known_copies().iter().any(|copy| *copy < end),
                    "event or response says not sent",
                )
            }
            Fact::Discrepancy(kind) => {
                let may_lack_count = is_restored && kind == "uncounted_copies";
                (
                    self.case.has_complete_log() && !may_lack_count,
                    "false discrepancy",
                )
            }
            Fact::LogDistrusted => (
                self.case.has_honest_log(),
                "honest log reported as unreliable",
            ),
            Fact::Forgotten => (
                !self.own.row.is_erased && !is_restored && reopening == Millis::MAX,
                "not erased by forget",
            ),
            Fact::Stopped => (
                requests
                    .iter()
                    .any(|request| (at + 1..lost.min(reopening)).contains(request)),
                "request after cancel",
            ),
            Fact::CancelRecorded(phase) => (
                // A request for a row that has ended unsent needs a new claim, which gets no grace period.
                phase.certainly_not_sent()
                    && requests
                        .iter()
                        .any(|request| (at + 1..lost).contains(request))
                    || self.has_late_request(None, at, lost),
                "request after cancel",
            ),
            Fact::CancelUnrecorded => (true, "cancel not recorded"),
            Fact::CampaignStopped => {
                // A cancel cannot find a message that a restore has lost.
                let is_known = timeline.first(&Fact::RowLost).is_none_or(|lost| lost > at);
                (
                    is_known && self.has_late_request(None, at, lost.min(reopening)),
                    "request after bulk cancel",
                )
            }
            Fact::OptedOut => (
                self.has_late_request(None, at, lost.min(timeline.first_or_never(&Fact::OptingIn))),
                "request after opt-out",
            ),
            Fact::Paused { provider } => (
                self.has_late_request(*provider, at, timeline.pause_end(at)),
                "request during pause",
            ),
            Fact::Rescheduled { to } => {
                let stored = match timeline.first(&Fact::RescheduleStored) {
                    _ if !self.case.has("queue") && !self.case.has("outbox") => at,
                    Some(stored) => stored,
                    None if is_restored || self.own.row.is_erased => return None,
                    // It never reached the ledger.
                    None => at,
                };
                let is_in_time = stored < self.own.message.send_at?;
                // It may have waited in the queue until after the backup.
                let end = timeline
                    .restores()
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
            | Fact::Stored
            | Fact::RescheduleStored
            | Fact::Request { .. }
            | Fact::LeftInDoubt
            | Fact::ApiDown
            | Fact::ApiReturning
            | Fact::TimeSkipped
            | Fact::AccountLimit
            | Fact::MayEnd(_)
            | Fact::Undelivered
            | Fact::FailureStored
            | Fact::AccountBlamed
            | Fact::AccountRecovered
            | Fact::Probing
            | Fact::SpareRecovered
            | Fact::TimerResting
            | Fact::ReceiptsResuming
            | Fact::ReportedUndelivered
            | Fact::Concluded
            | Fact::Hidden
            | Fact::OptingIn
            | Fact::OptedIn
            | Fact::Forgetting
            | Fact::OtherForgotten { .. }
            | Fact::Resending
            | Fact::Reopening
            | Fact::Reopened
            | Fact::BudgetRaised
            | Fact::Resuming
            | Fact::Stalled { .. }
            | Fact::SlowStatement { .. }
            | Fact::Restored { .. }
            | Fact::RowLost
            | Fact::LostCount(_) => return None,
        })
    }

    /// The copies that nuncio must account for: not one that was undelivered and resent, that was sent by a resend which
    /// a restore has lost, or that a log has hidden in a way that nothing could reveal.
    fn known_copies(self) -> Vec<Millis> {
        let timeline = &self.own.timeline;
        let reopening = timeline.first_or_never(&Fact::Reopening);
        let reopened = timeline.times(|fact| *fact == Fact::Reopened).into_iter();
        let lost = reopened
            .map(|at| timeline.lost_at(at))
            .min()
            .filter(|at| *at != Millis::MAX);
        // Only a first request is undelivered.
        let is_replaced = timeline.first(&Fact::Undelivered).is_some() && reopening != Millis::MAX;
        let copies = timeline.copies().into_iter().skip(is_replaced.into());
        copies
            .filter(|copy| !lost.is_some_and(|lost| (reopening..lost).contains(copy)))
            .filter(|copy| !self.is_undetectable(*copy))
            .collect()
    }

    /// The copies beyond the first that are accounted for.
    fn allowed_duplicates(self) -> usize {
        let resends = self
            .own
            .timeline
            .times(|fact| *fact == Fact::Resending)
            .len();
        if self.case.has("at-least-once") {
            resends + self.counted_duplicates()
        } else if self.case.has("forgetful-log") {
            // Only this log can lack a record while it shows later ones.
            resends + self.counted_absent_resends()
        } else {
            resends
        }
    }

    /// Its possible duplicates, with those that a restore has lost.
    fn counted_duplicates(self) -> usize {
        let Outcome { timeline, row, .. } = self.own;
        let lost = timeline.0.iter().map(|(_, fact)| {
            if let Fact::LostCount(count) = fact {
                *count
            } else {
                0
            }
        });
        let counted = row.possible_duplicates + lost.sum::<i32>();
        usize::try_from(counted).expect("not negative")
    }

    fn has_late_request(self, provider: Option<usize>, since: Millis, until: Millis) -> bool {
        let timeline = &self.own.timeline;
        let is_late = |at: Millis| at < until && self.is_past_grace(since, at);
        timeline.requests(provider).into_iter().any(is_late)
    }

    /// Whether a request at `request` must have known what the ledger stored at `stored`. The gate uses the result of a
    /// statement however slow it was, so the grace period starts when those that were already running have ended.
    fn is_past_grace(self, stored: Millis, request: Millis) -> bool {
        let timeline = &self.own.timeline;
        let running = timeline
            .times(|fact| matches!(fact, Fact::SlowStatement { since } if *since <= stored));
        let known = running.into_iter().fold(stored, Millis::max);
        timeline.running_time(known..request) > GRACE
    }

    fn stream(self) -> impl Iterator<Item = &'a Outcome> {
        self.all.iter().filter(move |other| {
            other.message.recipient == self.own.message.recipient
                && !other.message.is_for_tomorrow()
        })
    }

    fn newer(self) -> impl Iterator<Item = &'a Outcome> {
        let is_ordered = self.case.is_ordered() && !self.own.message.is_unordered;
        self.stream()
            .filter(move |other| is_ordered && other.message.seq > self.own.message.seq)
    }

    /// The message with the same text under another key, if the channel guards against that.
    fn twin(self) -> Option<&'a Outcome> {
        let own = &self.own.message;
        let twin = self
            .stream()
            .find(|other| other.message.text == own.text && other.message.seq != own.seq);
        twin.filter(|_| self.case.has("same-text"))
    }

    /// A log by recipient cannot tell apart two messages with the same text. An undelivered copy says nothing about its
    /// resend, unless a restore has lost that.
    fn has_arrived(self) -> bool {
        let own = &self.own.message;
        let counts = |other: &Message| {
            other.seq == own.seq || self.case.has("fuzzy-log") && other.text == own.text
        };
        let timeline = &self.own.timeline;
        let reopening = timeline.first_or_never(&Fact::Reopening);
        // Only the first request can be undelivered. It is the resend itself if the message had been suppressed.
        let requests = timeline.requests(None);
        let is_resent = timeline.first(&Fact::Undelivered).is_some()
            && timeline.restores().is_empty()
            && requests.first().is_some_and(|at| *at <= reopening)
            && requests.iter().any(|at| *at > reopening);
        let copies = self.stream().filter(|other| counts(&other.message));
        copies
            .map(|other| other.timeline.copies().len())
            .sum::<usize>()
            > is_resent.into()
    }

    fn repeats_text(self) -> bool {
        self.twin().is_some_and(|twin| {
            let twin = Self { own: twin, ..self };
            let [own, other] = [self, twin].map(Self::known_copies);
            // A repeat may follow a failed delivery.
            let has_failed = twin.own.timeline.first(&Fact::Undelivered).is_some();
            let allowed =
                1 + self.allowed_duplicates() + twin.allowed_duplicates() + usize::from(has_failed);
            !other.is_empty() && own.last() >= other.last() && own.len() + other.len() > allowed
        })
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
        newer.any(|newer| !is_replayed(newer) && self.is_past_grace(newer, own))
    }

    fn has_valid_end(self) -> bool {
        // Two messages with the same text must not stop each other.
        let twin_counts = self.twin().is_some_and(|twin| {
            let is_closed = twin.row.phase == Some(Phase::Unconfirmed)
                && Self { own: twin, ..self }.may_end_as(Phase::Unconfirmed);
            let stays_in_doubt = twin.row.is_on_stuck_list || is_closed;
            !twin.timeline.copies().is_empty() || stays_in_doubt && self.case.has("at-most-once")
        });
        self.own.row.phase.is_some_and(|phase| {
            self.may_end_as(phase)
                || twin_counts && matches!(phase, Phase::Suppressed | Phase::Unconfirmed)
        })
    }

    fn may_end_as(self, phase: Phase) -> bool {
        let is_requested = self.own.timeline.first(&Fact::MayEnd(phase)).is_some();
        match phase {
            Phase::Sent => true,
            Phase::Parked => self.own.row.is_on_stuck_list,
            Phase::Queued | Phase::Sending => false,
            Phase::Expired => self.own.message.expires_at.is_some(),
            Phase::Superseded => self.may_be_superseded() || self.may_have_newer_code(),
            Phase::Suppressed => {
                is_requested && !self.has_opted_in()
                    || self.own.message.is_outside_regions
                    || self.may_be_over_quota()
            }
            // `max_sends` is out of reach.
            Phase::Cancelled | Phase::Failed => is_requested,
            Phase::Unconfirmed => {
                is_requested
                    || Phase::ALL
                        .into_iter()
                        .any(|phase| phase.certainly_not_sent() && self.may_end_as(phase))
            }
        }
    }

    /// Whether it was first submitted after its recipient had opted in again.
    fn has_opted_in(self) -> bool {
        let timeline = &self.own.timeline;
        timeline.first(&Fact::OptedIn).is_some_and(|at| {
            timeline.first(&Fact::Submitting) > Some(at) && timeline.lost_at(at) == Millis::MAX
        })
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
        let was_in_time = timeline.first_or_never(&Fact::Stored) < submitted + GAP_TIMEOUT;
        let was_unavailable = !timeline
            .times(|fact| matches!(fact, Fact::RowLost | Fact::Reported(Phase::Parked)))
            .is_empty();
        !self.case.has("strict") || !was_in_time || was_unavailable
    }
}
