//! The finding for SMS pumping.

use chrono::{DateTime, TimeDelta, Utc};

use super::findings::HealthFinding;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_domain::recipient::country;
use nuncio_ledger::traffic::ranges::DenseRange;
use nuncio_output::format::{self, number};

/// An attack that has been quiet for this long can wait until the next working day.
const QUIET_AFTER: TimeDelta = TimeDelta::hours(1);

pub(super) fn finding(range: &DenseRange, now: DateTime<Utc>) -> HealthFinding {
    let (channel, prefix) = (&range.channel, &range.prefix);
    let count = range.numbers.unsigned_abs();
    let level = match now - range.last_at < QUIET_AFTER {
        true => Level::Critical,
        false => Level::Warning,
    };
    let text = [
        format!("Likely SMS pumping on {channel} to {prefix}"),
        format!(
            "The channel has accepted messages to {} nearly consecutive numbers since {}. Unless they are your users, \
             block the range.",
            number(count),
            format::since(range.first_at, now)
        ),
        format!("nuncio block add {prefix} --reason \"SMS pumping\""),
    ];
    HealthFinding {
        channel: Some(channel.clone()),
        country: country::of(prefix).map(str::to_owned),
        prefix: Some(prefix.clone()),
        count,
        total: count,
        since: Some(range.first_at),
        ..HealthFinding::new(FindingCode::Pumping, text).rated(level)
    }
}
