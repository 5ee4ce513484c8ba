//! Applies [`nuncio_domain::send::avoidance`]: shares this process's outcomes, tests avoided providers, and hands out
//! trials. A healthy provider costs no statement.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{Breakers, POLL_INTERVAL, PROBE_MARGIN};
use nuncio_config::Config;
use nuncio_domain::message::notification::Notification;
use nuncio_domain::recipient::destination;
use nuncio_domain::send::avoidance::{
    ProviderEvent, ProviderRecord, ROUTE_PENALTY, RequestTally, TRIAL_PENALTY, is_risky_probe,
};
use nuncio_domain::send::breaker::Availability;
use nuncio_domain::send::outcome::Outcome;
use nuncio_ledger::availability::routes::{AvoidedRoute, FailingProvider};
use nuncio_provider::Provider;
use nuncio_provider::client::Client;
use nuncio_provider::credentials::ApiResponse;
use nuncio_runtime::lock::Mutex;

/// What this process knows of the providers and routes to avoid.
#[derive(Default)]
pub(super) struct AvoidanceCache {
    routes: Mutex<Vec<AvoidedRoute>>,
    /// Each with the moment at which it was read.
    records: Mutex<HashMap<String, (FailingProvider, Instant)>>,
    /// Only of the providers that are [watched](Breakers::watch).
    tallies: Mutex<HashMap<Arc<str>, RequestTally>>,
    /// Shares the tallies at once, before the first probe of a tripped breaker is due.
    tripped: Notify,
}

impl AvoidanceCache {
    pub(super) fn replace(&self, routes: Vec<AvoidedRoute>, providers: Vec<FailingProvider>) {
        let mut known = self.routes.lock();
        let is_new = |new: &&AvoidedRoute| known.iter().all(|old| old.route != new.route);
        for AvoidedRoute { route, .. } in routes.iter().filter(is_new) {
            tracing::warn!(
                provider = %route.provider, channel = %route.channel, country = %route.country,
                "receipts or refusals show that this route fails or is late: the channel prefers its other providers, if it has any"
            );
        }
        *known = routes;
        // A record that was written during the poll is missing from its result.
        self.records.lock().retain(|name, (_, read_at)| {
            read_at.elapsed() < POLL_INTERVAL || providers.iter().any(|it| it.provider == *name)
        });
        providers.into_iter().for_each(|it| self.store(it));
    }

    fn store(&self, current: FailingProvider) {
        let (provider, is_avoided) = (current.provider.clone(), current.record.avoidance.is_some());
        let before = self
            .records
            .lock()
            .insert(provider.clone(), (current, Instant::now()));
        let was_avoided = before.is_some_and(|(it, _)| it.record.avoidance.is_some());
        if is_avoided && !was_avoided {
            tracing::warn!(%provider, "provider is avoided, because its requests end in doubt: channels prefer a healthy spare, if they have one");
        } else if was_avoided && !is_avoided {
            tracing::info!(%provider, "provider is no longer avoided");
        }
    }

    /// A provider's record, and the database's clock if there is a record.
    pub(super) fn record(&self, provider: &Provider) -> (ProviderRecord, DateTime<Utc>) {
        let records = self.records.lock();
        let known = records.get(&*provider.name);
        known
            .map(|(it, read_at)| (it.record, it.now + read_at.elapsed()))
            .unwrap_or_default()
    }

    pub(super) fn count(&self, provider: &Provider, outcome: &Outcome, has_tripped: bool) {
        if let Some(tally) = self.tallies.lock().get_mut(&provider.name) {
            tally.count(outcome, has_tripped);
            if has_tripped {
                self.tripped.notify_waiters();
            }
        }
    }
}

impl Breakers {
    /// How strongly a provider, or its route for this notification, is avoided: see [`nuncio_domain::send::route::prefer`].
    #[must_use]
    pub fn penalty(&self, provider: &Provider, notification: Option<&Notification>) -> u32 {
        let of_route = notification.map_or(0, |it| self.route_penalty(provider, it));
        let (record, now) = self.avoidance.record(provider);
        record.penalty(now).max(of_route)
    }

    /// Whether a provider is available and not avoided.
    #[must_use]
    pub fn is_healthy(&self, provider: &Provider, notification: Option<&Notification>) -> bool {
        self.availability(provider).0 == Availability::Available
            && self.penalty(provider, notification) == 0
    }

    /// Whether receipts show that the provider does not deliver the notification's channel to its country or domain.
    #[must_use]
    pub fn is_route_avoided(&self, provider: &Provider, notification: &Notification) -> bool {
        self.route_penalty(provider, notification) > 0
    }

    /// Whether that route is avoided for more than lateness, so that no resend in doubt moves to it.
    #[must_use]
    pub fn is_route_failing(&self, provider: &Provider, notification: &Notification) -> bool {
        self.route_penalty(provider, notification) == ROUTE_PENALTY
    }

    fn route_penalty(&self, provider: &Provider, notification: &Notification) -> u32 {
        let routes = self.avoidance.routes.lock();
        let avoided = routes.iter().find(|AvoidedRoute { route, .. }| {
            *route.provider == *provider.name
                && *route.channel == *notification.channel
                && destination::of_route(&notification.to) == route.country
        });
        match avoided {
            None => 0,
            // A late message is better than one that a failing provider does not send.
            Some(route) if route.is_only_late => TRIAL_PENALTY,
            Some(_) => ROUTE_PENALTY,
        }
    }

    /// Whether a channel with this trial delay may try an avoided provider with one message.
    #[must_use]
    pub fn is_trial_due(&self, provider: &Provider, delay: Duration) -> bool {
        let (record, now) = self.avoidance.record(provider);
        record
            .avoidance
            .is_some_and(|it| it.is_trial_due(delay, now))
            && self.availability(provider).0 != Availability::Unavailable
    }

    /// Takes that trial. Of all workers, one gets `true`.
    pub async fn take_trial(&self, provider: &Provider, delay: Duration) -> bool {
        let lease = provider.request_timeout + PROBE_MARGIN;
        self.share(provider, ProviderEvent::TrialStarted { delay, lease })
            .await
    }

    /// Counts the requests to a provider that [needs it](needs_watch). The task that it returns shares them, and tests
    /// the provider while it is avoided.
    pub fn watch(
        self: Arc<Self>,
        provider: Provider,
        client: Client,
        stop: CancellationToken,
    ) -> impl Future<Output = ()> {
        self.avoidance
            .tallies
            .lock()
            .insert(provider.name.clone(), RequestTally::default());
        async move {
            tokio::select! {
                () = self.keep_sharing(&provider) => {}
                () = self.keep_testing(&provider, &client) => {}
                () = stop.cancelled() => {}
            }
        }
    }

    async fn keep_sharing(&self, provider: &Provider) {
        loop {
            let since = Instant::now();
            let _ = timeout(POLL_INTERVAL, self.avoidance.tripped.notified()).await;
            let report = |tally: &mut RequestTally| tally.report(since.elapsed());
            let event = self
                .avoidance
                .tallies
                .lock()
                .get_mut(&provider.name)
                .and_then(report);
            if let Some(event) = event {
                self.share(provider, event).await;
            }
        }
    }

    async fn keep_testing(&self, provider: &Provider, client: &Client) {
        let start = ProviderEvent::TestStarted(provider.test_timeout() + PROBE_MARGIN);
        loop {
            sleep(POLL_INTERVAL).await;
            if self.share(provider, start).await {
                let result = if Box::pin(responds(provider, client)).await {
                    ProviderEvent::TestPassed
                } else {
                    ProviderEvent::TestFailed
                };
                self.share(provider, result).await;
            }
        }
    }

    /// Returns whether the event changed the ledger's record. One that cannot be written is dropped: others will follow.
    pub(super) async fn share(&self, provider: &Provider, event: ProviderEvent) -> bool {
        let (known, now) = self.avoidance.record(provider);
        if known.after(event, now) == known || self.ledger.is_unavailable() {
            return false;
        }
        match Box::pin(self.ledger.record_provider_event(&provider.name, event)).await {
            Ok((before, current)) => {
                let has_changed = before != current.record;
                self.avoidance.store(current);
                has_changed
            }
            Err(error) => {
                self.metrics.ledger_errors.inc();
                tracing::warn!(provider = %provider.name, %error, "cannot record the provider's health in the ledger");
                false
            }
        }
    }
}

/// Whether a provider's failures can change anything: it has a spare, or its test can save at-most-once a probe.
#[must_use]
pub fn needs_watch(config: &Config, provider: &Provider) -> bool {
    let has_risky_probes = config.channels.iter().any(|channel| {
        is_risky_probe(channel.policy, channel.expires_after.is_some())
            && channel.providers.iter().any(|it| it.name == provider.name)
    });
    config.names.has_spare(&provider.name) || (provider.has_api_test() && has_risky_probes)
}

/// Makes a request that sends nothing. A provider that has none passes.
async fn responds(provider: &Provider, client: &Client) -> bool {
    matches!(
        provider.test_api(client).await,
        ApiResponse::Up | ApiResponse::Unauthorized
    )
}
