//! Reads the log of a Postfix relay as log records: one for each email and original recipient.
//!
//! `form` recognizes a file, `syslog` splits and dates a line, `event` interprets it, `queue` collects the lines of each
//! queue id, and `email` joins the queue ids of one email. `owner` finds the notification of a record that has no send key.
//! `sources` finds the period that the logs of all relays cover.
//!
//! A later delivery prevents a suppression. If the log shows that an address bounced on Monday and accepted email on
//! Tuesday, nuncio marks Monday's email as `undelivered`, and does not suppress the address. If an earlier run has
//! already suppressed the address, it stays suppressed.
//!
//! A line is damaged in these cases:
//!
//! - It begins with NUL bytes, as after a crash. NULs at the very start of a file, which logrotate's `copytruncate`
//!   leaves, do no harm.
//! - It is longer than 1 MiB.
//! - rsyslog has cut off the daemon's name, because it shortens tags to 32 characters when it forwards a log. nuncio
//!   can still read the line if Postfix's `syslog_name` begins with `postfix` and has fewer than 32 characters.

mod email;
mod event;
mod form;
#[cfg(test)]
mod form_tests;
mod owner;
mod queue;
mod sources;
mod syslog;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::io::{self, BufRead};

use chrono::{DateTime, Utc};
use encoding_rs::Encoding;

pub use self::email::RelayRecord;
use self::event::{Event, LineKind, resembles_postfix};
use self::form::{FileStart, LogForm, inspect};
pub use self::owner::{MESSAGE_ID_FIELD, Owner, RelayMatcher, RelayedEmail};
use self::queue::Queue;
use self::sources::LogSources;
use self::syslog::Clock;
use super::field::Field;
use super::proof::{Zone, normalize_recipient};
use super::sheet::lines::Lines;
use nuncio_domain::evidence::export_summary::ExportSummary;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_output::rich_text::{RichText, text};

/// Lines per page.
const PAGE_LINES: usize = 10_000;

/// A log that is being read, from one or more files.
pub struct PostfixLog<'a> {
    /// The oldest first.
    files: VecDeque<(LogForm, Lines<'a>)>,
    clock: Clock,
    queue: Queue,
    pub(super) sources: LogSources,
    /// The times of the last hard bounce and the last delivery, for each address that has bounced.
    bounces: HashMap<String, [Option<DateTime<Utc>>; 2]>,
    /// Lines are numbered through all files.
    number: u64,
    /// Counts the pages so far.
    pub(crate) summary: ExportSummary,
    has_postfix_lines: bool,
    is_finished: bool,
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
pub(crate) fn detect<'a>(
    files: Vec<Box<dyn BufRead + 'a>>,
    encoding: Option<&'static Encoding>,
    zone: Option<Zone>,
    now: DateTime<Utc>,
) -> io::Result<Detected<'a>> {
    let (mut clock, mut logs, is_single) = (Clock::new(zone, now), Vec::new(), files.len() == 1);
    for (file, position) in files.into_iter().zip(1..) {
        let locate = |error| {
            if is_single {
                error
            } else {
                io::Error::other(format!("file {position}: {error}"))
            }
        };
        let mut file = Lines::allowing_json(file, encoding).map_err(locate)?;
        match inspect(&mut file, &mut clock).map_err(locate)? {
            FileStart::SystemLog(start, form) => logs.push((start, (form, file))),
            FileStart::Empty | FileStart::Other if is_single => {
                return file.refuse_json().map(Detected::Other);
            }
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
    Ok(Detected::Postfix(Box::new(PostfixLog {
        files: logs.into_iter().map(|(_, file)| file).collect(),
        clock,
        queue: Queue::default(),
        bounces: HashMap::new(),
        sources: LogSources::default(),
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
    let Detected::Postfix(mut log) = detect(vec![Box::new(log)], None, Some(Zone::UTC), now)?
    else {
        return Err(io::Error::other("is not a system log"));
    };
    let mut records = Vec::new();
    while let Some(page) = log.next_page()? {
        records.extend(page);
    }
    Ok((records, log.summary))
}

impl PostfixLog<'_> {
    /// How the log is read, for the operator.
    pub(crate) fn describe(&self) -> RichText {
        if self.is_zone_assumed() {
            text![
                "a Postfix log, with times in this machine's zone (",
                Field::Zone,
                " sets another)"
            ]
        } else {
            "a Postfix log".into()
        }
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
        let records = self.read_page()?;
        for RelayRecord {
            record,
            delivered_at,
            ..
        } in &records
        {
            if let Some([_, last]) = record.to.as_ref().and_then(|to| self.bounces.get_mut(to)) {
                *last = (*delivered_at).max(*last);
            }
        }
        if self.is_finished {
            let recovered = self
                .bounces
                .drain()
                .filter(|(_, [bounce, delivery])| delivery > bounce);
            self.summary.recovered = recovered.map(|(to, _)| to).collect();
        }
        Ok(Some(records))
    }

    fn read_page(&mut self) -> io::Result<Vec<RelayRecord>> {
        for _ in 0..PAGE_LINES {
            let Some(&mut (form, ref mut file)) = self.files.front_mut() else {
                return self.finish();
            };
            match file.next_of_any_length()? {
                Some(line) if line.is_overlong => {
                    self.number += 1;
                    self.summary.count_unreadable(self.number);
                }
                Some(line) => {
                    self.read_line(form, &line.text);
                    // A rotation leaves NULs only at the start of a file. Later ones replace lines that a crash lost.
                    if line.number > 1 && line.text.starts_with('\0') {
                        self.summary.count_unreadable(self.number);
                    }
                }
                None => {
                    self.files.pop_front();
                    self.sources.end_file();
                }
            }
        }
        Ok(self.queue.take_settled())
    }

    fn finish(&mut self) -> io::Result<Vec<RelayRecord>> {
        self.is_finished = true;
        if self.has_postfix_lines {
            return Ok(self.queue.take_all());
        }
        Err(io::Error::other(match self.summary.unreadable {
            0 => {
                "has no lines of Postfix. Use the relay's mail log, or `journalctl --facility mail`"
            }
            _ => form::UNKNOWN_FORM,
        }))
    }

    fn read_line(&mut self, form: LogForm, text: &str) {
        self.number += 1;
        if text.trim().is_empty() {
            return;
        }
        let text = form.decode(text);
        let dated = form
            .parse(&text)
            .and_then(|it| Some((it, self.clock.read(it.stamp)?)));
        let Some((line, at)) = dated else {
            if resembles_postfix(&text) {
                self.summary.count_unreadable(self.number);
            } else {
                self.summary.skipped.unrelated += 1;
            }
            return;
        };
        let kind = event::classify(&line);
        let is_postfix = line.is_postfix() || matches!(kind, LineKind::Event(..));
        self.has_postfix_lines |= is_postfix;
        // Another container may have kept more of its log than the relay.
        if is_postfix || line.container.is_empty() {
            let (first, last) = self.summary.log_period.unwrap_or((at, at));
            self.summary.log_period = Some((first.min(at), last.max(at)));
            let name = if line.container.is_empty() {
                line.host
            } else {
                line.container
            };
            self.sources.add_line(name, at, is_postfix);
        }
        match kind {
            LineKind::Event(id, event) => {
                if let Event::Attempt(attempt) = &event
                    && attempt.delivery == Delivery::Bounced
                {
                    let [last, _] = self
                        .bounces
                        .entry(normalize_recipient(attempt.to))
                        .or_default();
                    *last = Some(at).max(*last);
                }
                self.summary.read += 1;
                let host = [line.container, line.host].join(" ");
                self.queue.apply((&host, id), event, self.number, at);
            }
            LineKind::Unrelated if !form::is_nested(line.text) => {
                self.summary.skipped.unrelated += 1
            }
            LineKind::Unrelated | LineKind::Unreadable => {
                self.summary.count_unreadable(self.number)
            }
        }
    }
}
