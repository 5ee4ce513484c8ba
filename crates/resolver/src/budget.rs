//! `resolver.max_resends`: keeps an outage from ending in a burst of possible duplicates.

use std::time::{Duration, Instant};

/// The resends that one process may make per period.
pub(super) struct ResendBudget {
    max: u32,
    period: Duration,
    left: u32,
    refill_at: Instant,
}

impl ResendBudget {
    pub(super) fn new(max: u32, period: Duration, now: Instant) -> Self {
        Self {
            max,
            period,
            left: max,
            refill_at: now,
        }
    }

    pub(super) fn available(&self, now: Instant) -> u32 {
        if now >= self.refill_at {
            self.max
        } else {
            self.left
        }
    }

    /// Takes one resend, if there is one. A period starts with its first resend.
    pub(super) fn try_take(&mut self, now: Instant) -> bool {
        if now >= self.refill_at {
            (self.left, self.refill_at) = (self.max, now + self.period);
        }
        let granted = self.left > 0;
        self.left -= u32::from(granted);
        granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_refills_each_period_and_does_not_accumulate() {
        let start = Instant::now();
        let mut budget = ResendBudget::new(2, Duration::from_secs(5), start);
        for (second, expected) in [(0, 2), (4, 0), (5, 2), (60, 2), (64, 0)] {
            let now = start + Duration::from_secs(second);
            assert_eq!(budget.available(now), expected);
            let granted: u32 = (0..9).map(|_| u32::from(budget.try_take(now))).sum();
            assert_eq!(granted, expected, "at {second} s");
        }
    }
}
