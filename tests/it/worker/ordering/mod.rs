//! Order within a stream.

mod latest;
mod races;
mod strict;

use serde_json::{Value, json};

use crate::harness::body;

/// The message of a key, at a place in a stream.
fn at(stream: &str, seq: i64, key: &str) -> Value {
    let mut message = body("sms", key);
    message["stream"] = json!(stream);
    message["seq"] = json!(seq);
    message
}
