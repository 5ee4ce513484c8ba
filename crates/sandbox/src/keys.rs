//! Idempotency keys within their window.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::message::Hash;
use super::response::SendResponse;
use super::store::RecordKey;
use nuncio_runtime::lock::Mutex;

const SHARDS: usize = 64;
/// A shard is swept for expired keys when it has doubled since the last sweep, at least to this.
const MIN_SWEEP_SIZE: usize = 1024;

/// The keys of one sandbox.
#[derive(Debug)]
pub(super) struct Keys {
    shards: Vec<Mutex<KeyShard>>,
    next: AtomicU64,
}

#[derive(Debug, Default)]
struct KeyShard {
    known: HashMap<RecordKey, KeyRecord>,
    sweep_at: usize,
}

#[derive(Debug)]
struct KeyRecord {
    claim: u64,
    body_hash: Hash,
    first_us: u64,
    /// None while the first request is being processed.
    response: Option<SendResponse>,
}

/// The result of claiming a key.
pub(super) enum KeyClaim {
    /// The first request with this key.
    Fresh(KeyGuard),
    /// The first request was answered like this.
    Replay(SendResponse),
    Mismatch,
    InProgress,
}

impl Keys {
    pub(super) fn new() -> Self {
        let shards = (0..SHARDS).map(|_| Mutex::default()).collect();
        Keys {
            shards,
            next: AtomicU64::new(1),
        }
    }

    /// Claims a key, or returns the state of the request that holds it. `window_us` runs from the first request; a
    /// request in progress keeps its key beyond it.
    pub(super) fn claim(
        self: &Arc<Self>,
        key: &RecordKey,
        body_hash: Hash,
        now_us: u64,
        window_us: u64,
    ) -> KeyClaim {
        let mut shard = self.shard(key).lock();
        shard.sweep(now_us, window_us);
        let claim = self.next.fetch_add(1, Ordering::Relaxed);
        let fresh = KeyRecord {
            claim,
            body_hash,
            first_us: now_us,
            response: None,
        };
        match shard.known.entry(key.clone()) {
            Entry::Vacant(vacant) => {
                vacant.insert(fresh);
            }
            Entry::Occupied(mut taken) => match taken.get() {
                known if known.expired(now_us, window_us) => {
                    taken.insert(fresh);
                }
                known if known.body_hash != body_hash => return KeyClaim::Mismatch,
                known => {
                    return known
                        .response
                        .map_or(KeyClaim::InProgress, KeyClaim::Replay);
                }
            },
        }
        drop(shard);
        KeyClaim::Fresh(KeyGuard {
            keys: self.clone(),
            key: key.clone(),
            claim,
            response: None,
        })
    }

    pub(super) fn clear(&self) {
        self.shards
            .iter()
            .for_each(|shard| shard.lock().known.clear());
    }

    fn settle(&self, key: &RecordKey, claim: u64, response: Option<SendResponse>) {
        let mut shard = self.shard(key).lock();
        let Some(known) = shard.known.get_mut(key) else {
            return;
        };
        if known.claim != claim {
            return;
        }
        match response {
            Some(response) => known.response = Some(response),
            None => {
                shard.known.remove(key);
            }
        }
    }

    fn shard(&self, key: &RecordKey) -> &Mutex<KeyShard> {
        &self.shards[key.shard(SHARDS)]
    }
}

impl KeyRecord {
    fn expired(&self, now_us: u64, window_us: u64) -> bool {
        self.response.is_some() && self.first_us.saturating_add(window_us) <= now_us
    }
}

impl KeyShard {
    fn sweep(&mut self, now_us: u64, window_us: u64) {
        if self.known.len() >= self.sweep_at.max(MIN_SWEEP_SIZE) {
            self.known
                .retain(|_, known| !known.expired(now_us, window_us));
            self.sweep_at = self.known.len() * 2;
        }
    }
}

/// Keeps a key in progress, even if the client disconnects. On drop the key remembers the response, or is forgotten if
/// there was none.
pub(super) struct KeyGuard {
    keys: Arc<Keys>,
    key: RecordKey,
    claim: u64,
    response: Option<SendResponse>,
}

impl KeyGuard {
    /// What the key will remember.
    pub(super) fn remember(&mut self, response: SendResponse) {
        self.response = Some(response);
    }
}

impl Drop for KeyGuard {
    fn drop(&mut self) {
        self.keys.settle(&self.key, self.claim, self.response);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_does_not_prolong_the_window() {
        let keys = Arc::new(Keys::new());
        let claim = |now_us| keys.claim(&RecordKey::new("k"), Hash::default(), now_us, 100);
        let KeyClaim::Fresh(mut ticket) = claim(1) else {
            panic!("nobody has had this key");
        };
        ticket.remember(SendResponse::Accepted(1));
        drop(ticket);
        assert!(matches!(claim(100), KeyClaim::Replay(_)));
        assert!(matches!(claim(101), KeyClaim::Fresh(_)));
    }
}
