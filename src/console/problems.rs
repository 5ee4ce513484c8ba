//! Turns a status snapshot into the start page's list of problems, each with a next step.

use std::fmt::Display;

use super::problem_card::StatusProblem;
use super::{filters, links};
use crate::broker::queue_depth::QueueDepth;
use crate::config::ConfiguredNames;
use crate::domain::outcome::{Doubt, describe_doubt};
use crate::ledger::control::breakers::UnavailableProvider;
use crate::ledger::control::pauses::{Pause, PauseTarget};
use crate::ledger::event::EventBacklog;
use crate::ledger::quarantine::review::QuarantinedRow;
use crate::ledger::query::stuck::StuckGroup;
use crate::ledger::status::backlog::Backlog;
use crate::ledger::status::channel_stats::{ChannelCounts, MAX_COUNTED};
use crate::ledger::status::missing_template::MissingTemplate;
use crate::ledger::status::orphans::{self, OrphanSummary};
use crate::ledger::status::processes::ProcessRecord;
use crate::ops::status::outages::{describe_pause, describe_provider};
use crate::ops::status::{MAX_QUARANTINED, OVERDUE_AFTER, StatusSnapshot};
use crate::ops::workers::crash_loops;
use crate::output::format;
use crate::output::rich_text::{RichText, text};

/// What [`find`] checks, as shown to operators.
pub(super) const CHECKS: [&str; 13] = [
    "notifications in doubt or parked",
    "overdue notifications",
    "unavailable providers and pauses",
    "crash-looping workers",
    "channels and providers missing from the configuration",
    "messages quarantined within the last hour",
    "undelivered events",
    "queues and dead letters in RabbitMQ",
    "unreadable or delayed outboxes",
    "delivery, refusal, bounce and complaint rates",
    "missing receipts",
    "backlogs that will expire",
    "the last reconciliation",
];

/// All current problems, urgent ones first.
pub(super) fn find(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<StatusProblem> {
    let (outages, channels) = (&status.outages, &status.channels);
    let stopped = outages.stopped_channels(names);
    // A stopped channel is reported through its outage.
    let (stopped, running): (Vec<_>, Vec<_>) =
        (channels.iter()).partition(|one| stopped.contains(&&*one.channel));
    let blocked_by = |part, name: &String| {
        let affected = stopped.iter().filter(|one| match part {
            PauseTarget::Channel => one.channel == *name,
            PauseTarget::Provider => names.providers_of(&one.channel).contains(name),
        });
        blocked(affected.copied(), status)
    };
    let mut all: Vec<_> = status.stuck.iter().filter_map(parked).collect();
    let providers = outages.unavailable.iter();
    all.extend(
        providers.map(|one| unavailable(one, blocked_by(PauseTarget::Provider, &one.provider))),
    );
    all.extend(crash_loops(&status.processes).iter().map(|host| {
        StatusProblem::new(true, "A worker is crash-looping", host.to_string())
            .link("View workers", "/workers".into())
    }));
    all.extend(status.findings(names).into_iter().map(StatusProblem::from));
    all.extend(status.queues.error.as_deref().map(broker_unreachable));
    // Its own finding explains why such a channel is not sending.
    let mut running = running;
    running.retain(|one| status.health.exhausted_budget(&one.channel).is_none());
    all.extend(no_worker(&running, status));
    all.extend(running.into_iter().filter_map(overdue));
    all.extend((channels.iter()).filter_map(|one| in_doubt(one, &status.backlogs)));
    let active = status.backlogs.iter().filter(|one| one.rate.is_some());
    all.extend(active.map(|backlog| {
        let href = links::list(&[("phase", "sending"), ("provider", &backlog.provider)]);
        let (rows, provider) = (
            format::number(backlog.rows),
            format::name(&backlog.provider),
        );
        StatusProblem::new(
            false,
            format!("{rows} being checked at {provider}"),
            backlog.to_string(),
        )
        .link("View", href)
    }));
    all.extend(status.missing_templates.iter().map(missing_template));
    all.extend(orphans::summarize(&status.orphans).iter().map(orphaned));
    all.extend(status.queues.dead_letters().map(dead_letters));
    all.extend((outages.pauses.iter()).map(|one| paused(one, blocked_by(one.part, &one.name))));
    all.extend(quarantined(&status.quarantined));
    all.extend(status.events.iter().filter_map(late_events));
    all.sort_by_key(|problem| !problem.urgent);
    all
}

/// " 5,000 notifications waiting in the ledger, 30 expiring within an hour. 9 waiting in RabbitMQ."
fn blocked<'a>(
    channels: impl Iterator<Item = &'a ChannelCounts>,
    status: &StatusSnapshot,
) -> String {
    let (mut waiting, mut expiring, mut messages) = (0, 0, 0);
    for channel in channels {
        waiting += channel.waiting;
        expiring += channel.expiring;
        messages += status.queues.waiting(&channel.channel).unwrap_or_default();
    }
    let mut text = match (waiting, expiring) {
        (0, _) => String::new(),
        (_, 0) => format!(" {} waiting in the ledger.", count(waiting)),
        (_, _) => format!(
            " {} waiting in the ledger, {} expiring within an hour.",
            count(waiting),
            format::number(expiring)
        ),
    };
    if messages > 0 {
        text += &format!(" {} waiting in RabbitMQ.", format::number(messages));
    }
    text
}

fn broker_unreachable(error: &str) -> StatusProblem {
    let message = format!(
        "The console cannot reach RabbitMQ: {error}. Queue depths are unknown. Workers that cannot reach it either \
         receive no new messages."
    );
    StatusProblem::new(true, "RabbitMQ is unreachable", message)
}

fn no_worker(channels: &[&ChannelCounts], status: &StatusSnapshot) -> Option<StatusProblem> {
    let waiting = channels.iter().filter_map(|one| {
        let messages = status.queues.waiting(&one.channel).filter(|n| *n > 0)?;
        Some(format!(
            "{} for {}",
            format::number(messages),
            format::name(&one.channel)
        ))
    });
    let waiting = waiting.collect::<Vec<_>>().join(", ");
    if waiting.is_empty()
        || status
            .processes
            .iter()
            .any(ProcessRecord::is_running_worker)
    {
        return None;
    }
    let message = format!(
        "No worker is running, and messages are waiting in RabbitMQ: {waiting}. They are sent when a worker starts, \
         unless they expire first."
    );
    Some(
        StatusProblem::new(true, "No worker is running", message)
            .link("View workers", "/workers".into()),
    )
}

fn unavailable(provider: &UnavailableProvider, blocked: String) -> StatusProblem {
    let (name, needs_probe) = (&provider.provider, provider.cause.needs_probe());
    let headline = format!("Provider {} is unavailable", format::name(name));
    let href = links::list(&[("phase", "queued"), ("provider", name)]);
    let message = describe_provider(provider).then(blocked);
    let problem = StatusProblem::new(needs_probe, headline, message).link("View queued", href);
    match needs_probe {
        true => problem.button("Test now", "/test", PauseTarget::Provider, name),
        false => problem,
    }
}

fn paused(pause: &Pause, blocked: String) -> StatusProblem {
    let headline = format!("{} is paused", format::name(&pause.name));
    let href = links::list(&[("phase", "queued"), (pause.part.as_str(), &pause.name)]);
    StatusProblem::new(false, headline, describe_pause(pause).then(blocked))
        .link("View queued", href)
        .button("Resume", "/resume", pause.part, &pause.name)
}

fn parked(group: &StuckGroup) -> Option<StatusProblem> {
    let cause = Doubt::from_name(&group.cause).map_or("for an unknown cause", describe_doubt);
    let (channel, parked) = (format::name(&group.channel), count(group.parked));
    let message = text![
        format!("{parked} parked for your decision, in doubt since "),
        RichText::since(group.oldest, group.now),
        format!(": {cause}."),
    ];
    let href = links::list(&[
        ("channel", &group.channel),
        ("provider", &group.provider),
        ("cause", &group.cause),
    ]);
    let headline = headline(group.parked, "parked", &channel);
    (group.parked > 0).then(|| StatusProblem::new(true, headline, message).link("Decide", href))
}

fn in_doubt(channel: &ChannelCounts, backlogs: &[Backlog]) -> Option<StatusProblem> {
    let is_active = |one: &Backlog| one.rate.is_some() && one.channels.contains(&channel.channel);
    let is_neglected = channel.neglected > 0 && !backlogs.iter().any(is_active);
    let (name, since) = (format::name(&channel.channel), channel.doubt_since?);
    let message = match is_neglected {
        true => text![format!(
            "{name}: {} in doubt and not being checked. Is a process with the role `resolver` running?",
            count(channel.neglected)
        )],
        false if channel.in_doubt == 0 => return None,
        false => text![
            format!(
                "{name}: {} in doubt, the oldest since ",
                count(channel.in_doubt)
            ),
            RichText::since(since, channel.now),
            ". The resolver is checking them, and parks what it cannot settle.",
        ],
    };
    let href = links::list(&[("phase", "sending"), ("channel", &channel.channel)]);
    let headline = headline(channel.in_doubt.max(channel.neglected), "in doubt", &name);
    Some(StatusProblem::new(is_neglected, headline, message).link("View", href))
}

fn overdue(channel: &ChannelCounts) -> Option<StatusProblem> {
    let since = (channel.waiting_since).filter(|since| channel.now - *since > OVERDUE_AFTER)?;
    let is_idle = channel.in_flight == 0;
    let message = text![
        format!(
            "{}: {} due since ",
            format::name(&channel.channel),
            count(channel.waiting)
        ),
        RichText::since(since, channel.now),
        match is_idle {
            true => ". Nothing is being sent. Is a worker running for this channel?",
            false => ". Workers are sending, but the providers cannot keep up.",
        },
    ];
    let href = links::list(&[("phase", "queued"), ("channel", &channel.channel)]);
    let waiting = filters::number(channel.waiting, Some(MAX_COUNTED));
    let headline = format!("{waiting} overdue on {}", format::name(&channel.channel));
    Some(StatusProblem::new(is_idle, headline, message).link("View queued", href))
}

fn missing_template(group: &MissingTemplate) -> StatusProblem {
    let message = text![
        format!(
            "{}: {} waiting since ",
            format::name(&group.channel),
            count(group.rows)
        ),
        RichText::since(group.since, group.now),
        format!(
            " because no request can be built for provider {}. The example shows what the configuration is missing.",
            format::name(&group.provider)
        ),
    ];
    let href = links::href("/find", &[("q", &group.key)]);
    let headline = headline(group.rows, "cannot be sent", &group.channel);
    StatusProblem::new(true, headline, message).link("View example", href)
}

fn orphaned(summary: &OrphanSummary<'_>) -> StatusProblem {
    let channel = ("channel", summary.channel);
    let href = match summary.has_queued() {
        true => links::list(&[("phase", "queued,sending,parked"), channel]),
        false => links::list(&[channel]),
    };
    let headline = format!(
        "Missing configuration for {}",
        format::name(summary.channel)
    );
    StatusProblem::new(true, headline, summary.message() + ".").link("View", href)
}

fn dead_letters(dead: &QueueDepth) -> StatusProblem {
    let (channel, messages) = (format::name(&dead.channel), format::number(dead.messages));
    let message = format!(
        "{channel}: {messages} in the dead-letter queue. RabbitMQ gave up on them before a worker could record them in \
         the ledger. Find out what stopped the workers, then run `nuncio redrive --channel {channel}`."
    );
    let headline = headline(dead.messages, "dead-lettered", &channel);
    StatusProblem::new(true, headline, message).link("View channel", format!("/channels/{channel}"))
}

fn quarantined(rows: &[QuarantinedRow]) -> Option<StatusProblem> {
    let last = rows.first()?;
    let messages = match rows.len() {
        1 => "1 message".to_owned(),
        all if all < MAX_QUARANTINED as usize => format!("{all} messages"),
        all => format!("{} or more messages", format::number(all)),
    };
    let message = text![
        format!("{messages} quarantined within the last hour. The latest, at "),
        RichText::since(last.last_at, last.now),
        format!(", has the reason {}.", format::name(&last.reason)),
    ];
    let headline = format!("{messages} quarantined");
    Some(StatusProblem::new(false, headline, message).link("View quarantine", "/quarantine".into()))
}

fn late_events(waiting: &EventBacklog) -> Option<StatusProblem> {
    let message = format!(
        "The {} is not accepting events: {} waiting, the oldest for {}. The application receives status changes late.",
        waiting.destination.as_str(),
        format::number(waiting.events),
        format::duration(waiting.oldest)
    );
    waiting
        .is_late()
        .then(|| StatusProblem::new(false, "Events are late", message))
}

/// "622 parked on sms".
fn headline(count: impl Display, state: &str, channel: &str) -> String {
    format!(
        "{} {state} on {}",
        format::number(count),
        format::name(channel)
    )
}

/// "1 notification", "10,000 or more notifications".
fn count(notifications: i64) -> String {
    match notifications {
        1 => "1 notification".to_owned(),
        many if many > MAX_COUNTED => {
            format!("{} or more notifications", format::number(MAX_COUNTED))
        }
        many => format!("{} notifications", format::number(many)),
    }
}
