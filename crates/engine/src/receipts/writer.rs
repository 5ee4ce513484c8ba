//! The process's single receipt writer. Requests that arrive during a write form the next batch, so a burst takes only
//! one database connection from the workers.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use super::record::ReceiptRecorder;
use nuncio_ledger::LedgerError;
use nuncio_ledger::receipt::IncomingReceipt;

/// Requests per statement.
const MAX_BATCH: usize = 100;

/// How long overlapping requests wait to share a write, which costs Postgres as much as ten more receipts in it.
const MAX_LINGER: Duration = Duration::from_millis(50);

/// A pause between requests that ends the wait. The provider may be waiting for responses before it posts more.
const MAX_GAP: Duration = Duration::from_millis(10);

/// The write failed, and the provider has to retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the database is unavailable; retry later")]
pub struct ReceiptWriteError;

struct PendingWrite {
    receipts: Vec<IncomingReceipt>,
    written: oneshot::Sender<Result<(), ReceiptWriteError>>,
}

/// A handle to the writer task, which ends when all handles are dropped.
#[derive(Clone)]
pub struct ReceiptWriter(mpsc::Sender<PendingWrite>);

impl ReceiptWriter {
    /// Returns a handle and the task to run.
    pub fn new(recorder: ReceiptRecorder) -> (Self, impl Future<Output = ()> + Send) {
        let (inbox, receiver) = mpsc::channel(MAX_BATCH);
        (Self(inbox), write_batches(recorder, receiver))
    }

    /// Returns once the receipts are committed.
    pub async fn write(&self, receipts: Vec<IncomingReceipt>) -> Result<(), ReceiptWriteError> {
        if receipts.is_empty() {
            return Ok(());
        }
        let (written, result) = oneshot::channel();
        let pending = PendingWrite { receipts, written };
        self.0.send(pending).await.map_err(|_| ReceiptWriteError)?;
        result.await.unwrap_or(Err(ReceiptWriteError))
    }
}

/// Groups requests into batches.
struct Batches<T> {
    inbox: mpsc::Receiver<T>,
    previous_size: usize,
}

impl<T> Batches<T> {
    fn new(inbox: mpsc::Receiver<T>) -> Self {
        Self {
            inbox,
            previous_size: 0,
        }
    }

    /// `None` once all senders are gone. A provider that posts one request at a time never waits.
    async fn next(&mut self) -> Option<Vec<T>> {
        let overlap = self.previous_size + self.inbox.len() > 1;
        let mut batch = Vec::new();
        self.inbox.recv_many(&mut batch, MAX_BATCH).await;
        let deadline = Instant::now() + MAX_LINGER;
        while overlap && batch.len() < MAX_BATCH {
            let capacity = MAX_BATCH - batch.len();
            let more = self.inbox.recv_many(&mut batch, capacity);
            let until = deadline.min(Instant::now() + MAX_GAP);
            if !matches!(timeout_at(until, more).await, Ok(1..)) {
                break;
            }
        }
        self.previous_size = batch.len();
        (!batch.is_empty()).then_some(batch)
    }
}

async fn write_batches(recorder: ReceiptRecorder, inbox: mpsc::Receiver<PendingWrite>) {
    let mut batches = Batches::new(inbox);
    while let Some(posts) = batches.next().await {
        let all: Vec<IncomingReceipt> = posts
            .iter()
            .flat_map(|post| post.receipts.clone())
            .collect();
        let together = recorder.receive(&all).await;
        // Data that the database rejects must not fail the other requests.
        let retry_singly =
            posts.len() > 1 && matches!(&together, Err(error) if LedgerError::is_data_error(error));
        let together = report(&recorder, together);
        for post in posts {
            let done = match retry_singly {
                true => report(&recorder, recorder.receive(&post.receipts).await),
                false => together,
            };
            // A provider that has disconnected will retry.
            let _ = post.written.send(done);
        }
    }
}

fn report(
    recorder: &ReceiptRecorder,
    done: Result<(), LedgerError>,
) -> Result<(), ReceiptWriteError> {
    done.map_err(|error| {
        recorder.metrics.ledger_errors.inc();
        tracing::warn!(%error, "cannot write receipts");
        ReceiptWriteError
    })
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn requests_wait_for_a_shared_write_only_if_they_overlap() {
        // The size of the previous batch, and whether a request arrived while it was written.
        for (size, overlapped, waits) in [(1, false, false), (1, true, true), (2, false, true)] {
            let (requests, inbox) = mpsc::channel(MAX_BATCH);
            let mut batches = Batches::new(inbox);
            batches.previous_size = size;
            if overlapped {
                requests.try_send(()).expect("capacity");
            }
            // No timer fires, because the test does not yield to the runtime.
            let mut next = std::pin::pin!(batches.next());
            assert_eq!(next.as_mut().now_or_never(), None);
            requests.try_send(()).expect("capacity");
            assert_eq!(next.now_or_never().is_none(), waits, "{size}, {overlapped}");
        }
    }

    #[tokio::test]
    async fn a_steady_stream_of_requests_does_not_wait_for_a_full_batch() {
        let (requests, inbox) = mpsc::channel(MAX_BATCH);
        let mut batches = Batches::new(inbox);
        batches.previous_size = 2;
        tokio::spawn(async move {
            while requests.send(()).await.is_ok() {
                tokio::time::sleep(MAX_GAP / 5).await;
            }
        });
        assert!(batches.next().await.expect("a batch").len() < MAX_BATCH);
    }

    #[tokio::test]
    async fn a_pause_between_requests_ends_the_wait() {
        let (requests, inbox) = mpsc::channel(MAX_BATCH);
        let mut batches = Batches::new(inbox);
        for request in [1, 2] {
            requests.try_send(request).expect("capacity");
        }
        let mut next = std::pin::pin!(batches.next());
        assert_eq!(next.as_mut().now_or_never(), None);
        tokio::time::sleep(2 * MAX_GAP).await;
        assert_eq!(next.now_or_never(), Some(Some(vec![1, 2])));
    }
}
