//! Lists on SMS channels, lists of objects, and a message's own hours.

use serde_json::{Value, json};

use super::{IDENTITY, RULE, channel, event, parse};
use crate::intake::decode::{DecodedMessage, Rejection, decode_message};
use crate::intake::envelope::Envelope;
use nuncio_config::Channel;

const ANN: &str = "+447400123456";
const BOB: &str = "+4915123456789";
const WINDOW: &str = "send_window = { hours = '08:00-20:00', time_zone = 'Europe/Berlin' }\n";
const OBJECTS: &str = "{ each = 'event.x', address = '{{ recipient.to }}' }";

fn rule(to: &str, more: &str) -> String {
    format!("{RULE}{}{more}\n", IDENTITY.replace("'{{ event.to }}'", to))
}

fn decode(channel: &Channel, body: &Value) -> Result<DecodedMessage, Rejection> {
    decode_message(channel, body.to_string().as_bytes(), &Envelope::default())
}

#[test]
fn each_copy_of_an_sms_equals_an_sms_to_that_number_alone() {
    let plain = channel("sms", "");
    let sms = |to: Value| decode(&plain, &json!({"key": "k", "to": to, "text": "t"}));
    let alone = [ANN, BOB].map(|to| sms(json!(to)).unwrap().notification);
    assert_eq!(
        sms(json!([BOB, ANN, "+44 7400 123456"])).unwrap().copies(),
        alone
    );
    assert_eq!(
        sms(json!([ANN, "oops"])).unwrap_err().field.as_deref(),
        Some("to[1]")
    );

    let rule = rule("{ each = 'event.x' }", "text = 't'");
    let with_rule = channel("sms", &format!("default_region = 'GB'\n{rule}"));
    let list = json!(["07400 123456", "ann@example.org", BOB]);
    let message = decode(&with_rule, &event(list)).unwrap();
    assert_eq!(
        Vec::from_iter(message.copies().into_iter().map(|it| it.to)),
        [ANN, BOB]
    );
    assert_eq!(message.recipients.dropped[0].field, "to[1]");
}

#[test]
fn hours_need_a_zone_and_must_overlap_the_window() {
    let later = "2030-01-01T00:00:00Z";
    #[rustfmt::skip]
    let table = [
        ("", json!({"hours": "09:00-17:00", "time_zone": "Asia/Tokyo", "expires_at": later}), Ok("Asia/Tokyo")),
        ("", json!({"hours": "", "time_zone": "Asia/Tokyo", "expires_at": later}), Ok("")),
        (WINDOW, json!({"hours": "19:59-08:00"}), Ok("Europe/Berlin")),
        (WINDOW, json!({"hours": "09:00-17:00", "time_zone": "Asia/Tokyo"}), Ok("Asia/Tokyo")),
        ("", json!({"hours": "09:00-17:00"}), Err("needs a time_zone")),
        (WINDOW, json!({"hours": "20:00-08:00"}), Err("never overlaps")),
        (WINDOW, json!({"hours": "9-17"}), Err("is not a range")),
    ];
    for (settings, mut body, expected) in table {
        (body["key"], body["to"], body["text"]) = ("k".into(), ANN.into(), "t".into());
        match (decode(&channel("sms", settings), &body), expected) {
            (Ok(message), Ok(zone)) => {
                let stored = json!(message.notification.content.hours);
                assert_eq!(
                    stored["time_zone"].as_str().unwrap_or_default(),
                    zone,
                    "{body}"
                );
            }
            (Err(error), Err(text)) => assert!(error.detail.contains(text), "{error:?}"),
            (found, _) => panic!("{body}: {found:?}"),
        }
    }
}

#[test]
fn each_object_gets_a_private_copy_in_its_own_language_and_zone() {
    let fields = "subject = 's'\ntemplate = 't'\nlanguage = '{{ recipient.language }}'\n\
        time_zone = '{{ recipient.zone }}'\nsend_at = '2030-01-01 09:00'\nunsubscribe = '{{ recipient.link }}'";
    let files = [
        ("t.txt", "Hello {{ recipient.name }}"),
        ("t.de.txt", "Hallo {{ recipient.name }}"),
    ];
    let channel = parse("email", &rule(OBJECTS, fields), &files).unwrap();
    let mut list = json!([
        {"to": "jo@example.org", "name": "Jo", "language": "de", "zone": "Europe/Berlin", "link": "https://example.org/1"},
        {"to": "al@example.org", "name": "Al", "zone": "UTC", "link": "https://example.org/2"},
    ]);
    let message = decode(&channel, &event(list.clone())).unwrap();
    let described = message.copies().into_iter().map(|copy| {
        assert!(copy.content.extended.is_none_or(|it| it.shown.is_none()));
        assert!(copy.content.event_time.is_some());
        let (text, at) = (
            copy.content.text.unwrap(),
            copy.send_at.unwrap().format("%R"),
        );
        format!("{} {} {text} {at}", copy.key, copy.to)
    });
    assert_eq!(
        Vec::from_iter(described),
        [
            "k/1 al@example.org Hello Al 09:00",
            "k/1 jo@example.org Hallo Jo 08:00"
        ]
    );
    let body = event(list.clone()).to_string();
    let identified = channel
        .rules
        .as_ref()
        .unwrap()
        .identify(body.as_bytes(), None);
    let identified: Value = serde_json::from_slice(&identified).unwrap();
    assert_eq!(
        identified["to"],
        json!(["jo@example.org", "al@example.org"])
    );

    list[1]["link"] = list[0]["link"].clone();
    let shared = decode(&channel, &event(list)).unwrap_err();
    assert_eq!(shared.field.as_deref(), Some("unsubscribe"));
}

#[test]
fn an_invalid_object_is_dropped_unless_the_whole_list_is_invalid() {
    let fields = "text = \"{{ recipient.text | default('t') }}\"\nhours = \"{{ recipient.hours | default('') }}\"\n\
        time_zone = \"{{ recipient.zone | default('') }}\"";
    let channel = channel("sms", &format!("{WINDOW}{}", rule(OBJECTS, fields)));
    let many = |count: u32| {
        Value::from_iter((0..count).map(|n| json!({"to": format!("+447400123{n:03}")})))
    };
    let ann = json!({"to": ANN});
    #[rustfmt::skip]
    let table = [
        (json!([ann, {"to": BOB, "hours": "21:00-06:00"}]), Ok((1, "to[1]"))),
        (json!([{"to": BOB, "zone": "Mars"}, ann, {"to": BOB}]), Ok((2, "to[0]"))),
        (json!([null, BOB, {}, {"to": "oops"}, {"to": BOB, "text": []}, ann]), Ok((1, "to[0] to[1] to[2] to[3] to[4]"))),
        (json!([ann, {"to": ""}, {"to": "+44 7400 123456"}]), Ok((1, ""))),
        (many(50), Ok((50, ""))),
        (many(51), Err("bad_recipient")),
        (many(151), Err("render_failed")),
        (json!([]), Err("skipped")),
        (json!(null), Err("render_failed")),
        (json!([{"to": ""}]), Err("render_failed")),
        (json!([{"phone": ANN}]), Err("render_failed")),
        (json!([{"to": ANN, "hours": "21:00-06:00"}]), Err("bad_time")),
    ];
    for (list, expected) in table {
        let found = decode(&channel, &event(list.clone())).map(|it| {
            let dropped = it.recipients.dropped;
            assert!(dropped.iter().all(|it| !it.detail.contains(&BOB[3..])));
            let fields = Vec::from_iter(dropped.into_iter().map(|it| it.field));
            (it.recipients.all.len(), fields.join(" "))
        });
        let expected = expected.map(|(count, fields)| (count, fields.to_owned()));
        assert_eq!(found.map_err(|error| error.reason), expected, "{list}");
    }
}

#[test]
fn what_copies_share_cannot_depend_on_the_recipient() {
    for (to, more, expected) in [
        (
            OBJECTS,
            "stream = '{{ recipient.to }}'\nseq = 1",
            "there is no variable",
        ),
        (
            OBJECTS,
            "stream = '{{ language }}'\nseq = 1",
            "there is no variable",
        ),
        (OBJECTS, "bcc = 'archive@example.org'", "copies are private"),
        (
            "{ each = 'event.x', address = 'recipient.to' }",
            "",
            "same for every entry",
        ),
        ("{ address = '{{ recipient.to }}' }", "", "expected { each"),
        (
            "{ each = 'event.x' }",
            "hours = '{{ recipient.hours }}'",
            "there is no variable",
        ),
    ] {
        let settings = rule(to, &format!("subject = 's'\ntext = 't'\n{more}"));
        let errors = parse("email", &settings, &[]).err().expect(expected);
        assert!(errors.contains(expected), "{errors}");
    }
    let rule = rule(OBJECTS, "text = 't'\nstream = 's'\nseq = 1");
    for (ordering, expected) in [("latest", None), ("strict", Some("bad_stream"))] {
        let channel = channel("sms", &format!("ordering = '{ordering}'\n{rule}"));
        let decoded = decode(&channel, &event(json!([{"to": ANN}, {"to": BOB}])));
        assert_eq!(decoded.err().map(|error| error.reason), expected);
    }
}
