//! What a [delivery resend](super::delivery_resend) waits for, and for how long.

use std::fmt;
use std::time::Duration;

use chrono::{DateTime, Utc};

use super::{RequestOutcome, Requests};
use crate::gate::quota::Quota;
use crate::send::breaker::Availability;
use crate::send::choice::ProviderCandidate;
use crate::send::outcome::{NotSent, Outcome, codes};

/// How long a resend waits in all.
pub const MAX_WAIT: Duration = Duration::from_hours(24);

/// How long it waits for a healthy spare. Meanwhile the application does not learn of the failure, and cannot fall back.
pub const SPARE_WAIT: Duration = Duration::from_mins(1);

/// The bounds of the pause before a waiting resend is tried again, which is an eighth of its wait so far.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_mins(5));

codes! {
    /// Why a pending resend has not been made.
    ResendWait {
        /// A receipt blamed the account, and no spare is healthy.
        Credit = "credit",
        /// A log has shown the failure, but too little of it to start the resend.
        Receipt = "receipt",
        Pause = "pause",
        Window = "window",
        Budget = "budget",
        Rate = "rate",
        /// The only wait that ends after [`SPARE_WAIT`].
        Spare = "spare",
    }
}

impl ResendWait {
    /// Follows "waits for".
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Credit => "the provider's account to work again",
            Self::Receipt => "a receipt to confirm the failure",
            Self::Pause => "the end of a pause",
            Self::Window => "the `send_window`",
            Self::Budget => "the `budget`",
            Self::Rate => "the provider to take more messages",
            Self::Spare => "a healthy spare",
        }
    }
}

/// The part of a budget that resends may use. The last fifth is for messages that have had no request.
#[must_use]
pub const fn usable_budget(budget: Quota) -> Quota {
    Quota {
        limit: budget.limit - budget.limit.div_ceil(5),
        ..budget
    }
}

/// The providers that can take a resend now, best first, or why it waits or is dropped. One whose breaker awaits a probe
/// comes last: a spare may get no other message to probe with.
///
/// `hold` is [`NotSent::Paused`] or [`NotSent::Throttled`] for a provider that is unavailable but not failing.
pub fn spares(
    candidates: &[ProviderCandidate],
    hold: impl Fn(usize) -> Option<NotSent>,
) -> Result<Vec<usize>, Outcome> {
    let mut spares: Vec<usize> = (0..candidates.len()).collect();
    spares.retain(|index| candidates[*index].serves && !candidates[*index].has_refused);
    if spares.is_empty() {
        return Err(Outcome::not_sent(
            NotSent::ProviderLeft,
            "no other provider can send it".to_owned(),
        ));
    }
    let cause = spares.iter().find_map(|index| hold(*index));
    spares.retain(|index| {
        let spare = candidates[*index];
        spare.availability != Availability::Unavailable && spare.penalty == 0
    });
    if spares.is_empty() {
        return Err(Outcome::not_sent(
            cause.unwrap_or(NotSent::NoRoute),
            "no provider can take it now".to_owned(),
        ));
    }
    spares.sort_by_key(|index| !candidates[*index].is_healthy());
    Ok(spares)
}

impl Requests {
    /// Makes a waiting resend due, because its wait may be over. Ends any lease, whose holder may not know that.
    pub fn wake_resend(&mut self) {
        let now = self.now;
        let pending = self
            .resend_mut()
            .filter(|it| it.outcome == RequestOutcome::Pending);
        if let Some(resend) = pending {
            resend.attempt += 1;
            resend.due_at = Some(now);
            resend.wait = resend.wait.map(|(wait, _)| (wait, now));
        }
    }

    /// Whether a receipt of the row's provider has blamed the account, so that the resend may use that provider too.
    pub(super) fn is_account_blamed(&self) -> bool {
        self.row.undelivered_since.is_some()
            && self
                .list
                .iter()
                .any(|it| it.blames_account && it.provider.as_ref() == Some(&self.row.provider))
    }

    /// Records what the resend waits for after a try that sent nothing. Returns `false` if it must not wait any longer.
    pub(super) fn record_wait(&mut self, cause: NotSent) -> bool {
        let (now, wait) = (self.now, self.wait_after(cause));
        let Some((wait, resend)) = wait.zip(self.resend_mut()) else {
            return true;
        };
        let unchanged = resend.wait.filter(|(current, _)| *current == wait);
        let (_, since) = *resend.wait.insert(unchanged.unwrap_or((wait, now)));
        wait != ResendWait::Spare || now < since + SPARE_WAIT
    }

    /// `None` if the cause is nuncio's own, and passes by itself.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "every other cause that leaves a resend open is a provider's failure"
    )]
    fn wait_after(&self, cause: NotSent) -> Option<ResendWait> {
        match cause {
            NotSent::Paused => Some(ResendWait::Pause),
            NotSent::OutsideWindow => Some(ResendWait::Window),
            NotSent::OverBudget => Some(ResendWait::Budget),
            NotSent::Throttled | NotSent::NoCapacity => Some(ResendWait::Rate),
            NotSent::LeaseTooShort
            | NotSent::LedgerError
            | NotSent::ShuttingDown
            | NotSent::SameTextInFlight => None,
            _ if self.is_account_blamed() => Some(ResendWait::Credit),
            _ => Some(ResendWait::Spare),
        }
    }

    pub(super) fn postpone_resend(&mut self, retry_after: Option<Duration>) {
        let (age, wait) = (self.resend_age(), self.resend().and_then(|it| it.wait));
        let waited = wait.map_or(age, |(_, since)| self.elapsed(since));
        let mut pause = (waited / 8)
            .clamp(PAUSES.0, PAUSES.1)
            .max(retry_after.unwrap_or_default());
        if matches!(wait, Some((ResendWait::Spare, _))) {
            pause = pause.min(SPARE_WAIT.saturating_sub(waited).max(PAUSES.0));
        }
        let due = self.now + pause.min(MAX_WAIT.saturating_sub(age));
        let due = self.row.expires_at.map_or(due, |end| end.min(due));
        if let Some(resend) = self.resend_mut() {
            resend.due_at = Some(due);
        }
    }

    pub(super) fn resend_age(&self) -> Duration {
        let queued_at = self.resend().and_then(|it| it.recorded_at);
        queued_at.map_or(Duration::ZERO, |at| self.elapsed(at))
    }

    fn elapsed(&self, since: DateTime<Utc>) -> Duration {
        (self.now - since).to_std().unwrap_or_default()
    }
}
