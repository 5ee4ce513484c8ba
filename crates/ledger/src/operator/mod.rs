//! What operators order: pauses, blocks, bulk decisions and acknowledgements, and the audit log of all of them.

pub mod acknowledgements;
pub mod audit;
pub mod blocks;
pub mod bulk_action;
mod cancel_results;
pub mod decisions;
pub mod pauses;
mod previews;
mod sessions;
