//! Whether a channel's waiting messages will expire before they can be sent.
//!
//! Messages are at risk if they expire before their turn, or before a pause or throttling ends. If 200 codes have ten
//! minutes left and five are sent a minute, 150 are at risk. Messages in RabbitMQ are assumed to have the same lifetime
//! as the channel's latest notifications, or failing that the channel's `expires_after`. If the channel is sending and
//! only the lifetime of those notifications predicts a loss, the finding is a warning, so a newsletter does not page
//! anyone just because the messages before it were login codes.

use chrono::{DateTime, TimeDelta, Utc};

use super::recent_sends;
use crate::findings::backlog::progress::{EXPIRY_HORIZON, Progress};
use crate::findings::budgets::usage_command;
use crate::findings::definition::{Input, define};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::{Condition, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_output::format::{self, number};

/// Fewer expiring messages are not a backlog.
const MIN_EXPIRING: u64 = 10;

/// Lifetimes that differ by less are equal: AMQP timestamps have whole seconds, and claims take time.
const LIFETIME_TOLERANCE: TimeDelta = TimeDelta::seconds(5);

pub(in crate::findings) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::BacklogExpiring,
            Urgency::ByRule,
            "Waiting messages will expire",
            "runbook.md#task-a-backlog-will-expire",
        )
        .reads(&[Input::Queues])
        .alert("NuncioBacklogExpiring", 2)
        .remedy("Get {channel} sending before its messages expire: resume it, repair its provider, start a worker or raise its limit."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    names
        .channels
        .keys()
        .filter_map(|channel| expiring_backlog(status, names, channel, now))
        .collect()
}

fn expiring_backlog(
    status: &StatusSnapshot,
    names: &ConfiguredNames,
    channel: &str,
    now: DateTime<Utc>,
) -> Option<HealthFinding> {
    let progress = status.progress(names, channel, now)?;
    let waiting = status.waiting_messages(channel);
    let (level, count) = waiting.expiring(progress)?;
    let in_ledger: u64 = waiting.in_ledger.iter().map(|(_, count)| count).sum();
    let mut parts = Vec::new();
    if let Some(first) = waiting.in_ledger.iter().map(|(left, _)| *left).min() {
        let (count, first) = (number(in_ledger), format::span(first));
        parts.push(format!(
            "{count} wait in the ledger, and the first expires in {first}."
        ));
    }
    if let Some(left) = (waiting.queue_lifetime(progress)).filter(|_| waiting.in_queue > 0) {
        let (count, left) = (number(waiting.in_queue), format::span(left));
        parts.push(format!(
            "{count} wait in RabbitMQ, and may have only {left} left."
        ));
    }
    let stop = status.outages.stop_of(names, channel);
    let (cause, command) = match (progress, stop.map(|stop| stop.pause)) {
        (_, None) if status.health.exhausted_budget(channel).is_some() => {
            ("Its budget is exhausted.".into(), usage_command(channel))
        }
        (Progress::Sending(rate), _) => (
            format!("The channel sends {} a minute.", number(rate)),
            recent_sends(channel),
        ),
        (_, Some(Some(pause))) => (
            format!("The {} is paused.", pause.part.as_str()),
            Step::Resume(pause.part, pause.name.clone()),
        ),
        (
            Progress::Stopped {
                remaining: Some(_), ..
            },
            None,
        ) => (
            "Its providers are rate limiting requests.".into(),
            Step::List(vec![Condition::Channel(channel.to_owned())]),
        ),
        (_, Some(None)) => ("No provider is available.".into(), Step::Check),
        (_, None) => ("No worker consumes the queue.".into(), Step::Workers),
    };
    parts.push(cause);
    let headline = format!("Up to {} will expire on {channel}", number(count));
    let details = parts.join(" ");
    Some(HealthFinding {
        channel: Some(channel.to_owned()),
        count,
        total: in_ledger + waiting.in_queue,
        ..HealthFinding::new(FindingCode::BacklogExpiring, headline, details, command).rated(level)
    })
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

impl StatusSnapshot {
    pub(crate) fn waiting_messages(&self, channel: &str) -> WaitingMessages {
        let expiry = self.expiries.iter().find(|one| one.channel == channel);
        let queue = self.queues.get(channel);
        let configured = queue.and_then(|queue| queue.expires_after);
        WaitingMessages {
            in_ledger: expiry.map(|one| one.due.clone()).unwrap_or_default(),
            in_queue: queue.map_or(0, |queue| queue.own.messages.into()),
            configured_lifetime: configured.and_then(|after| TimeDelta::from_std(after).ok()),
            observed_lifetime: expiry.and_then(|one| one.observed_lifetime),
        }
    }

    /// How many messages in a stopped channel's queue may expire within an hour.
    pub fn expiring_in_queue(&self, names: &ConfiguredNames, channel: &str) -> usize {
        let now = self.outages.now();
        let progress = now.and_then(|now| self.progress(names, channel, now));
        let waiting = self.waiting_messages(channel);
        match progress.and_then(|progress| waiting.queue_lifetime(progress)) {
            Some(left) if left <= EXPIRY_HORIZON => waiting.in_queue as usize,
            Some(_) | None => 0,
        }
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
}
