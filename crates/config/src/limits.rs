//! A channel's limits: `regions`, `per_recipient`, `per_stream`, `budget` and `send_window`.

use std::time::Duration;

use chrono::NaiveDate;
use toml_span::value::ValueInner;

use super::ChannelSettings;
use nuncio_domain::duration;
use nuncio_domain::gate::quota::Quota;
use nuncio_domain::gate::send_window::{SendWindow, parse_hours};
use nuncio_domain::message::notification::Kind;
use nuncio_domain::ordering::stream::Ordering;
use nuncio_domain::recipient::regions::Regions;
use nuncio_domain::time_zone::{self, TimeZone};
use nuncio_provider::Provider;
use nuncio_settings::channel::SendLimits;
use nuncio_toml::Section;
use nuncio_toml::values::{nearest, one_or_more, regions, string, type_name};

/// The ledger keeps one array element for each message that counts.
const MAX_PER_RECIPIENT: u32 = 1000;
const MAX_BUDGET: u32 = 1_000_000_000;
const DAY: Duration = Duration::from_hours(24);
const MAX_PERIOD: Duration = Duration::from_hours(31 * 24);

pub(super) fn read(
    section: &mut Section<'_, '_>,
    kind: Option<Kind>,
    max_segments: u32,
) -> SendLimits {
    let budget = section.optional("budget", |value| {
        quota(value, MAX_BUDGET, r#""20000/d" or "1000/h""#)
    });
    if budget.is_some_and(|budget| !DAY.as_secs().is_multiple_of(budget.period.as_secs())) {
        section.error(
            "budget",
            "the period must be a day or divide one, as in \"20000/d\" or \"1000/h\"",
        );
    }
    if kind == Some(Kind::Sms) && budget.is_some_and(|budget| budget.limit < max_segments) {
        section.error("budget", format!(
            "must be at least `max_segments`, {max_segments}, or a long message would block the channel for ever"
        ));
    }
    SendLimits {
        regions: section.optional("regions", regions),
        per_recipient: section.optional("per_recipient", |value| {
            quota(
                value,
                MAX_PER_RECIPIENT,
                r#""5/h", "3/10m" or "2/7d" (31 days at most)"#,
            )
        }),
        per_stream: section.optional("per_stream", |value| {
            quota(
                value,
                MAX_PER_RECIPIENT,
                r#""1/5m" or "3/h" (31 days at most)"#,
            )
        }),
        budget,
        send_window: send_window(section),
    }
}

/// Requires the settings without which `per_stream` would only delay a flood, or lose its newest message.
pub(super) fn check_per_stream(section: &Section<'_, '_>, settings: &ChannelSettings) {
    let Some(Quota { period, .. }) = settings.limits.per_stream else {
        return;
    };
    if settings.ordering != Some(Ordering::Latest) {
        section.error(
            "per_stream",
            "needs ordering = \"latest\", so that the messages that wait supersede each other",
        );
    }
    // The message that waits may be as old as the one that was sent.
    if let Some(lifetime) = settings.expires_after.filter(|it| *it <= period) {
        let lifetime = duration::format_duration(lifetime);
        section.error("per_stream", format!(
            "its period must be shorter than `expires_after`, {lifetime}, or the newest message would expire while it waits"
        ));
    }
}

/// Reports the regions of a channel that none of its providers sends to. It is only a warning while others are served,
/// so that a provider can be taken out during an incident.
pub(super) fn check_served(section: &Section<'_, '_>, regions: &Regions, providers: &[Provider]) {
    let is_excluded = |region: &&String| {
        let excludes = |only: &Regions| !only.0.contains(*region);
        (providers.iter()).all(|provider| provider.regions.as_ref().is_some_and(excludes))
    };
    let unserved: Vec<&str> = regions
        .0
        .iter()
        .filter(is_excluded)
        .map(String::as_str)
        .collect();
    if unserved.is_empty() || providers.is_empty() {
        return;
    }
    let message = format!(
        "no provider of this channel sends to {}, so such messages end as suppressed: extend a provider's `regions`, \
         or add a provider",
        unserved.join(", ")
    );
    match unserved.len() == regions.0.len() {
        true => section.error("regions", message),
        false => section.warn("regions", message),
    }
}

fn quota(value: ValueInner<'_>, max: u32, examples: &str) -> Result<Quota, String> {
    let expected = format!("expected 1 to {max} per period, such as {examples}");
    let text = string(value).map_err(|_| expected.clone())?;
    let quota = parse_quota(&text).filter(|quota| (1..=max).contains(&quota.limit));
    quota.ok_or_else(|| format!("{expected}, found {text:?}"))
}

fn parse_quota(text: &str) -> Option<Quota> {
    let (limit, period) = text.split_once('/')?;
    let period = match period.starts_with(char::is_alphabetic) {
        true => duration::parse(&format!("1{period}")),
        false => duration::parse(period),
    };
    let is_valid = |period: &Duration| {
        period.subsec_nanos() == 0 && !period.is_zero() && *period <= MAX_PERIOD
    };
    Some(Quota {
        limit: limit.parse().ok()?,
        period: period.ok().filter(is_valid)?,
    })
}

fn send_window(channel: &mut Section<'_, '_>) -> Option<SendWindow> {
    if !channel.has_table("send_window") {
        let example = r#"{ hours = "08:00-21:00", time_zone = "Europe/Berlin" }"#;
        return channel.optional("send_window", |value| {
            Err(format!(
                "expected a table such as {example}, found {}",
                type_name(&value)
            ))
        });
    }
    let mut section = channel.section("send_window")?;
    let hours = section.required("hours", |value| {
        parsed(value, "hours such as \"08:00-21:00\"", parse_hours)
    });
    let days = section.optional("days", |value| {
        one_or_more(value, |day| {
            parsed(day, "a weekday such as \"mon\"", |day| day.parse().ok())
        })
    });
    let except = section.optional("except", |value| one_or_more(value, date));
    let time_zone = section.required("time_zone", time_zone);
    section.finish();
    let (opens, closes) = hours?;
    let daily = SendWindow::daily(opens, closes, time_zone?);
    Some(SendWindow {
        days: days.unwrap_or(daily.days),
        except: except.into_iter().flatten().collect(),
        ..daily
    })
}

fn date(value: ValueInner<'_>) -> Result<NaiveDate, String> {
    // Without the length, 25-12-27 would be a date in the year 25.
    parsed(value, "a date such as \"2027-12-25\"", |text| {
        text.parse().ok().filter(|_| text.len() == 10)
    })
}

fn time_zone(value: ValueInner<'_>) -> Result<TimeZone, String> {
    let name = string(value)?;
    TimeZone::named(&name).ok_or_else(|| {
        let close = nearest(&name, time_zone::database().names());
        let example = close.unwrap_or("Europe/Berlin");
        format!("expected an IANA time zone, such as {example:?}, found {name:?}")
    })
}

fn parsed<T>(
    value: ValueInner<'_>,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<T, String> {
    let text = string(value)?;
    parse(&text).ok_or_else(|| format!("expected {expected}, found {text:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_is_a_number_and_a_period() {
        for (text, limit, seconds) in [("5/h", 5, 3600), ("3/10m", 3, 600), ("9/day", 9, 86_400)] {
            let period = Duration::from_secs(seconds);
            assert_eq!(parse_quota(text), Some(Quota { limit, period }));
        }
        for text in [
            "", "5", "5/", "/h", "5/M", "5/1M", "-1/h", "1.5/h", "5/0s", "5/500ms", "5/32d",
            "20,000/d",
        ] {
            assert_eq!(parse_quota(text), None, "{text}");
        }
    }
}
