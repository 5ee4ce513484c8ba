//! One replay: the lookup before it, its permits, its announcement in the ledger, the request, and what its response requires.

use std::time::{Duration, Instant};

use tokio::time::timeout;

use super::lookup::{Interrupted, LogSession};
use super::{Lease, RATE_LIMIT_WAIT, Resolver};
use nuncio_config::Channel;
use nuncio_domain::evidence::resolve::{Case, PAUSED_RECHECK};
use nuncio_domain::gate::final_phase;
use nuncio_domain::message::attachment::total_size;
use nuncio_domain::send::breaker::Availability;
use nuncio_domain::send::outcome::{Doubt, LookupResult, Outcome, UnclassifiedResponse};
use nuncio_engine::worker::admission::Admission;
use nuncio_engine::worker::attachments::run_blocking;
use nuncio_engine::worker::breakers::provider_unavailable;
use nuncio_engine::worker::gate::Gate;
use nuncio_engine::worker::limiter::Reservations;
use nuncio_engine::worker::request::report_unclassified;
use nuncio_ledger::LedgerError;
use nuncio_ledger::transition::takeover::StaleRow;
use nuncio_ledger::transition::unclassified::NewUnclassified;
use nuncio_provider::{Provider, Request};

/// How long a replay waits for the lookup before it. A longer wait would delay login codes while a log hangs, and a
/// shorter one would miss the responses of a healthy log.
const LOOKUP_WAIT: Duration = Duration::from_secs(2);

/// The result of [`Resolver::announce`].
pub(super) enum Announcement {
    /// The replay may start.
    Made(Admission),
    /// It cannot start now, for this reason.
    Delayed(Outcome),
    /// A guard ends the notification. The next check of the gate finds it.
    Blocked,
    /// This is a dry run, or another process has the row.
    NotHeld,
}

impl Resolver {
    /// Returns the row's accepted records, if the log shows them at once. Any other result lets the replay go ahead.
    pub(super) async fn look_up_before_replay(
        &self,
        row: &StaleRow,
        channel: &Channel,
        lease: &Lease,
    ) -> Result<Option<LookupResult>, LedgerError> {
        // Only one row at a time waits for a slow log, so that it cannot throttle a backlog of replays.
        let log = self.logs.get(&*row.provider).filter(|log| {
            let health = log.health();
            !health.is_slow || health.active == 0
        });
        let Some(log) = log else {
            return Ok(None);
        };
        let session = LogSession {
            resolver: self,
            log,
            lease,
            progress_within: Duration::ZERO,
        };
        let result = timeout(LOOKUP_WAIT, session.read_row(row, channel)).await;
        log.health().is_slow = result.is_err();
        match result {
            Ok(Ok(found @ LookupResult::Found(_))) => {
                self.record_copies(row, lease, found).await.map(Some)
            }
            Ok(Err(Interrupted::Ledger(error))) => Err(error),
            Ok(Ok(_) | Err(Interrupted::NoPermit)) | Err(_) => Ok(None),
        }
    }

    /// Obtains the permits for a replay, and records its start: if this process dies during it, the next one must not
    /// trust a log that cannot show it yet.
    pub(super) async fn announce(
        &self,
        row: &StaleRow,
        provider: &Provider,
        request: &Request,
        lease: &Lease,
        gate: &mut Gate<'_>,
    ) -> Result<Announcement, LedgerError> {
        let limiter = self.limiters.send(&provider.name);
        let Some(limiter) = limiter.filter(|_| !lease.dry_run) else {
            return Ok(Announcement::NotHeld);
        };
        if let (Availability::Unavailable, mut left) = self.breakers.availability(provider)
            && !self
                .breakers
                .is_early_probe_due(gate.channel, provider, Some(gate.notification))
        {
            if self.breakers.is_paused(provider) {
                left = left.min(PAUSED_RECHECK);
            }
            return Ok(Announcement::Delayed(provider_unavailable(left)));
        }
        let deadline = Instant::now() + RATE_LIMIT_WAIT;
        let upload = limiter.upload(request.body.len(), gate.channel.priority, None);
        let own = self.limiters.channel(&gate.channel.name);
        let admitted = gate.admit(
            provider,
            limiter,
            own,
            Reservations::default(),
            upload,
            deadline,
        );
        let admission = match admitted.await {
            Ok(admission) => admission,
            Err(Outcome::NotSent { cause, .. }) if final_phase(cause).is_some() => {
                return Ok(Announcement::Blocked);
            }
            Err(outcome) => return Ok(Announcement::Delayed(outcome)),
        };
        let size = total_size(&row.notification.content.attachments);
        let (id, hash) = (row.notification.id, run_blocking(size, || request.hash()));
        let is_held = self.ledger.record_replay_start(id, row.attempt, &hash);
        Ok(if is_held.await? {
            Announcement::Made(admission)
        } else {
            Announcement::NotHeld
        })
    }

    /// Makes an announced replay, and updates `case` with its outcome.
    pub(super) async fn replay(
        &self,
        row: &StaleRow,
        provider: &Provider,
        request: &Request,
        admission: Admission,
        gate: &mut Gate<'_>,
        case: &mut Case,
    ) -> Result<Outcome, LedgerError> {
        let tried = match gate.pass().await {
            Ok(()) => {
                gate.send(admission, &self.client, provider, request.clone())
                    .await
            }
            Err(blocked) => Outcome::from(blocked).into(),
        };
        gate.suppress_refused(provider, &tried.outcome).await?;
        let outcome = tried.outcome.of_replay(&case.capability.dedupe);
        case.learn(&outcome);
        if case.cause == Doubt::Unclassified && case.replay_exhausted {
            self.store_unclassified(row, provider, tried.unclassified)
                .await?;
        }
        Ok(outcome)
    }

    /// Stores a replay's unclassified response, which prevents further replays and can be classified by a later rule.
    async fn store_unclassified(
        &self,
        row: &StaleRow,
        provider: &Provider,
        unclassified: Option<Box<UnclassifiedResponse>>,
    ) -> Result<(), LedgerError> {
        if let Some(unclassified) = &unclassified {
            report_unclassified(&self.metrics, provider, unclassified, &row.notification);
        }
        let unclassified = NewUnclassified {
            notification: row.notification.id,
            provider: provider.name.clone(),
            sends: row.sends,
            repeated: true,
            older_doubt: row.older_key_in_doubt,
            response: unclassified.map(|unclassified| *unclassified),
        };
        self.ledger.store_unclassified(&[unclassified]).await
    }
}

/// The gate may wait for the ledger, and the request must end while the provider knows the key.
pub(super) fn limit_to_window(gate: &mut Gate<'_>, case: &Case, lease: &Lease) {
    if let Some(window) = case.capability.dedupe.window() {
        let left = window.saturating_sub(case.key_age);
        gate.lease_ends = lease.since + left.min(lease.until - lease.since);
    }
}
