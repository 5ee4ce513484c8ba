//! Ordinary email that the first releases refused or sent incompletely.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use sha2::{Digest, Sha256};

use super::*;
use nuncio_domain::message::attachment::Attachment;
use nuncio_domain::message::notification::Content;
use nuncio_domain::sanitize::redact_message;
use nuncio_ledger::claim::content::{hash, hash_with_ids, read_for_sending, stored};
use nuncio_ledger::retention::tombstone::Tombstone;
use nuncio_ledger::suppression::key::ListKey;

const CALENDAR: &str = "BEGIN:VCALENDAR\r\nmethod:Cancel\r\nEND:VCALENDAR\r\n";

fn content(changes: Value) -> Content {
    let read = read("files", &mail(changes.clone()));
    read.unwrap_or_else(|error| panic!("{changes}: {error:?}"))
        .content
}

fn input(name: &str) -> Notification {
    let text = nuncio_test_files::read(&format!("tests/inputs/email/{name}.json"));
    read("files", text.as_bytes()).expect("valid")
}

/// The changes for an email with one file.
fn attached(changes: Value) -> Value {
    let file = changed(json!({"filename": "a.pdf", "content": "JVBERg=="}), changes);
    json!({"attachments": [serde_json::from_slice::<Value>(&file).expect("JSON")]})
}

fn inline(id: &str, link: &str) -> Value {
    let mut changes = attached(json!({"content_id": id}));
    changes["html"] = format!("<img src=\"cid:{link}\">").into();
    changes
}

fn numbered_headers(count: usize) -> Value {
    let headers = (0..count).map(|number| (format!("X-{number}"), "x"));
    json!({"headers": headers.collect::<Value>()})
}

/// Whether they are duplicates, after checking that all ways of comparing agree.
fn is_same(a: &Content, b: &Content) -> bool {
    let key = ListKey::new(&[7; 32]);
    let is_same = a.has_same_fields(b);
    assert_eq!(hash(MAIL, a) == hash(MAIL, b), is_same, "{b:?}");
    assert_eq!(
        Tombstone::of(&key, MAIL, a).differs_from(&key, MAIL, b),
        !is_same,
        "{b:?}"
    );
    is_same
}

#[test]
fn unusual_email_is_stored_as_extended_content() {
    let mut only_a_file = attached(json!({}));
    only_a_file["text"] = Value::Null;
    for changes in [
        json!({"subject": null}),
        json!({"reply_to": [MAIL, "Bob <bob@example.org>"]}),
        json!({"text": null, "calendar": CALENDAR}),
        json!({"headers": {"message-id": "<1@example.org>"}}),
        json!({"headers": {"Sender": MAIL}}),
        json!({"headers": {"References": "<note_1@gitlab.example.org> ".repeat(200)}}),
        json!({"headers": {"X-Project": "Größe"}}),
        json!({"headers": {"X-Ci.Job": "7"}}),
        numbered_headers(13),
        numbered_headers(100),
        json!({"html": "é".repeat(MAX_BODY_BYTES)}),
        only_a_file,
        attached(json!({"content": ""})),
        attached(json!({"filename": null})),
        attached(json!({"filename": "2026/27.pdf"})),
        attached(json!({"filename": "März.pdf"})),
        attached(json!({"filename": format!("{}.pdf", "a".repeat(27))})),
        attached(json!({"content_type": "Message/RFC822"})),
        attached(json!({"content_id": "logo"})),
        inline("a+b@example.org", "a%2Bb@example.org"),
    ] {
        let content = content(changes);
        let bytes = stored(&content);
        let text = String::from_utf8_lossy(&bytes);
        // A repeat must have the bytes of a stored row.
        assert!(text.starts_with(r#"{"attachments":"#), "{text}");
        assert!(
            text.contains(r#""extended":{"#) && !text.contains("metadata"),
            "{text}"
        );
        assert_eq!(read_for_sending(&bytes), (content, None));
    }
}

#[test]
fn ordinary_email_is_not_extended() {
    for changes in [
        json!({"reply_to": [MAIL], "calendar": "", "headers": {"Sender": "", "Message-ID": ""}}),
        numbered_headers(12),
        attached(json!({"filename": "ascii.csv"})),
        inline("logo@example.org", "logo&#64;example.org"),
    ] {
        assert_eq!(content(changes.clone()).extended, None, "{changes}");
    }
}

#[test]
fn the_new_fields_are_read_in_canonical_form() {
    let content = content(json!({
        "reply_to": ["Ann <ann@EXAMPLE.org>", "bob@BÜCHER.example"],
        "headers": {"SENDER": "Desk <desk@EXAMPLE.org>", "Message-Id": "1@host", "X-A": "b"},
        "calendar": CALENDAR,
    }));
    let extended = content.extended.as_ref().expect("extended");
    assert_eq!(content.reply_to.as_deref(), Some("Ann <ann@example.org>"));
    assert_eq!(extended.more_reply_to, ["bob@xn--bcher-kva.example"]);
    assert_eq!(extended.sender.as_deref(), Some("Desk <desk@example.org>"));
    assert_eq!(extended.message_id.as_deref(), Some("<1@host>"));
    assert_eq!(
        extended.calendar_type().as_deref(),
        Some("text/calendar; charset=utf-8; method=CANCEL")
    );
    assert_eq!(content.headers.keys().collect::<Vec<_>>(), ["X-A"]);
    let redacted = redact_message("invalid: Desk@Example.org", MAIL, &content);
    assert!(!redacted.contains("Desk"), "{redacted}");
}

#[test]
fn a_typed_subject_or_name_is_a_duplicate_of_its_clean_form() {
    for (field, typed, clean) in [
        ("subject", "Blue desk\r\nwith lamp\n", "Blue desk with lamp"),
        ("subject", "Blue desk\twith lamp", "Blue desk with lamp"),
        ("subject", "\n", ""),
        (
            "from",
            "Lind, Bo <bo@example.org>",
            "\"Lind, Bo\" <bo@example.org>",
        ),
        (
            "reply_to",
            "Bo (Sales) <bo@example.org>",
            "\"Bo (Sales)\" <bo@example.org>",
        ),
    ] {
        let [typed, clean] = [typed, clean].map(|value| content(json!({field: value})));
        assert_eq!(typed, clean);
        assert!(is_same(&typed, &clean));
    }
    // Earlier releases stored these as they are.
    let (subject, from) = (" Blue  desk\u{a0} ", "\"Bo\" <bo@example.org>");
    let kept = content(json!({"subject": subject, "from": from}));
    assert_eq!(kept.subject.as_deref(), Some(subject));
    assert_eq!(kept.from.as_deref(), Some(from));
}

#[test]
fn invalid_values_of_the_new_fields_are_refused() {
    let injected = format!("Bob\r\nBcc: x <{MAIL}>");
    for changes in [
        json!({"reply_to": [MAIL, injected]}),
        json!({"reply_to": [MAIL, TEXT]}),
        json!({"headers": {"Sender": injected}}),
        json!({"headers": {"Sender": MAIL, "sender": MAIL}}),
        json!({"headers": {"Message-ID": injected}}),
        json!({"calendar": TEXT}),
        numbered_headers(101),
        attached(json!({"content_type": "message/partial"})),
        attached(json!({"content_type": "multipart/mixed"})),
    ] {
        assert_eq!(
            reason("files", &mail(changes.clone())),
            "bad_content",
            "{changes}"
        );
    }
}

#[test]
fn the_example_inputs_get_their_types_dispositions_and_times() {
    let files = input("attachment-headers").content.attachments;
    assert_eq!(
        files.iter().map(Attachment::sent_type).collect::<Vec<_>>(),
        [
            "text/csv; charset=utf-8",
            "text/plain; charset=utf-8",
            "text/calendar; charset=utf-8; method=REQUEST",
            "application/pdf",
            "application/pdf",
        ]
    );
    assert_eq!(
        input("forwarded-eml").content.attachments[0].sent_type(),
        "message/rfc822"
    );
    assert_eq!(
        input("unreferenced-content-id").content.attachments[0].inline_id(),
        None
    );
    assert_eq!(
        content(inline("a&b", "a&amp;b")).attachments[0].inline_id(),
        Some("a&b")
    );
    let due = input("vancouver").send_at.expect("a time");
    assert_eq!(due.to_rfc3339(), "2027-01-15T16:00:00+00:00");
}

#[test]
fn a_charset_is_added_only_if_the_bytes_show_it() {
    for (given, bytes, added) in [
        ("text/csv", "Zoë".as_bytes(), "; charset=utf-8"),
        ("text/csv", &b"\xff\xfeZ\0"[..], "; charset=utf-16"),
        ("text/csv", &b"Zo\xeb"[..], ""),
        ("text/csv; CHARSET=latin1", "Zoë".as_bytes(), ""),
        ("application/pdf", "Zoë".as_bytes(), ""),
        ("text/calendar; method=REPLY", CALENDAR.as_bytes(), ""),
        ("text/calendar", &b"METHOD:A; x=\rBcc: y"[..], ""),
    ] {
        let file = json!({"content_type": given, "content": BASE64_STANDARD.encode(bytes)});
        assert_eq!(
            content(attached(file)).attachments[0].sent_type(),
            format!("{given}{added}")
        );
    }
}

#[test]
fn a_repeat_of_a_released_row_is_a_duplicate_although_it_is_now_extended() {
    let sha256 = hex::encode(Sha256::digest("Zoë"));
    for (name, content_type) in [("a.csv", "text/csv"), ("a.eml", "application/octet-stream")] {
        let row = format!(
            r#"{{"attachments":[{{"filename":"{name}","content_type":"{content_type}","content_id":"unused","size":4,"sha256":"{sha256}"}}],"text":"{TEXT}","subject":"{TEXT}"}}"#
        );
        let (released, _) = read_for_sending(row.as_bytes());
        assert_eq!(stored(&released), row.as_bytes());
        let file = &released.attachments[0];
        assert_eq!(
            (file.sent_type(), file.inline_id()),
            (content_type, Some("unused"))
        );

        let repeat = content(attached(
            json!({"filename": name, "content": "Wm/Dqw==", "content_id": "unused"}),
        ));
        assert!(repeat.extended.is_some() && is_same(&released, &repeat));
        assert_eq!(
            hash_with_ids(MAIL, &repeat).expect("it has an id")[..],
            Sha256::digest(format!("{MAIL}\0{row}"))[..]
        );
    }
}

#[test]
fn content_ids_matter_only_for_which_file_a_link_shows() {
    let email = |ids: [&str; 2], link: &str, logo: &str| {
        content(json!({
            "html": format!("<img src=\"cid:{link}\">"),
            "attachments": [
                {"filename": ids[0], "content_type": "image/png", "content_id": ids[0], "content": logo},
                {"filename": "b.png", "content_id": ids[1], "content": "Yg=="},
            ],
        }))
    };
    let original = email(["1@shop", "2@shop"], "2@shop", "YQ==");
    for (ids, link, logo, expected) in [
        (["3@shop", "4@shop"], "4@shop", "YQ==", true),
        (["2@shop", "1@shop"], "1@shop", "YQ==", true),
        (["3@shop", "3@shop2"], "3@shop2", "YQ==", true),
        (["3@shop", "4@shop"], "4%40shop", "YQ==", true),
        (["3@shop", "4@shop"], "3@shop", "YQ==", false),
        (["3@shop", "4@shop"], "2@shop", "YQ==", false),
        (["3@shop", "4@shop"], "4@shop", "Yw==", false),
    ] {
        assert_eq!(
            is_same(&original, &email(ids, link, logo)),
            expected,
            "{ids:?} {link} {logo}"
        );
    }
}

#[test]
fn only_reply_addresses_sender_and_calendar_make_another_notification() {
    let with = |changes| {
        content(serde_json::from_slice(&changed(json!({"reply_to": MAIL}), changes)).expect("JSON"))
    };
    let plain = with(json!({}));
    let mut named = with(json!({"headers": {"Message-ID": "<1@host>", "X-Name": "Zoë"}}));
    named.extended.get_or_insert_default().recipient_name = Some("Mark".into());
    assert!(is_same(&plain, &named));
    for changes in [
        json!({"reply_to": [MAIL, "bob@example.org"]}),
        json!({"headers": {"Sender": MAIL}}),
        json!({"calendar": CALENDAR}),
    ] {
        assert!(!is_same(&plain, &with(changes)));
    }
}

#[test]
fn large_bodies_are_stored_like_files_and_are_whole_in_a_request() {
    let (text, html) = ("t".repeat(5000), format!("a{}", "é".repeat(MAX_BODY_BYTES)));
    let mut changes = attached(json!({}));
    (changes["text"], changes["html"]) = (json!(text), json!(html));
    let large = content(changes.clone());
    assert!(stored(&large).len() < 10_000);
    assert_eq!((large.files().len(), large.attachments.len()), (1, 3));
    let whole = large.with_whole_bodies().expect("loaded").into_owned();
    assert!(whole.text == Some(text) && whole.html.as_ref() == Some(&html));
    assert_eq!(whole.attachments, large.files());
    assert_eq!(
        read_for_sending(&stored(&large)).0.with_whole_bodies(),
        None
    );

    changes["html"] = json!(html + "!");
    assert!(!is_same(&large, &content(changes)));
    assert_eq!(
        reason("files", &mail(json!({"html": "a".repeat(1_000_000)}))),
        "too_large"
    );
}

#[test]
fn limits_apply_before_a_large_message_is_parsed() {
    // Parsing would find the wrong types first.
    let many = vec![0; MAX_BODY_BYTES];
    for field in ["metadata", "headers", "reply_to", "to"] {
        assert_eq!(
            reason("files", &mail(json!({field: many}))),
            "too_large",
            "{field}"
        );
    }
    let body = mail(json!({"attachments": many, "subject": 1}));
    assert_eq!(reason("files", &body), "bad_content");

    let body = mail(json!({"metadata": {"a": "x".repeat(MAX_BODY_BYTES)}}));
    let peeked = crate::intake::peek::PeekedFields::read(&body).expect("JSON");
    assert!(peeked.metadata().is_empty());
}

#[test]
fn an_email_gets_the_fewest_simplifications_that_one_of_its_providers_needs() {
    use nuncio_domain::message::simplify::Simplification::{
        AsciiFileNames, CalendarAsFile, InlineImagesAsFiles, NoSenderHeader,
    };
    let file = |name: &str| json!({ "filename": name, "content": "eA==", "content_id": "a" });
    let calendar = json!({ "calendar": "BEGIN:VCALENDAR" });
    let sender = json!({ "headers": { "Sender": "robot@example.org" } });
    let umlaut = json!({ "attachments": [file("Maß.pdf")] });
    let inline = json!({ "html": "<img src=cid:a>", "attachments": [file("a.png")] });
    let both = json!({ "calendar": "BEGIN:VCALENDAR", "headers": sender["headers"] });
    let unsendable = json!({ "headers": sender["headers"], "reply_to": [MAIL, "b@example.org"] });
    let details = json!({
        "from": "root@web1",
        "reply_to": format!("{} <{MAIL}>", "n".repeat(71)),
        "headers": { "X-SMTPAPI": "{}", "Thread-Topic": "Maße" },
    });
    let mut mistyped = umlaut.clone();
    mistyped["attachments"][0]["content_type"] = "text/plain".into();
    let mut unnamed = inline.clone();
    unnamed["attachments"][0]["filename"] = "logo".into();
    unnamed["attachments"][0]["content_type"] = "image/png".into();
    for (providers, changes, expected) in [
        (&["sendgrid"][..], &calendar, &[CalendarAsFile][..]),
        (&["sendgrid"], &umlaut, &[AsciiFileNames]),
        (&["sendgrid"], &sender, &[]),
        (&["sendgrid"], &inline, &[]),
        (&["resend"], &sender, &[NoSenderHeader]),
        (&["brevo"], &inline, &[InlineImagesAsFiles]),
        (&["brevo"], &both, &[CalendarAsFile, NoSenderHeader]),
        (&["brevo"], &unsendable, &[]),
        (&["sendgrid", "resend"], &calendar, &[]),
        (&["brevo", "sendgrid"], &both, &[CalendarAsFile]),
        (&["resend", "sendgrid"], &both, &[NoSenderHeader]),
        // The stored bytes are those of 0.10.0.
        (&["brevo"], &details, &[]),
        (&["resend", "sendgrid"], &mistyped, &[AsciiFileNames]),
        (&["resend"], &unnamed, &[InlineImagesAsFiles]),
    ] {
        let mut text = format!(
            "[channels.mail]\nkind = 'email'\npolicy = 'at-most-once'\nproviders = {providers:?}\n\
             from = 'desk@example.org'\nmax_attachments = '1MB'\n"
        );
        for kind in providers {
            text += &format!("[providers.{kind}]\nkind = '{kind}'\napi_key = 'hush'\n");
        }
        let body = mail(changes.clone());
        let decoded = decode(&parse_channels(&text)[0], &body, &Envelope::default());
        let content = decoded.expect("valid").content;
        assert_eq!(
            content.simplifications(),
            expected,
            "{providers:?} {changes}"
        );
        // A repeat is a duplicate even if the channel's providers have changed.
        let elsewhere = read("files", &body).expect("valid").content;
        assert_eq!(content.compared(), elsewhere.compared());
    }
}
