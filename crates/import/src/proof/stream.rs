//! Turns an export or a relay's log into the pages of a listing, and accounts for every line.

use std::io::BufRead;
use std::mem;

use chrono::{DateTime, TimeDelta, Utc};

use super::columns::{SENDERS, TEXTS};
use super::reader::ExportReader;
use super::status_columns::is_auto_reply;
use super::time_reader::TimeReader;
use super::{DELIVERED_WITHIN, ProofOptions, amounts, detect};
use crate::postfix::{Detected, PostfixLog};
use crate::sheet::headings::is_digits;
use crate::sheet::rows::{SheetRow, is_rounded};
use nuncio_domain::evidence::export_summary::ExportSummary;
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::matching::MAX_CLOCK_SKEW;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::gate::consent::InboundText;
use nuncio_domain::recipient::without_rcs_prefix;
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::{RichText, text};
use nuncio_provider::listing::{ExportedStatus, LogPage};

/// A sender with more digits than a short code is a phone number.
const MAX_SHORT_CODE_DIGITS: usize = 8;

/// What the first page shows about a file.
#[derive(Clone, Debug)]
pub struct ExportFormat {
    /// Descriptions of the columns that are read.
    pub columns: Vec<String>,
    /// How long before and after its request a line may be dated.
    pub tolerance: (TimeDelta, TimeDelta),
    /// How much later still, after waiting in the provider's queue.
    pub queue_wait: TimeDelta,
    pub is_relay_log: bool,
}

/// A file of either kind that is being read.
pub enum RecordStream<'a> {
    Export(Box<ExportStream<'a>>),
    Postfix(Box<PostfixLog<'a>>),
}

impl<'a> RecordStream<'a> {
    /// # Errors
    /// The cause and its remedy, if a file is unreadable or ambiguous.
    pub fn open(
        files: Vec<Box<dyn BufRead + 'a>>,
        hints: &'a ProofOptions,
        requested: &'a [Row],
    ) -> Result<(ExportFormat, Self), RichText> {
        let early = hints.tolerance.unwrap_or(MAX_CLOCK_SKEW);
        let (mut late, mut queue_wait) = (early, TimeDelta::zero());
        let (columns, stream) = match detect(files, hints)? {
            Detected::Postfix(log) => (vec![log.describe().to_string()], Self::Postfix(log)),
            Detected::Other(lines) => {
                let export = ExportStream::new(ExportReader::open(lines, hints, requested)?)?;
                if export.reader.times_are_late() {
                    late = late.max(DELIVERED_WITHIN);
                }
                queue_wait = export.reader.queue_wait();
                (export.describe_columns(), Self::Export(Box::new(export)))
            }
        };
        let format = ExportFormat {
            columns,
            tolerance: (early, late),
            queue_wait,
            is_relay_log: matches!(stream, Self::Postfix(_)),
        };
        Ok((format, stream))
    }

    /// The next page, or `None` after the last, and the counts so far.
    pub fn next_page(&mut self) -> Result<(Option<LogPage>, ExportSummary), RichText> {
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

/// The pages of an export.
pub struct ExportStream<'a> {
    reader: ExportReader<'a>,
    /// Counts the pages so far.
    summary: ExportSummary,
    times: TimeReader,
    /// The columns of segments, price and currency.
    amounts: [Option<usize>; 3],
    /// The columns of an inbound message's sender and text, which outbound lines may leave empty.
    inbound: Option<(usize, usize)>,
}

/// A line lacks a readable time or sender.
struct Unreadable;

impl<'a> ExportStream<'a> {
    fn new(mut reader: ExportReader<'a>) -> Result<Self, RichText> {
        reader.require_identity(reader.id)?;
        reader.columns.ids = Vec::from_iter(reader.id);
        let times = page_times(&reader);
        if let Some(problem) = times.problem {
            return Err(text!["has no usable send times: ", problem]);
        }
        let ExportReader { table, columns, .. } = &reader;
        let sender = columns.from.or_else(|| table.find_sparse(&SENDERS));
        Ok(Self {
            summary: ExportSummary::default(),
            times,
            amounts: [
                table.find_sparse(&["numsegments", "segments", "parts", "messagecount"]),
                table.find_sparse(&["price", "totalprice", "cost", "preis", "kosten"]),
                table.find_sparse(&["priceunit", "currency", "währung"]),
            ],
            inbound: sender.zip(columns.text.or_else(|| table.find_sparse(&TEXTS))),
            reader,
        })
    }

    fn describe_columns(&self) -> Vec<String> {
        let (mut described, names) = (self.reader.describe_columns(), &self.reader.table.columns);
        for (index, role) in self.amounts.iter().zip(["segments", "price", "currency"]) {
            described.extend(index.map(|index| format!("{} as the {role}", names[index])));
        }
        described
    }

    /// The next page, or `None` after the last. A line is unreadable without a time, or if it identifies neither a
    /// message nor a recipient.
    fn next_page(&mut self) -> Result<Option<LogPage>, RichText> {
        if !self.reader.next_page()? {
            return Ok(None);
        }
        // A first page of dates such as 1/1/2027 shows no order.
        let last = self.reader.table.rows.last();
        if self.times.order.is_none() && last.is_some_and(|row| self.time(row).is_err()) {
            self.times.order = page_times(&self.reader).order;
        }
        let (mut page, mut summary) = (LogPage::default(), mem::take(&mut self.summary));
        for (row, parsed) in self.reader.parse_page()? {
            let parsed = parsed.filter(|(it, _)| {
                it.provider_id.is_some() || it.reference.is_some() || it.to.is_some()
            });
            match parsed.zip(self.time(row).ok()) {
                None | Some(((_, ExportedStatus::UnreadableCode), _)) => {
                    summary.count_unreadable(row.line)
                }
                Some(((_, ExportedStatus::Engagement), _)) => summary.skipped.engagement += 1,
                Some(((mut record, status), at)) => {
                    summary.read += 1;
                    summary.has_unclassified_failures |= status == ExportedStatus::Unknown
                        && record.delivery == Some(Delivery::Undelivered);
                    self.add_amounts(row, &mut record, &mut summary);
                    page.records.push(LogRecord { at, ..record });
                }
            }
        }
        for row in &self.reader.table.inbound {
            match self.inbound_text(row) {
                Ok(text) => {
                    summary.skipped.inbound += 1;
                    page.inbound.extend(text);
                }
                Err(Unreadable) => summary.count_unreadable(row.line),
            }
        }
        summary.skipped.headings = self.reader.table.headings;
        self.summary = summary;
        Ok(Some(page))
    }

    fn add_amounts(&self, row: &SheetRow, record: &mut LogRecord, summary: &mut ExportSummary) {
        let [segments, price, currency] = self.amounts.map(|index| Some(row.cell(index?)));
        let count = segments.and_then(amounts::segments);
        // Twilio has 0 until it has chosen a sender.
        record.segments = count.filter(|count| *count > 0).or(record.segments);
        record.cost = price.and_then(|price| amounts::price(price, currency.unwrap_or_default()));
        let mut has_unreadable_cell = false;
        for (counts, cell, is_parsed) in [
            (&mut summary.segments, segments, count.is_some()),
            (&mut summary.prices, price, record.cost.is_some()),
        ] {
            match cell {
                None => {}
                Some("") => counts.get_or_insert_default().empty += 1,
                Some(_) if is_parsed => counts.get_or_insert_default().read += 1,
                Some(_) => {
                    counts.get_or_insert_default().unreadable += 1;
                    has_unreadable_cell = true;
                }
            }
        }
        if has_unreadable_cell {
            summary.add_line_number(row.line);
        }
    }

    /// `None` if it cannot be an opt-out, because it is an automatic reply, has no text or is not from a phone number.
    fn inbound_text(&self, row: &SheetRow) -> Result<Option<InboundText>, Unreadable> {
        let is_reply = self
            .reader
            .direction
            .is_some_and(|index| is_auto_reply(row.cell(index)));
        let Some((sender, text)) = self.inbound.filter(|_| !is_reply) else {
            return Ok(None);
        };
        let (sender, at) = (without_rcs_prefix(row.cell(sender)), self.time(row)?);
        // Such as an email address or `whatsapp:+44…`.
        if sender.contains(char::is_alphabetic) && !is_rounded(sender) {
            return Ok(None);
        }
        let Some(from) = self.reader.recipients.resolve(sender) else {
            let is_short_code =
                (1..=MAX_SHORT_CODE_DIGITS).contains(&sender.len()) && is_digits(sender);
            return is_short_code.then_some(None).ok_or(Unreadable);
        };
        let [id, to] = [self.reader.id, self.reader.columns.to].map(|index| Some(row.cell(index?)));
        Ok(Some(InboundText {
            listed_at: Some(at),
            ..InboundText::new(id.filter(|id| !id.is_empty()), &from, to, row.cell(text))
        }))
    }

    /// The time of a line whose cells are in their columns.
    fn time(&self, row: &SheetRow) -> Result<DateTime<Utc>, Unreadable> {
        let at = self.reader.stamp(row).and_then(|it| self.times.read(it));
        at.filter(|_| !self.reader.table.is_broken(row))
            .ok_or(Unreadable)
    }
}

fn page_times(reader: &ExportReader<'_>) -> TimeReader {
    let rows = reader.table.rows.iter().chain(&reader.table.inbound);
    reader.time_reader(&Vec::from_iter(rows.map(|row| reader.stamp(row))))
}

#[cfg(test)]
#[path = "stream_tests.rs"]
mod tests;
