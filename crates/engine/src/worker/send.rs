//! The send task: takes a claimed job along the request path, and hands its outcome on.

use std::sync::{Arc, OnceLock};

use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::finish::conclude;
use super::gate::Gate;
use super::lane::{Job, Lane};
use super::late_response::settle_later;
use super::settler::Settled;
use nuncio_domain::send::outcome::Outcome;
use nuncio_ledger::claim::gate::Snapshot;
use nuncio_telemetry::trace_of;

/// Sends jobs until the channel closes. A fixed number of these tasks is cheaper than one task per message.
#[nuncio_runtime::boxed]
pub async fn send_jobs(lane: Arc<Lane>, stop: CancellationToken) {
    while let Ok(job) = lane.jobs.recv().await {
        send(&lane, job, &stop).await;
    }
}

/// Not an `async fn`, whose future would hold the job twice.
fn send<'l>(
    lane: &'l Arc<Lane>,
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
            is_bound_resend: job.claim.in_doubt && !job.claim.resend.may_move(),
            attempt: job.claim.attempt,
            sends: job.claim.sends,
            lease_ends: job.claimed_at + lane.channel.lease,
            expires: job.expires,
            snapshot: Snapshot::of_claim(job.claimed_at),
            region_fault: OnceLock::new(),
        });
        let (limiter, deadline) = (&lane.limiters[job.provider], gate.lease_ends);
        let upload = limiter.upload(job.request.body.len(), lane.channel.priority, job.upload);
        let admitted = gate
            .admit(
                provider,
                limiter,
                lane.own_limiter.as_ref(),
                job.slot.reservations,
                upload,
                deadline,
            )
            .await;
        drop(job.slot.unreserved);
        let mut tried = match admitted {
            Err(outcome) => outcome.into(),
            Ok(admission) => {
                let _expected = lane.settler.expect();
                gate.send(admission, &lane.client, provider, job.request)
                    .await
            }
        };
        if matches!(tried.outcome, Outcome::Accepted { .. }) {
            lane.acceptances
                .record(&lane.channel, provider, job.claim.id, &job.notification.to);
        }
        lane.hold_if_exhausted(gate.snapshot.budget);
        gate.refund_unused_budget().await;
        let (claim, index, mut slot) = (job.claim, job.provider, job.slot.permit);
        let written = settle_later(lane, &gate, index, &claim, &mut slot, &mut tried);
        let (notification, expires) = (&job.notification, job.expires);
        let Some(settled) = conclude(lane, notification, claim, index, expires, tried, slot) else {
            return;
        };
        lane.settler.settle(Settled { written, ..settled }).await;
    }
    .instrument(trace)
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
