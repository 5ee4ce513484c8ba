//! Reads an [`Envelope`] from AMQP properties.

use chrono::{DateTime, Utc};
use lapin::BasicProperties;
use lapin::types::{AMQPValue, FieldTable, ShortString};

use crate::domain::message::trace;
use crate::intake::decode::{body, times};
use crate::intake::envelope::{Envelope, NEW_SINCE};
use crate::intake::peek::PeekedFields;

/// The header prefixes of a binary-mode CloudEvent in the AMQP 1.0 binding.
const AMQP_PREFIXES: &[&str] = &["cloudEvents:", "cloudEvents_"];

/// The prefix in the RabbitMQ binding, which Knative and the Python SDK use.
const RABBITMQ_PREFIXES: &[&str] = &["ce-"];

/// The envelope of a delivery. `limit` is the largest body, in bytes.
///
/// `ce-` headers identify only a message without a stream. Releases that ignore them derive its key from `stream` and
/// `seq`, and another key would send it twice.
pub(super) fn read(properties: &BasicProperties, body: &[u8], limit: usize) -> Envelope {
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
    fn a_timestamp_is_read_in_seconds_or_milliseconds_and_a_zero_is_none() {
        let at = |since| moment(Some(since)).map(|at| at.timestamp());
        assert_eq!(at(1_770_783_120), Some(1_770_783_120));
        assert_eq!(at(1_770_783_120_500), Some(1_770_783_120));
        assert_eq!(at(0), None);
        assert_eq!(at(u64::MAX), None);
    }
}
