//! Lists, retries and drops failed events, and expires those of destinations that are no longer configured.

use std::time::Duration;

use serde::Serialize;

use super::{OpsError, names};
use nuncio_config::ConfiguredNames;
use nuncio_domain::event::Destination;
use nuncio_ledger::event::failed::{FailedEvent, FailedEventFilter};
use nuncio_ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio_ledger::{Ledger, LedgerError};

/// The most events that one plan holds, about 15 MB.
pub const MAX_PLANNED: u32 = 50_000;

/// Events per statement.
const BATCH: usize = 500;

/// The audit entry names the events if there are no more than this.
const MAX_AUDITED_IDS: usize = 5;

/// What to do with failed events.
#[derive(Clone, Copy, Debug)]
pub enum EventAction<'a> {
    Retry,
    Drop { reason: &'a str },
}

/// The failed events that match a filter.
pub struct EventPlan {
    pub events: Vec<FailedEvent>,
    /// More events match than the limit allowed.
    pub has_more: bool,
    /// Requested ids that matched no failed event.
    pub unknown: Vec<String>,
}

/// The pending events of one destination.
#[derive(Serialize)]
pub struct DestinationBacklog {
    pub destination: String,
    pub waiting: i64,
    pub oldest_seconds: u64,
}

/// The backlog of each destination that has one.
#[nuncio_runtime::boxed]
pub async fn backlog(
    ledger: &Ledger,
    only: Option<Destination>,
) -> Result<Vec<DestinationBacklog>, LedgerError> {
    let mut all = ledger.event_backlog().await?;
    all.retain(|one| only.is_none_or(|only| only == one.destination));
    all.sort_by_key(|one| one.destination);
    let all = all.into_iter().map(|one| DestinationBacklog {
        destination: one.destination.to_string(),
        waiting: one.events,
        oldest_seconds: one.oldest.as_secs(),
    });
    Ok(all.collect())
}

/// Selects up to `limit` failed events, oldest first. An unknown channel or type is an error.
#[nuncio_runtime::boxed]
pub async fn plan(
    ledger: &Ledger,
    configured: &ConfiguredNames,
    filter: &FailedEventFilter,
    limit: u32,
) -> Result<EventPlan, OpsError> {
    let mut events = ledger.failed_events(filter, limit + 1).await?;
    if events.is_empty() {
        if let Some(destination) = filter.destination.filter(|one| one.is_named()) {
            let mut known = ledger.enabled_destinations().await?;
            known.extend(&configured.events);
            let known: Vec<String> = known.iter().map(Destination::to_string).collect();
            names::require_known("destination", Some(destination.as_str()), &known)?;
        }
        names::require_event_type(filter.kind.as_deref())?;
        names::require_exist(ledger, configured, filter.channel.as_deref(), None).await?;
    }
    let mut unknown = filter.ids.clone();
    unknown.retain(|id| events.iter().all(|event| event.id != *id));
    let has_more = events.len() > limit as usize;
    events.truncate(limit as usize);
    Ok(EventPlan {
        events,
        has_more,
        unknown,
    })
}

/// Applies an action, and returns how many events were still pending. Each batch commits with its audit entry, so it is
/// safe to interrupt.
pub async fn apply(
    ledger: &Ledger,
    plan: &EventPlan,
    action: EventAction<'_>,
    by: &str,
    progress: impl Fn(u64, u64),
) -> Result<u64, LedgerError> {
    let (mut audit, drop) = match action {
        EventAction::Retry => (BulkAction::new(BulkKind::EventRetry, by, ""), false),
        EventAction::Drop { reason } => (BulkAction::new(BulkKind::EventDrop, by, reason), true),
    };
    if plan.events.len() <= MAX_AUDITED_IDS {
        let ids: Vec<&str> = plan.events.iter().map(|event| &*event.id).collect();
        audit = audit.on_items(&ids);
    }
    let mut changed = 0;
    for batch in plan.events.chunks(BATCH) {
        changed += ledger.resolve_failed_events(batch, drop, &audit).await?;
        progress(changed, plan.events.len() as u64);
    }
    Ok(changed)
}

/// Deletes events older than `age` whose destination is not `configured` and has no sender. They would otherwise keep
/// their notifications from being pruned.
#[nuncio_runtime::boxed]
pub async fn expire_unconfigured(
    ledger: &Ledger,
    configured: &[Destination],
    age: Duration,
) -> Result<(), LedgerError> {
    for backlog in ledger.event_backlog().await? {
        let destination = backlog.destination;
        if configured.contains(&destination) {
            continue;
        }
        let mut events = 0;
        while let deleted @ 1.. = ledger.expire_events(destination, age).await? {
            events += deleted;
        }
        if events > 0 {
            tracing::warn!(
                %destination, events,
                "deleted old events for a destination that is not configured; `nuncio migrate --drop-unused-events` stops recording them"
            );
        }
    }
    Ok(())
}
