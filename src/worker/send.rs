//! The send task: takes a claimed job through gate, limiter and circuit breaker to a request and its outcome.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::breakers::provider_unavailable;
use super::finish::finish;
use super::gate::Gate;
use super::lane::{Job, Lane};
use super::limiter::{Permit, Reservation};
use super::request::{AttemptResult, attempt};
use crate::domain::breaker::Availability;
use crate::domain::outcome::Outcome;
use crate::ledger::claim::gate::Snapshot;
use crate::telemetry::trace_of;

/// How often a message that waits for the limiter checks whether it may still be sent.
const RECHECK_EVERY: Duration = Duration::from_millis(100);

/// Sends jobs until the channel closes. A fixed number of these tasks is cheaper than one task per message.
pub async fn send_jobs(lane: Arc<Lane>, stop: CancellationToken) {
    while let Ok(job) = lane.jobs.recv().await {
        send(&lane, job, &stop).await;
    }
}

/// Not an `async fn`, whose future would hold the job twice.
fn send<'l>(
    lane: &'l Lane,
    job: Job,
    stop: &'l CancellationToken,
) -> impl Future<Output = ()> + 'l {
    let trace = trace_of(&job.notification);
    async move {
        let provider = &lane.channel.providers[job.provider];
        // Boxed, so that idle send tasks stay small.
        let mut gate = Box::new(Gate {
            ledger: &lane.ledger,
            breakers: &lane.breakers,
            metrics: &lane.metrics,
            stop,
            channel: &lane.channel,
            provider: Some(provider),
            notification: &job.notification,
            path: job.path,
            lease_ends: job.claimed_at + lane.channel.lease,
            expires: job.expires,
            snapshot: Snapshot::of_claim(job.claimed_at),
        });
        let admitted = admit(lane, job.provider, job.slot.reservation, &mut gate).await;
        drop(job.slot.unreserved);
        let tried = match admitted {
            Err(outcome) => outcome.into(),
            Ok((capacity, permit)) => {
                let _expected = lane.settler.expect();
                let mut tried = attempt(&lane.client, provider, job.request, &lane.metrics).await;
                capacity.finish_send(&mut tried.outcome);
                let AttemptResult { outcome, unread } = tried.redacted(&job.notification);
                let outcome = lane
                    .breakers
                    .record_send(
                        &lane.channel,
                        provider,
                        &job.notification,
                        &job.claim,
                        permit,
                        outcome,
                    )
                    .await;
                AttemptResult { outcome, unread }
            }
        };
        if lane.channel.limits.budget.is_some() {
            Box::pin(lane.settle_budget(&gate, &tried.outcome)).await;
        }
        let slot = job.slot.permit;
        finish(
            lane,
            &job.notification,
            job.claim,
            job.provider,
            tried,
            slot,
        )
        .await;
    }
    .instrument(trace)
}

/// Obtains the permits of the limiter and the circuit breaker. Either may take time, so the gate follows each.
async fn admit(
    lane: &Lane,
    provider: usize,
    reservation: Option<Reservation>,
    gate: &mut Gate<'_>,
) -> Result<(Permit, super::breakers::BreakerPermit), Outcome> {
    // A blocked message must use up neither the rate nor the only probe.
    gate.pass().await?;
    let capacity = match lane.limiters[provider].unlimited() {
        Some(capacity) => capacity,
        // Boxed, so that only tasks that wait need the memory for it.
        None => Box::pin(wait_for_limiter(lane, provider, reservation, gate)).await?,
    };
    let provider = &lane.channel.providers[provider];
    let permit = lane
        .breakers
        .permit_for(provider, gate.notification.id)
        .await;
    let permit = permit.ok_or_else(|| provider_unavailable(Duration::ZERO))?;
    gate.pass().await?;
    Ok((capacity, permit))
}

/// Waits until the provider's limits allow the request, or until there is a reason not to make it.
async fn wait_for_limiter(
    lane: &Lane,
    provider: usize,
    reservation: Option<Reservation>,
    gate: &mut Gate<'_>,
) -> Result<Permit, Outcome> {
    let permit = lane.limiters[provider].redeem(reservation, lane.channel.priority);
    let mut permit = std::pin::pin!(permit);
    let provider = &lane.channel.providers[provider];
    while lane.breakers.availability(provider).0 != Availability::Unavailable {
        if let Ok(permit) = tokio::time::timeout(RECHECK_EVERY, &mut permit).await {
            gate.pass().await?;
            return Ok(permit);
        }
        gate.check()?;
    }
    Err(provider_unavailable(Duration::ZERO))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The size of the future of a function with two arguments.
    fn size<A, B, F: Future>(_: impl FnOnce(A, B) -> F) -> usize {
        size_of::<F>()
    }

    #[test]
    fn a_send_task_is_small_since_there_is_one_per_request_in_flight() {
        let bytes = size(send_jobs);
        assert!(bytes < 4096, "{bytes} bytes");
    }
}
