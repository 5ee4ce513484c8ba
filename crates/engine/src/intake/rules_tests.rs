//! Rules, from the configuration to the decoded message.

use std::sync::Arc;

use serde_json::{Value, json};

use super::decode::{Rejection, decode, decode_message};
use super::envelope::Envelope;
use nuncio_config::{self as config, Channel};
use nuncio_domain::message::attachment::total_size;
use nuncio_domain::message::notification::Notification;
use nuncio_rules::EventOrigin;

#[path = "templates_tests.rs"]
mod templates;

#[path = "lists_tests.rs"]
mod lists;

const TIME: &str = "2027-01-31T08:30:00Z";
const RULE: &str = "[[channels.c.rules]]\n";
const IDENTITY: &str =
    "key = 'k/{{ event.id }}'\noccurred_at = '{{ event.time }}'\nto = '{{ event.to }}'\n";

/// `settings` begin in line 7.
fn parse_config(
    kind: &str,
    settings: &str,
    files: &[(&str, &str)],
) -> Result<config::Config, String> {
    let directory = std::env::temp_dir().join(format!("nuncio-rules-{}", uuid::Uuid::new_v4()));
    std::fs::create_dir(&directory).unwrap();
    for (name, text) in files {
        std::fs::write(directory.join(name), text).unwrap();
    }
    let text = format!(
        "broker.enabled = false\ndatabase.url = 'postgres://localhost/nuncio'\n\
         [channels.c]\nkind = '{kind}'\npolicy = 'at-most-once'\nproviders = ['{kind}']\n{settings}\n\
         [providers.sms]\nkind = 'bird'\napi_key = 'bk_eu1_k'\n[providers.email]\nkind = 'postmark'\nserver_token = 't'"
    );
    let config = config::parse(
        directory.join("nuncio.toml").to_str().unwrap(),
        &text,
        &|_| None,
    );
    std::fs::remove_dir_all(directory).unwrap();
    config.map_err(|errors| errors.to_string())
}

fn parse(kind: &str, settings: &str, files: &[(&str, &str)]) -> Result<Arc<Channel>, String> {
    Ok(parse_config(kind, settings, files)?.channels.remove(0))
}

pub(crate) fn channel(kind: &str, settings: &str) -> Arc<Channel> {
    parse(kind, settings, &[]).unwrap_or_else(|errors| panic!("{errors}"))
}

fn event(x: Value) -> Value {
    json!({"id": 1, "time": TIME, "to": "ann@example.org", "x": x})
}

fn apply(channel: &Channel, event: &Value) -> Result<Notification, Rejection> {
    decode(channel, event.to_string().as_bytes(), &Envelope::default())
}

fn email(more: &str) -> String {
    format!("{RULE}{IDENTITY}subject = 's'\n{more}\n")
}

fn text(template: &str, x: Value) -> Result<String, Rejection> {
    let channel = channel("email", &email(&format!("text = {template:?}")));
    Ok(apply(&channel, &event(x))?.content.text.unwrap())
}

#[test]
fn a_lone_surrogate_in_an_event_is_omitted_from_a_text_and_refused_in_a_key() {
    let channel = channel("email", &email("text = '{{ event.x }}'"));
    for (field, expected) in [
        ("x", Ok("ab")),
        ("unread", Ok("whole")),
        ("id", Err("nul_character")),
    ] {
        let mut event = event("whole".into());
        event[field] = "a?b".into();
        let body = event.to_string().replace('?', r"\ud83d");
        let decoded = decode(&channel, body.as_bytes(), &Envelope::default());
        let text = decoded.map(|it| it.content.text.unwrap());
        assert_eq!(text.as_deref().map_err(|it| it.reason), expected, "{field}");
    }
}

#[test]
fn common_envelopes_yield_the_same_message() {
    let order = json!({"id": 42, "at": TIME, "phone": "+442079460018"});
    let (string, cloud) = (order.to_string(), "cloudevent.type == 'paid'");
    for (when, data, body, attributes) in [
        ("routing_key == 'order.paid'", "event", order.clone(), None),
        (
            cloud,
            "cloudevent.data",
            order.clone(),
            Some(("type", "paid")),
        ),
        (
            cloud,
            "cloudevent.data",
            json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "paid", "data": order}),
            None,
        ),
        // NestJS
        (
            "event.pattern == 'paid'",
            "event.data",
            json!({"pattern": "paid", "data": order}),
            None,
        ),
        // MassTransit
        (
            "'urn:message:Shop:Paid' in event.messageType",
            "event.message",
            json!({"messageType": ["urn:message:Shop:Paid"], "message": order, "headers": {}}),
            None,
        ),
        // Debezium's outbox, with and without a schema
        (
            "data.id",
            "event.payload | from_json",
            json!({"schema": {"type": "string"}, "payload": string}),
            None,
        ),
        ("data.id", "event", json!(string), None),
    ] {
        let fields = "key = 'order/{{ data.id }}'\noccurred_at = '{{ data.at }}'\nto = '{{ data.phone }}'\ntext = 'Paid'";
        let channel = channel(
            "sms",
            &format!("{RULE}when = {when:?}\ndata = {data:?}\n{fields}"),
        );
        let attributes = attributes.map(|(name, value)| (name.into(), value.into()));
        let origin = EventOrigin {
            routing_key: "order.paid".into(),
            attributes: attributes.into_iter().collect(),
            ..EventOrigin::default()
        };
        let envelope = Envelope {
            event: Some(origin.into()),
            message_id: Some("random".into()),
            ..Envelope::default()
        };
        let message = decode(&channel, body.to_string().as_bytes(), &envelope).expect(when);
        assert_eq!((&*message.key, &*message.to), ("order/42", "+442079460018"));
        assert_eq!(message.content.event_time, TIME.parse().ok());
    }
}

#[test]
fn only_an_explicit_rule_drops_an_event() {
    let before = "event.x is before('2027-01-31T09:30:00+01:00')";
    for (when, x, reason) in [
        ("event.x == 1", json!(1), "skipped"),
        ("event.x == 1", json!(2), "no_rule"),
        ("event.y != 1", json!(1), "no_rule"),
        ("not event.y.z", json!(1), "no_rule"),
        ("event.y is not none", json!(1), "no_rule"),
        ("event.x is not none", json!(1), "skipped"),
        (
            "(event.y | default({})).z is undefined",
            json!(1),
            "skipped",
        ),
        (before, json!("0001-01-01T00:00:00Z"), "render_failed"),
        ("data is defined", json!("{damaged"), "render_failed"),
        ("false and data.a", json!("{damaged"), "no_rule"),
        ("event.x < '100'", json!(1249.5), "no_rule"),
        ("event.x < 100", json!(null), "no_rule"),
        ("event.x < event.time", json!(TIME), "render_failed"),
        ("event.y", json!(1), "no_rule"),
        ("event.y is undefined", json!(1), "skipped"),
        ("not event.x", json!(null), "skipped"),
        (before, json!("2027-01-31T10:29:59.9+02:00"), "skipped"),
        (before, json!(TIME), "no_rule"),
        (before, json!(1_801_384_199_999_u64), "skipped"),
        (before, json!(null), "no_rule"),
        (before, json!("2027-01-31T01:00:00"), "render_failed"),
        (
            "event.time is after(event.x)",
            json!(1_801_384_199),
            "skipped",
        ),
        ("data.a", json!("{damaged"), "render_failed"),
    ] {
        let data = if when.contains("data") {
            "data = 'event.x | from_json'"
        } else {
            ""
        };
        let channel = channel(
            "sms",
            &format!("{RULE}when = {when:?}\nskip = true\n{data}"),
        );
        assert_eq!(
            apply(&channel, &event(x.clone())).unwrap_err().reason,
            reason,
            "{when} {x}"
        );
    }
}

#[test]
fn an_unmatched_event_names_the_condition_with_a_missing_field() {
    let channel = channel("sms", &format!("{RULE}when = 'event.typ > 1'\nskip = true"));
    insta::assert_snapshot!(apply(&channel, &event(1.into())).unwrap_err().detail, @"no rule matches, so correct or add one: nuncio.toml:8 (channels.c.rules[1].when): `event.typ > 1` reads a missing field");
}

#[test]
fn rules_send_nothing_after_a_skip_rule_read_a_missing_field() {
    let skip = |when: &str| format!("{RULE}when = {when:?}\nskip = true\n");
    let send = email("text = 't'");
    let cancel = format!("{RULE}cancel = true\nkey = '{{{{ event.id }}}}'");
    for (first, second, reason) in [
        (skip("not event.consent"), &send, Some("render_failed")),
        (
            skip("not data.a") + "data = 'event.y'\n",
            &send,
            Some("render_failed"),
        ),
        (skip("not event.consent | default(true)"), &send, None),
        (skip("event.x == 2 and not event.consent"), &send, None),
        (email("text = 't'\nwhen = 'event.y'"), &send, None),
        (skip("event.y"), &skip("event.x"), Some("skipped")),
        (skip("event.y"), &cancel, Some("cancels")),
    ] {
        let channel = channel("email", &format!("{first}{second}"));
        let rejection = apply(&channel, &event(1.into())).err();
        assert_eq!(rejection.map(|it| it.reason), reason, "{first}{second}");
    }
    let renamed = channel("email", &(skip("not event.consent") + &send));
    insta::assert_snapshot!(apply(&renamed, &event(1.into())).unwrap_err().detail, @"nuncio.toml:8 (channels.c.rules[1].when): `not event.consent` reads a missing field, so this event may have to be skipped: correct the name, or give an optional field a `default`");
}

#[test]
fn without_occurred_at_the_envelope_gives_the_age_but_proves_no_duplicate() {
    let channel = channel("email", &email("text = 't'").replace("occurred_at", "#"));
    let (body, earlier) = (
        event(1.into()).to_string(),
        "2026-01-01T00:00:00Z".parse().ok(),
    );
    for (content_type, time, expected) in [
        (None, None, None),
        (None, earlier, earlier),
        (
            Some("application/cloudevents+json".into()),
            earlier,
            TIME.parse().ok(),
        ),
    ] {
        let envelope = Envelope {
            content_type,
            time,
            ..Envelope::default()
        };
        let message = decode(&channel, body.as_bytes(), &envelope).unwrap();
        assert_eq!(
            (message.occurred_at, message.content.event_time),
            (expected, None)
        );
    }
}

#[test]
fn only_each_takes_recipients_from_a_list() {
    let (each, two) = (
        "{ each = 'event.x' }",
        json!([" a@example.org", "", "b@example.org"]),
    );
    for (cc, x, expected) in [
        (each, two.clone(), Ok(3)),
        (
            "['c@example.org', { each = 'event.x' }]",
            two.clone(),
            Ok(4),
        ),
        (
            "{ each = \"event.x | map(attribute='mail')\" }",
            json!([{"mail": "a@example.org"}]),
            Ok(2),
        ),
        (each, json!([]), Ok(1)),
        (each, json!(null), Err("a `default`")),
        (each, json!("a@example.org"), Err("not a list of strings")),
        (
            each,
            json!([["a@example.org"]]),
            Err("has no valid address: cc[0] is not a string"),
        ),
        (each, json!(["", null]), Ok(1)),
        (
            each,
            Value::from_iter([Some("a@example.org")].into_iter().chain([None; 101])),
            Err("has over 100 invalid entries"),
        ),
        (each, json!(["a@example.org, b@example.org"]), Ok(1)),
        (
            "{ each = \"event.x | map(attribute='mail')\" }",
            json!([{"mail": "oops"}]),
            Ok(1),
        ),
        ("'{{ event.x }}'", two, Err("cc = { each =")),
    ] {
        let channel = channel("email", &email(&format!("text = 't'\ncc = {cc}")));
        let decoded = decode_message(
            &channel,
            event(x).to_string().as_bytes(),
            &Envelope::default(),
        );
        match (decoded, expected) {
            (Ok(message), Ok(count)) => assert_eq!(message.recipients.all.len(), count, "{cc}"),
            (Err(error), Err(text)) => assert!(error.detail.contains(text), "{error:?}"),
            (found, _) => panic!("{cc}, {expected:?}: {found:?}"),
        }
    }
}

#[test]
fn a_list_drops_its_invalid_entries_unless_it_has_no_valid_one() {
    let (ann, bob, each) = ("ann@example.org", "bob@example.org", "{ each = 'event.x' }");
    let mapped = "{ each = \"event.x | map(attribute='mail')\" }";
    let mixed = "['c@example.org', { each = 'event.x' }]";
    let selected = "{ each = \"event.x | selectattr('admin') | map(attribute='mail')\" }";
    let optional = &*selected.replace(
        "| selectattr",
        "| selectattr('admin', 'defined') | selectattr",
    );
    let flood = Value::from_iter([ann].into_iter().chain(["x"; 101]));
    #[rustfmt::skip]
    let table = [
        (each, json!([ann, "dan.@example.org", bob]), Ok((2, "to[1]"))),
        (each, json!([null, "", ann, 7, [bob], "A\0 <a@example.org>"]), Ok((1, "to[0] to[3] to[4] to[5]"))),
        (each, json!([ann, "jörg@example.org", "a@example.org, b@example.org"]), Ok((1, "to[1] to[2]"))),
        (mapped, json!([{"mail": ann}, {"mail": null}, {}, null]), Ok((1, "to[1] to[2] to[3]"))),
        (mixed, json!([ann, null]), Ok((2, "to[2]"))),
        (mixed, json!(["oops"]), Ok((1, "to[1]"))),
        (mixed, json!([]), Ok((1, ""))),
        ("['{{ event.id }}', { each = 'event.x' }]", json!([ann]), Err("bad_recipient")),
        (each, json!([]), Err("skipped")),
        (mapped, json!([]), Err("skipped")),
        ("{ each = \"event.x | map(attribute='user.mail')\" }", json!([{"user": {"mail": ann}}, {"user": null}, {}]), Ok((1, "to[1] to[2]"))),
        ("{ each = \"event.x | map('lower')\" }", json!([null, ann]), Ok((1, "to[0]"))),
        ("{ each = 'event.x or []' }", json!(null), Err("skipped")),
        ("{ each = 'event.x | default([])' }", json!(null), Err("skipped")),
        ("{ each = \"event.x.all | reject('eq', event.x.author)\" }", json!({"all": [], "author": null}), Err("skipped")),
        ("{ each = \"(event['x'] or event.x) | unique\" }", json!(null), Err("bad_recipient")),
        ("{ each = 'event.x | select if event.x else []' }", json!(null), Err("skipped")),
        ("{ each = \"event.x | map(attribute='mial') | select\" }", json!([{"mail": ann}]), Err("bad_recipient")),
        ("{ each = \"event.x | map(attribute='usr.mail') | select\" }", json!([{"user": {"mail": ann}}]), Err("render_failed")),
        ("{ each = \"event.x | selectattr('left', 'undefined') | selectattr('admin')\" }", json!([{"admin": false}]), Err("skipped")),
        (selected, json!([]), Err("skipped")),
        (selected, json!([{"mail": ann, "admin": false}, {"mail": bob}]), Err("skipped")),
        (selected, json!([{"mail": ann, "admin": true}, {"mail": bob}]), Ok((1, ""))),
        (selected, json!([{"mail": ann, "is_admin": true}]), Err("bad_recipient")),
        (optional, json!([{"mail": ann}]), Err("skipped")),
        (mapped, json!(null), Err("bad_recipient")),
        (each, json!(null), Err("render_failed")),
        (each, json!([null]), Err("render_failed")),
        (each, json!([""]), Err("bad_recipient")),
        (each, json!(["dan.@example.org"]), Err("bad_recipient")),
        ("{ each = 'event.x' }\nbcc = 'archive@example.org'", json!(["oops"]), Err("bad_recipient")),
        (each, flood, Err("bad_recipient")),
    ];
    for (to, x, expected) in table {
        let rule = email("text = 't'").replace("'{{ event.to }}'", to);
        let body = event(x).to_string();
        let decoded = decode_message(
            &channel("email", &rule),
            body.as_bytes(),
            &Envelope::default(),
        );
        let found = decoded.map_err(|error| error.reason).map(|it| {
            let fields = it.recipients.dropped.into_iter().map(|it| it.field);
            (it.recipients.all.len(), Vec::from_iter(fields).join(" "))
        });
        assert_eq!(
            found,
            expected.map(|(count, fields)| (count, fields.to_owned())),
            "{to} {body}"
        );
    }
}

#[test]
fn an_empty_attachment_is_omitted_and_only_the_configuration_names_a_path() {
    let files = "text = 't'\nattachments = [{ path = 'logo.svg' }, \
        { filename = '{{ event.x.name }}', content = \"{{ event.x.pdf | default('') }}\" }]";
    let settings = format!("max_attachments = '1MB'\n{}", email(files));
    let with_rule = parse("email", &settings, &[("logo.svg", "<svg/>")]).unwrap();
    for (x, expected) in [
        (json!({}), &["logo.svg"][..]),
        (
            json!({"name": "a.pdf", "pdf": "YQ=="}),
            &["logo.svg", "a.pdf"],
        ),
    ] {
        let files = apply(&with_rule, &event(x)).unwrap().content.attachments;
        assert_eq!(
            Vec::from_iter(files.iter().map(|it| &*it.filename)),
            expected
        );
        assert_eq!(total_size(&files[..1]), "<svg/>".len());
    }
    let file = json!({"filename": "a.txt", "content": "YQ==", "path": "logo.svg"});
    let message = json!({"key": "k", "to": "ann@example.org", "text": "t", "attachments": [file]});
    let plain = channel("email", "max_attachments = '1MB'");
    assert_eq!(apply(&plain, &message).unwrap_err().reason, "wrong_shape");
}

#[test]
fn a_cancel_rule_needs_a_key_that_a_message_could_have() {
    let channel = channel(
        "sms",
        &format!("{RULE}cancel = true\nkey = '{{{{ event.x }}}}'"),
    );
    for (x, key, reason) in [
        (" a ".to_owned(), Some("a"), "cancels"),
        (String::new(), None, "render_failed"),
        ("a\0".to_owned(), None, "bad_key"),
        ("a".repeat(1025), None, "bad_key"),
    ] {
        let rejection = apply(&channel, &event(x.into())).unwrap_err();
        assert_eq!((rejection.cancelled_key(), rejection.reason), (key, reason));
    }
}

#[test]
fn credentials_cannot_be_event_headers() {
    let list = |name: &str| {
        parse(
            "email",
            &format!("event_headers = [{name:?}]\n{}", email("text = 't'")),
            &[],
        )
    };
    for name in [
        "Authorization",
        "Proxy-Authorization",
        "Cookie",
        "X-Api-Key",
        "x_auth",
        "X-Gitlab-Token",
        "a b",
    ] {
        assert!(list(name).is_err(), "{name}");
    }
    for name in [
        "X-GitHub-Event",
        "X-Shopify-Topic",
        "Idempotency-Key",
        "x-author",
        "__TypeId__",
    ] {
        assert!(list(name).is_ok(), "{name}");
    }
}

#[test]
fn the_first_matching_rule_sets_every_field() {
    let first = email(
        "when = 'event.x'\ntext = 'first'\nstream = 's'\nseq = '{{ event.x }}'\nsend_at = '{{ event.time }}'\nmetadata.n = '{{ event.x }}'\nreschedule = '{{ event.x > 1 }}'",
    );
    let channel = channel(
        "email",
        &(first + &email("text = 'second'\ncc = ['', 'a@example.org', 'b@example.org']")),
    );
    let [first, second] = [7, 0].map(|x| {
        decode_message(
            &channel,
            event(x.into()).to_string().as_bytes(),
            &Envelope::default(),
        )
        .unwrap()
    });
    assert!(first.reschedule);
    let first = first.notification;
    assert_eq!(
        (first.seq, first.send_at, &*first.content.metadata["n"]),
        (Some(7), TIME.parse().ok(), "7")
    );
    assert_eq!(second.recipients.all.len(), 3);
}

#[test]
fn filters_format_dates_and_amounts() {
    for (expression, x, expected) in [
        ("| amount", json!(1_234_567.005), "1,234,567.01"),
        ("| amount", json!("-0.004"), "0.00"),
        ("| amount", json!(-999.995), "-1,000.00"),
        ("| amount(2, ',')", json!(123_456), "123.456,00"),
        ("| amount(0, '.', ' ')", json!("1999.5"), "2 000"),
        (
            "| date('%d.%m. %H:%M %Z', 'Europe/Berlin')",
            json!("2027-06-30T22:30:00Z"),
            "01.07. 00:30 CEST",
        ),
        ("| date('%-d %B')", json!("2027-03-01"), "1 March"),
        ("| time", json!(1_801_384_200_000_000_u64), TIME),
        ("| time('Europe/Berlin')", json!("2027-01-31 09:30"), TIME),
        ("| default('none given')", json!(null), "none given"),
        ("| urlencode", json!("a/b&c"), "a%2Fb%26c"),
        ("| map('upper') | join(', ')", json!(["a", "b"]), "A, B"),
        ("* 2", json!("15"), "30"),
        (
            ".a + event.x.b[0] | trim",
            json!({"a": "15", "b": ["4.5 "]}),
            "19.5",
        ),
        (
            "~ 'é<' ~ (event.x * -(1 + 1)) if 1 < event.x < 10 else ''",
            json!("3"),
            "3é<-6",
        ),
        ("> 100", json!("5.00"), "false"),
        ("", json!(42.0), "42"),
        ("", json!(u64::MAX), "18446744073709551615"),
        ("", json!("{{ 7 * 7 }}"), "{{ 7 * 7 }}"),
    ] {
        assert_eq!(
            text(&format!("{{{{ event.x {expression} }}}}"), x).as_deref(),
            Ok(expected)
        );
    }
}

#[test]
fn a_value_without_an_exact_text_fails_and_is_never_quoted() {
    let filters = [
        "",
        "| upper",
        "~ 'a'",
        "< 1",
        "| string",
        "| trim",
        "| e",
        "| urlencode",
        "| int",
        "| amount",
        "| time",
        "| replace('a', 'b')",
    ];
    for filter in filters {
        for x in [
            json!(null),
            json!(["secret"]),
            json!({"secret": 1}),
            json!(1e20),
        ] {
            let error = text(&format!("a {{{{ event.x {filter} }}}}"), x).expect_err(filter);
            assert_eq!(
                (error.reason, error.field.as_deref()),
                ("render_failed", Some("text"))
            );
            assert!(
                error
                    .detail
                    .starts_with("nuncio.toml:12 (channels.c.rules[1].text): `event.x"),
                "{error:?}"
            );
            assert!(!error.detail.contains("secret"));
        }
    }
    for template in [
        "{{ event.x | int }}",
        "{{ event.x + 1 }}",
        "{{ [1] | map(event.x) | join }}",
        "{{ [none] | join }}",
        "{{ event.x | from_json }}",
        "{{ now() }}",
    ] {
        let Ok(channel) = parse("email", &email(&format!("text = {template:?}")), &[]) else {
            assert_eq!(template, "{{ now() }}");
            continue;
        };
        assert!(
            !apply(&channel, &event("secret".into()))
                .expect_err(template)
                .detail
                .contains("secret")
        );
    }
}

#[test]
fn work_and_output_are_bounded() {
    let squared = "{{ event.x | replace('a', event.x) }}";
    let loops =
        "{% for a in range(event.x) %}{% for b in range(event.x) %}{% endfor %}{% endfor %}";
    assert!(
        text(loops, json!(9999))
            .unwrap_err()
            .detail
            .ends_with("limit on work and output")
    );
    assert_eq!(
        text(squared, "a".repeat(9000).into()).unwrap_err().reason,
        "render_failed"
    );
    assert_eq!(
        text(squared, "a".repeat(1000).into()).unwrap_err().reason,
        "too_large"
    );
}

#[test]
fn a_value_cannot_empty_the_key_or_add_a_header_or_recipient() {
    let channel = channel(
        "email",
        &format!("{RULE}{IDENTITY}subject = 'a{{{{ event.x }}}}'\ntext = 't'"),
    );
    for (field, value, reason) in [
        ("id", " ", "render_failed"),
        ("time", "", "bad_time"),
        ("time", "0001-01-01T00:00:00Z", "bad_time"),
        ("to", "ann@example.org, eve@example.org", "bad_recipient"),
        (
            "to",
            "<eve@example.org>, Ann <ann@example.org>",
            "bad_recipient",
        ),
        (
            "to",
            r#"ann@example.org","bcc":"eve@example.org"#,
            "bad_recipient",
        ),
        ("x", "=?utf-8?q?=0D=0ABcc:_eve@example.org?=", "bad_content"),
    ] {
        let mut event = event("".into());
        event[field] = value.into();
        assert_eq!(
            apply(&channel, &event).expect_err(value).reason,
            reason,
            "{value}"
        );
    }
    let flattened = apply(&channel, &event("\r\nBcc: eve@example.org".into())).expect("valid");
    assert_eq!(
        flattened.content.subject.as_deref(),
        Some("a Bcc: eve@example.org")
    );
    let repeated = decode(
        &channel,
        br#"{"a": {"to": 1, "to": 2}}"#,
        &Envelope::default(),
    );
    assert_eq!(repeated.unwrap_err().reason, "wrong_shape");
}

#[test]
fn a_language_falls_back_and_html_is_escaped() {
    let files = [
        (
            "layout.html",
            "\u{feff}<p>\r\n{% block b %}{% endblock %}{{ event.name }}</p>\r\n",
        ),
        (
            "t.html",
            "{% extends 'layout.html' %}{% block b %}en{% endblock %}",
        ),
        (
            "t.de.html",
            "{% extends 'layout.html' %}{% block b %}de{% endblock %}",
        ),
        (
            "t.de-CH.html",
            "{% extends 'layout.html' %}{% block b %}{{ language }}{% endblock %}",
        ),
    ];
    let channel = parse(
        "email",
        &email("template = 't'\nlanguage = '{{ event.x.tag }}'"),
        &files,
    )
    .unwrap();
    for (tag, expected) in [
        (json!("de-AT"), "de"),
        (json!("de_CH"), "de-ch"),
        (json!("fr"), "en"),
        (json!(null), "en"),
        (json!("../layout"), "en"),
    ] {
        let mut event = event(json!({"tag": tag}));
        event["name"] = "<b>".into();
        assert_eq!(
            apply(&channel, &event).unwrap().content.html.unwrap(),
            format!("<p>\n{expected}&lt;b&gt;</p>")
        );
    }
    let error = apply(&channel, &event(json!({}))).unwrap_err();
    assert!(
        error
            .detail
            .starts_with("layout.html:2: `event.name` uses a missing field"),
        "{error:?}"
    );
    let inline = self::channel("email", &email("html = '{{ event.x }}'"));
    assert_eq!(
        apply(&inline, &event("<".into()))
            .unwrap()
            .content
            .html
            .unwrap(),
        "&lt;"
    );
}

#[test]
fn mistakes_are_configuration_errors() {
    let when = |when: &str| email(&format!("text = 't'\nwhen = {when:?}"));
    let template = || email("template = 't'");
    for (settings, files, expected) in [
        (
            when("true").replace("{{ event.id }}", "1"),
            &[][..],
            "key: would be the same",
        ),
        (
            when("true").replace("{{ event.time }}", TIME),
            &[],
            "occurred_at: would be the same",
        ),
        (when("evnt.type == 'a'"), &[], "did you mean event?"),
        (
            when("event.time < '2027-01-01T00:00:00Z'"),
            &[],
            "with `is before",
        ),
        (
            when("event.time is before('2027-01-01 00:00')"),
            &[],
            "not a time with an offset",
        ),
        (email("text = 't'").repeat(2), &[], "would never apply"),
        (
            when("true").replace("event.id", "event.a ~ event.b"),
            &[],
            "its own placeholder",
        ),
        (
            template(),
            &[("t.txt", "{{ evnt.a }}")],
            "t.txt: there is no variable",
        ),
        (template(), &[("t.txt", "\n")], "t.txt is empty"),
        (
            template() + "language = 'event.locale'",
            &[("t.txt", "a")],
            "is a template",
        ),
        (email("skip = true"), &[], "has no effect"),
        (email("cancel = true"), &[], "only cancels its `key`"),
        (format!("{RULE}cancel = true"), &[], "key: is missing"),
        ("event_headers = 'x-type'".into(), &[], "has no rules"),
        (when("event_headers.type"), &[], "no variable"),
        (
            when("true") + "attachments = [{ path = '{{ event.x }}' }]",
            &[],
            "is no template",
        ),
        (
            when("true") + "attachments = [{ filename = 'a' }]",
            &[],
            "needs `content` or `path`",
        ),
        (
            when("true") + "attachments = [{ path = 'a' }]",
            &[],
            "a cannot be read",
        ),
        (
            when("true") + "attachments = [{ path = 'a' }]",
            &[("a", "a")],
            "`max_attachments`",
        ),
        (
            when("true") + "[intake.smtp]\nchannel = 'c'",
            &[],
            "takes only events",
        ),
        (template(), &[("t.de.txt", "a")], "for the default language"),
        (
            template(),
            &[("t.txt", "a"), ("t.de.html", "a")],
            "the language de has files for html",
        ),
        (
            template(),
            &[("t.txt", "a"), ("t.htm", "a")],
            "t.htm would not be used",
        ),
        (template(), &[("t.txt", "\n{{ a")], "t.txt:2: bad template"),
        (template(), &[("t.txt", "“\n{{\u{a0}a }}")], "has U+00A0"),
        (template(), &[("t.txt", "{{ a ~ “b” }}")], "has U+201C"),
        (
            template(),
            &[("t.txt", "{% block a %}\n{{ a | money }}{% endblock %}")],
            "t.txt:2: there is no filter `money`",
        ),
        (
            template(),
            &[("t.txt", "{{ a | date('%H', 'Berlin') }}")],
            "not an IANA time zone",
        ),
        (template(), &[("t.txt", "{{ a.lower() }}")], "no methods"),
        (
            template(),
            &[("t.txt", "{% include event.x %}")],
            "must be a constant",
        ),
        (
            template(),
            &[("t.html", "{% extends 'gone.html' %}")],
            "gone.html: cannot be read",
        ),
        (
            template(),
            &[("t.html", "{% include 'a.txt' %}"), ("a.txt", "a")],
            "escaped only in .html",
        ),
    ] {
        let errors = parse("email", &settings, files).err().expect(expected);
        assert!(errors.contains(expected), "{expected}: {errors}");
    }
}

#[test]
fn any_text_arrives_unchanged_and_no_damaged_event_panics() {
    let (with_rule, plain) = (
        channel("email", &email("text = '[{{ event.x }}]'")),
        channel("email", ""),
    );
    let pieces = [
        "{{", "}}", "{%", "event.id", "\"", "\\", "\n", "<", "é", "😀", " ",
    ];
    let mut rng = fastrand::Rng::with_seed(72);
    for _ in 0..500 {
        let x: String = (0..rng.usize(..8))
            .filter_map(|_| rng.choice(pieces))
            .collect();
        let (event, expected) = (event(x.clone().into()), Some(format!("[{x}]")));
        assert_eq!(apply(&with_rule, &event).unwrap().content.text, expected);
        let finished = json!({"key": "k", "to": "ann@example.org", "text": expected});
        assert_eq!(apply(&plain, &finished).unwrap().content.text, expected);
        let mut damaged = event.to_string().replace("ann", "hidden").into_bytes();
        let index = rng.usize(..damaged.len());
        damaged[index] = rng.u8(..);
        if let Err(rejection) = decode(&with_rule, &damaged, &Envelope::default()) {
            assert!(
                super::REASONS.contains(&rejection.reason) && !rejection.detail.contains("hidden"),
                "{rejection:?}"
            );
        }
    }
}
