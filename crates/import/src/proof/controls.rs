//! Checks a file for completeness. The controls are the notifications that the provider confirmed in the file's period:
//! an export that lacks one was filtered, and proves nothing by what else it lacks. Pure.

use chrono::{DateTime, Utc};

use super::verdicts::{ExportVerdicts, RequestedNotification, late, request_period};
use super::{Covers, Period, ProofFile};
use nuncio_ledger::query::row::Row;

/// At most one part in this many of a file's period counts as its edge.
const EDGE_DIVISOR: i32 = 10;

/// The period in which a file lists every control.
#[derive(Debug)]
pub struct Controls {
    /// How many there are in it. Without any, nothing was checked.
    pub listed: usize,
    after: DateTime<Utc>,
    before: DateTime<Utc>,
}

impl Controls {
    /// A control that is missing at or beyond an edge of the file only narrows the period, since clocks differ.
    ///
    /// # Errors
    /// The file is incomplete.
    pub fn check(
        file: &ProofFile,
        (start, end): Period,
        sent: &[RequestedNotification],
        found: &ExportVerdicts,
    ) -> Result<Self, String> {
        let edge = late(file).min((end - start) / EDGE_DIVISOR);
        // The file's period as it is, and by the ledger's clock. The delay is an estimate, so only the overlap is certain.
        let (start, end) = (start.max(start - found.delay), end.min(end - found.delay));
        let is_listed = |one: &&RequestedNotification| {
            found.others.contains_key(&one.id) || found.listed.contains(&one.id)
        };
        let (listed, missing): (Vec<&RequestedNotification>, Vec<&RequestedNotification>) = sent
            .iter()
            .filter(|one| one.is_control)
            .partition(is_listed);
        let (mut after, mut before) = (DateTime::<Utc>::MIN_UTC, DateTime::<Utc>::MAX_UTC);
        let (mut inside, mut has_hole) = (0, false);
        for (first, last) in missing.iter().map(|one| one.between) {
            inside += usize::from(start < first && last < end);
            if first <= start + edge {
                after = after.max(first);
            } else if last >= end - edge {
                before = before.min(last);
            } else {
                has_hole = true;
            }
        }
        let verified = listed
            .iter()
            .filter(|one| after < one.between.1 && one.between.0 < before)
            .count();
        if has_hole || (inside > 0 && verified == 0) {
            let remedy = if file.listing.is_some() {
                "Try again when the log has caught up, or use --rest leave"
            } else {
                "Get an unfiltered export, or use --rest leave. If its times are off, use --proof-zone or --proof-tolerance"
            };
            return Err(format!(
                "it lacks {inside} of the {} notifications that the provider confirmed in the same period. {remedy}",
                inside + listed.len()
            ));
        }
        Ok(Self {
            listed: verified,
            after,
            before,
        })
    }

    pub fn covers(&self, row: &Row) -> Covers {
        match request_period(row) {
            (_, last) if last >= self.before => Covers::Newer,
            (first, _) if first <= self.after => Covers::Older,
            _ => Covers::Yes,
        }
    }
}
