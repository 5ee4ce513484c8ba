//! Order within a stream.

mod latest;
mod races;
mod strict;

use serde_json::{Value, json};

use crate::harness::body;

/// A message at position `seq` of a stream.
fn stream_message(stream: &str, seq: i64, key: &str) -> Value {
    let mut message = body("sms", key);
    message["stream"] = json!(stream);
    message["seq"] = json!(seq);
    message
}
