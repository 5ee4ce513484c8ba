//! Addresses and other headers.

use serde_json::json;

use super::{accept, assert_rejected, example, read, request};

#[test]
fn transport_headers_and_blind_copies_are_stripped() {
    let message = read(
        "Received: from a\r\nReceived: from b\r\nReturn-Path: <a@example.org>\r\nDKIM-Signature: v=1\r\n\
         ARC-Seal: i=1\r\nAuthentication-Results: none\r\nDelivered-To: hidden@example.org\r\n\
         BCC: hidden@example.org\r\nIdempotency-Key: k\r\nContent-Language: de\r\nDate: never\r\n\
         X-Kept: one\r\n\ttwo\r\nx-kept: one two\r\nX-Empty:\r\nX-SMTPAPI: {}\r\n\r\nText",
    );
    let kept = json!({"X-Kept": "one two", "X-SMTPAPI": "{}"});
    assert_eq!(message["headers"], kept);
    assert!(!message.to_string().contains("hidden"));
}

#[test]
fn mail_from_is_the_sender_only_without_a_from_header() {
    assert_eq!(read("From: a@example.org\r\n")["from"], "a@example.org");
    assert_eq!(read("Subject: Hi\r\n")["from"], "bounces@example.org");
}

#[test]
fn a_comment_after_the_message_id_is_removed() {
    let message = read("Message-Id: <1@a> (added by postmaster@a)\r\n");
    assert_eq!(message["headers"], json!({"Message-ID": "<1@a>"}));
}

#[test]
fn repeats_of_an_informational_header_are_joined() {
    let message = read("X-Cron-Env: <A=1>\r\nX-Cron-Env: <B=2>\r\n");
    assert_eq!(message["headers"], json!({"X-Cron-Env": "<A=1>, <B=2>"}));
    let message = read("X-Tag: a\r\nx-tag: b\r\n");
    assert_eq!(message["headers"], json!({"X-Tag": "a, b"}));
}

#[test]
fn a_header_that_cannot_be_sent_is_omitted() {
    let message = read("X-Foo/Bar: a\r\nResent-Bcc: a@b.org\r\nSender: root\r\nReply-To: n/a\r\n");
    assert_eq!(
        [&message["headers"], &message["reply_to"]],
        [&json!({}), &json!([])]
    );
    let copy =
        accept(b"To: ann@example.org, a@b..org, j\xc3\xb6@b.org, root\nCc: zo\xeb@b.org").unwrap();
    assert_eq!(copy.content.extended.unwrap().shown, None);
}

#[test]
fn a_repeated_header_has_its_first_value_unless_it_is_a_vendors_option() {
    let message = read("Subject: a\nSubject: b\nPrecedence: bulk\nPrecedence: list\n");
    assert_eq!(message["subject"], "a");
    assert_eq!(message["headers"], json!({"Precedence": "bulk"}));
    let tags = example("two-tags");
    for provider in ["relay", "mailgun"] {
        let lines = "\r\nX-Mailgun-Tag: orders\r\nX-Mailgun-Tag: spring\r\n";
        assert!(request(provider, &tags).contains(lines), "{provider}");
    }
    let of_ses = tags.replace("X-Mailgun-Tag", "X-SES-MESSAGE-TAGS");
    assert!(request("ses", &of_ses).contains("\"Raw\""));
    for provider in ["ses", "resend"] {
        let request = request(provider, &tags);
        assert!(
            request.contains("Auto-Submitted") && !request.contains("Mailgun"),
            "{request}"
        );
    }
}

#[test]
fn control_headers_are_checked_in_every_value_and_after_repair() {
    for (email, cause) in [
        (
            "X-Mailgun-Drop-Message: no\nx-mailgun-drop-message: yes",
            "discard",
        ),
        (
            "X_Mailgun_Drop_Message: no\nX_Mailgun_Drop_Message: yes",
            "discard",
        ),
        (
            "X-SMTPAPI: {}\nX-SMTPAPI: {\"to\": [\"a@b.org\"]}",
            "recipients",
        ),
        (
            "X-SMTPAPI: =?utf-8?q?{\"to\":=0A[\"a@b.org\"]}?=",
            "recipients",
        ),
        ("X-MSYS-API: {\"a\": 1,\n\"cc\" : [1]}", "X-MSYS-API"),
        ("X-Sib-Sandbox : drop", "discard"),
    ] {
        assert_rejected(email, "bad_content", cause);
    }
}

#[test]
fn a_faulty_subject_is_repaired() {
    let table: [(&[u8], &str); 10] = [
        (b"=?utf-8?q?Disk_full=0A?=", "Disk full"),
        (b"=?utf-8?q?a=0D=0ABcc:_b=00c?=", "a Bcc: b c"),
        (b"caf\xe9", "café"),
        (b"\xc3\xa9 \xe9", "é \u{fffd}"),
        (b"=?utf-8?q?a=E9?= =?utf-8?q?b?=", "a\u{fffd}b"),
        (b"=?utf-8?q?a=b?=", "a=b"),
        (b"=?unknown?q?caf=E9?=", "café"),
        (b"=?utf-8?q?=3D=3Fx=3Fq=3Fa=3F=3D?=", "= ?x?q?a?="),
        (b"Disk\nfull\nBcc: a@b.org", "Disk full"),
        (b"a\rb", "a b"),
    ];
    for (value, expected) in table {
        let message = read([b"Subject: ".as_slice(), value, b"\n\nText"].concat());
        assert_eq!([&message["subject"], &message["text"]], [expected, "Text"]);
    }
}

#[test]
fn spaces_in_a_subject_are_sent_as_they_were_written() {
    let mut random = fastrand::Rng::with_seed(52);
    for _ in 0..300 {
        let pieces = (0..random.u8(1..30)).map(|_| ["a", "ü", " ", " "][random.usize(..4)]);
        let subject = format!("ü{}ü", pieces.collect::<String>());
        let sent = request("relay", format!("Subject: {subject}\n"));
        assert_eq!(read(sent)["subject"], subject);
    }
}

#[test]
fn a_line_that_is_no_header_begins_the_body_unless_it_continues_a_header() {
    for (email, text) in [
        ("Hello", "Hello"),
        (
            "Subject: a\nYour code is: 1234\n\nBye",
            "Your code is: 1234\n\nBye",
        ),
        ("Bcc: a@b.org,\nc@b.org\n\nText", "Text"),
        ("From root Mon Jan 4\nSubject: a\n\nText", "Text"),
        ("\u{feff}Subject: a\n\nText", "Text"),
    ] {
        assert_eq!(read(email)["text"], text, "{email}");
    }
    assert_eq!(read("Subject: a\nb\nIdempotency-Key: k\n")["key"], "k");
}

#[test]
fn a_malformed_sender_is_repaired_or_replaced_by_the_envelopes() {
    let table: [(&[u8], &str); 8] = [
        (b"root (Cron Daemon)", "bounces@example.org"),
        (b"Shop <www-data@>", "bounces@example.org"),
        (b"Doe, Jo <a@b.org>", "\"Doe, Jo\" <a@b.org>"),
        (b"Shop: Orders <a@b.org>", "\"Shop: Orders\" <a@b.org>"),
        (b"\"Shop <a@b.org", "Shop <a@b.org>"),
        (b"Zo\xeb <a@b.org>", "Zoë <a@b.org>"),
        (b"=?utf-8?q?A=0AB?= <a@b.org>", "A B <a@b.org>"),
        (b"a@b.org\nFrom: A <a@b.org>", "a@b.org"),
    ];
    for (value, expected) in table {
        assert_eq!(
            read([b"From: ".as_slice(), value].concat())["from"],
            expected
        );
    }
}

#[test]
fn an_invalid_message_id_is_omitted_but_counts_for_the_key() {
    for id in [&b"<1 2@a>"[..], "<1@büro>".as_bytes(), b"<1@b\xfcro>"] {
        let email = [b"Message-ID: ".as_slice(), id, b"\r\n".as_slice()].concat();
        assert_eq!(read(&email)["headers"], json!({}));
        assert_eq!(read(&email)["key"], read(&email)["key"]);
    }
}

#[test]
fn an_undecodable_recipient_name_is_omitted() {
    let message = read(b"To: Zo\xeb <z@b.org>, Al <a@b.org>\r\nCc: =?utf-8?b?*?= <c@b.org>\r\n");
    assert_eq!(message["to"], json!(["z@b.org", "Al <a@b.org>"]));
    assert_eq!(message["cc"], json!(["c@b.org"]));
}

#[test]
fn address_lists_are_read_in_all_their_forms() {
    let ann = "ann@example.org";
    for (value, expected) in [
        ("undisclosed-recipients:;", vec![]),
        ("Undisclosed recipients <>", vec![]),
        ("ann@example.org (Ann)", vec![ann]),
        ("root, ann@example.org", vec![ann]),
        ("Doe, Jo <a@b.org>", vec![r#""Doe, Jo" <a@b.org>"#]),
        ("A:; , B: <ann@example.org>;", vec![ann]),
        ("ann@example.org\r\nTo: b@c.org", vec![ann, "b@c.org"]),
        (r#""A\";, B" <a@b.org>"#, vec![r#""A\";, B" <a@b.org>"#]),
        ("a@b.org <a@b.org>", vec![r#""a@b.org" <a@b.org>"#]),
        ("\"=?utf-8?q?=C3=A9?=\" <a@b.org>", vec!["é <a@b.org>"]),
        (
            "=?utf-8?q?=22_=3Cx=40y=3E=2C?= <a@b.org>",
            vec![r#""\" <x@y>," <a@b.org>"#],
        ),
    ] {
        let message = read(format!("To: {value}\r\n\r\nText"));
        assert_eq!(message["to"], json!(expected), "{value}");
    }
}

#[test]
fn encoded_words_are_decoded_even_if_they_split_a_character() {
    for (value, expected) in [
        ("=?utf-8?q?caf=C3?=\r\n =?utf-8?b?qQ?=", "café"),
        ("=?UTF-8*fr?Q?=C3=A9?= =?latin1?Q?=E9?= é", "éé é"),
        ("a=?utf-8?q?b_?=c", "ab c"),
        ("2 + 2 =? 4?", "2 + 2 =? 4?"),
    ] {
        assert_eq!(read(format!("Subject: {value}\r\n"))["subject"], expected);
    }
}

#[test]
fn an_ambiguous_sender_and_misplaced_headers_are_rejected() {
    let table = [
        ("", "the email is empty"),
        ("From: a@b.org, c@d.org", "From has several addresses"),
        ("From: a@b.org c@d.org", "From has several"),
        ("From: A <a@b.org> C <c@d.org>", "From has several"),
        ("From: a@b.org\nFrom: c@d.org", "From has several"),
        ("Sender: a@b.org, c@d.org", "Sender has several"),
        ("Hello\nBcc: a@b.org", "precedes the headers"),
    ];
    for (email, cause) in table {
        assert_rejected(email, "bad_content", cause);
    }
}

#[test]
fn headers_are_limited_in_number_and_size() {
    read("Received: x\r\n".repeat(1000));
    assert_rejected("Received: x\r\n".repeat(1001), "too_large", "1000 headers");
    let long = format!("X: {}", "x".repeat(128 * 1024));
    assert_rejected(long, "too_large", "bytes of headers");
    let parameters = format!("Content-Type: text/plain{}", ";a*0*=b".repeat(600));
    assert_rejected(parameters, "too_large", "bytes in a MIME header");
}
