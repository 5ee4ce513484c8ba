//! Aggregates for the metrics, `nuncio list --stuck` and the console.

pub mod alerts;
pub mod backlog;
pub mod broker_incidents;
pub mod channel_stats;
pub mod cohorts;
pub(crate) mod database;
pub mod evidence;
pub mod expiry;
pub mod failed_requests;
pub mod faults;
pub mod findings;
pub mod health;
pub mod incidents;
pub mod intake_failures;
pub mod intake_refusals;
pub mod losses;
pub mod missing_template;
mod monitored;
pub mod orphans;
pub mod outboxes;
pub mod pending;
pub mod processes;
pub mod ranges;
pub mod silence;
pub mod unlisted;
pub mod unsendable;
pub mod waiting;
