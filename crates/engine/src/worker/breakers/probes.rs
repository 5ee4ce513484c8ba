//! Which messages may probe an unavailable provider.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{BreakerPermit, Breakers, POLL_INTERVAL};
use crate::worker::gate::Gate;
use nuncio_config::Channel;
use nuncio_domain::gate::Path;
use nuncio_domain::message::notification::Notification;
use nuncio_domain::send::attribution::probe_delay;
use nuncio_domain::send::avoidance::{ProviderEvent, is_risky_probe};
use nuncio_domain::send::breaker::Availability;
use nuncio_domain::send::outcome::Outcome;
use nuncio_provider::Provider;
use nuncio_runtime::lock::Mutex;

/// How long a channel leaves a provider alone after a risky probe was withheld, as after one that failed. It then looks
/// for a message that may probe.
const WITHHELD_FOR: Duration = Duration::from_mins(1);

/// When a risky probe was last withheld, by channel and provider.
pub(super) type WithheldProbes = Mutex<HashMap<(Arc<str>, Arc<str>), Instant>>;

impl Breakers {
    /// Permits one request now. `None` if the provider is unavailable, another task is probing it, or this notification
    /// must leave the probe to others.
    pub(crate) async fn permit(
        &self,
        gate: &Gate<'_>,
        provider: &Provider,
    ) -> Option<BreakerPermit> {
        let is_allowed = match self.availability(provider).0 {
            Availability::Available => true,
            Availability::ProbeDue => Box::pin(self.may_probe(gate, provider)).await,
            Availability::Unavailable
                if self.is_early_probe_due(gate.channel, provider, Some(gate.notification)) =>
            {
                return Box::pin(self.take_early_probe(provider)).await;
            }
            Availability::Unavailable => false,
        };
        if is_allowed {
            self.take_permit(provider).await
        } else {
            None
        }
    }

    /// Records a request for which only its sender was throttled. That never trips the breaker. As a probe, it shows that
    /// the provider works again: otherwise a campaign could take every probe, and keep other channels waiting.
    pub(crate) async fn record_sender_throttling(
        &self,
        gate: &Gate<'_>,
        provider: &Provider,
        permit: BreakerPermit,
    ) {
        // If receipts refused the account, only a message that can get a receipt shows a recovery.
        let trip = self
            .states
            .lock()
            .get(&provider.name)
            .and_then(|it| it.trip);
        if permit.probe_ends.is_some() && trip.is_some_and(|it| !it.reported) {
            let healthy = Outcome::Accepted {
                provider_id: None,
                already: false,
            };
            self.record(provider, permit, &healthy, &gate.channel.schedule)
                .await;
        }
    }

    /// Like [`Breakers::availability`], with this channel's early probe, and without one that it had to leave to others.
    #[must_use]
    pub fn availability_for(
        &self,
        channel: &Channel,
        provider: &Provider,
        notification: Option<&Notification>,
    ) -> (Availability, Duration) {
        let current = self.availability(provider);
        if current.0 == Availability::Unavailable
            && self.is_early_probe_due(channel, provider, notification)
        {
            return (Availability::ProbeDue, Duration::ZERO);
        }
        if current.0 == Availability::ProbeDue
            && self.withholds_probes(provider)
            && let Some(at) = self
                .withheld
                .lock()
                .get(&(channel.name.clone(), provider.name.clone()))
            && at.elapsed() < WITHHELD_FOR
        {
            return (Availability::Unavailable, POLL_INTERVAL);
        }
        current
    }

    /// Whether a channel with `latest_only` may probe this provider during its pause, because no other can take the
    /// notification.
    #[must_use]
    pub fn is_early_probe_due(
        &self,
        channel: &Channel,
        provider: &Provider,
        notification: Option<&Notification>,
    ) -> bool {
        let can_take = |other: &Provider| {
            self.availability(other).0 != Availability::Unavailable
                && notification.is_none_or(|it| other.serves(it))
        };
        if !channel.latest_only
            || self.is_paused(provider)
            || channel.providers.iter().any(can_take)
        {
            return false;
        }
        let states = self.states.lock();
        let next = states
            .get(&provider.name)
            .and_then(|state| state.trip?.early_probe);
        next.is_some_and(|probe| probe.due <= Instant::now())
    }

    async fn take_early_probe(&self, provider: &Provider) -> Option<BreakerPermit> {
        // Blocks other tasks of this process until the next poll.
        let (epoch, times, probe) = {
            let mut states = self.states.lock();
            let state = states.get_mut(&provider.name)?;
            let trip = state.trip.as_mut()?;
            (state.epoch, trip.times, trip.early_probe.take()?)
        };
        let taken = self
            .ledger
            .take_early_probe(&provider.name, times, probe.pause)
            .await;
        if taken.is_err() {
            self.metrics.ledger_errors.inc();
        }
        matches!(taken, Ok(true)).then(|| BreakerPermit {
            epoch,
            issued: Instant::now(),
            probe_ends: None,
            is_early: true,
        })
    }

    /// Whether a provider's test fails, and no [risky probe](is_risky_probe) is due.
    #[must_use]
    pub fn withholds_probes(&self, provider: &Provider) -> bool {
        self.is_risky_probe_due(provider) == Some(false)
    }

    /// `None` unless its test fails.
    fn is_risky_probe_due(&self, provider: &Provider) -> Option<bool> {
        let (record, now) = self.avoidance.record(provider);
        Some(record.avoidance?.next_risky_probe? <= now)
    }

    async fn may_probe(&self, gate: &Gate<'_>, provider: &Provider) -> bool {
        // A notification that resembles a run of refusals lets others probe first.
        if let Ok(Some(candidate)) = self
            .ledger
            .probe_candidate(gate.notification.id, &provider.name)
            .await
            && candidate.due_for < probe_delay(candidate.same_channel, candidate.same_content)
        {
            return false;
        }
        let is_withheld = gate.path != Path::Replay
            && is_risky_probe(gate.channel.policy, gate.expires.is_some())
            && self.is_risky_probe_due(provider).is_some()
            && !self.share(provider, ProviderEvent::RiskyProbeStarted).await;
        if is_withheld {
            let key = (gate.channel.name.clone(), provider.name.clone());
            self.withheld.lock().insert(key, Instant::now());
        }
        !is_withheld
    }
}
