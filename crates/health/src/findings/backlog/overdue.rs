//! Findings about backlogs that wait too long, in the ledger or in RabbitMQ.
//!
//! The limit is 5 minutes. While a channel sends as fast as its own rate or its first provider's `rate` allows, the
//! limit is an hour. A marketing channel has no limit while it reaches half of its own rate, configured or learned.
//!
//! Messages in RabbitMQ are overdue if the last of them will exceed the limit at the current send rate, or no message
//! has left the queue for 2 minutes. Once a channel has sent at its `rate` for a whole hour, it is not catching up, and
//! the limit for these messages is 5 minutes again.

use chrono::{DateTime, TimeDelta, Utc};

use super::{no_worker, recent_sends};
use crate::findings::backlog::progress::Progress;
use crate::findings::broker::is_queue_blocked;
use crate::findings::definition::{Input, define};
use crate::findings::finding::notifications;
use crate::findings::rates::campaigns::is_marketing;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::{Condition, PhaseFilter, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode::Overdue;
use nuncio_domain::health::Level::{Critical, Warning};
use nuncio_ledger::traffic::channel_stats::ChannelCounts;
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::{RichText, text};

/// Busy workers do not explain a notification that has been due for longer than this.
pub(crate) const OVERDUE_AFTER: TimeDelta = TimeDelta::minutes(5);

/// The `cause` of a finding about messages in RabbitMQ.
pub const IN_QUEUE: &str = "queue";

/// Sending at this share of a rate is sending as fast as it allows.
const PACED_SHARE: f64 = 0.8;

/// Beyond this delay the `rate` may be too low for the traffic, so that the backlog never drains.
const MAX_PACED_DELAY: TimeDelta = TimeDelta::hours(1);

/// A consumer that has taken nothing for this long has stalled: the lowest `rate` is one a minute.
const STALLED_AFTER: TimeDelta = TimeDelta::minutes(2);

pub(in crate::findings) const SUBJECT: Subject = Subject {
    definitions: &[define(
        Overdue,
        Urgency::ByRule,
        "Messages are overdue",
        "runbook.md#task-a-backlog-drains-slowly",
    )
    .reads(&[Input::Queues, Input::Sending])
    .alert("NuncioOverdue", 5)
    .remedy("Raise the `rate` or `concurrency` that limits {channel}, or start more workers.")],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let mut all = Vec::new();
    for counts in &status.channels {
        let channel = &counts.channel;
        // Each of these has a finding that says what waits.
        if status.is_held(names, channel)
            || is_queue_blocked(status, channel)
            || no_worker(status, counts).is_some()
        {
            continue;
        }
        let pace = pace(status, names, channel, counts.now);
        all.extend(overdue_in_ledger(counts, &pace));
        all.extend(overdue_in_queue(status, counts, &pace));
    }
    all
}

/// How fast a channel sends.
struct Pace {
    /// Zero if it is unknown.
    per_minute: u64,
    /// The longest wait that is on time.
    max_wait: TimeDelta,
    /// It has sent at its `rate` for [`MAX_PACED_DELAY`], so a backlog may be that old already.
    is_saturated: bool,
    /// A sentence on what limits it.
    limit: String,
}

fn overdue_in_ledger(counts: &ChannelCounts, pace: &Pace) -> Option<HealthFinding> {
    let channel = &counts.channel;
    let since = (counts.waiting_since).filter(|since| counts.now - *since > pace.max_wait)?;
    // Requests in flight show a channel that has not sent for long enough to be measured.
    let (level, cause) = match (pace.per_minute, counts.in_flight) {
        (0, 0) => (
            Critical,
            "Nothing is being sent. Is a worker running for this channel?",
        ),
        _ => (Warning, pace.limit.as_str()),
    };
    let details = text![
        "The oldest has been due since ",
        RichText::since(since, counts.now),
        format!(". {cause}")
    ];
    let headline = format!(
        "{} waiting too long on {channel}",
        notifications(counts.waiting)
    );
    let command = Step::List(vec![
        Condition::Phase(PhaseFilter::Due),
        Condition::Channel(channel.clone()),
    ]);
    let finding = HealthFinding::new(Overdue, headline, details, command).rated(level);
    Some(finding.on_channel(channel, counts.waiting.unsigned_abs()))
}

fn pace(
    status: &StatusSnapshot,
    names: &ConfiguredNames,
    channel: &str,
    now: DateTime<Utc>,
) -> Pace {
    let sent = |progress| match progress {
        Some(Progress::Sending(per_minute)) => per_minute,
        Some(Progress::Stopped { .. }) | None => 0,
    };
    let reaches = |per_minute, rate: f64| per_minute as f64 >= rate * 60.0 * PACED_SHARE;
    let per_minute = sent(status.progress(names, channel, now));
    let providers = names.providers_of(channel);
    let rate_of = |name| names.providers.get(name)?.rate;
    let rate = providers.first().and_then(rate_of);
    let own = status.at_own_rate(names, channel);
    let is_paced = own.is_some() || rate.is_some_and(|rate| reaches(per_minute, rate.per_second()));
    let last_hour = status.health.cohorts.iter();
    let last_hour =
        last_hour.filter(|one| one.channel == channel && now - one.start <= MAX_PACED_DELAY);
    let average = last_hour.map(|one| one.sent + one.refused).sum::<u64>()
        / MAX_PACED_DELAY.num_minutes().unsigned_abs();
    // Channels share a provider's rate.
    let limit = providers.iter().find_map(|name| {
        let cohorts = (status.health.cohorts.iter()).filter(|one| one.provider == *name);
        let shared = sent(Progress::measure(cohorts, now));
        if let Some(rate) = rate_of(name).filter(|rate| reaches(shared, rate.per_second())) {
            return Some(format!("Provider {name} is at its `rate` of {rate}."));
        }
        let (_, rate) = status
            .health
            .learned_rates
            .iter()
            .find(|one| one.0 == *name)?;
        Some(format!(
            "Provider {name} throttles requests, so nuncio has slowed to {rate:.1} a second."
        ))
    });
    let limit = own
        .map(|it| {
            format!(
                "The channel is at its own rate of {:.2} a second.",
                it.per_second
            )
        })
        .or(limit);
    Pace {
        per_minute: own.map_or(per_minute, |it| {
            (it.per_second * 60.0 / it.units_each).ceil() as u64
        }),
        is_saturated: own.is_none() && rate.is_some_and(|rate| reaches(average, rate.per_second())),
        max_wait: if own.is_some() && is_marketing(names, channel) {
            TimeDelta::MAX
        } else if is_paced {
            MAX_PACED_DELAY
        } else {
            OVERDUE_AFTER
        },
        limit: limit
            .unwrap_or_else(|| "Workers are sending, but the providers cannot keep up.".into()),
    }
}

/// AMQP cannot peek at a message's age, so this estimates how long the last one will wait.
fn overdue_in_queue(
    status: &StatusSnapshot,
    counts: &ChannelCounts,
    pace: &Pace,
) -> Option<HealthFinding> {
    let (channel, now) = (&counts.channel, counts.now);
    let depth = u64::from(status.queues.waiting(channel).filter(|depth| *depth > 0)?);
    let ahead = depth + counts.waiting.unsigned_abs();
    let details = match (ahead * 60).checked_div(pace.per_minute) {
        Some(seconds) => {
            let wait = TimeDelta::try_seconds(seconds.cast_signed())?;
            if wait
                <= if pace.is_saturated {
                    OVERDUE_AFTER
                } else {
                    pace.max_wait
                }
            {
                return None;
            }
            let (wait, rate, limit) = (format::span(wait), number(pace.per_minute), &pace.limit);
            format!("At {rate} a minute, the last will wait about {wait}. {limit}")
        }
        None if counts.in_flight > 0 || was_active(status, channel, now - STALLED_AFTER) => {
            return None;
        }
        None => {
            "The queue has a consumer, but nothing has been taken or sent for 2 minutes.".into()
        }
    };
    let headline = format!(
        "{} waiting too long in RabbitMQ on {channel}",
        number(depth)
    );
    let command = recent_sends(channel);
    Some(HealthFinding {
        cause: Some(IN_QUEUE.to_owned()),
        ..HealthFinding::new(Overdue, headline, details, command).on_channel(channel, depth)
    })
}

/// Whether the channel has accepted or sent anything since then.
fn was_active(status: &StatusSnapshot, channel: &str, since: DateTime<Utc>) -> bool {
    let mut cohorts = (status.health.cohorts.iter()).filter(|one| one.channel == channel);
    let mut samples = status.expiries.iter().filter(|one| one.channel == channel);
    cohorts.any(|one| one.start + TimeDelta::minutes(1) > since)
        || samples.any(|one| one.last_accepted_at > Some(since))
}
