//! Properties that hold for any input, shared by the fuzz targets and the bounded run in `tests/it/fuzz/bounded_run.rs`.

#![allow(
    dead_code,
    clippy::expect_used,
    reason = "each fuzz target uses one half; a property that does not hold ends the run"
)]

pub mod answer;
pub mod decode;
mod dialects;
pub mod email;
mod log;
pub mod postfix;
pub mod service;
mod text;

use std::sync::{Arc, LazyLock};

use nuncio::config::{self, Channel};

/// Channels with one gateway each, covering common protocols.
static CHANNELS: LazyLock<Vec<Arc<Channel>>> = LazyLock::new(|| {
    let env = |name: &str| {
        Some(match name {
            "NUNCIO_DATABASE_URL" => "postgres://db/nuncio".to_owned(),
            "NUNCIO_AMQP_URL" => "amqp://mq".to_owned(),
            _ => "secret".to_owned(),
        })
    };
    config::parse("gateways.toml", include_str!("gateways.toml"), &env)
        .unwrap_or_else(|errors| panic!("{errors}"))
        .channels
});

/// The named channel, or else the first, so that every input is tested.
fn channel(name: &[u8]) -> &'static Channel {
    let named = CHANNELS.iter().find(|c| c.name.as_bytes() == name);
    named.or(CHANNELS.first()).expect("the file has channels")
}

/// Splits at the first newline, if any.
fn line(input: &[u8]) -> (&[u8], &[u8]) {
    match input.iter().position(|&byte| byte == b'\n') {
        Some(end) => (&input[..end], &input[end + 1..]),
        None => (input, &[]),
    }
}
