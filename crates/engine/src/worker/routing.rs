//! Takes the snapshots of a channel's providers from which [`nuncio_domain::send::choice`] chooses.

use std::time::Duration;

use super::lane::Lane;
use nuncio_domain::message::notification::Notification;
use nuncio_domain::send::avoidance::{is_risky_probe, trial_delay};
use nuncio_domain::send::breaker::Availability;
use nuncio_domain::send::choice::{Candidates, Choice, ProviderCandidate};
use nuncio_ledger::transition::due::{DueRow, ProbeOrder};

/// Where a channel's next claims go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// Any number may be claimed, for the provider with this index.
    Available(usize),
    /// One may be claimed, to probe this provider.
    Probe(usize),
    /// None may be claimed for at least this long: every provider is unavailable, the channel is paused, or its budget
    /// is exhausted.
    Unavailable(Duration),
}

impl Lane {
    /// Where a new notification would go.
    #[must_use]
    pub fn route(&self) -> Route {
        if let Some(left) = self.breakers.channel_paused(&self.channel.name) {
            return Route::Unavailable(left);
        }
        if self.is_over_budget() {
            return Route::Unavailable(super::due::POLL_INTERVAL);
        }
        let providers = self.candidates(None);
        match Candidates(&providers).for_new() {
            Some(index) if providers[index].availability == Availability::Available => {
                Route::Available(index)
            }
            Some(index) => Route::Probe(index),
            None => {
                let each = self.channel.providers.iter();
                let waits = each.map(|provider| {
                    self.breakers
                        .availability_for(&self.channel, provider, None)
                        .1
                });
                Route::Unavailable(waits.min().unwrap_or(Duration::MAX))
            }
        }
    }

    /// The availability of each of the channel's providers, in order.
    #[must_use]
    pub fn availabilities(&self) -> Vec<Availability> {
        let each = self.channel.providers.iter();
        each.map(|provider| {
            self.breakers
                .availability_for(&self.channel, provider, None)
                .0
        })
        .collect()
    }

    /// The channel's providers for this notification, or for any. Omits refusals and trials.
    #[must_use]
    pub fn candidates(&self, notification: Option<&Notification>) -> Vec<ProviderCandidate> {
        let each = self.channel.providers.iter();
        each.map(|provider| ProviderCandidate {
            availability: self
                .breakers
                .availability_for(&self.channel, provider, notification)
                .0,
            ..self.breakers.candidate(provider, notification)
        })
        .collect()
    }

    /// The channel's providers for a claimed row.
    pub(super) fn candidates_for(&self, row: &DueRow) -> Vec<ProviderCandidate> {
        let mut candidates = self.candidates(Some(&row.notification));
        for (candidate, provider) in candidates.iter_mut().zip(&self.channel.providers) {
            candidate.has_refused = row.is_refused_by(&provider.name);
            candidate.is_trial_due = self.breakers.is_trial_due(provider, self.trial_delay())
                && !self.breakers.is_route_avoided(provider, &row.notification);
        }
        candidates
    }

    /// The providers whose resends in doubt must wait: the unavailable ones, unless another responds.
    pub(super) fn unavailable_providers(&self) -> Vec<&str> {
        if self.has_responding_provider() {
            return Vec::new();
        }
        let each = self.channel.providers.iter().zip(self.availabilities());
        let unavailable = each.filter(|(_, it)| *it == Availability::Unavailable);
        unavailable.map(|(provider, _)| &*provider.name).collect()
    }

    /// Whether new messages go to the ledger although no provider is available, so that the newest can be the probe.
    #[must_use]
    pub fn stores_during_outage(&self) -> bool {
        self.channel.latest_only
            && !self.availabilities().contains(&Availability::Available)
            && !self.is_paused()
    }

    /// Which due row is the next probe.
    pub(super) fn probe_order(&self) -> ProbeOrder {
        if self.channel.latest_only {
            ProbeOrder::Newest
        } else if self.probes_need_expiry() {
            ProbeOrder::Expiring
        } else {
            ProbeOrder::LeastTried
        }
    }

    /// Whether the probe that is due is an early one, which only channels with `latest_only` can make.
    pub(super) fn is_early_probe_due(&self) -> bool {
        self.channel
            .providers
            .iter()
            .any(|it| self.breakers.is_early_probe_due(&self.channel, it, None))
    }

    /// Whether only the channel's messages with an expiry may probe one of its providers now.
    fn probes_need_expiry(&self) -> bool {
        is_risky_probe(self.channel.policy, false)
            && self
                .channel
                .providers
                .iter()
                .any(|it| self.breakers.withholds_probes(it))
    }

    pub(super) fn has_responding_provider(&self) -> bool {
        self.candidates(None)
            .iter()
            .any(ProviderCandidate::responds)
    }

    /// The avoided providers before the one `in_use` that this channel may try with one message now.
    pub fn due_trials(&self, in_use: usize) -> impl Iterator<Item = usize> {
        (0..in_use).filter(|index| {
            self.breakers
                .is_trial_due(&self.channel.providers[*index], self.trial_delay())
        })
    }

    fn trial_delay(&self) -> Duration {
        let channel = &self.channel;
        trial_delay(
            channel.policy,
            channel.resends.deadline(channel.expires_after),
        )
    }

    /// Whether a choice has a trial, and this worker obtains it.
    pub(super) async fn take_trial(&self, choice: &Choice) -> bool {
        let Some(trial) = choice.trial else {
            return false;
        };
        let provider = &self.channel.providers[trial];
        self.breakers.take_trial(provider, self.trial_delay()).await
    }
}
