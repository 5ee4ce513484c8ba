//! Rate-limits frequent log messages, and counts the suppressed ones.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use nuncio_runtime::lock::Mutex;

/// Allows one log line in `SECONDS` for each key. Keys are kept for ever, so they must come from a fixed set.
#[derive(Debug, Default)]
pub struct LogThrottle<const SECONDS: u64, K = ()>(Mutex<BTreeMap<K, LastLogged>>);

#[derive(Debug, Default)]
struct LastLogged {
    at: Option<Instant>,
    /// Occurrences since then.
    suppressed: u64,
}

impl<const SECONDS: u64, K: Ord> LogThrottle<SECONDS, K> {
    /// Records `times` occurrences. Returns the count to log, if a line is due.
    pub fn record(&self, key: K, times: u64, now: Instant) -> Option<u64> {
        let mut keys = self.0.lock();
        let last = keys.entry(key).or_default();
        last.suppressed += times;
        if last
            .at
            .is_some_and(|at| now - at < Duration::from_secs(SECONDS))
        {
            return None;
        }
        last.at = Some(now);
        Some(std::mem::take(&mut last.suppressed))
    }
}

impl<const SECONDS: u64> LogThrottle<SECONDS> {
    /// Records an occurrence, and returns whether to log it.
    pub fn is_due(&self) -> bool {
        self.record((), 1, Instant::now()).is_some()
    }

    /// Makes the next occurrence due. Returns whether any was logged since the last reset.
    pub fn reset(&self) -> bool {
        self.0.lock().remove(&()).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_occurrence_is_logged_and_later_ones_are_counted() {
        const INTERVAL: Duration = Duration::from_secs(10);
        let throttle = LogThrottle::<10, &str>::default();
        let began = Instant::now();
        assert_eq!(throttle.record("not_json", 1, began), Some(1));
        assert_eq!(throttle.record("not_json", 500, began), None);
        assert_eq!(throttle.record("too_large", 2, began), Some(2));
        assert_eq!(throttle.record("not_json", 7, began + INTERVAL), Some(507));
        assert_eq!(throttle.record("not_json", 1, began + INTERVAL), None);
    }
}
