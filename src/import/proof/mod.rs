//! Reads a provider's message export (a proof file) as evidence for notifications in doubt.
//!
//! [`table`] reads the file, [`columns`] assigns roles, [`mod@verdicts`] matches lines to notifications, and [`coverage`]
//! determines what the file covers. A missing message counts as not sent only if [`controls`] or the operator show that
//! the file is complete. [`stream`] reads the same files page by page, for the reconciliation of a whole log.
//! [`relay`] reads a Postfix log instead of an export, and [`listing`] the log that a provider's API returns.

mod amounts;
mod columns;
mod controls;
mod coverage;
mod listing;
mod recipients;
mod relay;
mod status_columns;
mod statuses;
mod stream;
mod table;
#[cfg(test)]
pub(crate) mod tests;
mod times;
mod unnamed;
mod verdicts;

use std::collections::BTreeMap;
use std::io::BufRead;

use chrono::{DateTime, TimeDelta, Utc};
use encoding_rs::Encoding;
use rlibphonenumber::Region;
use uuid::Uuid;

use self::columns::ExportColumns;
pub(crate) use self::columns::{ColumnRole, role};
pub(crate) use self::controls::Controls;
pub(crate) use self::listing::ListedLog;
pub(crate) use self::relay::RelayLog;
pub(crate) use self::statuses::{ExportStatus, StatusDefinitions, parse_status_definition};
pub(crate) use self::stream::{ExportFormat, RecordStream};
pub(crate) use self::table::send_key;
use self::table::{ExportTable, UNKNOWN_FORMAT};
pub(crate) use self::times::{DateOrder, Zone, parse_time, zone};
use self::times::{TimeParts, order_of, parse_time_parts};
pub(crate) use self::verdicts::{
    ExportVerdict, ExportVerdicts, LedgerContext, RequestedNotification, request_period, verdicts,
};
use crate::domain::evidence::matching::MAX_CLOCK_SKEW;
pub(crate) use crate::domain::evidence::matching::Period;
use crate::import::postfix::{self, Detected};
use crate::import::sheet::lines::Lines;
use crate::ledger::query::row::Row;
pub(crate) use coverage::{Coverage, Covers};
use recipients::KnownRecipients;
pub(crate) use recipients::normalize_recipient;

/// Why a Postfix log is refused for a provider.
pub(crate) const NOT_A_RELAY: &str = "is a Postfix log, which is evidence only for a provider of kind smtp: select one with --provider";

/// The operator's options for reading a file.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProofOptions {
    pub(crate) columns: Vec<(ColumnRole, String)>,
    pub(crate) statuses: StatusDefinitions,
    pub(crate) zone: Option<Zone>,
    pub(crate) order: Option<DateOrder>,
    pub(crate) region: Option<Region>,
    pub(crate) encoding: Option<&'static Encoding>,
    /// When the file was exported.
    pub(crate) made_at: Option<DateTime<Utc>>,
    /// How many lines it must have.
    pub(crate) lines: Option<usize>,
    /// How far its times may be from those of the requests.
    pub(crate) tolerance: Option<TimeDelta>,
    /// The operator confirms that it is unfiltered.
    pub(crate) is_complete: bool,
}

/// A line about a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExportLine {
    pub(crate) number: u64,
    /// nuncio's send key.
    pub(crate) key: Option<Uuid>,
    /// What may be the provider's id, the likeliest first.
    pub(crate) ids: Vec<String>,
    /// The recipient, [normalized](normalize_recipient).
    pub(crate) to: Option<String>,
    /// The cell, if it could not be read as a recipient.
    unresolved_to: Option<String>,
    from: Option<String>,
    /// The text, the subject, or in a relay's log the Message-ID.
    text: Option<String>,
    pub(crate) at: Option<DateTime<Utc>>,
    pub(crate) status: ExportStatus,
}

/// A parsed export.
pub(crate) struct ProofFile {
    pub(crate) lines: Vec<ExportLine>,
    /// Descriptions of the columns that were read.
    pub(crate) read: Vec<String>,
    /// The export time, if a title gives it.
    pub(crate) made_at: Option<DateTime<Utc>>,
    /// Why its send times are unknown, if they are.
    pub(crate) without_times: Option<String>,
    /// Malformed lines, which may have swallowed others.
    pub(crate) broken: Vec<u64>,
    /// The time is that of the delivery, perhaps long after the request.
    pub(crate) times_are_late: bool,
    /// Whether the first of [`ExportLine::ids`] is the provider's id by its header.
    pub(crate) has_ids: bool,
    /// Whether [`ExportLine::text`] is a subject.
    pub(crate) has_subjects: bool,
    /// How many inbound lines were skipped.
    pub(crate) inbound: usize,
    /// How far its times may be from those of the requests.
    pub(crate) tolerance: TimeDelta,
    /// `None` for an export.
    pub(crate) relay: Option<RelayLog>,
    /// `None` for a file.
    pub(crate) listing: Option<ListedLog>,
}

/// Opens an export, or the files of a relay's log.
fn detect<'a>(
    files: Vec<Box<dyn BufRead + 'a>>,
    hints: &ProofOptions,
) -> Result<Detected<'a>, String> {
    postfix::detect(files, hints.encoding, hints.zone, Utc::now())
        .map_err(|error| error.to_string())
}

impl ProofFile {
    /// Reads an export, or the files of a relay's log, as evidence about these rows.
    ///
    /// # Errors
    /// The cause and its remedy, if the file is unreadable or ambiguous.
    pub(crate) fn read(
        files: Vec<Box<dyn BufRead + '_>>,
        hints: &ProofOptions,
        rows: &[Row],
    ) -> Result<Self, String> {
        match detect(files, hints)? {
            Detected::Postfix(log) => Self::read_relay_log(*log, hints, rows),
            Detected::Other(lines) => Self::read_export(lines, hints, rows),
        }
    }

    fn read_export(lines: Lines<'_>, hints: &ProofOptions, rows: &[Row]) -> Result<Self, String> {
        let mut table = ExportTable::read(lines).map_err(|error| error.to_string())?;
        let total = table.rows.len();
        let direction = status_columns::remove_inbound(&mut table, hints)?;
        if table.rows.is_empty() {
            return Err("has no lines about outbound messages".to_owned());
        }
        let recipients = rows.iter().map(|row| &*row.recipient);
        let known_recipients = KnownRecipients::of(recipients, hints.region);
        let columns = ExportColumns::of(&table, hints, &known_recipients, direction)?;
        let times = TimeReader::of(&table, &columns, hints, rows);
        columns.require_identity(&table)?;
        let statuses = columns.statuses.read(&table, hints)?;
        let lines = table.rows.iter().zip(statuses).map(|(row, status)| {
            let text = |index: usize| row.cell(index).to_owned();
            let ids = columns.ids.iter().map(|index| text(*index));
            let optional = |index: Option<usize>| index.map(text).filter(|text| !text.is_empty());
            let to = columns
                .to
                .and_then(|index| known_recipients.resolve(row.cell(index)));
            ExportLine {
                number: row.line,
                key: columns.key.and_then(|index| send_key(row.cell(index))),
                ids: ids.filter(|id| !id.is_empty()).collect(),
                unresolved_to: optional(columns.to.filter(|_| to.is_none())),
                to,
                from: optional(columns.from),
                text: optional(columns.subject.or(columns.text)),
                at: times.of_row(|index| parse_time_parts(row.cell(index))),
                status,
            }
        });
        let lines: Vec<ExportLine> = lines.collect();
        let unparsed = lines.iter().find(|line| line.at.is_none());
        let without_times = match (times.problem.clone(), unparsed) {
            (Some(problem), _) => Some(problem),
            (None, Some(line)) => Some(format!("line {} has no readable time", line.number)),
            (None, None) => None,
        };
        Ok(Self {
            read: describe_columns(&table, &columns),
            made_at: table.made_at(rows.iter().map(|row| row.now).max(), |stamp| {
                times.read(stamp)
            }),
            without_times,
            broken: table.broken.clone(),
            times_are_late: columns.times_are_late(&table),
            has_ids: columns.has_ids(&table, hints),
            has_subjects: columns.subject.is_some(),
            inbound: total - lines.len(),
            tolerance: hints.tolerance.unwrap_or(MAX_CLOCK_SKEW),
            relay: None,
            listing: None,
            lines,
        })
    }

    /// Resolves national numbers against the ledger's recipients. If no line has one of those, the column is masked or holds
    /// something else, and is dropped: it must not show that a line is about another person.
    pub(crate) fn resolve_recipients(&mut self, sent: &[RequestedNotification]) {
        if !self.is_export() {
            return;
        }
        let known_recipients = KnownRecipients::of(sent.iter().map(|sent| &*sent.to), None);
        for line in &mut self.lines {
            if let Some(cell) = line.unresolved_to.take() {
                line.to = known_recipients.resolve(&cell);
            }
        }
        if !self
            .lines
            .iter()
            .flat_map(|line| &line.to)
            .any(|to| known_recipients.is_known(to))
        {
            self.lines.iter_mut().for_each(|line| line.to = None);
        }
    }

    /// Whether its columns were guessed, and a person may have filtered it.
    pub(crate) const fn is_export(&self) -> bool {
        self.relay.is_none() && self.listing.is_none()
    }

    /// Whether a failed line alone shows that the row did not arrive. A line is about one request, and the file may lack
    /// another. A listing also has rejections, which prove nothing.
    pub(crate) const fn is_failure_conclusive(&self, row: &Row) -> bool {
        row.sends <= 1 && self.listing.is_none()
    }

    /// The times of its earliest and its latest line, or the period of a log.
    pub(crate) fn period(&self) -> Option<Period> {
        let times = || self.lines.iter().filter_map(|line| line.at);
        let of_log = self.relay.as_ref().and_then(|log| log.period);
        let listed = self.listing.as_ref().map(|log| log.period);
        of_log
            .or(listed)
            .or_else(|| times().min().zip(times().max()))
    }

    /// The part of its period in which it can list every message.
    pub(crate) fn covered_period(&self) -> Option<Period> {
        match &self.relay {
            Some(log) => log.shared_period,
            None => self.period(),
        }
    }

    /// How many messages or events it lists.
    pub(crate) fn records(&self) -> usize {
        (self.relay.as_ref()).map_or(self.lines.len(), |log| log.emails)
    }

    /// The send keys that it has.
    pub(crate) fn keys(&self) -> impl Iterator<Item = Uuid> {
        let others = self.relay.iter().flat_map(|log| &log.other_keys);
        (self.lines.iter().filter_map(|line| line.key)).chain(others.map(|(_, key)| *key))
    }

    /// The field of a notification's content that its lines can be compared with, if any.
    pub(crate) fn text_field(&self) -> Option<&'static str> {
        let field = match (&self.relay, self.has_subjects) {
            (Some(_), _) => postfix::MESSAGE_ID_FIELD,
            (None, true) => "subject",
            (None, false) => "text",
        };
        (self.lines.iter().any(|line| line.text.is_some())).then_some(field)
    }
}

impl ExportColumns {
    /// Fails if no column could tie a line to a notification.
    fn require_identity(&self, table: &ExportTable) -> Result<(), String> {
        match self.key.is_none() && self.ids.is_empty() && self.to.is_none() {
            true if table.columns.len() == 1 => Err(UNKNOWN_FORMAT.to_owned()),
            true => Err(format!(
                "has neither ids nor recipients that can be recognized: select a column, such as --proof-column id=1. There are {}",
                table.columns
            )),
            false => Ok(()),
        }
    }

    /// See [`ProofFile::times_are_late`].
    fn times_are_late(&self, table: &ExportTable) -> bool {
        let mut names = self.time.iter().map(|index| table.name(*index));
        names.any(|name| columns::time_rank(&name) == 3)
    }

    /// See [`ProofFile::has_ids`].
    fn has_ids(&self, table: &ExportTable, hints: &ProofOptions) -> bool {
        let is_specified = hints
            .columns
            .iter()
            .any(|(role, _)| *role == ColumnRole::Id);
        let first = self.ids.first();
        first.is_some_and(|index| is_specified || columns::id_rank(&table.name(*index)) < 3)
    }
}

/// How the times of a file are read.
struct TimeReader {
    columns: Vec<usize>,
    order: Option<DateOrder>,
    zone: Option<Zone>,
    problem: Option<String>,
}

impl TimeReader {
    fn of(
        table: &ExportTable,
        columns: &ExportColumns,
        hints: &ProofOptions,
        rows: &[Row],
    ) -> Self {
        let mut times = Self {
            columns: columns.time.clone(),
            order: hints.order,
            zone: None,
            problem: None,
        };
        let Some(first) = times.columns.first().copied() else {
            times.problem = Some("no column has both a date and a time of day".to_owned());
            return times;
        };
        let stamps = || {
            table.rows.iter().filter_map(|row| {
                times_of(&columns.time, |index| parse_time_parts(row.cell(index)))
            })
        };
        let name = &table.columns[first];
        let has_zones = stamps().all(|stamp| stamp.offset.is_some());
        let zone = hints
            .zone
            .or_else(|| {
                table
                    .zone(first)
                    .filter(|_| !stamps().any(|stamp| stamp.has_unknown_zone))
            })
            .or(has_zones.then_some(Zone::UTC));
        // Used only to compare days, never to read a time.
        let compared = zone.unwrap_or(Zone::UTC);
        if times.order.is_none() {
            match order_of(stamps()) {
                Ok(order) => times.order = order,
                Err(()) => match order_near_requests(stamps, compared, rows) {
                    Some(order) => times.order = Some(order),
                    None => {
                        times.problem = Some(format!(
                            "{name} has dates that may begin with the day or the month: give --proof-dates day-first or month-first"
                        ));
                        return times;
                    }
                },
            }
        }
        times.zone = zone;
        if zone.is_none() {
            times.problem = Some(format!(
                "{name} has times with a missing or ambiguous zone: give --proof-zone, such as UTC, +01:00 or Europe/Berlin"
            ));
        }
        times
    }

    fn read(&self, stamp: TimeParts) -> Option<DateTime<Utc>> {
        stamp.at(self.order, self.zone)
    }

    fn of_row(&self, cell: impl Fn(usize) -> Option<TimeParts>) -> Option<DateTime<Utc>> {
        self.read(times_of(&self.columns, cell)?)
    }
}

fn times_of(columns: &[usize], cell: impl Fn(usize) -> Option<TimeParts>) -> Option<TimeParts> {
    let stamps = columns.iter().filter_map(|index| cell(*index));
    stamps.reduce(TimeParts::and)
}

/// The date order that puts the file near the requests, if only one does.
fn order_near_requests<I: Iterator<Item = TimeParts>>(
    stamps: impl Fn() -> I,
    zone: Zone,
    rows: &[Row],
) -> Option<DateOrder> {
    let day = chrono::TimeDelta::days(1);
    let requests = rows
        .iter()
        .map(|row| row.last_request_at.unwrap_or(row.accepted_at));
    let (first, last) = (requests.clone().min()? - day, requests.max()? + day);
    let is_near = |order: &DateOrder| {
        let near = |at: DateTime<Utc>| (first..=last).contains(&at);
        stamps().all(|stamp| stamp.at(Some(*order), Some(zone)).is_some_and(near))
    };
    let mut orders = [DateOrder::DayFirst, DateOrder::MonthFirst]
        .into_iter()
        .filter(is_near);
    match (orders.next(), orders.next()) {
        (Some(only), None) => Some(only),
        _ => None,
    }
}

/// Describes each column that is read, with its role.
fn describe_columns(table: &ExportTable, columns: &ExportColumns) -> Vec<String> {
    let text = columns.subject.or(columns.text);
    let text_role = columns.subject.map_or("text", |_| "subject");
    let roles: [(&[usize], &str); 8] = [
        (columns.ids.get(..1).unwrap_or_default(), "provider's id"),
        (columns.to.as_slice(), "recipient"),
        (&columns.time, "time"),
        (&columns.statuses.indexes, "status"),
        (columns.statuses.severity.as_slice(), "severity"),
        (columns.from.as_slice(), "sender"),
        (text.as_slice(), text_role),
        (columns.key.as_slice(), "send key"),
    ];
    let mut read = BTreeMap::new();
    for (indexes, role) in roles {
        for &index in indexes {
            read.insert(index, format!("{} as the {role}", table.columns[index]));
        }
    }
    read.into_values().collect()
}
