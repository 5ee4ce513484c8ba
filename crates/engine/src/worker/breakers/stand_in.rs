//! A spare that refuses messages for its account's limits, such as a trial or a country that is not enabled.

use super::Breakers;
use crate::worker::gate::Gate;
use nuncio_domain::recipient::destination;
use nuncio_domain::send::attribution::Hint;
use nuncio_domain::send::choice::{Candidates, ProviderCandidate};
use nuncio_domain::send::route::CountryRoute;
use nuncio_ledger::LedgerError;
use nuncio_provider::Provider;

impl Breakers {
    /// Records such a refusal. Returns whether the provider [stands in](Candidates::is_stand_in), so that another gets
    /// the message.
    pub(super) async fn record_account_limit(&self, gate: &Gate<'_>, provider: &Provider) -> bool {
        if !is_stand_in(gate, provider, &[]) {
            return false;
        }
        self.record_for_spare(gate, provider).await.unwrap_or_else(|error| {
            self.metrics.ledger_errors.inc();
            tracing::warn!(provider = %provider.name, %error, "cannot record a refusal; the message will be retried");
            true
        })
    }

    /// After a run, only this channel's route is avoided: the provider may reach other countries, and may be another
    /// channel's first.
    async fn record_for_spare(
        &self,
        gate: &Gate<'_>,
        provider: &Provider,
    ) -> Result<bool, LedgerError> {
        let notification = gate.notification;
        let (_, refused_by) = self
            .ledger
            .record_refusal(
                notification.id,
                &provider.name,
                "account limit",
                Hint::Route,
            )
            .await?;
        let route = CountryRoute {
            channel: notification.channel.to_string(),
            provider: provider.name.to_string(),
            country: destination::of_route(&notification.to).to_owned(),
        };
        self.ledger
            .record_route_failure(&route, &notification.to)
            .await?;
        Ok(!gate.is_bound_resend && is_stand_in(gate, provider, &refused_by))
    }
}

fn is_stand_in(gate: &Gate<'_>, provider: &Provider, refused_by: &[String]) -> bool {
    let (channel, notification) = (gate.channel, gate.notification);
    let Some(index) = channel
        .providers
        .iter()
        .position(|it| it.name == provider.name)
    else {
        return false;
    };
    // Attachments are no longer in memory.
    let can_render = |other: &Provider| {
        !notification.content.attachments.is_empty()
            || other.request(&channel.message(notification, 1)).is_ok()
    };
    let earlier: Vec<_> = channel.providers[..index]
        .iter()
        .map(|other| ProviderCandidate {
            serves: other.serves(notification) && can_render(other),
            has_refused: refused_by.iter().any(|name| **name == *other.name),
            ..ProviderCandidate::HEALTHY
        })
        .collect();
    Candidates(&earlier).is_stand_in(index)
}
