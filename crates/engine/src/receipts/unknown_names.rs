//! Counts callbacks for providers that are not configured, and reports those that the ledger has used recently.
//!
//! Such a callback cannot be authenticated, and anyone can choose its name. So it costs no query and bounded memory, and
//! its name is neither logged nor stored unless the ledger knows it.

use std::collections::HashMap;

use nuncio_ledger::{Ledger, LedgerError};
use nuncio_runtime::lock::Mutex;
use nuncio_toml::values;

/// The most names that are counted between two reports. Recent providers keep their entries, so other names cannot
/// displace them.
const MAX_NAMES: usize = 256;

/// Callbacks since the last report, by name.
#[derive(Default)]
pub(super) struct UnknownNames(Mutex<HashMap<String, u64>>);

impl UnknownNames {
    pub(super) fn count(&self, name: &str) {
        let mut counts = self.0.lock();
        if counts.contains_key(name) || (counts.len() < MAX_NAMES && values::name(name).is_ok()) {
            *counts.entry(name.to_owned()).or_default() += 1;
        }
    }

    /// Makes no query unless something was counted. After an error, the counts remain for the next report.
    pub(super) async fn report(&self, ledger: &Ledger) -> Result<(), LedgerError> {
        if self.0.lock().values().all(|count| *count == 0) {
            return Ok(());
        }
        let recent = ledger.recent_providers().await?;
        for (provider, callbacks) in self.keep_only(&recent) {
            ledger.record_lost_callbacks(&provider, callbacks).await?;
            tracing::warn!(%provider, callbacks, "rejected callbacks for a provider that is not configured");
            self.0
                .lock()
                .entry(provider)
                .and_modify(|count| *count -= callbacks);
        }
        Ok(())
    }

    /// Forgets all other names, and returns the counts that are not zero.
    fn keep_only(&self, recent: &[String]) -> Vec<(String, u64)> {
        let mut counts = self.0.lock();
        counts.retain(|name, _| recent.contains(name));
        recent
            .iter()
            .map(|name| (name.clone(), *counts.entry(name.clone()).or_default()))
            .filter(|(_, count)| *count > 0)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_names_are_bounded_and_do_not_displace_a_recent_provider() {
        let (names, recent) = (UnknownNames::default(), ["old".to_owned()]);
        assert!(names.keep_only(&recent).is_empty());
        names.count(&"x".repeat(64));
        assert_eq!(names.0.lock().len(), 1);
        for number in 0..2 * MAX_NAMES {
            names.count(&number.to_string());
        }
        names.count("old");
        assert_eq!(names.0.lock().len(), MAX_NAMES);
        assert_eq!(names.keep_only(&recent), [("old".to_owned(), 1)]);
        assert_eq!(names.0.lock().len(), 1);
    }
}
