//! Follows a sample of this process's accepted requests, for [`nuncio_domain::health::route`].
//!
//! The sample is in memory, so it costs no write per message. A restart loses only verdicts that were still open, whose
//! receipts nuncio may have missed anyway.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::worker::lane::Lane;
use nuncio_config::Channel;
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_domain::health::route::sample::{MAX_NEW_REQUESTS, RouteSample};
use nuncio_domain::health::route::{DeliveryRoute, Detour};
use nuncio_domain::recipient::destination;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::Provider;
use nuncio_runtime::lock::Mutex;
use nuncio_runtime::periodic::schedule;

/// A provider and a destination.
type RouteKey = (Arc<str>, &'static str);

/// A channel's first accepted notifications on each route since the last pass, with their recipients.
#[derive(Default)]
pub(in crate::worker) struct NewAcceptances(Mutex<HashMap<RouteKey, Vec<(Uuid, String)>>>);

impl NewAcceptances {
    /// A channel with a category is left out: its campaigns queue at the provider, and are filtered more often.
    pub(in crate::worker) fn record(
        &self,
        channel: &Channel,
        provider: &Provider,
        id: Uuid,
        recipient: &str,
    ) {
        if channel.consent.category.is_some()
            || provider.adapter.capability().receipts == ReceiptSupport::None
        {
            return;
        }
        let route = (provider.name.clone(), destination::of_route(recipient));
        let mut routes = self.0.lock();
        let accepted = routes.entry(route).or_default();
        if accepted.len() < MAX_NEW_REQUESTS {
            accepted.push((id, recipient.to_owned()));
        }
    }
}

/// Polls the sampled requests, and shares what has become of them. Makes no statement while there are none.
pub struct RouteMonitor {
    ledger: Ledger,
    lanes: Vec<Arc<Lane>>,
    /// By route and lane, so that a busy channel does not displace the one whose resends show a better route.
    samples: BTreeMap<(RouteKey, usize), RouteSample>,
}

impl RouteMonitor {
    #[must_use]
    pub const fn new(ledger: Ledger, lanes: Vec<Arc<Lane>>) -> Self {
        Self {
            ledger,
            lanes,
            samples: BTreeMap::new(),
        }
    }

    /// Runs one pass, and returns the pause before the next.
    #[nuncio_runtime::boxed]
    pub async fn run_once(&mut self) -> Duration {
        if let Err(error) = self.pass().await {
            // Receipts cannot be recorded either, which is no fault of their routes.
            self.samples.clear();
            tracing::warn!(%error, "cannot measure how routes deliver");
        }
        schedule::ROUTES.period
    }

    async fn pass(&mut self) -> Result<(), LedgerError> {
        let new = Vec::from_iter(
            self.lanes
                .iter()
                .map(|lane| std::mem::take(&mut *lane.acceptances.0.lock())),
        );
        if self.samples.is_empty() && new.iter().all(HashMap::is_empty) {
            return Ok(());
        }
        let (now, key) = (self.ledger.now().await?, self.ledger.list_key().await?);
        for (lane, routes) in new.into_iter().enumerate() {
            for (route, accepted) in routes {
                let accepted = accepted.into_iter().map(|(id, recipient)| {
                    let hash = key.hash(&recipient);
                    (id, u16::from_be_bytes([hash[0], hash[1]]))
                });
                self.samples
                    .entry((route, lane))
                    .or_default()
                    .extend(accepted, now);
            }
        }
        self.observe(now).await
    }

    async fn observe(&mut self, now: DateTime<Utc>) -> Result<(), LedgerError> {
        let mut due = HashMap::<_, Vec<_>>::new();
        for (((provider, _), _), sample) in &self.samples {
            due.entry(provider.clone())
                .or_default()
                .extend(sample.due(now));
        }
        let mut progress = HashMap::new();
        for (provider, ids) in due {
            let requests = self.ledger.request_progress(&provider, &ids).await?;
            progress.insert(provider, requests);
        }
        let mut observed = BTreeMap::<_, Vec<_>>::new();
        self.samples.retain(|((provider, destination), _), sample| {
            let route = DeliveryRoute {
                provider: provider.to_string(),
                destination: (*destination).to_owned(),
            };
            observed
                .entry(route)
                .or_default()
                .extend(sample.observe(&progress[provider], now));
            !sample.is_empty()
        });
        observed.retain(|_, observations| !observations.is_empty());
        self.ledger
            .record_route_observations(observed, now, |route, detour| self.followers(route, detour))
            .await
    }

    /// The channels that take a detour, and until when. One with a category stays, since only its provider may know
    /// who has opted out.
    fn followers(&self, route: &DeliveryRoute, detour: &Detour) -> BTreeMap<String, DateTime<Utc>> {
        let followers = self.lanes.iter().filter_map(|lane| {
            let channel = &lane.channel;
            let has = |name: &str| channel.providers.iter().any(|it| *it.name == *name);
            let would_resend = if detour.was_late {
                channel.resends.undelivered_after.is_some()
            } else {
                channel.resends.undelivered
            };
            let follows =
                channel.consent.category.is_none() && has(&route.provider) && has(&detour.spare);
            follows.then(|| (channel.name.to_string(), detour.until(would_resend)))
        });
        followers.collect()
    }
}
