//! Findings, the incidents that group them, and the alerts that report them.

pub mod alerts;
pub mod broker_incidents;
pub mod faults;
pub mod findings;
pub mod incidents;
