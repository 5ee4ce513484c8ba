//! Stores the events of rules with `cancel = true`.
//!
//! A cancellation is stored before nuncio acks its event or responds to it.

use futures_util::FutureExt;

use super::batch::{IngestResult, unstorable};
use super::decode::body;
use super::persist::Writer;
use super::raw::RawMessage;
use crate::worker::attachments::run_blocking;
use nuncio_config::Channel;
use nuncio_ledger::LedgerError;
use nuncio_ledger::claim::cancel::{CancelSource, Cancellation};
use nuncio_runtime::reconnect::retry;
use nuncio_telemetry::metrics;

/// Whether a cancel rule matches the event. Wherever a batch is split, these go first, because each part may be sent before
/// the next is stored.
pub fn is_cancellation(channel: &Channel, message: &RawMessage) -> bool {
    let Some(rules) = channel.rules.as_ref().filter(|rules| rules.can_cancel()) else {
        return false;
    };
    let encoding = message.envelope.content_encoding.as_deref();
    run_blocking(message.body.len(), || {
        body::text(channel.max_body_bytes(), &message.body, encoding)
            .is_ok_and(|text| rules.cancels(&text, message.envelope.event.as_deref()))
    })
}

/// Stores the cancellations among a batch's results. Call it before the batch's claims, which start requests. `None`:
/// stopped before the database responded.
pub(super) async fn store(
    writer: &Writer<'_>,
    results: &mut [(usize, IngestResult)],
) -> Option<()> {
    let cancellations = results.iter().filter_map(|(_, result)| {
        let event = result.as_ref().err()?;
        let (key, reason) = (event.cancelled_key()?, &*event.detail);
        Some(Cancellation { key, reason })
    });
    let cancellations: Vec<_> = cancellations.collect();
    if cancellations.is_empty() {
        return Some(());
    }
    let (lane, count) = (writer.lane, cancellations.len());
    let (channel, provider) = (&*lane.terms.channel, &*lane.terms.provider);
    let cancel = || {
        writer
            .ledger
            .cancel_keys(channel, provider, &cancellations, CancelSource::Rule)
            .boxed()
    };
    let should_retry = |error: &LedgerError| {
        !error.is_data_error() && writer.report(error, "cancel failed", count)
    };
    let Err(error) = retry(writer.stop, cancel, should_retry).await? else {
        let label = metrics::channel(&lane.channel.name);
        lane.metrics
            .cancel_events
            .get_or_create(&label)
            .inc_by(count as u64);
        return Some(());
    };
    for (_, result) in results {
        if result
            .as_ref()
            .is_err_and(|it| it.cancelled_key().is_some())
        {
            *result = Err(unstorable(&error));
        }
    }
    Some(())
}
