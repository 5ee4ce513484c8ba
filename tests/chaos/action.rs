//! The actions of a schedule, and their text syntax.

use std::fmt;
use std::time::Duration;

use crate::harness::{Cut, Flow};

/// A fault or recovery step applied to the running system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// SIGKILL, then start a replacement immediately.
    Kill(usize),
    /// SIGSTOP.
    Stop(usize),
    /// SIGCONT.
    Continue(usize),
    /// SIGTERM, starting a replacement immediately.
    Restart(usize),
    /// SIGHUP, as when the terminal closes, starting a replacement immediately.
    HangUp(usize),
    /// Restart Postgres with a fast shutdown.
    PostgresRestart,
    /// Restart Postgres with an immediate shutdown, which forces crash recovery.
    PostgresCrash,
    /// Dump the ledger while the workers run.
    LedgerBackup,
    /// Restore the dump while the workers run, then republish everything.
    LedgerRestore,
    /// Stop the workers, restore the dump, start the workers, then republish everything.
    LedgerRestoreAlone,
    /// Create a standby that receives no further changes.
    StandbyMade,
    /// Crash the primary, promote the standby, then republish everything.
    StandbyPromoted,
    /// Make the database read-only and terminate every session.
    PostgresReadOnly,
    /// Make the database writable again. Existing read-only sessions stay open.
    PostgresWritable,
    /// Set the flow of the Postgres proxy.
    Database(Flow),
    /// Cut every connection to Postgres.
    DatabaseCut,
    /// Cut the connection before or after the next execution of a statement.
    DatabaseCutAround(Cut, Statement),
    /// Stop and start the RabbitMQ application.
    RabbitRestart,
    /// Make the broker close every connection.
    RabbitClose,
    /// Delete a channel's queue with its messages, then republish everything.
    RabbitDelete(String),
    /// Raise the broker's memory alarm, which blocks publishers.
    RabbitAlarm,
    /// Clear the memory alarm.
    RabbitCalm,
    /// Set the ack timeout for new consumers.
    RabbitAckTimeout(Duration),
    /// Set the flow of the RabbitMQ proxy.
    Broker(Flow),
    /// Cut every connection to RabbitMQ.
    BrokerCut,
    /// Republish everything.
    Replay,
}

impl Action {
    /// Whether the ledger loses its recent writes.
    pub fn loses_writes(&self) -> bool {
        matches!(
            self,
            Self::LedgerRestore | Self::LedgerRestoreAlone | Self::StandbyPromoted
        )
    }
}

/// A ledger statement that a fault can target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Statement {
    /// A batch of new notifications.
    Claim,
    /// A batch of rows that came due.
    Due,
    /// A batch of acceptances.
    Accept,
    /// A batch of other decisions.
    Settle,
    /// Rows past their lease.
    TakeOver,
}

impl Statement {
    pub const ALL: [Self; 5] = [
        Self::Claim,
        Self::Due,
        Self::Accept,
        Self::Settle,
        Self::TakeOver,
    ];

    /// A substring that identifies the statement.
    pub fn text(self) -> &'static str {
        match self {
            Self::Claim => "insert into entry",
            Self::Due => "phase = decided.becomes,",
            Self::Accept => "insert into acceptance",
            Self::Settle => "phase = u.becomes,",
            Self::TakeOver => "where n.id = stale.id",
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Claim => "claim",
            Self::Due => "due",
            Self::Accept => "accept",
            Self::Settle => "settle",
            Self::TakeOver => "take-over",
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(worker) => write!(f, "kill {worker}"),
            Self::Stop(worker) => write!(f, "stop {worker}"),
            Self::Continue(worker) => write!(f, "continue {worker}"),
            Self::Restart(worker) => write!(f, "restart {worker}"),
            Self::HangUp(worker) => write!(f, "hang-up {worker}"),
            Self::PostgresRestart => write!(f, "postgres restart"),
            Self::PostgresCrash => write!(f, "postgres crash"),
            Self::LedgerBackup => write!(f, "ledger backup"),
            Self::LedgerRestore => write!(f, "ledger restore"),
            Self::LedgerRestoreAlone => write!(f, "ledger restore-alone"),
            Self::StandbyMade => write!(f, "standby made"),
            Self::StandbyPromoted => write!(f, "standby promoted"),
            Self::PostgresReadOnly => write!(f, "postgres read-only"),
            Self::PostgresWritable => write!(f, "postgres writable"),
            Self::Database(flow) => write!(f, "database {}", FlowSyntax(*flow)),
            Self::DatabaseCut => write!(f, "database cut"),
            Self::DatabaseCutAround(Cut::Before, statement) => {
                write!(f, "database cut-before {}", statement.name())
            }
            Self::DatabaseCutAround(Cut::After, statement) => {
                write!(f, "database cut-after {}", statement.name())
            }
            Self::RabbitRestart => write!(f, "rabbitmq restart"),
            Self::RabbitClose => write!(f, "rabbitmq close"),
            Self::RabbitDelete(channel) => write!(f, "rabbitmq delete {channel}"),
            Self::RabbitAlarm => write!(f, "rabbitmq alarm"),
            Self::RabbitCalm => write!(f, "rabbitmq calm"),
            Self::RabbitAckTimeout(time) => {
                write!(f, "rabbitmq ack-timeout {}ms", time.as_millis())
            }
            Self::Broker(flow) => write!(f, "broker {}", FlowSyntax(*flow)),
            Self::BrokerCut => write!(f, "broker cut"),
            Self::Replay => write!(f, "replay"),
        }
    }
}

struct FlowSyntax(Flow);

impl fmt::Display for FlowSyntax {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Flow::Pass => write!(f, "pass"),
            Flow::Hold => write!(f, "hold"),
            Flow::HoldResponses => write!(f, "hold-answers"),
            Flow::Delay(time) => write!(f, "delay {}ms", time.as_millis()),
            Flow::Refuse => write!(f, "refuse"),
        }
    }
}

/// Parses an action.
pub(super) fn read(words: &[&str]) -> Option<Action> {
    Some(match words {
        ["kill", worker] => Action::Kill(worker.parse().ok()?),
        ["stop", worker] => Action::Stop(worker.parse().ok()?),
        ["continue", worker] => Action::Continue(worker.parse().ok()?),
        ["restart", worker] => Action::Restart(worker.parse().ok()?),
        ["hang-up", worker] => Action::HangUp(worker.parse().ok()?),
        ["postgres", "restart"] => Action::PostgresRestart,
        ["postgres", "crash"] => Action::PostgresCrash,
        ["ledger", "backup"] => Action::LedgerBackup,
        ["ledger", "restore"] => Action::LedgerRestore,
        ["ledger", "restore-alone"] => Action::LedgerRestoreAlone,
        ["standby", "made"] => Action::StandbyMade,
        ["standby", "promoted"] => Action::StandbyPromoted,
        ["postgres", "read-only"] => Action::PostgresReadOnly,
        ["postgres", "writable"] => Action::PostgresWritable,
        ["database", "cut"] => Action::DatabaseCut,
        ["database", "cut-before", name] => {
            Action::DatabaseCutAround(Cut::Before, statement(name)?)
        }
        ["database", "cut-after", name] => Action::DatabaseCutAround(Cut::After, statement(name)?),
        ["database", flow @ ..] => Action::Database(read_flow(flow)?),
        ["rabbitmq", "restart"] => Action::RabbitRestart,
        ["rabbitmq", "close"] => Action::RabbitClose,
        ["rabbitmq", "delete", channel] => Action::RabbitDelete((*channel).to_owned()),
        ["rabbitmq", "alarm"] => Action::RabbitAlarm,
        ["rabbitmq", "calm"] => Action::RabbitCalm,
        ["rabbitmq", "ack-timeout", time] => Action::RabbitAckTimeout(read_time(time)?),
        ["broker", "cut"] => Action::BrokerCut,
        ["broker", flow @ ..] => Action::Broker(read_flow(flow)?),
        ["replay"] => Action::Replay,
        _ => return None,
    })
}

fn statement(name: &str) -> Option<Statement> {
    Statement::ALL.into_iter().find(|one| one.name() == name)
}

fn read_flow(words: &[&str]) -> Option<Flow> {
    Some(match words {
        ["pass"] => Flow::Pass,
        ["hold"] => Flow::Hold,
        ["hold-answers"] => Flow::HoldResponses,
        ["refuse"] => Flow::Refuse,
        ["delay", time] => Flow::Delay(read_time(time)?),
        _ => return None,
    })
}

pub(super) fn read_time(text: &str) -> Option<Duration> {
    humantime::parse_duration(text).ok()
}
