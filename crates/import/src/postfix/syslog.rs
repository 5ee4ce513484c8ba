//! Splits a line of syslog, the journal or `maillog_file`, and reads its time.

use chrono::{
    DateTime, Datelike as _, Local, MappedLocalTime, NaiveDateTime, TimeDelta, TimeZone as _, Utc,
};

use crate::proof::{Zone, parse_time};

/// How far a local time may be ahead of UTC, with room for a wrong clock.
const MAX_AHEAD: TimeDelta = TimeDelta::days(1);

/// How far a line may be dated before the previous one, unless the clocks were set back.
const MAX_DISORDER: TimeDelta = TimeDelta::minutes(1);

/// The length at which rsyslog cuts a tag that it forwards, as RFC 3164 requires.
const MAX_TAG: usize = 32;

const LEVELS: [&str; 10] = [
    "debug", "info", "notice", "warn", "warning", "err", "error", "crit", "alert", "emerg",
];

/// `Dec 29 08:58:06 relay postfix/qmgr[20003]: F17499A45D8: removed`
#[derive(Clone, Copy, Debug)]
pub(super) struct SyslogLine<'a> {
    pub(super) stamp: &'a str,
    /// Empty unless the file names one, as is `host`.
    pub(super) container: &'a str,
    pub(super) host: &'a str,
    /// Without the process id.
    pub(super) program: &'a str,
    pub(super) text: &'a str,
}

impl<'a> SyslogLine<'a> {
    /// Reads `[<PRIORITY>]TIME [HOST] [LEVEL] PROGRAM: TEXT`, or RFC 5424.
    pub(super) fn parse(line: &'a str) -> Option<Self> {
        let mut line = line.trim_end();
        if line.starts_with('<') {
            (_, line) = line.split_once('>')?;
            if let Some(rest) = line.strip_prefix("1 ") {
                return Self::parse_rfc5424(rest);
            }
        }
        let mut rest = line;
        let further_words = match take_word(&mut rest)? {
            "Mon" | "Tue" | "Wed" | "Thu" | "Fri" | "Sat" | "Sun" => 3,
            word if word.ends_with(':') => return None,
            word if word.starts_with(|c: char| c.is_ascii_digit()) => 0,
            word => word.parse::<chrono::Month>().map(|_| 2).ok()?,
        };
        for _ in 0..further_words {
            take_word(&mut rest)?;
        }
        let stamp = line[..line.len() - rest.len()].trim_end();
        let (mut host, mut tag) = ("", take_word(&mut rest)?);
        let is_time = tag.contains(':') && tag.contains('-');
        if program_of(tag).is_none() && !is_level(tag) && !is_time {
            (host, tag) = (tag, take_word(&mut rest)?);
        }
        while is_level(tag.rsplit('.').next()?) {
            tag = take_word(&mut rest)?;
        }
        // A line that ends inside its tag is damaged.
        let program = program_of(tag).filter(|_| tag.ends_with(':') || !rest.is_empty())?;
        Some(Self {
            stamp,
            container: "",
            host,
            program,
            text: rest,
        })
    }

    /// `TIME HOST PROGRAM PROCESS TYPE DATA TEXT`
    fn parse_rfc5424(mut rest: &'a str) -> Option<Self> {
        let [stamp, host, program, _, _] = [(); 5].map(|()| take_word(&mut rest));
        let after_data = || Some(rest.strip_prefix('[')?.split_once("] ")?.1);
        let text = rest.strip_prefix('-').or_else(after_data)?;
        Some(Self {
            stamp: stamp?,
            container: "",
            host: host?,
            program: program?,
            text: text.trim_start_matches([' ', '\u{feff}']),
        })
    }

    /// False under a `syslog_name` that does not begin as usual.
    pub(super) fn is_postfix(&self) -> bool {
        self.program.starts_with("postfix")
    }
}

/// The program in `postfix/smtpd[7]:`, or in a tag that was cut.
fn program_of(tag: &str) -> Option<&str> {
    if let Some(whole) = tag.strip_suffix(':') {
        return whole.split('[').next();
    }
    let (service, _) = tag.split_once('/').filter(|_| tag.len() == MAX_TAG)?;
    match tag.split_once('[') {
        Some((program, _)) => Some(program),
        // The daemon's name may be cut too, so the line is read like one that names none.
        None => service.starts_with("postfix").then_some(service),
    }
}

fn take_word<'a>(text: &mut &'a str) -> Option<&'a str> {
    let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
    *text = rest.trim_start_matches(' ');
    Some(word).filter(|word| !word.is_empty())
}

fn is_level(word: &str) -> bool {
    let word = word
        .trim_matches(['<', '>', '[', ']'])
        .trim_start_matches("mail.");
    LEVELS.iter().any(|it| it.eq_ignore_ascii_case(word))
}

/// Reads the timestamps of consecutive lines.
#[derive(Clone)]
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

    pub(super) fn read(&mut self, stamp: &str) -> Option<DateTime<Utc>> {
        if let Some((_, at)) = self.previous.as_ref().filter(|(text, _)| text == stamp) {
            return Some(*at);
        }
        let at = match stamp.split_whitespace().count() {
            3 => self.read_traditional(stamp)?,
            // Older versions of journalctl omit the colon in the offset.
            1 if stamp.contains('T') => DateTime::parse_from_rfc3339(stamp)
                .or_else(|_| DateTime::parse_from_str(stamp, "%Y-%m-%dT%H:%M:%S%.f%z"))
                .ok()?
                .to_utc(),
            // journalctl's `short-full` and `short-unix`.
            _ => parse_time(stamp, self.zone)?,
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
