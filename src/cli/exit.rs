//! Exit codes.

use nuncio_ops::OpsError;

/// Done, or nothing to do.
pub const DONE: u8 = 0;
/// No such notification, decision or quarantined message.
pub const NOT_FOUND: u8 = 1;
/// A provider does not behave as the configuration assumes.
pub const CONTRADICTED: u8 = 1;
/// `status --exit-code` found a reason for `/health` to fail.
pub const UNHEALTHY: u8 = 1;
/// The database or the broker is unreachable, or the work is incomplete.
pub const COULD_NOT_RUN: u8 = 2;
/// Nothing was changed: the row is not in the state that the decision expects. Or a match of a cancel may remain.
pub const NOT_CHANGED: u8 = 3;
/// The configuration or parsed arguments are invalid (EX_USAGE of sysexits.h). For a syntax error, clap exits with 2.
pub const USAGE: u8 = 64;
/// A task of the process panicked (EX_SOFTWARE).
pub const SOFTWARE: u8 = 70;

/// The summary in `nuncio --help`. Each command's help has the details.
pub(super) const HELP: &str = "\
Exit codes:
  0   Success. `list` also exits with 0 if it shows problems, unless it has --exit-code.
  1   Something is missing or needs attention, or run, dev, publish, preview, outbox or sandbox failed.
  2   The command line cannot be parsed, or another command failed, as when the database is down.
  3   Some or all changes were not made, there was nothing to change, or a cancel may have left a match.
  64  The configuration is invalid (outbox: 1), a name or an input file is wrong, or --yes is needed.
  70  The process stopped because a task panicked.";

/// The exit code for a failed operation.
pub(super) const fn code(error: &OpsError) -> u8 {
    match error {
        OpsError::Ledger(_)
        | OpsError::Unreachable(_)
        | OpsError::Unsure { .. }
        | OpsError::Open(_)
        | OpsError::Broker(_)
        | OpsError::Redrive(_)
        | OpsError::Unprotected(_)
        | OpsError::Terminal(_) => COULD_NOT_RUN,
        OpsError::Usage(_) | OpsError::Options(_) | OpsError::Config(_) => USAGE,
    }
}
