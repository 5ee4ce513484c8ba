//! Which incidents have left messages that an operator can still resend.

use nuncio_config::ConfiguredNames;
use nuncio_domain::health::incident::Incident;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_ops::offers::count_resendable;

/// If none of this many failed messages can be resent, one of the others is assumed to be. The preview tells.
const MAX_EXAMINED: usize = 500;

/// Checking a message can cost several statements, and usually the first settles the question.
const PAGE_SIZE: usize = 25;

/// The incidents that are open or ended within a day, and whose resend is neither done nor acknowledged.
pub(crate) async fn pending(
    ledger: &Ledger,
    names: &ConfiguredNames,
) -> Result<Vec<Incident>, LedgerError> {
    let mut found = Vec::new();
    for (incident, acknowledged_at) in ledger.recent_incidents().await? {
        if acknowledged_at.is_some() {
            continue;
        }
        match is_possible(ledger, names, &incident).await {
            Ok(true) => found.push(incident),
            Ok(false) => {}
            // A slow ledger must not hide the findings.
            Err(error) if error.is_timeout() => {
                tracing::warn!(%error, "cannot tell which incidents have messages to resend");
                break;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

/// Whether the incident's resend would send anything. It skips what has since expired, or been cancelled, overtaken or repeated.
pub(super) async fn is_possible(
    ledger: &Ledger,
    names: &ConfiguredNames,
    incident: &Incident,
) -> Result<bool, LedgerError> {
    let mut failed = ledger.failed_messages(incident).await?;
    let repeated = ledger.find_repeats(&failed).await?.repeated;
    failed.retain(|id| !repeated.contains(id));
    for page in failed[..failed.len().min(MAX_EXAMINED)].chunks(PAGE_SIZE) {
        if count_resendable(ledger, names, page).await? > 0 {
            return Ok(true);
        }
    }
    Ok(failed.len() > MAX_EXAMINED)
}
