//! Posts events to the application's webhook, signed per Standard Webhooks (<https://www.standardwebhooks.com>).

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::join_all;
use reqwest::header::{HeaderName, HeaderValue};
use tokio_util::sync::CancellationToken;

use super::cloud_event::CONTENT_TYPE;
use super::lease::{EventSink, run_with_lease};
use super::{EventDispatcher, EventSendError, label};
use crate::config;
use crate::domain::event::Destination::{self, Webhook};
use crate::ledger::event::recipient::ordering_key;
use crate::ledger::event::webhook::{DueWebhookEvent, NewWebhookEvent};
use crate::provider::Request;

/// Concurrent requests are always for different notifications.
const MAX_CONCURRENT: u32 = 32;

/// The approximate number of events moved to the webhook's queue at once.
const ENQUEUE_BATCH: u32 = 500;

/// The specification recommends 15 to 30 s.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Logged because the webhook may accept other events but never this one.
const WARN_AFTER_TRIES: u32 = 5;

/// Posts until `stop`.
pub(super) async fn post(
    events: &EventDispatcher,
    settings: &config::EventsConfig,
    webhook: &config::WebhookConfig,
    stop: &CancellationToken,
) {
    let mut sink = WebhookSink {
        events,
        settings,
        webhook,
        is_failing: false,
    };
    run_with_lease(&events.ledger, &mut sink, stop).await;
}

struct WebhookSink<'e> {
    events: &'e EventDispatcher,
    settings: &'e config::EventsConfig,
    webhook: &'e config::WebhookConfig,
    /// The last pass delivered nothing, so the next probes with a single request.
    is_failing: bool,
}

impl EventSink for WebhookSink<'_> {
    const DESTINATION: Destination = Webhook;

    async fn pass(&mut self) -> Result<Option<Duration>, EventSendError> {
        let ledger = &self.events.ledger;
        let limit = if self.is_failing { 1 } else { MAX_CONCURRENT };
        let due = ledger.due_webhook_events(limit).await?;
        // Events that keep failing must not starve new ones.
        let untried = due.iter().filter(|event| event.tries == 0).count();
        let has_room = untried < (limit / 2).max(1) as usize;
        let enqueued = has_room && enqueue(self.events, self.settings).await?;
        if due.is_empty() {
            return Ok(enqueued.then_some(Duration::ZERO));
        }
        let mut sending = Vec::new();
        for event in &due {
            sending.push(send(self.events, self.webhook, event));
        }
        let (mut delivered, mut failed, mut why) = (Vec::new(), Vec::new(), None);
        for (event, response) in due.iter().zip(join_all(sending).await) {
            let Err(error) = response else {
                delivered.push(event);
                continue;
            };
            if event.tries == WARN_AFTER_TRIES {
                tracing::warn!(
                    event = event.event_id,
                    "event keeps failing: the webhook {error}"
                );
            }
            failed.push(event);
            why = Some(error);
        }
        ledger.record_webhook_results(&delivered, &failed).await?;
        let sent = self
            .events
            .metrics
            .events
            .sent
            .get_or_create_owned(&label(Webhook));
        sent.inc_by(delivered.len() as u64);
        self.is_failing = delivered.is_empty();
        match why.filter(|_| self.is_failing) {
            Some(why) => Err(EventSendError::Webhook(why)),
            None => Ok(Some(Duration::ZERO)),
        }
    }
}

/// Moves new events to the webhook's queue. Returns whether there were any.
async fn enqueue(
    events: &EventDispatcher,
    settings: &config::EventsConfig,
) -> Result<bool, EventSendError> {
    let about_recipients = events
        .read_about_recipients(Webhook, settings, ENQUEUE_BATCH)
        .await?;
    let about_recipients: Vec<NewWebhookEvent> = (about_recipients.into_iter())
        .map(|(event, encoded)| NewWebhookEvent {
            row: event.row,
            notification_id: ordering_key(&event.recipient),
            event_id: encoded.id,
            at: event.at,
            body: encoded.body,
        })
        .collect();
    if !about_recipients.is_empty() {
        events
            .ledger
            .enqueue_recipient_events(&about_recipients)
            .await?;
    }
    let (rows, encoded) = events.read(Webhook, settings, ENQUEUE_BATCH).await?;
    if rows.is_empty() {
        return Ok(!about_recipients.is_empty());
    }
    let ready = encoded.into_iter().map(|(event, encoded)| NewWebhookEvent {
        row: event.row,
        notification_id: event.notification_id,
        event_id: encoded.id,
        at: event.at,
        body: encoded.body,
    });
    let ready: Vec<NewWebhookEvent> = ready.collect();
    events.ledger.enqueue_webhook_events(&rows, &ready).await?;
    Ok(true)
}

/// Posts one event. The error completes the sentence "the webhook ..." and contains no URL.
async fn send(
    events: &EventDispatcher,
    webhook: &config::WebhookConfig,
    event: &DueWebhookEvent,
) -> Result<(), String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default().as_secs().to_string();
    let signature = webhook
        .secret
        .sign(&event.event_id, &now, event.body.as_bytes());
    let mut request = Request::post(webhook.url.clone(), CONTENT_TYPE, event.body.clone());
    for (name, value) in [
        ("webhook-id", &event.event_id),
        ("webhook-timestamp", &now),
        ("webhook-signature", &signature),
    ] {
        // All three values are ASCII.
        if let Ok(value) = HeaderValue::from_str(value) {
            request = request.header(HeaderName::from_static(name), value);
        }
    }
    match events.client.exchange(request, TIMEOUT).await {
        Ok(response) if (200..300).contains(&response.status) => Ok(()),
        Ok(response) => Err(format!("responded with status {}", response.status)),
        Err(failure) => Err(format!("did not respond: {failure}")),
    }
}
