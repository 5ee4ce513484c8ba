//! Sorts a channel's final notifications into sent, stopped on purpose and lost. Only what is listed here is intended.

use std::cmp::Reverse;

use crate::phase::Phase;
use crate::policy::Policy;
use crate::send::failure::ATTEMPTS_EXHAUSTED;
use crate::send::outcome::NotSent;
use crate::stats::Totals;

/// The cause of an `unconfirmed` notification that was closed, cancelled or superseded, or ended by a logged opt-out.
pub const CLOSED_ON_PURPOSE: &str = "closed";

/// What became of a final notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FinalClass {
    Sent,
    /// A person, the producer or a setting meant it not to be sent.
    Stopped,
    Lost,
}

/// Classifies a final notification. `cause` is its error code or reason in the statistics.
#[must_use]
pub fn classify(phase: Phase, cause: &str, channel: &ChannelOutcomes) -> FinalClass {
    match phase {
        Phase::Sent => FinalClass::Sent,
        Phase::Cancelled | Phase::Superseded => FinalClass::Stopped,
        Phase::Unconfirmed if cause == CLOSED_ON_PURPOSE => FinalClass::Stopped,
        Phase::Suppressed => {
            classify_suppressed(cause, channel.has_lossy_limits, channel.ignores_suppression)
        }
        Phase::Failed | Phase::Expired | Phase::Unconfirmed => FinalClass::Lost,
        // Statistics count no open notification.
        Phase::Queued | Phase::Sending | Phase::Parked => FinalClass::Lost,
    }
}

/// [`classify`] for a suppressed notification. [`ChannelOutcomes`] describes the two settings.
#[must_use]
pub fn classify_suppressed(
    cause: &str,
    has_lossy_limits: bool,
    ignores_suppression: bool,
) -> FinalClass {
    match NotSent::from_name(cause) {
        Some(guard) => classify_guard(guard, has_lossy_limits),
        // The provider refused it as an opt-out, and this is its code.
        None if ignores_suppression => FinalClass::Lost,
        None => FinalClass::Stopped,
    }
}

/// The causes of the suppressed notifications that a channel with lossy limits has lost.
#[must_use]
pub fn lost_suppressions() -> Vec<&'static str> {
    let is_loss = |guard: &&NotSent| classify_guard(**guard, true) == FinalClass::Lost;
    (NotSent::ALL
        .iter()
        .filter(is_loss)
        .map(|guard| guard.as_str()))
    .collect()
}

const fn classify_guard(guard: NotSent, has_lossy_limits: bool) -> FinalClass {
    use NotSent as N;
    match guard {
        N::Suppressed | N::NotInOnlyTo | N::SameText | N::RangeBlocked | N::Cancelled => {
            FinalClass::Stopped
        }
        N::OverRecipientLimit | N::OutsideRegions if has_lossy_limits => FinalClass::Lost,
        N::OverRecipientLimit | N::OutsideRegions => FinalClass::Stopped,
        // None of these suppresses a notification.
        N::Unreachable
        | N::Throttled
        | N::NotProcessed
        | N::Deferred
        | N::Account
        | N::Unattributed
        | N::RefusalRun
        | N::AccountLimit
        | N::Unrenderable
        | N::Unavailable
        | N::Paused
        | N::ProviderLeft
        | N::RecipientLimitPending
        | N::OverBudget
        | N::OverStreamLimit
        | N::OutsideWindow
        | N::NoRoute
        | N::SameTextInFlight
        | N::Superseded
        | N::Replaced
        | N::Undecodable
        | N::TooOld
        | N::LeaseTooShort
        | N::LedgerError
        | N::NoCapacity
        | N::ShuttingDown => FinalClass::Lost,
    }
}

/// Final notifications with one phase and cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalGroup {
    pub phase: Phase,
    pub cause: String,
    pub count: u64,
}

impl FinalGroup {
    /// Whether a provider refused them, in its response or according to its log.
    #[must_use]
    pub fn is_refusal(&self) -> bool {
        self.phase == Phase::Failed && self.cause != ATTEMPTS_EXHAUSTED
            || self.phase == Phase::Unconfirmed
                && ![self.phase.as_str(), CLOSED_ON_PURPOSE].contains(&&*self.cause)
    }

    #[must_use]
    pub fn is_suppressed_by(&self, guard: NotSent) -> bool {
        self.phase == Phase::Suppressed && self.cause == guard.as_str()
    }
}

/// One channel's final notifications of the last day.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelOutcomes {
    pub channel: String,
    pub policy: Policy,
    /// Whether what `per_recipient` and `regions` suppress is lost, rather than stopped on purpose.
    pub has_lossy_limits: bool,
    /// Whether it is meant to reach people who opted out, so that what a provider suppresses is lost.
    pub ignores_suppression: bool,
    pub groups: Vec<FinalGroup>,
    /// The statistics from which `groups` were taken.
    pub totals: Totals,
    /// The most that expired, ran out of attempts or ended unconfirmed within an hour. This and the next two are
    /// read only if they can decide a finding.
    pub peak_hour: u64,
    /// On a channel for codes, the most recipients that `per_recipient` began to stop within an hour.
    pub locked_out: u64,
    /// The refusals with the cause *route*, which are not invalid recipients.
    pub route_refusals: u64,
}

impl ChannelOutcomes {
    pub fn of_class(&self, class: FinalClass) -> impl Iterator<Item = &FinalGroup> {
        let groups = self.groups.iter();
        groups.filter(move |one| classify(one.phase, &one.cause, self) == class)
    }

    #[must_use]
    pub fn count(&self, class: FinalClass) -> u64 {
        self.of_class(class).map(|group| group.count).sum()
    }

    /// The messages that were meant to be sent.
    #[must_use]
    pub fn intended(&self) -> u64 {
        self.count(FinalClass::Sent) + self.count(FinalClass::Lost)
    }

    /// The lost ones, largest group first.
    #[must_use]
    pub fn losses(&self) -> Vec<&FinalGroup> {
        let mut losses: Vec<_> = self.of_class(FinalClass::Lost).collect();
        losses.sort_by_key(|group| Reverse(group.count));
        losses
    }
}
