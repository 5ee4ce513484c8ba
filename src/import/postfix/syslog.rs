//! Splits a line of syslog, the journal or `maillog_file`, and reads its time.

use chrono::{
    DateTime, Datelike as _, Local, MappedLocalTime, NaiveDateTime, TimeDelta, TimeZone as _, Utc,
};

use crate::import::proof::Zone;

/// How far a local time may be ahead of UTC, with room for a wrong clock.
const MAX_AHEAD: TimeDelta = TimeDelta::days(1);

/// How far a line may be dated before the previous one, unless the clocks were set back.
const MAX_DISORDER: TimeDelta = TimeDelta::minutes(1);

/// `Dec 29 08:58:06 relay postfix/qmgr[20003]: F17499A45D8: removed`
#[derive(Clone, Copy, Debug)]
pub(super) struct SyslogLine<'a> {
    pub(super) stamp: &'a str,
    pub(super) host: &'a str,
    /// Without the process id.
    pub(super) program: &'a str,
    pub(super) text: &'a str,
}

impl<'a> SyslogLine<'a> {
    pub(super) fn parse(line: &'a str) -> Option<Self> {
        // A crash, or a rotation by truncation, leaves NULs.
        let line = line.trim_start_matches('\0');
        let is_iso = line.starts_with(|c: char| c.is_ascii_digit());
        let mut rest = line;
        for _ in 0..if is_iso { 1 } else { 3 } {
            rest = rest.split_once(' ')?.1.trim_start_matches(' ');
        }
        let stamp = line[..line.len() - rest.len()].trim_end();
        let (host, rest) = rest.split_once(' ')?;
        let (tag, text) = rest.split_once(' ').unwrap_or((rest, ""));
        Some(Self {
            stamp,
            host,
            program: tag.strip_suffix(':')?.split('[').next()?,
            text,
        })
    }
}

/// Reads the timestamps of consecutive lines.
pub(super) struct Clock {
    zone: Option<Zone>,
    now: DateTime<Utc>,
    /// The last timestamp, which the next line often repeats.
    previous: Option<(String, DateTime<Utc>)>,
    pub(super) is_zone_assumed: bool,
}

impl Clock {
    pub(super) const fn new(zone: Option<Zone>, now: DateTime<Utc>) -> Self {
        Self {
            zone,
            now,
            previous: None,
            is_zone_assumed: false,
        }
    }

    /// The next line does not follow the previous one.
    pub(super) fn rewind(&mut self) {
        self.previous = None;
    }

    pub(super) fn read(&mut self, stamp: &str) -> Option<DateTime<Utc>> {
        if let Some((_, at)) = self.previous.as_ref().filter(|(text, _)| text == stamp) {
            return Some(*at);
        }
        let at = match stamp.contains(' ') {
            true => self.read_traditional(stamp)?,
            // Older versions of journalctl omit the colon in the offset.
            false => DateTime::parse_from_rfc3339(stamp)
                .or_else(|_| DateTime::parse_from_str(stamp, "%Y-%m-%dT%H:%M:%S%.f%z"))
                .ok()?
                .to_utc(),
        };
        self.previous = Some((stamp.to_owned(), at));
        Some(at)
    }

    /// `Dec 29 08:58:06` has neither a year nor a zone.
    fn read_traditional(&mut self, stamp: &str) -> Option<DateTime<Utc>> {
        let latest = (self.now + MAX_AHEAD).naive_utc();
        let in_year = |year: i32| {
            NaiveDateTime::parse_from_str(&format!("{year} {stamp}"), "%Y %b %e %H:%M:%S%.f").ok()
        };
        let this_year = in_year(latest.year()).filter(|local| *local <= latest);
        let local = this_year.or_else(|| in_year(latest.year() - 1))?;
        self.is_zone_assumed |= self.zone.is_none();
        let occurrences = match self.zone {
            Some(zone) => zone.occurrences(local),
            None => Local.from_local_datetime(&local).map(|at| at.to_utc()),
        };
        match occurrences {
            MappedLocalTime::Single(at) => Some(at),
            MappedLocalTime::Ambiguous(one, other) => {
                let (first, second) = (one.min(other), one.max(other));
                let has_passed = |(_, at): &(String, DateTime<Utc>)| first + MAX_DISORDER < *at;
                let is_repeated = self.previous.as_ref().is_some_and(has_passed);
                Some(if is_repeated { second } else { first })
            }
            MappedLocalTime::None => None,
        }
    }
}
