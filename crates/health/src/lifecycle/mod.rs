//! Turns evaluations into stored incidents and findings. The [crate documentation](crate#the-lifecycle) explains how.

mod attention;
#[cfg(test)]
mod cause_tests;
mod evaluation;
mod grouping;
#[cfg(test)]
mod incident_tests;
mod incidents;
pub mod local;
mod machine;
#[cfg(test)]
mod member_tests;
mod members;
mod recovery;
mod shared_cause;
mod signs;

use chrono::{DateTime, Utc};
use uuid::Uuid;

pub use self::attention::QUIET_PERIOD;
pub use self::evaluation::{Evaluation, Observation, ProviderState, Source};
pub use self::signs::FaultSign;
use nuncio_domain::health::history::FindingChange;
use nuncio_ledger::incident::findings::OpenRecords;
use nuncio_ledger::{Ledger, LedgerError};

impl Evaluation {
    /// Advances the stored incidents and findings, and logs their changes. Each change of a finding is returned to only
    /// one process.
    #[nuncio_runtime::boxed]
    pub async fn record(&self, ledger: &Ledger) -> Result<Vec<FindingChange>, LedgerError> {
        let is_healthy =
            self.findings.is_empty() && self.signs.is_empty() && self.database_failed_at.is_none();
        // A healthy deployment takes no lock.
        if is_healthy && !ledger.has_open_records().await? {
            return Ok(Vec::new());
        }
        ledger
            .update_open_records(|open, now| self.advance(open, now, Uuid::new_v4))
            .await
    }

    /// Advances the findings, and then their incidents. Returns the findings' changes.
    fn advance(
        &self,
        open: &mut OpenRecords,
        now: DateTime<Utc>,
        mut new_id: impl FnMut() -> Uuid,
    ) -> Vec<FindingChange> {
        let changes = self.advance_members(&mut open.findings, now, &mut new_id);
        self.group(
            &mut open.incidents,
            &mut open.findings,
            &changes,
            now,
            new_id,
        );
        changes
    }
}
