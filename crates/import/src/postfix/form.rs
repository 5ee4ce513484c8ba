//! Recognizes a file as a log, and removes what a container runtime has put around its lines.
//!
//! A file has one form, and each form is read from the start of the line, so quoted text never passes for Postfix's.

use std::borrow::Cow;
use std::io;

use chrono::{DateTime, Utc};

use super::event::{LineKind, classify, resembles_postfix};
use super::syslog::{Clock, SyslogLine};
use crate::sheet::lines::Lines;

/// How much of a file decides its form. A container's start-up lines must end within it.
const SAMPLE_BYTES: usize = 1 << 20;

pub(super) const UNKNOWN_FORM: &str = "looks like a Postfix log, but its lines or times have an unknown form. Use syslog's own file, \
    `journalctl -o short-iso`, or `logs --timestamps` of Docker or kubectl";

const REVERSED: &str = "is a log with its newest line first: reverse it with `tac`";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogForm {
    /// `{"log":"LINE\n","time":"TIME"}`
    DockerJson,
    /// `relay-1  | LINE` of Compose, or `[pod/relay-0/postfix] LINE` of kubectl.
    Named,
    /// The same with `TIME` before `LINE`.
    NamedTimed,
    /// `TIME LINE`, or `TIME stdout F LINE` on a Kubernetes node.
    Timed,
    Plain,
}

/// What the first lines of a file show.
pub(super) enum FileStart {
    Empty,
    SystemLog(DateTime<Utc>, LogForm),
    Other,
}

impl LogForm {
    const ALL: [Self; 5] = [
        Self::DockerJson,
        Self::Named,
        Self::NamedTimed,
        Self::Timed,
        Self::Plain,
    ];

    /// Prepares a line for [`Self::parse`].
    pub(super) fn decode(self, line: &str) -> Cow<'_, str> {
        // A crash, or a rotation by truncation, leaves NULs.
        let line = line.trim_start_matches('\0');
        if self == Self::DockerJson
            && let Ok(json) = serde_json::from_str::<serde_json::Value>(line)
            && let Some((time, log)) = json["time"].as_str().zip(json["log"].as_str())
        {
            return format!("{time} {log}").into();
        }
        line.into()
    }

    pub(super) fn parse(self, mut text: &str) -> Option<SyslogLine<'_>> {
        let (mut container, mut time) = ("", "");
        if matches!(self, Self::Named | Self::NamedTimed) {
            (container, text) = text.split_once(' ')?;
            if !container.starts_with("[pod/") {
                // Compose may colour the name.
                let bars = ["| \x1b[0m", "|\x1b[0m ", "| "];
                text = bars
                    .iter()
                    .find_map(|it| text.trim_start().strip_prefix(it))?;
            }
        }
        if matches!(self, Self::NamedTimed | Self::Timed | Self::DockerJson) {
            (time, text) = text.split_once(' ')?;
            DateTime::parse_from_rfc3339(time).ok()?;
            let streams = ["stdout F ", "stderr F ", ""];
            text = streams.iter().find_map(|it| text.strip_prefix(it))?;
        }
        let mut line = SyslogLine::parse(text)?;
        line.container = container;
        // Unlike `Dec 29 08:58:06`, the runtime's time has a year and a zone.
        if !time.is_empty() && line.stamp.contains(' ') {
            line.stamp = time;
        }
        Some(line)
    }
}

/// Whether a program has logged a whole line of Postfix as its text, as Docker's syslog driver does. That is not
/// trusted, but shows that the log has more than was read.
pub(super) fn is_nested(text: &str) -> bool {
    let is_line = |form: &LogForm| form.parse(&form.decode(text)).is_some();
    resembles_postfix(text) && (text.starts_with("postfix") || LogForm::ALL.iter().any(is_line))
}

/// # Errors
/// If the file is a log that cannot be read.
pub(super) fn inspect(file: &mut Lines<'_>, clock: &mut Clock) -> io::Result<FileStart> {
    let (mut sample, mut bytes) = (Vec::new(), 0);
    while bytes < SAMPLE_BYTES
        && let Some(line) = file.next_of_any_length()?
    {
        bytes += line.text.len() + 1;
        sample.push(line);
    }
    let texts = significant_lines(sample.iter().map(|line| line.text.trim_start_matches('\0')));
    let is_whole = bytes < SAMPLE_BYTES
        && !sample
            .iter()
            .any(|line| line.is_overlong || line.text.starts_with('\0'));
    // rsyslog's templates for forwarding write no line ends.
    if matches!(texts[..], [only] if only.starts_with('<') && only.matches("]: ").count() > 1) {
        return Err(io::Error::other(UNKNOWN_FORM));
    }
    let readings = LogForm::ALL.map(|form| {
        let (mut clock, mut events) = (clock.clone(), 0);
        let times = Vec::from_iter(texts.iter().filter_map(|text| {
            let text = form.decode(text);
            let line = form.parse(&text)?;
            let at = clock.read(line.stamp)?;
            events += usize::from(matches!(classify(&line), LineKind::Event(..)));
            Some(at)
        }));
        (events, times, form, clock.is_zone_assumed)
    });
    let best = readings
        .into_iter()
        .max_by_key(|(events, times, ..)| (*events, times.len()));
    let has = |phrase| texts.iter().any(|text| text.contains(phrase));
    let start = match best {
        Some((events, times, form, is_zone_assumed))
            if events > 0
                || times.len() * 2 > texts.len()
                || (!times.is_empty() && has(" postfix/")) =>
        {
            if times.iter().rev().is_sorted()
                && times.windows(2).filter(|it| it[0] > it[1]).count() > 1
            {
                return Err(io::Error::other(REVERSED));
            }
            clock.is_zone_assumed |= is_zone_assumed;
            FileStart::SystemLog(times[0], form)
        }
        _ if texts.is_empty() && is_whole => FileStart::Empty,
        _ if texts.first().is_some_and(|it| resembles_postfix(it))
            || (has(": message-id=") && has(", nrcpt=")) =>
        {
            return Err(io::Error::other(UNKNOWN_FORM));
        }
        _ => FileStart::Other,
    };
    file.push_back(sample.into_iter());
    Ok(start)
}

/// Omits blank lines, journalctl's `-- Boot … --`, and the further lines of a CSV cell, which may quote a log.
fn significant_lines<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut is_in_cell = false;
    Vec::from_iter(lines.filter(|line| {
        let was_in_cell = is_in_cell;
        let opens_cell = line
            .split([',', ';', '\t', '|'])
            .any(|it| it.starts_with('"'))
            && !line.starts_with('{');
        is_in_cell ^= (was_in_cell || opens_cell) && line.matches('"').count() % 2 == 1;
        !was_in_cell && !line.trim().is_empty() && !line.starts_with("-- ")
    }))
}
