//! The rule that finds a failing channel by its results, whatever their cause: many people get nothing, and nothing is sent.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, TimeDelta, Utc};
use serde::{Deserialize, Serialize};

use super::FindingCode::{self, *};

/// Older setbacks do not count, so that a quiet channel's mistyped numbers do not add up.
pub const WINDOW: TimeDelta = TimeDelta::hours(1);

/// A message that waits for longer has a setback. Most people ask for another login code by then.
pub const MAX_WAIT: TimeDelta = TimeDelta::minutes(1);

/// A shorter fault, such as a deploy, needs no operator.
pub const MIN_DURATION: TimeDelta = TimeDelta::minutes(2);

/// Fewer people in a row can all have mistyped their numbers.
const MIN_PEOPLE: u64 = 8;

/// Setbacks must fall into three periods of this many seconds. One bad batch touches at most two.
pub const PERIOD_SECONDS: i32 = 30;
const MIN_PERIODS: usize = 3;

/// A message that has failed, or has waited for longer than [`MAX_WAIT`].
#[derive(Clone, Debug)]
pub struct Setback {
    /// A hash of its recipient.
    pub person: i64,
    /// When it first failed, or began to wait.
    pub at: DateTime<Utc>,
    pub reason: Reason,
    /// The key of its notification, if it has one.
    pub key: Option<String>,
}

/// Why a message was not sent. It has only names and codes, so a post may show it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reason {
    pub stage: Stage,
    /// A stable code, such as `bad_recipient` or `throttled`.
    pub name: String,
    /// These two are known only after a request.
    pub provider: Option<String>,
    pub error_code: Option<String>,
}

/// How far a message got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    RefusedAtIntake,
    Quarantined,
    /// A limit or an opt-out stopped it, on a channel where that is a loss.
    Suppressed,
    /// No request was made yet.
    Waiting,
    /// It expired before any request.
    Expired,
    /// A request certainly had no effect, and could be repeated.
    RequestFailed,
    InDoubt,
    /// The provider refused it for good.
    Refused,
}

/// The messages that a stopped channel has left in RabbitMQ. Each counts as a person.
#[derive(Clone, Copy, Debug)]
pub struct StoppedQueue {
    pub messages: u64,
    pub since: DateTime<Utc>,
}

/// A channel to which the rule applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelFailure {
    pub people: u64,
    pub since: DateTime<Utc>,
    /// The reason that affects the most people.
    pub reason: Reason,
    /// The key of the latest notification with that reason.
    pub example: Option<String>,
}

/// Judges the setbacks that followed a channel's last send. The channel has sent nothing up to `until`.
#[must_use]
pub fn judge(
    setbacks: &[Setback],
    queue: Option<StoppedQueue>,
    until: DateTime<Utc>,
) -> Option<ChannelFailure> {
    let queue = queue.filter(|it| it.messages > 0 && until - it.since > MAX_WAIT);
    let people = BTreeSet::from_iter(setbacks.iter().map(|it| it.person));
    let people = people.len() as u64 + queue.map_or(0, |it| it.messages);
    let times = setbacks.iter().map(|it| it.at);
    let since = times.clone().chain(queue.map(|it| it.since)).min()?;
    let periods = times.map(|at| at.timestamp().div_euclid(PERIOD_SECONDS.into()));
    // AMQP does not say when a queue's messages arrived.
    let is_spread = queue.is_some() || BTreeSet::from_iter(periods).len() >= MIN_PERIODS;
    if people < MIN_PEOPLE || until - since < MIN_DURATION || !is_spread {
        return None;
    }
    let reason = commonest_reason(setbacks);
    let examples = setbacks.iter().filter(|it| it.reason == reason);
    Some(ChannelFailure {
        people,
        since,
        example: examples
            .max_by_key(|it| it.at)
            .and_then(|it| it.key.clone()),
        reason,
    })
}

fn commonest_reason(setbacks: &[Setback]) -> Reason {
    // Failed requests trip the circuit breaker, and so explain the messages behind them.
    let has_failed_request = setbacks
        .iter()
        .any(|it| matches!(it.reason.stage, Stage::RequestFailed | Stage::InDoubt));
    let mut people = BTreeMap::<_, BTreeSet<_>>::new();
    for setback in setbacks {
        if !(has_failed_request && matches!(setback.reason.stage, Stage::Waiting | Stage::Expired))
        {
            people
                .entry(&setback.reason)
                .or_default()
                .insert(setback.person);
        }
    }
    let commonest = people.into_iter().max_by_key(|(_, people)| people.len());
    commonest.map_or_else(
        || Reason::without_request(Stage::Waiting, "waiting"),
        |(reason, _)| reason.clone(),
    )
}

impl Reason {
    /// For a stage that involves no provider.
    #[must_use]
    pub fn without_request(stage: Stage, name: &str) -> Self {
        Self {
            stage,
            name: name.to_owned(),
            provider: None,
            error_code: None,
        }
    }
}

impl Stage {
    /// The findings that report the same fault, and so share an incident with `channel_failing`.
    #[must_use]
    pub const fn related_findings(self) -> &'static [FindingCode] {
        match self {
            Self::RefusedAtIntake | Self::Quarantined => &[Quarantined, IntakeRefused],
            Self::Suppressed => &[Dropped, Unsent],
            Self::Waiting | Self::Expired => &[
                FindingCode::QueueBlocked,
                NoWorker,
                Overdue,
                BacklogExpiring,
                Budget,
                Unrenderable,
                Unsent,
            ],
            Self::RequestFailed => &[Retrying, Overdue, BacklogExpiring, Unsent],
            Self::InDoubt => &[InDoubt, Parked, ResolverStalled, Retrying, Unsent],
            Self::Refused => &[Refusals, Unsent],
        }
    }

    /// Every stage.
    pub const ALL: [Self; 8] = [
        Self::RefusedAtIntake,
        Self::Quarantined,
        Self::Suppressed,
        Self::Waiting,
        Self::Expired,
        Self::RequestFailed,
        Self::InDoubt,
        Self::Refused,
    ];
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> DateTime<Utc> {
        DateTime::UNIX_EPOCH + TimeDelta::seconds(seconds)
    }

    fn setback(person: i64, seconds: i64, stage: Stage) -> Setback {
        Setback {
            person,
            at: at(seconds),
            reason: Reason::without_request(stage, "name"),
            key: Some(format!("key/{seconds}")),
        }
    }

    #[test]
    fn a_channel_fails_from_eight_people_over_two_minutes_and_three_half_minutes() {
        // Messages, people, the seconds between messages, the queue with its start, and the time of the evaluation.
        for (messages, people, gap, queue, until, expected) in [
            (8, 8, 15, None, 120, Some(8)),
            (8, 8, 15, None, 119, None),
            (40, 7, 15, None, 600, None),
            (8, 8, 9, None, 120, Some(8)),
            (8, 8, 8, None, 3000, None),
            (900, 900, 0, None, 3000, None),
            (1, 1, 0, Some((7, 0)), 120, Some(8)),
            (1, 1, 0, Some((6, 0)), 120, None),
            (1, 1, 0, Some((7, 60)), 120, None),
            (8, 8, 0, Some((0, 0)), 120, None),
            (0, 1, 0, Some((8, 0)), 120, Some(8)),
            (0, 1, 0, Some((8, 1)), 120, None),
        ] {
            let setbacks = (0..messages).map(|n| setback(n % people, n * gap, Stage::Refused));
            let stopped = queue.map(|(messages, since)| StoppedQueue {
                messages,
                since: at(since),
            });
            let failure = judge(&Vec::from_iter(setbacks), stopped, at(until));
            assert_eq!(
                failure.map(|it| it.people),
                expected,
                "{messages} {people} {gap} {queue:?} {until}"
            );
        }
    }

    #[test]
    fn the_reason_is_that_of_most_people_unless_they_only_wait_behind_failed_requests() {
        for (few, many, expected) in [
            (Stage::Refused, Stage::Quarantined, Stage::Quarantined),
            (Stage::Refused, Stage::Waiting, Stage::Waiting),
            (Stage::InDoubt, Stage::Waiting, Stage::InDoubt),
            (Stage::RequestFailed, Stage::Expired, Stage::RequestFailed),
        ] {
            let one_person = (0..20).map(|n| setback(0, n, few));
            let others = (1..8).map(|n| setback(n, n * 15, many));
            let failure = judge(&Vec::from_iter(one_person.chain(others)), None, at(200)).unwrap();
            let example = if expected == few { "key/19" } else { "key/105" };
            assert_eq!(
                (failure.reason.stage, failure.example.as_deref()),
                (expected, Some(example))
            );
        }
    }
}
