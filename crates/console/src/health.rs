//! One recent health result for all pages. Reading it takes dozens of statements, and every open tab refreshes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use super::Console;
use nuncio_health::overdue::Overdue;
use nuncio_health::status::{StatusSection, StatusSnapshot};
use nuncio_ledger::LedgerError;
use nuncio_ledger::query::filter::Filter;

/// As old as the result behind `/health` and the metrics can be.
const MAX_AGE: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct SharedHealth {
    /// Locked while it is read, so that simultaneous pages wait for one result.
    latest: Mutex<Option<HealthResult>>,
    is_invalid: AtomicBool,
}

struct HealthResult {
    status: Arc<StatusSnapshot>,
    read_at: Instant,
    /// Detects the actions of commands and of other consoles.
    audit_version: String,
}

impl SharedHealth {
    /// Makes the next page read a new result.
    pub(super) fn invalidate(&self) {
        self.is_invalid.store(true, Ordering::SeqCst);
    }
}

impl Console {
    pub(super) async fn status(&self) -> Result<Arc<StatusSnapshot>, LedgerError> {
        let audit_version = self.ledger.audit_version().await?;
        let mut latest = self.health.latest.lock().await;
        let is_invalid = self.health.is_invalid.swap(false, Ordering::SeqCst);
        let mut result = match latest.take() {
            Some(it)
                if !is_invalid
                    && it.audit_version == audit_version
                    && it.read_at.elapsed() < MAX_AGE =>
            {
                it
            }
            Some(_) | None => HealthResult {
                read_at: Instant::now(),
                status: Arc::new(
                    StatusSnapshot::read(
                        &self.ledger,
                        &self.names,
                        &Filter::default(),
                        &[&StatusSection::ALL[..], &[StatusSection::PendingResends]].concat(),
                    )
                    .await?,
                ),
                audit_version,
            },
        };
        // If another page still uses it, that one has just done this.
        if let Some(status) = Arc::get_mut(&mut result.status) {
            status.queues = self.queues.latest();
        }
        Ok(latest.insert(result).status.clone())
    }

    pub(super) async fn overdue(&self, filter: &Filter) -> Result<Overdue, LedgerError> {
        let status = self.status().await?;
        let balances = status.balances(&self.names, &status.findings(&self.names));
        Overdue::read_with(&self.ledger, &status, balances, filter).await
    }
}
