//! Reads an [`Envelope`] from the headers of a request.

use std::sync::Arc;

use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use percent_encoding::percent_decode_str;

use super::problem::Problem;
use nuncio_domain::message::trace::{self, TRACEPARENT};
use nuncio_engine::intake::decode::times::instant;
use nuncio_engine::intake::envelope::Envelope;
use nuncio_engine::intake::former_key::FormerKey;
use nuncio_rules::{EventOrigin, Rules};
use nuncio_telemetry::traces::Transport;

const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// The envelope of each message in the body. `decode_ce_headers` is the setting of that name.
pub(super) fn envelope(headers: &HeaderMap, decode_ce_headers: bool) -> Result<Envelope, Problem> {
    let content_type = header(headers, CONTENT_TYPE.as_str()).unwrap_or_default();
    let media_type = content_type.split(';').next().unwrap_or_default();
    let media_type = media_type.trim().to_ascii_lowercase();
    if !["application/json", "application/cloudevents+json"].contains(&&*media_type) {
        let detail = "send JSON, with the header Content-Type: application/json";
        let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        return Err(Problem::new(status, "not_json", detail));
    }
    let attribute = |name: &str| match header(headers, name) {
        Some(value) if decode_ce_headers => decode_attribute(name, value).map(Some),
        value => Ok(value.map(str::to_owned)),
    };
    // Validated here, because every message of an array gets a copy.
    let traceparent = header(headers, TRACEPARENT).and_then(trace::read);
    // No key was ever made from these, so they are always decoded.
    let attributes = headers.iter().filter_map(|(header, value)| {
        let name = header.as_str().strip_prefix("ce-")?;
        let value = str::from_utf8(value.as_bytes()).ok()?.trim();
        let decoded = decode_attribute(header.as_str(), value);
        Some((
            name.to_owned(),
            decoded.unwrap_or_else(|_| value.to_owned()),
        ))
    });
    let origin = EventOrigin {
        attributes: attributes.collect(),
        ..EventOrigin::default()
    };
    let cloud_event = attribute("ce-source")?.zip(attribute("ce-id")?);
    let as_sent = |name| header(headers, name).map(str::to_owned);
    let former_key = as_sent("ce-source")
        .zip(as_sent("ce-id"))
        .filter(|undecoded| cloud_event.as_ref() != Some(undecoded))
        .map(|(source, id)| FormerKey::CloudEvent(source, id));
    Ok(Envelope {
        event: Some(origin.into()),
        message_id: header(headers, IDEMPOTENCY_KEY).map(unquote),
        content_type: Some(media_type),
        cloud_event,
        former_key,
        traceparent: traceparent.map(str::to_owned),
        transport: Transport::Http,
        time: attribute("ce-time")?.and_then(|time| instant(&time)),
        ..Envelope::default()
    })
}

/// The envelope with the `event_headers` of one channel. The values of a repeated header are joined by commas.
pub(super) fn event_envelope(envelope: &Envelope, headers: &HeaderMap, rules: &Rules) -> Envelope {
    let listed = rules.listed_headers(|name| {
        let values = headers.get_all(name).into_iter();
        let values: Vec<&str> = values
            .filter_map(|value| str::from_utf8(value.as_bytes()).ok())
            .collect();
        (!values.is_empty()).then(|| values.join(", "))
    });
    let mut envelope = envelope.clone();
    if !listed.is_empty() {
        Arc::make_mut(envelope.event.get_or_insert_default()).headers = listed;
    }
    envelope
}

/// Whether [`envelope`] ignores an `Idempotency-Key`, because it is not ASCII.
pub(super) fn has_unreadable_key(headers: &HeaderMap) -> bool {
    headers.contains_key(IDEMPOTENCY_KEY) && header(headers, IDEMPOTENCY_KEY).is_none()
}

/// How the whole body is compressed.
pub(super) fn content_encoding(headers: &HeaderMap) -> Option<&str> {
    header(headers, CONTENT_ENCODING.as_str())
}

fn header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    Some(headers.get(name)?.to_str().ok()?.trim())
}

/// Unquotes a value and percent-decodes it once, as the CloudEvents HTTP binding requires.
fn decode_attribute(name: &str, value: &str) -> Result<String, Problem> {
    let value = unquote(value);
    match percent_decode_str(&value).decode_utf8() {
        // A source is a URI and has no spaces, so this `%20` is the URI's own, from a client that does not encode.
        Ok(decoded) if name == "ce-source" && decoded.contains(' ') => Ok(value.clone()),
        Ok(decoded) => Ok(decoded.into_owned()),
        Err(_) => Err(Problem::bad_key(format!(
            "the header {name} is not percent-encoded UTF-8: write a percent sign as %25"
        ))),
    }
}

/// Accepts a bare value or an RFC 8941 quoted string.
fn unquote(value: &str) -> String {
    match value.strip_circumfix('"', '"') {
        Some(text) => text.replace("\\\"", "\"").replace("\\\\", "\\"),
        None => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

    use super::*;

    #[test]
    fn an_attribute_is_unquoted_and_decoded_once() {
        for (name, sent, expected) in [
            ("ce-id", "order%2042", Some("order 42")),
            ("ce-id", "%e2%82%AC+1", Some("€+1")),
            ("ce-id", "%2520", Some("%20")),
            ("ce-id", "\"a b%21\"", Some("a b!")),
            ("ce-id", "50%", Some("50%")),
            ("ce-id", "%C0%A0", None),
            ("ce-source", "%2Fmy%2520shop", Some("/my%20shop")),
            ("ce-source", "/my%20shop", Some("/my%20shop")),
        ] {
            let decoded = decode_attribute(name, sent).ok();
            assert_eq!(decoded.as_deref(), expected, "{sent}");
        }
    }

    #[test]
    fn every_encoded_id_decodes_to_itself() {
        let alphabet: Vec<char> = "a2F0%+ \"\\é€\n".chars().collect();
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..1000 {
            let id: String = (0..8).filter_map(|_| random.choice(&alphabet)).collect();
            let sent = utf8_percent_encode(&id, NON_ALPHANUMERIC).to_string();
            assert_eq!(decode_attribute("ce-id", &sent).ok(), Some(id));
        }
    }
}
