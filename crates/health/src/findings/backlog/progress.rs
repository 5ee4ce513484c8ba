//! How fast a channel sends its backlog, or for how long it is stopped.

use chrono::{DateTime, TimeDelta, Utc};

use crate::status::StatusSnapshot;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::cohort::Cohort;

/// A stop without a known end is assumed to last this much longer.
pub const EXPIRY_HORIZON: TimeDelta = TimeDelta::hours(1);

/// The send rate is that of the best minute within this time.
const RATE_WINDOW: TimeDelta = TimeDelta::minutes(5);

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
    pub(super) fn capacity(self, time: TimeDelta) -> Option<u64> {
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

impl StatusSnapshot {
    /// How a channel's backlog is being sent, if that is known.
    pub(crate) fn progress(
        &self,
        names: &ConfiguredNames,
        channel: &str,
        now: DateTime<Utc>,
    ) -> Option<Progress> {
        if let Some(stop) = self.outages.stop_of(names, channel) {
            return Some(Progress::Stopped {
                elapsed: now - stop.since,
                remaining: stop.until.map(|until| until - now),
                is_pause: stop.pause.is_some(),
            });
        }
        if let Some(resets_at) = self.health.exhausted_budget(channel) {
            return Some(Progress::Stopped {
                elapsed: TimeDelta::zero(),
                remaining: Some(resets_at - now),
                is_pause: false,
            });
        }
        let cohorts = self.health.cohorts.iter();
        let measured = Progress::measure(cohorts.filter(|one| one.channel == channel), now);
        let is_unread = (self.queues.get(channel)).is_some_and(|queue| queue.own.consumers == 0);
        // Workers also stop consuming while they wait for a provider's Retry-After.
        let providers = names.providers_of(channel).iter();
        let waits = providers.filter_map(|name| Some(self.outages.provider(name)?.pause_left));
        measured.or(is_unread.then_some(Progress::Stopped {
            elapsed: TimeDelta::zero(),
            remaining: waits.min().and_then(|wait| TimeDelta::from_std(wait).ok()),
            is_pause: false,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_send_rate_is_unknown_until_a_whole_minute_has_been_measured() {
        let now = DateTime::UNIX_EPOCH + TimeDelta::seconds(30);
        let cohorts = [(0, 30), (1, 60), (2, 3), (9, 5000)].map(|(age, sent)| Cohort {
            start: DateTime::UNIX_EPOCH - TimeDelta::minutes(age),
            sent,
            ..Cohort::default()
        });
        assert_eq!(Progress::measure(cohorts[..2].iter(), now), None);
        let measured = Progress::measure(cohorts.iter(), now);
        assert_eq!(measured, Some(Progress::Sending(60)));
    }
}
