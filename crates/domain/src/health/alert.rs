//! The destinations of alerts, and how long a change is worth posting.

use std::time::Duration;

use serde::Serialize;

use super::Level;

/// The code of the alert from a process that cannot write to the ledger. It has no record.
pub const DATABASE_UNREACHABLE: &str = "database_unreachable";

/// The same, if it can write its heartbeat, but cannot evaluate or record findings.
pub const HEALTH_UNKNOWN: &str = "health_unknown";

/// An older change is no longer posted. This also keeps a new webhook or a restored ledger from replaying the past.
pub const MAX_ALERT_AGE: Duration = Duration::from_hours(1);

/// What one destination is sent, and under which name the ledger tracks that.
#[derive(Clone, Debug, Serialize)]
pub struct AlertQueue {
    /// Its format, and its number among those with that format. Unlike its URL, this is no secret and is never rotated.
    pub name: String,
    /// Posts are about incidents, and not about findings.
    pub by_incident: bool,
    /// The least level that is posted.
    pub level: Level,
}

/// Characters that no configured name has become `?`.
#[must_use]
pub fn plain_name(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "?")
}
