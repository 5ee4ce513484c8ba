//! The finding `channel_failing`. It has two triggers: requests that keep failing, and people who get nothing.
//!
//! The first trigger applies under either policy, and needs only one message: requests or connections have kept failing
//! for 10 minutes, and none was accepted. Throttling does not count, and recipients that an SMTP relay defers count
//! only from 5 messages on. If circuit breakers then stop the channel, the finding stays while a failed message waits
//! for its retry, and for at least an hour after the last failure.
//!
//! The second trigger applies to an at-least-once channel. It reads the statistics, and is delayed if they are behind.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, TimeDelta, Utc};

use crate::causes;
use crate::findings::definition::{Input, define};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::failing_channel::{Reason, Stage};
use nuncio_domain::message::identity::notification_id;
use nuncio_domain::send::outcome::NotSent;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::traffic::channel_stats::ChannelCounts;
use nuncio_ledger::unsent::setbacks::{Setback, SetbackPeriods};
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::{RichText, text};

/// Retries are at most five minutes apart by default, so a request that still fails has failed in each half of this.
const FAILING_AFTER: TimeDelta = TimeDelta::minutes(10);

/// Older setbacks do not count, so that a quiet channel's mistyped numbers do not add up.
pub(crate) const WINDOW: TimeDelta = TimeDelta::hours(1);

/// A message that waits for longer has a setback. Most people ask for another login code by then.
const MAX_WAIT: TimeDelta = TimeDelta::minutes(1);

/// A shorter fault, such as a deploy, needs no operator.
pub(crate) const MIN_DURATION: TimeDelta = TimeDelta::minutes(2);

/// Fewer people in a row can all have mistyped their numbers.
const MIN_PEOPLE: u64 = 8;

/// Setbacks must fall into three periods of this many seconds. One bad batch touches at most two.
const PERIOD_SECONDS: i32 = 30;
const MIN_PERIODS: usize = 3;

/// The setbacks that [`judge`] needs.
pub(crate) const PERIODS: SetbackPeriods = SetbackPeriods {
    window: WINDOW,
    min_idle: MIN_DURATION,
    max_wait: MAX_WAIT,
    period_seconds: PERIOD_SECONDS,
};

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::ChannelFailing,
            Urgency::Critical,
            "Messages keep failing",
            "runbook.md#task-a-channel-sends-nothing",
        )
        .reads(&[Input::Queues, Input::Sending, Input::Statistics])
        .acknowledgeable()
        .remedy("Correct what stops the messages of {channel}, in your application, nuncio's configuration or the provider's account."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    status
        .channels
        .iter()
        .filter_map(|it| status.failing_channel(names, it))
        .collect()
}

impl StatusSnapshot {
    fn failing_channel(
        &self,
        names: &ConfiguredNames,
        counts: &ChannelCounts,
    ) -> Option<HealthFinding> {
        let by_requests = self.failing_requests(names, counts);
        let (channel, Some(failure)) = (
            &counts.channel,
            self.channel_failure(names, &counts.channel),
        ) else {
            return by_requests;
        };
        let details = text![
            "It has sent nothing since their messages began to fail at ",
            RichText::since(failure.since, counts.now),
            format!(
                ". The commonest reason: {}.",
                causes::describe_reason(&failure.reason)
            ),
        ];
        let headline = format!(
            "{} people get no messages on {channel}",
            number(failure.people)
        );
        let command = match (failure.reason.stage, &failure.example) {
            (_, Some(key)) => Step::Explain(notification_id(channel, key)),
            (Stage::Quarantined, None) => Step::ListQuarantine {
                channel: Some(channel.clone()),
            },
            (_, None) => Step::Workers,
        };
        let finding = HealthFinding::new(FindingCode::ChannelFailing, headline, details, command);
        Some(HealthFinding {
            cause: Some(failure.reason.name),
            example: failure.example,
            since: Some(failure.since),
            waiting: by_requests.and_then(|it| it.waiting),
            ..finding.on_channel(channel, failure.people)
        })
    }

    /// Applies [`judge`], unless an operator has paused the channel.
    pub(crate) fn channel_failure(
        &self,
        names: &ConfiguredNames,
        channel: &str,
    ) -> Option<ChannelFailure> {
        let idle = self
            .health
            .idle_channels
            .iter()
            .find(|it| it.channel == channel)?;
        let stop = self.outages.stop_of(names, channel);
        if stop.as_ref().is_some_and(|stop| stop.pause.is_some()) {
            return None;
        }
        // Throttling stops a channel that sends nothing, even though it does not keep the breaker open.
        let throttled = idle
            .setbacks
            .iter()
            .filter(|it| it.reason.name == NotSent::Throttled.as_str());
        let stopped_since = throttled
            .map(|it| it.at)
            .chain(stop.map(|it| it.since))
            .min();
        let queue = self.queues.waiting(channel).zip(stopped_since);
        let queue = queue.map(|(messages, since)| StoppedQueue {
            messages: messages.into(),
            since: since.max(idle.since),
        });
        // A paused provider may be the only one for some recipients.
        let mut providers = names.providers_of(channel).iter();
        let is_partly_paused =
            providers.any(|it| self.outages.pause(PauseTarget::Provider, it).is_some());
        let mut setbacks = idle.setbacks.clone();
        setbacks.retain(|it| {
            !(is_partly_paused && matches!(it.reason.stage, Stage::Waiting | Stage::Expired))
        });
        judge(&setbacks, queue, idle.until)
    }

    /// Reports an outage, whether or not it has tripped the circuit breakers.
    fn failing_requests(
        &self,
        names: &ConfiguredNames,
        counts: &ChannelCounts,
    ) -> Option<HealthFinding> {
        let channel = &counts.channel;
        let stop = self.outages.stop_of(names, channel);
        if stop.as_ref().is_some_and(|stop| stop.pause.is_some())
            || self.health.exhausted_budget(channel).is_some()
        {
            return None;
        }
        let failed = self
            .health
            .failed_requests
            .iter()
            .find(|one| one.channel == *channel)?;
        let keeps_failing = failed.last_at - failed.first_at >= FAILING_AFTER / 2
            && (!failed.is_over || counts.now - failed.last_at < FAILING_AFTER);
        let is_lasting =
            counts.now - failed.first_at >= FAILING_AFTER && (keeps_failing || stop.is_some());
        let details = text![
            "No provider has accepted one since they began to fail at ",
            RichText::since(failed.first_at, counts.now),
            RichText::verbatim(format!(
                ". The latest was for {}: {}.",
                format::key(&failed.key),
                failed.reason
            )),
        ];
        let headline = format!("Requests keep failing on {channel}");
        let command = Step::Explain(notification_id(channel, &failed.key));
        let code = FindingCode::ChannelFailing;
        let finding = HealthFinding::new(code, headline, details, command);
        is_lasting.then(|| HealthFinding {
            cause: Some(failed.reason.clone()),
            example: Some(failed.key.clone()),
            since: Some(failed.first_at),
            waiting: Some(failed.retrying.unsigned_abs()),
            ..finding.on_channel(channel, failed.messages.unsigned_abs())
        })
    }
}

/// The messages that a stopped channel has left in RabbitMQ. Each counts as a person.
#[derive(Clone, Copy, Debug)]
struct StoppedQueue {
    messages: u64,
    since: DateTime<Utc>,
}

/// A channel to which the rule applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ChannelFailure {
    pub people: u64,
    pub since: DateTime<Utc>,
    /// The reason that affects the most people.
    pub reason: Reason,
    /// The key of the latest notification with that reason.
    pub example: Option<String>,
}

/// Judges the setbacks that followed a channel's last send. The channel has sent nothing up to `until`.
fn judge(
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

/// The findings that report the same fault, and so share an incident with `channel_failing`.
pub const fn related_findings(stage: Stage) -> &'static [FindingCode] {
    use FindingCode::*;
    match stage {
        Stage::RefusedAtIntake | Stage::Quarantined => &[Quarantined, IntakeRefused],
        Stage::Suppressed => &[Dropped, Unsent],
        Stage::Waiting | Stage::Expired => &[
            QueueBlocked,
            NoWorker,
            Overdue,
            BacklogExpiring,
            Budget,
            Unrenderable,
            Unsent,
        ],
        Stage::RequestFailed => &[Retrying, Overdue, BacklogExpiring, Unsent],
        Stage::InDoubt => &[InDoubt, Parked, ResolverStalled, Retrying, Unsent],
        Stage::Refused => &[Refusals, Unsent],
    }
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
