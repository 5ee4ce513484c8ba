//! How an email that is submitted over SMTP becomes a message. These tests need no services.

mod headers;
mod keys;
mod libraries;
mod parts;
mod properties;
mod released;

use std::sync::{Arc, LazyLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nuncio::config::{self, Channel};
use nuncio::domain::message::copies::PrivateCopies;
use nuncio::domain::message::notification::Notification;
use nuncio::intake::decode::{Rejection, decode};
use nuncio::intake::raw::RawMessage;
use nuncio::submission::message::{self, Transaction};
use serde_json::{Value, json};

/// The fuzz corpus. Python 3, Django 5.2 and Nodemailer wrote the files that are named after them.
pub(super) const CORPUS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/email");

/// Emails with the oddities of real clients.
pub(super) const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/inputs/smtp");

static CHANNEL: LazyLock<Arc<Channel>> = LazyLock::new(|| channel(""));

fn channel(settings: &str) -> Arc<Channel> {
    let text = r#"
        broker.enabled = false
        [channels.mail]
        kind = "email"
        policy = "at-most-once"
        from = "desk@example.org"
        max_attachments = "1MB"
        providers = ["resend", "relay", "mailgun", "ses"]
        [providers]
        resend = { kind = "resend", api_key = "k" }
        relay = { kind = "smtp", url = "smtps://relay.example" }
        mailgun = { kind = "mailgun", domain = "example.org", api_key = "k" }
        ses = { kind = "ses", region = "eu-west-1", access_key_id = "k", secret_access_key = "k" }
    "#;
    let env =
        |name: &str| (name == "NUNCIO_DATABASE_URL").then(|| "postgres://localhost/a".to_owned());
    let text = text.replace("[providers]", &format!("{settings}\n[providers]"));
    let config = config::parse("nuncio.toml", &text, &env);
    config
        .unwrap_or_else(|errors| panic!("{errors}"))
        .channels
        .remove(0)
}

fn example(name: &str) -> String {
    let email = std::fs::read_to_string(format!("{EXAMPLES}/{name}.eml")).unwrap();
    email.replace('\n', "\r\n")
}

fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(format!("{CORPUS}/{name}")).unwrap()
}

fn try_read(email: impl AsRef<[u8]>) -> Result<RawMessage, Rejection> {
    let transaction = Transaction {
        mail_from: "bounces@example.org".into(),
        recipients: vec!["ann@example.org".into()],
        max_body_bytes: 1_000_000,
    };
    message::read(email.as_ref(), &transaction)
}

fn accept(email: impl AsRef<[u8]>) -> Result<Notification, Rejection> {
    let message = try_read(email)?;
    decode(&CHANNEL, &message.body, &message.envelope)
}

/// The message, which must pass validation.
#[track_caller]
fn read(email: impl AsRef<[u8]>) -> Value {
    accept(&email).unwrap();
    serde_json::from_slice(&try_read(email).unwrap().body).unwrap()
}

/// The body of the request to one of the channel's providers.
#[track_caller]
fn request(provider: &str, email: impl AsRef<[u8]>) -> String {
    let notification = accept(email).unwrap();
    let provider = CHANNEL.providers.iter().find(|it| *it.name == *provider);
    let mut provider = provider.unwrap().clone();
    provider.private_copies = PrivateCopies::Configured;
    let request = provider.request(&CHANNEL.message(&notification, 1));
    String::from_utf8_lossy(&request.unwrap().body).into_owned()
}

#[track_caller]
fn assert_rejected(email: impl AsRef<[u8]>, reason: &str, cause: &str) {
    let rejection = accept(email).expect_err(cause);
    assert_eq!(rejection.reason, reason, "{rejection:?}");
    assert!(rejection.detail.contains(cause), "{rejection:?}");
}

/// An attachment as the message has it.
fn file(name: &str, content_type: &str, id: Option<&str>, bytes: &[u8]) -> Value {
    let content = STANDARD.encode(bytes);
    json!({"filename": name, "content_type": content_type, "content_id": id, "content": content})
}

/// A multipart whose boundary begins with the boundaries of those around it.
fn multipart(subtype: &str, parts: &[&str]) -> String {
    let has = |length: usize| {
        parts
            .concat()
            .contains(&format!("={}\r", "b".repeat(length)))
    };
    let boundary = "b".repeat((1..40).find(|length| has(*length)).unwrap_or(40) - 1);
    let mut email = format!("Content-Type: multipart/{subtype}; boundary={boundary}\r\n\r\n");
    for part in parts {
        email += &format!("--{boundary}\r\n{part}\r\n");
    }
    format!("{email}--{boundary}--\r\n")
}
