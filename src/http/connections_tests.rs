//! Timeouts and eviction.
