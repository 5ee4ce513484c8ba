//! The recipients and texts of log records that must not return to Postgres after `nuncio forget`.
//!
//! They are still evidence for that person's other messages, so a run keeps them in memory until it compares them.

use std::collections::HashMap;

use nuncio_ledger::reconcile::pages::StagedRecord;
use nuncio_ledger::reconcile::staging::NewRecord;

/// Bounds the memory, at about 300 bytes for each. Further records are compared without their recipient and text, which can
/// prevent a proof of absence but cannot cause one.
const MAX_RECORDS: usize = 50_000;

/// The recipient and text of each record, by its identity in the run.
#[derive(Clone, Debug, Default)]
pub(super) struct WithheldRecords(HashMap<String, (Option<String>, Option<String>)>);

impl WithheldRecords {
    pub(super) fn add(&mut self, identity: String, record: &NewRecord) {
        if self.0.len() < MAX_RECORDS {
            let (recipient, content) = self.0.entry(identity).or_default();
            *recipient = recipient.take().or_else(|| record.recipient.clone());
            *content = content.take().or_else(|| record.content.clone());
        }
    }

    /// Makes staged records as they would be if nothing had been withheld.
    pub(super) fn restore(&mut self, records: &mut [StagedRecord], is_relay_log: bool) {
        for record in records {
            let withheld = self.0.remove(&record.identity);
            if let Some(withheld) = withheld.filter(|_| record.owner.is_none() || is_relay_log) {
                (record.recipient, record.content) = withheld;
            }
        }
    }
}
