//! Every kind of bad message, and the good ones that look bad.

mod bytes;
mod delivery;
mod email;
mod fields;
mod keys;
mod metadata;
mod recipients;
mod shape;

use serde_json::{Value, json};

use super::*;

/// Content that no rejection may reveal.
const TO: &str = "+15550001234";
const MAIL: &str = "mark@example.org";
const TEXT: &str = "TEXTMARK";
const KEY: &str = "KEYMARK";

fn channels() -> Vec<std::sync::Arc<Channel>> {
    let text = r#"
        [channels.sms]
        kind = "sms"
        policy = "at-most-once"
        providers = ["p"]
        [channels.email]
        kind = "email"
        policy = "at-most-once"
        providers = ["p"]
        from = "desk@example.org"
        [channels.files]
        kind = "email"
        policy = "at-most-once"
        providers = ["resend"]
        from = "desk@example.org"
        max_attachments = "1MB"
        [providers.resend]
        kind = "resend"
        api_key = "hush"
        [providers.p]
        kind = "http"
        send.url = "http://127.0.0.1:1/"
        send.json = { to = "{{ to }}" }
        send.answers = [{ json = { "$.ok" = true }, means = "accepted" }]
    "#;
    parse_channels(text)
}

fn parse_channels(text: &str) -> Vec<std::sync::Arc<Channel>> {
    let env = |name: &str| match name {
        "NUNCIO_AMQP_URL" => Some("amqp://mq".to_owned()),
        _ => Some("postgres://db".to_owned()),
    };
    nuncio_config::parse("test", text, &env)
        .unwrap_or_else(|errors| panic!("{errors}"))
        .channels
}

fn channel(name: &str) -> std::sync::Arc<Channel> {
    let found = channels().into_iter().find(|c| &*c.name == name);
    found.expect("a channel of the file above")
}

fn read(name: &str, body: &[u8]) -> Result<Notification, Rejection> {
    decode(&channel(name), body, &Envelope::default())
}

/// A valid SMS with some fields changed; `null` removes one.
fn sms(changes: Value) -> Vec<u8> {
    changed(json!({"key": KEY, "to": TO, "text": TEXT}), changes)
}

fn mail(changes: Value) -> Vec<u8> {
    let right = json!({"key": KEY, "to": MAIL, "subject": TEXT, "text": TEXT});
    changed(right, changes)
}

fn changed(mut message: Value, changes: Value) -> Vec<u8> {
    for (name, value) in changes.as_object().expect("an object") {
        message[name] = value.clone();
    }
    message.to_string().into_bytes()
}

/// The reason, after checking that it reveals no content and can be stored and printed.
fn reason(name: &str, body: &[u8]) -> &'static str {
    reason_in(name, body, &Envelope::default())
}

fn reason_in(name: &str, body: &[u8], envelope: &Envelope) -> &'static str {
    match decode(&channel(name), body, envelope) {
        Ok(_) => "",
        Err(Rejection { reason, detail, .. }) => {
            for mark in [TO, &TO[1..], MAIL, TEXT, KEY] {
                assert!(!detail.contains(mark), "{reason}: {detail}");
            }
            assert!(!detail.chars().any(char::is_control), "{detail:?}");
            // Only the list of valid fields may make it longer, up to what the log keeps.
            let cause = detail
                .split(": expected one of ")
                .next()
                .unwrap_or_default();
            assert!(!cause.is_empty() && cause.len() < 200, "{detail:?}");
            assert!(detail.len() <= 300, "{detail:?}");
            reason
        }
    }
}

#[test]
fn the_examples_in_the_manual_are_right() {
    let manual = nuncio_test_files::read("docs/reference/messages.md");
    let mut examples = manual.split("```json\n").skip(1);
    for name in ["sms", "email"] {
        let (example, _) = examples
            .next()
            .and_then(|rest| rest.split_once("```"))
            .expect("an example for each kind of channel");
        assert_eq!(reason(name, example.as_bytes()), "", "{name}");
    }
    assert!(examples.next().is_none(), "another example, not tried here");
}
