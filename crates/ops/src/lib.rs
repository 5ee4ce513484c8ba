//! Operator actions, shared by the command line, the console and the HTTP API.
//!
//! An action takes a typed request, computes a plan that the caller can show, and applies it. Arguments, prompts and
//! exit codes belong to `nuncio::cli`. Text from producers, providers and operators passes through
//! `nuncio_output::format`, which removes control characters.
//!
//! It may depend on `nuncio-resolver` and the crates below it. Start with [`resolve`].

pub mod applications;
pub mod applier;
pub mod bulk;
pub mod cancel;
pub mod cancel_in_advance;
pub mod decision;
pub mod events;
pub mod filter;
pub mod find;
pub mod forget;
pub mod json;
pub mod keys;
pub mod lookup;
pub mod migrate;
pub mod names;
pub mod offers;
pub mod operator;
pub mod orphans;
pub mod outages;
pub mod outcome;
pub mod pause;
pub mod providers;
pub mod prune;
pub mod quarantine;
pub mod queues;
pub mod redrive;
pub mod requests;
pub mod resend;
pub mod resolve;
pub mod restored;
pub mod row_table;
pub mod status_lines;
pub mod suppress;
pub mod time;
pub mod unsearched;

use std::io;

use thiserror::Error;

use nuncio_config::{Broker, ConfigErrors};
use nuncio_engine::broker::connection::BrokerError;
use nuncio_engine::broker::dead_letters::RedriveError;
use nuncio_ledger::LedgerError;
use nuncio_output::rich_text::RichText;

/// Refuses an operation on RabbitMQ if there is no broker. `instead` says what applies then.
pub fn require_broker(broker: &Broker, instead: &str) -> Result<(), OpsError> {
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
    /// A usage error that names options, which each interface shows in its own terms.
    #[error("{0}")]
    Options(RichText),
    /// The configuration is invalid for this operation.
    #[error(transparent)]
    Config(#[from] ConfigErrors),
}
