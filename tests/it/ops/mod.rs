//! Operator commands, on a real Postgres.
//!
//! Each test creates its own database on the server at NUNCIO_DATABASE_URL, and fails if that is unset.

mod ack;
pub mod alerts;
mod audit;
mod balance;
mod bounces;
mod bulk;
mod cancel_by_keys;
mod categories;
mod explain;
mod explain_pending;
pub mod exports;
mod filters;
mod find_and_forget;
mod findings;
mod gauges;
mod health;
mod held_rows;
mod incidents;
mod list;
pub mod list_export;
mod orphans;
mod pause;
mod proof_files;
mod providers;
mod prune;
mod resend;
mod resolve;
pub mod stats;
mod suppress;
mod traces;
mod urgency;
mod workers;
