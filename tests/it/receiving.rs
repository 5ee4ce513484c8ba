//! Tests of what nuncio receives: messages, receipts and malformed input, and of the events with which it reports back.
//!
//! Most need a real Postgres and a real RabbitMQ. `scripts/test --test receiving` runs them.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "tests report by printing"
)]

mod events;
mod fuzz;
mod intake;
mod receipts;

use nuncio_harness as harness;

harness::register_paths!();
