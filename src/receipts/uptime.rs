//! Records since when receipts could be taken. A missing receipt says nothing about its message otherwise.

use std::sync::Arc;
use std::time::Duration;

use super::REJECTION_REASONS;
use super::record::ReceiptRecorder;
use crate::config::Config;
use crate::domain::evidence::capability::ReceiptSupport;
use crate::telemetry::metrics::ByProviderReason;

/// `resend.undelivered_after` may be this much late.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct UptimeReporter {
    recorder: ReceiptRecorder,
    /// Each provider, with its rejected requests as of the last report.
    providers: Vec<(Arc<str>, Option<u64>)>,
}

impl UptimeReporter {
    /// Reports nothing unless a channel has `resend.undelivered_after`.
    pub(super) fn new(config: &Config, recorder: ReceiptRecorder) -> Self {
        let is_needed = config
            .channels
            .iter()
            .any(|it| it.has_delivery_resends() && it.resends.undelivered_after.is_some());
        let providers = config
            .providers
            .iter()
            .filter(|it| is_needed && it.adapter.capability().receipts != ReceiptSupport::None)
            .map(|it| (it.name.clone(), None))
            .collect();
        Self {
            recorder,
            providers,
        }
    }

    /// Returns the pause before the next pass.
    pub(super) async fn run_once(&mut self) -> Duration {
        let ReceiptRecorder { ledger, metrics } = &self.recorder;
        let (mut all, mut interrupted) = (Vec::new(), Vec::new());
        for (provider, reported) in &mut self.providers {
            let rejected = REJECTION_REASONS.map(|reason| {
                let (provider, reason) = ((&*provider).into(), reason.into());
                metrics
                    .receipts_refused
                    .get_or_create_owned(&ByProviderReason { provider, reason })
                    .get()
            });
            let rejected = rejected.iter().sum();
            all.push(&**provider);
            interrupted
                .extend((reported.replace(rejected) != Some(rejected)).then_some(&**provider));
        }
        if !all.is_empty()
            && let Err(error) = ledger.record_receipt_uptime(&all, &interrupted).await
        {
            tracing::warn!(%error, "cannot record that receipts are being taken");
            self.providers
                .iter_mut()
                .for_each(|(_, reported)| *reported = None);
        }
        INTERVAL
    }
}
