//! Validates the parts of an email other than its recipients and attachments.

use super::validate::read_headers;
use super::{Rejection, reject_field};
use crate::intake::envelope::Envelope;
use nuncio_config::Channel;
use nuncio_domain::message::email::{CALENDAR_START, is_calendar};
use nuncio_domain::message::email_headers;
use nuncio_domain::message::notification::Content;
use nuncio_domain::message::simplify::Simplification::{
    self, MatchingFileTypes, NoNonAsciiHeaders,
};
use nuncio_domain::message::unsubscribe::{self, MARKER, MAX_MARKERS};
use nuncio_domain::recipient::mailbox;

/// Turns tabs and line breaks into spaces, as SMTP intake does. A subject without them is unchanged. An encoded word is
/// left for validation to reject: the application meant it to be decoded.
pub(super) fn subject_line(subject: String) -> Option<String> {
    if mailbox::has_encoded_word(&subject) {
        return Some(subject);
    }
    Some(mailbox::to_header_line(&subject)).filter(|line| !line.is_empty())
}

/// Makes the addresses canonical, checks the calendar, and moves Sender and Message-ID out of the headers.
pub(super) fn read(content: &mut Content, smtputf8: bool) -> Result<(), Rejection> {
    let canonical = |field: &str, text: &str| {
        let read = match mailbox::breaks_header(text) {
            true => Err("has a control character, a line break or an encoded word (=?...?=)"),
            false => mailbox::mailbox(text, smtputf8),
        };
        read.or_else(|error| reject_field("bad_content", field, format!("\"{field}\" {error}")))
    };
    if let Some(from) = &mut content.from {
        *from = canonical("from", from)?;
    }
    let more = (content.extended.iter_mut()).flat_map(|it| &mut it.more_reply_to);
    for reply_to in content.reply_to.iter_mut().chain(more) {
        *reply_to = canonical("reply_to", reply_to)?;
    }
    if let Some(sender) = email_headers::take(&mut content.headers, "Sender") {
        let sender = canonical("headers.Sender", &sender)?;
        content.extended.get_or_insert_default().sender = Some(sender);
    }
    if let Some(id) = email_headers::take(&mut content.headers, "Message-ID") {
        let Some(id) = email_headers::message_id(&id) else {
            let detail =
                "the Message-ID must be one line of ASCII without spaces, such as <id@example.org>";
            return reject_field("bad_content", "headers.Message-ID", detail);
        };
        content.extended.get_or_insert_default().message_id = Some(id);
    }
    let calendar = content.extended.as_ref();
    calendar
        .and_then(|it| it.calendar.as_deref())
        .map_or(Ok(()), check_calendar)
}

fn check_calendar(text: &str) -> Result<(), Rejection> {
    if !is_calendar(text) {
        let detail =
            format!("\"calendar\" is not iCalendar text, which begins with {CALENDAR_START}");
        return reject_field("bad_content", "calendar", detail);
    }
    Ok(())
}

/// Adds what only an email from SMTP can have. None of it is compared.
pub(super) fn add_hints(
    channel: &Channel,
    content: &mut Content,
    envelope: &Envelope,
) -> Result<(), Rejection> {
    if channel
        .providers
        .iter()
        .any(|it| it.adapter.keeps_return_path())
        && let Ok(path) = mailbox::address(&envelope.return_path, false)
        && content
            .from
            .as_deref()
            .is_none_or(|from| mailbox::split(from).1 != path)
    {
        content.extended.get_or_insert_default().return_path = Some(path);
    }
    for (file, is_inline) in content.attachments.iter_mut().zip(&envelope.inline_files) {
        file.is_inline = *is_inline && file.inline_id().is_none();
    }
    for field in &envelope.repeated_headers {
        let valid = read_headers([field.clone()].into(), None)?;
        content
            .extended
            .get_or_insert_default()
            .repeated_headers
            .extend(valid);
    }
    Ok(())
}

/// Records that the text or the HTML has the marker for the unsubscribe link. Fails unless there will be a link. A marker
/// that a user may have written stays text.
pub(super) fn read_unsubscribe_marker(
    channel: &Channel,
    content: &mut Content,
    envelope: &Envelope,
) -> Result<(), Rejection> {
    if unsubscribe::count_markers([&content.text, &content.html]) == 0 {
        return Ok(());
    }
    let [text, html] = [(&content.text, false), (&content.html, true)].map(|(body, is_html)| {
        // A rule leaves only the markers that its own template has placed.
        if channel.rules.is_some() {
            return body.clone();
        }
        body.as_ref()
            .map(|body| unsubscribe::neutralize_in_urls(body, is_html))
    });
    let markers = unsubscribe::count_markers([&text, &html]);
    let has_link = match email_headers::find(&content.headers, email_headers::UNSUBSCRIBE) {
        Some(_) => unsubscribe::link(&content.headers).is_some(),
        None => channel.consent.unsubscribe_url.is_some(),
    };
    let repaired = [(&text, false), (&html, true)].map(|(body, is_html)| {
        body.as_ref()
            .map(|body| unsubscribe::repair_markers(body, is_html, channel.rules.is_some()))
    });
    let repaired = repaired.each_ref();
    let repairs = has_link
        && repaired != [&text, &html]
        && unsubscribe::count_markers(repaired) <= MAX_MARKERS;
    if markers == 0 && !repairs {
        return Ok(());
    }
    if !has_link {
        // Such an email comes from software that knows nothing of the marker, and quotes a user.
        if !envelope.smtp_recipients.is_empty() && channel.consent.category.is_none() {
            return Ok(());
        }
        let detail = format!(
            "`unsubscribe_url` ({MARKER}) has no link: give the email an `unsubscribe`, or set the channel's `one_click_unsubscribe`"
        );
        return reject_field("bad_content", "unsubscribe", detail);
    }
    if markers > MAX_MARKERS {
        let detail =
            format!("`unsubscribe_url` ({MARKER}) is used {markers} times; at most {MAX_MARKERS}");
        return reject_field("bad_content", "unsubscribe", detail);
    }
    if markers > 0 {
        (content.text, content.html) = (text, html);
    }
    let extended = content.extended.get_or_insert_default();
    (extended.has_unsubscribe_marker, extended.repairs_markers) = (true, repairs);
    Ok(())
}

/// Completes an email whose attachments have been read.
pub(super) fn finish(content: &mut Content) -> Result<(), Rejection> {
    if !content.has_body() {
        let detail = "an email needs text, html, a calendar or an attachment";
        return reject_field("bad_content", "text", detail);
    }
    content.split_bodies();
    content.extend_if_needed();
    Ok(())
}

/// Records the fewest simplifications with which one of the channel's providers can carry an email. They are stored with
/// it, so that a replay has the same bytes whatever the channel's providers are by then. The choice decides stored bytes, and so
/// must not change: a provider that takes the file types and headers as they are comes first.
pub(super) fn simplify_if_needed(channel: &Channel, content: &mut Content) {
    let fewest = channel
        .providers
        .iter()
        .filter_map(|provider| provider.needed_simplifications(content).ok())
        .map(|needed| {
            let comes_last =
                needed.contains(&MatchingFileTypes) || needed.contains(&NoNonAsciiHeaders);
            let stored = Simplification::OF_REQUESTS.into_iter();
            (
                comes_last,
                Vec::from_iter(stored.filter(|it| needed.contains(it))),
            )
        })
        .min_by_key(|(comes_last, changes)| (*comes_last, changes.len()));
    if let Some((_, changes)) = fewest.filter(|(_, changes)| !changes.is_empty()) {
        content.extended.get_or_insert_default().simplified = changes;
    }
}
