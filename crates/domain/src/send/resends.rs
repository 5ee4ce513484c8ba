//! When at-least-once resends a notification in doubt.
//!
//! A [`ResendSchedule`] is a list of times, counted from the start of doubt. [`ResendSchedule::next`] reads it, and is the
//! only place that decides when a resend is due. The ledger only stores its result.
//!
//! # What moves a resend
//!
//! The examples are of an order, whose list is 1, 3, 15 and 90 min.
//!
//! **A recovery.** The provider, or a spare that could take the message, has accepted another message. With
//! `resend.within`, that brings the next resend forward to 1 min after the previous resend. The last of a list comes
//! after 30 min instead, or at its listed time if that is sooner. A provider that fails every second request seems to
//! recover all the time, so the order is then resent after 1, 2, 3 and 33 min. Without a list, the second resend comes
//! 1 min after the first, and the third 6 min after the second. A recovery never brings a resend closer to the previous
//! one than `resend.within`.
//!
//! **The API is down.** While messages wait for a resend, the credentials test is repeated. If it gets a 5xx or no
//! response, each of the last two resends of a list is held for up to an hour. Without a list, each resend after the
//! first is held. Suppose that sends work again after 5 min, the test keeps failing, and nothing else is sent: the
//! order goes out after 75 min instead of 15, and a login code after 9 min instead of 5. A hold ends with a healthy
//! spare, a recovery, or the last minute before the expiry.
//!
//! **The API returns.** Three tests in a row have passed, usually within 30 s. With `resend.within`, the next resend is
//! then due at once, unless it is the last.
//!
//! **The message expires soon.** The first resend comes no later than halfway to the expiry, even without
//! `resend.within`, and later resends usually within half of the time that then remains. An order that expires after 20
//! min is resent after 1, 3, 11.5 and 15.75 min.
//!
//! **An earlier resend was late.** The remaining resends keep their intervals. If a pause delays the order's second
//! resend until minute 50, the third comes in minute 62. After the resend of `resend_absent`, the interval counts from
//! that resend. If `resend_absent` made the order's first resend, the whole list is still to come, and begins 1 min
//! later, or 10 s later if no evidence can come.
//!
//! **The provider still remembers the idempotency key.** The request is replayed instead. Meanwhile the schedule
//! applies only if the provider is failing and a healthy spare can take the message.
//!
//! **A worker crashed.** `resend.within` counts from that worker's claim, but the resend waits until 10 s after the end
//! of its lease. After a timeout at an SMTP relay, the resend waits for a late reply.
//!
//! A resend can come a little later than scheduled. A lookup precedes it, for at most 10 s or the configured
//! `request_timeout`, and a recovery is noticed only once per `resolver.every`. Pauses, send limits and
//! `resolver.max_resends` can also delay it.
//!
//! Only the first resend can follow an unclassified response, and only with a healthy spare. After a restore, a resend also
//! waits for a listing of the providers' logs.

use std::ops::Deref;
use std::time::Duration;

use super::outcome::Doubt;
use crate::evidence::capability::{Capability, Lookup};
use crate::evidence::resolve::EMPTY_READS;

/// How long a resend is held while the provider's API is down. The test of the API may itself be what is broken.
pub const MAX_HOLD: Duration = Duration::from_hours(1);

/// How many resends at the end of a list are held. The earlier ones keep their times, because a provider may accept
/// messages while the rest of its API is down.
const HELD_RESENDS: u32 = 2;

/// How soon after the previous resend a recovery brings the last one of a list. A provider that fails only some requests
/// seems to recover all the time, and would otherwise use up the list within minutes.
const LAST_RECOVERY_DELAY: Duration = Duration::from_mins(30);

/// A hold ends this long before the expiry, which leaves time for a lookup and a request.
const NEAR_EXPIRY: Duration = Duration::from_mins(1);

/// When and how often at-least-once resends a notification that no evidence can settle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resends {
    /// Possible duplicates of one notification; then an operator decides.
    pub max: u32,
    /// From the last request to the first of them.
    pub first: Duration,
    /// No pause is longer than this.
    pub longest: Duration,
    /// `resend.within`: how long doubt may last before the first resend, whatever evidence may still come.
    pub within: Option<Duration>,
    /// `resend.again_at`: the times of the resends after the first, so that `max` is one more than their number. Without
    /// any, each of those resends waits for evidence.
    pub again_at: ResendTimes,
    /// The last of those times is at least three quarters of a message's lifetime, as in the list of the purpose `codes`.
    pub spans_lifetime: bool,
    /// The one resend of `resend_absent` takes no position in the list, and is beyond `max`.
    pub is_absent_extra: bool,
    /// `resend.after_error`: one *quick resend* this long after an error response, before the others and beyond `max`.
    pub after_error: Option<Duration>,
    /// `resend.undelivered`: one resend through a spare after a failed receipt that blames the route or is unclear.
    pub undelivered: bool,
    /// `resend.undelivered_after`: the same resend after this long without a final receipt.
    pub undelivered_after: Option<Duration>,
}

impl Resends {
    /// After 10 s, 1 min and 6 min. A fault that loses responses for that long will not clear by itself, and every
    /// further copy reaches the recipient.
    pub const DEFAULT: Self = Self {
        max: 3,
        first: Duration::from_secs(10),
        longest: Duration::from_hours(1),
        within: None,
        again_at: ResendTimes::NONE,
        spans_lifetime: false,
        is_absent_extra: false,
        after_error: None,
        undelivered: false,
        undelivered_after: None,
    };

    /// The most possible duplicates of one notification, with the quick resend.
    #[must_use]
    pub fn max_total(&self) -> u32 {
        self.max + u32::from(self.after_error.is_some())
    }

    /// The number of possible duplicates at which `resend_absent` no longer resends.
    #[must_use]
    pub fn absent_limit(&self) -> u32 {
        if self.is_absent_extra {
            self.max_total() + 1
        } else {
            self.max
        }
    }

    /// How long doubt may last before the first resend. `lifetime` is the time from its start to the expiry: half of that
    /// is left for the resend.
    #[must_use]
    pub fn deadline(&self, lifetime: Option<Duration>) -> Option<Duration> {
        self.within
            .into_iter()
            .chain(lifetime.map(|lifetime| lifetime / 2))
            .min()
    }

    /// How soon the resolver must first see a new doubt, so that it misses no deadline.
    #[must_use]
    pub fn first_check(&self, is_error: bool, lifetime: Option<Duration>) -> Option<Duration> {
        self.after_error
            .filter(|_| is_error)
            .into_iter()
            .chain(self.deadline(lifetime))
            .min()
    }

    /// The pause after the last request, given the number of earlier possible duplicates.
    #[must_use]
    pub fn pause(&self, before: u32) -> Duration {
        let factor = 6_u32.saturating_pow(before);
        self.first.saturating_mul(factor).min(self.longest)
    }
}

/// The ascending times of `resend.again_at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResendTimes {
    times: [Duration; Self::MAX],
    len: usize,
}

impl ResendTimes {
    /// Each may be another copy for the recipient.
    pub const MAX: usize = 9;

    pub const NONE: Self = Self {
        times: [Duration::ZERO; Self::MAX],
        len: 0,
    };

    /// `None` if there are too many times, or they do not ascend.
    #[must_use]
    pub fn new(times: &[Duration]) -> Option<Self> {
        let mut list = Self {
            len: times.len(),
            ..Self::NONE
        };
        list.times.get_mut(..times.len())?.copy_from_slice(times);
        times.is_sorted_by(|a, b| a < b).then_some(list)
    }
}

impl Deref for ResendTimes {
    type Target = [Duration];

    fn deref(&self) -> &[Duration] {
        &self.times[..self.len]
    }
}

/// A channel's resend settings, applied to one provider and one message.
#[derive(Clone, Copy, Debug)]
pub struct ResendSchedule<'a> {
    pub resends: &'a Resends,
    pub capability: Capability,
    /// The time from the start of doubt to the expiry.
    pub lifetime: Option<Duration>,
}

/// What has happened to a notification. Times are counted from the start of its doubt.
#[derive(Clone, Copy, Debug)]
pub struct ResendProgress {
    pub now: Duration,
    pub cause: Doubt,
    /// The counted resends so far.
    pub resends: u32,
    pub first_resend_at: Option<Duration>,
    /// `resend_absent` made one of them.
    pub was_resent_absent: bool,
    /// When the latest resend ended.
    pub last_resend_at: Duration,
    /// How long before the start of doubt a crashed worker claimed it. Zero without a crash.
    pub lost_lease: Duration,
    pub has_spare: bool,
    /// A provider that its resend may use has accepted a later request.
    pub has_recovered: bool,
    pub api: ApiStatus,
}

/// What the credentials tests show about a provider's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApiStatus {
    /// It responds, or has not been tested.
    Normal,
    /// A test got a 5xx or no response, and too few have passed since.
    Down,
    /// It was down, and has returned since the notification's last request.
    Restored,
}

/// The next resend of a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NextResend {
    /// It waits for this time or its deadline, even if no evidence can come.
    pub earliest: Duration,
    /// It waits for evidence until this time. `None`: for as long as evidence can come.
    pub deadline: Option<Duration>,
    pub reason: ResendReason,
    /// How soon after the last resend it would follow a recovery. `None` if a recovery would change nothing.
    pub recovery_delay: Option<Duration>,
    /// It is held if the provider's API is down, and there is neither a spare nor a recovery.
    pub can_be_held: bool,
}

/// The rule that gave a resend its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResendReason {
    Schedule,
    /// `resend.after_error`.
    Quick,
    /// A provider accepts messages again.
    Recovered,
    /// The provider's API responds again.
    Released,
    /// The provider's API is down.
    Held,
}

impl ResendSchedule<'_> {
    /// The time of each resend but the quick one, if every request fails at once and nothing else is sent.
    #[must_use]
    pub fn times(&self) -> Vec<Duration> {
        let mut times = vec![self.first_time()];
        if self.resends.again_at.is_empty() {
            for (index, usual) in (0..self.resends.max).zip(self.evidence_times()).skip(1) {
                let by_expiry = self.expiry_deadline(index, times[times.len() - 1]);
                times.push(cap(usual, by_expiry));
            }
        } else {
            for listed in self.resends.again_at.iter() {
                times.push(cap(*listed, self.halfway_to_expiry(times[times.len() - 1])));
            }
            let spanned = self.lifetime.filter(|_| self.resends.spans_lifetime);
            if let Some((last, lifetime)) = times.last_mut().zip(spanned) {
                *last = (lifetime / 4 * 3).max(*last);
            }
        }
        times.truncate(self.resends.max as usize);
        times
    }

    /// The next resend, or `None` if all have been made.
    #[must_use]
    pub fn next(&self, progress: &ResendProgress) -> Option<NextResend> {
        let index = self.index(progress);
        if index >= self.resends.max {
            return None;
        }
        if index == 0 {
            return Some(self.first(progress));
        }
        let is_last = index + 1 == self.resends.max;
        let mut next = self.further(index, progress);
        if progress.api == ApiStatus::Restored && self.resends.within.is_some() && !is_last {
            // The last resend keeps its time, because sends may still fail while the rest of the API works.
            (next.deadline, next.reason) = (Some(progress.now), ResendReason::Released);
        } else if progress.has_recovered {
            if let Some(delay) = next.recovery_delay.take() {
                next.hasten(
                    progress.last_resend_at.saturating_add(delay),
                    ResendReason::Recovered,
                );
            }
        } else if progress.api == ApiStatus::Down && next.can_be_held && !progress.has_spare {
            let by_evidence = progress
                .last_resend_at
                .saturating_add(self.evidence_wait(index));
            let due = cap(next.earliest.max(by_evidence), next.deadline);
            let near_expiry = self.lifetime.map(|end| end.saturating_sub(NEAR_EXPIRY));
            next.earliest = cap(due.saturating_add(MAX_HOLD), near_expiry).max(due);
            next.deadline = next.deadline.map(|deadline| deadline.max(next.earliest));
            next.reason = ResendReason::Held;
        }
        Some(next)
    }

    /// The position of the next resend in the list. A resend that preceded the list was the quick one, and has none.
    #[must_use]
    pub fn index(&self, progress: &ResendProgress) -> u32 {
        let had_quick = self.resends.after_error.is_some()
            && progress
                .first_resend_at
                .is_some_and(|at| at < self.first_time());
        let had_extra = self.resends.is_absent_extra && progress.was_resent_absent;
        progress
            .resends
            .saturating_sub(u32::from(had_quick) + u32::from(had_extra))
    }

    fn first(&self, progress: &ResendProgress) -> NextResend {
        let within = self
            .resends
            .within
            .map(|within| within.saturating_sub(progress.lost_lease));
        let mut next = NextResend {
            earliest: Duration::ZERO,
            deadline: within
                .into_iter()
                .chain(self.halfway_to_expiry(Duration::ZERO))
                .min(),
            reason: ResendReason::Schedule,
            recovery_delay: None,
            can_be_held: false,
        };
        if progress.resends > 0
            && let Some(pause) = self.resends.after_error.or(self.resends.within)
        {
            // A resend that preceded the list gets as much time for evidence as the first request.
            let last = progress.last_resend_at;
            let due = cap(last + pause, self.halfway_to_expiry(last));
            next.deadline = Some(self.first_time().max(due));
        } else if let Some(after_error) = self.resends.after_error
            && progress.cause == Doubt::ServerError
            && progress.now.max(after_error) < self.first_time()
        {
            next.hasten(after_error, ResendReason::Quick);
        }
        next
    }

    /// A resend after the first, before the provider's state is considered.
    fn further(&self, index: u32, progress: &ResendProgress) -> NextResend {
        let (resends, last) = (self.resends, progress.last_resend_at);
        let is_last = index + 1 == resends.max;
        let (earliest, deadline, pause) = if resends.again_at.is_empty() {
            // Without a spare, an early resend must not bring the second or the last forward.
            let keeps_time = (index == 1 || is_last)
                && !progress.has_spare
                && resends.deadline(self.lifetime).is_some();
            let earliest = if keeps_time {
                self.times()[index as usize]
            } else {
                Duration::ZERO
            };
            (
                earliest,
                self.expiry_deadline(index, last).map(|at| at.max(earliest)),
                resends.pause(index),
            )
        } else {
            let times = self.times();
            let (previous, listed) = (times[index as usize - 1], times[index as usize]);
            // A late resend delays the next by as much, so that they never come due together.
            let spaced = last.saturating_add(listed.saturating_sub(previous));
            let due = listed.max(cap(spaced, self.halfway_to_expiry(last)));
            let pause = if is_last {
                LAST_RECOVERY_DELAY
            } else {
                resends.pause(1)
            };
            (due, Some(due), pause)
        };
        NextResend {
            earliest,
            deadline,
            reason: ResendReason::Schedule,
            recovery_delay: resends.within.map(|within| within.max(pause)),
            can_be_held: resends.again_at.is_empty() || index + HELD_RESENDS >= resends.max,
        }
    }

    fn first_time(&self) -> Duration {
        cap(self.evidence_wait(0), self.resends.deadline(self.lifetime))
    }

    /// How long this resend waits after the previous request, if it has no deadline.
    fn evidence_wait(&self, index: u32) -> Duration {
        let for_log = match self.capability.look_up {
            Lookup::None => Duration::ZERO,
            Lookup::ByReference { settle, .. } => settle,
            Lookup::ByRecipient { settle, .. } => settle * EMPTY_READS,
        };
        let for_receipt = self.capability.receipts.settle_within().unwrap_or_default();
        for_log.max(for_receipt).max(self.resends.pause(index))
    }

    /// The times of the resends if none has a deadline.
    fn evidence_times(&self) -> impl Iterator<Item = Duration> {
        (0..).scan(Duration::ZERO, |at, index| {
            *at = at.saturating_add(self.evidence_wait(index));
            Some(*at)
        })
    }

    fn halfway_to_expiry(&self, from: Duration) -> Option<Duration> {
        Some(from.saturating_add(self.lifetime?) / 2)
    }

    /// Halfway to the expiry, but no earlier than a resend that would have been in time without a deadline.
    fn expiry_deadline(&self, index: u32, last: Duration) -> Option<Duration> {
        let end = self.lifetime?;
        let in_time = self
            .evidence_times()
            .take(index as usize + 1)
            .take_while(|at| *at < end);
        in_time.last().max(self.halfway_to_expiry(last))
    }
}

impl NextResend {
    fn hasten(&mut self, at: Duration, reason: ResendReason) {
        if self.deadline.is_none_or(|deadline| at < deadline) {
            (self.deadline, self.reason) = (Some(at), reason);
        }
    }
}

fn cap(time: Duration, limit: Option<Duration>) -> Duration {
    time.min(limit.unwrap_or(Duration::MAX))
}
