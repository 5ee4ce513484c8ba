//! Tests of the ledger, and of its recovery from a crash, a restore or an upgrade.
//!
//! Most need a real Postgres and a real RabbitMQ. `scripts/test --test recovery` runs them.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "tests report by printing"
)]

mod ledger;
mod release;
mod resolver;

use nuncio_harness as harness;

harness::register_paths!();
