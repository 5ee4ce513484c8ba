//! Responses that arrive after the request timeout. A task that holds no send slot waits for each.
//!
//! The timeout is recorded as doubt, with a later first check. No resolver of any release takes the row over before
//! that, so the claim's fence still holds, and the response settles the claim like any other. After a takeover, the
//! settler records only an acceptance.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::Instrument as _;

use super::finish::conclude;
use super::gate::Gate;
use super::lane::Lane;
use super::request::{AttemptResult, OverdueRequest};
use nuncio_domain::message::notification::Notification;
use nuncio_domain::phase::Phase;
use nuncio_domain::policy::Policy;
use nuncio_domain::send::outcome::Outcome;
use nuncio_ledger::claim::batch::OwnClaim;
use nuncio_ledger::claim::gate::Snapshot;
use nuncio_provider::client::LATE_RESPONSE_WAIT;

/// If the claim's response may still come, postpones the resolver's check, and starts the task that settles the claim.
/// Drop the guard once the timeout is written, so that the response cannot overtake it.
pub(super) fn settle_later(
    lane: &Arc<Lane>,
    gate: &Gate<'_>,
    index: usize,
    claim: &OwnClaim,
    slot: &mut OwnedSemaphorePermit,
    tried: &mut AttemptResult,
) -> Option<DropGuard> {
    let request = tried.overdue.take().filter(|_| !gate.stop.is_cancelled())?;
    let no_slot = slot.split(0)?;
    // Resends after the first keep their schedule.
    if let Outcome::Unknown { check_after, .. } = &mut tried.outcome
        && !(claim.in_doubt && lane.channel.policy == Policy::AtLeastOnce)
    {
        *check_after = Some(LATE_RESPONSE_WAIT);
    }
    let response = receive(lane, gate, index, *request);
    let (lane, notification, expires) = (
        lane.clone(),
        without_attachments(gate.notification),
        gate.expires,
    );
    // The timeout takes the row out of its batch.
    let claim = OwnClaim {
        record: None,
        ..*claim
    };
    let written = CancellationToken::new();
    let guard = written.clone().drop_guard();
    let settle = async move {
        let tried = response.await?.into();
        written.cancelled().await;
        let mut settled = conclude(&lane, &notification, claim, index, expires, tried, no_slot)?;
        if settled.change.to() == Phase::Sent {
            let detail = "accepted after the request timeout".to_owned();
            settled.change = settled.change.note("worker", "outcome", detail);
        }
        lane.settler.settle(settled).await;
        Some(())
    };
    tokio::spawn(settle.in_current_span());
    Some(guard)
}

/// Waits for the response, and reports it to the circuit breaker. Returns its outcome, redacted and attributed, or `None`
/// if none comes before the time limit or a shutdown.
pub(super) fn receive(
    lane: &Arc<Lane>,
    gate: &Gate<'_>,
    index: usize,
    request: OverdueRequest,
) -> impl Future<Output = Option<Outcome>> + use<> {
    let (lane, notification, stop) = (
        lane.clone(),
        without_attachments(gate.notification),
        gate.stop.clone(),
    );
    let (path, is_bound_resend) = (gate.path, gate.is_bound_resend);
    let (attempt, sends, expires) = (gate.attempt, gate.sends, gate.expires);
    async move {
        let (provider, began) = (&lane.channel.providers[index], request.began);
        let tried = stop.run_until_cancelled(request.result(provider)).await?;
        let outcome = tried.map(|tried| tried.outcome.redacted(&notification));
        let gate = Gate {
            ledger: &lane.ledger,
            breakers: &lane.breakers,
            metrics: &lane.metrics,
            stop: &stop,
            channel: &lane.channel,
            provider: Some(provider),
            notification: &notification,
            path,
            is_bound_resend,
            attempt,
            sends,
            lease_ends: Instant::now() + lane.channel.lease,
            expires,
            snapshot: Snapshot::of_claim(began),
            region_fault: OnceLock::new(),
        };
        let outcome = lane
            .breakers
            .record_late_outcome(&gate, provider, began, outcome)
            .await?;
        // A delivery resend does not pass the settler.
        if let Err(error) = gate.suppress_refused(provider, &outcome).await {
            tracing::warn!(%error, "cannot suppress the recipient of a late refusal");
        }
        Some(outcome)
    }
}

/// A copy that keeps no attachment's bytes in memory while it waits.
fn without_attachments(notification: &Notification) -> Notification {
    let mut copy = notification.clone();
    for attachment in &mut copy.content.attachments {
        attachment.bytes = None;
    }
    copy
}
