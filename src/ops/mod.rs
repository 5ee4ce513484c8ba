//! Operator actions, shared by the command line, the console and the HTTP API.
//!
//! An action takes a typed request, computes a plan that the caller can show, and applies it. Arguments, prompts and
//! exit codes belong to [`crate::cli`]. Text from producers, providers and operators passes through
//! `crate::output::format`, which removes control characters.

pub(crate) mod ack;
pub(crate) mod alerts;
pub mod applications;
pub(crate) mod bulk;
pub(crate) mod cancel;
pub(crate) mod decision;
pub(crate) mod events;
pub mod explain;
pub(crate) mod export;
pub mod filter;
pub(crate) mod find;
pub(crate) mod finding_history;
pub(crate) mod forget;
pub(crate) mod incident;
pub(crate) mod json;
pub(crate) mod keys;
pub mod list;
pub(crate) mod lookup;
pub(crate) mod migrate;
pub(crate) mod names;
pub(crate) mod next_step;
pub(crate) mod operator;
pub(crate) mod outcome;
pub(crate) mod overdue;
pub mod pause;
pub mod providers;
pub mod prune;
pub(crate) mod quarantine;
pub(crate) mod redrive;
pub(crate) mod resend;
pub(crate) mod resolve;
pub(crate) mod restored;
pub mod status;
pub(crate) mod stopped;
pub(crate) mod suppress;
pub mod time;
pub(crate) mod unsearched;
pub mod workers;

use std::io;

use thiserror::Error;

use crate::broker::connection::BrokerError;
use crate::broker::dead_letters::RedriveError;
use crate::config::{Broker, ConfigErrors};
use crate::ledger::LedgerError;

/// Refuses an operation on RabbitMQ if there is no broker. `instead` says what applies then.
pub(crate) fn require_broker(broker: &Broker, instead: &str) -> Result<(), OpsError> {
    match broker.is_enabled() {
        true => Ok(()),
        false => Err(OpsError::Usage(format!(
            "this command works on RabbitMQ, but {}. Without a broker, {instead}",
            BrokerError::Disabled
        ))),
    }
}

/// Why an operation failed.
#[derive(Debug, Error)]
pub enum OpsError {
    /// A query failed.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// The configured server is unreachable.
    #[error("{0}")]
    Unreachable(String),
    /// The ledger failed while a decision was being written.
    #[error(
        "{error}; the decision may or may not have been stored: check with `nuncio explain {handle}`"
    )]
    Unsure {
        error: LedgerError,
        /// How to name the notification on the command line.
        handle: String,
    },
    /// The broker is unreachable.
    #[error(transparent)]
    Open(#[from] BrokerError),
    /// A broker operation failed.
    #[error("RabbitMQ: {0}")]
    Broker(#[from] lapin::Error),
    /// Dead letters could not be moved.
    #[error(transparent)]
    Redrive(#[from] RedriveError),
    /// Printing or prompting failed.
    #[error("terminal: {0}")]
    Terminal(#[from] io::Error),
    /// This many recipients were added to the suppression list, but are not on it.
    #[error(
        "{0} of the added recipients are not on the list, perhaps because they were removed in the meantime: run the command again"
    )]
    Unprotected(u64),
    /// Conflicting arguments, or an unknown name.
    #[error("{0}")]
    Usage(String),
    /// The configuration is invalid for this operation.
    #[error(transparent)]
    Config(#[from] ConfigErrors),
}
