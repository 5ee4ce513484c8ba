//! Received requests and physical sends, per reference.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use tokio::sync::Notify;
use uuid::Uuid;

use super::delivery::DeliveryFault;
use super::fault::Fault;
use super::message::{Hash, SendBody};
use super::plan::hash;
use nuncio_runtime::lock::Mutex;

/// Everything known of one reference.
#[derive(Debug, Default)]
pub(super) struct ReferenceRecord {
    /// In order of arrival.
    pub(super) requests: Vec<ReceivedRequest>,
    /// In order of acceptance.
    pub(super) sends: Vec<PhysicalSend>,
    /// The refused requests that the log shows: what each would have sent, and its error code.
    refusals: Vec<(PhysicalSend, &'static str)>,
}

impl ReferenceRecord {
    /// Its entries in the log, each with an error code if it was refused.
    pub(super) fn logged(&self) -> impl Iterator<Item = (&PhysicalSend, Option<&'static str>)> {
        let refusals = self
            .refusals
            .iter()
            .map(|(message, code)| (message, Some(*code)));
        self.sends.iter().map(|sent| (sent, None)).chain(refusals)
    }
}

/// A request that arrived, whatever became of it.
#[derive(Debug)]
pub(super) struct ReceivedRequest {
    /// Unique in this sandbox.
    pub(super) seq: u64,
    pub(super) at_us: u64,
    pub(super) key: Option<RecordKey>,
    pub(super) body_hash: Hash,
    pub(super) body: Option<Box<[u8]>>,
    pub(super) fault: Fault,
    /// `None` until it has a response.
    pub(super) outcome: Option<RequestOutcome>,
}

/// What the caller got.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) enum RequestOutcome {
    /// The connection was closed without a response.
    #[serde(rename = "cut")]
    Cut,
    /// The caller closed the connection before the response.
    #[serde(rename = "client_gone")]
    Gone,
    /// A response with this status; with some faults its body never ends or is truncated.
    #[serde(untagged)]
    Status(u16),
}

/// A message physically sent.
#[derive(Debug)]
pub(super) struct PhysicalSend {
    pub(super) id: u64,
    pub(super) at_us: u64,
    pub(super) to: Box<str>,
    pub(super) from: Option<Arc<str>>,
    pub(super) text_hash: Hash,
    pub(super) segments: u32,
    /// `None` if it was delivered.
    pub(super) failure: Option<Arc<DeliveryFault>>,
}

impl PhysicalSend {
    pub(super) fn new(id: u64, at_us: u64, message: &SendBody) -> Self {
        Self {
            id,
            at_us,
            to: message.to.as_str().into(),
            from: message.sender().map(Arc::from),
            text_hash: message.text_hash(),
            segments: message.segments(),
            failure: None,
        }
    }
}

/// Enough to avoid contention, few enough that a scan by recipient stays cheap.
const SHARDS: usize = 64;

/// The records of one sandbox.
#[derive(Debug)]
pub(super) struct Store {
    shards: Vec<StoreShard>,
}

#[derive(Debug, Default)]
struct StoreShard {
    entries: Mutex<HashMap<RecordKey, ReferenceRecord>>,
    /// Notified after every change.
    changed: Notify,
}

impl Store {
    pub(super) fn new() -> Self {
        Store {
            shards: (0..SHARDS).map(|_| StoreShard::default()).collect(),
        }
    }

    /// Records a request. `fault` receives its number (from 1) within the reference.
    pub(super) fn arrive(
        &self,
        name: &RecordKey,
        mut seen: ReceivedRequest,
        fault: impl FnOnce(u64) -> Fault,
    ) -> Fault {
        let shard = self.shard(name);
        let fault = {
            let mut entries = shard.entries.lock();
            let entry = entries.entry(name.clone()).or_default();
            seen.fault = fault(entry.requests.len() as u64 + 1);
            let fault = seen.fault;
            push(&mut entry.requests, seen);
            fault
        };
        shard.changed.notify_waiters();
        fault
    }

    /// Records a physical send, and returns the reference's number of sends.
    pub(super) fn accept(&self, name: &RecordKey, sent: PhysicalSend) -> usize {
        let shard = self.shard(name);
        let count = {
            let mut entries = shard.entries.lock();
            let entry = entries.entry(name.clone()).or_default();
            push(&mut entry.sends, sent);
            entry.sends.len()
        };
        shard.changed.notify_waiters();
        count
    }

    pub(super) fn log_refusal(&self, name: &RecordKey, message: PhysicalSend, code: &'static str) {
        if let Some(entry) = self.shard(name).entries.lock().get_mut(name) {
            push(&mut entry.refusals, (message, code));
        }
    }

    /// Records a request's outcome, unless a reset has removed the request.
    pub(super) fn record_outcome(&self, name: &RecordKey, seq: u64, outcome: RequestOutcome) {
        let shard = self.shard(name);
        if let Some(entry) = shard.entries.lock().get_mut(name) {
            let seen = entry.requests.iter_mut().rev().find(|seen| seen.seq == seq);
            if let Some(seen) = seen {
                seen.outcome = Some(outcome);
            }
        }
        shard.changed.notify_waiters();
    }

    /// Reads one reference; an empty entry if it was never seen.
    pub(super) fn read<T>(&self, name: &RecordKey, read: impl FnOnce(&ReferenceRecord) -> T) -> T {
        match self.shard(name).entries.lock().get(name) {
            Some(entry) => read(entry),
            None => read(&ReferenceRecord::default()),
        }
    }

    /// Reads every reference, one shard at a time.
    pub(super) fn each(&self, mut read: impl FnMut(&RecordKey, &ReferenceRecord)) {
        for shard in &self.shards {
            shard
                .entries
                .lock()
                .iter()
                .for_each(|(name, entry)| read(name, entry));
        }
    }

    /// Waits until a reference satisfies `wanted`. Returns `false` on timeout.
    pub(super) async fn wait(
        &self,
        name: &RecordKey,
        limit: Duration,
        wanted: impl Fn(&ReferenceRecord) -> bool,
    ) -> bool {
        let shard = self.shard(name);
        let reached = async {
            loop {
                let changed = shard.changed.notified();
                tokio::pin!(changed);
                // Registered before the check, so that no change is missed.
                changed.as_mut().enable();
                if self.read(name, &wanted) {
                    return;
                }
                changed.await;
            }
        };
        tokio::time::timeout(limit, reached).await.is_ok()
    }

    pub(super) fn clear(&self) {
        for shard in &self.shards {
            shard.entries.lock().clear();
            shard.changed.notify_waiters();
        }
    }

    fn shard(&self, name: &RecordKey) -> &StoreShard {
        &self.shards[name.shard(SHARDS)]
    }
}

/// Grows from one element by doubling: nearly every list here has one, and `Vec` starts with four.
fn push<T>(list: &mut Vec<T>, element: T) {
    if list.len() == list.capacity() {
        list.reserve_exact(list.len().max(1));
    }
    list.push(element);
}

/// A reference or an idempotency key, equal only byte for byte. Kept small: nuncio's are UUIDs, and there are a
/// hundred thousand of them.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum RecordKey {
    /// A lower-case hyphenated UUID: 16 bytes instead of 36 and an allocation.
    Uuid(Uuid),
    Text(Box<str>),
}

impl RecordKey {
    pub(super) fn new(text: &str) -> Self {
        if text.len() == 36
            && let Ok(uuid) = Uuid::try_parse(text)
            && uuid.hyphenated().encode_lower(&mut Uuid::encode_buffer()) == text
        {
            return RecordKey::Uuid(uuid);
        }
        RecordKey::Text(text.into())
    }

    /// Which of `count` shards it lives in.
    pub(super) fn shard(&self, count: usize) -> usize {
        let hash = match self {
            RecordKey::Uuid(uuid) => hash(0, uuid.as_bytes()),
            RecordKey::Text(text) => hash(0, text.as_bytes()),
        };
        usize::try_from(hash % count as u64).unwrap_or(0)
    }
}

impl fmt::Display for RecordKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RecordKey::Uuid(uuid) => uuid.hyphenated().fmt(f),
            RecordKey::Text(text) => f.write_str(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_canonical_spelling_of_a_uuid_is_packed() {
        let canonical = "67e55044-10b1-426f-9247-bb680e5fe0c8";
        assert!(matches!(RecordKey::new(canonical), RecordKey::Uuid(_)));
        assert_ne!(
            RecordKey::new(canonical),
            RecordKey::new(&canonical.to_uppercase())
        );
        for text in [
            canonical,
            "67E55044-10b1-426f-9247-bb680e5fe0c8",
            "order/1",
            "",
        ] {
            assert_eq!(RecordKey::new(text).to_string(), text);
        }
    }
}
