//! Reads an [`Envelope`] from AMQP properties.

use std::sync::Arc;

use chrono::{DateTime, Utc};
use lapin::BasicProperties;
use lapin::message::Delivery;
use lapin::types::{AMQPValue, FieldTable, ShortString};

use crate::intake::decode::{body, times};
use crate::intake::envelope::{Envelope, NEW_SINCE};
use crate::intake::former_key::FormerKey;
use crate::intake::peek::PeekedFields;
use nuncio_config::Channel;
use nuncio_domain::message::trace;
use nuncio_rules::{CLOUD_EVENT_PREFIXES, EventOrigin};
use nuncio_telemetry::traces::Transport;

/// The header prefixes of a binary-mode CloudEvent in the AMQP 1.0 binding.
const AMQP_PREFIXES: &[&str] = &["cloudEvents:", "cloudEvents_"];

/// The prefix in the RabbitMQ binding, which Knative and the Python SDK use.
const RABBITMQ_PREFIXES: &[&str] = &["ce-"];

/// The routing key that an event had before nuncio published it again.
const ROUTING_KEY: &str = "nuncio-routing-key";

/// Precedes the names of an event's `event_headers` when nuncio publishes it. Under their own, the broker or nuncio
/// might give them another meaning.
const EVENT_HEADER_PREFIX: &str = "nuncio-header-";

/// Marks a released message. Its `message-id` may be a key from the outbox, and keeps the rank that it had.
pub const RELEASED: &str = "nuncio-released";

/// The envelope of a delivery from a channel's queue or dead-letter queue.
pub(super) fn of_delivery(channel: &Channel, delivery: &Delivery) -> Envelope {
    let (properties, limit) = (&delivery.properties, channel.max_body_bytes());
    let is_released = properties
        .headers()
        .as_ref()
        .is_some_and(|it| it.inner().contains_key(RELEASED));
    let mut envelope = read(properties, &delivery.data, limit);
    envelope.event = origin(channel, delivery).map(Arc::new);
    let may_be_outranked =
        !is_released && (channel.amqp_message_id_last || channel.rules.is_some());
    // An outranked id is set aside here, so that the quarantine also sees the publishes of one event as one message.
    if let Some(id) = envelope.message_id.take_if(|_| may_be_outranked)
        && channel.rules.is_none()
    {
        let text = body::text(limit, &delivery.data, envelope.content_encoding.as_deref())
            .unwrap_or_default();
        let (fields, key) = PeekedFields::with_key(&text, &envelope);
        if key.is_none() || fields.own_key().is_some() {
            envelope.message_id = Some(id);
        } else {
            envelope.former_key = Some(FormerKey::MessageId(id));
        }
    }
    envelope
}

/// `None` on a channel without rules.
pub(super) fn origin(channel: &Channel, delivery: &Delivery) -> Option<EventOrigin> {
    let rules = channel.rules.as_ref()?;
    let none = FieldTable::default();
    let headers = delivery
        .properties
        .headers()
        .as_ref()
        .unwrap_or(&none)
        .inner();
    let before_death = || {
        let deaths = headers.get("x-death")?.as_array()?.as_slice().iter();
        let mut deaths = deaths.filter_map(|death| Some(death.as_field_table()?.inner()));
        let own = deaths
            .rfind(|death| death.get("queue").and_then(text).as_ref() == Some(&channel.queue))?;
        own.get("routing-keys")?.as_array()?.as_slice().first()
    };
    let earlier = headers
        .get(ROUTING_KEY)
        .or_else(before_death)
        .and_then(text);
    let attributes = headers.iter().filter_map(|(name, value)| {
        let mut prefixes = CLOUD_EVENT_PREFIXES.iter();
        let name = prefixes.find_map(|prefix| name.as_str().strip_prefix(prefix))?;
        Some((name.to_owned(), text(value)?))
    });
    let header = |name: &str| {
        let found = headers
            .iter()
            .find(|(own, _)| own.as_str().eq_ignore_ascii_case(name));
        found.and_then(|(_, value)| text(value))
    };
    Some(EventOrigin {
        headers: rules.listed_headers(|name| {
            header(&format!("{EVENT_HEADER_PREFIX}{name}")).or_else(|| header(name))
        }),
        routing_key: earlier.unwrap_or_else(|| delivery.routing_key.to_string()),
        attributes: attributes.collect(),
        forced_language: None,
    })
}

/// Adds the headers from which an event's origin is read, since nuncio publishes it under its channel's name.
pub fn with_origin(properties: BasicProperties, origin: Option<&EventOrigin>) -> BasicProperties {
    let Some(origin) = origin else {
        return properties;
    };
    let mut headers = properties.headers().clone().unwrap_or_default();
    let attributes = origin
        .attributes
        .iter()
        .map(|(name, value)| (format!("ce-{name}"), value));
    let listed = origin
        .headers
        .iter()
        .map(|(name, value)| (format!("{EVENT_HEADER_PREFIX}{name}"), value));
    for (name, value) in attributes
        .chain(listed)
        .chain([(ROUTING_KEY.to_owned(), &origin.routing_key)])
    {
        headers.insert(name.into(), AMQPValue::LongString(value.as_str().into()));
    }
    properties.with_headers(headers)
}

/// A header in the string form that CloudEvents defines for its type.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "no attribute has another type"
)]
fn text(value: &AMQPValue) -> Option<String> {
    Some(match value {
        AMQPValue::LongString(text) => text.to_string(),
        AMQPValue::Boolean(truth) => truth.to_string(),
        AMQPValue::ShortShortInt(number) => number.to_string(),
        AMQPValue::ShortInt(number) => number.to_string(),
        AMQPValue::ShortUInt(number) => number.to_string(),
        AMQPValue::LongInt(number) => number.to_string(),
        AMQPValue::LongUInt(number) => number.to_string(),
        AMQPValue::LongLongInt(number) => number.to_string(),
        AMQPValue::Timestamp(time) => moment(Some(*time))?.to_rfc3339(),
        _ => return None,
    })
}

/// Reads the properties. `limit` is the largest body, in bytes.
///
/// `ce-` headers identify only a message without a stream. The stored key of any other comes from `stream` and `seq`, and
/// a repeat with another key would be sent again.
fn read(properties: &BasicProperties, body: &[u8], limit: usize) -> Envelope {
    let mut envelope = Envelope::from(properties);
    let attribute = |name| event(properties.headers().as_ref()?, RABBITMQ_PREFIXES, name);
    if envelope.cloud_event.is_none() {
        envelope.cloud_event = attribute("source").zip(attribute("id")).filter(|_| {
            body::text(limit, body, envelope.content_encoding.as_deref()).is_ok_and(|text| {
                let fields = PeekedFields::read(&text);
                fields.is_ok_and(|fields| fields.stream().unwrap_or_default().is_empty())
            })
        });
    }
    envelope
}

impl From<&BasicProperties> for Envelope {
    fn from(properties: &BasicProperties) -> Self {
        let headers = properties.headers().as_ref();
        let event = |prefixes: &[&str], name: &str| event(headers?, prefixes, name);
        let header = |name: &str| headers.and_then(|headers| headers.inner().get(name));
        let traceparent = header(trace::TRACEPARENT).and_then(AMQPValue::as_long_string);
        let new_since = header(NEW_SINCE);
        Self {
            message_id: properties.message_id().as_ref().map(ToString::to_string),
            content_type: properties.content_type().as_ref().map(ToString::to_string),
            content_encoding: (properties.content_encoding().as_ref()).map(ToString::to_string),
            cloud_event: event(AMQP_PREFIXES, "source").zip(event(AMQP_PREFIXES, "id")),
            time: event(AMQP_PREFIXES, "time")
                .or_else(|| event(RABBITMQ_PREFIXES, "time"))
                .and_then(|time| times::instant(&time))
                .or_else(|| moment(*properties.timestamp())),
            traceparent: traceparent.map(ToString::to_string),
            transport: Transport::Amqp,
            new_since: new_since.and_then(|since| moment(since.as_timestamp())),
            ..Self::default()
        }
    }
}

/// An attribute of a CloudEvent in binary mode. A header that is not a string counts as absent.
fn event(headers: &FieldTable, prefixes: &[&str], name: &str) -> Option<String> {
    prefixes.iter().find_map(|prefix| {
        let name = ShortString::from(format!("{prefix}{name}"));
        let value = headers.inner().get(&name)?;
        value.as_long_string().map(ToString::to_string)
    })
}

/// AMQP counts seconds. Some clients write milliseconds, others zero for "unset".
fn moment(since_1970: Option<u64>) -> Option<DateTime<Utc>> {
    match i64::try_from(since_1970?).ok()? {
        0 => None,
        seconds @ ..100_000_000_000 => DateTime::from_timestamp(seconds, 0), // until the year 5138
        milliseconds => DateTime::from_timestamp_millis(milliseconds),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ce_headers_identify_a_message_only_if_it_had_no_other_key() {
        let event = |extra: &[(&str, &str)], body: &str| {
            let mut headers = FieldTable::default();
            let sdk = [
                ("ce-source", "/s"),
                ("ce-id", "new"),
                ("ce-time", "2026-02-11T04:12:00.5Z"),
            ];
            for (name, value) in sdk.iter().chain(extra) {
                headers.insert((*name).into(), AMQPValue::LongString((*value).into()));
            }
            let properties = BasicProperties::default().with_headers(headers);
            let envelope = read(&properties, body.as_bytes(), 100);
            assert_eq!(envelope.time.map(|at| at.timestamp()), Some(1_770_783_120));
            envelope.cloud_event.map(|(_, id)| id)
        };
        let amqp = [("cloudEvents:source", "/s"), ("cloudEvents:id", "old")];
        assert_eq!(event(&[], "{}").as_deref(), Some("new"));
        assert_eq!(
            event(&[], r#"{"stream":"","seq":0}"#).as_deref(),
            Some("new")
        );
        assert_eq!(event(&amqp, "{}").as_deref(), Some("old"));
        assert_eq!(event(&[], r#"{"stream":"a","seq":1}"#), None);
    }

    #[test]
    fn a_message_id_is_the_key_of_last_resort_and_otherwise_the_former_key() {
        let channel = crate::intake::rules_tests::channel("sms", "");
        let (in_stream, event) = (r#"{"stream":"s","seq":1}"#, ["ce-source", "ce-id"]);
        for (body, names, key, has_former_key) in [
            ("{}", &[][..], "id", false),
            (r#"{"key":"own","stream":"s","seq":1}"#, &[], "own", false),
            (in_stream, &[], "s#1", true),
            ("{}", &event, "1 1", true),
            (in_stream, &[RELEASED], "id", false),
        ] {
            let mut headers = FieldTable::default();
            for name in names {
                headers.insert((*name).into(), AMQPValue::LongString("1".into()));
            }
            let mut delivery = Delivery::mock(1, "".into(), "".into(), false, body.into());
            delivery.properties = BasicProperties::default()
                .with_message_id("id".into())
                .with_headers(headers);
            let envelope = of_delivery(&channel, &delivery);
            let (_, found) = PeekedFields::with_key(body.as_bytes(), &envelope);
            let former = has_former_key.then(|| FormerKey::MessageId("id".into()));
            let expected = (Some(key), former);
            assert_eq!((found.as_deref(), envelope.former_key), expected, "{body}");
        }
    }

    #[test]
    fn a_timestamp_is_read_in_seconds_or_milliseconds_and_a_zero_is_none() {
        let at = |since| moment(Some(since)).map(|at| at.timestamp());
        assert_eq!(at(1_770_783_120), Some(1_770_783_120));
        assert_eq!(at(1_770_783_120_500), Some(1_770_783_120));
        assert_eq!(at(0), None);
        assert_eq!(at(u64::MAX), None);
    }
}
