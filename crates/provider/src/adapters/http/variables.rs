//! The variables that templates can use.

use std::collections::BTreeMap;
use std::ops::Range;

use chrono::{DateTime, DurationRound as _, SecondsFormat, TimeDelta, Utc};
use minijinja::Value;

use crate::{LookupQuery, Message};
use nuncio_domain::message::attachment::Attachment;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::message::segments::is_gsm;
use nuncio_domain::recipient::mailbox;

/// An attachment, and its bytes in base64.
pub(super) type EncodedFile<'a> = (&'a Attachment, String);

/// The variables of a message. Missing fields are undefined, so that a template cannot silently send an empty subject.
pub(super) fn of_message(
    message: &Message<'_>,
    files: &[EncodedFile<'_>],
    receipts_url: Option<String>,
) -> Value {
    let attachments = files.iter().map(|(attachment, content)| {
        let fields = [
            ("filename", Some(&*attachment.filename)),
            ("content_type", Some(attachment.sent_type())),
            ("content_id", attachment.inline_id()),
            ("content", Some(&**content)),
        ];
        let fields = fields.into_iter();
        Value::from_pairs(fields.filter_map(|(name, value)| Some((name, value?))))
    });
    let attachments =
        (!files.is_empty()).then(|| ("attachments", Value::from(attachments.collect::<Vec<_>>())));
    let receipts_url = receipts_url.map(|url| ("receipts_url", Value::from(url)));
    Value::from_pairs(pairs(message).chain(attachments).chain(receipts_url))
}

/// The variables of a lookup: the message's, and the time range.
pub(super) fn of_lookup(lookup: &LookupQuery<'_>) -> Value {
    let (after, before) = lookup.time_range();
    Value::from_pairs(pairs(&lookup.message).chain(times(after, before)))
}

/// The variables of a page of a listing. The period is widened to whole seconds.
pub(super) fn of_page(
    period: &Range<DateTime<Utc>>,
    page_size: u32,
    position: (&'static str, Value),
) -> Value {
    let end = period.end.duration_round_up(TimeDelta::seconds(1));
    let times = times(period.start, end.unwrap_or(period.end));
    Value::from_pairs(
        times
            .into_iter()
            .chain([("page_size", Value::from(page_size)), position]),
    )
}

fn times(after: DateTime<Utc>, before: DateTime<Utc>) -> [(&'static str, Value); 4] {
    [
        ("after", Value::from(rfc3339(after))),
        ("before", Value::from(rfc3339(before))),
        ("after_unix", Value::from(after.timestamp())),
        ("before_unix", Value::from(before.timestamp())),
    ]
}

fn pairs(message: &Message<'_>) -> impl Iterator<Item = (&'static str, Value)> {
    let content = message.content;
    let reply_to = message.joined_reply_to();
    let extended = content.extended.as_deref();
    let message_id = extended.and_then(|extended| extended.message_id.as_deref());
    let from = message.sender().ok();
    let (from_name, from_address) = from.map(mailbox::split).unzip();
    let more = [
        ("from_address", from_address),
        ("to_name", message.recipient_name()),
        ("message_id", message_id),
    ];
    let fields = content
        .fields()
        .chain(more)
        .filter_map(move |(name, value)| {
            let value = reply_to.as_deref().filter(|_| name == "reply_to").or(value);
            let value = from.filter(|_| name == "from").or(value)?;
            Some((name, Value::from(value)))
        });
    let to_digits = match message.kind {
        Kind::Sms => Some(("to_digits", Value::from(message.to.trim_start_matches('+')))),
        Kind::Email => None,
    };
    let sms = (content.text.as_deref()).filter(|_| message.kind == Kind::Sms);
    let named = |texts: &BTreeMap<String, String>| {
        let texts = texts.iter();
        Value::from_pairs(texts.map(|(name, value)| (name.as_str(), value.as_str())))
    };
    [
        Some(("send_key", Value::from(message.send_key.to_string()))),
        Some(("to", Value::from(message.to))),
        to_digits,
        from_name
            .flatten()
            .map(|name| ("from_name", Value::from(name))),
        sms.map(|text| ("is_unicode", Value::from(!is_gsm(text)))),
        Some(("headers", named(&content.headers))),
        Some(("metadata", named(&content.metadata))),
        message
            .expires_at
            .map(|time| ("expires_at", Value::from(rfc3339(time)))),
        message
            .expires_at
            .map(|time| ("expires_at_unix", Value::from(time.timestamp()))),
    ]
    .into_iter()
    .flatten()
    .chain(fields)
}

fn rfc3339(time: DateTime<Utc>) -> String {
    time.to_rfc3339_opts(SecondsFormat::Secs, true)
}
