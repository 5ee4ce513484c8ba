//! Intake for callers that wait for the result: the HTTP API and outboxes. Submissions that arrive during a claim are
//! batched into the next one.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::batch::{IngestResult, Ingester, MAX_BATCH_BYTES, WITHDRAWN};
use super::cancel::is_cancellation;
use super::progress::{SliceProgress, WaitingCaller};
use super::raw::{RawMessage, Ticket};
use crate::worker::LINGER;
use crate::worker::lane::{Lane, Route};
use crate::worker::slots::Slots;
use nuncio_rules::Rules;

/// The maximum number of messages in a submission, and roughly in a claim.
pub const MAX_BATCH: usize = 500;

/// Concurrent claims per channel, so that a message need not wait for another's commit.
pub const CLAIMS: usize = 2;

/// A claim with this many submissions shows that more are about to arrive. With fewer callers, waiting would only make
/// them take turns.
const BUSY_SUBMISSIONS: usize = 4;

/// This many messages are worth a commit at any time.
const LARGE_BATCH: usize = 16;

/// Submissions are dropped after this long without [`SliceProgress`]. Their callers have timed out and will retry.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(10);

/// How long a message waits for a send slot before it is queued instead. The caller waits too.
const SLOT_TIMEOUT: Duration = Duration::from_millis(20);

/// The messages may not have been stored. It is safe to submit them again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    #[error("the database is unavailable")]
    LedgerUnavailable,
    #[error("nuncio is shutting down")]
    ShuttingDown,
}

struct Submission {
    messages: Vec<RawMessage>,
    submitted_at: Instant,
    /// Its caller is refused after a timeout, even while the claim is in progress.
    has_deadline: bool,
    reply: oneshot::Sender<Vec<IngestResult>>,
}

impl Submission {
    /// Whether it can share a claim, and so the deadline, with an earlier one.
    fn can_follow(&self, first: &Self) -> bool {
        self.has_deadline == first.has_deadline
            && self.submitted_at < first.submitted_at + MAX_WAIT / 4
    }
}

/// Submits messages to one channel. Holding it does not delay shutdown.
#[derive(Clone)]
pub struct Submissions {
    pub channel: Arc<str>,
    /// Its first provider.
    pub provider: Arc<str>,
    /// The retention of its rows.
    pub retention: Duration,
    /// The size limit of its messages.
    pub max_body_bytes: usize,
    pub rules: Option<Arc<Rules>>,
    pub progress: Arc<SliceProgress>,
    inbox: async_channel::Sender<Submission>,
    /// Stops the claimers.
    stop: CancellationToken,
}

/// Claims submitted messages.
pub struct Claimer {
    lane: Arc<Lane>,
    inbox: async_channel::Receiver<Submission>,
    intake: Ingester,
    progress: Arc<SliceProgress>,
    /// Held during a claim of [`BUSY_SUBMISSIONS`]. It only affects the size of batches.
    busy: Arc<Mutex<()>>,
    /// `None` if this process does not send. Then, and once it is cancelled, all rows are queued for other workers.
    sends_until: Option<CancellationToken>,
}

impl Submissions {
    /// Creates the handle for a channel, and its [`CLAIMS`] claimers, which the caller runs until `stop`.
    pub fn new(
        lane: &Arc<Lane>,
        sends_until: Option<&CancellationToken>,
        stop: &CancellationToken,
        intake: impl Fn() -> Ingester,
    ) -> (Self, [Claimer; CLAIMS]) {
        let (outbox, inbox) = async_channel::bounded(MAX_BATCH);
        let progress = Arc::<SliceProgress>::default();
        let busy = Arc::<Mutex<()>>::default();
        let claimers = [(); CLAIMS].map(|()| Claimer {
            lane: lane.clone(),
            inbox: inbox.clone(),
            intake: intake(),
            progress: progress.clone(),
            busy: busy.clone(),
            sends_until: sends_until.cloned(),
        });
        let submissions = Self {
            channel: lane.channel.name.clone(),
            provider: lane.terms.provider.clone(),
            retention: lane.terms.retention,
            max_body_bytes: lane.channel.max_body_bytes(),
            rules: lane.channel.rules.clone(),
            progress,
            inbox: outbox,
            stop: stop.clone(),
        };
        (submissions, claimers)
    }

    /// Returns each message's result, in order. Call it in its own task: submitted messages are claimed and sent even
    /// if the caller goes away.
    #[nuncio_runtime::boxed]
    pub async fn submit(
        &self,
        messages: Vec<RawMessage>,
    ) -> Result<Vec<IngestResult>, SubmitError> {
        self.submit_timed(messages, None).await
    }

    /// Like [`Self::submit`]. With the start of the caller's timeout, nothing is inserted after its end.
    #[nuncio_runtime::boxed]
    pub async fn submit_timed(
        &self,
        messages: Vec<RawMessage>,
        since: Option<Instant>,
    ) -> Result<Vec<IngestResult>, SubmitError> {
        let (reply, receiver) = oneshot::channel();
        let submission = Submission {
            messages,
            submitted_at: since.unwrap_or_else(Instant::now),
            has_deadline: since.is_some(),
            reply,
        };
        self.inbox
            .send(submission)
            .await
            .map_err(|_| self.failure())?;
        receiver.await.map_err(|_| self.failure())
    }

    /// Why a submission got no result.
    fn failure(&self) -> SubmitError {
        if self.stop.is_cancelled() {
            SubmitError::ShuttingDown
        } else {
            SubmitError::LedgerUnavailable
        }
    }
}

impl Claimer {
    /// Claims until stopped. Submissions still waiting then fail.
    #[nuncio_runtime::boxed]
    pub async fn run(self, stop: CancellationToken) {
        while let Some(Ok(first)) = stop.run_until_cancelled(self.inbox.recv()).await {
            let mut batch = gather(first, &self.inbox, &self.busy).await;
            let _busy = (batch.len() >= BUSY_SUBMISSIONS).then(|| self.busy.try_lock());
            // Their callers have given up, and would not expect them to be sent much later.
            batch.retain(|it| Instant::now() < self.progress.deadline(it.submitted_at, MAX_WAIT));
            while let Some(first) = batch.first() {
                let rest =
                    batch.split_off(batch.iter().take_while(|it| it.can_follow(first)).count());
                self.claim(std::mem::replace(&mut batch, rest), &stop).await;
            }
        }
        self.inbox.close();
        while self.inbox.try_recv().is_ok() {}
    }

    async fn claim(&self, submissions: Vec<Submission>, stop: &CancellationToken) {
        let timed = submissions.iter().filter(|it| it.has_deadline);
        let caller = WaitingCaller {
            progress: &self.progress,
            since: timed.map(|it| it.submitted_at).min(),
        };
        let mut messages = Vec::new();
        let mut callers = Vec::with_capacity(submissions.len());
        for submission in submissions {
            callers.push((submission.messages.len(), submission.reply));
            messages.extend(submission.messages);
        }
        let mut messages = Vec::from_iter(messages.into_iter().enumerate());
        messages.sort_by_cached_key(|(_, message)| !is_cancellation(&self.lane.channel, message));
        let (positions, mut messages): (Vec<usize>, Vec<RawMessage>) = messages.into_iter().unzip();
        let claimed = self.claim_in_parts(&mut messages, caller, stop).await;
        let mut results = vec![None; messages.len()];
        for ((result, message), position) in claimed.into_iter().zip(&messages).zip(positions) {
            // A withdrawn message has no result, so its submission fails.
            if result.as_ref().is_err_and(|it| it.reason == WITHDRAWN) {
                message.ticket.iter().for_each(Ticket::release);
            } else {
                results[position] = Some(result);
            }
        }
        let mut results = results.into_iter();
        for (count, reply) in callers {
            let own: Vec<IngestResult> = results.by_ref().take(count).flatten().collect();
            if own.len() == count {
                // A caller that has gone away can query the status.
                let _ = reply.send(own);
            }
        }
    }

    /// The results of the leading messages, up to the first part that fails.
    async fn claim_in_parts(
        &self,
        messages: &mut [RawMessage],
        caller: WaitingCaller<'_>,
        stop: &CancellationToken,
    ) -> Vec<IngestResult> {
        let mut results = Vec::with_capacity(messages.len());
        let mut left = messages;
        let mut may_send = true;
        while !left.is_empty() {
            let limit = fitting(left);
            let slots = match may_send {
                true => self.slots(limit).await,
                false => None,
            };
            // No part may be sent before the newer messages of the next are stored.
            let slots = slots.filter(|it| !self.lane.channel.latest_only || it.count() >= limit);
            // Once slots run short, the rest is queued in one go. A probe gets only one slot.
            may_send = slots.as_ref().is_some_and(|slots| slots.count() >= limit);
            // Messages without a slot are queued.
            let now = slots
                .as_ref()
                .map_or(limit, |slots| slots.count().min(limit));
            let (part, rest) = left.split_at_mut(now);
            let is_queued = slots.is_none();
            match self
                .intake
                .ingest(&self.lane, part, slots, Some(caller), stop)
                .await
            {
                Some(of_part) => results.extend(of_part),
                // The remaining submissions fail, and can be retried.
                None => break,
            }
            if is_queued {
                self.lane.due.notify_one();
            }
            left = rest;
        }
        results
    }

    /// Slots for as many as can be sent now.
    async fn slots(&self, messages: usize) -> Option<Slots> {
        let stop = self.sends_until.as_ref().filter(|it| !it.is_cancelled())?;
        let limit = match self.lane.route() {
            _ if self.lane.has_own_rate() => return None,
            Route::Available(_) => messages,
            Route::Probe(_) => 1,
            Route::Unavailable(_) => return None,
        };
        let began = Instant::now();
        let slots = tokio::time::timeout(SLOT_TIMEOUT, self.lane.take_slots(limit, stop));
        let mut slots = slots.await.ok().flatten()?;
        // A queued row costs four more statements. The claimers must not wait for each other's slots.
        if limit <= self.lane.channel.concurrency / CLAIMS {
            let wait = SLOT_TIMEOUT.saturating_sub(began.elapsed());
            self.lane.top_up(&mut slots, limit, wait).await;
        }
        Some(slots)
    }
}

/// Adds the waiting submissions to `first`. A small batch also gathers those that arrive until the `busy` claim ends, for at
/// most [`LINGER`]: a statement costs Postgres as much as a dozen more rows in it.
async fn gather(
    first: Submission,
    inbox: &async_channel::Receiver<Submission>,
    busy: &Mutex<()>,
) -> Vec<Submission> {
    let mut turn = pin!(tokio::time::timeout(LINGER, busy.lock()));
    let mut count = first.messages.len();
    let mut batch = vec![first];
    while count < MAX_BATCH {
        let next = match inbox.try_recv() {
            Ok(next) => next,
            Err(_) if count >= LARGE_BATCH => break,
            Err(_) => tokio::select! {
                biased;
                _ = &mut turn => break,
                Ok(next) = inbox.recv() => next,
            },
        };
        count += next.messages.len();
        batch.push(next);
    }
    batch
}

/// How many leading messages fit into one claim.
fn fitting(messages: &[RawMessage]) -> usize {
    let mut bytes = 0;
    let fitting = messages.iter().take_while(|message| {
        bytes += message.body.len();
        bytes <= MAX_BATCH_BYTES
    });
    fitting.count().max(1)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::intake::envelope::Envelope;

    #[tokio::test]
    async fn only_a_small_batch_waits_and_only_for_a_busy_claim() {
        let submission = || Submission {
            messages: vec![RawMessage::new(Vec::new(), 0, Envelope::default(), false)],
            submitted_at: Instant::now(),
            has_deadline: true,
            reply: oneshot::channel().0,
        };
        for (is_busy, count, taken_at_once) in [
            (false, 1, Some(1)),
            (false, 3, Some(3)),
            (true, LARGE_BATCH - 1, None),
            (true, LARGE_BATCH + 1, Some(LARGE_BATCH + 1)),
        ] {
            let ((outbox, inbox), busy) = (async_channel::unbounded(), Mutex::new(()));
            let _claim = is_busy.then(|| busy.try_lock());
            for _ in 1..count {
                assert!(outbox.try_send(submission()).is_ok());
            }
            let batch = gather(submission(), &inbox, &busy).now_or_never();
            assert_eq!(batch.map(|it| it.len()), taken_at_once, "{count}");
        }
    }

    #[tokio::test]
    async fn a_submission_that_shutdown_drops_does_not_blame_the_database() {
        let (inbox, claimer) = async_channel::bounded(1);
        let submissions = Submissions {
            channel: "sms".into(),
            provider: "gateway".into(),
            retention: Duration::ZERO,
            max_body_bytes: 0,
            rules: None,
            progress: Arc::default(),
            inbox,
            stop: CancellationToken::new(),
        };
        for expected in [SubmitError::LedgerUnavailable, SubmitError::ShuttingDown] {
            let discard = async { drop(claimer.recv().await) };
            let (result, ()) = tokio::join!(submissions.submit(Vec::new()), discard);
            assert_eq!(result.err(), Some(expected));
            submissions.stop.cancel();
        }
        claimer.close();
        let refused = submissions.submit(Vec::new()).await;
        assert_eq!(refused.err(), Some(SubmitError::ShuttingDown));
    }
}
