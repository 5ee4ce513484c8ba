//! Recovers the keys of quarantined messages, so that the application can learn what became of them.

use super::batch::TOO_OLD_TO_KNOW;
use super::decode::{MAX_NAME_BYTES, body};
use super::envelope::Envelope;
use super::peek::PeekedFields;
use nuncio_config::Channel;
use nuncio_domain::phase::Phase;
use nuncio_ledger::quarantine::Quarantined;
use nuncio_ledger::quarantine::keys::KeyedMessage;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_rules::Rules;

/// Links stored messages of a channel to their keys, where those are known. Idempotent.
#[nuncio_runtime::boxed]
pub async fn link(
    ledger: &Ledger,
    channel: &Channel,
    messages: &[Quarantined],
) -> Result<(), LedgerError> {
    let (rules, channel) = (channel.rules.as_deref(), &*channel.name);
    let keyed: Vec<_> = messages
        .iter()
        .filter_map(|it| identify(rules, it))
        .collect();
    match ledger.link_quarantined(channel, &keyed).await {
        // A bad message must not be able to block its queue.
        Err(error) if error.is_data_error() => {
            tracing::warn!(channel, %error, "cannot record the keys of quarantined messages");
            Ok(())
        }
        linked => linked,
    }
}

fn identify<'m>(rules: Option<&Rules>, quarantined: &'m Quarantined) -> Option<KeyedMessage<'m>> {
    let stored = &quarantined.message;
    let mut text = body::text(stored.body.len(), &stored.body, None).unwrap_or_default();
    let mut envelope = Envelope::default();
    if let Some((rules, event)) = rules.zip(stored.event.as_ref()) {
        text = rules.identify(&text, Some(&event.origin)).into();
    } else {
        envelope.message_id.clone_from(&stored.message_id);
        envelope.content_type.clone_from(&stored.content_type);
        envelope.cloud_event.clone_from(&stored.cloud_event);
    }
    let (fields, key) = PeekedFields::with_key(&text, &envelope);
    let key = key.filter(|key| (1..=MAX_NAME_BYTES).contains(&key.len()) && !key.contains('\0'))?;
    let mut metadata = fields.metadata();
    metadata.retain(|name, value| !name.contains('\0') && !value.contains('\0'));
    Some(KeyedMessage {
        quarantined,
        key,
        metadata,
        phase: match quarantined.reason {
            TOO_OLD_TO_KNOW => Phase::Unconfirmed,
            _ => Phase::Failed,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_ledger::quarantine::StoredMessage;

    fn key_of(body: &str, message_id: Option<&str>, content_type: Option<&str>) -> Option<String> {
        let quarantined = Quarantined {
            queue: "queue".into(),
            reason: "wrong_shape",
            detail: String::new(),
            detail_without_hashes: None,
            person: None,
            message: StoredMessage {
                body: body.into(),
                message_id: message_id.map(Into::into),
                content_type: content_type.map(Into::into),
                ..StoredMessage::default()
            },
        };
        identify(None, &quarantined).map(|message| message.key)
    }

    #[test]
    fn the_key_is_the_one_that_a_valid_message_would_have_had() {
        let event = Some("application/cloudevents+json");
        for (body, message_id, content_type, key) in [
            (r#"{"key":"own","to":1}"#, Some("id"), None, Some("own")),
            ("\u{feff}{\"key\":\"own\"}", None, None, Some("own")),
            (r#"{"stream":"s","seq":7}"#, Some("id"), None, Some("id")),
            (r#"{"stream":"s","seq":7}"#, Some(""), None, Some("s#7")),
            ("not JSON", Some("id"), None, Some("id")),
            (r#"{"source":"/a","id":"1"}"#, None, event, Some("/a 1")),
            (r#"{"data":{"key":"own"}}"#, None, event, Some("own")),
            (r#"{"data":{"key":"own"}}"#, None, None, None),
            (r#"{"key":""}"#, Some("id"), None, None),
            (r#"{"key":"a\u0000"}"#, None, None, None),
            ("not JSON", None, None, None),
        ] {
            let found = key_of(body, message_id, content_type);
            assert_eq!(found.as_deref(), key, "{body}");
        }
    }
}
