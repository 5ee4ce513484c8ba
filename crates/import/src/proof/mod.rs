//! Reads a provider's message export (a proof file) as evidence for notifications in doubt.
//!
//! `reader` turns an export into log records, one page of its `table` at a time, with the roles of `columns`.
//! `stream` passes them on to the reconciliation of a whole log, and a [`ProofFile`] keeps what a bulk decision needs.
//! `pages` prepares its lines for the reconciler's judge, with the ledger's `context`. A missing message counts as not sent
//! only within the file's `coverage`, and only if `controls` or the operator show that the file is complete.
//! `relay` reads a Postfix log instead of an export, and `listing` the log that a provider's API returns.

mod amounts;
mod columns;
mod context;
mod controls;
mod coverage;
mod listing;
mod pages;
mod reader;
mod recipients;
mod relay;
#[doc(hidden)]
pub mod samples;
mod status_columns;
mod statuses;
mod stream;
mod table;
#[cfg(test)]
mod tests;
mod time_reader;
mod times;

use std::io::BufRead;

use chrono::{DateTime, TimeDelta, Utc};
use encoding_rs::Encoding;
use rlibphonenumber::Region;
use uuid::Uuid;

pub use self::columns::{ColumnRole, role};
pub use self::context::{LedgerContext, RequestedNotification, request_period};
pub use self::controls::Controls;
pub use self::listing::ListedLog;
pub use self::pages::{ExportMessage, ProofPage};
use self::reader::ExportReader;
pub use self::relay::RelayLog;
pub(crate) use self::statuses::StatusDefinitions;
pub use self::statuses::{ExportStatus, parse_status_definition};
pub use self::stream::{ExportFormat, RecordStream};
pub(crate) use self::table::send_key;
pub(crate) use self::times::parse_time;
pub use self::times::{DateOrder, Zone, zone};
use crate::field::Field;
use crate::memory::file_budget;
use crate::postfix::{self, Detected};
pub use coverage::{Coverage, Covers};
use nuncio_domain::evidence::log_record::{LogRecord, RecordMeaning};
use nuncio_domain::evidence::matching::MAX_CLOCK_SKEW;
pub use nuncio_domain::evidence::matching::Period;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::{RichText, text};
use nuncio_provider::facts::VendorFacts;
use nuncio_provider::listing::ExportedStatus;
use recipients::KnownRecipients;
pub use recipients::{fuzzy, normalize_recipient};

/// Why a Postfix log is refused for a provider.
pub fn not_a_relay() -> RichText {
    text![
        "is a Postfix log, which is evidence only for a provider of kind smtp: select one with ",
        Field::Provider
    ]
}

/// The memory for a decision about an export, in bytes, if the process has that much: about two million lines.
const MAX_MEMORY: usize = 1 << 30;

/// The bytes that a line takes besides its cells, including those for matching it.
const LINE_OVERHEAD: usize = 400;

/// How long after its request a message may be delivered, where the file has only that time.
const DELIVERED_WITHIN: TimeDelta = TimeDelta::hours(1);

/// How to read a file.
#[derive(Clone, Default)]
pub struct ProofOptions {
    pub columns: Vec<(ColumnRole, String)>,
    pub statuses: StatusDefinitions,
    pub zone: Option<Zone>,
    pub order: Option<DateOrder>,
    pub region: Option<Region>,
    pub encoding: Option<&'static Encoding>,
    /// When the file was exported.
    pub made_at: Option<DateTime<Utc>>,
    /// How many lines it must have.
    pub lines: Option<usize>,
    /// How far its times may be from those of the requests.
    pub tolerance: Option<TimeDelta>,
    /// The operator confirms that it is unfiltered.
    pub is_complete: bool,
    /// Knows the ids and statuses of the file's provider.
    pub vendor: Option<&'static VendorFacts>,
    /// Replaces `MAX_MEMORY`.
    pub max_memory: Option<usize>,
}

/// A line about a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportLine {
    pub number: u64,
    /// nuncio's send key.
    pub key: Option<Uuid>,
    /// What may be the provider's id, the likeliest first.
    pub ids: Vec<String>,
    /// The recipient, [normalized](normalize_recipient).
    pub to: Option<String>,
    /// The cell, if it could not be read as a recipient.
    unresolved_to: Option<Box<str>>,
    pub from: Option<Box<str>>,
    /// The text, the subject, or in a relay's log the Message-ID.
    text: Option<Box<str>>,
    pub at: Option<DateTime<Utc>>,
    pub status: ExportStatus,
    /// What the reader has made of its status.
    reading: ExportedStatus,
    /// The status and code of a failed line, if the vendor's adapter knows what they mean.
    pub failure: Option<Box<LogRecord>>,
}

impl ExportLine {
    fn new(number: u64, record: LogRecord) -> Self {
        let status = match record.delivery {
            _ if record.rejected => ExportStatus::Failed,
            Some(Delivery::Undelivered | Delivery::Bounced) => ExportStatus::Failed,
            Some(Delivery::Delivered | Delivery::Complained) => ExportStatus::Arrived,
            Some(Delivery::Accepted | Delivery::Forwarded) | None => ExportStatus::Accepted,
        };
        let failure = (status == ExportStatus::Failed).then(|| {
            Box::new(LogRecord {
                delivery: record.delivery,
                error_code: record.error_code,
                cause: record.cause,
                opted_out: record.opted_out,
                rejected: record.rejected,
                ..LogRecord::default()
            })
        });
        Self {
            number,
            key: record.reference,
            status,
            reading: ExportedStatus::Known,
            failure,
            ids: Vec::from_iter(record.provider_id),
            to: record.to.as_deref().map(normalize_recipient),
            unresolved_to: None,
            from: record.from.map(Into::into),
            text: record.text.map(Into::into),
            at: Some(record.at),
        }
    }

    /// Of several failures, the greatest counts. An opt-out or a filter outranks all, since no resend may bypass it.
    /// An unreadable code may be either.
    fn severity(&self) -> Option<(bool, bool, RecordMeaning)> {
        if self.has_unreadable_code() {
            return Some((false, true, RecordMeaning::Failed));
        }
        let failure = self.failure.as_ref()?;
        let is_refused = failure.cause == Some(FailureCause::Refused);
        Some((failure.opted_out, is_refused, failure.meaning()))
    }

    /// An estimate, in bytes.
    fn memory(&self) -> usize {
        let ids = self.ids.iter().chain(&self.to).map(String::len);
        let cells = [&self.unresolved_to, &self.from, &self.text]
            .into_iter()
            .flatten();
        let failure = self.failure.as_deref().map_or(0, size_of_val);
        LINE_OVERHEAD + failure + ids.chain(cells.map(|cell| cell.len())).sum::<usize>()
    }
}

/// What a decision needs of an export or a log.
#[derive(Default)]
pub struct ProofFile {
    pub lines: Vec<ExportLine>,
    /// Descriptions of the columns that were read.
    pub read: Vec<RichText>,
    /// The export time, if a title gives it.
    pub made_at: Option<DateTime<Utc>>,
    /// Why its send times are unknown, if they are.
    pub without_times: Option<RichText>,
    /// Malformed lines, which may have swallowed others.
    pub broken: Vec<u64>,
    /// The time is that of the delivery, perhaps long after the request.
    pub(crate) times_are_late: bool,
    /// How long a message may have waited in the provider's queue before the time on its line.
    pub queue_wait: TimeDelta,
    /// Whether the first of [`ExportLine::ids`] is the provider's id by its header.
    pub has_ids: bool,
    /// Whether [`ExportLine::text`] is a subject.
    pub(crate) has_subjects: bool,
    /// How many inbound lines and automatic replies were skipped.
    pub inbound: usize,
    /// How far its times may be from those of the requests.
    pub tolerance: TimeDelta,
    /// `None` for an export.
    pub relay: Option<RelayLog>,
    /// `None` for a file.
    pub listing: Option<ListedLog>,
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
    pub fn read(
        files: Vec<Box<dyn BufRead + '_>>,
        hints: &ProofOptions,
        rows: &[Row],
    ) -> Result<Self, RichText> {
        match detect(files, hints)? {
            Detected::Postfix(log) => Self::read_relay_log(*log, hints, rows),
            Detected::Other(lines) => Self::read_export(ExportReader::open(lines, hints, rows)?),
        }
    }

    fn read_export(mut reader: ExportReader<'_>) -> Result<Self, RichText> {
        let (mut file, mut stamps, mut memory) = (Self::default(), Vec::new(), 0);
        let max_memory = reader
            .hints
            .max_memory
            .unwrap_or(MAX_MEMORY)
            .min(file_budget());
        while reader.next_page()? {
            file.inbound += reader.table.inbound.len();
            for (row, parsed) in reader.parse_page()? {
                if parsed.is_none() || reader.table.is_broken(row) {
                    file.broken.push(row.line);
                }
                let Some((record, status)) = parsed else {
                    continue;
                };
                let cell = |index: &usize| Some(row.cell(*index)).filter(|cell| !cell.is_empty());
                let has_other_ids = record.segment_id.is_none();
                let mut line = ExportLine::new(row.line, record);
                line.reading = status;
                let ids = reader
                    .columns
                    .ids
                    .iter()
                    .filter(|index| has_other_ids && Some(**index) != reader.id);
                line.ids.extend(ids.filter_map(cell).map(str::to_owned));
                line.ids.shrink_to_fit();
                if line.to.is_none() {
                    line.unresolved_to = reader.columns.to.as_ref().and_then(cell).map(Into::into);
                }
                let is_other = line.key.is_none()
                    && line.failure.as_ref().is_some_and(|it| !it.opted_out)
                    && line
                        .to
                        .as_ref()
                        .is_some_and(|to| !reader.recipients.is_known(to));
                line.failure
                    .take_if(|_| is_other || status != ExportedStatus::Known);
                memory += line.memory();
                file.lines.push(line);
                stamps.push(reader.stamp(row));
            }
            if memory > max_memory {
                return Err(text![
                    format!(
                        "is too large for one decision after {} lines. ",
                        file.lines.len()
                    ),
                    "Export a shorter period, or compare it with ",
                    RichText::by_interface(
                        "`nuncio reconcile --full --file`",
                        "`nuncio reconcile` in a shell"
                    ),
                    ", which takes any length"
                ]);
            }
        }
        if file.lines.is_empty() {
            return Err("has no lines about outbound messages".into());
        }
        // Any line may show the order of day and month.
        let times = reader.time_reader(&stamps);
        for (line, stamp) in file.lines.iter_mut().zip(stamps) {
            line.at = stamp.and_then(|stamp| times.read(stamp));
        }
        let unparsed = file.lines.iter().find(|line| line.at.is_none());
        let now = reader.requested.iter().map(|row| row.now).max();
        Ok(Self {
            read: Vec::from_iter(reader.describe_columns().into_iter().map(RichText::from)),
            made_at: reader.table.made_at(now, |stamp| times.read(stamp)),
            without_times: times
                .problem
                .or(unparsed
                    .map(|line| format!("line {} has no readable time", line.number).into())),
            times_are_late: reader.times_are_late(),
            queue_wait: reader.queue_wait(),
            has_ids: reader.id.is_some(),
            has_subjects: reader.columns.subject.is_some(),
            tolerance: reader.hints.tolerance.unwrap_or(MAX_CLOCK_SKEW),
            ..file
        })
    }

    /// Resolves national numbers against the ledger's recipients. If no line has one of those, the column is masked or holds
    /// something else, and is dropped: it must not show that a line is about another person.
    pub fn resolve_recipients(&mut self, sent: &[RequestedNotification]) {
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

    pub fn line(&self, number: u64) -> Option<&ExportLine> {
        let index = self.lines.binary_search_by_key(&number, |line| line.number);
        self.lines.get(index.ok()?)
    }

    /// Whether its columns were guessed, and a person may have filtered it.
    pub const fn is_export(&self) -> bool {
        self.relay.is_none() && self.listing.is_none()
    }

    /// Whether a failed line alone shows that the row did not arrive. A line is about one request, and the file may lack
    /// another. A listing also has rejections, which prove nothing.
    pub const fn is_failure_conclusive(&self, row: &Row) -> bool {
        row.sends <= 1 && self.listing.is_none()
    }

    /// How long after its request a line may be dated.
    pub fn late_tolerance(&self) -> TimeDelta {
        if self.times_are_late {
            DELIVERED_WITHIN.max(self.tolerance)
        } else {
            self.tolerance
        }
    }

    /// The times of its earliest and its latest line, or the period of a log.
    pub fn period(&self) -> Option<Period> {
        let times = || self.lines.iter().filter_map(|line| line.at);
        let of_log = self.relay.as_ref().and_then(|log| log.period);
        let listed = self.listing.as_ref().map(|log| log.period);
        of_log
            .or(listed)
            .or_else(|| times().min().zip(times().max()))
    }

    /// The part of its period in which it can list every message.
    pub fn covered_period(&self) -> Option<Period> {
        match &self.relay {
            Some(log) => log.shared_period,
            None => self.period(),
        }
    }

    /// How many messages or events it lists.
    pub fn records(&self) -> usize {
        (self.relay.as_ref()).map_or(self.lines.len(), |log| log.emails)
    }

    /// The send keys that it has.
    pub fn keys(&self) -> impl Iterator<Item = Uuid> {
        let keys = self.lines.iter().filter_map(|line| line.key);
        keys.chain(self.other_keys())
    }

    /// The send keys in a relay's log that are not among its lines.
    pub fn other_keys(&self) -> impl Iterator<Item = Uuid> {
        let others = self.relay.iter().flat_map(|log| &log.other_keys);
        others.map(|(_, key)| *key)
    }

    /// The field of a notification's content that its lines can be compared with, if any.
    pub fn text_field(&self) -> Option<&'static str> {
        let field = match (&self.relay, self.has_subjects) {
            (Some(_), _) => postfix::MESSAGE_ID_FIELD,
            (None, true) => "subject",
            (None, false) => "text",
        };
        (self.lines.iter().any(|line| line.text.is_some())).then_some(field)
    }
}
