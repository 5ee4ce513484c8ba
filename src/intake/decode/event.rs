//! Decodes an event on a channel with rules.

use serde::de::IgnoredAny;

use super::{DecodedMessage, Rejection, SKIPPED, decode_finished, json, reject_field};
use crate::config::Channel;
use crate::intake::envelope::Envelope;
use crate::rules::{RuleError, Rules};

/// Nothing in the event or its envelope is read as a key or a time, unless a rule says so.
pub(super) fn decode(
    channel: &Channel,
    rules: &Rules,
    text: &[u8],
    envelope: &Envelope,
) -> Result<DecodedMessage, Rejection> {
    let rendered = rules
        .render(text, envelope.event.as_deref())
        .map_err(|error| rejection(error, text))?;
    let trace = Envelope {
        traceparent: envelope.traceparent.clone(),
        ..Envelope::default()
    };
    let decoded = decode_finished(channel, &rendered.json, &trace).and_then(|mut decoded| {
        let notification = &mut decoded.notification;
        if notification.occurred_at.is_none() {
            return reject_field(
                "bad_time",
                "occurred_at",
                "\"occurred_at\" is empty or zero",
            );
        }
        notification.content.event_time = notification.occurred_at;
        notification.occurred_at = envelope.new_since.or(notification.occurred_at);
        Ok(decoded)
    });
    decoded.map_err(|rejection| Rejection {
        detail: format!("{}: {}", rendered.rule, rejection.detail),
        ..rejection
    })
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
