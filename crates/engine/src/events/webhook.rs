//! Posts events to an application's webhook, signed per Standard Webhooks (<https://www.standardwebhooks.com>).
//!
//! Each pass records results, tops up the webhook's queue and reads the next events, while the window keeps sliding.
//!
//! A process with the role `events` applies a named webhook's `types` and `channels`. While no such process runs, the
//! webhook's backlog also counts events that it will never get.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use reqwest::header::{HeaderName, HeaderValue};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::lease::{EventSink, run_with_lease};
use super::pacing::PostOutcome;
use super::window::Window;
use super::{EventDispatcher, EventSendError};
use nuncio_config as config;
use nuncio_domain::event::EncodedEvent;
use nuncio_ledger::LedgerError;
use nuncio_ledger::event::MAX_ROWS;
use nuncio_ledger::event::webhook::{NewWebhookEvent, WebhookAttempt};
use nuncio_provider::Request;
use nuncio_provider::client::Client;
use nuncio_telemetry::log_throttle::LogThrottle;

/// The specification recommends 15 to 30 s.
const TIMEOUT: Duration = Duration::from_secs(15);

/// How long after a pass began its events may start. With `TIMEOUT`, less than the lease that a pass begins with.
const START_WITHIN: Duration = Duration::from_secs(25);

/// The queue is topped up to about this many new events. The rest stay in `event`, where they cost no further write.
/// A named webhook moves this many in every pass instead, so that events that it filters out never count as its backlog.
const QUEUE_TARGET: usize = 2000;

/// The approximate number of events moved to the webhook's queue per statement.
const ENQUEUE_BATCH: u32 = 1000;

/// The pause between passes: the minimum after a full read, otherwise the maximum. A pass posts at most one event of
/// each notification.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_millis(250);

/// How long a stopping process waits for responses. The next sender repeats the events that had none.
const DRAIN_LIMIT: Duration = Duration::from_secs(5);

/// Posts until `stop`.
pub(super) async fn post(
    events: &EventDispatcher,
    settings: &config::EventsConfig,
    webhook: &config::WebhookConfig,
    stop: &CancellationToken,
) {
    let endpoint = Endpoint {
        client: events.client.clone(),
        webhook: webhook.clone(),
    };
    let mut sink = WebhookSink {
        events,
        settings,
        webhook,
        window: Window::new(endpoint, webhook.concurrency),
        has_more: false,
        warning: LogThrottle::default(),
    };
    run_with_lease(events, webhook.destination, &mut sink, stop).await;
}

struct WebhookSink<'e> {
    events: &'e EventDispatcher,
    settings: &'e config::EventsConfig,
    webhook: &'e config::WebhookConfig,
    window: Window,
    /// The last read may have left new events in the queue.
    has_more: bool,
    warning: LogThrottle<60>,
}

impl EventSink for WebhookSink<'_> {
    async fn pass(&mut self) -> Result<Option<Duration>, EventSendError> {
        let start_by = Instant::now() + START_WITHIN;
        self.record_results().await?;
        let first = self.window.pick(WebhookAttempt::First);
        let retries = self.window.pick(WebhookAttempt::Retry);
        let destination = self.webhook.destination;
        let mut has_moved = false;
        if first.limit() > 0 || destination.is_named() {
            let top_up = top_up(self.events, self.settings, self.webhook, self.has_more);
            has_moved = self.window.slide_during(top_up).await?;
        }
        let (events, busy) = (self.events, Vec::from_iter(self.window.busy()));
        let due = events
            .ledger
            .due_webhook_events(destination, first, retries, &busy);
        let due = self.window.slide_during(due).await?;
        if first.limit() > 0 {
            let new = due
                .iter()
                .filter(|due| due.attempt == WebhookAttempt::First);
            self.has_more = new.count() == first.limit();
        }
        let is_behind = self.has_more || due.len() >= retries.limit().max(1);
        let is_idle = !has_moved && due.is_empty() && self.window.busy().next().is_none();
        self.window.refill(due, start_by);
        if is_idle {
            return Ok(None);
        }
        let pause = if is_behind { MIN_PAUSE } else { MAX_PAUSE };
        self.window.slide_during(sleep(pause)).await;
        let _ = timeout(MAX_PAUSE - pause, self.window.slide_until_low()).await;
        Ok(Some(Duration::ZERO))
    }

    async fn finish(&mut self) {
        let _ = timeout(DRAIN_LIMIT, self.window.drain()).await;
        if let Err(error) = self.record_results().await {
            tracing::warn!(%error, "cannot record the webhook's last responses; their events will be repeated");
        }
    }
}

impl WebhookSink<'_> {
    async fn record_results(&mut self) -> Result<(), LedgerError> {
        let (events, results) = (self.events, std::mem::take(&mut self.window.results));
        if results.is_empty() {
            return Ok(());
        }
        let destination = self.webhook.destination;
        let recorded = events.ledger.record_webhook_results(destination, &results);
        if let Err(error) = self.window.slide_during(recorded).await {
            self.window.results.extend(results);
            return Err(error);
        }
        let accepted = results.iter().filter(|result| result.error.is_none());
        events.count_sent(destination, accepted.count());
        let mut results = results.iter();
        let failure = results.find_map(|result| Some((&result.event_id, result.error.as_ref()?)));
        if let Some((event, error)) = failure
            && self.warning.is_due()
        {
            tracing::warn!(%error, %event, %destination, "cannot send events; see `nuncio events list`");
        }
        Ok(())
    }
}

/// Moves new events to the webhook's queue until it has enough. Returns whether there were any.
async fn top_up(
    events: &EventDispatcher,
    settings: &config::EventsConfig,
    webhook: &config::WebhookConfig,
    has_more: bool,
) -> Result<bool, LedgerError> {
    let mut queued = 0;
    if has_more && !webhook.destination.is_named() {
        queued = events.ledger.count_new_webhook_events(QUEUE_TARGET).await?;
    }
    while queued < QUEUE_TARGET {
        let moved = enqueue(events, settings, webhook).await?;
        queued += moved;
        if moved < MAX_ROWS {
            break;
        }
    }
    Ok(queued > 0)
}

/// Moves one batch, and returns the number of its events, including those that the webhook filters out.
async fn enqueue(
    events: &EventDispatcher,
    settings: &config::EventsConfig,
    webhook: &config::WebhookConfig,
) -> Result<usize, LedgerError> {
    let (ledger, destination) = (&events.ledger, webhook.destination);
    let to_queue = |row, event: EncodedEvent| NewWebhookEvent {
        row,
        notification_id: event.ordering_key,
        event_id: event.id,
        at: event.at,
        body: event.body,
    };
    let topical = events
        .read_topics(destination, settings, ENQUEUE_BATCH)
        .await?;
    let (mut rows, mut ready) = (Vec::new(), Vec::new());
    for (pending, event) in topical {
        rows.push(pending.row);
        if webhook
            .filter
            .matches(&pending.name, pending.channel.as_deref())
        {
            ready.push(to_queue(pending.row, event));
        }
    }
    if !rows.is_empty() {
        ledger
            .enqueue_recipient_events(destination, &rows, &ready)
            .await?;
    }
    let topical = rows.len();
    let (rows, encoded) = events.read(destination, settings, ENQUEUE_BATCH).await?;
    let moved = topical + encoded.len();
    ready.clear();
    for (pending, event) in encoded {
        let kind = format!("notification.{}", pending.change.as_str());
        let channel = pending.details.as_ref().map(|details| &*details.channel);
        if webhook.filter.matches(&kind, channel) {
            ready.push(to_queue(pending.row, event));
        }
    }
    if !rows.is_empty() {
        ledger
            .enqueue_webhook_events(destination, &rows, &ready)
            .await?;
    }
    Ok(moved)
}

/// The webhook and the client for it.
pub(super) struct Endpoint {
    client: Client,
    webhook: config::WebhookConfig,
}

impl Endpoint {
    /// Posts one event. Returns the outcome and, unless it was accepted, an error that contains no URL.
    pub(super) async fn post(&self, id: &str, body: String) -> (PostOutcome, Option<String>) {
        let webhook = &self.webhook;
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.unwrap_or_default().as_secs().to_string();
        let signature = webhook.secret.get().sign(id, &now, body.as_bytes());
        let mut request = Request::post(webhook.url.clone(), webhook.content_type, body);
        for (name, value) in [
            ("webhook-id", id),
            ("webhook-timestamp", now.as_str()),
            ("webhook-signature", signature.as_str()),
        ] {
            // All three values are ASCII.
            if let Ok(value) = HeaderValue::from_str(value) {
                request = request.header(HeaderName::from_static(name), value);
            }
        }
        match self.client.status(request, TIMEOUT).await {
            Ok(status) => {
                let outcome = PostOutcome::of_status(status);
                let error = || format!("the webhook responded with status {status}");
                (outcome, (outcome != PostOutcome::Accepted).then(error))
            }
            Err(failure) => {
                let error = format!("the webhook did not respond: {failure}");
                (PostOutcome::Unavailable, Some(error))
            }
        }
    }
}
