//! Fault injection with real processes, Postgres and RabbitMQ. `scripts/chaos` runs a short, seeded selection, or a
//! long run on request. `tests/chaos/README.md` lists the faults and the checks.
//!
//! A [`schedule`] is generated from a seed, and can be printed and parsed. A [`round`] executes it, clears all faults,
//! lets the resolver finish, and checks the guarantees. The rounds of [`features`] add features and operator actions.
//! A failed round of either kind is [`saved`].

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "tests report by printing"
)]

mod action;
mod clocks;
mod draw;
mod features;
mod findings;
mod fleet;
mod guarantees;
mod judge_tests;
mod load;
mod long;
mod resume;
mod retry;
mod round;
mod saved;
mod schedule;
mod selection;
mod servers;
mod smtp_client;
mod submission;
mod tally;
mod witness;

use nuncio_harness as harness;

harness::register_paths!();
