//! Parses times as producers write them.

use chrono::{DateTime, NaiveDateTime, Utc};

/// Zero values, which count as absent: Go's and .NET's (also when converted from a zone east of UTC), and the Unix
/// epoch.
const ZERO_VALUES: [&str; 4] = [
    "0001-01-01",
    "0000-12-31",
    "1970-01-01T00:00:00",
    "1970-01-01 00:00:00",
];

pub fn was_never_set(text: &str) -> bool {
    ZERO_VALUES.iter().any(|start| text.starts_with(start))
}

/// A parsed time, with or without an offset.
pub enum ParsedTime {
    Moment(DateTime<Utc>),
    Local(NaiveDateTime),
}

pub fn parse_time(text: &str) -> Option<ParsedTime> {
    // 27-01-31 would otherwise parse as the year 27.
    let digits = text.trim_start_matches(['+', '-']).bytes();
    if digits.take_while(u8::is_ascii_digit).count() < 4 {
        return None;
    }
    let parse = |text: &str| {
        let moment = text.parse().map(ParsedTime::Moment);
        moment.or_else(|_| text.parse().map(ParsedTime::Local)).ok()
    };
    parse(text).or_else(|| parse(&normalize(text)?))
}

/// Normalizes to RFC 3339. Java omits zero seconds and appends the zone's name, Postgres omits the offset's minutes,
/// and many use a space for the `T`.
fn normalize(text: &str) -> Option<String> {
    let (date, rest) = text.split_at_checked(10)?;
    let rest = rest.strip_prefix(['T', 't', ' '])?;
    let (time, offset) = rest.split_at(rest.find(['+', '-', 'Z', 'z']).unwrap_or(rest.len()));
    let offset = offset.split_once('[').map_or(offset, |(offset, _)| offset);
    let seconds = if time.len() == 5 { ":00" } else { "" };
    let minutes = match offset.as_bytes() {
        [b'+' | b'-', _, _] => ":00",
        _ => "",
    };
    Some(format!("{date}T{time}{seconds}{offset}{minutes}"))
}
