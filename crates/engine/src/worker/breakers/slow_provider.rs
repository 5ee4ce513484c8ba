//! Tells a provider that responds after the timeout from one that has failed.
//!
//! Its first timeouts count as failures, so that a hung provider trips the breaker without delay. A late response ends
//! that trip. Further timeouts then do not count, until a response comes in time or not at all.

use std::time::{Duration, Instant};

use super::Breakers;
use crate::worker::gate::Gate;
use nuncio_config::Channel;
use nuncio_domain::send::avoidance::is_failure;
use nuncio_domain::send::outcome::Outcome;
use nuncio_provider::Provider;

/// A late response is dated this long after the start of its request, so that the ledger orders it after its own timeout.
const ORDERING_MARGIN: Duration = Duration::from_secs(1);

impl Breakers {
    /// Whether the breaker ignores this timeout, whose response may still come. It remains a reason to prefer a spare,
    /// since the response may come too late to prevent a resend.
    pub(crate) fn tolerates_timeout(
        &self,
        channel: &Channel,
        provider: &Provider,
        timeout: &Outcome,
    ) -> bool {
        let is_slow = self
            .states
            .lock()
            .get(&provider.name)
            .is_some_and(|state| state.is_slow && state.trip.is_none());
        if is_slow && channel.providers.len() > 1 {
            self.avoidance.count(provider, timeout, false);
        }
        is_slow
    }

    /// Like [`Breakers::record_request`], for what followed the timeout of a request that `began` then.
    pub(crate) async fn record_late_outcome(
        &self,
        gate: &Gate<'_>,
        provider: &Provider,
        began: Instant,
        outcome: Option<Outcome>,
    ) -> Option<Outcome> {
        let name = || provider.name.clone();
        let (outcome, is_slow) = match outcome {
            Some(outcome) if !is_failure(&outcome) => {
                let permit = self
                    .states
                    .lock()
                    .entry(name())
                    .or_default()
                    .late_permit(began + ORDERING_MARGIN);
                let outcome = self.record_request(gate, provider, permit, outcome).await;
                (Some(outcome), true)
            }
            Some(_) | None => (outcome, false),
        };
        self.states.lock().entry(name()).or_default().is_slow = is_slow;
        outcome
    }
}
