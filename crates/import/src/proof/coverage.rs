//! Determines what an export covers. A missing message counts as not sent only if the file would list it: a truncated
//! file, or one exported before the provider's log was complete, proves nothing about the rest. Pure.
//!
//! Suppose that nuncio made two requests for a notification, and the export has one failed line for it. The other
//! request may have succeeded. nuncio therefore treats the notification as if the file did not list it: it applies
//! `--rest` only if the file is complete, and covers the time of both requests. With `--proof-listing`, these
//! conditions apply to every failed record, even after a single request.

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use super::recipients::normalize_recipient;
use super::{ProofFile, ProofOptions, request_period};
use crate::field::Field;
use nuncio_domain::evidence::matching::MAX_CLOCK_SKEW;
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::{RichText, text};

/// A file's sort order, which shows where it may be truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Sorted {
    /// Not truncated: it has the expected number of lines.
    Whole,
    /// It is a relay's log, or lists everything known to be sent between its first and last time.
    Dense,
    /// By time; `true` is ascending.
    Time(bool),
    /// By recipient, up to this one.
    To(bool, String),
    /// By send key.
    Key(bool, Uuid),
}

/// Whether a file would have a notification, had it been sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Covers {
    /// It would.
    Yes,
    /// The request was made after the file, or so shortly before it that the provider's log may not have had it.
    Newer,
    /// The request was made before the first line.
    Older,
    /// It would sort after the last line.
    Beyond,
}

/// What a file covers.
#[derive(Clone, Debug)]
pub struct Coverage {
    /// The times of its earliest and its latest message.
    times: Option<(DateTime<Utc>, DateTime<Utc>)>,
    /// How long after its first time it may lack a request.
    tick: TimeDelta,
    /// The earliest possible export time.
    made_at: DateTime<Utc>,
    /// How long the provider's log may lag.
    settle: TimeDelta,
    sorted: Sorted,
    /// How much later than its request a line is dated.
    delay: TimeDelta,
    /// The export time is unknown, so the time of the last line is used.
    pub is_guessed: bool,
}

impl Coverage {
    /// `is_dense`: it lists everything else known to be sent between its first and last time.
    ///
    /// # Errors
    /// The cause and its remedy, if the coverage cannot be determined.
    pub fn of(
        file: &ProofFile,
        hints: &ProofOptions,
        settle: TimeDelta,
        is_dense: bool,
    ) -> Result<Self, RichText> {
        if let Some(line) = file.broken.first() {
            let defect = match file.relay {
                Some(_) => "is damaged, has another form or reports a loss",
                None => "is damaged, has more cells than the header, or a quote that is not closed",
            };
            return Err(format!("line {line} {defect}, so lines may be missing").into());
        }
        let lines = file.records();
        if let Some(expected) = hints
            .lines
            .filter(|expected| ![lines, lines + file.inbound].contains(expected))
        {
            return Err(format!("it has {lines} message records, and not {expected}").into());
        }
        let ends = file.covered_period();
        if file.relay.is_some() && ends.is_none() {
            return Err(text![
                "one relay's log ends before another's starts. If one replaced the other, pass their lines \
                 separately. If lines were lost, use ",
                Field::LeaveRest
            ]);
        }
        let times = ends.filter(|_| file.without_times.is_none());
        let stated = hints.made_at.or(file.made_at);
        let made_at = match (stated, times) {
            (Some(stated), Some((_, last))) => stated.max(last),
            (Some(stated), None) => stated,
            (None, Some((_, last))) => last,
            (None, None) => {
                let why = file.without_times.clone().unwrap_or_default();
                return Err(text![
                    "its period is unknown: ",
                    why,
                    ". Or give its export time with ",
                    Field::Made
                ]);
            }
        };
        let sorted = match hints.lines {
            _ if file.relay.is_some() => Some(Sorted::Dense),
            Some(_) => Some(Sorted::Whole),
            None => sorted(file, times.is_some()),
        };
        let dense = (is_dense && times.is_some()).then_some(Sorted::Dense);
        let sorted = sorted.or(dense).ok_or_else(|| {
            text![
                format!("its {lines} lines are unsorted, "),
                "so truncation cannot be detected: give the provider's line count with ",
                Field::Lines
            ]
        })?;
        // "04:12" is all of that minute.
        let mut all = file.lines.iter().filter_map(|line| line.at);
        let has_seconds = all.any(|at| at.timestamp() % 60 != 0);
        Ok(Self {
            times,
            tick: match file.relay {
                // The relay's clock may have dated it into the previous file.
                Some(_) => file.tolerance,
                None => TimeDelta::seconds(if has_seconds { 1 } else { 60 }),
            },
            made_at,
            settle,
            sorted,
            delay: TimeDelta::zero(),
            is_guessed: stated.is_none(),
        })
    }

    /// For a file whose lines are dated this much later than their requests.
    pub fn delayed_by(self, delay: TimeDelta) -> Self {
        Self { delay, ..self }
    }

    /// Later requests may be missing from the file.
    pub fn complete_until(&self) -> DateTime<Utc> {
        let end = match &self.sorted {
            Sorted::Whole => None,
            Sorted::Dense | Sorted::Time(_) | Sorted::To(..) | Sorted::Key(..) => {
                self.times.map(|(_, end)| end)
            }
        };
        let stated = self.made_at - self.settle;
        end.map_or(stated, |end| end.min(stated)) - self.delay.max(TimeDelta::zero())
    }

    /// If the file may be truncated, rows that tie with its last line may be missing too.
    pub fn covers(&self, row: &Row) -> Covers {
        let (first, last) = request_period(row);
        let (first, last) = (first.min(first + self.delay), last.max(last + self.delay));
        let (start, end) = self.times.unwrap_or((first, last));
        let is_newer = match &self.sorted {
            Sorted::Time(true) | Sorted::Dense => last >= end,
            Sorted::Whole => false,
            Sorted::Time(false) | Sorted::To(..) | Sorted::Key(..) => last > end + MAX_CLOCK_SKEW,
        };
        let is_older = match &self.sorted {
            Sorted::Time(false) | Sorted::Dense => first < start + self.tick,
            Sorted::Whole | Sorted::Time(true) | Sorted::To(..) | Sorted::Key(..) => {
                first + MAX_CLOCK_SKEW < start
            }
        };
        let is_beyond = match &self.sorted {
            Sorted::Whole | Sorted::Dense | Sorted::Time(_) => false,
            Sorted::To(ascending, end) => {
                is_behind(&normalize_recipient(&row.recipient), end, *ascending)
            }
            Sorted::Key(ascending, end) => is_behind(&row.id, end, *ascending),
        };
        match () {
            () if is_newer || last + self.settle > self.made_at => Covers::Newer,
            () if is_older => Covers::Older,
            () if is_beyond => Covers::Beyond,
            () => Covers::Yes,
        }
    }
}

fn is_behind<T: PartialOrd>(value: &T, end: &T, ascending: bool) -> bool {
    if ascending {
        value >= end
    } else {
        value <= end
    }
}

fn sorted(file: &ProofFile, has_times: bool) -> Option<Sorted> {
    let lines = || file.lines.iter();
    if has_times && let Some(ascending) = direction(lines().map(|line| line.at)) {
        return Some(Sorted::Time(ascending));
    }
    let last_to = lines().rev().find_map(|line| line.to.clone());
    if let (Some(ascending), Some(last)) =
        (direction(lines().map(|line| line.to.as_ref())), last_to)
    {
        return Some(Sorted::To(ascending, last));
    }
    let last_key = lines().rev().find_map(|line| line.key);
    let ascending = direction(lines().map(|line| line.key))?;
    last_key.map(|last| Sorted::Key(ascending, last))
}

/// Whether values ascend or descend. A tenth may be out of order, since an export may be sorted by another time column.
fn direction<T: PartialOrd>(values: impl Iterator<Item = Option<T>>) -> Option<bool> {
    let values: Option<Vec<T>> = values.collect();
    let values = values?;
    let (mut up, mut down) = (0, 0);
    for pair in values.windows(2) {
        up += usize::from(pair[0] < pair[1]);
        down += usize::from(pair[0] > pair[1]);
    }
    match (up, down) {
        // Values that are all equal have no order.
        (0, 0) if values.len() > 1 => None,
        (up, down) if down * 10 <= up + down => Some(true),
        (up, down) if up * 10 <= up + down => Some(false),
        _ => None,
    }
}
