//! Waiting for the uplink, which the limiters of all providers share. [`Uplink`] decides.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use super::Limiter;
use nuncio_domain::limit::{MIN_UPLOAD_BYTES, Priority, Uplink};
use nuncio_domain::send::outcome::Outcome;
use nuncio_runtime::lock::Mutex;

pub(super) struct SharedUplink {
    state: Mutex<Uplink>,
    origin: Instant,
    /// Notified when a waiting upload may have been admitted.
    changed: Notify,
}

/// A large request's position in the queue for the uplink, and then its share of it. Returned on drop.
pub struct Upload {
    limiter: Arc<Limiter>,
    id: u64,
    /// The size of the request; an estimate until it starts.
    pub bytes: usize,
}

impl Default for SharedUplink {
    fn default() -> Self {
        Self {
            state: Mutex::default(),
            origin: Instant::now(),
            changed: Notify::new(),
        }
    }
}

impl SharedUplink {
    /// The clock is read under the lock, so that it never runs backwards.
    pub(super) fn lock(&self) -> (MutexGuard<'_, Uplink>, Duration) {
        let state = self.state.lock();
        (state, self.origin.elapsed())
    }
}

impl Limiter {
    /// Queues a request of this size for the uplink. `None` if it is too small to be paced. It takes the position of
    /// `reserved`, if that was for this provider and about this size.
    #[must_use]
    pub fn upload(
        self: &Arc<Self>,
        bytes: usize,
        priority: Priority,
        reserved: Option<Upload>,
    ) -> Option<Upload> {
        if bytes < MIN_UPLOAD_BYTES {
            return None;
        }
        let reserved =
            reserved.filter(|it| Arc::ptr_eq(&it.limiter, self) && bytes / 2 <= it.bytes);
        reserved.or_else(|| {
            let (mut uplink, now) = self.uplink.lock();
            Some(Upload {
                limiter: self.clone(),
                id: uplink.enqueue(self.uplink_index, bytes, priority, now),
                bytes,
            })
        })
    }
}

impl Upload {
    #[must_use]
    pub fn is_admitted(&self) -> bool {
        self.limiter.uplink.lock().0.is_admitted(self.id)
    }

    /// Waits until the request may start. Cancel safe.
    pub async fn admitted(&self) {
        loop {
            let changed = self.limiter.uplink.changed.notified();
            if self.is_admitted() {
                return;
            }
            changed.await;
        }
    }

    /// Reports that the request begins, and its size.
    pub fn start(&mut self, bytes: usize) {
        self.bytes = bytes;
        let (mut uplink, now) = self.limiter.uplink.lock();
        uplink.start(self.id, bytes, now);
    }

    /// Reports the outcome. If the request timed out, adds the remedy to it.
    pub fn finish(self, outcome: &mut Outcome) {
        let timed_out = self.release(matches!(outcome, Outcome::Accepted { .. }));
        if timed_out && let Outcome::NotSent { text, .. } | Outcome::Unknown { text, .. } = outcome
        {
            text.push_str(&format!(
                "; if the uplink is too slow for this request of {} kB, raise the provider's `request_timeout`",
                self.bytes / 1000
            ));
        }
    }

    fn release(&self, is_accepted: bool) -> bool {
        let (mut uplink, now) = self.limiter.uplink.lock();
        self.limiter.uplink.changed.notify_waiters();
        uplink.finish(self.id, is_accepted, now)
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.release(false);
    }
}
