//! Operator commands, on a real Postgres.
//!
//! Every test has a database of its own on the server that NUNCIO_DATABASE_URL names; without one
//! the tests fail.
#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test that cannot go on should stop at that line"
)]

pub(crate) mod audit;
mod by_file;
mod explain;
pub(crate) mod exports;
pub(crate) mod harness;
mod list;
mod many;
mod orphans;
mod people;
pub(crate) mod prune;
mod resolve;
mod stats;
mod stop;
mod suppress;
mod which;
