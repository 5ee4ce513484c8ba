//! Reconciliation of a provider's whole log.
//!
//! A [run](runs) copies the log and the ids of the period's notifications into [working tables](staging), and reads
//! them back in [`pages`] that keep each recipient's together. Its [result](results) replaces the previous one.

pub mod pages;
pub mod refusals;
mod requests;
pub mod results;
pub mod runs;
pub mod staging;
pub mod test_messages;
