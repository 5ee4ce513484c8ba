//! The parser for every time that an operator types, on the command line or in the console.
//!
//! Times are in UTC unless they have an offset. A time of day or a duration is relative, and the flag's `Tense`
//! decides whether it lies in the past or in the future.

use std::time::Duration;

use chrono::{DateTime, Datelike as _, NaiveDate, NaiveTime, TimeDelta, Utc};

use super::OpsError;
use nuncio_domain::duration;
use nuncio_import::field::Field;
use nuncio_ledger::query::filter::Moment;
use nuncio_output::rich_text::text;

/// Longer durations are typos, and eventually overflow a Postgres interval.
const MAX_DURATION: Duration = Duration::from_hours(100 * 366 * 24);

/// How far a time printed by the database may be ahead of this machine's clock and still count as today's.
const MAX_CLOCK_SKEW: TimeDelta = TimeDelta::minutes(5);

/// A range that started this recently means today's, not tomorrow's: its messages may have just become due.
const RANGE_LOOKBACK: TimeDelta = TimeDelta::hours(6);

const RANGE_SYNTAX: &str = "expected FROM..TO in UTC, such as 06:00..07:00, \"2026-02-11 06:00..2026-02-11 07:00\", or \
                            ..15m for the next 15 minutes";

/// A time as it was typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeSpec {
    /// A date, with or without a time.
    At(DateTime<Utc>),
    /// A time of day: its last or next occurrence.
    Clock(NaiveTime),
    /// A duration before or after now.
    Offset(Duration),
}

/// The direction in which a relative time points.
#[derive(Clone, Copy)]
enum Tense {
    Past,
    Future,
}

impl TimeSpec {
    fn resolve(self, tense: Tense, now: DateTime<Utc>) -> Moment {
        let today = |clock| now.date_naive().and_time(clock).and_utc();
        match (self, tense) {
            (Self::At(time), _) => Moment::At(time),
            (Self::Offset(age), Tense::Past) => Moment::Ago(age),
            (Self::Offset(wait), Tense::Future) => Moment::In(wait),
            (Self::Clock(clock), Tense::Past) if today(clock) > now + MAX_CLOCK_SKEW => {
                Moment::At(today(clock) - TimeDelta::days(1))
            }
            (Self::Clock(clock), Tense::Future) if today(clock) <= now => {
                Moment::At(today(clock) + TimeDelta::days(1))
            }
            (Self::Clock(clock), _) => Moment::At(today(clock)),
        }
    }

    /// The time in the future that this means. `None` if it has passed.
    #[must_use]
    pub fn upcoming(self, now: DateTime<Utc>) -> Option<DateTime<Utc>> {
        Some(self.resolve(Tense::Future, now).at(now)).filter(|time| *time > now)
    }
}

/// Parses a date, a time of day, a duration or `now`.
pub fn parse(text: &str) -> Result<TimeSpec, String> {
    let text = text.trim();
    match date_or_clock(text) {
        Some(time) => Ok(time),
        None if text == "now" => Ok(TimeSpec::Offset(Duration::ZERO)),
        None => parse_duration(text).map(TimeSpec::Offset).map_err(|error| {
            format!("{error}; or a time in UTC, such as 06:00 or \"2026-02-11 06:00\"")
        }),
    }
}

/// Parses a time that lies in the past if it is relative.
pub fn parse_past(text: &str) -> Result<Moment, String> {
    Ok(parse(text)?.resolve(Tense::Past, Utc::now()))
}

/// Parses a positive duration such as `90d`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    match duration::parse(text) {
        Ok(Duration::ZERO) => Err("must be longer than zero".to_owned()),
        Ok(age) if age > MAX_DURATION => Err("must not be longer than 100 years".to_owned()),
        Ok(age) => Ok(age),
        Err(error) => Err(error.to_string()),
    }
}

/// Accepts RFC 3339, and times as the commands print them, including a suffix such as "(5 min ago)".
fn date_or_clock(text: &str) -> Option<TimeSpec> {
    if let Ok(time) = DateTime::parse_from_rfc3339(text) {
        return Some(TimeSpec::At(time.to_utc()));
    }
    let (text, suffix) = text.split_once(['(', ',']).unwrap_or((text, ""));
    // Anything but a duration may be a time zone, which must not be ignored.
    let suffix = suffix
        .trim()
        .trim_start_matches("in ")
        .trim_end_matches(')')
        .trim_end_matches(" ago");
    if !suffix.is_empty() && duration::parse(suffix).is_err() {
        return None;
    }
    let text = text
        .trim()
        .trim_end_matches("UTC")
        .trim_end_matches('Z')
        .trim_end();
    let (date, clock) = match text.split_once([' ', 'T']) {
        Some((date, clock)) => (date, clock.trim_start()),
        None if text.contains('-') => (text, "00:00"),
        None => ("", text),
    };
    let read = |format| NaiveTime::parse_from_str(clock, format).ok();
    let clock = read("%H:%M:%S%.f").or_else(|| read("%H:%M"))?;
    if date.is_empty() {
        return Some(TimeSpec::Clock(clock));
    }
    let date = NaiveDate::parse_from_str(date, "%Y-%m-%d").ok()?;
    // 26-02-11 does not mean the year 26, and date arithmetic overflows on a year with six digits.
    (1000..10_000)
        .contains(&date.year())
        .then(|| TimeSpec::At(date.and_time(clock).and_utc()))
}

/// Parses `FROM..TO`, where relative times lie in the future. One end may be omitted. `TO` is exclusive.
pub(super) fn range(text: &str) -> Result<(Option<Moment>, Option<Moment>), String> {
    range_at(text, Utc::now())
}

fn range_at(text: &str, now: DateTime<Utc>) -> Result<(Option<Moment>, Option<Moment>), String> {
    let end = |text: &str, after| match parse(text) {
        _ if text.trim().is_empty() => Ok(None),
        Ok(time) => Ok(Some(time.resolve(Tense::Future, after))),
        Err(_) => Err(RANGE_SYNTAX),
    };
    let (from, to) = text.split_once("..").ok_or(RANGE_SYNTAX)?;
    let from = end(from, now - RANGE_LOOKBACK)?;
    let to = match from {
        Some(Moment::At(from)) => end(to, from)?,
        Some(Moment::Ago(_) | Moment::In(_)) | None => end(to, now - RANGE_LOOKBACK)?,
    };
    match (from, to) {
        (None, None) => Err(RANGE_SYNTAX.to_owned()),
        (Some(from), Some(to)) if from.at(now) >= to.at(now) => {
            Err("the range is empty: TO must be after FROM".to_owned())
        }
        range => Ok(range),
    }
}

/// Resolves a moment with this machine's clock, for values that are not compared in the database.
pub fn by_this_clock(moment: Moment) -> DateTime<Utc> {
    moment.at(Utc::now())
}

/// Rejects `--since` and `--until` if no time lies between them.
pub fn check_order(since: Option<Moment>, until: Option<Moment>) -> Result<(), OpsError> {
    let now = Utc::now();
    match since
        .zip(until)
        .is_some_and(|(since, until)| until.at(now) <= since.at(now))
    {
        true => Err(OpsError::Options(text![
            Field::Until,
            " is not after ",
            Field::Since,
            ". A time without a date means its most recent occurrence"
        ])),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_output::format;

    #[test]
    fn until_must_be_after_since() {
        let check = |since, until| check_order(parse_past(since).ok(), parse_past(until).ok());
        assert!(check("2h", "1h").is_ok());
        assert!(check("2026-02-10", "2026-02-11 04:12:00").is_ok());
        assert!(check_order(parse_past("1h").ok(), None).is_ok());
        assert!(check("1h", "2h").is_err());
        assert!(check("2026-02-11", "2026-02-10").is_err());
    }

    fn utc(text: &str) -> DateTime<Utc> {
        text.parse().expect("a time")
    }

    #[test]
    fn a_past_time_is_absolute_or_a_duration() {
        let time = Ok(Moment::At(utc("2026-02-11T04:12:00Z")));
        for same in [
            "2026-02-11T05:12:00+01:00",
            "2026-02-11 04:12:00",
            "2026-02-11 04:12",
            "2026-02-11T04:12:00",
            "2026-02-11 04:12:00 UTC",
        ] {
            assert_eq!(parse_past(same), time, "{same}");
        }
        let midnight = Ok(Moment::At(utc("2026-02-11T00:00:00Z")));
        assert_eq!(parse_past("2026-02-11"), midnight);
        assert_eq!(parse_past("2h"), Ok(Moment::Ago(Duration::from_hours(2))));
        for invalid in [
            "",
            "2",
            "yesterday",
            "11.02.2026",
            "26-02-11 04:12",
            "24:30",
            "06:00 (CET)",
            "06:00, Berlin",
            "06:00 (+02:00)",
            "0s",
            "9999999y",
            "10M",
        ] {
            assert!(parse_past(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn printed_times_are_accepted() {
        let time = |text: &str, now| Some(parse(text).ok()?.resolve(Tense::Past, now).at(now));
        let now = utc("2026-02-11T04:12:00Z");
        for at in [
            "2026-02-11T04:11:59Z",
            "2026-02-11T00:00:00Z",
            "2026-02-10T23:59:59Z",
        ]
        .map(utc)
        {
            for printed in [
                format::time(at, now),
                format::since(at, now),
                format::ago(at, now),
            ] {
                assert_eq!(time(&printed, now), Some(at), "{printed}");
            }
        }
        // Printed before midnight, and typed after it.
        assert_eq!(
            time("23:59:50", utc("2026-02-11T00:00:10Z")),
            Some(utc("2026-02-10T23:59:50Z"))
        );
        // The database's clock is a little ahead.
        assert_eq!(time("04:12:03", now), Some(utc("2026-02-11T04:12:03Z")));
    }

    #[test]
    fn a_range_lies_in_the_future_unless_it_started_recently() {
        let now = utc("2026-02-11T20:00:00Z");
        let at = |text| Some(Moment::At(utc(text)));
        let wait = |minutes: u64| Some(Moment::In(Duration::from_secs(minutes * 60)));
        for (text, from, before) in [
            (
                "06:00..07:00",
                at("2026-02-12T06:00:00Z"),
                at("2026-02-12T07:00:00Z"),
            ),
            (
                "19:30..01:00",
                at("2026-02-11T19:30:00Z"),
                at("2026-02-12T01:00:00Z"),
            ),
            (
                "2026-02-13 06:00 .. 07:00",
                at("2026-02-13T06:00:00Z"),
                at("2026-02-13T07:00:00Z"),
            ),
            ("..15m", None, wait(15)),
            ("now..1h", wait(0), wait(60)),
            ("2026-02-13..", at("2026-02-13T00:00:00Z"), None),
        ] {
            assert_eq!(range_at(text, now), Ok((from, before)), "{text}");
        }
        for invalid in ["06:00", "..", "soon..", "2026-02-13..2026-02-13", "1h..15m"] {
            assert!(range_at(invalid, now).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_future_time_without_a_date_is_its_next_occurrence() {
        let now = utc("2026-02-11T04:12:00Z");
        for (text, at) in [
            ("06:00", Some("2026-02-11T06:00:00Z")),
            (" 06:00:30 UTC", Some("2026-02-11T06:00:30Z")),
            ("04:00", Some("2026-02-12T04:00:00Z")),
            ("04:12", Some("2026-02-12T04:12:00Z")),
            ("2h", Some("2026-02-11T06:12:00Z")),
            ("2026-02-13 06:00", Some("2026-02-13T06:00:00Z")),
            ("2026-02-11T06:00:00+01:00", Some("2026-02-11T05:00:00Z")),
            ("2026-02-11 04:00", None),
        ] {
            assert_eq!(
                parse(text).expect(text).upcoming(now),
                at.map(utc),
                "{text}"
            );
        }
        for invalid in ["", "6", "25:00", "tomorrow", "11.02.2026 06:00"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn every_format_means_the_same_time_in_either_tense() {
        let mut rng = fastrand::Rng::with_seed(27);
        for _ in 0..2000 {
            let now = utc("2024-01-01T00:00:00Z") + TimeDelta::minutes(rng.i64(0..2_000_000));
            let minutes = rng.i64(1..24 * 60 - MAX_CLOCK_SKEW.num_minutes());
            for (tense, sign) in [(Tense::Past, -1), (Tense::Future, 1)] {
                let time = now + TimeDelta::minutes(sign * minutes);
                let date = ["", "%F ", "%FT"][rng.usize(..3)];
                let clock = ["%R", "%T", "%T%.3f"][rng.usize(..3)];
                let zone = ["", "Z", " UTC"][rng.usize(..3)];
                let typed = time.format(&[date, clock, zone].concat()).to_string();
                for text in [typed, time.to_rfc3339(), format!("{minutes}m")] {
                    let parsed = parse(&text).map(|spec| spec.resolve(tense, now).at(now));
                    assert_eq!(parsed, Ok(time), "{text} at {now}");
                }
            }
        }
    }
}
