//! The transitions of findings and incidents. The [crate documentation](crate#the-lifecycle) explains them.

use chrono::{DateTime, TimeDelta, Utc};

use nuncio_domain::health::Level;
use nuncio_domain::health::history::{CONFIRM_AFTER, FindingEvent};

/// Several times the longest pause between evaluations, and between the probes of an unavailable provider.
pub(super) const CLEAR_AFTER: TimeDelta = TimeDelta::minutes(5);

/// If no process could check a finding for this long, its channel was removed and is not merely down.
const EXPIRE_AFTER: TimeDelta = TimeDelta::days(1);

/// The part of a finding or an incident that the transitions change.
#[derive(Clone, Copy, Debug)]
pub(super) struct State {
    pub is_confirmed: bool,
    pub level: Level,
    pub highest_level: Level,
    pub ended_at: Option<DateTime<Utc>>,
}

/// What the evaluations have shown about a finding or an incident.
#[derive(Clone, Copy, Debug)]
pub(super) enum Evidence {
    /// It is present, and has not been more urgent than `level` since then.
    Present { level: Level, since: DateTime<Utc> },
    /// It has been over since then.
    Cleared { since: DateTime<Utc> },
    /// No process could tell since then, but one may later.
    Unchecked { since: DateTime<Utc> },
    /// The data that showed it has been too old since then, so no process will be able to tell.
    Forgotten { since: DateTime<Utc> },
    /// Its members give it this level. They have already waited.
    Assigned(Level),
    /// It ended at that time, and there is nothing to wait for.
    Closed { at: DateTime<Utc> },
    /// It is unchanged, but operators have something new to learn.
    Renewed,
}

impl State {
    /// Makes the transition that is due, and returns its event. An unconfirmed state ends without one.
    pub fn advance(&mut self, evidence: Evidence, now: DateTime<Utc>) -> Option<FindingEvent> {
        use {Evidence::*, FindingEvent::*};
        let has_lasted = |since: DateTime<Utc>, delay: TimeDelta| now - since >= delay;
        let clear_after = if self.is_confirmed {
            CLEAR_AFTER
        } else {
            CONFIRM_AFTER
        };
        match evidence {
            Present { level, since } if !self.is_confirmed => has_lasted(since, CONFIRM_AFTER)
                .then(|| {
                    (self.is_confirmed, self.level, self.highest_level) = (true, level, level);
                    Began
                }),
            // The most urgent level sorts first.
            Present { level, since } if level < self.level || has_lasted(since, CLEAR_AFTER) => {
                self.set_level(level)
            }
            Assigned(level) => self.set_level(level),
            Cleared { since } if has_lasted(since, clear_after) => self.end(Ended, since),
            Closed { at } => self.end(Ended, at),
            Unchecked { since } if has_lasted(since, EXPIRE_AFTER) => self.end(Expired, since),
            Forgotten { since } if has_lasted(since, CLEAR_AFTER) => self.end(Expired, since),
            Renewed => self.is_confirmed.then_some(Began),
            Present { .. } | Cleared { .. } | Unchecked { .. } | Forgotten { .. } => None,
        }
    }

    fn set_level(&mut self, level: Level) -> Option<FindingEvent> {
        let event = match level.cmp(&self.level) {
            std::cmp::Ordering::Less => FindingEvent::Escalated,
            std::cmp::Ordering::Equal => return None,
            std::cmp::Ordering::Greater => FindingEvent::Downgraded,
        };
        (self.level, self.highest_level) = (level, level.min(self.highest_level));
        Some(event)
    }

    fn end(&mut self, event: FindingEvent, at: DateTime<Utc>) -> Option<FindingEvent> {
        self.ended_at = Some(at);
        self.is_confirmed.then_some(event)
    }
}
