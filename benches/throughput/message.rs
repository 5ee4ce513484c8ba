//! The messages, and the request that each becomes.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

/// The channel's name, which is also the routing key.
pub(crate) const CHANNEL: &str = "bench";

/// The slow neighbouring channel.
pub(crate) const NEIGHBOUR: &str = "neighbour";

/// Message size in bytes: a three-segment SMS and its envelope.
const SIZE: usize = 500;

/// Enough streams that no two messages of one stream are in flight at once.
const STREAMS: u64 = 10_000;

/// The message with this number, optionally with a stream and sequence number.
pub(crate) fn body(channel: &str, number: u64, in_streams: bool) -> Vec<u8> {
    let stream = match in_streams {
        true => format!(
            r#""stream":"{}","seq":{},"#,
            number % STREAMS,
            number / STREAMS
        ),
        false => String::new(),
    };
    let text = |text: &str| {
        format!(
            r#"{{"version":1,{stream}"key":"{}","channel":"{channel}","to":"{}","text":"{text}","metadata":{{"published_us":"{}","order":"{number:08}"}}}}"#,
            key(number),
            recipient(number),
            now_us(),
        )
    };
    let words = "Your parcel is on its way and will be with you between nine and noon. ".repeat(8);
    let room = SIZE.saturating_sub(text("").len());
    text(&words[..room.min(words.len())]).into_bytes()
}

/// The key of a message. Keys are distinct, and in no order, as UUIDs would be.
pub(crate) fn key(number: u64) -> String {
    // Multiplying by an odd number permutes the 64-bit integers.
    format!("order-{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

pub(crate) fn recipient(number: u64) -> String {
    format!("+15551{:06}", number % 1_000_000)
}

/// Microseconds since the Unix epoch.
pub(crate) fn now_us() -> u128 {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| since.as_micros())
}

/// The message fields that the floor and the naive worker read.
#[derive(Deserialize)]
pub(crate) struct Message<'a> {
    pub(crate) key: &'a str,
    to: &'a str,
    text: &'a str,
    metadata: Metadata<'a>,
}

#[derive(Deserialize)]
struct Metadata<'a> {
    published_us: &'a str,
}

/// What they send: the same fields as nuncio's template in `nuncio.rs`.
#[derive(Serialize)]
struct Outgoing<'a> {
    published_us: &'a str,
    reference: &'a str,
    text: &'a str,
    to: &'a str,
}

impl Message<'_> {
    /// The body of the request to the provider.
    pub(crate) fn request(&self) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(&Outgoing {
            published_us: self.metadata.published_us,
            reference: self.key,
            text: self.text,
            to: self.to,
        })
    }
}
