//! Settling doubt: evidence, backlogs, reconciliation and restored ledgers.

mod absent_resend;
mod account;
mod backlog;
mod controls;
mod incident;
mod late_evidence;
mod log_anomalies;
mod reconcile;
mod replay_record;
mod restore;
mod scope_headers;
mod template_changes;
