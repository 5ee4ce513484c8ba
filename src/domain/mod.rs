//! Domain types and pure decisions: no I/O, no async, no clock, no randomness.
//!
//! Clock readings and random numbers are arguments, so every decision can be table-tested and model-checked.

pub mod attachment;
pub mod attribution;
pub mod breaker;
pub mod capability;
pub mod change;
pub mod consent;
pub mod control_headers;
pub mod country;
pub mod email_headers;
pub mod error_code;
pub mod event;
pub mod failure;
pub mod gap;
pub mod gate;
pub mod health;
pub mod identity;
pub mod limit;
pub mod log_record;
pub mod mailbox;
pub mod matching;
pub mod notification;
pub mod only_to;
pub mod outcome;
pub mod phase;
pub mod policy;
pub mod quota;
pub mod rate;
pub mod receipt;
pub mod recipient;
pub mod reconciliation;
pub mod regions;
pub mod resolve;
pub mod route;
pub mod sanitize;
pub mod schedule;
pub mod segments;
pub mod send_window;
pub mod settle;
pub mod smart_encoding;
pub mod stats;
pub mod stream;
pub mod strict_order;
pub mod trace;
pub mod wall_clock;
