//! Reports a channel's state in readiness, gauges and the log.

use std::sync::atomic::Ordering;

use crate::http::probes::ConsumerState;
use crate::telemetry::metrics;
use crate::worker::lane::Lane;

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
    if (was_paused, was_by_operator) == (yes, by_operator) {
        return;
    }
    let name = &lane.channel.name;
    let label = metrics::channel(name);
    let gauge = lane.metrics.channel_paused.get_or_create_owned(&label);
    gauge.set(i64::from(yes && !by_operator));
    // `Breakers::poll` logs an operator's pause and its end.
    if !yes {
        if !was_by_operator {
            tracing::info!(channel = %name, "channel resumed");
        }
        return;
    }
    set_attached(lane, state, true);
    if lane.is_over_budget() {
        tracing::info!(channel = %name, "channel paused: its budget is exhausted");
    } else if !by_operator {
        tracing::warn!(channel = %name, "channel paused: all its providers are unavailable");
    }
}

/// Records whether the channel is served.
pub(super) fn set_attached(lane: &Lane, state: &ConsumerState, yes: bool) {
    state.attached.store(yes, Ordering::Relaxed);
    let label = metrics::channel(&lane.channel.name);
    let gauge = lane.metrics.consumer_attached.get_or_create_owned(&label);
    gauge.set(i64::from(yes));
}
