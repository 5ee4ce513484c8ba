//! Whether a channel's waiting messages will expire before they can be sent.
//!
//! Messages are at risk if they expire before their turn, or before a pause or throttling ends. If 200 codes have ten
//! minutes left and five are sent a minute, 150 are at risk. Messages in RabbitMQ are assumed to have the same lifetime
//! as the channel's latest notifications, or failing that the channel's `expires_after`. If the channel is sending and
//! only the lifetime of those notifications predicts a loss, the finding is a warning, so a newsletter does not page
//! anyone just because the messages before it were login codes.

use chrono::{DateTime, TimeDelta, Utc};

use super::Level;
use super::rates::Cohort;

/// Fewer expiring messages are not a backlog.
pub const MIN_EXPIRING: u64 = 10;

/// A stop without a known end is assumed to last this much longer.
pub const EXPIRY_HORIZON: TimeDelta = TimeDelta::hours(1);

/// The send rate is that of the best minute within this time.
const RATE_WINDOW: TimeDelta = TimeDelta::minutes(5);

/// Lifetimes that differ by less are equal: AMQP timestamps have whole seconds, and claims take time.
const LIFETIME_TOLERANCE: TimeDelta = TimeDelta::seconds(5);

/// How a channel's backlog is being sent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Progress {
    /// At this many messages a minute.
    Sending(u64),
    /// Not at all.
    Stopped {
        /// For how long so far.
        elapsed: TimeDelta,
        /// For how much longer, if that is known.
        remaining: Option<TimeDelta>,
        /// An operator has paused it.
        is_pause: bool,
    },
}

impl Progress {
    /// Measures a channel's send rate. `None` until it has sent for a whole minute, because a burst that began late in
    /// a minute looks slow.
    pub fn measure<'a>(
        cohorts: impl Iterator<Item = &'a Cohort>,
        now: DateTime<Utc>,
    ) -> Option<Self> {
        let mut minutes = [0; RATE_WINDOW.num_minutes() as usize];
        for cohort in cohorts {
            let age = usize::try_from((now - cohort.start).num_minutes()).unwrap_or_default();
            if let Some(minute) = minutes.get_mut(age) {
                *minute += cohort.sent + cohort.refused;
            }
        }
        let is_measured = minutes[1] > 0 && minutes[2] > 0;
        let best = minutes.into_iter().max().filter(|_| is_measured);
        best.map(Self::Sending)
    }

    /// How many messages can be sent within `time`; `None` if any number can.
    fn capacity(self, time: TimeDelta) -> Option<u64> {
        match self {
            Self::Sending(per_minute) => {
                Some(per_minute * time.num_seconds().max(0).cast_unsigned() / 60)
            }
            Self::Stopped { remaining, .. } => {
                (time <= remaining.unwrap_or(EXPIRY_HORIZON)).then_some(0)
            }
        }
    }
}

/// One channel's waiting messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WaitingMessages {
    /// Due notifications in the ledger that have an expiry: the time they have left, and their number.
    pub in_ledger: Vec<(TimeDelta, u64)>,
    /// Messages in RabbitMQ. AMQP cannot peek, so their expiry is estimated from the next two fields.
    pub in_queue: u64,
    /// The channel's `expires_after`.
    pub configured_lifetime: Option<TimeDelta>,
    /// The time that the channel's latest notifications had left when they were accepted.
    pub observed_lifetime: Option<TimeDelta>,
}

impl WaitingMessages {
    /// The time that the messages in RabbitMQ probably have left.
    #[must_use]
    pub fn queue_lifetime(&self, progress: Progress) -> Option<TimeDelta> {
        let (observed, configured) = (self.observed_lifetime, self.configured_lifetime);
        let did_not_age = (observed.zip(configured))
            .is_some_and(|(observed, all)| (observed - all).abs() < LIFETIME_TOLERANCE);
        match progress {
            // Messages without a creation time start to age when they leave the queue.
            Progress::Sending(_) if did_not_age => None,
            Progress::Sending(_) => observed.or(configured),
            Progress::Stopped { elapsed, .. } => Some(observed.or(configured)? - elapsed),
        }
    }

    /// How many messages will expire, if that is worth reporting. It is critical unless an operator has paused the
    /// channel, or it rests on the observed lifetime alone.
    #[must_use]
    pub fn expiring(&self, progress: Progress) -> Option<(Level, u64)> {
        let count = self.expected_loss(progress);
        let is_critical = match progress {
            Progress::Stopped { is_pause, .. } => !is_pause,
            Progress::Sending(_) => self.loss(progress, self.configured_lifetime) >= MIN_EXPIRING,
        };
        let level = match is_critical {
            true => Level::Critical,
            false => Level::Warning,
        };
        (count >= MIN_EXPIRING).then_some((level, count))
    }

    /// How many messages will expire.
    #[must_use]
    pub fn expected_loss(&self, progress: Progress) -> u64 {
        self.loss(progress, self.queue_lifetime(progress))
    }

    /// The largest excess, at any time, of the messages that have expired by then over those that can be sent by then.
    fn loss(&self, progress: Progress, queue_lifetime: Option<TimeDelta>) -> u64 {
        let mut deadlines = self.in_ledger.clone();
        deadlines.extend(queue_lifetime.map(|left| (left, self.in_queue)));
        deadlines.sort_unstable();
        let mut due = 0;
        let excess = deadlines.into_iter().filter_map(|(left, count)| {
            due += count;
            Some(due.saturating_sub(progress.capacity(left)?))
        });
        excess.max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::Level::{Critical, Warning};
    use super::*;

    const fn minutes(count: i64) -> TimeDelta {
        TimeDelta::minutes(count)
    }

    fn queue(configured: Option<i64>, observed: Option<i64>) -> WaitingMessages {
        WaitingMessages {
            in_ledger: Vec::new(),
            in_queue: 2000,
            configured_lifetime: configured.map(minutes),
            observed_lifetime: observed.map(minutes),
        }
    }

    fn pause(elapsed: i64, remaining: Option<i64>) -> Progress {
        Progress::Stopped {
            elapsed: minutes(elapsed),
            remaining: remaining.map(minutes),
            is_pause: true,
        }
    }

    #[test]
    fn a_queue_expires_if_it_takes_longer_to_send_than_its_messages_live() {
        let (slow, fast) = (Progress::Sending(60), Progress::Sending(600));
        for (waiting, progress, expected) in [
            (queue(Some(20), None), slow, Some((Critical, 800))),
            (queue(Some(20), Some(18)), slow, Some((Critical, 920))),
            (queue(None, Some(20)), slow, Some((Warning, 800))),
            (queue(Some(20), Some(18)), fast, None),
            // They have no creation time.
            (queue(Some(20), Some(20)), slow, None),
            (queue(None, None), slow, None),
        ] {
            assert_eq!(waiting.expiring(progress), expected, "{waiting:?}");
        }
    }

    #[test]
    fn a_stopped_queue_expires_unless_the_stop_ends_in_time() {
        let outage = Progress::Stopped {
            elapsed: minutes(1),
            remaining: None,
            is_pause: false,
        };
        for (lifetime, progress, expected) in [
            (20, outage, Some((Critical, 2000))),
            (20, pause(0, None), Some((Warning, 2000))),
            (20, pause(1, Some(5)), None),
            (180, pause(0, None), None),
            (180, pause(150, None), Some((Warning, 2000))),
            (180, pause(0, Some(240)), Some((Warning, 2000))),
        ] {
            let waiting = queue(Some(lifetime), None);
            assert_eq!(waiting.expiring(progress), expected, "{progress:?}");
        }
    }

    #[test]
    fn notifications_in_the_ledger_count_by_their_own_expiry() {
        let waiting = |in_ledger| WaitingMessages {
            in_ledger,
            ..WaitingMessages::default()
        };
        let mixed = waiting(vec![(minutes(600), 5000), (minutes(5), 400)]);
        assert_eq!(mixed.expiring(Progress::Sending(60)), Some((Critical, 100)));
        assert_eq!(mixed.expiring(pause(0, None)), Some((Warning, 400)));
        assert_eq!(
            waiting(vec![(minutes(5), 9)]).expiring(pause(0, None)),
            None
        );
    }

    #[test]
    fn the_send_rate_is_unknown_until_a_whole_minute_has_been_measured() {
        let now = DateTime::UNIX_EPOCH + TimeDelta::seconds(30);
        let cohorts = [(0, 30), (1, 60), (2, 3), (9, 5000)].map(|(age, sent)| Cohort {
            start: DateTime::UNIX_EPOCH - minutes(age),
            sent,
            ..Cohort::default()
        });
        assert_eq!(Progress::measure(cohorts[..2].iter(), now), None);
        let measured = Progress::measure(cohorts.iter(), now);
        assert_eq!(measured, Some(Progress::Sending(60)));
    }
}
