//! Tests of sending: the worker, and the adapter of each provider.
//!
//! Most need a real Postgres and a real RabbitMQ. `scripts/test --test sending` runs them.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "tests report by printing"
)]

mod providers;
mod worker;

use nuncio_harness as harness;

harness::register_paths!();
