//! Treats the records of a provider's listing as the lines of an export, so that the same rules apply to both. Pure.

use std::collections::HashSet;

use chrono::{DateTime, TimeDelta, Utc};

use super::{ExportLine, Period, ProofFile};
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::matching::MAX_CLOCK_SKEW;
use nuncio_output::rich_text::RichText;

/// What a listing knows about itself, and a file does not.
pub struct ListedLog {
    /// It was read for all requests in this period.
    pub period: Period,
    /// How long the log may lag.
    pub settle: TimeDelta,
    /// nuncio's messages have their send keys in it.
    pub has_references: bool,
    /// The provider has returned every record, and all were readable.
    pub is_whole: bool,
    /// Why nothing follows from what it lacks.
    pub problem: Option<RichText>,
}

impl ProofFile {
    /// The outbound records of a listing that began at `made_at`.
    pub fn of_listing(
        mut records: Vec<LogRecord>,
        listing: ListedLog,
        made_at: DateTime<Utc>,
    ) -> Self {
        // A rejection under the id of an accepted message is that of another request, which sent nothing.
        let accepted = records.iter().filter(|it| !it.rejected);
        let accepted: HashSet<String> = accepted.filter_map(|it| it.provider_id.clone()).collect();
        records.retain(|it| {
            !it.rejected
                || it
                    .provider_id
                    .as_ref()
                    .is_none_or(|id| !accepted.contains(id))
        });
        records.sort_by_key(|record| record.at);
        let lines = records
            .into_iter()
            .zip(1..)
            .map(|(record, number)| ExportLine::new(number, record));
        let lines: Vec<ExportLine> = lines.collect();
        Self {
            made_at: Some(made_at),
            has_ids: lines.iter().any(|line| !line.ids.is_empty()),
            has_subjects: lines
                .iter()
                .flat_map(|line| &line.to)
                .any(|to| to.contains('@')),
            tolerance: MAX_CLOCK_SKEW,
            listing: Some(listing),
            lines,
            ..Self::default()
        }
    }
}
