//! Which messages may probe an unavailable provider.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{BreakerPermit, Breakers, POLL_INTERVAL};
use crate::domain::gate::Path;
use crate::domain::send::attribution::probe_delay;
use crate::domain::send::avoidance::{ProviderEvent, is_risky_probe};
use crate::domain::send::breaker::Availability;
use crate::lock::Mutex;
use crate::provider::Provider;
use crate::worker::gate::Gate;

/// How long a channel leaves a provider alone after a risky probe was withheld, as after one that failed. It then looks
/// for a message that may probe.
const WITHHELD_FOR: Duration = Duration::from_secs(60);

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
            Availability::Unavailable => false,
        };
        if is_allowed {
            self.take_permit(provider).await
        } else {
            None
        }
    }

    /// Like [`Breakers::availability`], without a probe that this channel had to leave to others.
    #[must_use]
    pub fn availability_for(
        &self,
        channel: &Arc<str>,
        provider: &Provider,
    ) -> (Availability, Duration) {
        let current = self.availability(provider);
        if current.0 == Availability::ProbeDue
            && self.withholds_probes(provider)
            && let Some(at) = self
                .withheld
                .lock()
                .get(&(channel.clone(), provider.name.clone()))
            && at.elapsed() < WITHHELD_FOR
        {
            return (Availability::Unavailable, POLL_INTERVAL);
        }
        current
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
