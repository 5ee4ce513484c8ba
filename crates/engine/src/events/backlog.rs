//! Reports the event backlog in metrics and, if it is old, in the log.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{EventDispatcher, label};
use nuncio_domain::duration::format_duration;
use nuncio_domain::event::Destination;
use nuncio_ledger::event::EventBacklog;
use nuncio_runtime::periodic::{repeat, schedule};
use nuncio_telemetry::log_throttle::LogThrottle;

/// The interval grows so that counting takes at most 1/`COUNT_SHARE` of the time.
const COUNT_INTERVAL: Duration = schedule::GAUGES.period;
const COUNT_SHARE: u32 = 20;

const WARN_AFTER: Duration = Duration::from_mins(1);

/// Counts until `stop`. Returns at once if events are neither configured nor recorded.
pub(super) async fn watch(events: &EventDispatcher, stop: &CancellationToken) {
    if events.destinations().is_empty() {
        let enabled = events.ledger.enabled_destinations().await;
        if enabled.is_ok_and(|enabled| enabled.is_empty()) {
            return;
        }
    }
    let (stop, state) = (stop.clone(), (events, LogThrottle::default()));
    let counting = repeat(stop, Duration::ZERO, state, |(events, warning)| {
        count(events, warning).boxed()
    });
    counting.await;
}

async fn count(events: &EventDispatcher, warning: &LogThrottle<300>) -> Duration {
    let began = Instant::now();
    match events
        .ledger
        .for_task(&schedule::GAUGES)
        .event_backlog()
        .await
    {
        Ok(waiting) => {
            update_gauges(events, &waiting);
            let late = || waiting.iter().filter(|one| one.oldest > WARN_AFTER);
            if late().next().is_some() && warning.is_due() {
                late().for_each(|one| warn(one, &events.destinations()));
            }
        }
        Err(error) => {
            events.metrics.events.waiting.clear();
            events.metrics.events.oldest.clear();
            tracing::warn!(%error, "cannot count pending events");
        }
    }
    COUNT_INTERVAL.max(began.elapsed() * COUNT_SHARE)
}

fn update_gauges(events: &EventDispatcher, waiting: &[EventBacklog]) {
    let metrics = &events.metrics.events;
    let of = |destination| waiting.iter().find(|one| one.destination == destination);
    let mut each = BTreeSet::from([Destination::Exchange, Destination::Webhook]);
    each.extend(events.destinations());
    each.extend(waiting.iter().map(|one| one.destination));
    let each = each.iter().copied();
    metrics.waiting.replace(each.clone().map(|destination| {
        let events = of(destination).map_or(0, |of| of.events);
        (label(destination), events)
    }));
    metrics.oldest.replace(each.map(|destination| {
        let oldest = of(destination).map_or(0.0, |of| of.oldest.as_secs_f64());
        (label(destination), oldest)
    }));
}

fn warn(one: &EventBacklog, wanted: &[Destination]) {
    let (destination, events) = (one.destination, one.events);
    let oldest = format_duration(Duration::from_secs(one.oldest.as_secs()));
    if wanted.contains(&destination) {
        tracing::warn!(%destination, events, oldest, "events are delayed");
    } else {
        tracing::warn!(
            %destination, events, oldest,
            "events are pending for a destination that is not configured here; if no other process sends them, run `nuncio migrate --drop-unused-events`"
        );
    }
}
