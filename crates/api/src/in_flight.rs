//! Serializes concurrent requests for the same notification.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use nuncio_runtime::lock::Mutex;

/// How long a duplicate request waits for the first.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(2);

type Locks = HashMap<Uuid, watch::Receiver<()>>;

/// The notifications being written, each with a channel that closes on release.
#[derive(Default)]
pub(super) struct InFlightKeys(Mutex<Locks>);

/// Releases its notifications on drop.
pub(super) struct InFlightGuard {
    keys: Arc<InFlightKeys>,
    ids: Vec<Uuid>,
    _release: watch::Sender<()>,
}

impl InFlightKeys {
    /// Waits until none of `ids` is in flight, then locks them all. Returns `None` after `max_wait`.
    pub(super) async fn lock(
        self: &Arc<Self>,
        ids: Vec<Uuid>,
        max_wait: Duration,
    ) -> Option<InFlightGuard> {
        let deadline = Instant::now() + max_wait;
        loop {
            let mut other = {
                let mut locks = self.0.lock();
                let Some(other) = ids.iter().find_map(|id| locks.get(id)).cloned() else {
                    let (release, released) = watch::channel(());
                    locks.extend(ids.iter().map(|id| (*id, released.clone())));
                    return Some(InFlightGuard {
                        keys: self.clone(),
                        ids,
                        _release: release,
                    });
                };
                other
            };
            // Completes when the guard drops the sender.
            timeout_at(deadline, other.changed()).await.ok()?.ok();
        }
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        let mut locks = self.keys.0.lock();
        for id in &self.ids {
            locks.remove(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_duplicate_waits_for_the_first_request_or_times_out() {
        let keys = Arc::new(InFlightKeys::default());
        let ids = [Uuid::from_u128(1), Uuid::from_u128(2)];
        let first = keys.lock(ids.to_vec(), MAX_WAIT).await;
        assert!(first.is_some());
        let other = keys.lock(vec![Uuid::from_u128(3)], Duration::ZERO);
        assert!(other.await.is_some());
        let repeat = |max_wait| keys.lock(vec![ids[1]], max_wait);
        assert!(repeat(Duration::ZERO).await.is_none());
        let (again, ()) = tokio::join!(repeat(MAX_WAIT), async { drop(first) });
        assert!(again.is_some());
        drop(again);
        assert!(keys.0.lock().is_empty());
    }
}
