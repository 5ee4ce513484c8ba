//! Applies [`crate::domain::send::route`] to a channel's providers as they are now.

use std::time::Duration;

use super::lane::Lane;
use crate::domain::message::notification::Notification;
use crate::domain::send::avoidance::{TRIAL_PENALTY, trial_delay};
use crate::domain::send::breaker::Availability;
use crate::domain::send::route;
use crate::ledger::transition::due::DueRow;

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
        let each = self.channel.providers.iter();
        let (providers, waits): (Vec<_>, Vec<_>) = each
            .map(|provider| self.breakers.availability(provider))
            .unzip();
        match route::next(&self.prefer(&providers, None), None, false) {
            Some(index) if providers[index] == Availability::Available => Route::Available(index),
            Some(index) => Route::Probe(index),
            None => Route::Unavailable(waits.into_iter().min().unwrap_or(Duration::MAX)),
        }
    }

    /// The availability of each of the channel's providers, in order.
    #[must_use]
    pub fn availabilities(&self) -> Vec<Availability> {
        let each = self.channel.providers.iter();
        each.map(|provider| self.breakers.availability(provider).0)
            .collect()
    }

    /// Like [`Lane::availabilities`], with the providers that cannot send this notification as unavailable.
    #[must_use]
    pub fn availabilities_for(&self, notification: &Notification) -> Vec<Availability> {
        let each = self.channel.providers.iter();
        each.map(|provider| match provider.serves(notification) {
            true => self.breakers.availability(provider).0,
            false => Availability::Unavailable,
        })
        .collect()
    }

    /// Like [`Lane::availabilities_for`], with the providers to avoid as unavailable if there is a spare.
    #[must_use]
    pub fn preferred_for(&self, notification: &Notification) -> Vec<Availability> {
        self.prefer(&self.availabilities_for(notification), Some(notification))
    }

    pub(super) fn prefer(
        &self,
        providers: &[Availability],
        notification: Option<&Notification>,
    ) -> Vec<Availability> {
        route::prefer(providers, |index| {
            self.breakers
                .penalty(&self.channel.providers[index], notification)
        })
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

    pub(super) fn has_responding_provider(&self) -> bool {
        (0..self.channel.providers.len()).any(|index| self.responds(index, None))
    }

    /// Whether a provider is healthy, or avoided but ready for trials.
    fn responds(&self, index: usize, notification: Option<&Notification>) -> bool {
        let provider = &self.channel.providers[index];
        self.breakers.availability(provider).0 == Availability::Available
            && self.breakers.penalty(provider, notification) <= TRIAL_PENALTY
    }

    /// Whether the provider with this index is available, and not avoided for this notification.
    pub(super) fn is_healthy(&self, index: usize, notification: &Notification) -> bool {
        self.breakers
            .is_healthy(&self.channel.providers[index], Some(notification))
    }

    /// The other providers that serve a row and have not refused it: the healthy first, in failover order from `own`.
    pub(super) fn spares(&self, row: &DueRow, own: usize) -> Vec<usize> {
        let providers = &self.channel.providers;
        let mut spares: Vec<usize> = (own + 1..providers.len()).chain(0..own).collect();
        spares.retain(|index| {
            providers[*index].serves(&row.notification)
                && !row.is_refused_by(&providers[*index].name)
        });
        spares.sort_by_cached_key(|index| !self.is_healthy(*index, &row.notification));
        spares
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

    /// The providers that a claimed row prefers to `own`, best first. It stays if none of them can render it.
    pub(super) async fn alternatives(&self, row: &DueRow, own: usize) -> Vec<usize> {
        let (providers, notification) = (&self.channel.providers, &row.notification);
        if row.claim.in_doubt {
            let (resend, is_healthy) = (row.claim.resend, self.is_healthy(own, notification));
            let moves = resend.starts_at_spare(is_healthy);
            // If its own provider fails too, an avoided one that passes its tests is the last resort.
            let is_stranded =
                !is_healthy && resend.starts_at_spare(self.responds(own, Some(notification)));
            let mut spares = self.spares(row, own);
            spares.retain(|spare| {
                (moves && self.is_healthy(*spare, notification))
                    || (is_stranded && self.responds(*spare, Some(notification)))
            });
            return spares;
        }
        if providers.len() == 1 || row.is_routed {
            return Vec::new();
        }
        let has_refused = |index: usize| row.is_refused_by(&providers[index].name);
        // An avoided provider is the last resort after a refusal.
        let mut usable = self.availabilities_for(notification);
        for index in (0..providers.len()).filter(|index| *index != own && has_refused(*index)) {
            usable[index] = Availability::Unavailable;
        }
        let preferred = self.prefer(&usable, Some(notification));
        let mut order: Vec<usize> = (own..providers.len()).chain(0..own).collect();
        order.retain(|index| preferred[*index] != Availability::Unavailable);
        let trial = self
            .due_trials(order.first().copied().unwrap_or(own))
            .find(|index| {
                usable[*index] != Availability::Unavailable
                    && !self
                        .breakers
                        .is_route_avoided(&providers[*index], notification)
            });
        if let Some(trial) = trial
            && self
                .breakers
                .take_trial(&providers[trial], self.trial_delay())
                .await
        {
            order.insert(0, trial);
        }
        order
            .into_iter()
            .take_while(|index| *index != own)
            .collect()
    }
}
