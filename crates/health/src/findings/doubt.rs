//! Findings about notifications that are in doubt or parked.

use crate::findings::backlog::overdue::OVERDUE_AFTER;
use crate::findings::definition::define;
use crate::findings::finding::notifications;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::{Condition, PhaseFilter, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_domain::send::outcome::{Doubt, describe_doubt};
use nuncio_ledger::query::stuck::StuckGroup;
use nuncio_ledger::traffic::channel_stats::ChannelCounts;
use nuncio_output::format::{self, number};
use nuncio_output::rich_text::{RichText, text};

/// Fewer notifications in doubt are reported only after [`OVERDUE_AFTER`]: a healthy day has some timeouts.
const MANY_IN_DOUBT: i64 = 20;

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::Parked,
            Urgency::ByCount,
            "Notifications are parked",
            "runbook.md#task-settle-a-parked-notification",
        )
        // A receipt may still settle them within minutes.
        .alert("NuncioParked", 15)
        .critical_alert("NuncioManyParked", 1)
        .remedy("Find out whether the parked messages were sent, and then mark them as sent, resend them or close them."),
        define(
            FindingCode::ResolverStalled,
            Urgency::Critical,
            "The resolver is stalled",
            "runbook.md#task-the-resolver-is-stalled",
        )
        .alert("NuncioResolverStandsStill", 5)
        .remedy("Start a process with the role `resolver`."),
        define(
            FindingCode::InDoubt,
            Urgency::Warning,
            "Notifications are in doubt",
            "runbook.md#task-why-is-it-still-in-doubt",
        )
        .remedy("Wait for the resolver, or decide from the provider's log if the messages cannot wait."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    let in_doubt = status.channels.iter().filter_map(|it| in_doubt(status, it));
    status
        .stuck
        .iter()
        .filter_map(parked)
        .chain(in_doubt)
        .collect()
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
    let command = Step::List(vec![
        Condition::Phase(PhaseFilter::Parked),
        Condition::Channel(group.channel.clone()),
        Condition::Provider(group.provider.clone()),
        Condition::Cause(group.cause.clone()),
    ]);
    let finding = HealthFinding::new(FindingCode::Parked, headline, details, command);
    (group.parked > 0).then(|| HealthFinding {
        provider: Some(group.provider.clone()),
        cause: Some(group.cause.clone()),
        ..finding.on_channel(&group.channel, group.parked.unsigned_abs())
    })
}

fn in_doubt(status: &StatusSnapshot, counts: &ChannelCounts) -> Option<HealthFinding> {
    let (channel, since) = (&counts.channel, counts.doubt_since?);
    let backlogs = (status.backlogs.iter()).filter(|one| one.channels.contains(channel));
    let is_neglected = counts.neglected > 0 && backlogs.clone().all(|one| one.rate.is_none());
    let is_lasting = counts.in_doubt > 0 && counts.now - since >= OVERDUE_AFTER;
    let (code, outlook, command) = if is_neglected {
        let outlook =
            ". They are not being checked. Is a process with the role `resolver` running?";
        (FindingCode::ResolverStalled, outlook, Step::Workers)
    } else if is_lasting || counts.in_doubt >= MANY_IN_DOUBT {
        let outlook = ". The resolver is checking them, and parks what it cannot settle.";
        (
            FindingCode::InDoubt,
            outlook,
            Step::List(vec![
                Condition::Phase(PhaseFilter::Resolving),
                Condition::Channel(channel.clone()),
            ]),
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
    Some(HealthFinding::new(code, headline, details, command).on_channel(channel, count))
}
