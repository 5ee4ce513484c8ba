//! Matches the records of a provider's log against a message.

use chrono::{DateTime, TimeDelta, Utc};
use serde_json::Value;
use serde_json_path::JsonPath;

use super::conditions::json_path;
use super::extract::first;
use super::fields::RecordFields;
use crate::LookupQuery;
use crate::response::clean_id;
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::smart_encoding;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient;
use nuncio_toml::{Section, values};

/// Unix time in milliseconds passed this in 1973; in seconds it will in 5138.
const SECONDS_END: f64 = 1e11;

/// How records are matched.
pub(super) enum RecordMatcher {
    /// By our reference, which may be inside a Message-ID: `<KEY@domain>`.
    Reference {
        reference: JsonPath,
        id: Option<JsonPath>,
    },
    /// By recipient and time, and by text if the log has it.
    Recipient {
        to: JsonPath,
        at: JsonPath,
        text: Option<JsonPath>,
        id: JsonPath,
    },
}

/// The result of matching one record.
pub(super) enum RecordMatch {
    /// A match, with the fields that were compared.
    Ours(Box<LogRecord>),
    /// Another message that satisfies the filter.
    Other,
    /// A record that contradicts the filter, which the log must have ignored.
    Unrelated,
}

/// Some logs filter by day, so only a record further off than this contradicts the filter.
const DAY: TimeDelta = TimeDelta::days(1);

impl RecordMatcher {
    /// Reads the keys of a lookup by reference.
    pub(super) fn read_reference(section: &mut Section<'_, '_>) -> Option<Self> {
        let reference = section.required("reference", path);
        let id = section.optional("id", path);
        Some(Self::Reference {
            reference: reference?,
            id,
        })
    }

    /// Reads the keys of a lookup by recipient.
    pub(super) fn read_recipient(section: &mut Section<'_, '_>) -> Option<Self> {
        let to = section.required("to", path);
        let at = section.required("at", path);
        let text = section.optional("text", path);
        let id = section.required("id", path);
        Some(Self::Recipient {
            to: to?,
            at: at?,
            text,
            id: id?,
        })
    }

    /// Matches a record, or says why it is unreadable. `by_time`: the request filtered by time.
    pub(super) fn record(
        &self,
        lookup: &LookupQuery<'_>,
        record: &Value,
        fields: &RecordFields,
        by_time: bool,
    ) -> Result<RecordMatch, &'static str> {
        let message = &lookup.message;
        match self {
            Self::Reference { reference, id } => {
                let key = message.send_key.to_string();
                if reference.query(record).is_empty() {
                    return Err("a record without the field that `reference` names");
                }
                let found = first(reference, record).unwrap_or_default();
                let found = match found.split_once('@') {
                    Some((local, _)) => local.strip_prefix('<').unwrap_or(local),
                    None => &found,
                };
                if !found.eq_ignore_ascii_case(&key) {
                    return Ok(RecordMatch::Unrelated);
                }
                Ok(RecordMatch::Ours(Box::new(LogRecord {
                    provider_id: id.as_ref().and_then(|id| clean_id(&first(id, record)?)),
                    reference: Some(message.send_key),
                    ..fields.log_record(record)
                })))
            }
            Self::Recipient { to, at, text, id } => {
                let to = first(to, record).ok_or("a record without a recipient")?;
                if canonical(message.kind, &to) != canonical(message.kind, message.to) {
                    return Ok(RecordMatch::Unrelated);
                }
                let node = at.query(record).first();
                let at = node
                    .and_then(time)
                    .ok_or("a record to this recipient whose time cannot be read")?;
                let (after, before) = lookup.time_range();
                if at < after || at > before {
                    let is_far = at < after - DAY || at > before + DAY;
                    return Ok(match by_time && is_far {
                        true => RecordMatch::Unrelated,
                        false => RecordMatch::Other,
                    });
                }
                if let Some(text) = text {
                    let shown = first(text, record)
                        .ok_or("a record to this recipient at that time, without its text")?;
                    if message.content.files().len() < message.content.attachments.len() {
                        return Err(
                            "the records have a text, but the message is too large to compare",
                        );
                    }
                    let sent = message.content.text.as_deref();
                    let sent = sent.ok_or("the records have a text, but the message has none")?;
                    if !smart_encoding::matches(sent, &shown) {
                        return Ok(RecordMatch::Other);
                    }
                }
                let id = first(id, record).ok_or("a matching record without an id")?;
                Ok(RecordMatch::Ours(Box::new(LogRecord {
                    provider_id: Some(clean_id(&id).unwrap_or_default()),
                    to: Some(message.to.to_owned()),
                    text: text.as_ref().and(message.content.text.clone()),
                    at,
                    ..fields.log_record(record)
                })))
            }
        }
    }
}

pub(super) fn path(value: toml_span::value::ValueInner<'_>) -> Result<JsonPath, String> {
    json_path(&values::string(value)?)
}

/// Logs show a number with or without its plus, with or without grouping.
fn canonical(kind: Kind, shown: &str) -> String {
    match kind {
        Kind::Sms => shown.chars().filter(char::is_ascii_digit).collect(),
        // A log may show an internationalized domain as Unicode or as Punycode.
        Kind::Email => recipient::read(kind, shown, None, true)
            .unwrap_or_else(|_| shown.trim().to_owned())
            .to_lowercase(),
    }
}

/// Parses RFC 3339, RFC 2822, or Unix time in seconds or milliseconds. A time without a zone is rejected.
pub(super) fn time(value: &Value) -> Option<DateTime<Utc>> {
    let number = |number: f64| {
        let millis = if number.abs() < SECONDS_END {
            number * 1000.0
        } else {
            number
        };
        #[expect(
            clippy::cast_possible_truncation,
            reason = "saturates, and then is no valid time"
        )]
        DateTime::from_timestamp_millis(millis as i64)
    };
    match value {
        Value::Number(given) => given.as_f64().and_then(number),
        Value::String(text) => {
            let text = text.trim();
            let parsed =
                DateTime::parse_from_rfc3339(text).or_else(|_| DateTime::parse_from_rfc2822(text));
            match parsed {
                Ok(time) => Some(time.to_utc()),
                Err(_) => text
                    .parse()
                    .ok()
                    .filter(|number: &f64| number.is_finite())
                    .and_then(number),
            }
        }
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => None,
    }
}
