//! The outcome of a request, and what follows from it: settlement, retries and failover.

pub mod attribution;
pub mod avoidance;
pub mod breaker;
pub mod choice;
pub mod diversion;
pub mod error_code;
pub mod failure;
pub mod outcome;
pub mod provider_override;
pub mod resends;
pub mod route;
pub mod schedule;
pub mod settle;
