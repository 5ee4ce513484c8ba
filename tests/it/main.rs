//! Tests of the real programs on a real Postgres and a real RabbitMQ. `scripts/test` runs them.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a panic is how a test fails"
)]

mod cli;
mod console;
mod dev;
mod docs;
mod events;
mod fuzz;
mod intake;
mod ledger;
mod ops;
mod providers;
mod receipts;
mod release;
mod resolver;
mod simulation;
mod worker;

use nuncio_harness as harness;

harness::register_paths!();
