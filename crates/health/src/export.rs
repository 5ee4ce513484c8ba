//! Exports any number of notifications as CSV or xlsx, one page at a time.
//!
//! An export is not a snapshot, which would hold a transaction open: each row is as it was when its page was read.

use chrono::{DateTime, SecondsFormat, Utc};

use super::list;
use super::overdue::Overdue;
use nuncio_config::ConfiguredNames;
use nuncio_domain::phase::Phase;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio_ledger::query::filter::{Filter, Moment};
use nuncio_ledger::query::row::Row;
use nuncio_ops::queues::QueueDepths;
use nuncio_ops::{OpsError, filter};
use nuncio_output::workbook::WorkbookWriter;
use nuncio_output::{csv, format};

/// Rows per query. It bounds the memory, and how long encoding occupies a thread.
const PAGE_ROWS: u32 = 5_000;

/// A column's heading and value. `--keys` and `suppress add --file` recognize the headings `key` and `to`.
type Column = (&'static str, fn(&Row) -> Option<String>);

const COLUMNS: [Column; 17] = [
    ("key", |row| Some(row.key.clone())),
    ("channel", |row| Some(row.channel.clone())),
    ("to", |row| Some(row.recipient.clone())),
    ("phase", |row| Some(row.phase.to_string())),
    ("delivery", |row| row.delivery.map(|it| it.to_string())),
    ("accepted_at", |row| Some(utc(row.accepted_at))),
    ("send_at", |row| row.send_at.map(utc)),
    ("settled_at", |row| row.settled_at.map(utc)),
    ("delivery_at", |row| row.delivery_at.map(utc)),
    ("provider", |row| Some(row.provider.clone())),
    ("provider_id", |row| row.provider_id.clone()),
    ("sends", |row| Some(row.sends.to_string())),
    ("cause", |row| row.cause().map(|it| it.to_string())),
    ("reason", |row| row.reason.clone()),
    ("error_code", |row| row.error_code.clone()),
    ("reason_text", |row| row.reason_text.clone()),
    ("id", |row| Some(row.id.to_string())),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportFormat {
    Csv,
    Xlsx,
}

pub struct ExportRequest<'a> {
    pub filter: Filter,
    pub names: &'a ConfiguredNames,
    pub format: ExportFormat,
    /// The operator who gets full recipients. Without one they are masked.
    pub reveal_to: Option<&'a str>,
}

/// An export in progress. The file is complete only when [`Export::next_chunk`] has returned `None`.
pub struct Export {
    ledger: Ledger,
    /// What is left to read, last first.
    filters: Vec<Filter>,
    /// `None` if recipients are masked.
    audit: Option<BulkAction>,
    /// `None` for CSV.
    workbook: Option<WorkbookWriter>,
    /// The CSV header, until it is written.
    pending: String,
    /// The number of rows so far.
    pub rows: u64,
}

impl Export {
    /// With full recipients, fails unless the audit entry can be written.
    #[nuncio_runtime::boxed]
    pub async fn start<'a>(
        ledger: &'a Ledger,
        request: ExportRequest<'a>,
    ) -> Result<Self, OpsError> {
        let mut filter = request.filter;
        // A relative range must not move between pages.
        let now = ledger.now().await?;
        let past = [
            &mut filter.since,
            &mut filter.until,
            &mut filter.ended_since,
        ];
        let scheduled = [&mut filter.send_from, &mut filter.send_before];
        for end in past.into_iter().chain(scheduled) {
            *end = end.map(|end| Moment::At(end.at(now)));
        }
        // The same selection, without naming every phase in the audit log.
        if filter.phases == Phase::ALL {
            filter.phases.clear();
        }
        let selection = filter::describe(&filter) + if filter.stuck { ", stuck" } else { "" };
        let audit = (request.reveal_to).map(|by| BulkAction::new(BulkKind::Export, by, &selection));
        if let Some(audit) = &audit {
            ledger.record_bulk_action(audit, 0).await?;
        }
        let mut orphans = list::orphans(ledger, request.names, &filter).await?;
        orphans.dedup_by(|a, b| a.channel == b.channel);
        let orphans = orphans.into_iter().map(|one| Filter {
            stuck: false,
            channel: Some(one.channel),
            phases: vec![Phase::Queued],
            ..filter.clone()
        });
        let mut filters = Vec::new();
        if filter.stuck {
            let overdue =
                Overdue::read(ledger, request.names, QueueDepths::default(), &filter).await?;
            filters = overdue.filters(&filter, PAGE_ROWS as usize);
        }
        filters.extend(orphans.chain([filter.clone()]));
        let header = COLUMNS.map(|(name, _)| name);
        Ok(Self {
            ledger: ledger.clone(),
            filters,
            audit,
            workbook: (request.format == ExportFormat::Xlsx)
                .then(|| WorkbookWriter::new("notifications", &header)),
            pending: csv::line(&header),
            rows: 0,
        })
    }

    /// The next part of the file, which may be empty. Full recipients are counted in the audit entry before that.
    #[nuncio_runtime::boxed]
    pub async fn next_chunk(&mut self) -> Result<Option<Vec<u8>>, OpsError> {
        let Some(filter) = self.filters.pop() else {
            let workbook = self.workbook.take();
            return Ok(workbook.map(WorkbookWriter::finish).transpose()?);
        };
        let mut rows = self.ledger.rows(&filter, PAGE_ROWS).await?;
        // A short page need not be the last: rows may have changed between the statements that read it.
        let next = rows.last().map(Row::position);
        self.filters
            .extend(next.map(|last| filter.starting_after(last)));
        if let Some(audit) = &self.audit {
            (self.ledger.record_bulk_action(audit, rows.len() as u64)).await?;
        } else {
            for row in &mut rows {
                row.recipient = format::mask(&row.recipient);
            }
        }
        self.rows += rows.len() as u64;
        let rows = (rows.iter()).map(|row| COLUMNS.map(|(_, cell)| cell(row).unwrap_or_default()));
        if let Some(workbook) = &mut self.workbook {
            let rows: Vec<Vec<String>> = rows.map(Vec::from).collect();
            return Ok(Some(workbook.write(&rows)?));
        }
        let mut text = std::mem::take(&mut self.pending);
        text.extend(rows.map(|cells| csv::line(&cells.map(csv::keep_text))));
        Ok(Some(text.into_bytes()))
    }
}

fn utc(at: DateTime<Utc>) -> String {
    at.to_rfc3339_opts(SecondsFormat::Millis, true)
}
