//! Model inputs: a channel's loss rates and its provider's capabilities.

use std::time::Duration;

use serde::Serialize;

use super::probability::Probability;
use nuncio_domain::evidence::capability::{Dedupe, Lookup};
use nuncio_domain::evidence::controls::AbsenceTrust;
use nuncio_domain::evidence::notation::as_text;
use nuncio_domain::policy::Policy;
use nuncio_domain::send::resends::Resends;

/// A channel as far as the numbers need it: everything except its policy.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Situation {
    /// What the provider does with a second request under the same key.
    pub dedupe: Dedupe,
    /// How its log can be searched.
    pub lookup: Lookup,
    /// `p_m`: share of requests lost after they may have left, 0 to 1. Ends in doubt, no effect.
    /// Failures that certainly sent nothing are not in here: both policies retry those for nothing.
    pub request_loss: Probability,
    /// `p_a`: share of accepted requests whose response is lost, 0 to 1. Ends in doubt, has effect.
    pub answer_loss: Probability,
    /// Share of attempts during which the worker dies, 0 to 1.
    pub crash: Probability,
    /// Share of those crashes that happen after the request was sent, 0 to 1.
    pub crash_after_send: Probability,
    /// Share of accepted messages that are still missing from the log once it should have
    /// settled, 0 to 1. Only ever hides the newest attempt.
    pub late_log: Probability,
    /// Share of messages whose recipient got a message from another sender on the same account at
    /// about the same time, 0 to 1. Misleads a fuzzy lookup, and nothing else.
    pub foreign_match: Probability,
    /// Attempts a message may have, replays included. 1 or more; 0 counts as 1.
    pub tries: u32,
    /// At-least-once: how often a message may be sent again in doubt, within the attempts.
    pub max_possible_duplicates: u32,
    /// How long after an attempt the resolver acts on it; doubles with every further replay.
    #[serde(serialize_with = "as_text")]
    pub act_after: Duration,
    /// How much of the window must be left for a replay: the request timeout or more.
    #[serde(serialize_with = "as_text")]
    pub margin: Duration,
    /// Whether a search of the log that finds nothing proves that nothing was sent.
    #[serde(skip)]
    pub trust_absence: AbsenceTrust,
    /// The provider's `resend_absent`.
    #[serde(skip)]
    pub resends_absent: bool,
    /// No later message shows that the log has caught up.
    #[serde(skip)]
    pub is_quiet: bool,
    /// The channel's `resend.within`.
    #[serde(skip)]
    pub resend_within: Option<Duration>,
    /// The channel's `resend.after_error`.
    #[serde(skip)]
    pub resend_after_error: Option<Duration>,
    /// The resends of the channel, if it lists their times and no option changes them.
    #[serde(skip)]
    pub listed_resends: Option<Resends>,
    /// The lifetime of a message.
    #[serde(skip)]
    pub expires_after: Option<Duration>,
}

impl Situation {
    /// The fault model of the sandbox and the demo: requests and responses get lost, nothing else
    /// goes wrong. 8 tries, each of which may be a possible duplicate, resolver after 60 s, margin 10 s.
    #[must_use]
    pub const fn new(
        dedupe: Dedupe,
        lookup: Lookup,
        request_loss: Probability,
        answer_loss: Probability,
    ) -> Self {
        Self {
            dedupe,
            lookup,
            request_loss,
            answer_loss,
            crash: Probability::ZERO,
            crash_after_send: Probability::clamped(0.5),
            late_log: Probability::ZERO,
            foreign_match: Probability::ZERO,
            tries: 8,
            max_possible_duplicates: u32::MAX,
            act_after: Duration::from_mins(1),
            margin: Duration::from_secs(10),
            trust_absence: AbsenceTrust::Checked,
            resends_absent: false,
            is_quiet: false,
            resend_within: None,
            resend_after_error: None,
            listed_resends: None,
            expires_after: None,
        }
    }

    /// Probability that an attempt never reaches the provider, for whatever reason.
    #[must_use]
    pub const fn request_lost(&self) -> Probability {
        self.crash
            .and(self.crash_after_send.not())
            .or(self.request_loss)
    }

    /// Probability that the response is lost, given that the attempt reached the provider.
    #[must_use]
    pub fn response_lost(&self) -> Probability {
        let died_after = self.crash.and(self.crash_after_send).get();
        let died_before = self.crash.and(self.crash_after_send.not());
        Probability::clamped(died_after / died_before.not().get()).or(self.answer_loss)
    }

    /// The worst-case number of copies of one message. A log that misses a send can make both policies resend every
    /// time.
    #[must_use]
    pub fn max_copies(&self, policy: Policy) -> u32 {
        let tries = self.tries.max(1);
        let log_misleads = self.late_log != Probability::ZERO && self.lookup.proves_absence();
        match policy {
            _ if log_misleads => tries,
            Policy::AtMostOnce if self.resends_absent && self.late_log != Probability::ZERO => {
                tries.min(2)
            }
            Policy::AtMostOnce => 1,
            Policy::AtLeastOnce => {
                let extra = u32::from(self.resends_absent && self.resends().is_absent_extra);
                self.max_resends().saturating_add(1 + extra).min(tries)
            }
        }
    }

    /// Includes the quick resend.
    pub(super) fn max_resends(&self) -> u32 {
        self.max_possible_duplicates
            .saturating_add(self.resend_after_error.is_some().into())
    }

    /// How long at-least-once waits for evidence before its first resend.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.resends().deadline(self.expires_after)
    }

    /// The resend settings without the quick resend, which no timeout gets.
    pub(super) fn resends(&self) -> Resends {
        let listed = self
            .listed_resends
            .filter(|it| it.max == self.max_possible_duplicates);
        Resends {
            max: self.max_possible_duplicates,
            within: self.resend_within,
            after_error: None,
            ..listed.unwrap_or(Resends::DEFAULT)
        }
    }

    /// How long after an attempt the resolver acts on it, when the request was repeated so often before.
    pub(super) fn pause(&self, replays: u32) -> Duration {
        self.act_after.saturating_mul(2_u32.saturating_pow(replays))
    }

    /// How old the key is then: the sum of these pauses.
    pub(super) fn key_age(&self, replays: u32) -> Duration {
        self.pause(replays + 1).saturating_sub(self.act_after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_counts_as_a_lost_request_or_a_lost_response() {
        let [crash, lost, response_lost] = [0.1, 0.1, 0.2].map(Probability::clamped);
        let always_crashing = Situation {
            crash,
            ..Situation::new(Dedupe::None, Lookup::None, lost, response_lost)
        };
        let (lost, response_lost) = (
            always_crashing.request_lost().get(),
            always_crashing.response_lost().get(),
        );
        assert!((lost - (1.0 - 0.95 * 0.9)).abs() < 1e-12);
        assert!((response_lost - (1.0 - (0.90 / 0.95) * 0.8)).abs() < 1e-12);
    }
}
