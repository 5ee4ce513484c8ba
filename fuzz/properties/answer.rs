//! Any response yields an outcome. It is accepted only with the proof that its rule requires, and its stored text is
//! sanitized and short.
//!
//! An input is a line `channel|status`, header lines, an empty line, and the body.

use std::time::Duration;

use super::{channel, dialects, line, log, text};
use chrono::{DateTime, TimeDelta, Utc};
use nuncio::config::Channel;
use nuncio::domain::message::identity::notification_id;
use nuncio::domain::message::notification::{Content, Kind, Notification};
use nuncio::domain::send::outcome::{LookupResult, Outcome};
use nuncio::provider::client::MAX_RESPONSE_BYTES;
use nuncio::provider::{LookupQuery, LookupStep, Response};
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

/// The recipient of every message.
const TO: &str = "+4915112345678";
const MAIL: &str = "ann@example.org";
const KEY: &str = "order/42";
const TEXT: &str = "Your code is 1234";

/// The maximum length of an id, and of a text: "HTTP", a status, 300 characters and a reason.
const MAX_ID_LENGTH: usize = 200;
const MAX_TEXT_LENGTH: usize = 400;

/// The maximum `Retry-After`: one year.
const MAX_RETRY_AFTER: Duration = Duration::from_hours(366 * 24);

/// Panics if a property is violated. Returns the input's classification as a send response and as a lookup response.
pub fn hold(input: &[u8]) -> [&'static str; 2] {
    let (channel, answer) = answer(input);
    [request(channel, &answer), look_up(channel, &answer)]
}

fn request(channel: &Channel, answer: &Response) -> &'static str {
    let adapter = &channel.providers[0].adapter;
    let outcome = adapter.outcome(answer);
    assert_eq!(
        outcome,
        adapter.outcome(answer),
        "classification is not deterministic"
    );
    let kind = match &outcome {
        Outcome::Accepted { already: false, .. } => "accepted",
        Outcome::Accepted { already: true, .. } => "already",
        Outcome::Refused { .. } => "refused",
        Outcome::NotSent { cause, .. } => cause.as_str(),
        Outcome::Unknown { cause, .. } => cause.as_str(),
    };
    has_proof(channel, answer, &outcome);
    outcome_is_clean(channel, outcome);
    kind
}

fn look_up(channel: &Channel, answer: &Response) -> &'static str {
    let adapter = &channel.providers[0].adapter;
    let notification = notification(channel);
    let query = lookup_query(channel, &notification);
    let look = || {
        let search = adapter.look_up(&query, std::slice::from_ref(answer));
        lookup_result(search).expect("one response completes the search")
    };
    let found = look();
    assert_eq!(found, look(), "the lookup result is not deterministic");
    log::assert_supported(&channel.name, &query, answer, &found);
    match found {
        LookupResult::Found(records) => {
            let ids: Vec<String> = records.iter().map(|record| record.id()).collect();
            assert!(ids.is_sorted_by(|a, b| a < b), "duplicate id: {ids:?}");
            ids.iter().for_each(|id| id_is_clean(id));
            "log: found"
        }
        LookupResult::Refused(_) => "log: refused",
        LookupResult::Absent => "log: absent",
        LookupResult::Failed { retry_after, text } => {
            text_is_clean(&text, recipient(channel));
            assert!(retry_after.is_none_or(|wait| wait <= MAX_RETRY_AFTER));
            "log: failed"
        }
    }
}

fn recipient(channel: &Channel) -> &'static str {
    match channel.kind {
        Kind::Sms => TO,
        Kind::Email => MAIL,
    }
}

pub(super) fn notification(channel: &Channel) -> Notification {
    Notification {
        id: notification_id(&channel.name, KEY),
        channel: channel.name.clone(),
        key: KEY.to_owned(),
        to: recipient(channel).to_owned(),
        content: Content {
            text: Some(TEXT.to_owned()),
            ..Content::default()
        },
        send_at: None,
        expires_at: None,
        occurred_at: None,
        stream: None,
        seq: None,
    }
}

/// A lookup with a ten-second range.
pub(super) fn lookup_query<'q>(
    channel: &'q Channel,
    notification: &'q Notification,
) -> LookupQuery<'q> {
    let from = DateTime::<Utc>::UNIX_EPOCH + TimeDelta::days(20_000);
    LookupQuery {
        message: channel.message(notification, 1),
        from,
        until: from + TimeDelta::seconds(10),
    }
}

fn answer(input: &[u8]) -> (&'static Channel, Response) {
    let (name, answer) = read(input);
    (channel(name), answer)
}

/// Parses an input into its channel and response.
pub(super) fn read(input: &[u8]) -> (&[u8], Response) {
    let (head, mut rest) = line(input);
    let mut head = head.split(|&byte| byte == b'|');
    let name = head.next().unwrap_or_default();
    let status = head
        .next()
        .and_then(|s| str::from_utf8(s).ok()?.parse().ok());
    let mut headers = HeaderMap::new();
    loop {
        let (field, after) = line(rest);
        rest = after;
        let mut parts = field.splitn(2, |&byte| byte == b':');
        let name = parts.next().map(HeaderName::from_bytes);
        let value = parts
            .next()
            .map(<[u8]>::trim_ascii)
            .map(HeaderValue::from_bytes);
        if let (Some(Ok(name)), Some(Ok(value))) = (name, value) {
            headers.append(name, value);
        } else if field.is_empty() || rest.is_empty() {
            break;
        }
    }
    let body = rest[..rest.len().min(MAX_RESPONSE_BYTES)].to_vec();
    let status = status.unwrap_or(200);
    (name, Response::new(status, headers, body))
}

/// Acceptance of this or an earlier request requires proof.
fn has_proof(channel: &Channel, answer: &Response, outcome: &Outcome) {
    let Outcome::Accepted { already, .. } = outcome else {
        return;
    };
    let proof = dialects::proof(&channel.name, answer);
    let proved = if *already {
        proof.already
    } else {
        proof.accepted
    };
    assert!(proved, "{outcome:?} despite {proof:?}: {answer:?}");
}

fn outcome_is_clean(channel: &Channel, outcome: Outcome) {
    let to = recipient(channel);
    let assert_clean = |text: &str| {
        text_is_clean(text, to);
        assert!(!text.contains(TEXT), "the content is in {text:?}");
    };
    match outcome.redacted(&notification(channel)) {
        Outcome::Accepted { provider_id, .. } => {
            if let Some(id) = provider_id {
                id_is_clean(&id);
            }
        }
        Outcome::Refused { text, .. } => assert_clean(&text),
        Outcome::NotSent {
            text, retry_after, ..
        } => {
            assert_clean(&text);
            assert!(retry_after.is_none_or(|wait| wait <= MAX_RETRY_AFTER));
        }
        Outcome::Unknown {
            text, check_after, ..
        } => {
            assert_clean(&text);
            assert!(check_after.is_none_or(|wait| wait <= MAX_RETRY_AFTER));
        }
    }
}

fn id_is_clean(id: &str) {
    assert!(!id.trim().is_empty(), "blank id");
    text::is_clean(id, MAX_ID_LENGTH);
}

fn text_is_clean(text: &str, to: &str) {
    text::is_clean(text, MAX_TEXT_LENGTH);
    let digits = to.trim_start_matches('+');
    assert!(!text.contains(digits), "the recipient is in {text:?}");
}

/// `None` if the lookup needs another request.
pub fn lookup_result(step: LookupStep) -> Option<LookupResult> {
    match step {
        LookupStep::Request(_) => None,
        LookupStep::Done(records) => Some(records.map_or_else(Into::into, LookupResult::of)),
    }
}
