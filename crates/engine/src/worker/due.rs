//! Claims due rows: retries, scheduled notifications, and rows requeued by an operator or the resolver. They take the
//! same path as messages from the queue.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::closed_window::ClosedWindowSearch;
use super::dispatch::dispatch;
use super::due_uploads::DueSelection;
use super::lane::{Lane, Route};
use super::limiter::Upload;
use super::read_ahead::ReadAhead;
use super::slots::Slots;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::send::breaker::Availability;
use nuncio_ledger::transition::due::{DuePage, DueQuery};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_runtime::periodic::{interval, schedule};
use nuncio_runtime::reconnect::Reconnect;
use nuncio_telemetry::metrics::result;

/// `send_at` and `Retry-After` are honoured to the second.
pub(super) const POLL_INTERVAL: Duration = schedule::POLL.period;

/// The maximum number of rows in one claim.
pub(super) const MAX_CLAIM: usize = 200;

/// How long after its lease an unconfirmed claim is still searched for. No commit was seen to take longer.
const MAX_COMMIT_DELAY: Duration = Duration::from_mins(1);

/// A stopping process waits this long for an unconfirmed claim. Hardly any commit takes longer.
const SHUTDOWN_COMMIT_WAIT: Duration = Duration::from_secs(30);

/// How long a probe is reserved for new messages before a retried row may be used. That row may have tripped the
/// breaker, and would otherwise be every probe while a good message waits.
const HEAD_START: Duration = Duration::from_secs(1);

/// How long the due rows of a channel with `latest_only` wait for newer messages in its queue. It covers the watermark's
/// grace for other workers, and delays a code by as much.
const MAX_CATCH_UP_WAIT: Duration = Duration::from_secs(5);

/// A claim of due rows that got no response from the database. It may still commit.
struct UnconfirmedClaim {
    token: Uuid,
    started: Instant,
}

/// What one pass leaves to the next.
#[derive(Default)]
struct DueBacklog {
    read_ahead: ReadAhead,
    closed_window: ClosedWindowSearch,
    /// See [`DueSelection::waiting`].
    waiting: Option<Upload>,
    /// When small rows were last searched for behind the uploads.
    searched_at: Option<Instant>,
    /// Since when the channel could send, and its queue is catching up.
    catch_up_since: Option<Instant>,
}

/// Claims the due rows of a channel until shutdown.
#[nuncio_runtime::boxed]
pub async fn claim_due_rows(lane: Arc<Lane>, ledger: Ledger, stop: CancellationToken) {
    let mut unconfirmed = Vec::new();
    claim_until(&lane, &ledger, &stop, &mut unconfirmed).await;
    // A claim that commits after this process exits would leave rows in doubt that were never requested.
    while unconfirmed
        .iter()
        .any(|claim| claim.started.elapsed() < interval(SHUTDOWN_COMMIT_WAIT))
    {
        if let Err(error) = release_unconfirmed(&lane, &ledger, &mut unconfirmed).await {
            tracing::warn!(channel = %lane.channel.name, %error, "cannot release unconfirmed claims");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn claim_until(
    lane: &Lane,
    ledger: &Ledger,
    stop: &CancellationToken,
    unconfirmed: &mut Vec<UnconfirmedClaim>,
) {
    let mut reconnect = Reconnect::default();
    let mut probe_since = None;
    let mut backlog = DueBacklog::default();
    loop {
        let (max, is_probe) = claim_size(lane.route(), &lane.availabilities());
        probe_since = is_probe.then(|| probe_since.unwrap_or_else(Instant::now));
        let pause = match pass(
            lane,
            ledger,
            max,
            probe_since,
            stop,
            unconfirmed,
            &mut backlog,
        )
        .await
        {
            Ok(full) => {
                reconnect.reset();
                if full { Duration::ZERO } else { POLL_INTERVAL }
            }
            Err(error) => {
                lane.metrics.ledger_errors.inc();
                tracing::warn!(channel = %lane.channel.name, %error, "cannot claim due notifications");
                if !reconnect.pause(stop).await {
                    return;
                }
                continue;
            }
        };
        // An idle lane runs no statements: `poll` notifies it of due rows.
        let is_idle = !pause.is_zero() && max > 0 && unconfirmed.is_empty();
        tokio::select! {
            () = stop.cancelled() => return,
            () = lane.due.notified() => {}
            () = tokio::time::sleep(pause), if !is_idle => {}
            () = route_changed(lane, (max, is_probe)), if is_idle => {}
        }
    }
}

/// Waits until the lane's [`claim_size`] differs from `size`.
async fn route_changed(lane: &Lane, size: (usize, bool)) {
    while claim_size(lane.route(), &lane.availabilities()) == size {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Releases the rows of unconfirmed claims that have committed by now.
async fn release_unconfirmed(
    lane: &Lane,
    ledger: &Ledger,
    unconfirmed: &mut Vec<UnconfirmedClaim>,
) -> Result<(), LedgerError> {
    if unconfirmed.is_empty() {
        return Ok(());
    }
    let channel = &lane.channel;
    let tokens: Vec<Uuid> = unconfirmed.iter().map(|claim| claim.token).collect();
    let began = Instant::now();
    let found = ledger
        .requeue_unconfirmed_claims(&channel.name, channel.lease, &tokens)
        .await?;
    unconfirmed.retain(|claim| {
        !found.contains(&claim.token) && began < claim.started + channel.lease + MAX_COMMIT_DELAY
    });
    Ok(())
}

/// Claims up to `max` due rows, and returns whether there may be more. `probe_since`: when a probe became due, if one
/// is.
async fn pass(
    lane: &Lane,
    ledger: &Ledger,
    max: usize,
    probe_since: Option<Instant>,
    stop: &CancellationToken,
    unconfirmed: &mut Vec<UnconfirmedClaim>,
    backlog: &mut DueBacklog,
) -> Result<bool, LedgerError> {
    let channel = &lane.channel;
    // Given up on every early return, so that a channel that cannot send holds no share of the uplink.
    let position = backlog.waiting.take();
    release_unconfirmed(lane, ledger, unconfirmed).await?;
    if max == 0 {
        lane.watermark.stall();
        backlog.catch_up_since = None;
        return Ok(false);
    }
    if awaits_newer(lane, probe_since.is_some(), &mut backlog.catch_up_since) {
        lane.watermark.set_awaited(true);
        return Ok(false);
    }
    if awaits_queue(lane).await? {
        return Ok(false);
    }
    if postpone(lane, ledger, &mut backlog.closed_window, stop, unconfirmed).await? {
        return Ok(true);
    }
    let unavailable = || lane.unavailable_providers();
    let only = match probe_since {
        None => {
            backlog
                .read_ahead
                .candidates(ledger, &channel.name, &unavailable())
                .await?
        }
        Some(since) => match ledger
            .pick_probe(&channel.name, &unavailable(), lane.probe_order())
            .await?
        {
            Some((id, tries)) if may_probe(tries, since.elapsed()) || lane.is_early_probe_due() => {
                Some(vec![id])
            }
            Some(_) | None => return Ok(false),
        },
    };
    let is_probe = probe_since.is_some();
    let is_read_ahead = only.is_some() && !is_probe;
    let mut selection = if is_read_ahead {
        DueSelection::oldest(max)
    } else if channel.kind == Kind::Email {
        let (unavailable, searched_at) = (unavailable(), &mut backlog.searched_at);
        let select = DueSelection::by_size(lane, ledger, &unavailable, max, position, searched_at);
        let selected = stop.run_until_cancelled(select).await;
        selected.transpose()?.unwrap_or_default()
    } else if lane.is_paced() {
        // Do not reserve rate limit capacity only to find that nothing is due.
        DueSelection::oldest(ledger.count_due(&channel.name, &unavailable(), max).await?)
    } else {
        DueSelection::oldest(max)
    };
    let (max, has_more) = (selection.count, selection.has_more);
    if max == 0 {
        let Some(upload) = selection.waiting else {
            return Ok(false);
        };
        // A small row may become due meanwhile.
        tokio::select! {
            () = upload.admitted() => {}
            () = lane.due.notified() => {}
            () = stop.cancelled() => {}
        }
        backlog.waiting = Some(upload);
        return Ok(true);
    }
    let Some(slots) = take_slots(lane, &mut selection, stop).await else {
        return Ok(false);
    };
    let only = only.or(selection.only);
    // The wait for slots may have outlasted a pause.
    if awaits_queue(lane).await? {
        return Ok(false);
    }
    let wanted = slots.count();
    let (page, started) = claim(lane, ledger, only.as_deref(), wanted, unconfirmed).await?;
    let full = (has_more || wanted < max) && page.claimed.len() + page.finalized.len() == wanted;
    if !is_probe {
        backlog.read_ahead.advance(&page, full);
    }
    // An expired row made no request, so the probe is still due.
    let no_probe = is_probe && page.claimed.is_empty() && !page.finalized.is_empty();
    dispatch(lane, ledger, page.claimed, started, slots).await;
    backlog.waiting = selection.waiting.filter(|_| full);
    Ok(full || no_probe || is_read_ahead)
}

/// Claims the rows that the gate would postpone, without waiting for the rate. Returns whether there were any.
async fn postpone(
    lane: &Lane,
    ledger: &Ledger,
    search: &mut ClosedWindowSearch,
    stop: &CancellationToken,
    unconfirmed: &mut Vec<UnconfirmedClaim>,
) -> Result<bool, LedgerError> {
    let closed = search.run(lane, &lane.unavailable_providers()).await?;
    let (mut left, mut found, searched_at) = (&closed[..], false, Instant::now());
    while !left.is_empty() && !stop.is_cancelled() {
        let taking = lane.take_unpaced_slots(left.len().min(MAX_CLAIM));
        let Some(slots) = stop.run_until_cancelled(taking).await.flatten() else {
            break;
        };
        // Search again: the window may have opened.
        if found && searched_at.elapsed() > POLL_INTERVAL {
            break;
        }
        let (ids, rest) = left.split_at(slots.count());
        let (page, started) = claim(lane, ledger, Some(ids), ids.len(), unconfirmed).await?;
        found |= page.claimed.len() + page.finalized.len() > 0;
        dispatch(lane, ledger, page.claimed, started, slots).await;
        left = rest;
    }
    Ok(found)
}

/// Claims up to `limit` rows and counts them. Also returns when the claim began.
async fn claim(
    lane: &Lane,
    ledger: &Ledger,
    only: Option<&[Uuid]>,
    limit: usize,
    unconfirmed: &mut Vec<UnconfirmedClaim>,
) -> Result<(DuePage, Instant), LedgerError> {
    let channel = &lane.channel;
    let token = ledger.token();
    let started = Instant::now();
    let due = DueQuery {
        channel: &channel.name,
        unavailable: &lane.unavailable_providers(),
        lease: channel.lease,
        suppression: channel.suppression(),
        in_order: channel.ordering.is_some(),
        latest_only: channel.latest_only,
        doubt_stops_repeats: channel.doubt_stops_repeats(),
        only,
        // A row may become due between `awaits_queue` and the claim.
        skips_reschedulable: lane.watermark.is_catching_up(),
        limit,
        token,
    };
    let claimed = ledger.claim_due(&due).await;
    let page = claimed.inspect_err(|_| unconfirmed.push(UnconfirmedClaim { token, started }))?;
    let due = page.claimed.iter().map(|_| "due");
    let finalized = page.finalized.iter().map(|row| row.phase.as_str());
    for what in due.chain(finalized) {
        let label = result(&channel.name, what);
        lane.metrics.claims.get_or_create(&label).inc();
    }
    for stream in page
        .finalized
        .iter()
        .filter_map(|row| row.stream.as_deref())
    {
        lane.streams.schedule_check(stream);
    }
    Ok((page, started))
}

/// Waits for slots for the selected rows. `None` on shutdown.
async fn take_slots(
    lane: &Lane,
    selection: &mut DueSelection,
    stop: &CancellationToken,
) -> Option<Slots> {
    let max = selection.count;
    let mut taking = std::pin::pin!(async {
        let unreserved = stop
            .run_until_cancelled(lane.unreserved.for_due(max))
            .await?;
        let allowed = unreserved.as_ref().map_or(max, |it| it.num_permits());
        let mut slots = lane.take_slots_for(allowed, stop).await?;
        slots.unreserved = unreserved;
        Some(slots)
    });
    let Ok(slots) = tokio::time::timeout(POLL_INTERVAL, &mut taking).await else {
        // A channel that waits for its rate limit must not keep the uplink from the others.
        (selection.uploads, selection.waiting) = (Vec::new(), None);
        return taking.await;
    };
    let mut slots = slots?;
    slots.uploads = std::mem::take(&mut selection.uploads);
    Some(slots)
}

/// Whether due rows have to wait, because an unread `reschedule` may move one of them.
async fn awaits_queue(lane: &Lane) -> Result<bool, LedgerError> {
    let awaits = lane.watermark.is_catching_up()
        && lane
            .ledger
            .has_reschedulable_due(&lane.channel.name)
            .await?;
    lane.watermark.set_awaited(awaits);
    Ok(awaits)
}

/// Whether due rows have to wait, because an unread message may overtake one of them. A probe does not wait: the queue
/// is hardly read until it succeeds.
fn awaits_newer(lane: &Lane, is_probe: bool, since: &mut Option<Instant>) -> bool {
    let is_behind = lane.channel.latest_only && !is_probe && lane.watermark.is_catching_up();
    *since = is_behind.then(|| since.unwrap_or_else(Instant::now));
    since.is_some_and(|since| since.elapsed() < MAX_CATCH_UP_WAIT)
}

/// How many rows to claim, and whether that one is a probe. Rows that failed over to an available provider never probe
/// the first, so they must not be claimed one at a time until a probe is made.
fn claim_size(route: Route, providers: &[Availability]) -> (usize, bool) {
    match route {
        Route::Probe(_) if !providers.contains(&Availability::Available) => (1, true),
        Route::Available(_) | Route::Probe(_) => (MAX_CLAIM, false),
        Route::Unavailable(_) => (0, false),
    }
}

/// Whether a row with this many tries may be used for a probe that has been due for `due_for`.
fn may_probe(tries: u32, due_for: Duration) -> bool {
    tries == 0 || due_for >= HEAD_START
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_messages_probe_an_unavailable_provider_before_retried_ones() {
        assert!(may_probe(0, Duration::ZERO));
        assert!(!may_probe(1, Duration::ZERO));
        assert!(may_probe(1, HEAD_START));
    }

    #[test]
    fn a_due_probe_does_not_slow_the_backlog_of_an_available_provider() {
        use Availability::{Available, ProbeDue, Unavailable};
        assert_eq!(
            claim_size(Route::Probe(0), &[ProbeDue, Unavailable]),
            (1, true)
        );
        assert_eq!(
            claim_size(Route::Probe(0), &[ProbeDue, Available]),
            (MAX_CLAIM, false)
        );
    }
}
