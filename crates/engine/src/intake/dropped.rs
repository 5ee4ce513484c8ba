//! Reports the recipients that a rule dropped from a list: in the response, the history, the log and a finding.

use std::collections::HashMap;

use futures_util::FutureExt;

use super::batch::IngestResult;
use super::persist::Writer;
use nuncio_domain::message::copies::DroppedRecipient;
use nuncio_ledger::LedgerError;
use nuncio_runtime::reconnect::retry;

/// `dropped` and `results` go by the index in the batch. `None`: stopped before the database responded.
///
/// It follows the claim and precedes the ack, so after a crash the redelivery records them. A waiting caller gets no
/// error for a message that is stored.
pub(super) async fn record(
    writer: &Writer<'_>,
    mut dropped: HashMap<usize, Vec<DroppedRecipient>>,
    results: &mut [(usize, IngestResult)],
) -> Option<()> {
    let (channel, mut lines) = (&writer.lane.channel.name, HashMap::new());
    for (index, result) in results {
        if let Some(entries) = dropped.remove(index)
            && let Ok(ingested) = result
            && ingested.rejection(writer.lane.terms.retention).is_none()
        {
            let id = ingested.notification.id;
            if !ingested.is_duplicate() {
                tracing::warn!(%channel, %id, count = entries.len(), detail = entries[0].detail, "dropped recipients");
            }
            lines.entry(id).or_insert_with(|| entries.clone());
            ingested.dropped = entries;
        }
    }
    if lines.is_empty() {
        return Some(());
    }
    let store = || {
        writer
            .ledger
            .record_dropped_recipients(channel, &lines)
            .boxed()
    };
    let should_retry = |error: &LedgerError| {
        tracing::warn!(%channel, %error, "cannot record dropped recipients");
        error.is_transient() && !writer.fails_fast
    };
    retry(writer.stop, store, should_retry).await.map(|_| ())
}
