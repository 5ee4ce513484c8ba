//! Feature rounds: features, operator actions and faults in combination, judged from a journal
//! that is kept outside the ledger.
//!
//! A [`case`] chooses a level for every factor, and runs as one channel. A [`round`] runs several
//! cases side by side under one fault. The [`provider`], the [`application`] and the [`operator`]
//! record what they see in each case's [`journal`], and the [`judge`] checks the guarantees.

mod application;
mod brevo;
mod case;
mod fault;
mod history;
mod housekeeping;
mod incidents;
mod journal;
mod judge;
mod judge_tests;
mod keyless;
mod log;
mod log_decision;
mod operator;
mod outcome;
mod provider;
mod resend_waits;
mod round;
mod stage;
mod stuck;
mod traces;
mod twilio;
mod workload;

pub use fault::Fault;
pub use history::{ABSENCE_COUNTS, CaseHistory};
pub use round::Round;
