//! Read-only queries about notifications, for operators and applications.

mod conditions;
pub mod export_evidence;
pub mod filter;
pub mod incident;
pub mod names;
mod notifications;
pub mod offers;
pub mod recipient;
pub mod row;
pub(crate) mod search;
pub mod stuck;
pub(crate) mod time_ranges;
pub mod waiting;
