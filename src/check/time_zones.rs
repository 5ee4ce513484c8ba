//! Whether all processes have the same time zone data.

use nuncio_domain::time_zone;
use nuncio_ledger::Ledger;

/// A warning that names the running processes whose data differs from this one's.
pub(super) async fn warning(ledger: &Ledger) -> Option<String> {
    let own = &time_zone::database().version;
    // A pending migration has its own warning.
    let others = ledger.processes_with_other_tzdata(own).await.ok()?;
    (!others.is_empty()).then(|| {
        format!(
            "the time zone data is {own} here, but {}. They may disagree on `send_at` and `send_window`: give \
             every process the same nuncio and tzdata (or TZDIR), and restart it",
            others.join(", ")
        )
    })
}
