//! The key and the timestamp.

use std::collections::HashSet;

use super::{assert_rejected, fixture, multipart, read, try_read};

fn key(email: impl AsRef<[u8]>) -> String {
    read(email)["key"].as_str().unwrap().to_owned()
}

#[test]
fn a_retry_with_new_boundaries_or_a_relays_headers_has_the_same_key() {
    let (first, retry) = (
        fixture("nodemailer-invoice"),
        fixture("nodemailer-invoice-retry"),
    );
    assert_ne!(first, retry);
    let relayed = [&b"Received: by relay\r\nX-Relay: 1\r\n"[..], &retry[..]].concat();
    assert_eq!(key(&first), key(retry));
    assert_eq!(key(&first), key(relayed));
}

#[test]
fn the_key_of_an_email_never_changes() {
    assert_eq!(
        key("Message-ID: <1@a>\r\n\r\nText"),
        "message:b1e994c04830ac79b3b49eb7e57bbed0fae1244839638a1a060d5c65476a53cd"
    );
}

#[test]
fn different_emails_under_one_message_id_have_different_keys() {
    let attached = |name: &str, bytes: &str| {
        let part = format!("Content-Type: image/png; name={name}\r\n\r\n{bytes}");
        multipart("mixed", &["\r\nA", &part])
    };
    let emails = [
        "\r\nA".to_owned(),
        "\r\nB".into(),
        "Subject: A\r\n\r\nA".into(),
        "From: a@b.org\r\n\r\nA".into(),
        "Cc: a@b.org\r\n\r\nA".into(),
        "Reply-To: a@b.org\r\n\r\nA".into(),
        "Content-Type: text/html\r\n\r\nA".into(),
        attached("a", "1"),
        attached("a", "2"),
        attached("b", "1"),
    ];
    let mut keys = HashSet::new();
    for id in ["<1@a>", "<2@a>"] {
        for email in &emails {
            let is_new = keys.insert(key(format!("Message-ID: {id}\r\n{email}")));
            assert!(is_new, "{email}");
        }
    }
}

#[test]
fn the_idempotency_key_takes_precedence_and_must_be_valid() {
    assert_eq!(key("Message-ID: <1@a>\r\nidempotency-key: a 1 \r\n"), "a 1");
    for value in [
        "",
        " ",
        "a\r\nIdempotency-Key: a",
        &"k".repeat(513),
        "=?utf-8?q?=E9?=",
        "=?x?q?a?=",
    ] {
        let email = format!("Idempotency-Key: {value}\r\n\r\nText");
        assert_rejected(email, "bad_key", "Idempotency-Key");
    }
    assert_rejected(b"Idempotency-Key: caf\xe9\r\n", "bad_key", "UTF-8");
}

#[test]
fn an_email_without_a_key_or_a_message_id_is_always_new() {
    let email = "Date: Sat, 26 Dec 2026 20:00:00 +0100\r\n\r\nText";
    assert_ne!(key(email), key(email));
    assert_eq!(try_read(email).unwrap().envelope.time, None);
}

#[test]
fn the_date_goes_into_the_envelope_and_an_invalid_one_is_ignored() {
    let expected = "2026-12-26T19:00:00Z".parse().ok();
    for (date, time) in [
        ("Sat, 26 Dec 2026 20:00:00 +0100 (CET)", expected),
        ("26 Dec 2026 19:00:00 -0000", expected),
        ("yesterday", None),
    ] {
        let email = format!("Message-ID: <1@a>\r\nDate: {date}\r\n\r\nText");
        assert_eq!(try_read(&email).unwrap().envelope.time, time, "{date}");
        assert!(read(&email).get("occurred_at").is_none());
    }
}
