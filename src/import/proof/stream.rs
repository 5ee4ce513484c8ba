//! Reads an export of any length as pages of log records. The columns are detected on the first page.

use std::io::BufRead;

use chrono::TimeDelta;

use super::columns::ExportColumns;
use super::recipients::KnownRecipients;
use super::status_columns::remove_inbound;
use super::table::{ExportTable, RemainingRows, send_key};
use super::times::parse_time_parts;
use super::verdicts::DELIVERED_WITHIN;
use super::{ExportStatus, ProofOptions, TimeReader, describe_columns};
use crate::domain::error_code;
use crate::domain::log_record::{Cost, LogRecord};
use crate::domain::matching::{MAX_CLOCK_SKEW, plain};
use crate::domain::receipt::Delivery;
use crate::import::sheet::rows::{SheetRow, is_rounded};
use crate::provider::listing::LogPage;

/// Lines per page.
const PAGE_LINES: usize = 2000;

/// The ISO 4217 code for "no currency".
const UNKNOWN_CURRENCY: &str = "XXX";

/// What the first page shows about a file.
#[derive(Clone, Debug)]
pub(crate) struct ExportFormat {
    /// Descriptions of the columns that are read.
    pub(crate) columns: Vec<String>,
    /// How long before and after its request a line may be dated.
    pub(crate) tolerance: (TimeDelta, TimeDelta),
}

/// An export that is being read.
pub(crate) struct ExportStream<'a> {
    pub(crate) format: ExportFormat,
    hints: &'a ProofOptions,
    table: ExportTable,
    rest: RemainingRows<'a>,
    columns: ExportColumns,
    times: TimeReader,
    known_recipients: KnownRecipients,
    id: Option<usize>,
    /// The columns of segments, price, currency and error code.
    details: [Option<usize>; 4],
    is_finished: bool,
}

impl<'a> ExportStream<'a> {
    /// # Errors
    /// The cause and its remedy, if the file is unreadable or ambiguous.
    pub(crate) fn open(
        file: Box<dyn BufRead + 'a>,
        hints: &'a ProofOptions,
    ) -> Result<Self, String> {
        let (mut table, mut rest) = ExportTable::open(file, hints.encoding, PAGE_LINES)
            .map_err(|error| error.to_string())?;
        let direction = remove_inbound(&mut table, hints)?;
        while table.rows.is_empty() && !rest.is_finished {
            let refilled = table.refill(&mut rest, PAGE_LINES);
            refilled.map_err(|error| error.to_string())?;
            remove_inbound(&mut table, hints)?;
        }
        if table.rows.is_empty() {
            return Err("has no lines about outbound messages".to_owned());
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
            table.find(&["numsegments", "segments", "parts", "messagecount"]),
            table.find(&["price", "totalprice", "cost", "preis", "kosten"]),
            table.find(&["priceunit", "currency", "währung"]),
            table.find(&["errorcode", "fehlercode"]),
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
        Ok(Self {
            format: ExportFormat {
                columns: described,
                tolerance: (early, late),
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
    pub(crate) fn next_page(&mut self) -> Result<Option<LogPage>, String> {
        if self.is_finished {
            return Ok(None);
        }
        let statuses = self.columns.statuses.read(&self.table, self.hints)?;
        let mut page = LogPage::default();
        for (row, status) in self.table.rows.iter().zip(statuses) {
            let is_broken = self.table.broken.binary_search(&row.line).is_ok();
            match self.record(row, status).filter(|_| !is_broken) {
                Some(record) => page.records.push(record),
                None => page.unreadable += 1,
            }
        }
        self.is_finished = self.rest.is_finished;
        if !self.is_finished {
            self.table
                .refill(&mut self.rest, PAGE_LINES)
                .map_err(|error| error.to_string())?;
            remove_inbound(&mut self.table, self.hints)?;
        }
        Ok(Some(page))
    }

    /// `None` if the line has no time, or identifies neither a message nor a recipient.
    fn record(&self, row: &SheetRow, status: ExportStatus) -> Option<LogRecord> {
        let cell = |index: Option<usize>| Some(row.cell(index?)).filter(|cell| !cell.is_empty());
        let columns = &self.columns;
        let [segments, price, currency, code] = self.details.map(cell);
        let has_status = |words: &[&str]| {
            let mut indexes = columns.statuses.indexes.iter();
            indexes.any(|index| words.contains(&&*plain(row.cell(*index))))
        };
        let delivery = match status {
            ExportStatus::Accepted => Delivery::Accepted,
            // A plain "bounced" may be a soft bounce, which must not suppress its recipient.
            ExportStatus::Failed if has_status(&["hard bounce", "hard bounced"]) => {
                Delivery::Bounced
            }
            ExportStatus::Failed => Delivery::Undelivered,
            ExportStatus::Arrived if has_status(&["complained"]) => Delivery::Complained,
            ExportStatus::Arrived => Delivery::Delivered,
        };
        let id = cell(self.id).filter(|id| !is_rounded(id));
        let record = LogRecord {
            provider_id: id.map(str::to_owned),
            reference: cell(columns.key).and_then(send_key),
            to: cell(columns.to).and_then(|to| self.known_recipients.resolve(to)),
            from: cell(columns.from).map(str::to_owned),
            text: cell(columns.subject.or(columns.text)).map(str::to_owned),
            at: self
                .times
                .of_row(|index| parse_time_parts(row.cell(index)))?,
            delivery: Some(delivery),
            error_code: code.filter(|code| *code != "0").and_then(error_code::clean),
            opted_out: status == ExportStatus::Arrived && has_status(&["unsubscribed"]),
            rejected: false,
            segments: segments.and_then(|segments| segments.parse().ok()),
            cost: price.and_then(|price| {
                let currency = currency.unwrap_or(UNKNOWN_CURRENCY);
                Cost::parse(&price.replace(',', "."), currency)
            }),
        };
        let names_something =
            record.provider_id.is_some() || record.reference.is_some() || record.to.is_some();
        names_something.then_some(record)
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;

    #[test]
    fn every_line_is_read_or_counted_whatever_the_page_boundaries() {
        let header = "Sid;To;Status;Sent;NumSegments;Price;PriceUnit\n";
        let mut random = fastrand::Rng::with_seed(44);
        for lines in [1, PAGE_LINES - 2, PAGE_LINES - 1, PAGE_LINES, 4100] {
            let (mut text, mut unreadable) = (header.to_owned(), 0);
            for n in 0..lines {
                let time = match n > 0 && random.u8(..50) == 0 {
                    true => "",
                    false => "2026-12-24T04:10:00Z",
                };
                unreadable += u32::from(time.is_empty());
                let _ = writeln!(text, "SM{n:08};+447700900123;delivered;{time};2;-0,05;EUR");
                if random.u16(..500) == 0 {
                    text += header;
                }
            }
            text += "Total;2;;;;;\n";
            let hints = ProofOptions::default();
            let mut stream = ExportStream::open(Box::new(text.as_bytes()), &hints).expect("valid");
            let mut all = LogPage::default();
            while let Some(page) = stream.next_page().expect("valid") {
                all.records.extend(page.records);
                all.unreadable += page.unreadable;
            }
            assert_eq!(all.unreadable, unreadable);
            assert_eq!(all.records.len(), lines - unreadable as usize);
            let first = &all.records[0];
            assert_eq!(first.provider_id.as_deref(), Some("SM00000000"));
            assert_eq!(first.delivery, Some(Delivery::Delivered));
            assert_eq!(first.segments, Some(2));
            assert_eq!(first.cost, Cost::parse("0.05", "EUR"));
        }
    }
}
