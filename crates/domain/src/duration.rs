//! Parses and formats durations such as `90s`, `15min` and `1h 30m`.
//!
//! | format | 5,430 s | for |
//! |---|---|---|
//! | [`format_duration`] | `5430s` | a setting, as one would write it in the configuration |
//! | [`rounded`] | `90m` | a measured time next to such settings |
//! | [`compact`] | `1h30m30s` | JSON and command lines |
//! | [`span`], [`approximate`], [`latency`] | `1 h 30 min` | sentences and tables |

use std::time::Duration;

use chrono::TimeDelta;
use thiserror::Error;

/// In milliseconds, largest first. All have a fixed length: with calendar units, 400 days would read as a year, a month
/// and four days.
const UNITS: [(u128, &str); 5] = [
    (86_400_000, "d"),
    (3_600_000, "h"),
    (60_000, "m"),
    (1000, "s"),
    (1, "ms"),
];

/// Why a duration is invalid.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum DurationError {
    /// Not a duration.
    #[error("expected a duration with a unit, such as 500ms, 10s, 5m, 24h or 30d")]
    Syntax,
    /// `M` usually means minutes, but would be read as months: 43,830 times as long.
    #[error("M could be minutes or months: write {0} for minutes, and months in days, such as 30d")]
    Months(String),
}

/// Parses a duration, and rejects the ambiguous unit `M`.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    let mut units = text.split(|c: char| !c.is_alphabetic());
    if units.any(|unit| unit == "M") {
        let minutes = text.replace('M', "m");
        return match humantime::parse_duration(&minutes) {
            Ok(_) => Err(DurationError::Months(minutes)),
            Err(_) => Err(DurationError::Syntax),
        };
    }
    humantime::parse_duration(text).map_err(|_| DurationError::Syntax)
}

/// Parses a duration of days or more, such as a retention period. Here `6M` is six months.
pub fn parse_long(text: &str) -> Result<Duration, DurationError> {
    humantime::parse_duration(text).map_err(|_| DurationError::Syntax)
}

/// Formats a duration in the largest unit that divides it.
pub fn format_duration(duration: Duration) -> String {
    format_millis(duration.as_millis())
}

/// Like [`format_duration`], rounded down to the largest unit of which there are two, or to one second.
pub fn rounded(duration: Duration) -> String {
    let millis = duration.as_millis();
    let unit = UNITS
        .iter()
        .find(|&&(unit, _)| millis >= 2 * unit || unit == 1000 && millis >= unit);
    format_millis(millis - unit.map_or(0, |(unit, _)| millis % unit))
}

fn format_millis(millis: u128) -> String {
    let unit = UNITS
        .into_iter()
        .find(|&(unit, _)| millis >= unit && millis.is_multiple_of(unit));
    let (unit, name) = unit.unwrap_or((1, "ms"));
    format!("{}{name}", millis / unit)
}

/// Formats a duration as one word of several units, which [`parse`] reads back to the millisecond.
pub fn compact(duration: Duration) -> String {
    let mut left = duration.as_millis();
    if left == 0 {
        return "0s".to_owned();
    }
    let mut text = String::new();
    for (unit, name) in UNITS {
        if left >= unit {
            text += &format!("{}{name}", left / unit);
            left %= unit;
        }
    }
    text
}

/// A duration to about two significant digits. Negative ones are shown as zero.
pub fn span(delta: TimeDelta) -> String {
    let seconds = delta.num_seconds().max(0);
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    match () {
        () if seconds < 60 => format!("{seconds} s"),
        () if minutes < 60 => format!("{minutes} min"),
        () if hours < 24 => format!("{hours} h {} min", minutes % 60),
        () => format!("{days} d {} h", hours % 24),
    }
}

/// [`span`] for a standard duration.
pub fn approximate(duration: Duration) -> String {
    span(TimeDelta::from_std(duration).unwrap_or(TimeDelta::MAX))
}

/// Like [`approximate`], with fractions of a second below ten seconds.
pub fn latency(duration: Duration) -> String {
    match duration.as_millis() {
        millis @ ..1000 => format!("{millis} ms"),
        1000..10_000 => format!("{:.1} s", duration.as_secs_f64()),
        _ => approximate(duration),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_capital_m_is_rejected_as_ambiguous() {
        let months = |minutes: &str| Err(DurationError::Months(minutes.to_owned()));
        let seconds = |seconds| Ok(Duration::from_secs(seconds));
        let table = [
            ("10m", seconds(600)),
            ("10min", seconds(600)),
            ("1h 30m", seconds(5400)),
            ("2months", seconds(2 * 2_630_016)),
            ("10M", months("10m")),
            ("1h 10 M", months("1h 10 m")),
            ("1h30M10s", months("1h30m10s")),
            ("10S", Err(DurationError::Syntax)),
            ("M", Err(DurationError::Syntax)),
            ("10", Err(DurationError::Syntax)),
            ("", Err(DurationError::Syntax)),
        ];
        for (text, span) in table {
            assert_eq!(parse(text), span, "{text:?}");
        }
        assert_eq!(parse_long("6M"), seconds(6 * 2_630_016));
    }

    #[test]
    fn each_format_has_its_own_precision() {
        for (millis, expected) in [
            (0, ["0ms", "0ms", "0s", "0 ms"]),
            (250, ["250ms", "250ms", "250ms", "250 ms"]),
            (1500, ["1500ms", "1s", "1s500ms", "1.5 s"]),
            (60_400, ["60400ms", "1m", "1m400ms", "1 min"]),
            (5_430_000, ["5430s", "90m", "1h30m30s", "1 h 30 min"]),
            (604_801_000, ["604801s", "7d", "7d1s", "7 d 0 h"]),
            (34_560_000_000, ["400d", "400d", "400d", "400 d 0 h"]),
        ] {
            let duration = Duration::from_millis(millis);
            let texts = [format_duration, rounded, compact, latency].map(|format| format(duration));
            assert_eq!(texts, expected);
            assert_eq!(parse(&compact(duration)), Ok(duration));
            assert_eq!(parse(&format_duration(duration)), Ok(duration));
        }
    }

    #[test]
    fn spans_are_shown_to_about_two_digits() {
        let table = [
            (-5, "0 s"),
            (59, "59 s"),
            (60, "1 min"),
            (3599, "59 min"),
            (3661, "1 h 1 min"),
            (90_000, "1 d 1 h"),
        ];
        for (seconds, expected) in table {
            assert_eq!(span(TimeDelta::seconds(seconds)), expected);
        }
    }
}
