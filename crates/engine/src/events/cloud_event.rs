//! Encodes a change as a CloudEvent 1.0 (<https://github.com/cloudevents/spec>) in structured JSON mode.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use serde::Serialize;
use serde_json::{Map, Value, json};
use uuid::Uuid;

use nuncio_domain::event::{EncodedEvent, KEY_CONFLICT_EVENT, QUARANTINE_EVENT};
use nuncio_ledger::event::PendingEvent;
use nuncio_ledger::event::recipient::{RecipientEvent, ordering_key};

#[derive(Serialize)]
struct CloudEvent<'e, D> {
    specversion: &'static str,
    id: &'e str,
    source: &'static str,
    r#type: String,
    time: DateTime<Utc>,
    datacontenttype: &'static str,
    data: D,
}

/// The JSON of a CloudEvent.
fn to_json(id: &str, r#type: String, time: DateTime<Utc>, data: impl Serialize) -> String {
    let event = CloudEvent {
        specversion: "1.0",
        id,
        source: "nuncio",
        r#type,
        time,
        datacontenttype: "application/json",
        data,
    };
    // Serializing strings, numbers and times cannot fail.
    serde_json::to_string(&event).unwrap_or_default()
}

/// Never includes message content. Unknown values are omitted.
#[derive(Serialize)]
struct StatusEventData<'e> {
    id: Uuid,
    channel: &'e str,
    key: &'e str,
    #[serde(skip_serializing_if = "Option::is_none")]
    message_key: Option<&'e str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<&'e str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<&'e str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seq: Option<i64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: &'e BTreeMap<String, String>,
    phase: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    provider: Option<&'e str>,
    possible_duplicates: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    proof: Option<&'e str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delivery: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'e str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error_code: Option<&'e str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason_text: Option<&'e str>,
    accepted_at: DateTime<Utc>,
    #[serde(skip_serializing_if = "Option::is_none")]
    settled_at: Option<DateTime<Utc>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delivery_at: Option<DateTime<Utc>>,
}

/// Returns `None` if the notification was pruned.
pub(super) fn encode(event: &PendingEvent) -> Option<EncodedEvent> {
    let about = event.details.as_ref()?;
    let change = event.change.as_str();
    let id = event.change.id(event.notification_id, event.attempt);
    let data = StatusEventData {
        id: event.notification_id,
        channel: &about.channel,
        key: &about.key,
        message_key: about.message_key.as_deref(),
        to: about.recipient.as_deref(),
        stream: about.stream.as_deref(),
        seq: about.seq,
        metadata: &about.metadata,
        phase: about.phase.as_str(),
        provider: about.provider.as_deref(),
        possible_duplicates: about.possible_duplicates,
        proof: about.settled_by.as_deref(),
        delivery: about.delivery.map(|delivery| delivery.as_str()),
        reason: about.reason.as_deref(),
        error_code: about.error_code.as_deref(),
        reason_text: about.reason_text.as_deref(),
        accepted_at: about.accepted_at,
        settled_at: about.settled_at,
        delivery_at: about.delivery_at,
    };
    let body = to_json(&id, format!("nuncio.notification.{change}"), event.at, data);
    let routing_key = format!("{}.{change}", about.channel);
    Some(EncodedEvent {
        id,
        ordering_key: event.notification_id,
        at: event.at,
        routing_key,
        body,
    })
}

/// Encodes an event of an optional topic.
pub(super) fn encode_topical(event: &RecipientEvent) -> EncodedEvent {
    let (id, name) = (event.id.to_string(), format!("nuncio.{}", event.name));
    let mut data: Map<String, Value> = serde_json::from_str(&event.data).unwrap_or_default();
    let channel = event.channel.as_deref().unwrap_or_default();
    let routing_key = if event.name == QUARANTINE_EVENT {
        // Consumers may rely on the fields that every final notification has.
        data.insert("accepted_at".into(), json!(event.at));
        data.insert("settled_at".into(), json!(event.at));
        format!("{channel}.quarantined")
    } else if event.name == KEY_CONFLICT_EVENT {
        // Three words, like those below.
        format!("{channel}.{KEY_CONFLICT_EVENT}")
    } else {
        data.insert("recipient_id".into(), hex::encode(&event.recipient).into());
        // Three words, so that no binding for `CHANNEL.TYPE` matches it.
        name.clone()
    };
    let body = to_json(&id, name, event.at, data);
    EncodedEvent {
        id,
        ordering_key: ordering_key(&event.recipient),
        at: event.at,
        routing_key,
        body,
    }
}
