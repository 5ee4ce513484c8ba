//! Any queue message yields a valid notification, or a rejection that contains none of its content.
//!
//! An input is a line `channel|message id|content type|event source|event id|time|content encoding`, then the body.

use nuncio::config::Channel;
use nuncio::domain::message::identity::notification_id;
use nuncio::domain::message::notification::{Kind, Notification};
use nuncio::domain::message::segments::segments;
use nuncio::domain::recipient::mailbox::{address, breaks_header, mailbox};
use nuncio::domain::recipient::phone;
use nuncio::intake::decode::{MAX_BODY_BYTES, MAX_NAME_BYTES, Rejection, decode};
use nuncio::intake::envelope::Envelope;
use serde_json::json;

use super::{channel, line, text};

/// Panics if a property is violated. Returns the result of decoding.
pub fn hold(input: &[u8]) -> &'static str {
    let (head, body) = line(input);
    let mut head = head.split(|&byte| byte == b'|');
    let channel = channel(head.next().unwrap_or_default());
    let mut field = || {
        let field = head.next().filter(|field| !field.is_empty())?;
        Some(String::from_utf8_lossy(field).into_owned())
    };
    let envelope = Envelope {
        message_id: field(),
        content_type: field(),
        cloud_event: field().and_then(|source| Some((source, field()?))),
        time: field().and_then(|time| time.parse().ok()),
        content_encoding: field(),
        new_since: None,
        smtp_recipients: Vec::new(),
        ..Envelope::default()
    };
    let read = decode(channel, body, &envelope);
    assert!(
        read == decode(channel, body, &envelope),
        "decoding is not deterministic"
    );
    match read {
        Ok(notification) => {
            assert!(body.len() <= MAX_BODY_BYTES);
            assert_valid(channel, &notification);
            assert_round_trips(channel, &notification);
            assert_stable_request(channel, &notification);
            "read"
        }
        Err(rejection) => {
            assert_no_content(channel, &rejection);
            rejection.reason
        }
    }
}

/// The invariants that the ledger's constraints and all later stages rely on.
fn assert_valid(channel: &Channel, read: &Notification) {
    assert_eq!(read.channel, channel.name);
    assert_eq!(read.id, notification_id(&channel.name, &read.key));
    assert!(
        (1..=MAX_NAME_BYTES).contains(&read.key.len()),
        "key's length"
    );
    let smtputf8 = channel.smtputf8();
    let canonical = match channel.kind {
        Kind::Sms => phone(
            &read.to,
            channel.default_region.and_then(|it| it.national()),
        ),
        Kind::Email => address(&read.to, smtputf8),
    };
    assert!(
        canonical.as_ref() == Ok(&read.to),
        "a recipient that is not in canonical form"
    );
    assert_eq!(read.stream.is_some(), read.seq.is_some());
    if let Some(stream) = &read.stream {
        assert!(
            (1..=MAX_NAME_BYTES).contains(&stream.len()),
            "stream's length"
        );
    }
    let content = &read.content;
    let given = |text: &Option<String>| text.as_ref().is_some_and(|text| !text.is_empty());
    assert!(match channel.kind {
        Kind::Sms => given(&content.text) && content.subject.is_none() && content.html.is_none(),
        Kind::Email =>
            content.has_body() && (given(&content.subject) || content.extended.is_some()),
    });
    for line in [&content.subject, &content.from, &content.reply_to] {
        let breaks = |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}');
        assert!(
            !(line.as_ref()).is_some_and(|line| line.contains(breaks) || breaks_header(line)),
            "a line break in a header"
        );
    }
    match channel.kind {
        Kind::Sms => {
            let text = content.text.as_deref().unwrap_or_default();
            assert!(segments(text) <= channel.max_segments, "too many segments");
        }
        Kind::Email => {
            let extended = content.extended.iter();
            let more = extended.flat_map(|it| it.more_reply_to.iter().chain(&it.sender));
            for given in content.from.iter().chain(&content.reply_to).chain(more) {
                assert!(!breaks_header(given), "a line break in a header");
                let canonical = mailbox(given, smtputf8);
                assert!(canonical.as_ref() == Ok(given), "not one mailbox");
            }
        }
    }
    let stored = serde_json::to_string(content).expect("content has a JSON form");
    // A literal backslash is doubled in JSON, so "\u0000" there is usually a NUL.
    let escaped = stored.replace("\\\\", "").contains("\\u0000");
    let texts = [
        &read.key,
        &read.to,
        read.stream.as_ref().unwrap_or(&read.key),
    ];
    assert!(
        !escaped && !texts.into_iter().any(|text| text.contains('\0')),
        "U+0000 would break the write"
    );
}

/// A notification round-trips through JSON.
fn assert_round_trips(channel: &Channel, read: &Notification) {
    let c = &read.content;
    let mut written = json!({
        "version": 1, "key": read.key, "channel": read.channel, "to": read.to,
        "send_at": read.send_at, "expires_at": read.expires_at,
        "occurred_at": read.occurred_at, "stream": read.stream, "seq": read.seq, "metadata": c.metadata,
        "headers": c.headers,
    });
    for (name, value) in c.fields() {
        written[name] = json!(value);
    }
    if let Some(extended) = &c.extended {
        let reply_to: Vec<_> = c.reply_to.iter().chain(&extended.more_reply_to).collect();
        written["reply_to"] = json!(reply_to);
        let own = match &extended.recipient_name {
            Some(name) => format!(
                "\"{}\" <{}>",
                name.replace('\\', "\\\\").replace('"', "\\\""),
                read.to
            ),
            None => read.to.clone(),
        };
        match &extended.shown {
            Some(shown) => {
                written["to"] = json!(shown.to);
                written["cc"] = json!(shown.cc);
                written["bcc"] = json!(own);
            }
            None => written["to"] = json!(own),
        }
        written["calendar"] = json!(extended.calendar);
        for (name, value) in [
            ("Sender", &extended.sender),
            ("Message-ID", &extended.message_id),
        ] {
            if let Some(value) = value {
                written["headers"][name] = json!(value);
            }
        }
    }
    let written = written.to_string();
    if written.len() <= MAX_BODY_BYTES {
        let again = decode(channel, written.as_bytes(), &Envelope::default());
        assert!(
            again.as_ref() == Ok(read),
            "the round trip differs: {again:?}"
        );
    }
}

/// A redelivery, a retry and a replay render the bytes of the first request.
fn assert_stable_request(channel: &Channel, read: &Notification) {
    let render = || {
        let message = channel.message(read, 1);
        let request = channel.providers[0].adapter.request(&message);
        request.map(|request| request.hash())
    };
    assert!(render() == render(), "two requests for one notification");
}

/// Every rejection uses one of these fixed sentences, so it cannot contain content.
fn assert_no_content(channel: &Channel, rejection: &Rejection) {
    text::is_clean(&rejection.detail, 300);
    let detail = match rejection.detail.split_once(": expected one of ") {
        Some((start, valid)) if valid.split(", ").all(|name| FIELDS.contains(&name)) => start,
        Some(_) | None => &rejection.detail,
    };
    text::is_clean(detail, 200);
    // The name alone may be a word of the sentence, such as "email".
    let named = format!("than {},", channel.name);
    let mut said = mask_digits(detail).replace(&named, "than CHANNEL,");
    if let Some(told) = mask_field_name(detail) {
        assert_eq!(rejection.reason, "wrong_shape");
        said = told;
    }
    if let Some(field) = said.split('`').nth(1).filter(|f| FIELDS.contains(f)) {
        said = said.replace(&format!("`{field}`"), "`FIELD`");
    }
    let about_somebody = ["to", "to[#]", "from", "reply_to", "headers.Sender"]
        .iter()
        .find_map(|name| {
            let wrong = said.strip_prefix(&format!("\"{name}\" "))?;
            RECIPIENTS.contains(&wrong).then_some(())
        });
    assert!(
        about_somebody.is_some() || SENTENCES.contains(&(rejection.reason, &*said)),
        "a rejection that may contain content: {rejection:?}"
    );
}

/// The rest of a message about a named field, if the name is an identifier.
fn mask_field_name(detail: &str) -> Option<String> {
    let is_a_name = |name: &str| {
        let digits = name.bytes().filter(u8::is_ascii_digit).count();
        digits < 10
            && name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c))
    };
    if let Some(rest) = detail.strip_prefix("unknown field ") {
        let (name, ours) = rest.split_once(": did you mean ").unwrap_or((rest, "to?"));
        let ours = ours.strip_suffix('?')?;
        return (is_a_name(name) && FIELDS.contains(&ours)).then(|| "unknown field NAME".into());
    }
    let (name, wanted) = detail.split_once(" must be ")?;
    is_a_name(name).then(|| format!("NAME must be {wanted}"))
}

/// Replaces each run of digits (sizes, positions, versions) with `#`.
fn mask_digits(text: &str) -> String {
    let mut out = String::new();
    for c in text.chars() {
        if !c.is_ascii_digit() {
            out.push(c);
        } else if !out.ends_with('#') {
            out.push('#');
        }
    }
    out
}

const FIELDS: &[&str] = &[
    "version",
    "key",
    "channel",
    "to",
    "cc",
    "bcc",
    "text",
    "subject",
    "html",
    "from",
    "reply_to",
    "calendar",
    "unsubscribe",
    "headers",
    "attachments",
    "traceparent",
    "send_at",
    "expires_at",
    "time_zone",
    "hours",
    "occurred_at",
    "time",
    "stream",
    "seq",
    "reschedule",
    "metadata",
    "id",
    "source",
    "data",
];

/// The errors for a recipient or sender, after the field's name.
const RECIPIENTS: &[&str] = &[
    "contains U+# or a lone surrogate: remove it",
    "is not a single email address, such as ann@example.org",
    "has a control character, a line break or an encoded word (=?...?=)",
    "has non-ASCII letters before the @, which the provider does not support (smtputf#)",
    "is not a single email address but several: give one only, such as ann@example.org",
    "contains \"|\", as between columns: give the address only, such as ann@example.org",
    "has the rest of a link after it: give the address only, without \"?\" and what follows",
    "has several addresses, or a display name with @, <, >, a backslash or an unclosed parenthesis, which must be in quotes",
    "is not a single recipient but several: give one only, such as ann@example.org or +#",
    "contains a character that shows it backwards (U+#E): type it again instead of copying it",
    "has an apostrophe around a part of it: write it without",
    "is a link with more than an address: give the address only, without ? and %",
    "is not a single phone number in international form, such as +#, without extension or letters",
    "lacks a plus: write it as +#, or set the channel's default_region: \"international\" if all numbers begin with a country code, or a region such as \"GB\" if all are national",
    "is ambiguous without a plus, a number of the default region or one of another country: write it with plus and country code, such as +#",
    "was shortened by a spreadsheet, such as #.#E+#, which lost digits: export the column as text",
];

const SENTENCES: &[(&str, &str)] = &[
    ("too_large", "# bytes; the limit is #"),
    (
        "too_large",
        "decompresses to more than the limit of # bytes",
    ),
    ("not_json", "not valid JSON at line # column #"),
    ("not_json", "an empty message"),
    ("not_json", "not UTF-#: this is UTF-#"),
    (
        "not_json",
        "not UTF-# at byte #: another encoding, such as Windows-#",
    ),
    ("not_json", "compressed with gzip, but corrupt or truncated"),
    (
        "not_json",
        "compressed with deflate, but corrupt or truncated",
    ),
    ("not_json", "trailing bytes after the compressed data"),
    (
        "not_json",
        "compressed with br, which is not supported: use gzip or deflate",
    ),
    ("wrong_shape", "unknown field NAME"),
    ("wrong_shape", "NAME must be a string"),
    ("wrong_shape", "NAME must be a string, number or boolean"),
    ("wrong_shape", "NAME must be an array"),
    ("wrong_shape", "NAME must be an object"),
    ("wrong_shape", "NAME must be an integer"),
    ("wrong_shape", "NAME must be true or false"),
    ("wrong_shape", "not a JSON object"),
    ("wrong_shape", "to[#] must be a string"),
    ("wrong_shape", "missing field `FIELD`"),
    (
        "wrong_shape",
        "an SMS has no cc or bcc: list all its recipients in to",
    ),
    ("bad_recipient", "to, cc and bcc are all empty"),
    ("wrong_shape", "missing field `FIELD` at line # column #"),
    ("wrong_shape", "duplicate field `FIELD` at line # column #"),
    (
        "wrong_shape",
        "a value of the wrong type or format at line # column #",
    ),
    (
        "wrong_shape",
        "a field that version # does not have, at line # column #",
    ),
    (
        "unknown_version",
        "version #; this program supports up to #",
    ),
    ("unknown_version", "version # never existed"),
    (
        "unknown_channel",
        "names another channel than CHANNEL, which reads this queue",
    ),
    (
        "missing_key",
        "no key, no message id, no CloudEvent id, and no stream and seq: a redelivery would look like a new message",
    ),
    ("bad_key", "the key has # bytes; at most #"),
    (
        "nul_character",
        "U+# or a lone surrogate is in a field other than subject, text and html: remove it",
    ),
    ("too_many_segments", "the text needs # SMS; at most #"),
    (
        "bad_time",
        "\"send_at\" is not a time, such as #-#-#T#:#:#+#:#",
    ),
    (
        "bad_time",
        "\"expires_at\" is not a time, such as #-#-#T#:#:#+#:#",
    ),
    (
        "bad_time",
        "\"expires_at\" is not after \"send_at\": it would never be sent",
    ),
    (
        "bad_time",
        "\"occurred_at\" is not a time, such as #-#-#T#:#:#+#:#",
    ),
    (
        "bad_time",
        "\"send_at\" is a local time: give its offset, such as +#:# or Z, or a time_zone",
    ),
    (
        "bad_time",
        "\"expires_at\" is a local time: give its offset, such as +#:# or Z, or a time_zone",
    ),
    (
        "bad_time",
        "\"occurred_at\" needs an offset, such as +#:# or Z",
    ),
    (
        "bad_time",
        "\"time_zone\" applies only to a send_at or expires_at without an offset",
    ),
    (
        "bad_time",
        "\"time_zone\" is not an IANA time zone name, such as Europe/Berlin",
    ),
    (
        "bad_time",
        "\"hours\" needs a time_zone, because the channel has no send_window",
    ),
    (
        "bad_time",
        "\"hours\" is not a range of local times, such as #:#-#:#",
    ),
    ("bad_time", "\"send_at\" is out of range"),
    ("bad_time", "\"expires_at\" is out of range"),
    ("bad_stream", "stream has # bytes; # to #"),
    ("bad_stream", "stream and seq must be given together"),
    ("bad_content", "an SMS needs a text"),
    ("bad_content", "an SMS has no subject, html or reply_to"),
    ("bad_content", "an SMS has no headers or unsubscribe link"),
    (
        "bad_content",
        "a header name is invalid: use letters, digits, hyphens and dots",
    ),
    (
        "bad_content",
        "a header is reserved for nuncio or the mail server, such as To or Date",
    ),
    (
        "bad_content",
        "a header contains a control character, a line break or an encoded word",
    ),
    (
        "bad_content",
        "a header has more than # KiB, or a word that is too long for one line",
    ),
    ("bad_content", "a header is given twice"),
    (
        "bad_content",
        "\"unsubscribe\" and a List-Unsubscribe header are both given: remove one",
    ),
    (
        "bad_content",
        "\"unsubscribe\" is not a link with https:// or mailto:",
    ),
    (
        "bad_content",
        "there are too many headers: at most #, including those for \"unsubscribe\"",
    ),
    (
        "bad_content",
        "an email needs text, html, a calendar or an attachment",
    ),
    ("bad_content", "an SMS has no calendar"),
    (
        "bad_content",
        "\"calendar\" is not iCalendar text, which begins with BEGIN:VCALENDAR",
    ),
    (
        "bad_content",
        "the Message-ID must be one line of ASCII without spaces, such as <id@example.org>",
    ),
    (
        "bad_content",
        "subject, from or reply_to has an encoded word (=?...?=), or from or reply_to has a control character or a line break",
    ),
    (
        "bad_content",
        "`unsubscribe_url` (NUNCIO_UNSUBSCRIBE_URL) has no link: give the email an `unsubscribe`, or set the channel's `one_click_unsubscribe`",
    ),
];
