//! Sorts a channel's final notifications into sent, stopped on purpose and lost. Only what is listed here is intended.
//!
//! The finding `dropped` appears when a channel's dropped messages of the last day reach both a share and a minimum:
//!
//! - `regions`, under either policy: 10 % and 5.
//! - A blocked range, or `per_recipient` where that counts as lost: any message.
//! - `per_recipient` on a channel for codes, which has `latest_only`, or `expires_after` and `resend.within`: 1 % of an
//!   average hour's messages, and 3 people within an hour. A channel that sends 12,000 login codes a day averages 500
//!   an hour, so it gets the warning when 5 people reach their limit within an hour.
//!
//! For `unsent`, a provider's refusals count as invalid recipients, except those with the cause *route*, such as an
//! unverified sender.

use std::cmp::Reverse;

use crate::phase::Phase;
use crate::policy::Policy;
use crate::send::failure::ATTEMPTS_EXHAUSTED;
use crate::send::outcome::NotSent;
use crate::stats::Totals;

/// The cause of an `unconfirmed` notification that was closed, cancelled or superseded, or ended by a logged opt-out.
pub const CLOSED_ON_PURPOSE: &str = "closed";

/// A healthy day has a few losses.
const LOSSES: Tolerance = Tolerance {
    count: 3,
    percent: 1,
};

/// Every list has invalid recipients, whether the provider, the intake or `regions` detects them.
const INVALID_RECIPIENTS: Tolerance = Tolerance {
    count: 5,
    percent: 10,
};

/// On an at-least-once channel, this many losses within an hour are reported at any share.
pub const MANY_LOST: u64 = 10;

/// A healthy day stays below this count, or below this share of the channel's messages.
struct Tolerance {
    count: u64,
    percent: u64,
}

impl Tolerance {
    const fn is_reached(&self, count: u64, total: u64) -> bool {
        count >= self.count && count * 100 >= total * self.percent
    }
}

/// Whether the finding `intake_refused` applies to these counts by reason.
#[must_use]
pub fn has_too_many_refusals(reasons: &[(String, u64)], accepted: u64) -> bool {
    let refused: u64 = reasons.iter().map(|(_, count)| count).sum();
    let invalid = reasons.iter().find(|(reason, _)| reason == "bad_recipient");
    let (invalid, total) = (invalid.map_or(0, |(_, count)| *count), accepted + refused);
    INVALID_RECIPIENTS.is_reached(invalid, total) || LOSSES.is_reached(refused - invalid, total)
}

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

    fn is_suppressed_by(&self, guard: NotSent) -> bool {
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
    /// The most that expired, ran out of attempts or ended unconfirmed within an hour. It is read only if
    /// [`Self::depends_on_peak`].
    pub peak_hour: u64,
    /// On a channel for codes, the most recipients that `per_recipient` began to stop within an hour.
    pub locked_out: u64,
    /// The refusals with the cause *route*, which are not invalid recipients. It is read only if [`Self::depends_on_causes`].
    pub route_refusals: u64,
}

impl ChannelOutcomes {
    fn of_class(&self, class: FinalClass) -> impl Iterator<Item = &FinalGroup> {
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

    /// Whether the finding `dropped` reports this group.
    #[must_use]
    pub fn is_dropped(&self, group: &FinalGroup) -> bool {
        if group.is_suppressed_by(NotSent::OutsideRegions) {
            let stopped = if self.has_lossy_limits {
                0
            } else {
                group.count
            };
            return INVALID_RECIPIENTS.is_reached(group.count, self.intended() + stopped);
        }
        let is_over_limit = group.is_suppressed_by(NotSent::OverRecipientLimit);
        // One person may be an abuser. Several at once suggest that codes do not arrive.
        let is_lockout = LOSSES.is_reached(self.locked_out, self.intended() / 24);
        group.is_suppressed_by(NotSent::RangeBlocked)
            || (is_over_limit && (self.has_lossy_limits || is_lockout))
    }

    /// Whether [`Self::locked_out`] can be high enough to matter.
    #[must_use]
    pub fn may_have_lockout(&self) -> bool {
        self.groups
            .iter()
            .any(|it| it.is_suppressed_by(NotSent::OverRecipientLimit) && it.count >= LOSSES.count)
    }

    /// Whether the finding `unsent` applies.
    #[must_use]
    pub fn has_too_many_losses(&self) -> bool {
        self.exceeds_daily_share() || (self.depends_on_peak() && self.peak_hour >= MANY_LOST)
    }

    /// Whether only the timing of the losses can decide [`Self::has_too_many_losses`].
    #[must_use]
    pub fn depends_on_peak(&self) -> bool {
        self.policy == Policy::AtLeastOnce
            && self.unreported(false) >= MANY_LOST
            && !self.exceeds_daily_share()
    }

    /// Whether [`Self::route_refusals`] can decide [`Self::has_too_many_losses`].
    #[must_use]
    pub fn depends_on_causes(&self) -> bool {
        let losses = self.unreported(false) + self.unreported(true);
        LOSSES.is_reached(losses, self.intended()) && !self.exceeds_daily_share()
    }

    fn exceeds_daily_share(&self) -> bool {
        let refusals = self.unreported(true);
        // The statistics may lack the latest refusals.
        let losses = self.unreported(false) + self.route_refusals.min(refusals);
        LOSSES.is_reached(losses, self.intended())
            || INVALID_RECIPIENTS.is_reached(refusals, self.intended())
    }

    /// The refusals, or else the other losses, that `dropped` does not judge.
    fn unreported(&self, refusals: bool) -> u64 {
        self.of_class(FinalClass::Lost)
            .filter(|one| !one.is_suppressed_by(NotSent::OutsideRegions) && !self.is_dropped(one))
            .filter(|one| one.is_refusal() == refusals)
            .map(|group| group.count)
            .sum()
    }
}
