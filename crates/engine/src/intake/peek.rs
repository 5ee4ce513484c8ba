//! Lenient access to a message's identifying fields, without validating it.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::decode::json::parse;
use super::decode::recipients::Mailboxes;
use super::decode::string_map::Scalar;
use super::decode::{MAX_BODY_BYTES, Rejection, event_key, is_structured_event, stream_key};
use super::envelope::Envelope;
use nuncio_domain::time_zone::TimeZone;

/// The unvalidated fields that route and identify a message.
#[derive(Debug, Default, Deserialize)]
pub struct PeekedFields<'a> {
    #[serde(borrow)]
    channel: Option<&'a RawValue>,
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    stream: Option<&'a RawValue>,
    #[serde(borrow)]
    seq: Option<&'a RawValue>,
    #[serde(borrow)]
    to: Option<&'a RawValue>,
    #[serde(borrow)]
    cc: Option<&'a RawValue>,
    #[serde(borrow)]
    bcc: Option<&'a RawValue>,
    #[serde(borrow)]
    metadata: Option<&'a RawValue>,
    #[serde(borrow)]
    send_at: Option<&'a RawValue>,
    #[serde(borrow)]
    time_zone: Option<&'a RawValue>,
    #[serde(borrow)]
    /// The message of a CloudEvent.
    pub data: Option<&'a RawValue>,
}

impl<'a> PeekedFields<'a> {
    /// Parses any JSON object.
    pub fn read(text: &'a [u8]) -> Result<Self, Rejection> {
        parse(text)
    }

    /// The fields of a message, which may be inside a CloudEvent, and the key that the decoder would give it.
    #[must_use]
    pub fn with_key(text: &'a [u8], envelope: &Envelope) -> (Self, Option<String>) {
        #[derive(Deserialize)]
        struct EventName {
            source: String,
            id: String,
        }
        let mut fields = Self::read(text).unwrap_or_default();
        let mut event = envelope.cloud_event.clone();
        if is_structured_event(envelope) {
            let name = serde_json::from_slice::<EventName>(text).ok();
            event = name.map(|name| (name.source, name.id));
            let data = fields.data.map(|data| data.get().as_bytes());
            fields = Self::read(data.unwrap_or_default()).unwrap_or_default();
        }
        let key = fields
            .own_key()
            .or_else(|| envelope.message_id.clone().filter(|id| !id.is_empty()))
            .or_else(|| event.and_then(|(source, id)| event_key(&source, &id)))
            .or_else(|| fields.key());
        (fields, key)
    }
}

impl PeekedFields<'_> {
    fn text(value: Option<&RawValue>) -> Option<String> {
        serde_json::from_str(value?.get()).ok()
    }

    /// The `channel` field.
    #[must_use]
    pub fn channel(&self) -> Option<String> {
        Self::text(self.channel)
    }

    /// The `time_zone` field, if it names a zone.
    #[must_use]
    pub fn time_zone(&self) -> Option<TimeZone> {
        TimeZone::named(&Self::text(self.time_zone)?)
    }

    /// The `key` field.
    #[must_use]
    pub fn own_key(&self) -> Option<String> {
        Self::text(self.key)
    }

    /// The entries of `to`, `cc` and `bcc`, as written.
    #[must_use]
    pub fn recipients(&self) -> Vec<String> {
        let fields = [self.to, self.cc, self.bcc].into_iter().flatten();
        let fields = fields.filter_map(|field| serde_json::from_str::<Mailboxes>(field.get()).ok());
        let entries = fields.flat_map(Mailboxes::into_texts);
        entries.filter(|entry| !entry.is_empty()).collect()
    }

    /// The `stream` field.
    #[must_use]
    pub fn stream(&self) -> Option<String> {
        Self::text(self.stream)
    }

    /// The `send_at` field, as written.
    #[must_use]
    pub fn send_at(&self) -> Option<String> {
        Self::text(self.send_at)
    }

    /// The metadata entries whose values are valid. None if there are more than a message may have.
    #[must_use]
    pub fn metadata(&self) -> BTreeMap<String, String> {
        let entries = self.metadata.map(RawValue::get);
        let entries = entries.filter(|entries| entries.len() <= MAX_BODY_BYTES);
        let entries = entries.and_then(|entries| serde_json::from_str(entries).ok());
        let entries: BTreeMap<String, &RawValue> = entries.unwrap_or_default();
        let texts = entries.into_iter().filter_map(|(name, value)| {
            let value: Scalar = serde_json::from_str(value.get()).ok()?;
            Some((name, Option::<String>::from(value)?))
        });
        texts.collect()
    }

    /// The `key` field, or else the key derived from `stream` and `seq`.
    #[must_use]
    pub fn key(&self) -> Option<String> {
        let derived = || {
            let stream = self.stream().filter(|stream| !stream.is_empty())?;
            Some(stream_key(
                &stream,
                serde_json::from_str(self.seq?.get()).ok()?,
            ))
        };
        Self::text(self.key).or_else(derived)
    }
}
