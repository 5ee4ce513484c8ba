//! Operator commands, on a real Postgres.
//!
//! Every test has a database of its own on the server that NUNCIO_DATABASE_URL names; without one
//! the tests fail.
#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test that cannot go on should stop at that line"
)]

pub mod audit;
mod bulk;
mod explain;
mod explain_pending;
pub mod exports;
mod filters;
mod find_and_forget;
mod gauges;
pub mod harness;
pub mod health;
mod held_rows;
mod list;
mod orphans;
mod pause;
mod proof_files;
mod providers;
pub mod prune;
mod resolve;
mod stats;
mod suppress;
mod workers;
