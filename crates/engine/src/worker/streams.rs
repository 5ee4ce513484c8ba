//! Streams that have changed, so that their next notification may be ready to send.
//!
//! A missing message may still be in the queue, so before it skips one, nuncio reads everything that was published
//! before `gap_timeout` ran out. After a database outage, the timeout starts again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::Notify;

use nuncio_runtime::lock::Mutex;

/// The changed streams of a lane.
#[derive(Default)]
pub struct Streams {
    names: Mutex<BTreeSet<String>>,
    changed: Notify,
    /// When the ledger was last unreachable.
    failed_at: Mutex<Option<Instant>>,
}

impl Streams {
    pub fn schedule_check(&self, stream: &str) {
        let mut names = self.names.lock();
        names.insert(stream.to_owned());
        self.changed.notify_one();
    }

    /// Schedules a check of the streams that are due.
    pub(super) fn wake(&self) {
        self.changed.notify_one();
    }

    /// Records that the ledger is unreachable. Time before now does not count towards `gap_timeout`.
    pub(super) fn record_outage(&self) {
        *self.failed_at.lock() = Some(Instant::now());
    }

    pub(super) fn last_outage(&self) -> Option<Instant> {
        *self.failed_at.lock()
    }

    /// Waits until a check is scheduled, and takes all changed streams.
    pub(super) async fn next(&self) -> Vec<String> {
        self.changed.notified().await;
        let mut names = self.names.lock();
        std::mem::take(&mut *names).into_iter().collect()
    }
}

/// Held while a notification is being sent. Dropped when its outcome is written, which schedules a check of its stream.
pub struct StreamGuard {
    streams: Arc<Streams>,
    stream: String,
}

impl StreamGuard {
    pub(super) fn new(streams: &Arc<Streams>, stream: &str) -> Self {
        Self {
            streams: streams.clone(),
            stream: stream.to_owned(),
        }
    }
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.streams.schedule_check(&self.stream);
    }
}
