//! When `/health` and `nuncio status --exit-code` fail.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Level;
use super::history::Evaluation;

/// Evaluations are at most a minute apart, so an older one means that they hang or have stopped.
pub const STALE_AFTER: Duration = Duration::from_mins(3);

impl Evaluation {
    /// The codes of the findings that need action now.
    #[must_use]
    pub fn urgent_codes(&self) -> BTreeSet<String> {
        let urgent = self
            .findings
            .iter()
            .filter(|(_, seen)| seen.level == Level::Critical);
        urgent.map(|(key, _)| key.code.clone()).collect()
    }
}
