//! Loads attachments for a request, within a memory budget.
//!
//! Intake only queues a message with attachments. Its files are loaded when it is due or replayed, and count against
//! the budget until the request's body is dropped.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Mutex, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout_at;

use nuncio_domain::message::attachment::{Attachment, MAX_TOTAL_BYTES, total_size};
use nuncio_domain::send::outcome::{NotSent, Outcome};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::Request;

/// The bytes of files in flight, for each channel and for the resolver. Their requests are a third larger.
const BUDGET_BYTES: usize = 64 << 20;
const _: () = assert!(BUDGET_BYTES >= MAX_TOTAL_BYTES);

/// The bytes of files in one claim. Its requests are built one after another while the leases run.
const MAX_CLAIM_BYTES: usize = 16 << 20;

/// Encoding and hashing more than this takes milliseconds, which would delay other channels.
const BLOCKING_BYTES: usize = 256 << 10;

/// A memory budget for attachments.
pub struct AttachmentBudget {
    bytes: Arc<Semaphore>,
    /// Requests are built one at a time, because that takes several copies of each file.
    building: Arc<Mutex<()>>,
}

/// A share of an [`AttachmentBudget`] and the turn to build a request, returned on drop.
pub struct AttachmentPermit(Option<(OwnedSemaphorePermit, OwnedMutexGuard<()>)>);

/// Why attachments were not loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The budget stayed exhausted.
    #[error("too many attachments are in flight")]
    Busy,
    /// A file is not in the ledger.
    #[error(
        "an attachment is missing from the ledger: publish the same message again to restore it"
    )]
    Missing,
    #[error("cannot read its attachments: {0}")]
    Ledger(#[from] LedgerError),
}

impl From<LoadError> for Outcome {
    fn from(error: LoadError) -> Self {
        let cause = match error {
            LoadError::Missing => NotSent::Undecodable,
            LoadError::Busy => NotSent::NoCapacity,
            LoadError::Ledger(_) => NotSent::LedgerError,
        };
        Self::not_sent(cause, error.to_string())
    }
}

impl Default for AttachmentBudget {
    fn default() -> Self {
        Self {
            bytes: Arc::new(Semaphore::new(BUDGET_BYTES)),
            building: Arc::default(),
        }
    }
}

impl AttachmentBudget {
    /// Waits until the first of these rows fits, and returns how many can be claimed. Reserves nothing: another worker
    /// may claim them first.
    pub async fn wait_for_capacity(&self, sizes: &[usize]) -> usize {
        let Some(first) = sizes.first() else {
            return 0;
        };
        drop(self.acquire(*first).await);
        let capacity = self.bytes.available_permits().min(MAX_CLAIM_BYTES);
        let mut bytes = 0;
        let fitting = sizes.iter().take_while(|size| {
            bytes += **size;
            bytes <= capacity
        });
        fitting.count().max(1)
    }

    /// Loads the files, if there are any. Waits for memory until `deadline`.
    ///
    /// # Errors
    /// No request may be made then.
    #[nuncio_runtime::boxed]
    pub async fn load(
        &self,
        ledger: &Ledger,
        attachments: &mut [Attachment],
        deadline: Instant,
    ) -> Result<AttachmentPermit, LoadError> {
        if attachments.is_empty() {
            return Ok(AttachmentPermit(None));
        }
        let permit = timeout_at(deadline.into(), self.acquire(total_size(attachments)));
        let permit = permit.await.map_err(|_| LoadError::Busy)?;
        match ledger.load_attachments(attachments).await? {
            true => Ok(permit),
            false => Err(LoadError::Missing),
        }
    }

    async fn acquire(&self, bytes: usize) -> AttachmentPermit {
        let bytes = u32::try_from(bytes.min(BUDGET_BYTES)).unwrap_or(u32::MAX);
        // The semaphore is never closed.
        let permit = self.bytes.clone().acquire_many_owned(bytes).await.ok();
        AttachmentPermit(permit.zip(Some(self.building.clone().lock_owned().await)))
    }
}

impl AttachmentPermit {
    /// Moves the permit to the request that now contains the files, and frees the loaded copies.
    #[must_use]
    pub fn transfer(self, attachments: &mut [Attachment], mut request: Request) -> Request {
        struct CountedBody {
            body: Bytes,
            _permit: OwnedSemaphorePermit,
        }
        impl AsRef<[u8]> for CountedBody {
            fn as_ref(&self) -> &[u8] {
                &self.body
            }
        }
        if let Some((permit, _turn)) = self.0 {
            attachments.iter_mut().for_each(|one| one.bytes = None);
            request.body = Bytes::from_owner(CountedBody {
                body: request.body,
                _permit: permit,
            });
        }
        request
    }
}

/// Runs CPU-bound work on this many bytes. If they are many, other tasks move to another thread meanwhile.
pub fn run_blocking<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    let can_block = |runtime: Handle| runtime.runtime_flavor() == RuntimeFlavor::MultiThread;
    match bytes > BLOCKING_BYTES && Handle::try_current().is_ok_and(can_block) {
        true => tokio::task::block_in_place(work),
        false => work(),
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn claims_wait_until_the_body_of_an_earlier_request_is_dropped() {
        let budget = AttachmentBudget::default();
        let capacity = |sizes: &[usize]| budget.wait_for_capacity(sizes).now_or_never();
        assert_eq!(capacity(&[5_000_000; 10]), Some(3));
        assert_eq!(capacity(&[MAX_TOTAL_BYTES, 0]), Some(1));
        let request = Request::get("https://p.example/".parse().expect("a URL"));
        let permit = budget.acquire(MAX_TOTAL_BYTES).await;
        let body = permit.transfer(&mut [], request).body;
        assert_eq!(capacity(&[MAX_TOTAL_BYTES]), None);
        assert_eq!(capacity(&[0, 0]), Some(2));
        drop(body);
        assert_eq!(capacity(&[MAX_TOTAL_BYTES]), Some(1));
    }
}
