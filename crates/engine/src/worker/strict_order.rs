//! Strict order: a notification is sent when the one before it in its stream has ended.
//!
//! A stream is checked when a notification arrives in it and when a worker writes an outcome
//! ([`StreamGuard`](super::streams::StreamGuard)). [Polling](super::poll) covers the rest, such as the streams of a crashed worker.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::lane::Lane;
use nuncio_domain::duration::format_duration;
use nuncio_domain::ordering::stream::{Gaps, Ordering};
use nuncio_domain::ordering::strict_order::{Dispatch, STREAM_POLL_INTERVAL, dispatch};
use nuncio_domain::phase::Phase;
use nuncio_ledger::stream::strict::{StreamSnapshot, StreamStep};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_runtime::reconnect::Reconnect;
use nuncio_telemetry::metrics::result;

/// The maximum number of due streams per poll, which bounds what a million blocked streams cost the others.
const MAX_STREAMS: u32 = 200;

/// Releases each stream's notifications in order, until shutdown. Without strict ordering it releases all waiting rows.
#[nuncio_runtime::boxed]
pub async fn advance_streams(lane: Arc<Lane>, ledger: Ledger, stop: CancellationToken) {
    let gap_timeout = match lane.channel.ordering {
        Some(Ordering::Strict { gap_timeout }) => Some(gap_timeout),
        Some(Ordering::Latest) | None => None,
    };
    let mut reconnect = Reconnect::default();
    while let Some(names) = stop.run_until_cancelled(lane.streams.next()).await {
        let result = match gap_timeout {
            Some(gap_timeout) => advance(&lane, &ledger, gap_timeout, &names).await,
            None => release_leftovers(&lane, &ledger).await,
        };
        match result {
            Ok(()) => reconnect.reset(),
            Err(error) => {
                lane.streams.record_outage();
                names
                    .iter()
                    .for_each(|name| lane.streams.schedule_check(name));
                lane.metrics.ledger_errors.inc();
                tracing::warn!(channel = %lane.channel.name, %error, "cannot advance strictly ordered streams");
                if !reconnect.pause(&stop).await {
                    return;
                }
            }
        }
    }
}

async fn release_leftovers(lane: &Lane, ledger: &Ledger) -> Result<(), LedgerError> {
    let gone = ledger
        .release_waiting_rows(&lane.channel.name, MAX_STREAMS)
        .await?;
    if gone > 0 {
        lane.due.notify_one();
    }
    Ok(())
}

/// Advances the named streams and those that are due.
async fn advance(
    lane: &Lane,
    ledger: &Ledger,
    gap_timeout: Duration,
    names: &[String],
) -> Result<(), LedgerError> {
    let channel = &lane.channel.name;
    // Read first, so that the lines contain every message up to it.
    let read_until = lane.watermark.read_until();
    let mut statuses = ledger.read_streams(channel, names, MAX_STREAMS).await?;
    let failed_at = lane.streams.last_outage();
    let [unread, available] =
        [read_until, failed_at].map(|at| at.map_or(Duration::MAX, |at| at.elapsed()));
    for waiting in statuses.iter_mut().filter_map(|s| s.waiting.as_mut()) {
        waiting.line = waiting.line.without_stalls(unread, available);
    }
    let decided: Vec<(StreamStep<'_>, Option<Dispatch>)> = statuses
        .iter()
        .filter_map(|snapshot| decide(snapshot, gap_timeout))
        .collect();
    if decided.is_empty() {
        return Ok(());
    }
    let steps: Vec<StreamStep<'_>> = decided.iter().map(|(step, _)| step.clone()).collect();
    let left = ledger.advance_streams(channel, &steps).await?;
    for (step, decided) in &decided {
        let id = step.snapshot.waiting.map(|waiting| waiting.id);
        let Some(phase) = id.and_then(|id| left.get(&id)) else {
            continue;
        };
        // It became final while waiting, or was skipped: its successor need not wait.
        if *phase != Phase::Queued || !step.takes {
            lane.streams.schedule_check(&step.snapshot.stream);
        }
        count(lane, *decided);
    }
    if !left.is_empty() {
        lane.due.notify_one();
    }
    Ok(())
}

fn decide(
    snapshot: &StreamSnapshot,
    gap_timeout: Duration,
) -> Option<(StreamStep<'_>, Option<Dispatch>)> {
    let Some(waiting) = &snapshot.waiting else {
        let empty = StreamStep {
            snapshot,
            leaves: false,
            takes: false,
            again: None,
            detail: None,
        };
        return snapshot.has_poll_scheduled().then_some((empty, None));
    };
    let decided = dispatch(&waiting.line, gap_timeout);
    let (takes, description) = match decided {
        Dispatch::Send => (true, None),
        Dispatch::SendPastMissing(missing) => (
            true,
            Some(format!(
                "{missing} earlier in its stream did not arrive within {}: sent without waiting longer",
                format_duration(gap_timeout)
            )),
        ),
        Dispatch::SendPastDoubt => (
            true,
            Some(format!(
                "its predecessor in the stream has been parked for {}: sent without waiting longer",
                format_duration(gap_timeout)
            )),
        ),
        Dispatch::Skip | Dispatch::Wait(_) => (false, None),
    };
    let again = match decided {
        Dispatch::Wait(pause) => Some(pause),
        Dispatch::Send
        | Dispatch::SendPastMissing(_)
        | Dispatch::SendPastDoubt
        | Dispatch::Skip => waiting.more.then_some(STREAM_POLL_INTERVAL),
    };
    let step = StreamStep {
        snapshot,
        leaves: !matches!(decided, Dispatch::Wait(_)),
        takes,
        again,
        detail: description,
    };
    Some((step, Some(decided)))
}

fn count(lane: &Lane, decided: Option<Dispatch>) {
    let past = |what| {
        let label = result(&lane.channel.name, what);
        lane.metrics.turns_not_awaited.get_or_create(&label).inc();
    };
    match decided {
        Some(Dispatch::SendPastMissing(missing)) => {
            past("missing");
            lane.count_gaps(Gaps {
                opened: missing,
                filled: 0,
            });
        }
        Some(Dispatch::SendPastDoubt) => past("in_doubt"),
        Some(Dispatch::Skip) => lane.count_gaps(Gaps {
            opened: 0,
            filled: 1,
        }),
        Some(Dispatch::Send | Dispatch::Wait(_)) | None => {}
    }
}
