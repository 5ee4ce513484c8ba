//! Pruning by age, expiry of content, and erasure on request.

mod content_expiry;
pub mod erase;
pub mod prune;
mod schedule;
mod scrub;
pub mod tombstone;
