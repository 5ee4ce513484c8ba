//! Reports a channel's state in readiness, gauges and the log.

use std::sync::atomic::Ordering;

use crate::http::probes::ConsumerState;
use crate::worker::lane::Lane;
use nuncio_telemetry::metrics;

/// Records whether the channel has no provider to send through.
pub(super) fn set_paused(lane: &Lane, state: &ConsumerState, yes: bool) {
    let by_operator = yes && lane.is_paused();
    let was_by_operator = state
        .paused_by_operator
        .swap(by_operator, Ordering::Relaxed);
    let was_paused = state.paused.swap(yes, Ordering::Relaxed);
    if yes || was_paused {
        // Updated on every poll, since a routine pause can turn into an outage.
        let mut providers = lane.channel.providers.iter();
        let is_stopped =
            yes && !by_operator && providers.any(|one| lane.breakers.needs_recovery(one));
        let label = metrics::channel(&lane.channel.name);
        let gauge = lane.metrics.channel_stopped.get_or_create_owned(&label);
        gauge.set(is_stopped.into());
    }
    let name = &lane.channel.name;
    // An early probe, which comes every few seconds, does not end the outage in the log.
    let was_logged = state.is_outage_logged.load(Ordering::Relaxed);
    let is_outage = if yes {
        !by_operator
    } else {
        was_logged && lane.stores_during_outage()
    };
    state.is_outage_logged.store(is_outage, Ordering::Relaxed);
    // `Breakers::poll` logs an operator's pause and its end.
    match (was_logged, is_outage) {
        (false, true) if lane.is_over_budget() => {
            tracing::info!(channel = %name, "channel paused: its budget is exhausted");
        }
        (false, true) => {
            tracing::warn!(channel = %name, "channel paused: all its providers are unavailable");
        }
        (true, false) if !by_operator => tracing::info!(channel = %name, "channel resumed"),
        _ => {}
    }
    if (was_paused, was_by_operator) == (yes, by_operator) {
        return;
    }
    let label = metrics::channel(name);
    let gauge = lane.metrics.channel_paused.get_or_create_owned(&label);
    gauge.set(i64::from(yes && !by_operator));
    if yes {
        set_attached(lane, state, true);
    }
}

/// Records whether the channel is served.
pub(super) fn set_attached(lane: &Lane, state: &ConsumerState, yes: bool) {
    state.attached.store(yes, Ordering::Relaxed);
    let label = metrics::channel(&lane.channel.name);
    let gauge = lane.metrics.consumer_attached.get_or_create_owned(&label);
    gauge.set(i64::from(yes));
}
