//! Copies the count of unauthenticated requests to the ledger, where the health rules read it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use super::record::ReceiptRecorder;
use super::unknown_names::UnknownNames;
use nuncio_runtime::periodic::schedule;
use nuncio_telemetry::metrics::ByProviderReason;

/// However many requests strangers make, they cause at most one update per provider in this time.
const INTERVAL: Duration = schedule::REFUSED_REQUESTS.period;

pub(super) struct RejectionReporter {
    pub(super) recorder: ReceiptRecorder,
    pub(super) unknown_names: Arc<UnknownNames>,
    /// By provider: how much of its counter the ledger has.
    pub(super) reported: HashMap<Arc<str>, u64>,
}

impl RejectionReporter {
    /// Returns the pause before the next pass.
    pub(super) async fn run_once(&mut self) -> Duration {
        let ReceiptRecorder { ledger, metrics } = &self.recorder;
        for (provider, reported) in &mut self.reported {
            let label = ByProviderReason {
                provider: provider.into(),
                reason: "forged".into(),
            };
            let total = metrics.receipts_refused.get_or_create_owned(&label).get();
            if total == *reported {
                continue;
            }
            match ledger
                .record_rejected_receipts(provider, total - *reported)
                .await
            {
                Ok(()) => *reported = total,
                Err(error) => tracing::warn!(%error, "cannot record rejected receipts"),
            }
        }
        if let Err(error) = self.unknown_names.report(ledger).await {
            tracing::warn!(%error, "cannot record callbacks for unknown providers");
        }
        INTERVAL
    }
}
