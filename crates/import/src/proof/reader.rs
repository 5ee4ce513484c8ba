//! Reads an export of any length as log records, one page at a time.

use std::collections::{BTreeMap, HashMap};
use std::mem;

use chrono::TimeDelta;

use super::columns::{ExportColumns, TimeRank, id_rank, send_keys, time_rank};
use super::recipients::KnownRecipients;
use super::status_columns::remove_inbound;
use super::table::{ExportTable, RemainingRows, UNKNOWN_FORMAT, send_key};
use super::times::{TimeParts, parse_time_parts};
use super::{ColumnRole, ExportStatus, ProofOptions, amounts};
use crate::field::Field;
use crate::sheet::headings::squash;
use crate::sheet::lines::Lines;
use crate::sheet::rows::{SheetRow, is_rounded};
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::matching::plain;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::send::error_code;
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::{RichText, text};
use nuncio_provider::listing::{ExportCells, ExportedStatus};

/// The statuses of opens and clicks.
const ENGAGEMENT: [&str; 4] = ["open", "opened", "click", "clicked"];

/// An export that is being read.
pub(super) struct ExportReader<'a> {
    pub(super) hints: &'a ProofOptions,
    /// Notifications that the file may list. They help to recognize its recipients and dates.
    pub(super) requested: &'a [Row],
    pub(super) recipients: KnownRecipients,
    /// The current page.
    pub(super) table: ExportTable,
    pub(super) columns: ExportColumns,
    /// The column of the provider's id. Lines with the same id are merged, so one that only looks like ids is not enough.
    pub(super) id: Option<usize>,
    pub(super) direction: Option<usize>,
    error_code: Option<usize>,
    /// It has a line for each event. Otherwise "opened" is the status on a message's only line.
    lists_events: bool,
    /// [Squashed](squash).
    headings: Vec<String>,
    /// The columns that have had no value so far.
    empty: Vec<usize>,
    rest: RemainingRows<'a>,
    has_started: bool,
}

/// A row with its record, which has no time yet, and what the vendor made of its status. `None` if it is unreadable.
type ParsedRow<'r> = (&'r SheetRow, Option<(LogRecord, ExportedStatus)>);

impl<'a> ExportReader<'a> {
    /// Detects the columns on the first page with outbound messages.
    ///
    /// # Errors
    /// The cause and its remedy, if the file is unreadable or ambiguous.
    pub(super) fn open(
        lines: Lines<'a>,
        hints: &'a ProofOptions,
        requested: &'a [Row],
    ) -> Result<Self, RichText> {
        let (mut table, mut rest) = ExportTable::open(lines).map_err(|error| error.to_string())?;
        let direction = remove_inbound(&mut table, hints)?;
        while table.rows.is_empty() && !rest.is_finished {
            table.refill(&mut rest).map_err(|error| error.to_string())?;
            remove_inbound(&mut table, hints)?;
        }
        let is_inbound_only = table.rows.is_empty();
        if is_inbound_only {
            mem::swap(&mut table.rows, &mut table.inbound);
        }
        if table.rows.is_empty() {
            return Err("has no lines about messages".into());
        }
        let recipients =
            KnownRecipients::of(requested.iter().map(|row| &*row.recipient), hints.region);
        let columns = ExportColumns::of(&table, hints, &recipients, direction)?;
        if is_inbound_only {
            mem::swap(&mut table.rows, &mut table.inbound);
        }
        let has_explicit_id = hints.columns_for(&table, ColumnRole::Id)?.is_some();
        let all = || 0..table.columns.len();
        let mut reader = Self {
            id: columns
                .ids
                .first()
                .copied()
                .filter(|index| has_explicit_id || id_rank(&table.name(*index)) < 3),
            error_code: table.find_sparse(&["errorcode", "fehlercode"]),
            headings: all().map(|index| squash(&table.name(index))).collect(),
            empty: all()
                .filter(|index| table.cells(*index).next().is_none())
                .collect(),
            hints,
            requested,
            recipients,
            table,
            columns,
            rest,
            direction,
            lists_events: false,
            has_started: false,
        };
        reader.detect_events();
        reader.require_identity(reader.columns.ids.first().copied())?;
        Ok(reader)
    }

    /// Fails if neither `id` nor another column could tie a line to a notification.
    pub(super) fn require_identity(&self, id: Option<usize>) -> Result<(), RichText> {
        match id.or(self.columns.key).or(self.columns.to) {
            Some(_) => Ok(()),
            None if self.table.columns.len() == 1 => Err(UNKNOWN_FORMAT.into()),
            None => Err(text![
                "has neither ids nor recipients that can be recognized: select a column, such as ",
                Field::Column,
                format!(" id=1. There are {}", self.table.columns)
            ]),
        }
    }

    /// Moves to the next page, or at first to the first. `false` after the last.
    pub(super) fn next_page(&mut self) -> Result<bool, RichText> {
        if !mem::replace(&mut self.has_started, true) {
            return Ok(true);
        } else if self.rest.is_finished {
            return Ok(false);
        }
        let Self {
            table,
            columns,
            hints,
            ..
        } = self;
        table.inbound.clear();
        table
            .refill(&mut self.rest)
            .map_err(|error| error.to_string())?;
        let direction = remove_inbound(table, hints)?;
        columns.key = hints.column_or(table, ColumnRole::Key, || {
            columns.key.or_else(|| send_keys(table))
        })?;
        let filled = Vec::from_iter(
            self.empty
                .extract_if(.., |index| table.cells(*index).next().is_some()),
        );
        if !filled.is_empty() {
            let had_status = !columns.statuses.indexes.is_empty();
            columns.extend(
                ExportColumns::of(table, hints, &self.recipients, direction)?,
                &filled,
            );
            if let Some(&index) = columns.statuses.indexes.first().filter(|_| !had_status) {
                return Err(text![
                    format!(
                        "{} is empty in the first lines. If it is the delivery status, use ",
                        table.columns[index]
                    ),
                    Field::Column,
                    format!(" status={}", index + 1)
                ]);
            }
        }
        self.detect_events();
        Ok(true)
    }

    /// Looks for a message with lines at several times on this page.
    fn detect_events(&mut self) {
        // A heading such as "Customer ID" would repeat for different messages.
        let is_message_id =
            |index: &usize| id_rank(&self.table.name(*index)) < 2 || self.headings[*index] == "mid";
        let Some(id) = self
            .id
            .filter(|index| !self.lists_events && is_message_id(index))
        else {
            return;
        };
        let mut times = HashMap::new();
        self.lists_events = self
            .table
            .rows
            .iter()
            .filter(|row| !row.cell(id).is_empty())
            .any(|row| {
                let message = (row.cell(id), self.columns.to.map(|index| row.cell(index)));
                let time = self.columns.time.last().map(|index| row.cell(*index));
                times
                    .insert(message, time)
                    .is_some_and(|other| other != time)
            });
    }

    /// The page's rows about outbound messages.
    ///
    /// # Errors
    /// If an intact row has an unknown status.
    pub(super) fn parse_page(&self) -> Result<Vec<ParsedRow<'_>>, RichText> {
        let (mut parsed, mut unknown) = (Vec::new(), BTreeMap::new());
        for row in &self.table.rows {
            match self.parse_row(row) {
                Err(word) if !self.is_damaged(row) => *unknown.entry(word).or_default() += 1,
                result => parsed.push((row, result.ok())),
            }
        }
        self.columns
            .statuses
            .reject_unknown(&self.table, &unknown)?;
        Ok(parsed)
    }

    /// Whether a row is broken, lacks its time, or ends a download that was cut off.
    fn is_damaged(&self, row: &SheetRow) -> bool {
        let is_last = self.rest.is_finished && self.table.rows.last() == Some(row);
        self.table.is_broken(row)
            || !self.columns.time.is_empty() && self.stamp(row).is_none()
            || is_last && row.cells.len() < self.table.width
    }

    /// The error is an unknown status word.
    fn parse_row<'r>(&self, row: &'r SheetRow) -> Result<(LogRecord, ExportedStatus), &'r str> {
        let cell = |index: Option<usize>| Some(row.cell(index?)).filter(|cell| !cell.is_empty());
        let columns = &self.columns;
        let code = self
            .error_code
            .map(|index| amounts::error_code(row.cell(index)));
        let mut record = LogRecord {
            provider_id: cell(self.id)
                .filter(|id| !is_rounded(id))
                .map(str::to_owned),
            reference: cell(columns.key).and_then(send_key),
            to: cell(columns.to).and_then(|to| self.recipients.resolve(to)),
            from: cell(columns.from).map(str::to_owned),
            text: cell(columns.subject.or(columns.text)).map(str::to_owned),
            error_code: code.as_deref().and_then(error_code::clean),
            ..LogRecord::default()
        };
        let mut status = self.vendor_status(row, code.as_deref(), &mut record);
        if status == ExportedStatus::Unknown
            && self.lists_events
            && self.has_status(row, &ENGAGEMENT)
        {
            status = ExportedStatus::Engagement;
        }
        match status {
            ExportedStatus::Known => {}
            ExportedStatus::Engagement => record.delivery = Some(Delivery::Delivered),
            ExportedStatus::UnreadableCode => record.delivery = Some(Delivery::Undelivered),
            ExportedStatus::Unknown => self.generic_status(row, &mut record)?,
        }
        Ok((record, status))
    }

    fn has_status(&self, row: &SheetRow, words: &[&str]) -> bool {
        let mut indexes = self.columns.statuses.indexes.iter();
        indexes.any(|index| words.contains(&&*plain(row.cell(*index))))
    }

    fn vendor_status(
        &self,
        row: &SheetRow,
        error_code: Option<&str>,
        record: &mut LogRecord,
    ) -> ExportedStatus {
        let Some(vendor) = self.hints.vendor else {
            return ExportedStatus::Unknown;
        };
        let status = (self.columns.statuses.indexes.first()).map(|index| row.cell(*index));
        let status = status.filter(|word| !self.hints.statuses.contains_key(&plain(word)));
        let named = |name: &str| {
            let index = self.headings.iter().position(|heading| heading == name);
            index.map_or("", |index| row.cell(index))
        };
        let cells = ExportCells {
            status: &status.unwrap_or_default().to_lowercase(),
            error_code,
            named: &named,
        };
        (vendor.read_export)(record, &cells)
    }

    /// Sets the status by the words that all exports share. The error is an unknown word.
    fn generic_status<'r>(&self, row: &'r SheetRow, record: &mut LogRecord) -> Result<(), &'r str> {
        let status = self.columns.statuses.of_row(row, self.hints)?;
        let has_status = |words: &[&str]| self.has_status(row, words);
        record.opted_out = status == ExportStatus::Arrived && has_status(&["unsubscribed"]);
        record.delivery = Some(match status {
            ExportStatus::Accepted => Delivery::Accepted,
            // A plain "bounced" may be a soft bounce, which must not suppress its recipient.
            ExportStatus::Failed if has_status(&["hard bounce", "hard bounced"]) => {
                Delivery::Bounced
            }
            ExportStatus::Failed => Delivery::Undelivered,
            ExportStatus::Arrived if has_status(&["complained"]) => Delivery::Complained,
            ExportStatus::Arrived => Delivery::Delivered,
        });
        Ok(())
    }

    /// What a row states of its time.
    pub(super) fn stamp(&self, row: &SheetRow) -> Option<TimeParts> {
        let cells = self.columns.time.iter().map(|index| row.cell(*index));
        cells.filter_map(parse_time_parts).reduce(TimeParts::and)
    }

    /// Whether the times are those of the delivery, perhaps long after the request.
    pub(super) fn times_are_late(&self) -> bool {
        self.time_ranks().any(|rank| rank == TimeRank::Delivered)
    }

    /// How long a message may have waited in the provider's queue before the time on its line.
    pub(super) fn queue_wait(&self) -> TimeDelta {
        let is_after_queue = self.time_ranks().all(|rank| rank > TimeRank::Created);
        let vendor = self.hints.vendor.filter(|_| is_after_queue);
        vendor
            .and_then(|it| TimeDelta::from_std(it.max_queue_wait).ok())
            .unwrap_or_default()
    }

    fn time_ranks(&self) -> impl Iterator<Item = TimeRank> {
        let columns = self.columns.time.iter();
        columns.map(|index| time_rank(&self.table.name(*index)))
    }

    /// Describes each column that is read, with its role.
    pub(super) fn describe_columns(&self) -> Vec<String> {
        let Self { table, columns, .. } = self;
        let text = columns.subject.or(columns.text);
        let text_role = columns.subject.map_or("text", |_| "subject");
        let roles: [(&[usize], &str); 9] = [
            (self.error_code.as_slice(), "error code"),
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
}
