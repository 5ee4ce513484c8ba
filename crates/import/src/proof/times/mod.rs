//! Parses the times in exports: `2026-12-24T04:10:11Z`, `24.12.2026 04:10`, `12/24/26, 4:10 AM`, Unix time, and
//! spreadsheet serial dates. Pure.
//!
//! No date library is used, because this reader must never guess. A parser that returns one instant per cell has to
//! choose between day and month in `05/06/2026`, and a zone for `CST` or for no zone at all. A wrong choice shifts the
//! file's period, and messages that were sent would be sent again. Here a cell yields only the parts that it states; the
//! whole column or the operator decides the rest.

use chrono::{
    DateTime, FixedOffset, LocalResult, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta,
    TimeZone as _, Utc,
};

use nuncio_domain::gate::wall_clock;
use nuncio_domain::time_zone::TimeZone;

/// The parts of a time that a cell states; the rest may be in another column.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct TimeParts {
    pub(super) date: Option<Date>,
    pub(super) clock: Option<NaiveTime>,
    pub(super) offset: Option<FixedOffset>,
    /// It has an unknown or ambiguous zone abbreviation, such as CST.
    pub(super) has_unknown_zone: bool,
}

/// A day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Date {
    Certain(NaiveDate),
    /// `05/06/2026`: the fifth of June, or the sixth of May.
    Slashed(u32, u32, i32),
}

/// What the first number of `05/06/2026` is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum DateOrder {
    /// The day, as in Europe.
    DayFirst,
    /// The month, as in the United States.
    MonthFirst,
}

/// The zone of times without one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Zone {
    /// `+01:00`.
    Offset(FixedOffset),
    /// `Europe/Berlin`.
    Named(TimeZone),
}

impl Zone {
    pub(crate) const UTC: Self = Self::Named(TimeZone::UTC);

    /// Every moment at which its clocks show `local`.
    pub(crate) fn occurrences(self, local: NaiveDateTime) -> LocalResult<DateTime<Utc>> {
        match self {
            Self::Offset(offset) => offset.from_local_datetime(&local).map(|at| at.to_utc()),
            Self::Named(zone) => wall_clock::occurrences(local, zone),
        }
    }
}

/// Parses the value of `--proof-zone`.
pub fn zone(text: &str) -> Result<Zone, String> {
    if let Some(offset) = offset(text) {
        return Ok(Zone::Offset(offset));
    }
    let name = TimeZone::named(text.trim()).map(Zone::Named);
    name.ok_or_else(|| "expected a zone such as UTC, +01:00 or Europe/Berlin".to_owned())
}

impl Date {
    fn on(self, order: Option<DateOrder>) -> Option<NaiveDate> {
        match (self, order) {
            (Self::Certain(date), _) => Some(date),
            (Self::Slashed(day, month, year), Some(DateOrder::DayFirst))
            | (Self::Slashed(month, day, year), Some(DateOrder::MonthFirst)) => {
                NaiveDate::from_ymd_opt(year, month, day)
            }
            (Self::Slashed(a, b, year), None) if a == b => NaiveDate::from_ymd_opt(year, a, b),
            (Self::Slashed(..), None) => None,
        }
    }
}

impl TimeParts {
    /// Whether it has both a date and a time of day.
    pub(super) fn is_whole(&self) -> bool {
        self.date.is_some() && self.clock.is_some()
    }

    /// Fills in the missing parts from `other`.
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            date: self.date.or(other.date),
            clock: self.clock.or(other.clock),
            offset: self.offset.or(other.offset),
            has_unknown_zone: self.has_unknown_zone || other.has_unknown_zone,
        }
    }

    /// The instant; `None` if it is incomplete, or ambiguous at the end of daylight saving time.
    pub(super) fn at(&self, order: Option<DateOrder>, zone: Option<Zone>) -> Option<DateTime<Utc>> {
        let local = self.date?.on(order)?.and_time(self.clock?);
        let zone = self.offset.map_or(zone?, Zone::Offset);
        zone.occurrences(local).single()
    }
}

/// The order that all dates of a column allow; `Err` if it is ambiguous or contradictory.
pub(super) fn order_of(stamps: impl Iterator<Item = TimeParts>) -> Result<Option<DateOrder>, ()> {
    let (mut day, mut month, mut open) = (false, false, false);
    for stamp in stamps {
        if let Some(Date::Slashed(first, second, _)) = stamp.date {
            day |= first > 12;
            month |= second > 12;
            open |= first != second;
        }
    }
    match (day, month) {
        (true, true) => Err(()),
        (true, false) => Ok(Some(DateOrder::DayFirst)),
        (false, true) => Ok(Some(DateOrder::MonthFirst)),
        (false, false) if open => Err(()),
        (false, false) => Ok(None),
    }
}

/// Parses an unambiguous date and time, which is in `zone` unless it has its own.
pub(crate) fn parse_time(text: &str, zone: Option<Zone>) -> Option<DateTime<Utc>> {
    let parts = parse_time_parts(text)?;
    parts.at(None, parts.offset.map(Zone::Offset).or(zone))
}

/// Parses a cell; `None` if it contains anything but a time.
pub(super) fn parse_time_parts(text: &str) -> Option<TimeParts> {
    let text = text.trim().trim_matches(['\'', '"']);
    if text.len() > 60 || !text.contains(|c: char| c.is_ascii_digit()) {
        return None;
    }
    if let Some(stamp) = parse_numeric(text) {
        return Some(stamp);
    }
    let mut parser = TimeParser::default();
    let text = normalize_separators(text);
    let between = |c: char| c.is_whitespace() || ",;()[]".contains(c);
    for word in text.split(between).filter(|word| !word.is_empty()) {
        parser.word(word)?;
    }
    parser.stamp()
}

/// Unix time in seconds or milliseconds, a spreadsheet serial date, or `YYYYMMDDhhmmss`.
fn parse_numeric(text: &str) -> Option<TimeParts> {
    let of = |at: DateTime<Utc>, offset| TimeParts {
        date: Some(Date::Certain(at.date_naive())),
        clock: Some(at.time()),
        offset,
        has_unknown_zone: false,
    };
    let utc = FixedOffset::east_opt(0);
    let (whole, part) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if whole.is_empty() || !is_number(whole) || !is_number(part) {
        return None;
    }
    let number: i64 = whole.parse().ok()?;
    match whole.len() {
        // 2001 to 2033; other leading digits are more likely an id.
        10 if whole.starts_with('1') => Some(of(DateTime::from_timestamp(number, 0)?, utc)),
        13 if whole.starts_with('1') && part.is_empty() => {
            Some(of(DateTime::from_timestamp_millis(number)?, utc))
        }
        14 if whole.starts_with("20") && part.is_empty() => {
            let at = chrono::NaiveDateTime::parse_from_str(whole, "%Y%m%d%H%M%S").ok()?;
            Some(of(at.and_utc(), None))
        }
        5 if part.len() >= 3 && (40_000..60_000).contains(&number) => {
            let day: f64 = format!("0.{part}").parse().ok()?;
            let midnight = NaiveDate::from_ymd_opt(1899, 12, 30)?.and_hms_opt(0, 0, 0)?;
            let seconds = TimeDelta::from_std(std::time::Duration::from_secs_f64(day * 86_400.0));
            // Half a second compensates for the truncated decimals.
            let at =
                midnight + TimeDelta::days(number) + seconds.ok()? + TimeDelta::milliseconds(500);
            Some(of(at.and_utc(), None))
        }
        _ => None,
    }
}

/// Normalizes the separators of `2026-12-24T04:10:11,5` to a space and a point.
fn normalize_separators(text: &str) -> String {
    let bytes = text.as_bytes();
    let digit = |at: Option<usize>| {
        at.and_then(|at| bytes.get(at))
            .is_some_and(u8::is_ascii_digit)
    };
    let is_between = |at: usize| digit(at.checked_sub(1)) && digit(Some(at + 1));
    let after_seconds = |at: usize| at >= 3 && bytes[at - 3] == b':';
    let plain = |(at, c)| match c {
        'T' | 't' | '_' if is_between(at) => ' ',
        ',' if is_between(at) && after_seconds(at) => '.',
        c => c,
    };
    text.char_indices().map(plain).collect()
}

/// The parts parsed so far.
#[derive(Default)]
struct TimeParser {
    stamp: TimeParts,
    is_afternoon: Option<bool>,
    month: Option<u32>,
    numbers: Vec<u32>,
}

impl TimeParser {
    fn word(&mut self, word: &str) -> Option<()> {
        let plain = word.trim_matches('.').to_lowercase();
        if word.starts_with(|c: char| c.is_ascii_digit()) && word.contains(':') {
            return self.clock(word);
        }
        if self.stamp.clock.is_some()
            && let Some(offset) = offset(word)
        {
            self.stamp.offset = Some(offset);
            return Some(());
        }
        match &*plain.replace('.', "") {
            "am" => self.is_afternoon = Some(false),
            "pm" => self.is_afternoon = Some(true),
            "" | "-" | "at" | "um" | "uhr" | "o'clock" | "à" => {}
            _ if is_weekday(&plain) => {}
            _ => return self.day(word, &plain),
        }
        Some(())
    }

    fn day(&mut self, word: &str, plain: &str) -> Option<()> {
        if let Some(month) = month(plain) {
            self.month = Some(month);
            return Some(());
        }
        if self.stamp.clock.is_some()
            && (2..=5).contains(&word.len())
            && word.bytes().all(|byte| byte.is_ascii_uppercase())
        {
            self.stamp.has_unknown_zone = true;
            return Some(());
        }
        if let Ok(number) = plain.trim_end_matches(|c: char| c.is_alphabetic()).parse() {
            self.numbers.push(number);
            return Some(());
        }
        let date = date(word.trim_matches('.'))?;
        // Two dates are a period, not a time.
        self.stamp.date.replace(date).is_none().then_some(())
    }

    /// `04:10:11.123+01:00`, `4:10PM`.
    fn clock(&mut self, word: &str) -> Option<()> {
        let is_clock = |c: char| c.is_ascii_digit() || ":.".contains(c);
        let end = word.find(|c| !is_clock(c)).unwrap_or(word.len());
        let (clock, rest) = word.split_at(end);
        let read = |form| NaiveTime::parse_from_str(clock, form).ok();
        let clock = read("%H:%M:%S%.f").or_else(|| read("%H:%M"))?;
        match (self.stamp.clock.replace(clock), rest) {
            (Some(_), _) => None,
            (None, "") => Some(()),
            (None, rest) => self.word(rest),
        }
    }

    fn stamp(mut self) -> Option<TimeParts> {
        if let (Some(month), [day, year]) = (self.month, &self.numbers[..]) {
            let (day, year) = (*day.min(year), *day.max(year));
            let date = NaiveDate::from_ymd_opt(i32::try_from(year).ok()?, month, day)?;
            self.stamp.date = Some(Date::Certain(date));
        } else if !self.numbers.is_empty() || self.month.is_some() {
            return None;
        }
        if let (Some(is_afternoon), Some(clock)) = (self.is_afternoon, self.stamp.clock) {
            use chrono::Timelike as _;
            let hour = clock.hour() % 12 + if is_afternoon { 12 } else { 0 };
            self.stamp.clock = clock.with_hour(hour);
        }
        (self.stamp.date.is_some() || self.stamp.clock.is_some()).then_some(self.stamp)
    }
}

/// `2026-12-24`, `24.12.2026`, `24-Dec-2026`, `12/24/26`.
fn date(text: &str) -> Option<Date> {
    let parts: Vec<&str> = text.split(['.', '-', '/']).collect();
    let [first, second, third] = parts[..] else {
        return None;
    };
    let number = |text: &str| -> Option<u32> { text.parse().ok().filter(|_| text.len() <= 4) };
    let sure = |year: u32, month, day| {
        let year = i32::try_from(year).ok()?;
        NaiveDate::from_ymd_opt(year, month, day).map(Date::Certain)
    };
    if first.len() == 4 {
        return sure(number(first)?, number(second)?, number(third)?);
    }
    let year = match third.len() {
        4 => number(third)?,
        // 26-12-24 may begin with the year.
        2 if !text.contains('-') || month(&second.to_lowercase()).is_some() => {
            2000 + number(third)?
        }
        _ => return None,
    };
    if let Some(month) = month(&second.to_lowercase()) {
        return sure(year, month, number(first)?);
    }
    let (first, second) = (number(first)?, number(second)?);
    if text.contains('.') {
        return sure(year, second, first);
    }
    let is_date = first.min(second) <= 12 && first.max(second) <= 31 && first.min(second) > 0;
    is_date.then_some(Date::Slashed(first, second, i32::try_from(year).ok()?))
}

fn month(word: &str) -> Option<u32> {
    const MONTHS: [&[&str]; 12] = [
        &["jan"],
        &["feb", "fév"],
        &["mar", "mär", "mrz"],
        &["apr", "avr"],
        &["may", "mai"],
        &["jun", "juin"],
        &["jul", "juil"],
        &["aug", "aoû"],
        &["sep"],
        &["oct", "okt"],
        &["nov"],
        &["dec", "dez", "déc"],
    ];
    let word = word.trim_end_matches('.');
    let is_word = word.chars().all(char::is_alphabetic) && word.chars().count() <= 9;
    let matches_month = |names: &&[&str]| names.iter().any(|name| word.starts_with(name));
    let month_entry = (1..).zip(&MONTHS).find(|(_, names)| matches_month(names));
    month_entry.filter(|_| is_word).map(|(month, _)| month)
}

fn is_weekday(word: &str) -> bool {
    const DAYS: [&str; 14] = [
        "mon", "tue", "wed", "thu", "fri", "sat", "sun", "mo", "di", "mi", "do", "fr", "sa", "so",
    ];
    let long = word.ends_with("day") || word.ends_with("tag") || word == "mittwoch";
    DAYS.contains(&word) || long
}

/// `Z`, `UTC`, `+01:00`, `GMT-5`, `CET`. Ambiguous abbreviations are refused.
pub(super) fn offset(word: &str) -> Option<FixedOffset> {
    let word = word.trim().to_uppercase();
    let hours = |hours: i32| FixedOffset::east_opt(hours * 3600);
    match &*word {
        "Z" | "UTC" | "GMT" => return hours(0),
        "CET" | "MEZ" => return hours(1),
        "CEST" | "MESZ" => return hours(2),
        "EST" => return hours(-5),
        "EDT" => return hours(-4),
        "PST" => return hours(-8),
        "PDT" => return hours(-7),
        _ => {}
    }
    let rest = word
        .strip_prefix("UTC")
        .or(word.strip_prefix("GMT"))
        .unwrap_or(&word);
    let (east, digits) = match rest.split_at_checked(1)? {
        ("+", digits) => (1, digits),
        ("-", digits) => (-1, digits),
        _ => return None,
    };
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "0"),
    };
    let is_number =
        |text: &str| matches!(text.len(), 1 | 2) && text.bytes().all(|b| b.is_ascii_digit());
    if !is_number(hours) || !is_number(minutes) {
        return None;
    }
    let (hours, minutes): (i32, i32) = (hours.parse().ok()?, minutes.parse().ok()?);
    let whole = hours <= 14 && minutes < 60;
    whole.then(|| FixedOffset::east_opt(east * (hours * 3600 + minutes * 60)))?
}

/// The zone that a heading or a title names: `Sent (UTC)`, `Time [GMT+1]`.
pub(super) fn zone_in(text: &str) -> Option<Zone> {
    let between = |c: char| c.is_whitespace() || "()[],;_/".contains(c);
    let mut words = text.split(between).filter(|word| {
        let word = word.to_uppercase();
        ["UTC", "GMT", "CET", "CEST", "MEZ", "MESZ"]
            .iter()
            .any(|name| word.starts_with(name))
    });
    words.find_map(offset).map(Zone::Offset)
}

#[cfg(test)]
mod tests;
