//! Finds out what is wrong, and says what to do about it.
//!
//! It may depend on `nuncio-ops` and the crates below it. Start with [`findings`].

pub mod ack;
pub mod alerts;
pub mod causes;
pub mod explain;
pub mod export;
pub mod finding_history;
pub mod findings;
pub mod incident;
pub mod lifecycle;
pub mod list;
pub mod next_step;
pub mod overdue;
pub mod remedy;
pub mod status;
pub mod step;
pub mod stopped;
pub mod workers;
