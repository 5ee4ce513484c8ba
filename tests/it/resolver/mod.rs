//! Settling doubt: evidence, backlogs, reconciliation and restored ledgers.

pub mod backlog;
mod controls;
mod late_evidence;
mod log_anomalies;
mod reconcile;
mod replay_record;
mod restore;
mod template_changes;
