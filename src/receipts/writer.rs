//! The process's single receipt writer. Requests that arrive during a write form the next batch, so a burst takes only
//! one database connection from the workers.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::record::ReceiptRecorder;
use crate::ledger::LedgerError;
use crate::ledger::receipt::IncomingReceipt;

/// Requests per statement.
const MAX_BATCH: usize = 100;

/// The time between writes while requests overlap. A write costs Postgres as much as ten more receipts in it. Longer
/// would hold a provider's concurrent requests below the listener's rate limit.
const WRITE_INTERVAL: Duration = Duration::from_millis(10);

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
    /// When the previous batch was taken, and its size.
    previous: (Instant, usize),
}

impl<T> Batches<T> {
    fn new(inbox: mpsc::Receiver<T>) -> Self {
        let previous = (Instant::now(), 0);
        Self { inbox, previous }
    }

    /// `None` once all senders are gone. A provider that posts one request at a time never waits.
    async fn next(&mut self) -> Option<Vec<T>> {
        let (taken_at, size) = self.previous;
        if size > 1 || (size == 1 && !self.inbox.is_empty()) {
            sleep_until(taken_at + WRITE_INTERVAL).await;
        }
        let mut batch = Vec::new();
        self.inbox.recv_many(&mut batch, MAX_BATCH).await;
        self.previous = (Instant::now(), batch.len());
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
            // The interval never ends in this test.
            batches.previous = (Instant::now() + Duration::from_secs(3600), size);
            if overlapped {
                requests.try_send(()).expect("capacity");
            }
            let mut next = std::pin::pin!(batches.next());
            assert_eq!(next.as_mut().now_or_never(), None);
            requests.try_send(()).expect("capacity");
            assert_eq!(next.now_or_never().is_none(), waits, "{size}, {overlapped}");
        }
    }
}
