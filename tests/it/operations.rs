//! Tests of what operators use: the commands, the console, the manual, the development server and the demo.
//!
//! Most need a real Postgres and a real RabbitMQ. `scripts/test --test operations` runs them.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "tests report by printing"
)]

mod cli;
mod console;
mod dev;
mod docs;
mod ops;
mod simulation;

use nuncio_harness as harness;

harness::register_paths!();
