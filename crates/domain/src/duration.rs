//! Parses and formats durations such as `90s`, `15min` and `1h 30m`.

use std::time::Duration;

use chrono::TimeDelta;
use thiserror::Error;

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
