//! One delivery resend: its lease, its permits, its claim, the request, and the outcome.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::worker::attachments::run_blocking;
use crate::worker::gate::Gate;
use crate::worker::lane::Lane;
use crate::worker::late_response;
use crate::worker::limiter::Reservations;
use crate::worker::request::report_unclassified;
use nuncio_config::{Channel, LEASE_MARGIN};
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_domain::gate::Path;
use nuncio_domain::gate::quota::budget_units;
use nuncio_domain::message::attachment::total_size;
use nuncio_domain::message::identity::generation_of;
use nuncio_domain::message::notification::{Kind, Notification};
use nuncio_domain::request::Requests;
use nuncio_domain::request::delivery_resend::ResendLease;
use nuncio_domain::request::resend_wait::{spares, usable_budget};
use nuncio_domain::send::breaker::Availability;
use nuncio_domain::send::outcome::{NotSent, Outcome, label};
use nuncio_ledger::claim::gate::Snapshot;
use nuncio_ledger::request::delivery_resend::SentNotification;
use nuncio_ledger::{LedgerError, SegmentCounter as _};
use nuncio_provider::{Provider, Request};
use nuncio_runtime::reconnect::retry;
use nuncio_telemetry::metrics::{channel, result};

/// The outcome that may follow a request's timeout.
type LateOutcome = Option<BoxFuture<'static, Option<Outcome>>>;

/// A lane, as its delivery resends use it.
pub(super) struct ResendLane {
    lane: Arc<Lane>,
    /// The lane's channel, with the limits of a resend.
    pub channel: Channel,
    stop: CancellationToken,
}

impl ResendLane {
    pub fn new(lane: Arc<Lane>, stop: CancellationToken) -> Self {
        let mut channel = Channel::clone(&lane.channel);
        channel.settings.limits.per_recipient = None;
        channel.settings.limits.budget = channel.limits.budget.map(usable_budget);
        Self {
            lane,
            channel,
            stop,
        }
    }

    /// Acts on a resend that is due. After an error, its `due_at` brings it back.
    pub async fn resend(&self, id: Uuid) {
        let Some(Ok(_slot)) = self
            .stop
            .run_until_cancelled(self.lane.slots.acquire())
            .await
        else {
            return;
        };
        let (ledger, channel) = (&self.lane.ledger, &self.channel);
        let (leased_at, mut lease) = (Instant::now(), None);
        let take = &mut |requests: &mut Requests| {
            lease = requests.lease_resend(channel.resends.max_total(), channel.lease)
        };
        if let Err(error) = ledger.edit_requests(&[id], take).await {
            report_error(&self.lane, id, &error);
            return;
        }
        let Some(mut lease) = lease else { return };
        let mut late = None;
        let (Ok(outcome) | Err(outcome)) = self.attempt(id, &lease, leased_at, &mut late).await;
        record_outcome(&self.lane, id, &lease, &outcome, leased_at).await;
        if let Some(late) = late {
            // Recording the timeout has advanced the fence.
            lease.attempt += 1;
            let lane = self.lane.clone();
            tokio::spawn(async move {
                if let Some(outcome) = late.await {
                    record_outcome(&lane, id, &lease, &outcome, Instant::now()).await;
                }
            });
        }
    }

    /// The outcome of the request, or why none was made.
    async fn attempt(
        &self,
        id: Uuid,
        lease: &ResendLease,
        leased_at: Instant,
        late: &mut LateOutcome,
    ) -> Result<Outcome, Outcome> {
        let (lane, channel) = (&self.lane, &self.channel);
        let mut row = lane
            .ledger
            .sent_notification(&channel.name, id)
            .await
            .map_err(unchecked)?;
        let rendered = match self.render(&mut row, lease, leased_at).await {
            Err(
                last @ Outcome::NotSent {
                    cause: NotSent::ProviderLeft,
                    ..
                },
            ) => return Err(last),
            other => other,
        };
        let index = rendered.as_ref().ok().map(|(index, _)| *index);
        let mut gate = Gate {
            ledger: &lane.ledger,
            breakers: &lane.breakers,
            metrics: &lane.metrics,
            stop: &self.stop,
            channel,
            provider: index.map(|index| &channel.providers[index]),
            notification: &row.notification,
            path: Path::Resend,
            is_bound_resend: false,
            attempt: lease.attempt,
            sends: 0,
            lease_ends: leased_at + channel.lease,
            expires: row.expires,
            snapshot: Snapshot::of_claim(leased_at),
            region_fault: OnceLock::new(),
        };
        gate.read_facts().await.map_err(unchecked)?;
        if index.is_none() {
            gate.inspect().await.map_err(unchecked)?;
        }
        // These come first: a resend that could not start anyway does not wait for a spare.
        gate.check()?;
        self.check_budget(&row.notification).await?;
        let (index, request) = rendered?;
        let outcome = self.send(&mut gate, index, request, lease, late).await;
        gate.refund_unused_budget().await;
        outcome
    }

    /// Chooses the spare, and builds its request.
    async fn render(
        &self,
        row: &mut SentNotification,
        lease: &ResendLease,
        leased_at: Instant,
    ) -> Result<(usize, Request), Outcome> {
        let (lane, channel, notification) = (&self.lane, &self.channel, &mut row.notification);
        if let Some(error) = &row.undecodable {
            return Err(Outcome::not_sent(NotSent::Undecodable, error.to_string()));
        }
        let mut candidates = lane.candidates(Some(notification));
        let is = |name: &Option<String>, index: usize| {
            name.as_deref() == Some(&*channel.providers[index].name)
        };
        for (index, provider) in channel.providers.iter().enumerate() {
            let candidate = &mut candidates[index];
            candidate.has_refused = lease.excluded.iter().any(|name| **name == *provider.name);
            // There is only one delivery resend, which an early probe would probably waste.
            let (without_early_probe, _) = lane.breakers.availability(provider);
            if is(&lease.awaited, index) || without_early_probe == Availability::Unavailable {
                candidate.availability = Availability::Unavailable;
            }
        }
        let hold = |index: usize| {
            self.hold(&channel.providers[index])
                .filter(|_| !is(&lease.awaited, index))
        };
        let mut usable = spares(&candidates, hold)?;
        // One spare that fails must not use up the wait while another is healthy.
        usable.sort_by_key(|index| is(&lease.tried, *index));
        let attachments = &mut notification.content.attachments;
        let size = total_size(attachments);
        let memory = lane
            .attachments
            .load(&lane.ledger, attachments, leased_at + LEASE_MARGIN)
            .await?;
        loop {
            for index in usable {
                let message = channel.message(notification, generation_of(lease.send_key));
                if let Ok(request) =
                    run_blocking(size, || channel.providers[index].request(&message))
                {
                    return Ok((
                        index,
                        memory.transfer(&mut notification.content.attachments, request),
                    ));
                }
                candidates[index].serves = false;
            }
            usable = spares(&candidates, hold)?;
        }
    }

    /// Why a provider is unavailable, unless it fails.
    fn hold(&self, provider: &Provider) -> Option<NotSent> {
        let breakers = &self.lane.breakers;
        if breakers.is_paused(provider) {
            return Some(NotSent::Paused);
        }
        let is_unavailable = breakers.availability(provider).0 == Availability::Unavailable;
        (is_unavailable && !breakers.needs_recovery(provider)).then_some(NotSent::Throttled)
    }

    /// The gate decides this too, but the charge that it rejects could make the whole budget look exhausted.
    async fn check_budget(&self, notification: &Notification) -> Result<(), Outcome> {
        let Some(budget) = self.channel.limits.budget else {
            return Ok(());
        };
        let budgets = [(&self.channel.name, budget)];
        let usages = self
            .lane
            .ledger
            .budget_usages(&budgets)
            .await
            .map_err(unchecked)?;
        let units = i64::from(budget_units(self.channel.kind, notification));
        if usages
            .iter()
            .any(|usage| usage.used + units > budget.limit.into())
        {
            return Err(Outcome::not_sent(
                NotSent::OverBudget,
                "resends leave its last fifth unused".to_owned(),
            ));
        }
        Ok(())
    }

    async fn send(
        &self,
        gate: &mut Gate<'_>,
        index: usize,
        request: Request,
        lease: &ResendLease,
        late: &mut LateOutcome,
    ) -> Result<Outcome, Outcome> {
        let (lane, name, notification) = (&self.lane, &self.channel.name, gate.notification);
        let (provider, limiter) = (&self.channel.providers[index], &lane.limiters[index]);
        let upload = limiter.upload(request.body.len(), self.channel.priority, None);
        let admission = gate
            .admit(
                provider,
                limiter,
                lane.own_limiter.as_ref(),
                Reservations::default(),
                upload,
                gate.lease_ends,
            )
            .await?;
        let expects_receipt = provider.adapter.capability().receipts != ReceiptSupport::None;
        // After all waits, so that a late receipt can still stop it, and a crash rarely wastes it.
        if !lane
            .ledger
            .claim_resend(notification.id, lease, &provider.name, expects_receipt)
            .await
            .map_err(unchecked)?
        {
            return Err(Outcome::not_sent(
                NotSent::LeaseTooShort,
                "its lease was lost".to_owned(),
            ));
        }
        if !lease.is_counted {
            lane.metrics
                .spare_resends
                .get_or_create(&result(name, "undelivered"))
                .inc();
            lane.metrics
                .possible_duplicates
                .get_or_create(&channel(name))
                .inc();
        }
        gate.pass().await?;
        let tried = gate.send(admission, &lane.client, provider, request).await;
        if let Some(request) = tried.overdue {
            *late = Some(late_response::receive(lane, gate, index, *request).boxed());
        }
        lane.metrics
            .outcomes
            .get_or_create(&result(name, label(&tried.outcome)))
            .inc();
        if let Some(unclassified) = &tried.unclassified {
            report_unclassified(&lane.metrics, provider, unclassified, notification);
        }
        if matches!(tried.outcome, Outcome::Accepted { .. }) && self.channel.kind == Kind::Sms {
            lane.metrics
                .count_segments(name, budget_units(Kind::Sms, notification));
        }
        let gate = &*gate;
        let suppress = || gate.suppress_refused(provider, &tried.outcome).boxed();
        let should_retry = |error: &LedgerError| {
            tracing::warn!(%error, "cannot suppress the recipient of a refused resend yet");
            Instant::now() < gate.lease_ends
        };
        retry(&CancellationToken::new(), suppress, should_retry).await;
        Ok(tried.outcome)
    }
}

/// Ends the lease with this outcome. Retries for two leases from `since`.
async fn record_outcome(
    lane: &Lane,
    id: Uuid,
    lease: &ResendLease,
    outcome: &Outcome,
    since: Instant,
) {
    let finish = || {
        async move {
            lane.ledger
                .edit_requests(&[id], &mut |it| it.finish_resend(lease, outcome))
                .await
        }
        .boxed()
    };
    let should_retry = |error: &LedgerError| {
        report_error(lane, id, error);
        since.elapsed() < 2 * lane.channel.lease
    };
    // The outcome is still written during a shutdown.
    retry(&CancellationToken::new(), finish, should_retry).await;
}

fn report_error(lane: &Lane, id: Uuid, error: &LedgerError) {
    lane.metrics.ledger_errors.inc();
    tracing::warn!(%id, channel = %lane.channel.name, %error, "cannot record the resend of an undelivered message");
}

fn unchecked(error: LedgerError) -> Outcome {
    Outcome::not_sent(NotSent::LedgerError, error.to_string())
}
