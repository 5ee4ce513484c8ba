//! Findings about notifications that ended without being sent.

use chrono::{DateTime, Utc};

use crate::findings::definition::{Input, define};
use crate::findings::finding::{percent, timestamp};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::status::health::HealthData;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode::{Dropped, Unsent};
use nuncio_domain::health::balance::{ChannelOutcomes, FinalClass, FinalGroup};
use nuncio_domain::phase::Phase;
use nuncio_domain::send::failure::ATTEMPTS_EXHAUSTED;
use nuncio_domain::send::outcome::NotSent;
use nuncio_output::format::{self, number};

/// The causes that a finding names.
const MAX_CAUSES: usize = 3;

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            Dropped,
            Urgency::Warning,
            "A limit or block dropped messages",
            "runbook.md#task-a-limit-drops-messages",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioDropped", 0)
        .remedy("Relax the limit or block on {channel} if the messages were wanted, and then resend them."),
        define(
            Unsent,
            Urgency::Warning,
            "Messages ended unsent",
            "runbook.md#task-messages-are-retried-or-end-unsent",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioUnsent", 15)
        .remedy("Fix what lost the messages on {channel}, then resend the failed ones, and publish the expired ones under new keys."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    status
        .health
        .outcomes
        .iter()
        .flat_map(|it| findings(&status.health, it))
        .collect()
}

pub(crate) fn findings(health: &HealthData, day: &ChannelOutcomes) -> Vec<HealthFinding> {
    let counted_by = |code| {
        let mut newer = health.newer_outcomes.iter();
        match newer.find(|(of, one, _)| *of == code && one.channel == day.channel) {
            Some((_, outcomes, since)) => (outcomes, *since, "since the last acknowledgement"),
            None => (day, health.day_start, "within the last day"),
        }
    };
    let (outcomes, since, period) = counted_by(Dropped);
    let groups = outcomes
        .groups
        .iter()
        .filter(|group| outcomes.is_dropped(group));
    let dropped = groups.map(|group| dropped(outcomes, group, since, period));
    let (outcomes, since, period) = counted_by(Unsent);
    dropped.chain(unsent(outcomes, since, period)).collect()
}

fn dropped(
    outcomes: &ChannelOutcomes,
    group: &FinalGroup,
    since: DateTime<Utc>,
    period: &str,
) -> HealthFinding {
    let (channel, cause, count) = (&outcomes.channel, &group.cause, number(group.count));
    let (headline, details) = if cause == NotSent::RangeBlocked.as_str() {
        (
            format!("{count} dropped by a block on {channel}"),
            format!(
                "Their numbers were in a blocked range {period}. If a block is too wide or no longer needed, find it with `nuncio block list`."
            ),
        )
    } else {
        let details = if cause == NotSent::OutsideRegions.as_str() {
            format!(
                "`regions` or the channel's `purpose` excluded their numbers {period}: too many to be stray foreign numbers."
            )
        } else if outcomes.locked_out > 1 {
            format!(
                "`per_recipient` suppressed them {period}. {} people reached it within an hour, and may be locked out. Check whether codes arrive late.",
                number(outcomes.locked_out)
            )
        } else {
            format!(
                "`per_recipient` suppressed them {period}, although the channel is at-least-once."
            )
        };
        (format!("{count} dropped by a limit on {channel}"), details)
    };
    let command = format!(
        "nuncio list --channel {channel} --phase suppressed --error {cause} --ended-since {}",
        timestamp(since)
    );
    let finding = HealthFinding::new(Dropped, [headline, details, command]);
    HealthFinding {
        cause: Some(cause.clone()),
        since: Some(since),
        ..finding.on_channel(channel, group.count)
    }
}

fn unsent(outcomes: &ChannelOutcomes, since: DateTime<Utc>, period: &str) -> Option<HealthFinding> {
    let (channel, losses) = (&outcomes.channel, outcomes.losses());
    let main = losses.first().filter(|_| outcomes.has_too_many_losses())?;
    let (count, total) = (outcomes.count(FinalClass::Lost), outcomes.intended());
    let (named, others) = losses.split_at(losses.len().min(MAX_CAUSES));
    let mut causes: Vec<_> = named.iter().copied().map(describe).collect();
    if let others @ 1.. = others.iter().map(|group| group.count).sum::<u64>() {
        causes.push(format!("{} had other causes", number(others)));
    }
    let text = [
        format!("{} lost on {channel}", number(count)),
        format!(
            "That is {} of {} messages {period}: {}.",
            percent(count, total),
            number(total),
            causes.join(", ")
        ),
        format!(
            "nuncio list --channel {channel} --phase lost --ended-since {}",
            timestamp(since)
        ),
    ];
    Some(HealthFinding {
        cause: Some(main.cause.clone()),
        since: Some(since),
        total,
        ..HealthFinding::new(Unsent, text).on_channel(channel, count)
    })
}

/// "12 expired", "3 refused with 21211".
pub(crate) fn describe(group: &FinalGroup) -> String {
    let (count, cause) = (number(group.count), format::name(&group.cause));
    match (group.phase, group.cause.as_str()) {
        (Phase::Failed, ATTEMPTS_EXHAUSTED) => format!("{count} ran out of attempts"),
        (_, "refused" | "failed") => format!("{count} refused"),
        _ if group.is_refusal() => format!("{count} refused with {cause}"),
        (Phase::Suppressed, _) => format!("{count} suppressed as {cause}"),
        (Phase::Unconfirmed, _) => format!("{count} ended in doubt"),
        (phase, _) => format!("{count} {phase}"),
    }
}
