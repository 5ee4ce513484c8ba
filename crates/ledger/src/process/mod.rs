//! The running processes: their registry, their poll for work, and their metrics and readiness.

pub mod consumers;
pub mod health;
mod monitored;
pub mod outboxes;
pub mod pending;
pub mod processes;
