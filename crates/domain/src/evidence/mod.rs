//! What logs, receipts and replays prove about a notification in doubt.

pub mod absence_hold;
pub mod absent_resend;
pub mod capability;
mod case;
pub mod controls;
pub mod export_summary;
pub mod gap;
pub mod log_record;
pub mod matching;
pub mod notation;
pub mod outlook;
pub mod receipt;
pub mod reconciliation;
pub mod resolve;
pub mod scope_header;
pub mod smart_encoding;
