//! Restore detection, and the handling of rows that may have been sent in a gap.

pub mod arrivals;
pub(crate) mod detection;
pub mod doubts;
pub mod gaps;
pub(crate) mod heartbeat;
pub mod listings;
mod lost_resends;
pub(crate) mod missing_rows;
pub mod release;
pub mod report;
pub(crate) mod switchover;
