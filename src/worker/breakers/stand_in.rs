//! A spare that refuses messages for its account's limits, such as a trial or a country that is not enabled.

use std::time::Duration;

use super::Breakers;
use crate::domain::gate::Path;
use crate::domain::recipient::destination;
use crate::domain::send::attribution::Hint;
use crate::domain::send::choice::{Candidate, Candidates};
use crate::domain::send::outcome::{NotSent, Outcome, describe};
use crate::domain::send::route::CountryRoute;
use crate::ledger::LedgerError;
use crate::provider::{Message, Provider};
use crate::worker::gate::Gate;

impl Breakers {
    /// Records such a refusal. Returns the outcome to decide with: the refusal itself, unless the provider
    /// [stands in](Candidates::is_stand_in), so that another gets the message.
    pub(super) async fn record_account_limit(
        &self,
        gate: &Gate<'_>,
        provider: &Provider,
        refusal: Outcome,
    ) -> Outcome {
        if !is_stand_in(gate, provider, &[]) {
            return refusal;
        }
        let (text, line) = describe(&refusal);
        let unpinned = match self.record_for_spare(gate, provider).await {
            Ok(false) => return refusal,
            // Workers of 0.4.0 pin a resend for this refusal too, and so does a provider that was first in its channel.
            Ok(true) if matches!(gate.path, Path::Resend | Path::Replay) => {
                self.ledger.unpin_resends(gate.notification.id, &line).await
            }
            other => other.map(|_| false),
        };
        let is_unpinned = unpinned.unwrap_or_else(|error| {
            self.metrics.ledger_errors.inc();
            tracing::warn!(provider = %provider.name, %error, "cannot record a refusal; the message will be retried");
            false
        });
        Outcome::NotSent {
            cause: NotSent::AccountLimit,
            // This claim has read the pin already, so only the next can move.
            retry_after: is_unpinned.then_some(Duration::ZERO),
            text: text.to_owned(),
        }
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
        Ok(is_stand_in(gate, provider, &refused_by))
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
            || other
                .request(&Message::new(channel, notification, 1))
                .is_ok()
    };
    let earlier: Vec<_> = channel.providers[..index]
        .iter()
        .map(|other| Candidate {
            serves: other.serves(notification) && can_render(other),
            has_refused: refused_by.iter().any(|name| **name == *other.name),
            ..Candidate::HEALTHY
        })
        .collect();
    Candidates(&earlier).is_stand_in(index)
}
