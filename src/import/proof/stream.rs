//! Reads an export or a relay's log of any length as pages of log records. The columns are detected on the first page.

use std::collections::BTreeMap;
use std::io::BufRead;
use std::mem;

use chrono::{DateTime, TimeDelta, Utc};

use super::columns::{ExportColumns, SENDERS, TEXTS};
use super::recipients::KnownRecipients;
use super::status_columns::remove_inbound;
use super::table::{ExportTable, RemainingRows, send_key};
use super::times::parse_time_parts;
use super::verdicts::DELIVERED_WITHIN;
use super::{ExportStatus, ProofOptions, TimeReader, amounts, describe_columns, detect};
use crate::domain::evidence::export_summary::{CellCounts, ExportSummary};
use crate::domain::evidence::log_record::LogRecord;
use crate::domain::evidence::matching::{MAX_CLOCK_SKEW, plain};
use crate::domain::evidence::receipt::Delivery;
use crate::domain::gate::consent::InboundText;
use crate::domain::recipient::without_rcs_prefix;
use crate::domain::send::error_code;
use crate::import::postfix::{Detected, PostfixLog};
use crate::import::sheet::headings::{is_digits, squash};
use crate::import::sheet::lines::Lines;
use crate::import::sheet::rows::{SheetRow, is_rounded};
use crate::provider::listing::{ExportCells, ExportedStatus, LogListing, LogPage};

/// Lines per page.
const PAGE_LINES: usize = 2000;

/// A sender with more digits than a short code is a phone number.
const MAX_SHORT_CODE_DIGITS: usize = 8;

/// What the first page shows about a file.
#[derive(Clone, Debug)]
pub(crate) struct ExportFormat {
    /// Descriptions of the columns that are read.
    pub(crate) columns: Vec<String>,
    /// How long before and after its request a line may be dated.
    pub(crate) tolerance: (TimeDelta, TimeDelta),
    pub(crate) is_relay_log: bool,
}

/// A file of either kind that is being read.
pub(crate) enum RecordStream<'a> {
    Export(Box<ExportStream<'a>>),
    Postfix(Box<PostfixLog<'a>>),
}

impl<'a> RecordStream<'a> {
    /// # Errors
    /// The cause and its remedy, if a file is unreadable or ambiguous.
    pub(crate) fn open(
        files: Vec<Box<dyn BufRead + 'a>>,
        hints: &'a ProofOptions,
        vendor: Option<&'a dyn LogListing>,
    ) -> Result<(ExportFormat, Self), String> {
        Ok(match detect(files, hints)? {
            Detected::Postfix(log) => {
                let tolerance = hints.tolerance.unwrap_or(MAX_CLOCK_SKEW);
                let format = ExportFormat {
                    columns: vec![log.describe()],
                    tolerance: (tolerance, tolerance),
                    is_relay_log: true,
                };
                (format, Self::Postfix(log))
            }
            Detected::Other(lines) => {
                let export = ExportStream::open(lines, hints, vendor)?;
                (export.format.clone(), Self::Export(Box::new(export)))
            }
        })
    }

    /// The next page, or `None` after the last, and the counts so far.
    pub(crate) fn next_page(&mut self) -> Result<(Option<LogPage>, ExportSummary), String> {
        match self {
            Self::Export(export) => Ok((export.next_page()?, export.summary.clone())),
            Self::Postfix(log) => {
                let records = log.next_page().map_err(|error| error.to_string())?;
                let page = records.map(|records| LogPage {
                    records: records.into_iter().map(|it| it.record).collect(),
                    ..LogPage::default()
                });
                Ok((page, log.summary.clone()))
            }
        }
    }
}

/// An export that is being read.
pub(crate) struct ExportStream<'a> {
    format: ExportFormat,
    /// Counts the pages so far.
    summary: ExportSummary,
    hints: &'a ProofOptions,
    /// Knows the vendor's ids and statuses.
    vendor: Option<&'a dyn LogListing>,
    /// [Squashed](squash).
    headings: Vec<String>,
    table: ExportTable,
    rest: RemainingRows<'a>,
    columns: ExportColumns,
    times: TimeReader,
    known_recipients: KnownRecipients,
    id: Option<usize>,
    /// The columns of segments, price, currency and error code.
    details: [Option<usize>; 4],
    /// The columns of an inbound message's sender and text, which outbound lines may leave empty.
    inbound: Option<(usize, usize)>,
    is_finished: bool,
}

/// Why a line gives no record.
enum NoRecord<'r> {
    Unreadable,
    Engagement,
    UnknownStatus(&'r str),
}

impl<'a> ExportStream<'a> {
    /// # Errors
    /// The cause and its remedy, if the file is unreadable or ambiguous.
    fn open(
        lines: Lines<'a>,
        hints: &'a ProofOptions,
        vendor: Option<&'a dyn LogListing>,
    ) -> Result<Self, String> {
        let (mut table, mut rest) =
            ExportTable::open(lines, PAGE_LINES).map_err(|error| error.to_string())?;
        let direction = remove_inbound(&mut table, hints)?;
        while table.rows.is_empty() && !rest.is_finished {
            let refilled = table.refill(&mut rest, PAGE_LINES);
            refilled.map_err(|error| error.to_string())?;
            remove_inbound(&mut table, hints)?;
        }
        let is_inbound_only = table.rows.is_empty();
        if is_inbound_only {
            mem::swap(&mut table.rows, &mut table.inbound);
        }
        if table.rows.is_empty() {
            return Err("has no lines about messages".to_owned());
        }
        let known_recipients = KnownRecipients::of(std::iter::empty(), hints.region);
        let mut columns = ExportColumns::of(&table, hints, &known_recipients, direction)?;
        // Lines with the same id are merged, so a column that only looks like ids is not enough.
        let has_ids = columns.has_ids(&table, hints);
        columns.ids.truncate(has_ids.into());
        columns.require_identity(&table)?;
        let mut times = TimeReader::of(&table, &columns, hints, &[]);
        if let Some(problem) = times.problem.take() {
            return Err(format!("has no usable send times: {problem}"));
        }
        let details = [
            table.find_sparse(&["numsegments", "segments", "parts", "messagecount"]),
            table.find_sparse(&["price", "totalprice", "cost", "preis", "kosten"]),
            table.find_sparse(&["priceunit", "currency", "währung"]),
            table.find_sparse(&["errorcode", "fehlercode"]),
        ];
        let mut described = describe_columns(&table, &columns);
        let roles = ["segments", "price", "currency", "error code"];
        for (index, role) in details.iter().zip(roles) {
            described.extend(index.map(|index| format!("{} as the {role}", table.columns[index])));
        }
        let early = hints.tolerance.unwrap_or(MAX_CLOCK_SKEW);
        let late = match columns.times_are_late(&table) {
            true => early.max(DELIVERED_WITHIN),
            false => early,
        };
        if is_inbound_only {
            mem::swap(&mut table.rows, &mut table.inbound);
        }
        let sender = columns.from.or_else(|| table.find_sparse(&SENDERS));
        let text = columns.text.or_else(|| table.find_sparse(&TEXTS));
        let headings = (0..table.columns.len()).map(|index| squash(&table.name(index)));
        Ok(Self {
            summary: ExportSummary::default(),
            vendor,
            headings: headings.collect(),
            inbound: sender.zip(text),
            format: ExportFormat {
                columns: described,
                tolerance: (early, late),
                is_relay_log: false,
            },
            id: columns.ids.first().copied(),
            hints,
            table,
            rest,
            columns,
            times,
            known_recipients,
            details,
            is_finished: false,
        })
    }

    /// The next page, or `None` after the last.
    ///
    /// # Errors
    /// If the file cannot be read, or has an unknown status or direction.
    fn next_page(&mut self) -> Result<Option<LogPage>, String> {
        if self.is_finished {
            return Ok(None);
        }
        let (mut page, mut summary) = (LogPage::default(), mem::take(&mut self.summary));
        let mut unknown: BTreeMap<&str, usize> = BTreeMap::new();
        for row in &self.table.rows {
            match self.record(row, &mut summary) {
                Ok(record) => {
                    summary.read += 1;
                    page.records.push(record);
                }
                Err(NoRecord::Unreadable) => summary.count_unreadable(row.line),
                Err(NoRecord::Engagement) => summary.skipped.engagement += 1,
                Err(NoRecord::UnknownStatus(word)) => *unknown.entry(word).or_default() += 1,
            }
        }
        (self.columns.statuses).reject_unknown(&self.table, &unknown)?;
        for row in mem::take(&mut self.table.inbound) {
            match self.inbound_text(&row) {
                Ok(text) => {
                    summary.skipped.inbound += 1;
                    page.inbound.extend(text);
                }
                Err(_) => summary.count_unreadable(row.line),
            }
        }
        summary.skipped.headings = self.table.headings;
        self.summary = summary;
        self.is_finished = self.rest.is_finished;
        if !self.is_finished {
            self.table
                .refill(&mut self.rest, PAGE_LINES)
                .map_err(|error| error.to_string())?;
            remove_inbound(&mut self.table, self.hints)?;
        }
        Ok(Some(page))
    }

    /// A line is unreadable without a time, or if it identifies neither a message nor a recipient.
    fn record<'r>(
        &self,
        row: &'r SheetRow,
        summary: &mut ExportSummary,
    ) -> Result<LogRecord, NoRecord<'r>> {
        let cell = |index: Option<usize>| Some(row.cell(index?)).filter(|cell| !cell.is_empty());
        let columns = &self.columns;
        let [segments, price, currency, code] = self.details.map(cell);
        let id = cell(self.id).filter(|id| !is_rounded(id));
        let mut record = LogRecord {
            provider_id: id.map(str::to_owned),
            reference: cell(columns.key).and_then(send_key),
            to: cell(columns.to).and_then(|to| self.known_recipients.resolve(to)),
            from: cell(columns.from).map(str::to_owned),
            text: cell(columns.subject.or(columns.text)).map(str::to_owned),
            at: self.time(row)?,
            error_code: code.filter(|code| *code != "0").and_then(error_code::clean),
            segments: segments.and_then(amounts::segments),
            cost: price.and_then(|price| amounts::price(price, currency.unwrap_or_default())),
            ..LogRecord::default()
        };
        if record.provider_id.is_none() && record.reference.is_none() && record.to.is_none() {
            return Err(NoRecord::Unreadable);
        }
        let parsed = [record.segments.is_some(), record.cost.is_some()];
        // Twilio has 0 until it has chosen a sender.
        record.segments = record.segments.filter(|count| *count > 0);
        match self.vendor_status(row, &mut record) {
            ExportedStatus::Known => {}
            ExportedStatus::Engagement => return Err(NoRecord::Engagement),
            ExportedStatus::Unknown => {
                self.generic_status(row, &mut record)?;
                summary.has_unclassified_failures |= record.delivery == Some(Delivery::Undelivered);
            }
        }
        let (counts, mut has_unreadable_cell) =
            ([&mut summary.segments, &mut summary.prices], false);
        for ((counts, column), is_parsed) in counts.into_iter().zip(self.details).zip(parsed) {
            let Some(column) = column else { continue };
            let counts = counts.get_or_insert_with(CellCounts::default);
            match (is_parsed, row.cell(column)) {
                (true, _) => counts.read += 1,
                (false, "") => counts.empty += 1,
                (false, _) => {
                    counts.unreadable += 1;
                    has_unreadable_cell = true;
                }
            }
        }
        if has_unreadable_cell {
            summary.add_line_number(row.line);
        }
        Ok(record)
    }

    fn vendor_status(&self, row: &SheetRow, record: &mut LogRecord) -> ExportedStatus {
        let Some(vendor) = self.vendor else {
            return ExportedStatus::Unknown;
        };
        let status = (self.columns.statuses.indexes.first()).map(|index| row.cell(*index));
        let status = status.filter(|word| !self.hints.statuses.contains_key(&plain(word)));
        let named = |name: &str| {
            let index = self.headings.iter().position(|heading| heading == name);
            index.map_or("", |index| row.cell(index))
        };
        let [.., code] = self.details;
        let cells = ExportCells {
            status: &status.unwrap_or_default().to_lowercase(),
            error_code: code.map(|index| row.cell(index)),
            named: &named,
        };
        vendor.read_export(record, &cells)
    }

    /// Sets the status by the words that all exports share.
    fn generic_status<'r>(
        &self,
        row: &'r SheetRow,
        record: &mut LogRecord,
    ) -> Result<(), NoRecord<'r>> {
        let statuses = &self.columns.statuses;
        let is_last = self.rest.is_finished && self.table.rows.last() == Some(row);
        let status = match statuses.of_row(row, self.hints) {
            Ok(status) => status,
            // The download was cut off.
            Err(_) if is_last && row.cells.len() < self.table.width => {
                return Err(NoRecord::Unreadable);
            }
            Err(word) => return Err(NoRecord::UnknownStatus(word)),
        };
        let has_status = |words: &[&str]| {
            let mut indexes = statuses.indexes.iter();
            indexes.any(|index| words.contains(&&*plain(row.cell(*index))))
        };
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

    /// `None` if it cannot be an opt-out, because it has no text or is not from a phone number.
    fn inbound_text(&self, row: &SheetRow) -> Result<Option<InboundText>, NoRecord<'static>> {
        let Some((sender, text)) = self.inbound else {
            return Ok(None);
        };
        let (sender, at) = (without_rcs_prefix(row.cell(sender)), self.time(row)?);
        // Such as an email address or `whatsapp:+44…`.
        if sender.contains(char::is_alphabetic) && !is_rounded(sender) {
            return Ok(None);
        }
        let Some(from) = self.known_recipients.resolve(sender) else {
            let is_short_code = (1..=MAX_SHORT_CODE_DIGITS).contains(&sender.len());
            return match is_short_code && is_digits(sender) {
                true => Ok(None),
                false => Err(NoRecord::Unreadable),
            };
        };
        let [id, to] = [self.id, self.columns.to].map(|index| Some(row.cell(index?)));
        Ok(Some(InboundText {
            listed_at: Some(at),
            ..InboundText::new(id.filter(|id| !id.is_empty()), &from, to, row.cell(text))
        }))
    }

    /// The time of a line whose cells are in their columns.
    fn time(&self, row: &SheetRow) -> Result<DateTime<Utc>, NoRecord<'static>> {
        let at = self.times.of_row(|index| parse_time_parts(row.cell(index)));
        (at.filter(|_| !self.table.is_broken(row))).ok_or(NoRecord::Unreadable)
    }
}

#[cfg(test)]
#[path = "stream_tests.rs"]
mod tests;
