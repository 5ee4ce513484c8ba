//! Converts between local times and UTC across daylight saving transitions.

use chrono::{DateTime, FixedOffset, MappedLocalTime, NaiveDateTime, Utc};
use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, Offset};

use crate::time_zone::TimeZone;

/// The moment at which a zone's clocks show `local`. An ambiguous time is its first occurrence; a skipped time is the
/// end of the gap.
///
/// `None` outside the supported range of years.
#[must_use]
pub fn moment(local: NaiveDateTime, zone: TimeZone) -> Option<DateTime<Utc>> {
    match offsets(local, zone) {
        AmbiguousOffset::Unambiguous { offset } | AmbiguousOffset::Fold { before: offset, .. } => {
            to_utc(local, offset)
        }
        AmbiguousOffset::Gap { after, .. } => {
            let before_gap = timestamp(to_utc(local, after)?);
            let transition = zone.rules.following(before_gap).next()?;
            DateTime::from_timestamp(transition.timestamp().as_second(), 0)
        }
    }
}

/// Every moment at which a zone's clocks show `local`.
#[must_use]
pub fn occurrences(local: NaiveDateTime, zone: TimeZone) -> MappedLocalTime<DateTime<Utc>> {
    let found = match offsets(local, zone) {
        AmbiguousOffset::Unambiguous { offset } => {
            to_utc(local, offset).map(MappedLocalTime::Single)
        }
        AmbiguousOffset::Fold { before, after } => (to_utc(local, before)
            .zip(to_utc(local, after)))
        .map(|(first, second)| MappedLocalTime::Ambiguous(first, second)),
        AmbiguousOffset::Gap { .. } => None,
    };
    found.unwrap_or(MappedLocalTime::None)
}

/// What a zone's clocks show at a moment.
#[must_use]
pub fn local(at: DateTime<Utc>, zone: TimeZone) -> NaiveDateTime {
    let offset = FixedOffset::east_opt(zone.rules.to_offset(timestamp(at)).seconds());
    let local = offset.and_then(|offset| at.naive_utc().checked_add_offset(offset));
    local.unwrap_or(at.naive_utc())
}

fn offsets(local: NaiveDateTime, zone: TimeZone) -> AmbiguousOffset {
    let local = Offset::UTC.to_datetime(timestamp(local.and_utc()));
    zone.rules.to_ambiguous_timestamp(local).offset()
}

fn to_utc(local: NaiveDateTime, offset: Offset) -> Option<DateTime<Utc>> {
    let offset = FixedOffset::east_opt(offset.seconds())?;
    Some(local.checked_sub_offset(offset)?.and_utc())
}

/// Saturates, because jiff's range ends before 9999-12-31, which producers use for "never".
pub fn timestamp(at: DateTime<Utc>) -> Timestamp {
    let second = at.timestamp().max(Timestamp::MIN.as_second());
    Timestamp::from_second(second).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utc(local: &str, zone: &str) -> String {
        let zone = TimeZone::named(zone).expect("a zone");
        let moment = moment(local.parse().expect("a time"), zone);
        moment.map_or("none".into(), |at| at.format("%F %T").to_string())
    }

    #[test]
    fn a_skipped_time_is_the_end_of_the_gap() {
        for (local, zone, expected) in [
            (
                "2026-03-29T01:59:59",
                "Europe/Berlin",
                "2026-03-29 00:59:59",
            ),
            (
                "2026-03-29T02:00:00",
                "Europe/Berlin",
                "2026-03-29 01:00:00",
            ),
            (
                "2026-03-29T02:30:00",
                "Europe/Berlin",
                "2026-03-29 01:00:00",
            ),
            (
                "2026-03-29T03:00:00",
                "Europe/Berlin",
                "2026-03-29 01:00:00",
            ),
            // Midnight itself is left out: the day begins at one.
            (
                "2018-11-04T00:00:00",
                "America/Sao_Paulo",
                "2018-11-04 03:00:00",
            ),
            (
                "2018-11-04T00:30:00",
                "America/Sao_Paulo",
                "2018-11-04 03:00:00",
            ),
            // A whole day was, when Samoa moved to the other side of the date line.
            ("2011-12-30T12:00:00", "Pacific/Apia", "2011-12-30 10:00:00"),
            // Half an hour only.
            (
                "2026-10-04T02:10:00",
                "Australia/Lord_Howe",
                "2026-10-03 15:30:00",
            ),
        ] {
            assert_eq!(utc(local, zone), expected, "{local} {zone}");
        }
    }

    #[test]
    fn an_ambiguous_time_is_its_first_occurrence() {
        for (local, zone, expected) in [
            (
                "2026-10-25T01:59:59",
                "Europe/Berlin",
                "2026-10-24 23:59:59",
            ),
            (
                "2026-10-25T02:30:00",
                "Europe/Berlin",
                "2026-10-25 00:30:00",
            ),
            (
                "2026-10-25T03:00:00",
                "Europe/Berlin",
                "2026-10-25 02:00:00",
            ),
            ("2026-11-01T01:30:00", "EST5EDT", "2026-11-01 05:30:00"),
            (
                "2018-02-17T23:30:00",
                "America/Sao_Paulo",
                "2018-02-18 01:30:00",
            ),
        ] {
            assert_eq!(utc(local, zone), expected, "{local} {zone}");
        }
    }

    #[test]
    fn extreme_years_do_not_panic() {
        for local in [NaiveDateTime::MIN, NaiveDateTime::MAX] {
            for zone in ["Pacific/Kiritimati", "Pacific/Midway"] {
                let _ = moment(local, TimeZone::named(zone).expect("a zone"));
            }
        }
        assert_eq!(utc("9999-07-01T12:00:00", "UTC"), "9999-07-01 12:00:00");
        assert_eq!(
            utc("9999-12-31T23:59:59", "Europe/Berlin"),
            "9999-12-31 22:59:59"
        );
    }
}
