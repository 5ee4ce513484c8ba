//! Any submitted email becomes a well-formed message within its limit, or a rejection that fits in an SMTP reply.

use nuncio::intake::decode::decode;
use nuncio::submission::message::{Transaction, read};
use serde_json::Value;

use super::{channel, text};

/// Small, so that mutations reach it.
const LIMIT: usize = 1200;

/// Panics if a property is violated. Returns the result of reading.
pub fn hold(input: &[u8]) -> &'static str {
    let transaction = Transaction {
        mail_from: "bounces@example.org".into(),
        recipients: vec!["ann@example.org".into()],
        max_body_bytes: LIMIT,
    };
    let message = match read(input, &transaction) {
        Ok(message) => message,
        Err(rejection) => {
            assert!(rejection.detail.is_ascii());
            text::is_clean(&rejection.detail, 200);
            return rejection.reason;
        }
    };
    assert!(message.large.is_none() && message.body.len() <= LIMIT);
    let json: Value = serde_json::from_slice(&message.body).expect("the message is JSON");
    assert!(json.get("bcc").is_none());
    let again = read(input, &transaction).expect("reading is deterministic");
    match json["key"].as_str().expect("there is a key") {
        key if key.starts_with("random:") => {}
        _ => assert!(again.body == message.body, "reading is not deterministic"),
    }
    if let Err(rejection) = decode(channel(b"email"), &message.body, &message.envelope) {
        let is_malformed =
            ["not_json", "wrong_shape", "missing_key", "bad_recipient"].contains(&rejection.reason);
        assert!(!is_malformed, "{rejection:?}");
    }
    "read"
}
