//! Checks a file for completeness. The controls are the notifications that the provider confirmed in the file's period:
//! an export that lacks one was filtered, and proves nothing by what else it lacks. Pure.

use chrono::{DateTime, TimeDelta, Utc};

use super::{Covers, Period, ProofFile, request_period};
use crate::field::Field;
use nuncio_ledger::query::row::Row;
use nuncio_output::rich_text::{RichText, text};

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
    /// A control that is missing at or beyond an edge of the file only narrows the period, since clocks differ. `controls`
    /// has the times of each, and whether it is listed. Lines are dated `delay` after their requests.
    ///
    /// # Errors
    /// The file is incomplete.
    pub fn check(
        file: &ProofFile,
        (start, end): Period,
        controls: &[(Period, bool)],
        delay: TimeDelta,
    ) -> Result<Self, RichText> {
        let edge = file.late_tolerance().min((end - start) / EDGE_DIVISOR);
        // The file's period as it is, and by the ledger's clock. The delay is an estimate, so only the overlap is certain.
        let (start, end) = (start.max(start - delay), end.min(end - delay));
        let (listed, missing): (Vec<(Period, bool)>, Vec<_>) = controls
            .iter()
            .copied()
            .partition(|(_, is_listed)| *is_listed);
        let (mut after, mut before) = (DateTime::<Utc>::MIN_UTC, DateTime::<Utc>::MAX_UTC);
        let (mut inside, mut has_hole) = (0, false);
        for ((first, last), _) in missing {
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
            .filter(|((first, last), _)| after < *last && *first < before)
            .count();
        if has_hole || (inside > 0 && verified == 0) {
            return Err(text![
                format!(
                    "it lacks {inside} of the {} notifications that the provider confirmed in the same period. Get \
                 an unfiltered export, or use ",
                    inside + listed.len()
                ),
                Field::LeaveRest,
                ". If its times are off, use ",
                Field::Zone,
                " or ",
                Field::Tolerance
            ]);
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
