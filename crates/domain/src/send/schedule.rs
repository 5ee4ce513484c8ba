//! Retry schedules: capped exponential backoff with jitter, and `Retry-After`.

use std::time::Duration;

/// How the pauses between tries of one notification grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The pause before the second try.
    pub first: Duration,
    /// No pause of our own is longer than this.
    pub longest: Duration,
    /// The same after a refused or throttled request that used up no attempt.
    pub longest_refused: Duration,
    /// The cap on `Retry-After`, so that a bogus value cannot delay a notification for a year.
    pub max_retry_after: Duration,
}

impl Schedule {
    /// One second, doubling, to at most five minutes; a provider may ask for at most an hour.
    pub const DEFAULT: Self = Self {
        first: Duration::from_secs(1),
        longest: Duration::from_mins(5),
        longest_refused: Duration::from_mins(5),
        max_retry_after: Duration::from_hours(1),
    };

    /// The default of [`Self::longest_refused`] under at-least-once. Messages follow a repair within this time.
    pub const LONGEST_REFUSED: Duration = Duration::from_mins(1);

    /// The schedule after a refused or throttled request that used up no attempt.
    #[must_use]
    pub const fn when_refused(&self) -> Self {
        Self {
            longest: self.longest_refused,
            ..*self
        }
    }

    /// The schedule for a throttled message. The limiter slows the traffic down, so the message itself backs off only
    /// if it is rejected again and again.
    #[must_use]
    pub fn when_throttled(&self) -> Self {
        Self {
            first: self.first / 8,
            ..*self
        }
    }

    /// The pause after `tries` tries (1 or more). It doubles each time, and `chance` (random, 0 to 1) scales it to
    /// between half and all of that, so that rows that failed together do not retry together. It is never shorter than
    /// `retry_after`, capped at [`Schedule::max_retry_after`].
    #[must_use]
    pub fn pause(&self, tries: u32, retry_after: Option<Duration>, chance: f64) -> Duration {
        let doublings = tries.saturating_sub(1).min(31);
        let full = self.first.saturating_mul(1 << doublings).min(self.longest);
        let own = full.mul_f64(0.5 + chance.clamp(0.0, 1.0) / 2.0);
        own.max(retry_after.unwrap_or_default().min(self.max_retry_after))
    }
}

/// How long a provider or route is avoided. Each relapse makes the wait four times as long.
#[derive(Clone, Copy, Debug)]
pub struct RelapseWait {
    pub first: Duration,
    pub max: Duration,
}

impl RelapseWait {
    /// The wait that follows `previous`, which is zero if there was none.
    #[must_use]
    pub fn after(self, previous: Duration) -> Duration {
        previous.saturating_mul(4).clamp(self.first, self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_relapse_waits_four_times_as_long_within_its_bounds() {
        let (first, max) = (Duration::from_secs(30), Duration::from_mins(10));
        for (previous, next) in [(0, 30), (5, 30), (30, 120), (480, 600), (u64::MAX, 600)] {
            let wait = RelapseWait { first, max }.after(Duration::from_secs(previous));
            assert_eq!(wait.as_secs(), next);
        }
    }

    #[test]
    fn the_backoff_doubles_up_to_the_maximum() {
        let pauses: Vec<_> = [1, 2, 3, 9, 10, 4_000_000_000]
            .map(|tries| Schedule::DEFAULT.pause(tries, None, 1.0).as_secs())
            .into();
        assert_eq!(pauses, [1, 2, 4, 256, 300, 300]);
    }

    #[test]
    fn jitter_spreads_the_pause_over_its_upper_half() {
        assert_eq!(
            Schedule::DEFAULT.pause(3, None, 0.0),
            Duration::from_secs(2)
        );
        assert_eq!(
            Schedule::DEFAULT.pause(3, None, 0.5),
            Duration::from_secs(3)
        );
    }

    #[test]
    fn retry_after_is_honoured_up_to_an_hour() {
        let retry_after = |seconds| Some(Duration::from_secs(seconds));
        let pause = |retry_after| Schedule::DEFAULT.pause(1, retry_after, 1.0).as_secs();
        assert_eq!(pause(retry_after(90)), 90);
        assert_eq!(pause(retry_after(0)), 1);
        assert_eq!(pause(retry_after(1_000_000_000)), 3600);
    }
}
