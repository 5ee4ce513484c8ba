//! Validates the fields of a message against its channel.

use std::collections::BTreeMap;

use super::recipients::{self, MAX_ENTRIES, Mailboxes};
use super::times::TimeFields;
use super::wire::{Wire, newer};
use super::{MAX_NAME_BYTES, Rejection, VERSION, random_key, reject, reject_field, stream_key};
use crate::intake::envelope::Envelope;
use nuncio_config::Channel;
use nuncio_domain::message::copies::Recipients;
use nuncio_domain::message::notification::{Content, Kind, Notification};
use nuncio_domain::message::segments::segments;
use nuncio_domain::message::{control_headers, email_headers, identity};
use nuncio_domain::recipient::mailbox;

/// The notification, without attachments and not yet addressed. `fallback_key` applies if the message has no `key` field.
pub(super) fn accept(
    channel: &Channel,
    mut wire: Wire,
    fallback_key: Option<String>,
    envelope: &Envelope,
) -> Result<(Notification, Recipients), Rejection> {
    let smtp_recipients = &envelope.smtp_recipients;
    match wire.version {
        None | Some(VERSION) => {}
        Some(v) if v > VERSION => return newer(v),
        Some(v) => return reject("unknown_version", format!("version {v} never existed")),
    }
    let has_copies = wire.cc.is_some() || wire.bcc.is_some() || !smtp_recipients.is_empty();
    if matches!(wire.to, Mailboxes::Absent) && !has_copies {
        return reject_field("wrong_shape", "to", "missing field `to`");
    }
    if wire.reply_to.as_ref().is_some_and(Mailboxes::is_malformed) {
        let detail = format!("reply_to must be a string, or up to {MAX_ENTRIES} strings");
        return reject_field("wrong_shape", "reply_to", detail);
    }
    if let Some(named) = &wire.channel
        && **named != *channel.name
    {
        return reject_field(
            "unknown_channel",
            "channel",
            format!(
                "names another channel than {}, which reads this queue",
                channel.name
            ),
        );
    }
    let position = wire.stream.as_deref().zip(wire.seq);
    let key = wire.key.clone().or(fallback_key);
    let key = key.or_else(|| position.map(|(stream, seq)| stream_key(stream, seq)));
    let key = key
        .or_else(|| random_key(channel, envelope))
        .unwrap_or_default();
    if key.is_empty() {
        let detail = if channel.key_optional {
            "no usable key: `key_optional` covers only an HTTP post that omits its key, and neither an empty key nor a \
             queue or an outbox, which redeliver"
        } else {
            "no key, no message id, no CloudEvent id, and no stream and seq: a redelivery would look like a \
             new message"
        };
        return reject_field("missing_key", "key", detail);
    }
    if key.len() > MAX_NAME_BYTES {
        return reject_field(
            "bad_key",
            "key",
            format!("the key has {} bytes; at most {MAX_NAME_BYTES}", key.len()),
        );
    }
    let mut content = wire.take_content();
    if has_nul(&wire, &content) || key.contains('\0') {
        return reject(
            "nul_character",
            "U+0000 or a lone surrogate is in a field other than subject, text and html: remove it",
        );
    }
    let smtputf8 = channel.smtputf8();
    let recipients = recipients::read(channel, &wire, smtp_recipients)?;
    let times = TimeFields {
        send_at: wire.send_at.as_deref(),
        expires_at: wire.expires_at.as_deref(),
        occurred_at: wire.occurred_at.as_deref(),
        time_zone: wire.time_zone.as_deref(),
        hours: wire.hours.as_deref(),
    }
    .read(channel.limits.send_window.as_ref())?;
    content.time_zone = times.window_zone;
    content.hours = times.hours.map(Box::new);
    if let (Some(send_at), Some(end)) = (times.send_at, times.expires_at)
        && end <= send_at
        // A reschedule with an expiry in the past cancels a waiting notification.
        && wire.reschedule != Some(true)
    {
        return reject_field(
            "bad_time",
            "expires_at",
            "\"expires_at\" is not after \"send_at\": it would never be sent",
        );
    }
    check_stream(&wire)?;
    if channel.kind == Kind::Email {
        content.subject = content.subject.and_then(super::email::subject_line);
    }
    check_content(channel.kind, &content, wire.unsubscribe.is_some())?;
    check_segments(channel, content.text.as_deref().unwrap_or_default())?;
    if channel.kind == Kind::Email {
        super::email::read(&mut content, smtputf8)?;
    }
    content.headers = read_headers(content.headers, wire.unsubscribe.as_deref())?;
    recipients::check_unsubscribe(&recipients, &content.headers)?;
    let notification = Notification {
        id: identity::notification_id(&channel.name, &key),
        channel: channel.name.clone(),
        key,
        to: String::new(),
        content,
        send_at: times.send_at,
        expires_at: times.expires_at,
        occurred_at: times.occurred_at,
        stream: wire.stream,
        seq: wire.seq,
    };
    Ok((notification, recipients))
}

pub(super) fn read_headers(
    input: BTreeMap<String, String>,
    unsubscribe: Option<&str>,
) -> Result<BTreeMap<String, String>, Rejection> {
    let headers =
        email_headers::read(input, unsubscribe).or_else(|error| reject("bad_content", error))?;
    control_headers::check(&headers)
        .or_else(|error| reject_field("bad_content", "headers", error))?;
    Ok(headers)
}

fn has_nul(wire: &Wire, content: &Content) -> bool {
    let pairs = content.metadata.iter().chain(&content.headers);
    let others = pairs.flat_map(|(name, value)| [name, value]);
    let others = others.chain(&wire.unsubscribe).chain(&wire.stream);
    let fields = content.fields().filter_map(|(_, value)| value);
    let extended = content.extended.iter();
    let extended = extended.flat_map(|it| it.more_reply_to.iter().chain(&it.calendar));
    fields
        .chain(extended.map(String::as_str))
        .chain(others.map(String::as_str))
        .any(|text| text.contains('\0'))
}

fn check_stream(wire: &Wire) -> Result<(), Rejection> {
    match (&wire.stream, wire.seq) {
        (None, None) => Ok(()),
        (Some(stream), Some(_)) if (1..=MAX_NAME_BYTES).contains(&stream.len()) => Ok(()),
        (Some(stream), Some(_)) => reject_field(
            "bad_stream",
            "stream",
            format!("stream has {} bytes; 1 to {MAX_NAME_BYTES}", stream.len()),
        ),
        (None, Some(_)) => reject_field(
            "bad_stream",
            "stream",
            "stream and seq must be given together",
        ),
        (Some(_), None) => {
            reject_field("bad_stream", "seq", "stream and seq must be given together")
        }
    }
}

fn check_content(kind: Kind, content: &Content, has_unsubscribe: bool) -> Result<(), Rejection> {
    let Content {
        text,
        subject,
        html,
        from,
        reply_to,
        ..
    } = content;
    // Blank text is allowed: some providers hold the text themselves and take only its parameters from the metadata.
    match kind {
        Kind::Sms if text.is_none() => {
            return reject_field("bad_content", "text", "an SMS needs a text");
        }
        Kind::Sms if subject.is_some() || html.is_some() || reply_to.is_some() => {
            return reject("bad_content", "an SMS has no subject, html or reply_to");
        }
        Kind::Sms if has_unsubscribe || !content.headers.is_empty() => {
            return reject("bad_content", "an SMS has no headers or unsubscribe link");
        }
        Kind::Sms if content.extended.is_some() => {
            return reject_field("bad_content", "calendar", "an SMS has no calendar");
        }
        Kind::Sms | Kind::Email => {}
    }
    // These become header lines, where a line break would inject a header.
    let lines = [subject, from, reply_to];
    if (lines.into_iter().flatten()).any(|line| mailbox::breaks_header(line)) {
        return reject(
            "bad_content",
            "subject, from or reply_to has an encoded word (=?...?=), or from or reply_to has a control character or a line break",
        );
    }
    Ok(())
}

/// An overlong SMS is rejected, because truncation would change its meaning.
fn check_segments(channel: &Channel, text: &str) -> Result<(), Rejection> {
    let limit = channel.max_segments;
    // A byte is at most one unit, and a segment holds at least 66, so there is no need to count.
    if text.len() <= 66 * limit as usize {
        return Ok(());
    }
    match channel.kind {
        Kind::Sms if segments(text) > limit => reject_field(
            "too_many_segments",
            "text",
            format!("the text needs {} SMS; at most {limit}", segments(text)),
        ),
        Kind::Sms | Kind::Email => Ok(()),
    }
}
