//! Domain types and pure decisions: no I/O, no async, no clock, no randomness.
//!
//! Clock readings and random numbers are arguments, so every decision can be table-tested and model-checked.
//!
//! It depends on no other nuncio crate, and not on tokio. The ledger turns on its feature `sqlx`, which only derives
//! column types. Its only input from outside is the system's database of time zones, in [`time_zone`].
//!
//! Start with [`phase`], the states of a notification. [`send::settle`] decides after a response, and
//! [`evidence::resolve`] decides when there was none.

pub mod change;
pub mod duration;
pub mod event;
pub mod evidence;
pub mod gate;
pub mod health;
pub mod history;
pub mod limit;
pub mod message;
pub mod ordering;
pub mod phase;
pub mod policy;
pub mod recipient;
pub mod request;
pub mod sanitize;
pub mod send;
pub mod stats;
pub mod stored_text;
pub mod time_zone;
