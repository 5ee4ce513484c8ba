//! What will end a notification's doubt: nuncio by itself, or an operator. This only predicts, and decides nothing.

use std::time::Duration;

use chrono::{DateTime, Utc};

use super::absence_hold::{HoldReason, RETRY_PERIOD};
use crate::send::outcome::Doubt;

/// What ends a doubt. Among several notifications, the outlook that sorts first is the next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outlook {
    /// This configuration lacks its channel, so nothing can be predicted.
    UnknownChannel,
    /// It may have been sent in a gap of the ledger, and the listings of its channel's providers cannot prove its absence.
    Restored,
    /// The response needs a rule.
    Unclassified,
    /// Its recipient has a newer message. This precedes the log, from which an operator would resend it.
    Replaced,
    /// An operator can decide from the log now.
    SettledLog,
    /// The log has settled, but no later message can show that it is current.
    UnprovenLog {
        is_automatic: bool,
    },
    /// No listing can decide.
    Export,
    /// It must not be resent, so an operator can only close it or mark it as sent.
    NotResendable,
    /// An operator can decide from the log at this time.
    UnsettledLog(DateTime<Utc>),
    /// One of the following would apply if a resolver were running.
    NoResolver,
    Paused,
    /// The policy's resend waits for the provider's API, at most until this time.
    HeldResend(Option<DateTime<Utc>>),
    /// The policy resends it by this time.
    Resend(DateTime<Utc>),
    /// `resend_absent` waits for its sender's queue at the provider.
    SenderQueue,
    /// `resend_absent` waits for the send window, which opens at this time.
    ClosedWindow(DateTime<Utc>),
    /// `resend_absent` decides at this time, if a later message has been accepted by then.
    AutomaticLog {
        at: DateTime<Utc>,
        has_later_acceptance: bool,
    },
    /// The resolver looks for evidence again at this time.
    Check(DateTime<Utc>),
}

/// What is known about a notification in doubt.
#[derive(Clone, Copy, Debug, Default)]
pub struct DoubtState {
    pub now: DateTime<Utc>,
    pub cause: Option<Doubt>,
    /// The resolver's next check. `None` if it is parked.
    pub check_at: Option<DateTime<Utc>>,
    pub is_channel_unknown: bool,
    pub is_in_gap: bool,
    /// It has expired, was cancelled or was overtaken, or its content is erased.
    pub is_outdated: bool,
    /// A replay, a lookup by reference or the policy may settle it even if it was not sent.
    pub is_resolvable: bool,
    /// Its channel or its provider is paused.
    pub is_paused: bool,
    pub has_resolver: bool,
    /// `None` if no listing can prove its absence. In a gap, this and the later acceptance are about all providers.
    pub log_settles_at: Option<DateTime<Utc>>,
    /// From when `resend_absent` decides, if it applies.
    pub automatic_at: Option<DateTime<Utc>>,
    /// Why `resend_absent` did not resend it at its last check.
    pub hold: Option<HoldReason>,
    /// The end of that hold's wait, and of the [`RETRY_PERIOD`] after it.
    pub waits_until: Option<DateTime<Utc>>,
    /// The provider has accepted a later request, with which its log can be tested.
    pub has_later_acceptance: bool,
    /// The deadline of the policy's next resend.
    pub resend_at: Option<DateTime<Utc>>,
    pub is_resend_held: bool,
}

impl Outlook {
    #[must_use]
    pub fn needs_operator(self) -> bool {
        self <= Self::NoResolver
    }
}

impl DoubtState {
    #[must_use]
    pub fn outlook(&self) -> Outlook {
        match self.without_operator() {
            _ if self.is_channel_unknown => Outlook::UnknownChannel,
            _ if self.hold == Some(HoldReason::Replaced) && !self.is_outdated => Outlook::Replaced,
            None => self.for_operator(),
            Some(_) if !self.has_resolver => Outlook::NoResolver,
            Some(outlook) => outlook,
        }
    }

    /// `None` if waiting is unlikely to end the doubt.
    fn without_operator(&self) -> Option<Outlook> {
        if self.is_paused && self.check_at.or(self.automatic_at).is_some() {
            return Some(Outlook::Paused);
        }
        let has_later_acceptance = self.has_later_acceptance;
        let grace = if has_later_acceptance {
            RETRY_PERIOD
        } else {
            Duration::ZERO
        };
        let waits_until = self.waits_until.filter(|until| self.now < *until);
        let by_log = self
            .automatic_at
            .filter(|at| self.now < *at + grace || waits_until.is_some())
            .map(|at| match self.hold.zip(waits_until) {
                Some((HoldReason::SenderQueue, _)) => Outlook::SenderQueue,
                Some((HoldReason::ClosedWindow, until)) if self.now < until - RETRY_PERIOD => {
                    Outlook::ClosedWindow(until - RETRY_PERIOD)
                }
                Some(_) | None => Outlook::AutomaticLog {
                    at,
                    has_later_acceptance,
                },
            });
        let Some(check_at) = self.check_at else {
            return by_log;
        };
        let is_settled = self.log_settles_at.is_some_and(|at| at <= self.now);
        if self.is_outdated {
            Some(Outlook::Check(check_at))
        } else if is_settled && !self.is_resolvable {
            // The resolver's further checks would only park it.
            by_log
        } else if self.is_resend_held {
            Some(Outlook::HeldResend(self.resend_at))
        } else {
            self.resend_at
                .map(Outlook::Resend)
                .or(by_log)
                .or(Some(Outlook::Check(check_at)))
        }
    }

    fn for_operator(&self) -> Outlook {
        match self.log_settles_at {
            None if self.is_in_gap => Outlook::Restored,
            _ if self.cause == Some(Doubt::Unclassified) => Outlook::Unclassified,
            _ if self.is_outdated || self.cause == Some(Doubt::KeyMismatch) => {
                Outlook::NotResendable
            }
            None => Outlook::Export,
            Some(at) if at > self.now => Outlook::UnsettledLog(at),
            Some(_) if self.has_later_acceptance => Outlook::SettledLog,
            Some(_) => Outlook::UnprovenLog {
                is_automatic: self.automatic_at.is_some(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::Outlook::*;
    use super::*;

    fn at(minutes: i64) -> DateTime<Utc> {
        DateTime::UNIX_EPOCH + TimeDelta::minutes(minutes)
    }

    #[test]
    fn an_operator_is_needed_only_where_waiting_does_not_help() {
        let parked = DoubtState {
            now: at(20),
            has_resolver: true,
            log_settles_at: Some(at(15)),
            has_later_acceptance: true,
            ..DoubtState::default()
        };
        let automatic = DoubtState {
            automatic_at: Some(at(15)),
            ..parked
        };
        let checked = DoubtState {
            check_at: Some(at(30)),
            ..parked
        };
        let resent = DoubtState {
            is_resolvable: true,
            resend_at: Some(at(25)),
            ..checked
        };
        let by_log = |has_later_acceptance| AutomaticLog {
            at: at(15),
            has_later_acceptance,
        };
        let held = |reason, until| DoubtState {
            now: at(90),
            hold: Some(reason),
            waits_until: Some(at(until)),
            ..automatic
        };
        #[rustfmt::skip]
        let table = [
            (parked, SettledLog, true),
            (DoubtState { now: at(14), ..parked }, UnsettledLog(at(15)), true),
            (DoubtState { has_later_acceptance: false, ..parked }, UnprovenLog { is_automatic: false }, true),
            (DoubtState { log_settles_at: None, ..parked }, Export, true),
            (DoubtState { is_in_gap: true, ..parked }, SettledLog, true),
            (DoubtState { is_in_gap: true, log_settles_at: None, ..parked }, Restored, true),
            (DoubtState { is_outdated: true, ..parked }, NotResendable, true),
            (DoubtState { cause: Some(Doubt::KeyMismatch), ..parked }, NotResendable, true),
            (DoubtState { cause: Some(Doubt::Unclassified), ..parked }, Unclassified, true),
            (DoubtState { is_channel_unknown: true, ..resent }, UnknownChannel, true),
            (automatic, by_log(true), false),
            (held(HoldReason::SenderQueue, 91), SenderQueue, false),
            (held(HoldReason::SenderQueue, 90), SettledLog, true),
            (held(HoldReason::ClosedWindow, 615), ClosedWindow(at(600)), false),
            (held(HoldReason::ClosedWindow, 100), by_log(true), false),
            (held(HoldReason::LookupFailed, 91), by_log(true), false),
            (DoubtState { hold: Some(HoldReason::Replaced), ..automatic }, Replaced, true),
            (DoubtState { now: at(30), ..automatic }, SettledLog, true),
            (DoubtState { is_paused: true, ..automatic }, Paused, false),
            (DoubtState { is_paused: true, ..checked }, Paused, false),
            (DoubtState { is_paused: true, ..parked }, SettledLog, true),
            (DoubtState { has_resolver: false, ..automatic }, NoResolver, true),
            (DoubtState { now: at(14), has_later_acceptance: false, ..automatic }, by_log(false), false),
            (DoubtState { has_later_acceptance: false, ..automatic }, UnprovenLog { is_automatic: true }, true),
            (checked, SettledLog, true),
            (DoubtState { now: at(14), ..checked }, Check(at(30)), false),
            (DoubtState { is_outdated: true, ..checked }, Check(at(30)), false),
            (DoubtState { is_resolvable: true, ..checked }, Check(at(30)), false),
            (resent, Resend(at(25)), false),
            (DoubtState { is_resend_held: true, ..resent }, HeldResend(Some(at(25))), false),
            (DoubtState { is_paused: true, ..resent }, Paused, false),
        ];
        for (state, expected, needs_operator) in table {
            assert_eq!(state.outlook(), expected, "{state:?}");
            assert_eq!(expected.needs_operator(), needs_operator, "{expected:?}");
        }
    }
}
