//! What the fields may hold.

use chrono::{DateTime, Utc};

use super::*;

#[test]
fn nul_and_lone_surrogates_are_omitted_from_the_subject_and_the_bodies_only() {
    for broken in [r"\u0000", r"\ud83d", r"\ude00\ud83d"] {
        let with_broken = |body: Vec<u8>| {
            let body = String::from_utf8(body).expect("JSON");
            body.replace('?', broken).into_bytes()
        };
        let texts = |text: &str| json!({"subject": text, "text": text, "html": text});
        let whole = read("email", &mail(texts("a😀b"))).expect("valid");
        assert_eq!(
            read("email", &with_broken(mail(texts("a?😀b?")))),
            Ok(whole)
        );
        let short = read("sms", &with_broken(sms(json!({"text": "a?b"}))));
        assert_eq!(short.expect("valid").content.text.as_deref(), Some("ab"));
        for (changes, expected) in [
            (json!({"text": "?"}), "bad_content"),
            (json!({"key": "a?"}), "nul_character"),
            (json!({"to": "a?@example.org"}), "nul_character"),
            (json!({"stream": "a?", "seq": 1}), "nul_character"),
        ] {
            let body = with_broken(mail(changes.clone()));
            assert_eq!(reason("email", &body), expected, "{changes}");
        }
    }
}

#[test]
fn nul_is_refused_in_every_other_text() {
    for name in ["key", "to", "from", "stream"] {
        let body = sms(json!({name: format!("a{TEXT}\0"), "seq": 1}));
        let body = if name == "stream" {
            body
        } else {
            sms(json!({name: format!("a{TEXT}\0")}))
        };
        assert_eq!(reason("sms", &body), "nul_character", "{name}");
    }
    for name in ["reply_to", "calendar", "unsubscribe", "from", "to", "key"] {
        let body = mail(json!({name: format!("a{TEXT}\0")}));
        assert_eq!(reason("email", &body), "nul_character", "{name}");
    }
    for named in [json!({"a": "x\0"}), json!({"a\0": "x"})] {
        let body = sms(json!({"metadata": named}));
        assert_eq!(reason("sms", &body), "nul_character");
        let body = mail(json!({"headers": named}));
        assert_eq!(reason("email", &body), "nul_character");
    }
    let named = Envelope {
        message_id: Some("a\0b".into()),
        ..Envelope::default()
    };
    let body = sms(json!({"key": null}));
    assert_eq!(reason_in("sms", &body, &named), "nul_character");
    assert_eq!(
        reason("sms", &sms(json!({"channel": "sms\0"}))),
        "unknown_channel"
    );
}

#[test]
fn another_channels_message_is_refused() {
    assert_eq!(reason("sms", &sms(json!({"channel": "sms"}))), "");
    for other in ["email", "SMS", " ", TEXT] {
        assert_eq!(
            reason("sms", &sms(json!({"channel": other}))),
            "unknown_channel"
        );
    }
}

#[test]
fn an_sms_needs_text_and_has_no_email_fields() {
    for change in [
        json!({"text": null}),
        json!({"text": ""}),
        json!({"subject": TEXT}),
        json!({"html": TEXT}),
        json!({"reply_to": MAIL}),
        json!({"calendar": "BEGIN:VCALENDAR"}),
        json!({"headers": {"X-A": "b"}}),
        json!({"unsubscribe": "https://example.org/u"}),
    ] {
        assert_eq!(
            reason("sms", &sms(change.clone())),
            "bad_content",
            "{change}"
        );
    }
    let templated = json!({"text": " ", "metadata": {"template": "7", "code": "1234"}});
    assert_eq!(reason("sms", &sms(templated)), "");
}

#[test]
fn an_email_needs_a_body() {
    for change in [json!({"text": null}), json!({"text": "", "html": ""})] {
        assert_eq!(
            reason("email", &mail(change.clone())),
            "bad_content",
            "{change}"
        );
    }
    assert_eq!(
        reason("email", &mail(json!({"text": null, "html": "<p>x"}))),
        ""
    );
    for subject in ["🔥".to_owned(), "ü".repeat(5000), "Hi {{name}}".into()] {
        assert_eq!(reason("email", &mail(json!({"subject": subject}))), "");
    }
}

#[test]
fn a_line_break_cannot_become_a_header() {
    let breaks = [
        "\r\n", "\n", "\r", "\u{2028}", "\u{2029}", "\u{85}", "\u{b}", "\u{1b}",
    ];
    for line_break in breaks {
        let body = mail(json!({"subject": format!("Bob{line_break}Bcc: x@example.com")}));
        let subject = read("email", &body).expect("valid").content.subject;
        assert_eq!(subject.as_deref(), Some("Bob Bcc: x@example.com"));
    }
    for name in ["from", "reply_to"] {
        for line_break in breaks {
            let value = format!("Bob{line_break}Bcc: x@example.com");
            let body = mail(json!({name: value}));
            assert_eq!(
                reason("email", &body),
                "bad_content",
                "{name} {line_break:?}"
            );
        }
    }
    let body = sms(json!({"from": "Desk\r\nX: 1"}));
    assert_eq!(reason("sms", &body), "bad_content");
    for line_break in breaks {
        let body = mail(json!({"text": format!("a{line_break}b")}));
        assert_eq!(reason("email", &body), "", "a text may have lines");
    }
}

#[test]
fn an_encoded_word_cannot_hide_a_header() {
    let hidden = "=?utf-8?b?DQpCY2M6IHhAZXhhbXBsZS5jb20=?=";
    for name in ["subject", "from", "reply_to"] {
        let value = match name {
            "subject" => hidden.to_owned(),
            _ => format!("{hidden} <a@example.org>"),
        };
        let body = mail(json!({name: value}));
        assert_eq!(reason("email", &body), "bad_content", "{name}");
    }
    assert_eq!(reason("email", &mail(json!({"text": hidden}))), "");
}

#[test]
fn a_sender_and_a_reply_address_are_one_mailbox_each() {
    for name in ["from", "reply_to"] {
        for value in [
            " ",
            "Desk",
            "a@example.org, b@example.org",
            "a@example.org, Bob <b@example.org>",
            "A <a@example.org>, B <b@example.org>",
            "jörg@example.org",
        ] {
            let body = mail(json!({name: value}));
            assert_eq!(reason("email", &body), "bad_content", "{name} {value}");
        }
    }
    let input = json!({"from": "Jörg <desk@BÜCHER.example>", "reply_to": "a@B.example"});
    let content = read("email", &mail(input)).expect("right").content;
    assert_eq!(
        (content.from.as_deref(), content.reply_to.as_deref()),
        (
            Some("Jörg <desk@xn--bcher-kva.example>"),
            Some("a@b.example")
        )
    );
    // An SMS comes from a number or a name.
    assert_eq!(reason("sms", &sms(json!({"from": "Desk"}))), "");
}

#[test]
fn an_sms_with_too_many_segments_is_refused() {
    for (text, expected) in [
        ("a".repeat(1530), ""),
        ("a".repeat(1531), "too_many_segments"),
        ("ě".repeat(670), ""),
        ("ě".repeat(671), "too_many_segments"),
    ] {
        assert_eq!(reason("sms", &sms(json!({"text": text}))), expected);
    }
    let long = mail(json!({"text": "a".repeat(5000)}));
    assert_eq!(reason("email", &long), "", "a mail has no segments");
}

#[test]
fn a_recipient_is_stored_in_canonical_form() {
    for to in [
        "+1 (555) 000-1234",
        " +15550001234",
        "\u{ff0b}1 555 000 1234",
    ] {
        let read = read("sms", &sms(json!({"to": to}))).expect("right");
        assert_eq!(read.to, TO);
    }
    let read = read("email", &mail(json!({"to": "info@BÜCHER.example"}))).expect("right");
    assert_eq!(read.to, "info@xn--bcher-kva.example");
}

#[test]
fn a_stream_and_its_seq_go_together() {
    for (change, expected) in [
        (json!({"stream": "s"}), "bad_stream"),
        (json!({"seq": 1}), "bad_stream"),
        (json!({"stream": "", "seq": 1}), "bad_stream"),
        (json!({"stream": "s".repeat(1025), "seq": 1}), "bad_stream"),
        (json!({"stream": "s".repeat(1024), "seq": 1}), ""),
        (json!({"stream": "s", "seq": i64::MIN}), ""),
    ] {
        assert_eq!(reason("sms", &sms(change)), expected);
    }
}

#[test]
fn an_invalid_recipient_is_refused_without_quoting_it() {
    for to in [
        "",
        "112",
        "15550001234",
        "0015550001234",
        "+15550001234x5",
        "+00 000",
        MAIL,
    ] {
        assert_eq!(
            reason("sms", &sms(json!({"to": to}))),
            "bad_recipient",
            "{to}"
        );
    }
    for to in [
        "",
        "mark",
        "mark@",
        "mark@example.org?subject=hi",
        "mark@example.org,x@example.org",
        "mark@example.org\r\nBcc: x@example.org",
        "jörg@example.org",
        "info@bücher..example",
        TO,
    ] {
        assert_eq!(
            reason("email", &mail(json!({"to": to}))),
            "bad_recipient",
            "{to}"
        );
    }
}

#[test]
fn a_valid_message_is_accepted_unchanged() {
    let body = mail(json!({
        "version": 1, "channel": "email", "to": "Mark@EXAMPLE.org", "html": "<b>\u{1F525}",
        "reply_to": "a@b.example", "send_at": "2027-01-31T09:00:00+01:00",
        "expires_at": "9999-12-31T23:59:59Z", "stream": "s", "seq": 7, "metadata": {"order": "42"}
    }));
    let read = read("email", &body).expect("right");
    assert_eq!(read.to, "Mark@example.org");
    // the channel has one, which is rendered, not stored: changing it makes no key conflict
    assert_eq!(read.content.from, None);
    assert_eq!(read.content.metadata["order"], "42");
    let at = read.send_at.expect("given").to_rfc3339();
    assert_eq!(at, "2027-01-31T08:00:00+00:00");
    assert_eq!((read.stream.as_deref(), read.seq), (Some("s"), Some(7)));
}

#[test]
fn an_email_keeps_its_headers_and_unsubscribe_link() {
    let named =
        json!({"headers": {"X-Campaign": "spring"}, "unsubscribe": "https://example.org/u"});
    let read = read("email", &mail(named)).expect("right");
    let headers: Vec<_> = read.content.headers.into_iter().collect();
    let expected = [
        ("List-Unsubscribe", "<https://example.org/u>"),
        ("List-Unsubscribe-Post", "List-Unsubscribe=One-Click"),
        ("X-Campaign", "spring"),
    ];
    assert_eq!(
        headers,
        expected.map(|(name, value)| (name.to_owned(), value.to_owned()))
    );
    for invalid in [
        json!({"headers": {"Bcc": MAIL}}),
        json!({"headers": {"X-A": format!("a\r\nBcc: {MAIL}")}}),
        json!({"unsubscribe": TEXT}),
    ] {
        assert_eq!(
            reason("email", &mail(invalid.clone())),
            "bad_content",
            "{invalid}"
        );
    }
}

#[test]
fn a_time_has_an_offset_or_a_zone_and_nothing_is_guessed() {
    let moments = |changes: Value| {
        let read = read("sms", &sms(changes)).expect("right");
        let shown = |time: Option<DateTime<Utc>>| time.map(|time| time.to_rfc3339());
        [read.send_at, read.expires_at, read.occurred_at].map(shown)
    };
    let [send_at, expires_at, occurred_at] = moments(json!({
        "send_at": "2026-03-29T02:30:00", "expires_at": "2026-10-25T02:30:00",
        "time_zone": "Europe/Berlin", "occurred_at": "2026-03-01T12:00:00+01:00"
    }));
    // Clocks go from two to three on the first day, and back on the second.
    assert_eq!(send_at.as_deref(), Some("2026-03-29T01:00:00+00:00"));
    assert_eq!(expires_at.as_deref(), Some("2026-10-25T00:30:00+00:00"));
    assert_eq!(occurred_at.as_deref(), Some("2026-03-01T11:00:00+00:00"));
    let [send_at, expires_at, _] = moments(json!({
        "send_at": "2027-01-31T09:00:00Z", "expires_at": "2027-01-31T21:00:00",
        "time_zone": "America/New_York"
    }));
    assert_eq!(send_at.as_deref(), Some("2027-01-31T09:00:00+00:00"));
    assert_eq!(expires_at.as_deref(), Some("2027-02-01T02:00:00+00:00"));

    for change in [
        json!({"send_at": TEXT}),
        json!({"send_at": " "}),
        json!({"send_at": "2027-01-31T09:00:00[Europe/Berlin]"}),
        json!({"send_at": "2027-01-31T09"}),
        json!({"send_at": "27-01-31T09:00:00Z"}),
        json!({"send_at": "2027-01-31T9:00Z"}),
        json!({"send_at": "2027-01-31T09:00:00"}),
        json!({"send_at": "2027-02-30T09:00:00Z"}),
        json!({"send_at": "2027-02-30T09:00:00", "time_zone": "Europe/Berlin"}),
        json!({"send_at": "2027-01-31T09:00:00", "time_zone": "CEST"}),
        json!({"send_at": "2027-01-31T09:00:00", "time_zone": TEXT}),
        json!({"send_at": "2027-01-31T09:00:00Z", "time_zone": "Europe/Berlin"}),
        json!({"expires_at": "tomorrow"}),
        json!({"expires_at": "2027-01-31"}),
        json!({"send_at": "2027-01-31T08:00:00Z", "expires_at": "2027-01-30T20:00:00Z"}),
        json!({"occurred_at": "2027-01-31T09:00:00"}),
        json!({"occurred_at": "2027-01-31T09:00:00", "send_at": "2027-01-31T09:00:00",
               "time_zone": "Europe/Berlin"}),
    ] {
        assert_eq!(reason("sms", &sms(change.clone())), "bad_time", "{change}");
    }
    let cancelled = json!({
        "send_at": "2027-01-31T08:00:00Z", "expires_at": "2027-01-30T20:00:00Z", "reschedule": true
    });
    assert_eq!(reason("sms", &sms(cancelled)), "");
}

#[test]
fn common_producer_time_formats_are_parsed() {
    let send_at = |text: &str, zone: Option<&str>| {
        let read = read("sms", &sms(json!({"send_at": text, "time_zone": zone})));
        let time = read.unwrap_or_else(|invalid| panic!("{text}: {invalid:?}"));
        time.send_at.map(|time| time.to_rfc3339())
    };
    for text in [
        "2027-01-31T09:00+01:00",
        "2027-01-31T08:00Z",
        "2027-01-31T09:00+01:00[Europe/Berlin]",
        "2027-01-31T08:00:00.000+0000",
        "2027-01-31 09:00:00+01",
        "2027-01-31 09:00+01:00",
        "2027-01-31 03:00:00-05:00",
    ] {
        let read = send_at(text, None);
        assert_eq!(read.as_deref(), Some("2027-01-31T08:00:00+00:00"), "{text}");
    }
    for text in [
        "2027-01-31T09:00:00",
        "2027-01-31T09:00",
        "2027-01-31 09:00:00",
        "2027-01-31 09:00",
        "2027-01-31 09:00:00.000000",
    ] {
        let read = send_at(text, Some("Europe/Berlin"));
        assert_eq!(read.as_deref(), Some("2027-01-31T08:00:00+00:00"), "{text}");
    }
}

#[test]
fn zero_values_count_as_absent() {
    let plain = read("sms", &sms(json!({}))).expect("right");
    let mut unset = json!({
        "channel": "", "subject": "", "html": "", "from": "", "reply_to": "", "send_at": "",
        "expires_at": "", "time_zone": "", "occurred_at": "", "stream": "", "seq": 0,
        "reschedule": false, "metadata": {}
    });
    assert!(read("sms", &sms(unset.clone())) == Ok(plain.clone()));
    for never in [
        "0001-01-01T00:00:00Z",
        "0001-01-01T00:00:00",
        "0001-01-01T00:00:00+00:00",
        "0000-12-31T23:00:00Z",
        "1970-01-01T00:00:00Z",
        "1970-01-01T00:00:00.000Z",
    ] {
        for name in ["send_at", "expires_at", "occurred_at"] {
            unset[name] = json!(never);
        }
        unset["time_zone"] = json!("Europe/Berlin");
        let read = read("sms", &sms(unset.clone()));
        assert!(read == Ok(plain.clone()), "{never}: {read:?}");
    }
    let mail = read("email", &mail(json!({"from": "", "html": ""}))).expect("right");
    assert_eq!((mail.content.from, mail.content.html), (None, None));
}

#[test]
fn occurred_at_comes_from_the_message_then_the_event_then_the_broker() {
    let at = |day: u32| format!("2026-02-{day:02}T00:00:00Z");
    let moment = |day: u32| at(day).parse::<DateTime<Utc>>().ok();
    let day = |body: &[u8], envelope: &Envelope| {
        let read = decode(&channel("sms"), body, envelope).expect("right");
        read.occurred_at
    };
    let declared = Envelope {
        time: moment(3),
        ..Envelope::default()
    };
    let own = sms(json!({"occurred_at": at(1)}));
    assert_eq!(day(&own, &declared), moment(1));
    assert_eq!(day(&sms(json!({})), &declared), moment(3));
    assert_eq!(day(&sms(json!({})), &Envelope::default()), None);
    let data = json!({"to": TO, "text": TEXT});
    for (time, expected) in [(json!(at(2)), 2), (json!("soon"), 3), (json!(null), 3)] {
        let event = json!({"source": "/s", "id": "e", "time": time, "data": data});
        let envelope = Envelope {
            content_type: Some("application/cloudevents+json".into()),
            ..declared.clone()
        };
        let event = event.to_string();
        assert_eq!(day(event.as_bytes(), &envelope), moment(expected));
    }
    let released = Envelope {
        new_since: moment(9),
        ..declared
    };
    assert_eq!(day(&own, &released), moment(9));
}

#[test]
fn traceparent_comes_from_the_message_then_the_envelope_and_is_not_compared() {
    let trace = |n: u8| format!("00-4bf92f3577b34da6a3ce929d0e0e473{n}-00f067aa0ba902b7-01");
    let read = |more, beside: Option<String>| {
        let envelope = Envelope {
            traceparent: beside,
            ..Envelope::default()
        };
        decode(&channel("sms"), &sms(more), &envelope).expect("right")
    };
    let own = read(json!({ "traceparent": trace(1) }), Some(trace(2)));
    assert_eq!(own.content.traceparent(), Some(&*trace(1)));
    let beside = read(json!({}), Some(trace(2)));
    assert_eq!(beside.content.traceparent(), Some(&*trace(2)));
    assert!(own.content.has_same_fields(&beside.content));
    let from_metadata = read(json!({ "metadata": { "traceparent": trace(3) } }), None);
    assert_eq!(from_metadata.content.traceparent(), Some(&*trace(3)));
    let none = read(json!({ "traceparent": "hello" }), Some("hello".to_owned()));
    assert!(none.content.metadata.is_empty());
}
