//! What the consumers do besides consuming, for a worker without a broker.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use tokio_util::sync::CancellationToken;

use super::consumer::POLL_INTERVAL;
use super::status::{set_attached, set_paused};
use crate::http::probes::ConsumerState;
use crate::worker::lane::{Lane, Route};
use nuncio_runtime::periodic::repeat;

/// Reports each channel's state and advances its [watermark](crate::worker::watermark), until `stop`.
#[nuncio_runtime::boxed]
pub async fn track_channels(
    channels: Vec<(Arc<Lane>, Arc<ConsumerState>)>,
    stop: CancellationToken,
) {
    for (lane, state) in &channels {
        set_attached(lane, state, true);
    }
    repeat(stop, Duration::ZERO, channels, |all| track(all).boxed()).await;
}

async fn track(channels: &[(Arc<Lane>, Arc<ConsumerState>)]) -> Duration {
    for (lane, state) in channels {
        set_paused(lane, state, matches!(lane.route(), Route::Unavailable(_)));
        // Without a queue, only an outbox can hold messages that the ledger does not have.
        if !lane.watermark.is_catching_up() {
            lane.watermark.advance(Instant::now());
        }
    }
    POLL_INTERVAL
}
