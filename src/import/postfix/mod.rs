//! Reads the log of a Postfix relay as log records: one for each email and original recipient.
//!
//! `syslog` splits and dates a line, `event` interprets it, `queue` collects the lines of each queue id, and `email`
//! joins the queue ids of one email. `owner` finds the notification of a record that has no send key.

mod email;
mod event;
mod owner;
mod queue;
mod syslog;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::io;

use chrono::{DateTime, Utc};

pub use self::email::RelayRecord;
use self::event::LineKind;
pub(crate) use self::owner::{MESSAGE_ID_FIELD, Owner, RelayMatcher, RelayedEmail};
use self::queue::Queue;
use self::syslog::{Clock, SyslogLine};
use super::proof::Zone;
use super::sheet::lines::Lines;
use crate::domain::export_summary::ExportSummary;

/// The lines of a file that show whether it is a system log.
const SAMPLE_LINES: usize = 20;

/// Lines per page.
const PAGE_LINES: usize = 10_000;

/// A log that is being read, from one or more files.
pub(crate) struct PostfixLog<'a> {
    /// The oldest first.
    files: VecDeque<Lines<'a>>,
    clock: Clock,
    queue: Queue,
    /// Lines are numbered through all files.
    number: u64,
    /// Counts the pages so far.
    pub(crate) summary: ExportSummary,
    has_postfix_lines: bool,
    is_finished: bool,
}

/// What the first lines of a file show.
enum FileStart {
    Empty,
    SystemLog(DateTime<Utc>),
    Other,
}

/// The files that an operator has named.
pub(crate) enum Detected<'a> {
    Postfix(Box<PostfixLog<'a>>),
    /// One file that is not a system log.
    Other(Lines<'a>),
}

/// Opens system logs, in any order. Times without a zone are in `zone`, or else in this machine's. Those without a
/// year are in the twelve months before `now`.
///
/// # Errors
/// If a file is unreadable, or one of several is not a system log.
pub(crate) fn detect(
    files: Vec<Lines<'_>>,
    zone: Option<Zone>,
    now: DateTime<Utc>,
) -> io::Result<Detected<'_>> {
    let (mut clock, mut logs, is_single) = (Clock::new(zone, now), Vec::new(), files.len() == 1);
    for (mut file, position) in files.into_iter().zip(1..) {
        match inspect(&mut file, &mut clock)? {
            FileStart::SystemLog(start) => logs.push((start, file)),
            FileStart::Empty | FileStart::Other if is_single => return Ok(Detected::Other(file)),
            // As after a rotation.
            FileStart::Empty => {}
            FileStart::Other => {
                return Err(io::Error::other(format!(
                    "file {position} is not a system log, and only the files of a Postfix log can be combined"
                )));
            }
        }
    }
    logs.sort_by_key(|(start, _)| *start);
    clock.rewind();
    Ok(Detected::Postfix(Box::new(PostfixLog {
        files: logs.into_iter().map(|(_, file)| file).collect(),
        clock,
        queue: Queue::default(),
        number: 0,
        summary: ExportSummary::default(),
        has_postfix_lines: false,
        is_finished: false,
    })))
}

/// Reads a whole log with times in UTC, for the fuzz target.
///
/// # Errors
/// If it is not a Postfix log.
pub fn read_all(log: &[u8], now: DateTime<Utc>) -> io::Result<(Vec<RelayRecord>, ExportSummary)> {
    let file = Lines::new(Box::new(log), None)?;
    let Detected::Postfix(mut log) = detect(vec![file], Some(Zone::UTC), now)? else {
        return Err(io::Error::other("is not a system log"));
    };
    let mut records = Vec::new();
    while let Some(page) = log.next_page()? {
        records.extend(page);
    }
    Ok((records, log.summary))
}

/// Most of the first lines must be log lines, since a text in an export may quote one.
fn inspect(file: &mut Lines<'_>, clock: &mut Clock) -> io::Result<FileStart> {
    let lines = std::iter::from_fn(|| file.next().transpose());
    let sample = lines.take(SAMPLE_LINES).collect::<io::Result<Vec<_>>>()?;
    // journalctl adds lines such as "-- Boot … --", and indents continuation lines.
    let texts = sample.iter().map(|line| &*line.text);
    let texts = texts.filter(|it| !it.is_empty() && !it.starts_with("-- ") && !it.starts_with(' '));
    clock.rewind();
    let times: Vec<_> = texts
        .map(|text| clock.read(SyslogLine::parse(text)?.stamp))
        .collect();
    let start = match times.iter().flatten().collect::<Vec<_>>() {
        dated if dated.len() * 2 > times.len() => FileStart::SystemLog(*dated[0]),
        _ if times.is_empty() && sample.len() < SAMPLE_LINES => FileStart::Empty,
        _ => FileStart::Other,
    };
    file.push_back(sample.into_iter());
    Ok(start)
}

impl PostfixLog<'_> {
    /// How the log is read, for the operator.
    pub(crate) fn describe(&self) -> String {
        match self.is_zone_assumed() {
            true => "a Postfix log, with times in this machine's zone (--proof-zone sets another)",
            false => "a Postfix log",
        }
        .to_owned()
    }

    /// Whether a time without a zone was read in this machine's.
    pub(crate) const fn is_zone_assumed(&self) -> bool {
        self.clock.is_zone_assumed
    }

    /// The next records, which may be none, or `None` after the last.
    ///
    /// # Errors
    /// If a file cannot be read, or none has a line of Postfix.
    pub(crate) fn next_page(&mut self) -> io::Result<Option<Vec<RelayRecord>>> {
        if self.is_finished {
            return Ok(None);
        }
        for _ in 0..PAGE_LINES {
            let Some(file) = self.files.front_mut() else {
                return self.finish().map(Some);
            };
            match file.next()? {
                Some(line) => self.read_line(&line.text),
                None => drop(self.files.pop_front()),
            }
        }
        Ok(Some(self.queue.take_settled()))
    }

    fn finish(&mut self) -> io::Result<Vec<RelayRecord>> {
        self.is_finished = true;
        match self.has_postfix_lines {
            true => Ok(self.queue.take_all()),
            false => Err(io::Error::other(
                "has no lines of Postfix. Use the relay's mail log, or `journalctl --facility mail`",
            )),
        }
    }

    fn read_line(&mut self, text: &str) {
        self.number += 1;
        if text.trim().is_empty() {
            return;
        }
        let dated = SyslogLine::parse(text).and_then(|it| Some((it, self.clock.read(it.stamp)?)));
        let Some((line, at)) = dated else {
            match text.contains("postfix") && !text.starts_with(' ') {
                true => self.summary.count_unreadable(self.number),
                false => self.summary.skipped.unrelated += 1,
            }
            return;
        };
        let (first, last) = self.summary.log_period.unwrap_or((at, at));
        self.summary.log_period = Some((first.min(at), last.max(at)));
        self.has_postfix_lines |= line.program.starts_with("postfix");
        match event::classify(&line) {
            LineKind::Event(id, event) => {
                self.has_postfix_lines = true;
                self.summary.read += 1;
                self.queue.apply((line.host, id), event, self.number, at);
            }
            LineKind::Unreadable => self.summary.count_unreadable(self.number),
            LineKind::Unrelated => self.summary.skipped.unrelated += 1,
        }
    }
}
