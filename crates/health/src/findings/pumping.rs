//! The finding for SMS pumping.

use chrono::{DateTime, TimeDelta, Utc};

use crate::findings::definition::{Input, define};
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_domain::recipient::country;
use nuncio_ledger::traffic::ranges::{DenseRange, DensityRule};
use nuncio_output::format::{self, number};

/// Which ranges are reported.
pub const RULE: DensityRule = DensityRule {
    // No customer base is that dense, even in a campaign.
    min_density: 80,
    // A company's consecutive numbers are usually fewer.
    min_numbers: 500,
};

/// An attack that has been quiet for this long can wait until the next working day.
const QUIET_AFTER: TimeDelta = TimeDelta::hours(1);

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[define(
        FindingCode::Pumping,
        Urgency::ByRule,
        "SMS pumping is likely",
        "runbook.md#task-sms-pumping",
    )
    .reads(&[Input::Statistics])
    .acknowledgeable()
    .alert("NuncioSmsPumping", 0)
    .remedy("Block the range of numbers, unless they belong to your users.")],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    status
        .health
        .dense_ranges
        .iter()
        .map(|it| finding(it, now))
        .collect()
}

fn finding(range: &DenseRange, now: DateTime<Utc>) -> HealthFinding {
    let (channel, prefix) = (&range.channel, &range.prefix);
    let count = range.numbers.unsigned_abs();
    let level = if now - range.last_at < QUIET_AFTER {
        Level::Critical
    } else {
        Level::Warning
    };
    let headline = format!("Likely SMS pumping on {channel} to {prefix}");
    let details = format!(
        "The channel has accepted messages to {} nearly consecutive numbers since {}. Unless they are your users, \
             block the range.",
        number(count),
        format::since(range.first_at, now)
    );
    let command = Step::BlockRange {
        prefix: prefix.clone(),
    };
    HealthFinding {
        channel: Some(channel.clone()),
        country: country::of(prefix).map(str::to_owned),
        prefix: Some(prefix.clone()),
        count,
        total: count,
        since: Some(range.first_at),
        ..HealthFinding::new(FindingCode::Pumping, headline, details, command).rated(level)
    }
}
