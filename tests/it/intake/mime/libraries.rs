//! Emails as real libraries write them.

use serde_json::json;

use super::{file, fixture, read};

const LIBRARIES: [&str; 3] = ["python", "django", "nodemailer"];
const SUBJECT: &str =
    "Ihre Rechnung für März über 12 € ist da, und dieser Betreff ist länger als eine Zeile";
const TEXT: &str = "Grüße, Zoë!\nYour total is 12 €.\n";
const HTML: &str = "<p>Grüße, Zoë!</p><img src=\"cid:logo@shop\">\n";
const CALENDAR: &str = "BEGIN:VCALENDAR\r\nMETHOD:REQUEST\r\nBEGIN:VEVENT\r\nSUMMARY:Café\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n";
const PDF_NAME: &str = "Rechnung für März; Übersicht über sämtliche Bestellungen (größer).pdf";
const PDF: &[u8] = b"%PDF-1.4\n\x00\xff\r\n%%EOF";
const PNG: &[u8] = b"\x89PNG\r\n\x1a\n";

#[test]
fn addresses_subject_and_text_are_the_same_from_every_library() {
    for name in [
        "python-plain",
        "python-plain-utf8",
        "python-invoice-lf",
        "django-plain",
        "nodemailer-plain",
    ] {
        let message = read(fixture(name));
        let to = [
            r#""Müller, Zoë" <zoe@example.org>"#,
            r#""Al \"Bo\" C" <al@example.org>"#,
        ];
        assert_eq!(message["from"], "Shop <shop@example.org>", "{name}");
        assert_eq!(message["to"], json!(to), "{name}");
        assert_eq!(message["cc"], json!(["cc@example.org"]), "{name}");
        assert_eq!(message["subject"], SUBJECT, "{name}");
        assert_eq!(message["text"], TEXT, "{name}");
    }
}

#[test]
fn a_file_keeps_its_name_type_and_bytes() {
    let pdf = file(PDF_NAME, "application/pdf", None, PDF);
    for library in LIBRARIES {
        let message = read(fixture(&format!("{library}-invoice")));
        assert_eq!(message["attachments"], json!([pdf]), "{library}");
    }
    let message = read(fixture("python-files"));
    let files = [
        file("a.csv", "text/csv; charset=iso-8859-1", None, b"a;\xe4\n"),
        file("empty", "application/octet-stream", None, b""),
        file("", "application/pdf", None, PDF),
    ];
    assert_eq!(message["attachments"], json!(files));
    assert!(message["text"].is_null());
}

#[test]
fn inline_images_are_found_at_any_nesting() {
    for name in [
        "python-inline",
        "django-inline",
        "django-inline-mixed",
        "nodemailer-inline",
    ] {
        let message = read(fixture(name));
        let logo = file("logo.png", "image/png", Some("logo@shop"), PNG);
        assert_eq!(message["text"], TEXT, "{name}");
        assert_eq!(message["html"], HTML, "{name}");
        assert_eq!(message["attachments"], json!([logo]), "{name}");
    }
}

#[test]
fn an_invitation_stays_an_alternative() {
    for library in LIBRARIES {
        let message = read(fixture(&format!("{library}-invitation")));
        let copy = file("invite.ics", "application/ics", None, CALENDAR.as_bytes());
        let files = Vec::from_iter((library == "nodemailer").then_some(copy));
        assert_eq!(message["calendar"], CALENDAR, "{library}");
        assert_eq!(message["attachments"], json!(files), "{library}");
    }
}

#[test]
fn a_forwarded_email_keeps_its_bytes() {
    for name in ["django-forward", "nodemailer-forward"] {
        let bytes = b"Subject: Old\r\n\r\nOld text\r\n";
        let old = file("old.eml", "message/rfc822", None, bytes);
        let message = read(fixture(name));
        assert_eq!(message["attachments"], json!([old]), "{name}");
        assert_eq!(message["text"], TEXT, "{name}");
    }
}

#[test]
fn legacy_charsets_are_converted() {
    for (charset, text) in [
        ("iso-8859-1", "Grüße\n"),
        ("iso-8859-15", TEXT),
        ("iso-2022-jp", "こんにちは\n"),
        ("koi8-r", "Привет\n"),
        ("utf-16", "Grüße\n"),
    ] {
        let message = read(fixture(&format!("python-charset-{charset}")));
        assert_eq!(message["text"], text, "{charset}");
        assert_eq!(message["subject"].as_str(), text.lines().next());
    }
}

#[test]
fn every_option_of_nodemailer_is_carried_except_amp() {
    let expected = json!({
        "key": "order-42",
        "from": "Shop <shop@example.org>",
        "to": [r#""Müller, Zoë" <zoe@example.org>"#, r#""Al \"Bo\" C" <al@example.org>"#],
        "cc": ["cc@example.org"],
        "reply_to": ["a@example.org", "Bé <b@example.org>"],
        "subject": SUBJECT, "text": TEXT, "html": HTML, "calendar": CALENDAR,
        "headers": {
            "Importance": "High",
            "List-Unsubscribe": "<https://example.org/u>",
            "Message-ID": "<89c7db33-5b05-2349-a420-2aa89cb4d699@example.org>",
            "References": "<1@example.org> <2@example.org>",
            "Sender": "robot@example.org",
            "X-Msmail-Priority": "High",
            "X-Note": "Grüße",
            "X-Priority": "1 (Highest)",
        },
        "attachments": [
            file("logo.png", "image/png", Some("logo@shop"), PNG),
            file(PDF_NAME, "application/pdf", None, PDF),
            file("invite.ics", "application/ics", None, CALENDAR.as_bytes()),
        ],
    });
    assert_eq!(read(fixture("nodemailer-everything")), expected);
    let with_amp = read(fixture("nodemailer-amp"));
    assert_eq!(
        [&with_amp["html"], &with_amp["attachments"]],
        [&json!(HTML), &json!([])]
    );
}

#[test]
fn groups_are_replaced_by_their_members() {
    let message = read(fixture("nodemailer-groups"));
    let to = ["a@example.org", "b@example.org", "\"C, D\" <c@example.org>"];
    assert_eq!(message["to"], json!(to));
    assert_eq!(message["cc"], json!([]));
}

#[test]
fn an_email_with_only_a_subject_gets_an_empty_line_as_its_text() {
    assert_eq!(read(fixture("django-empty"))["text"], "\n");
}
