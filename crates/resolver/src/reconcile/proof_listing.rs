//! Where absence from an operator's listing is evidence, by the rules of [`Absences`].

use std::collections::HashMap;

use uuid::Uuid;

use super::absence::Absences;
use super::scope::Scope;
use nuncio_domain::evidence::absence_hold::HoldReason;
use nuncio_import::field::Field;
use nuncio_import::proof::{Covers, request_period};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_output::rich_text::{RichText, text};
use nuncio_provider::Provider;

/// What the controls of a listing confirm.
pub struct ListingCoverage {
    pub(super) scope: Scope,
    pub(super) absences: Absences,
    /// The sender of each notification of the decision.
    pub(super) senders: HashMap<Uuid, String>,
}

impl ListingCoverage {
    /// A listing that the operator says `is_complete` needs no later control.
    #[must_use]
    pub fn covers(&self, row: &Row, is_complete: bool) -> Covers {
        let ((first, last), scope) = (request_period(row), &self.scope);
        if last >= scope.settled_before || last > scope.covered.1 {
            Covers::Newer
        } else if first < scope.covered.0 {
            Covers::Older
        } else if !is_complete && self.check_progress(row).is_err() {
            Covers::Newer
        } else {
            Covers::Yes
        }
    }

    /// Whether the row may be in its sender's queue, which the listing omits.
    #[must_use]
    pub fn may_be_queued(&self, row: &Row) -> bool {
        self.check_progress(row) == Err(HoldReason::SenderQueue)
    }

    fn check_progress(&self, row: &Row) -> Result<(), HoldReason> {
        let sender = self.senders.get(&row.id).map_or("", String::as_str);
        self.absences.check_progress(sender, request_period(row).1)
    }

    /// How many controls it lists.
    #[must_use]
    pub const fn controls(&self) -> usize {
        self.absences.listed_controls
    }

    /// Why nothing follows from what it lacks, with the remedy.
    #[must_use]
    pub fn flaw(&self) -> Option<RichText> {
        let reason = self.absences.flaw.as_ref()?.reason;
        let missing = self.absences.missing_controls;
        Some(if reason == HoldReason::MissingControl {
            text![
                format!(
                    "it lacks {missing} of the {} notifications that the provider confirmed in the same period. Try \
                 again when the log has caught up, or use ",
                    missing + self.controls()
                ),
                Field::LeaveRest
            ]
        } else if reason == HoldReason::SimilarRecord {
            text![
                "it has records with no known id and no recipient, which could be about any notification. Use ",
                Field::LeaveRest
            ]
        } else {
            text![reason.describe(), ". Use ", Field::LeaveRest]
        })
    }

    /// Records which requests in doubt the listing lacks, and returns their notifications.
    #[nuncio_runtime::boxed]
    pub async fn record_absences(
        &self,
        ledger: &Ledger,
        provider: &Provider,
    ) -> Result<Vec<Uuid>, LedgerError> {
        self.absences.record(ledger, provider, &self.scope).await
    }
}
