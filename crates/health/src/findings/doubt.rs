//! Findings about open notifications that make no progress.
//!
//! For `long_pause`, messages in RabbitMQ are assumed to have waited since the pause began.

use chrono::TimeDelta;

use super::findings::HealthFinding;
use super::{OVERDUE_AFTER, StatusSnapshot};
use crate::next_step::example::explain_command;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::message::identity::notification_id;
use nuncio_domain::send::outcome::{Doubt, describe_doubt};
use nuncio_ledger::process::processes::ProcessRecord;
use nuncio_ledger::query::stuck::StuckGroup;
use nuncio_ledger::traffic::channel_stats::{ChannelCounts, MAX_COUNTED};
use nuncio_ledger::unsent::missing_template::MissingTemplate;
use nuncio_ledger::unsent::orphans::{self, OrphanSummary};
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::{RichText, text};

/// How long a due notification waits before the lack of a worker is reported. A restart takes less.
const UNCLAIMED_AFTER: TimeDelta = TimeDelta::seconds(30);

/// Fewer notifications in doubt are reported only after [`OVERDUE_AFTER`]: a healthy day has some timeouts.
const MANY_IN_DOUBT: i64 = 20;

/// A pause that holds messages for this long may have been forgotten.
const LONG_PAUSE: TimeDelta = TimeDelta::hours(1);

impl StatusSnapshot {
    pub(super) fn stalls(&self, names: &ConfiguredNames) -> Vec<HealthFinding> {
        let mut all: Vec<_> = self.stuck.iter().filter_map(parked).collect();
        for counts in &self.channels {
            if !self.is_held(names, &counts.channel) {
                match self.no_worker(counts) {
                    _ if self.is_queue_blocked(&counts.channel) => {}
                    Some(finding) => all.push(finding),
                    None => all.extend(self.overdue(names, counts)),
                }
                all.extend(retrying(counts));
            }
            all.extend(self.failing_channel(names, counts));
            all.extend(self.long_pause(names, counts));
            all.extend(self.in_doubt(counts));
        }
        all.extend(self.missing_templates.iter().map(unrenderable));
        all.extend(orphans::summarize(&self.orphans).iter().map(not_configured));
        all
    }

    fn no_worker(&self, counts: &ChannelCounts) -> Option<HealthFinding> {
        let channel = &counts.channel;
        let queue = self.queues.get(channel).map(|queue| &queue.own);
        let in_queue = u64::from(queue.map_or(0, |queue| queue.messages));
        let is_unclaimed =
            (counts.waiting_since).is_some_and(|since| counts.now - since > UNCLAIMED_AFTER);
        let is_unread = in_queue > 0 && queue.is_some_and(|queue| queue.consumers == 0);
        let (applies, headline) = match self.processes.iter().any(ProcessRecord::is_running_worker)
        {
            true => (
                is_unread && counts.in_flight == 0,
                "No worker consumes the queue of",
            ),
            false => (in_queue > 0 || is_unclaimed, "No worker is running for"),
        };
        let details = format!(
            "Waiting: {} in the ledger{}. They are sent when a worker starts, unless they expire first.",
            notifications(counts.waiting),
            self.describe_queued(in_queue)
        );
        let text = [
            format!("{headline} {channel}"),
            details,
            "nuncio workers".to_owned(),
        ];
        let finding = HealthFinding::new(FindingCode::NoWorker, text);
        applies.then(|| finding.on_channel(channel, counts.waiting.unsigned_abs() + in_queue))
    }

    fn long_pause(&self, names: &ConfiguredNames, counts: &ChannelCounts) -> Option<HealthFinding> {
        let channel = &counts.channel;
        let pause = self.outages.stop_of(names, channel)?.pause?;
        let in_queue = u64::from(self.queues.waiting(channel).unwrap_or_default());
        // AMQP cannot peek at a message's age.
        let oldest = counts.waiting_since.filter(|_| in_queue == 0);
        let count = (counts.waiting + counts.in_line).unsigned_abs() + in_queue;
        let held = counts.now - pause.since.max(oldest.unwrap_or(pause.since));
        let text = [
            format!("{} held by a long pause on {channel}", number(count)),
            format!("It has held them for up to {}.", format::span(held)),
            format!("nuncio resume --{} {}", pause.part.as_str(), pause.name),
        ];
        let finding = HealthFinding::new(FindingCode::LongPause, text);
        (count > 0 && held >= LONG_PAUSE && pause.category_change.is_none())
            .then(|| finding.on_channel(channel, count))
    }

    fn in_doubt(&self, counts: &ChannelCounts) -> Option<HealthFinding> {
        let (channel, since) = (&counts.channel, counts.doubt_since?);
        let backlogs = (self.backlogs.iter()).filter(|one| one.channels.contains(channel));
        let is_neglected = counts.neglected > 0 && backlogs.clone().all(|one| one.rate.is_none());
        let is_lasting = counts.in_doubt > 0 && counts.now - since >= OVERDUE_AFTER;
        let (code, outlook, command) = if is_neglected {
            let outlook =
                ". They are not being checked. Is a process with the role `resolver` running?";
            (
                FindingCode::ResolverStalled,
                outlook,
                "nuncio workers".to_owned(),
            )
        } else if is_lasting || counts.in_doubt >= MANY_IN_DOUBT {
            let outlook = ". The resolver is checking them, and parks what it cannot settle.";
            (
                FindingCode::InDoubt,
                outlook,
                format!("nuncio list --phase resolving --channel {channel}"),
            )
        } else {
            return None;
        };
        let details = text![
            "The oldest doubt began at ",
            RichText::since(since, counts.now),
            outlook
        ];
        let details = backlogs.fold(details, |text, backlog| text.then(format!(" {backlog}")));
        let count = counts.in_doubt.max(counts.neglected).unsigned_abs();
        let headline = format!("{} in doubt on {channel}", number(count));
        Some(HealthFinding::with_times(code, headline, details, command).on_channel(channel, count))
    }
}

fn parked(group: &StuckGroup) -> Option<HealthFinding> {
    let cause = Doubt::from_name(&group.cause).map_or("for an unknown cause", describe_doubt);
    let channel = format::name(&group.channel);
    let details = text![
        format!("{} parked, in doubt since ", notifications(group.parked)),
        RichText::since(group.oldest, group.now),
        format!(": {cause}."),
    ];
    let headline = format!("{} parked on {channel}", number(group.parked));
    let command = format!(
        "nuncio list --phase parked --channel {channel} --provider {} --cause {}",
        format::name(&group.provider),
        format::name(&group.cause)
    );
    let finding = HealthFinding::with_times(FindingCode::Parked, headline, details, command);
    (group.parked > 0).then(|| HealthFinding {
        provider: Some(group.provider.clone()),
        cause: Some(group.cause.clone()),
        ..finding.on_channel(&group.channel, group.parked.unsigned_abs())
    })
}

fn retrying(counts: &ChannelCounts) -> Option<HealthFinding> {
    let (channel, count) = (&counts.channel, counts.retrying.unsigned_abs());
    let text = [
        format!("{} waiting for a retry on {channel}", number(count)),
        "They came due over 15 minutes ago, and no provider has accepted them yet.".to_owned(),
        format!("nuncio list --phase retrying --channel {channel}"),
    ];
    (count > 0).then(|| HealthFinding::new(FindingCode::Retrying, text).on_channel(channel, count))
}

fn unrenderable(group: &MissingTemplate) -> HealthFinding {
    let (channel, provider) = (format::name(&group.channel), format::name(&group.provider));
    let details = text![
        format!("No request can be built for provider {provider} since "),
        RichText::since(group.since, group.now),
        RichText::verbatim(format!(
            ". The history of {} shows why.",
            format::key(&group.key)
        )),
    ];
    let headline = format!("{} cannot be sent on {channel}", number(group.rows));
    let command = explain_command(notification_id(&group.channel, &group.key));
    let finding = HealthFinding::with_times(FindingCode::Unrenderable, headline, details, command);
    HealthFinding {
        provider: Some(group.provider.clone()),
        example: Some(group.key.clone()),
        ..finding.on_channel(&group.channel, group.rows.unsigned_abs())
    }
}

fn not_configured(summary: &OrphanSummary<'_>) -> HealthFinding {
    let headline = format!(
        "Missing configuration for {}",
        format::name(summary.channel)
    );
    let text = [headline, summary.message() + ".", summary.command()];
    let finding = HealthFinding::new(FindingCode::NotConfigured, text);
    HealthFinding {
        provider: summary.provider.map(str::to_owned),
        ..finding.on_channel(summary.channel, summary.count().unsigned_abs())
    }
}

/// "1 notification", "10,000 or more notifications".
pub(super) fn notifications(count: i64) -> String {
    match count {
        1 => "1 notification".to_owned(),
        many if many > MAX_COUNTED => format!("{} or more notifications", number(MAX_COUNTED)),
        many => format!("{} notifications", number(many)),
    }
}
