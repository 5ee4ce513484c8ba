//! Settles a backlog by listing the provider's log, where that takes fewer requests than a lookup per row.
//!
//! A listing proves presence only. It changes no row that it does not find, so each of those still gets its own
//! lookups. The ledger records which rows a listing was claimed for, so that no process lists for them again, whatever
//! its result.

use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use tokio::task::JoinSet;

use super::listing_cost::ListingOption;
use super::queue::CheckQueue;
use super::reconcile::{LISTING_MARGIN, ReconcileError};
use super::{Resolver, ResolverReport, joined};
use nuncio_domain::evidence::reconciliation::LimitationReason;
use nuncio_ledger::LedgerError;
use nuncio_provider::Provider;
use nuncio_runtime::lock::Mutex;

/// How long the lookups of all processes wait for a listing, which would make most of them unnecessary. After that
/// they run beside it, so that a long listing does not delay new doubt.
const MAX_HOLD: Duration = Duration::from_secs(30);

/// How often a waiting queue checks whether the listing has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A queue's listing in progress, if any. Dropping it cancels the listing.
pub(super) type Listings = JoinSet<Result<(), LedgerError>>;

impl CheckQueue {
    /// Starts a listing if one is worthwhile, and waits for the current one, whichever process makes it. Returns
    /// whether there was one, so that the backlog has changed.
    pub(super) async fn await_listing(
        &self,
        provider: &Provider,
        listings: &mut Listings,
    ) -> Result<bool, LedgerError> {
        let (ledger, name) = (&self.resolver.ledger, &*self.provider);
        while let Some(ended) = listings.try_join_next() {
            joined(ended)?;
        }
        let last = ledger.last_listing(name).await?;
        if !last.holds_lookups {
            if !listings.is_empty() {
                return Ok(false);
            }
            let now = ledger.now().await?;
            let chosen = self.choose_listings(provider, last.due_by, now).await?;
            if chosen.is_empty() {
                return Ok(false);
            }
            if ledger
                .claim_listing(name, last.due_by, now, MAX_HOLD)
                .await?
            {
                listings.spawn(list(
                    self.resolver.clone(),
                    provider.clone(),
                    chosen,
                    now,
                    self.report.clone(),
                ));
            }
        }
        // Only this listing is awaited, so that a series of them cannot hold lookups forever.
        let awaited = ledger.last_listing(name).await?.due_by;
        while !self.stop.is_cancelled() {
            tokio::time::sleep(POLL_INTERVAL).await;
            let current = ledger.last_listing(name).await?;
            if !current.holds_lookups || current.due_by != awaited {
                break;
            }
        }
        Ok(true)
    }

    async fn choose_listings(
        &self,
        provider: &Provider,
        listed: Option<DateTime<Utc>>,
        now: DateTime<Utc>,
    ) -> Result<Vec<ListingOption>, LedgerError> {
        let Some(log) = provider
            .adapter
            .listing()
            .map(|listing| listing.properties())
        else {
            return Ok(Vec::new());
        };
        // A match by recipient and time must not replace a lookup by send key.
        if !log.has_reference && provider.adapter.capability().look_up.proves_absence() {
            return Ok(Vec::new());
        }
        let ledger = &self.resolver.ledger;
        let mut selection = self.selection();
        selection.retention = Some(log.retention);
        let groups = ledger.unlisted_backlog(&selection, listed, now).await?;
        let mut chosen = Vec::new();
        for option in ListingOption::all(&groups, &log, LISTING_MARGIN, now) {
            let traffic =
                ledger.count_traffic(&self.provider, &option.returned, option.max_traffic());
            if option.is_cheaper(traffic.await?) {
                chosen.push(option);
            }
        }
        Ok(chosen)
    }
}

async fn list(
    resolver: Arc<Resolver>,
    provider: Provider,
    chosen: Vec<ListingOption>,
    due_by: DateTime<Utc>,
    report: Arc<Mutex<ResolverReport>>,
) -> Result<(), LedgerError> {
    let name = &*provider.name;
    for option in chosen {
        let (rows, max_pages) = (
            option.rows,
            u32::try_from(option.max_requests()).unwrap_or(u32::MAX),
        );
        match resolver
            .reconciler
            .settle_present(&provider, option.period, max_pages)
            .await
        {
            Ok(Some(result)) => {
                let mut limitations = result.not_compared.iter();
                if let Some(failure) =
                    limitations.find(|it| it.reason == LimitationReason::ListingFailed)
                {
                    tracing::warn!(
                        provider = name,
                        error = failure.detail,
                        "cannot list the log; looking rows up instead"
                    );
                }
                let settled = result.counts.settled;
                report.lock().settled_by_listing += settled;
                tracing::info!(
                    provider = name,
                    rows,
                    settled,
                    "listed the log for notifications in doubt"
                );
            }
            Ok(None) => {}
            Err(ReconcileError::Ledger(error)) => return Err(error),
            Err(error) => {
                tracing::warn!(provider = name, %error, "cannot list the log; looking rows up instead")
            }
        }
    }
    resolver.ledger.release_lookups(name, due_by).await
}
