//! Operators' pauses, as last read by this process.
//!
//! All workers obey a pause within two seconds, although a slow database can delay that by the time of one query. The
//! messages that a worker had already fetched, at most twice its `concurrency`, wait in the ledger.

use std::sync::{PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, Instant};

use nuncio_ledger::operator::pauses::{Pause, PauseTarget};

/// The remaining time reported for an indefinite pause, so that callers check again.
const INDEFINITE_RECHECK: Duration = Duration::from_hours(1);

/// Read for every message, and nearly always empty.
#[derive(Default)]
pub(super) struct PauseCache(RwLock<Vec<CachedPause>>);

struct CachedPause {
    part: PauseTarget,
    name: String,
    /// The pause ends then even if the ledger is unreachable.
    ends: Option<Instant>,
}

impl PauseCache {
    fn all(&self) -> RwLockReadGuard<'_, Vec<CachedPause>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// The remaining time of a pause, if there is one.
    pub fn left(&self, part: PauseTarget, name: &str) -> Option<Duration> {
        let all = self.all();
        let paused = all.iter().find(|one| one.part == part && one.name == name);
        paused.and_then(CachedPause::left)
    }

    pub fn names(&self, part: PauseTarget) -> Vec<String> {
        let all = self.all();
        let lasting = all
            .iter()
            .filter(|one| one.part == part && one.left().is_some());
        lasting.map(|one| one.name.clone()).collect()
    }

    /// Replaces the cache with the ledger's pauses, and returns the difference.
    pub fn read(&self, pauses: &[Pause]) -> PauseChanges {
        let now = Instant::now();
        let read = pauses.iter().map(|pause| CachedPause {
            part: pause.part,
            name: pause.name.clone(),
            ends: pause.left().and_then(|left| now.checked_add(left)),
        });
        let read: Vec<CachedPause> = read.collect();
        let mut all = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let missing_from = |others: &[CachedPause], these: &[CachedPause]| {
            let is_missing = |one: &&CachedPause| {
                !others
                    .iter()
                    .any(|o| o.part == one.part && o.name == one.name)
            };
            these
                .iter()
                .filter(is_missing)
                .map(|one| (one.part, one.name.clone()))
                .collect()
        };
        let changes = PauseChanges {
            paused: missing_from(&all, &read),
            resumed: missing_from(&read, &all),
        };
        *all = read;
        changes
    }
}

impl CachedPause {
    fn left(&self) -> Option<Duration> {
        let Some(ends) = self.ends else {
            return Some(INDEFINITE_RECHECK);
        };
        let left = ends.saturating_duration_since(Instant::now());
        (!left.is_zero()).then_some(left)
    }
}

/// What changed since the previous poll.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct PauseChanges {
    pub paused: Vec<(PauseTarget, String)>,
    pub resumed: Vec<(PauseTarget, String)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_ends_when_it_expires_or_is_removed_from_the_ledger() {
        let now = chrono::DateTime::UNIX_EPOCH;
        let pause = |name: &str, seconds: Option<i64>| Pause {
            part: PauseTarget::Channel,
            name: name.into(),
            since: now,
            until: seconds.map(|seconds| now + chrono::TimeDelta::seconds(seconds)),
            by: "ann".into(),
            reason: "a test".into(),
            category_change: None,
            now,
        };
        let cache = PauseCache::default();
        let channel = |name: &str| (PauseTarget::Channel, name.to_owned());
        let pauses = [
            pause("sms", Some(60)),
            pause("mail", None),
            pause("old", Some(0)),
        ];
        assert_eq!(cache.read(&pauses).paused.len(), 3);
        assert_eq!(cache.names(PauseTarget::Channel), ["sms", "mail"]);
        assert!(cache.left(PauseTarget::Provider, "sms").is_none());
        assert!(cache.left(PauseTarget::Channel, "sms").is_some());
        let changes = cache.read(&pauses[1..]);
        assert_eq!(changes.resumed, [channel("sms")]);
        assert_eq!(changes.paused, []);
        assert!(cache.left(PauseTarget::Channel, "sms").is_none());
    }
}
