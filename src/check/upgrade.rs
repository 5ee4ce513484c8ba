//! Compares the ledger and the running processes with this version.

use std::collections::BTreeSet;

use nuncio_ledger::{Ledger, LedgerError};

const NEW_KEYS_WAIT: &str = "New configuration keys must wait until every process is upgraded";

pub(super) async fn warnings(ledger: &Ledger) -> Vec<String> {
    let mut warnings = Vec::new();
    if matches!(ledger.is_migrated().await, Ok(false)) {
        if matches!(ledger.has_schema().await, Ok(false)) {
            return vec![LedgerError::NO_SCHEMA.to_owned()];
        }
        warnings.push(format!("{}. {NEW_KEYS_WAIT}", LedgerError::NO_SCHEMA));
    }
    // Both queries can fail before a migration. The second finds a release that has the same schema.
    let mut older = BTreeSet::from_iter(ledger.older_processes().await.unwrap_or_default());
    let own = env!("CARGO_PKG_VERSION");
    for process in ledger.processes().await.unwrap_or_default() {
        if process.is_running() && version_numbers(&process.version) < version_numbers(own) {
            older.insert(format!("{} (pid {})", process.host, process.pid));
        }
    }
    if !older.is_empty() {
        let older = Vec::from_iter(older).join(", ");
        warnings.push(format!(
            "processes older than this nuncio, {own}, are running: {older}. {NEW_KEYS_WAIT}, because an older one \
             cannot restart with them"
        ));
    }
    warnings
}

/// The numbers of a version such as `0.6.0 (4d734115ab)`.
fn version_numbers(version: &str) -> Vec<u32> {
    version
        .split(['.', ' ', '-'])
        .map_while(|it| it.parse().ok())
        .collect()
}

#[test]
fn versions_compare_by_number_and_without_their_commit() {
    assert!(version_numbers("0.9.1 (9999999999)") < version_numbers("0.10.0"));
    assert_eq!(version_numbers("0.6.0 (1234-dirty)"), [0, 6, 0]);
}
