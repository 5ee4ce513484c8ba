//! Decodes an event on a channel with rules.

use chrono::{DateTime, Utc};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{
    CANCELS, DecodedMessage, MAX_NAME_BYTES, Rejection, SKIPPED, decode_finished,
    is_structured_event, json, personal, reject_field, times,
};
use crate::intake::envelope::Envelope;
use crate::intake::peek::PeekedFields;
use nuncio_config::Channel;
use nuncio_domain::message::notification::RenderedBy;
use nuncio_rules::{RenderedMessage, RuleError, Rules};

/// Nothing in the event or its envelope is read as a key, or proves a duplicate, unless a rule says so. Only a rule
/// without a key takes a post's `Idempotency-Key` or CloudEvent id.
pub(super) fn decode(
    channel: &Channel,
    rules: &Rules,
    text: &[u8],
    envelope: &Envelope,
) -> Result<DecodedMessage, Rejection> {
    let mut rendered = rules
        .render(text, envelope.event.as_deref(), channel.smtputf8())
        .map_err(|error| rejection(error, text))?;
    if rendered.cancels {
        return Err(cancellation(&rendered));
    }
    let of_message = Envelope {
        random_id: envelope.random_id,
        message_id: envelope.random_id.and_then(|_| envelope.message_id.clone()),
        cloud_event: envelope
            .random_id
            .filter(|_| channel.key_optional)
            .and_then(|_| cloud_event(text, envelope)),
        traceparent: envelope.traceparent.clone(),
        ..Envelope::default()
    };
    let entries = std::mem::take(&mut rendered.entries);
    let decode_one = |json: &[u8], language: &str| -> Result<DecodedMessage, Rejection> {
        let mut decoded = decode_finished(channel, json, &of_message)?;
        let notification = &mut decoded.notification;
        if rendered.has_time && notification.occurred_at.is_none() {
            return reject_field(
                "bad_time",
                "occurred_at",
                "\"occurred_at\" is empty or zero",
            );
        }
        notification.content.event_time = notification.occurred_at;
        notification.content.rendered_by = Some(RenderedBy {
            rule: rendered.rule.to_owned(),
            language: language.to_owned(),
        });
        let declared = notification
            .occurred_at
            .or_else(|| envelope_time(text, envelope));
        notification.occurred_at = envelope.new_since.or(declared);
        decoded.recipients.dropped.clone_from(&rendered.dropped);
        Ok(decoded)
    };
    let decoded = if entries.is_empty() {
        decode_one(&rendered.json, &rendered.language)
    } else {
        let copies = entries.into_iter().map(|entry| {
            let copy = entry.copy.map_err(|error| rejection(error, text));
            (
                entry.field,
                copy.and_then(|it| decode_one(&it.json, &it.language)),
            )
        });
        personal::join(channel, copies)
    };
    decoded.map_err(|rejection| Rejection {
        detail: format!("{}: {}", rendered.rule, rejection.detail),
        ..rejection
    })
}

/// The source and id of a CloudEvent in either mode.
fn cloud_event(text: &[u8], envelope: &Envelope) -> Option<(String, String)> {
    #[derive(Default, Deserialize)]
    struct CloudEvent {
        source: String,
        id: String,
    }
    if !is_structured_event(envelope) {
        return envelope.cloud_event.clone();
    }
    let event = json::parse::<CloudEvent>(text).unwrap_or_default();
    Some((event.source, event.id))
}

/// The time that a plain message would have without an `occurred_at`.
fn envelope_time(text: &[u8], envelope: &Envelope) -> Option<DateTime<Utc>> {
    #[derive(Deserialize)]
    struct CloudEvent {
        time: String,
    }
    let event = is_structured_event(envelope).then(|| json::parse::<CloudEvent>(text).ok());
    let time = event
        .flatten()
        .and_then(|event| times::instant(&event.time));
    time.or(envelope.time)
}

fn cancellation(rendered: &RenderedMessage<'_>) -> Rejection {
    let key = PeekedFields::read(&rendered.json)
        .ok()
        .and_then(|fields| fields.own_key());
    match key.filter(|key| (1..=MAX_NAME_BYTES).contains(&key.len()) && !key.contains('\0')) {
        Some(key) => Rejection {
            cancelled_key: Some(key.into()),
            ..Rejection::new(CANCELS, rendered.rule)
        },
        None => {
            let detail = format!(
                "{}: the key needs 1 to {MAX_NAME_BYTES} bytes without U+0000",
                rendered.rule
            );
            Rejection {
                field: Some("key".into()),
                ..Rejection::new("bad_key", detail)
            }
        }
    }
}

fn rejection(error: RuleError, text: &[u8]) -> Rejection {
    match error {
        // Syntax and encoding errors are explained as for any message.
        RuleError::Malformed(why) => json::parse::<IgnoredAny>(text)
            .err()
            .unwrap_or_else(|| Rejection::new("wrong_shape", why)),
        RuleError::NoRule(hint) => Rejection::new(
            "no_rule",
            format!("no rule matches, so correct or add one: {hint}"),
        ),
        RuleError::Skipped(rule) => Rejection::new(SKIPPED, rule),
        RuleError::Failed { field, detail } => Rejection {
            field: Some(field),
            ..Rejection::new("render_failed", detail)
        },
    }
}
