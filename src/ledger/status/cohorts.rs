//! Recent outcomes by the time of sending, for the health rules.

use chrono::{DateTime, Utc};

use crate::domain::health::rates::Cohort;
use crate::ledger::{Ledger, LedgerError};

/// The result of [`Ledger::cohorts`].
#[derive(Clone, Debug)]
pub struct RecentCohorts {
    /// The database's clock.
    pub now: DateTime<Utc>,
    /// The counts are current up to this time. `None` if nothing has been collected.
    pub counted_until: Option<DateTime<Utc>>,
    /// In no particular order.
    pub cohorts: Vec<Cohort>,
}

impl Ledger {
    /// The cohorts of these channels and providers.
    pub async fn cohorts(
        &self,
        _channels: &[String],
        _providers: &[String],
    ) -> Result<RecentCohorts, LedgerError> {
        Ok(RecentCohorts {
            now: self.now().await?,
            counted_until: None,
            cohorts: Vec::new(),
        })
    }
}
