//! What an operator can do next, as a value. The command line and JSON show a [`Step`] as a command, and the console
//! shows it as a link or a form. A post shows only what [`Step::posted`] keeps.

mod command_line;
mod condition;
mod posted;
#[cfg(test)]
mod tests;

use uuid::Uuid;

pub use self::condition::Condition;
use nuncio_domain::health::FindingCode;
pub use nuncio_domain::health::selection::{PhaseFilter, Since};
use nuncio_ledger::operator::pauses::PauseTarget;

/// One action or view. No variant holds a command as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Status,
    /// The status of one channel or provider.
    StatusOf(PauseTarget, String),
    Findings,
    Workers,
    List(Vec<Condition>),
    /// Lists the notifications that need attention.
    ListStuck,
    Stats(Vec<Condition>),
    Explain(Uuid),
    ListQuarantine {
        channel: Option<String>,
    },
    ShowQuarantined(i64),
    ListEvents,
    Check,
    /// Sends a test message through a provider.
    SendTest {
        provider: String,
    },
    /// Tests an unavailable or avoided provider, and uses it again if it passes.
    TryProvider(String),
    Pause {
        channel: String,
        reason: FindingCode,
    },
    Resume(PauseTarget, String),
    /// Blocks a range of numbers because of SMS pumping.
    BlockRange {
        prefix: String,
    },
    /// Moves a channel's dead letters back to its queue.
    Redrive {
        channel: String,
    },
    /// Makes RabbitMQ dead-letter a message that no worker can read.
    LimitDeliveries {
        queue: String,
    },
    /// Compares a provider's whole log with the ledger.
    Reconcile {
        since: Since,
        provider: String,
        from_file: bool,
    },
    /// Resends what an incident has left failed.
    ResendIncident(Uuid),
    /// Marks what a provider's log has as sent, and resends the rest of the selection.
    DecideFromLog {
        selection: Vec<Condition>,
        from_file: bool,
    },
    PreviewGap,
    /// Sends what a gap in the ledger holds.
    SendRest,
    PreviewPrune,
    Migrate,
    Run,
}
