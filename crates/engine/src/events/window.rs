//! The sliding window of webhook requests: whenever one ends, the next starts.
//!
//! A notification has at most one event in the window, from its read until its result is recorded. That keeps its
//! events in order.

use std::collections::{HashSet, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use uuid::Uuid;

use super::pacing::{Pacing, PostOutcome};
use super::webhook::Endpoint;
use nuncio_ledger::event::webhook::{DueWebhookEvent, Pick, WebhookAttempt, WebhookResult};

pub(super) struct Window {
    endpoint: Arc<Endpoint>,
    pacing: Pacing,
    /// Events that wait for room, by [`WebhookAttempt`].
    ready: [VecDeque<DueWebhookEvent>; 2],
    /// No request starts after this, because the lease might not outlast it.
    start_by: Instant,
    requests: JoinSet<FinishedRequest>,
    /// The notifications of `requests`.
    in_flight: HashSet<Uuid>,
    retries_in_flight: usize,
    /// Results that the ledger does not have yet.
    pub(super) results: Vec<WebhookResult>,
}

struct FinishedRequest {
    attempt: WebhookAttempt,
    outcome: PostOutcome,
    took: Duration,
    result: WebhookResult,
}

impl Window {
    pub(super) fn new(endpoint: Endpoint, concurrency: usize) -> Self {
        Self {
            endpoint: Arc::new(endpoint),
            pacing: Pacing::new(concurrency),
            ready: Default::default(),
            start_by: Instant::now(),
            requests: JoinSet::new(),
            in_flight: HashSet::new(),
            retries_in_flight: 0,
            results: Vec::new(),
        }
    }

    /// Which events to read next.
    pub(super) fn pick(&self, attempt: WebhookAttempt) -> Pick {
        self.pacing.pick(attempt, Instant::now())
    }

    /// The notifications with a request in flight or an unrecorded result.
    pub(super) fn busy(&self) -> impl Iterator<Item = Uuid> {
        let finished = self.results.iter().map(|result| result.notification_id);
        self.in_flight.iter().copied().chain(finished)
    }

    /// Replaces the waiting events, so that none is posted long after it was dropped or erased. Skips those that
    /// started while `due` was being read.
    pub(super) fn refill(&mut self, due: Vec<DueWebhookEvent>, start_by: Instant) {
        let mut busy: HashSet<Uuid> = self.busy().collect();
        self.ready = Default::default();
        self.start_by = start_by;
        for event in due {
            if busy.insert(event.notification_id) {
                self.ready[event.attempt as usize].push_back(event);
            }
        }
    }

    /// Keeps the window full until `other` is done.
    pub(super) async fn slide_during<T>(&mut self, other: impl Future<Output = T>) -> T {
        let mut other = pin!(other);
        loop {
            tokio::select! {
                biased;
                output = &mut other => return output,
                () = self.slide() => {}
            }
        }
    }

    /// Keeps the window full until there are results to record and few events are left. Cancel safe.
    pub(super) async fn slide_until_low(&mut self) {
        let waiting = |window: &Self| window.ready[WebhookAttempt::First as usize].len();
        while self.results.is_empty() || waiting(self) >= 2 * self.pacing.window() {
            self.slide().await;
        }
    }

    /// Waits for the requests in flight without starting more. Cancel safe.
    pub(super) async fn drain(&mut self) {
        self.ready = Default::default();
        while !self.requests.is_empty() {
            self.slide().await;
        }
    }

    /// Starts the requests that may start, and waits for one to end. Cancel safe.
    async fn slide(&mut self) {
        while let Some(event) = self.next_ready() {
            self.start(event);
        }
        let finished = match self.requests.join_next().await {
            Some(Ok(finished)) => finished,
            Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // Tasks are cancelled only when the runtime shuts down.
            Some(Err(_)) | None => return std::future::pending().await,
        };
        let (attempt, in_flight) = (finished.attempt, self.in_flight.len());
        (self.pacing).record(attempt, finished.outcome, finished.took, in_flight);
        self.in_flight.remove(&finished.result.notification_id);
        self.retries_in_flight -= usize::from(attempt == WebhookAttempt::Retry);
        self.results.push(finished.result);
    }

    /// Retries go first but get at most half of the window, so that neither kind can starve the other.
    fn next_ready(&mut self) -> Option<DueWebhookEvent> {
        let (now, window) = (Instant::now(), self.pacing.window());
        if self.in_flight.len() >= window || now >= self.start_by {
            return None;
        }
        let retry = (self.retries_in_flight < window.div_ceil(2)).then_some(WebhookAttempt::Retry);
        let mut attempts = retry.into_iter().chain([WebhookAttempt::First]);
        let attempt = attempts.find(|attempt| {
            !self.ready[*attempt as usize].is_empty() && self.pacing.try_start(*attempt, now)
        })?;
        self.ready[attempt as usize].pop_front()
    }

    fn start(&mut self, event: DueWebhookEvent) {
        self.in_flight.insert(event.notification_id);
        self.retries_in_flight += usize::from(event.attempt == WebhookAttempt::Retry);
        let endpoint = self.endpoint.clone();
        self.requests.spawn(async move {
            let began = Instant::now();
            let (outcome, error) = endpoint.post(&event.event_id, event.body).await;
            FinishedRequest {
                attempt: event.attempt,
                outcome,
                took: began.elapsed(),
                result: WebhookResult {
                    notification_id: event.notification_id,
                    event_id: event.event_id,
                    error,
                },
            }
        });
    }
}
