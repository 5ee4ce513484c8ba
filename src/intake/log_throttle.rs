//! Rate-limits frequent log messages, and counts the suppressed ones.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::lock::Mutex;

/// The minimum interval between log lines of one kind.
const INTERVAL: Duration = Duration::from_secs(10);

/// When each kind of message was last logged.
#[derive(Debug, Default)]
pub struct LogThrottle(Mutex<BTreeMap<&'static str, LastLogged>>);

#[derive(Debug)]
struct LastLogged {
    at: Instant,
    /// Occurrences since then.
    suppressed: u64,
}

impl LogThrottle {
    /// Records `times` occurrences. Returns the count to log, if a line is due.
    pub(super) fn record(&self, what: &'static str, times: u64, now: Instant) -> Option<u64> {
        let mut throttle = self.0.lock();
        let Some(last) = throttle.get_mut(what) else {
            throttle.insert(
                what,
                LastLogged {
                    at: now,
                    suppressed: 0,
                },
            );
            return Some(times);
        };
        last.suppressed += times;
        if now.duration_since(last.at) < INTERVAL {
            return None;
        }
        last.at = now;
        Some(std::mem::take(&mut last.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_occurrence_is_logged_and_later_ones_are_counted() {
        let throttle = LogThrottle::default();
        let began = Instant::now();
        assert_eq!(throttle.record("not_json", 1, began), Some(1));
        assert_eq!(throttle.record("not_json", 500, began), None);
        assert_eq!(throttle.record("too_large", 2, began), Some(2));
        assert_eq!(throttle.record("not_json", 7, began + INTERVAL), Some(507));
        assert_eq!(throttle.record("not_json", 1, began + INTERVAL), None);
    }
}
