//! Findings about notifications that ended without being sent.

use chrono::{DateTime, Utc};

use super::findings::{HealthFinding, percent, timestamp};
use crate::domain::failure::ATTEMPTS_EXHAUSTED;
use crate::domain::health::FindingCode::{Dropped, Unsent};
use crate::domain::health::Level::Warning;
use crate::domain::health::balance::{ChannelOutcomes, FinalClass, FinalGroup};
use crate::domain::outcome::NotSent;
use crate::domain::phase::Phase;
use crate::output::format::{self, number};

/// The causes that a finding names.
const MAX_CAUSES: usize = 3;

pub(super) fn findings(outcomes: &ChannelOutcomes, since: DateTime<Utc>) -> Vec<HealthFinding> {
    let groups = outcomes.groups.iter();
    let groups = groups.filter(|group| outcomes.is_dropped(group));
    let dropped = groups.map(|group| dropped(&outcomes.channel, group, since));
    dropped.chain(unsent(outcomes, since)).collect()
}

fn dropped(channel: &str, group: &FinalGroup, since: DateTime<Utc>) -> HealthFinding {
    let (cause, count) = (&group.cause, number(group.count));
    let (headline, details) = if cause == NotSent::RangeBlocked.as_str() {
        (
            format!("{count} dropped by a block on {channel}"),
            "Their numbers were in a blocked range within the last day. If a block is too wide or no longer needed, find it with `nuncio block list`.".to_owned(),
        )
    } else {
        let setting = match cause == NotSent::OutsideRegions.as_str() {
            true => "regions",
            false => "per_recipient",
        };
        (
            format!("{count} dropped by a limit on {channel}"),
            format!(
                "`{setting}` suppressed them within the last day, although the channel is at-least-once."
            ),
        )
    };
    let command = format!(
        "nuncio list --channel {channel} --phase suppressed --error {cause} --ended-since {}",
        timestamp(since)
    );
    let finding = HealthFinding::new(Dropped, Warning, [headline, details, command]);
    HealthFinding {
        cause: Some(cause.clone()),
        since: Some(since),
        ..finding.on_channel(channel, group.count)
    }
}

fn unsent(outcomes: &ChannelOutcomes, since: DateTime<Utc>) -> Option<HealthFinding> {
    let (channel, losses) = (&outcomes.channel, outcomes.losses());
    let main = losses.first().filter(|_| outcomes.has_too_many_losses())?;
    let (count, total) = (outcomes.count(FinalClass::Lost), outcomes.intended());
    let (named, others) = losses.split_at(losses.len().min(MAX_CAUSES));
    let mut causes: Vec<_> = named.iter().copied().map(describe).collect();
    if let others @ 1.. = others.iter().map(|group| group.count).sum::<u64>() {
        causes.push(format!("{} had other causes", number(others)));
    }
    let text = [
        format!("{} ended unsent or unconfirmed on {channel}", number(count)),
        format!(
            "That is {} of {} messages within the last day: {}.",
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
        ..HealthFinding::new(Unsent, Warning, text).on_channel(channel, count)
    })
}

/// "12 expired", "3 refused with 21211".
fn describe(group: &FinalGroup) -> String {
    let (count, cause) = (number(group.count), format::name(&group.cause));
    match (group.phase, group.cause.as_str()) {
        (Phase::Failed, ATTEMPTS_EXHAUSTED) => format!("{count} ran out of attempts"),
        (Phase::Failed, "refused" | "failed") => format!("{count} refused"),
        (Phase::Failed, _) => format!("{count} refused with {cause}"),
        (Phase::Suppressed, _) => format!("{count} suppressed as {cause}"),
        (Phase::Unconfirmed, _) => format!("{count} ended in doubt"),
        (phase, _) => format!("{count} {phase}"),
    }
}
