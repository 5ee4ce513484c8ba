//! Records since when receipts could be taken. A missing receipt says nothing about its message otherwise.
//!
//! While the timer [rests](nuncio_ledger::receipt::uptime::TimerRest), receipts count as interrupted. So no worker resends
//! a message of that time, even after the rest has ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nuncio_config::Config;
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_domain::request::delivery_resend::REST_AFTER;
use nuncio_ledger::receipt::uptime::UptimeReport;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_runtime::lock::Mutex;
use nuncio_runtime::periodic::schedule;

/// What this process has received from each provider, since its last report.
pub(super) struct ReceiptUptime(Mutex<BTreeMap<Arc<str>, Activity>>);

#[derive(Clone, Copy)]
struct Activity {
    is_interrupted: bool,
    last_receipt: Option<Instant>,
}

impl ReceiptUptime {
    /// Reports nothing unless a channel has `resend.undelivered_after`.
    pub(super) fn new(config: &Config) -> Self {
        let is_needed = config.channels.iter().any(|it| it.resend_timer().is_some());
        let at_start = Activity {
            is_interrupted: true,
            last_receipt: None,
        };
        let providers = config
            .providers
            .iter()
            .filter(|it| is_needed && it.adapter.capability().receipts != ReceiptSupport::None)
            .map(|it| (it.name.clone(), at_start));
        Self(Mutex::new(providers.collect()))
    }

    pub(super) fn record_receipt(&self, provider: &str) {
        if let Some(activity) = self.0.lock().get_mut(provider) {
            activity.last_receipt = Some(Instant::now());
        }
    }

    /// A receipt of this provider may have been missed.
    pub(super) fn interrupt(&self, provider: &str) {
        if let Some(activity) = self.0.lock().get_mut(provider) {
            activity.is_interrupted = true;
        }
    }

    /// Returns the pause before the next report.
    pub(super) async fn run_once(&self, ledger: &Ledger) -> Duration {
        if let Err(error) = self.report(ledger).await {
            tracing::warn!(%error, "cannot record that receipts are being taken");
            for activity in self.0.lock().values_mut() {
                activity.is_interrupted = true;
            }
        }
        schedule::RECEIPT_UPTIME.period
    }

    async fn report(&self, ledger: &Ledger) -> Result<(), LedgerError> {
        // Receipts that are this recent came after any resend that could make the timer rest.
        let is_silent = |provider: &str| {
            let activity = self.0.lock().get(provider).copied();
            activity.is_some_and(|it| it.last_receipt.is_none_or(|at| at.elapsed() > REST_AFTER))
        };
        let providers = Vec::from_iter(self.0.lock().keys().cloned());
        if providers.is_empty() {
            return Ok(());
        }
        if providers.iter().filter(|it| is_silent(it)).count() > 1 {
            for rest in ledger.timer_rests().await? {
                if is_silent(&rest.provider) && is_silent(&rest.spare) {
                    self.interrupt(&rest.provider);
                    self.interrupt(&rest.spare);
                }
            }
        }
        let reports: Vec<UptimeReport<'_>> = providers
            .iter()
            .zip(self.0.lock().values_mut())
            .map(|(provider, activity)| UptimeReport {
                provider,
                is_interrupted: std::mem::take(&mut activity.is_interrupted),
                silent_for: activity.last_receipt.map(|at| at.elapsed()),
            })
            .collect();
        ledger.record_receipt_uptime(&reports).await
    }
}
