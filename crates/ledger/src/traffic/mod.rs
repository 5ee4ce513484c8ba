//! A channel's recent traffic: what was submitted, refused, sent and lost.

pub mod channel_stats;
pub mod cohorts;
pub mod intake_failures;
pub mod intake_refusals;
pub mod losses;
pub mod ranges;
pub mod repeats;
pub mod silence;
