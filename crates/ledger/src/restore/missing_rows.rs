//! Messages that may have been sent in a gap and have no row. [`Ledger::claim_in_doubt`] inserts them.

use chrono::{DateTime, Utc};

use super::detection::VerifiedLedger;
use crate::claim::NewClaim;
use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::gap::Gap;

impl NewClaim {
    /// Whether it may have been sent in the gap, if it has no row. `is_recent` matters only without a timestamp.
    pub(super) fn may_be_lost_in(&self, gap: &Gap, is_recent: bool) -> bool {
        gap.may_have_sent(&self.notification, self.redelivered && is_recent)
            || (self.reschedule && gap.may_have_sent_original(&self.notification, is_recent))
    }
}

impl VerifiedLedger {
    /// The period in which requests for [possibly lost](Ledger::may_have_lost) messages can have been made. It spans
    /// all relevant gaps, but not older ones, which would put it beyond the providers' log retention.
    pub(crate) fn when_sent(
        &self,
        batch: &[NewClaim],
    ) -> (Option<DateTime<Utc>>, Option<DateTime<Utc>>) {
        let last = self.gaps.iter().map(|gap| gap.until).max();
        let is_relevant = |gap: &&Gap| {
            let mut each = batch.iter();
            Some(gap.until) == last || each.any(|claim| claim.may_be_lost_in(gap, false))
        };
        let gaps = || self.gaps.iter().filter(is_relevant);
        (
            gaps().map(|gap| gap.since).min(),
            gaps().map(|gap| gap.sends_end).max(),
        )
    }
}

impl Ledger {
    /// Whether a notification without a row may have had one that a gap lost and retention would have kept. Records
    /// the gap first if no process has yet.
    pub async fn may_lack_rows(&self) -> Result<bool, LedgerError> {
        let known = self.verified().await?;
        let query = sqlx::query_scalar!(
            r#"select require_ledger($1) and exists (
                select from gap where released is distinct from 'all'
                    and coalesce(sends_end >= (select before from forgotten where one_row), true)) as "may!""#,
            known.heartbeat.identity,
        );
        self.fetch_one(query).await
    }
}
