//! Bytes, JSON, types and versions.

use super::*;

#[test]
fn invalid_json_is_reported_as_not_json() {
    let whole = sms(json!({}));
    let nested = format!(
        r#"{{"metadata":{{"a":{}{}}}}}"#,
        "[".repeat(200),
        "]".repeat(200)
    );
    let bodies: [&[u8]; 10] = [
        b"",
        b" \n",
        br#"{"to":"+1"#,
        br#"{"to":"+1555""#,
        b"\xff\xfe\x00",
        b"{\"text\":\"\xff\xfe\"}",
        br#"{"text":"\ud83"}"#,
        br#"{"text":"\ud83d\u"}"#,
        b"{'to': 'x'}",
        b"{\"to\":\"a\0b\"}",
    ];
    for body in bodies {
        assert_eq!(reason("sms", body), "not_json", "{body:?}");
    }
    for end in 1..whole.len() {
        assert_eq!(reason("sms", &whole[..end]), "not_json", "cut at {end}");
    }
    let two = [&whole[..], &whole[..]].concat();
    assert_eq!(reason("sms", &two), "not_json", "two messages in one");
    assert_eq!(reason("sms", nested.as_bytes()), "wrong_shape");
    assert_eq!(reason("sms", "[".repeat(200).as_bytes()), "wrong_shape");
    let deep = format!("{}1{}", r#"{"version":"#.repeat(200), "}".repeat(200));
    assert_eq!(reason("sms", deep.as_bytes()), "wrong_shape");
}

#[test]
fn json_of_another_shape_is_refused() {
    let in_our_order = json!([
        1,
        KEY,
        "sms",
        TO,
        TEXT,
        null,
        null,
        null,
        null,
        null,
        null,
        null,
        null,
        {}
    ]);
    let bodies = [
        json!(null),
        json!([]),
        json!({}),
        json!("x"),
        json!(17),
        json!(true),
        json!([{"key": KEY, "to": TO, "text": TEXT}]),
        in_our_order,
        json!({"key": KEY, "text": TEXT}),
    ];
    for body in bodies {
        let bytes = body.to_string().into_bytes();
        assert_eq!(reason("sms", &bytes), "wrong_shape", "{body}");
    }
}

#[test]
fn a_wrong_type_is_refused_in_every_field() {
    let names = [
        "key",
        "channel",
        "to",
        "text",
        "subject",
        "html",
        "from",
        "calendar",
        "send_at",
        "expires_at",
        "time_zone",
        "hours",
        "occurred_at",
        "stream",
    ];
    for name in names {
        let list = if name == "to" {
            json!([17])
        } else {
            json!(["x"])
        };
        for invalid in [json!(17), list, json!({"a": TEXT}), json!(false)] {
            let body = sms(json!({name: invalid}));
            assert_eq!(reason("sms", &body), "wrong_shape", "{name} {invalid}");
        }
    }
    let changes = [
        json!({"reply_to": 17}),
        json!({"reply_to": [17]}),
        json!({"reply_to": {"a": TEXT}}),
        json!({"reply_to": false}),
        json!({"version": "1"}),
        json!({"version": -1}),
        json!({"version": 1.5}),
        json!({"stream": "s", "seq": "1"}),
        json!({"stream": "s", "seq": 1.5}),
        json!({"stream": "s", "seq": 1e40}),
        json!({"to": null}),
        json!({"metadata": {"a": [1]}}),
        json!({"metadata": [TEXT]}),
        json!({"metadata": TEXT}),
    ];
    for change in changes {
        assert_eq!(
            reason("sms", &sms(change.clone())),
            "wrong_shape",
            "{change}"
        );
    }
}

#[test]
fn a_duplicate_or_unknown_field_is_refused() {
    let twice = |field: &str| {
        format!(r#"{{"key":"{KEY}","to":"{TO}","text":"{TEXT}",{field}}}"#).into_bytes()
    };
    let fields = [
        r#""to":"+15550001235""#.to_owned(),
        format!(r#""to":"{TO}""#),
        format!(r#""key":"{KEY}""#),
        format!(r#""text":"{TEXT}""#),
        r#""recipient":"x""#.into(),
        r#""To":"x""#.into(),
        format!(r#""{TEXT}!":1"#),
        format!(r#""a {TEXT}":1"#),
        format!(r#""{MAIL}":1"#),
        format!(r#""to{TO}":1"#),
        format!(r#""metadata":{{"{TO}":[1]}}"#),
        format!(r#""{TO}":1"#),
        // Repeated, either would break the quarantine's own write or a terminal.
        r#""a\u0000b":1"#.into(),
        r#""\u001b[31m":1"#.into(),
    ];
    for field in fields {
        assert_eq!(reason("sms", &twice(&field)), "wrong_shape", "{field}");
    }
    let error = decode(&channel("sms"), &twice(r#""to":"x""#), &Envelope::default());
    let detail = error.expect_err("twice").detail;
    assert!(detail.starts_with("duplicate field `to`"), "{detail}");
}

#[test]
fn a_field_error_names_the_field() {
    for (change, expected) in [
        (
            json!({"body": TEXT}),
            "unknown field body: expected one of version, key, channel, to, cc, bcc, text, subject, html, from, reply_to, \
             calendar, unsubscribe, headers, attachments, send_at, expires_at, time_zone, hours, occurred_at, stream, seq, \
             reschedule, traceparent, metadata",
        ),
        (
            json!({"sendAt": TEXT}),
            "unknown field sendAt: did you mean send_at?",
        ),
        (
            json!({"Text": TEXT}),
            "unknown field Text: did you mean text?",
        ),
        (
            json!({"metadata": {"order": {"id": 42}}}),
            "metadata.order must be a string, number or boolean",
        ),
        (json!({"metadata": [TEXT]}), "metadata must be an object"),
        (json!({"to": 15_550_001_234_u64}), "to must be a string"),
        (json!({"to": null}), "to must be a string"),
        (
            json!({"seq": "1, expected a map"}),
            "seq must be an integer",
        ),
        (json!({"version": -1}), "version must be an integer"),
        (
            json!({"reschedule": "yes"}),
            "reschedule must be true or false",
        ),
    ] {
        let error = read("sms", &sms(change)).expect_err("another shape");
        assert_eq!((error.reason, &*error.detail), ("wrong_shape", expected));
    }
    let event = json!({"id": 7, "source": "/s", "data": {}});
    let structured = Envelope {
        content_type: Some("application/cloudevents+json".into()),
        ..Envelope::default()
    };
    let error = decode(&channel("sms"), event.to_string().as_bytes(), &structured);
    assert_eq!(error.expect_err("a number").detail, "id must be a string");
}

#[test]
fn a_newer_version_is_distinguished_from_a_mistake() {
    for change in [
        json!({"version": 2}),
        json!({"version": 99, "priority": "high"}),
        json!({"version": 2, "to": [TO], "text": null}),
        json!({"version": 2, "metadata": {"a": {"b": 1}}}),
        json!({"version": 5_000_000_000_u64}),
        json!({"version": 0}),
    ] {
        assert_eq!(
            reason("sms", &sms(change.clone())),
            "unknown_version",
            "{change}"
        );
    }
    assert_eq!(reason("sms", br#"{"version":3}"#), "unknown_version");
    assert_eq!(
        reason("sms", &sms(json!({"version": 1, "priority": 1}))),
        "wrong_shape"
    );
    assert_eq!(reason("sms", br#"[2]"#), "wrong_shape");
}

#[test]
fn a_body_above_the_limit_is_not_read() {
    let padded = |size: usize| {
        let mut body = sms(json!({}));
        body.resize(size, b' ');
        body
    };
    assert_eq!(reason("sms", &padded(MAX_BODY_BYTES)), "");
    assert_eq!(reason("sms", &padded(MAX_BODY_BYTES + 1)), "too_large");
    assert_eq!(reason("sms", &vec![b'['; 1 << 20]), "too_large");
}

#[test]
fn null_counts_as_absent() {
    let body = sms(json!({
        "version": null, "channel": null, "subject": null, "html": null, "from": null,
        "reply_to": null, "send_at": null, "expires_at": null, "stream": null, "seq": null,
        "metadata": null
    }));
    assert_eq!(reason("sms", &body), "");
}
