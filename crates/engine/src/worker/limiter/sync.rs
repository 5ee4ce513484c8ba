//! Exchanges what a limiter has observed with the other processes, and exports its limits.

use std::sync::Arc;
use std::time::Duration;

use super::{Limiter, ProviderApi};
use nuncio_domain::limit::rate::Rate;
use nuncio_domain::limit::{SYNC_EVERY, Sample};
use nuncio_ledger::LedgerError;
use nuncio_telemetry::metrics::ByApi;

/// How often a process with nothing to report reads the shared rate.
const IDLE_SYNC_EVERY: Duration = Duration::from_secs(2);

impl Limiter {
    /// Runs from the first rejection until the learned limits are forgotten.
    pub(super) async fn sync_while_limited(self: Arc<Self>) {
        let (name, api) = (Some(tracing::field::display(&self.name)), self.api.as_str());
        let (provider, channel) = match self.api {
            ProviderApi::Send | ProviderApi::Log => (name, None),
            ProviderApi::ChannelSend => (None, name),
        };
        tracing::warn!(
            provider,
            channel,
            api,
            "the provider is throttling requests; adapting to its limit"
        );
        let mut due = Duration::ZERO;
        loop {
            let sample = self.take_sample();
            let pause =
                std::mem::take(&mut self.state.lock().unreported_pause).saturating_sub(self.now());
            let is_paused = !self.paused_for().is_zero();
            if sample != Sample::default() || is_paused || self.now() >= due {
                due = self.now() + IDLE_SYNC_EVERY;
                // The last known limits stay in force. Readiness reports the database.
                if self.sync(sample, pause).await.is_err() {
                    self.metrics.ledger_errors.inc();
                }
            }
            let is_over = self.stop_if_unlimited();
            self.export_metrics();
            if is_over {
                break;
            }
            tokio::time::sleep(SYNC_EVERY).await;
        }
        tracing::info!(
            provider,
            channel,
            api,
            "the provider is no longer throttling requests"
        );
    }

    fn take_sample(&self) -> Sample {
        let mut state = self.state.lock();
        match self.api {
            ProviderApi::Send | ProviderApi::Log => state.window.take_sample(),
            ProviderApi::ChannelSend => std::mem::take(&mut state.channel.sample),
        }
    }

    async fn sync(&self, sample: Sample, pause: Duration) -> Result<(), LedgerError> {
        let name = self.api.ledger_name(&self.name);
        let ceiling = self.ceiling.map(|rate| rate.per_second());
        let shared = self.ledger.add_limit_sample(&name, sample, pause).await?;
        self.state
            .lock()
            .window
            .pause(self.now() + shared.paused_for);
        self.state
            .lock()
            .window
            .record_sync(sample, shared.sample, self.now());
        let mut control = shared.control;
        let units = self.state.lock().channel.mean_units.unwrap_or(1.0);
        if let Some(elapsed) = shared.elapsed
            && let Some(next) =
                control.next_in_units(units, shared.sample, elapsed, shared.paused_for, ceiling)
            && self.ledger.adjust_limit(&name, &shared, next).await?
        {
            tracing::debug!(name, ?elapsed, sample = ?shared.sample, ?next, "adjusted the rate limit");
            control = next;
            self.state.lock().window.record_new_sample();
        }
        let mut state = self.state.lock();
        // Another process may be configured with a higher ceiling.
        state.learned = control.rate_below(ceiling).map(Rate::from_per_second);
        state.window.is_paced = state.learned.is_some();
        state.is_on_trial = control.is_on_trial();
        state.unserved_for = shared.unserved_for;
        self.changed.notify_waiters();
        Ok(())
    }

    fn stop_if_unlimited(&self) -> bool {
        let (mut state, now) = (self.state.lock(), self.now());
        state.is_syncing = state.learned.is_some()
            || state.is_on_trial
            || state.window.limit(now).is_some()
            || !state.window.paused_for(now).is_zero();
        !state.is_syncing
    }

    pub(super) fn export_metrics(&self) {
        if self.api == ProviderApi::ChannelSend {
            return;
        }
        let label = ByApi {
            provider: (&self.name).into(),
            api: self.api.as_str().into(),
        };
        let concurrency = self.state.lock().window.limit(self.now());
        for (gauges, limit) in [
            (&self.metrics.provider_rate_limit, self.rate()),
            (
                &self.metrics.provider_concurrency_limit,
                concurrency.map(|limit| limit as f64),
            ),
        ] {
            gauges.get_or_create(&label).set(limit.unwrap_or_default());
        }
    }
}
