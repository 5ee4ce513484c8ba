//! Authentication, sessions and the checks that every request passes.

pub mod audit_log;
pub mod auth;
pub mod csrf;
pub mod guard;
pub mod login;
pub mod seal;
pub mod session;
