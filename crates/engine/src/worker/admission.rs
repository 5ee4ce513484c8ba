//! The one path to a provider, for claims and replays: gate, limiter, circuit breaker, request and attribution.
//!
//! Call [`Gate::admit`], then [`Gate::send`] if it succeeded, and always [`Gate::refund_unused_budget`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;

use super::breakers::{BreakerPermit, provider_unavailable};
use super::gate::Gate;
use super::limiter::{ChannelLimiter, ChannelPermit, Limiter, Permit, Reservations, Upload};
use super::request::{AttemptResult, attempt, suppression_reason};
use nuncio_domain::gate::quota::budget_units;
use nuncio_domain::send::breaker::Availability;
use nuncio_domain::send::outcome::{NotSent, Outcome};
use nuncio_ledger::LedgerError;
use nuncio_ledger::claim::gate::BudgetState;
use nuncio_ledger::suppression::{SuppressionCause, SuppressionList};
use nuncio_provider::client::Client;
use nuncio_provider::{Provider, Request};
use nuncio_telemetry::traces::MessageSpan;

/// How often a message that waits for the limiter checks whether it may still be sent.
const RECHECK_EVERY: Duration = Duration::from_millis(100);

/// The permits for one request.
pub struct Admission {
    capacity: Permit,
    channel: Option<Box<ChannelPermit>>,
    upload: Option<Upload>,
    breaker: BreakerPermit,
}

impl Gate<'_> {
    /// Obtains the permits of the limiters, for which it waits until `deadline`, and of the circuit breaker. Either may
    /// take time, so the gate follows each. After any further wait, call [`Gate::pass`] again.
    #[nuncio_runtime::boxed]
    pub async fn admit(
        &mut self,
        provider: &Provider,
        limiter: &Arc<Limiter>,
        own_limiter: Option<&Arc<ChannelLimiter>>,
        reservations: Reservations,
        upload: Option<Upload>,
        deadline: Instant,
    ) -> Result<Admission, Outcome> {
        // A blocked message must use up neither the rate nor the only probe.
        self.pass().await?;
        let is_admitted = upload.as_ref().is_none_or(Upload::is_admitted)
            && own_limiter.is_none_or(|it| !it.is_limiting());
        let (capacity, channel) = match is_admitted.then(|| limiter.unlimited()).flatten() {
            Some(capacity) => (capacity, own_limiter.map(|it| it.unlimited(provider))),
            // Boxed, so that only tasks that wait need the memory for it.
            None => {
                let upload = upload.as_ref();
                Box::pin(self.wait_for(
                    provider,
                    limiter,
                    own_limiter,
                    reservations,
                    upload,
                    deadline,
                ))
                .await?
            }
        };
        let breaker = self.breakers.permit(self, provider).await;
        let breaker = breaker.ok_or_else(|| provider_unavailable(Duration::ZERO))?;
        self.count_replacement().await?;
        self.pass().await?;
        Ok(Admission {
            capacity,
            channel,
            upload,
            breaker,
        })
    }

    /// Makes the request, and reports its outcome to the limiter and the circuit breaker. Returns it redacted and
    /// attributed.
    ///
    /// Not an `async fn`, whose future would hold the request twice.
    pub fn send(
        &mut self,
        mut admission: Admission,
        client: &Client,
        provider: &Provider,
        request: Request,
    ) -> impl Future<Output = AttemptResult> {
        if let Some(upload) = &mut admission.upload {
            upload.start(request.body.len());
        }
        let span = MessageSpan::request(self.notification, provider, &request, self.path);
        attempt(client, provider, request, self.metrics).then(move |mut tried| async move {
            span.end_request(provider, &tried.outcome, tried.status);
            if let Some(upload) = admission.upload {
                upload.finish(&mut tried.outcome);
            }
            let is_sender_throttled = admission
                .channel
                .is_some_and(|it| it.finish(provider, self.notification, &tried.outcome));
            if is_sender_throttled {
                drop(admission.capacity);
                let (breakers, permit) = (self.breakers, admission.breaker);
                Box::pin(breakers.record_sender_throttling(self, provider, permit)).await;
                return tried.redacted(self.notification);
            }
            admission.capacity.finish_send(provider, &mut tried.outcome);
            if let (
                BudgetState::Charged(_),
                Outcome::Accepted { already: false, .. } | Outcome::Unknown { .. },
            ) = (self.snapshot.budget, &tried.outcome)
            {
                self.snapshot.budget = BudgetState::Spent;
            }
            let AttemptResult {
                outcome,
                status,
                unclassified,
                overdue,
            } = tried.redacted(self.notification);
            let breakers = self.breakers;
            if overdue.is_some() && breakers.tolerates_timeout(self.channel, provider, &outcome) {
                return AttemptResult {
                    outcome,
                    status,
                    unclassified,
                    overdue,
                };
            }
            let recorded = breakers.record_request(self, provider, admission.breaker, outcome);
            AttemptResult {
                outcome: recorded.await,
                status,
                unclassified,
                overdue,
            }
        })
    }

    /// Suppresses a recipient who has opted out or does not exist, according to the outcome. The settler does that for
    /// a row's own claims.
    #[nuncio_runtime::boxed]
    pub async fn suppress_refused(
        &self,
        provider: &Provider,
        outcome: &Outcome,
    ) -> Result<(), LedgerError> {
        let Some(reason) = suppression_reason(provider, outcome) else {
            return Ok(());
        };
        let cause = SuppressionCause {
            reason,
            told_by: &provider.name,
            detail: "refused a message",
        };
        let address = std::slice::from_ref(&self.notification.to);
        let list = SuppressionList {
            kind: self.channel.kind,
            category: self.ledger.consent().scope(&self.channel.name, reason),
        };
        self.ledger.suppress(list, address, cause).await?;
        Ok(())
    }

    /// Refunds the charge of this gate, unless its request has sent a message or may have.
    #[nuncio_runtime::boxed]
    pub async fn refund_unused_budget(&self) {
        let (channel, budget) = (&self.channel.name, self.channel.limits.budget);
        if let (Some(budget), BudgetState::Charged(charge)) = (budget, self.snapshot.budget) {
            let refund = self
                .ledger
                .refund_budget(channel, budget, self.request_id(), charge);
            if let Err(error) = Box::pin(refund).await {
                tracing::warn!(%channel, %error, "cannot refund an unsent message to the budget");
            }
        }
    }

    /// Waits until the uplink and the rate limits allow the request, or until there is a reason not to make it.
    async fn wait_for(
        &mut self,
        provider: &Provider,
        limiter: &Arc<Limiter>,
        own_limiter: Option<&Arc<ChannelLimiter>>,
        reservations: Reservations,
        upload: Option<&Upload>,
        deadline: Instant,
    ) -> Result<(Permit, Option<Box<ChannelPermit>>), Outcome> {
        let (channel, notification) = (self.channel, self.notification);
        let mut permit = std::pin::pin!(async move {
            // First, because a turn under the rate cannot be kept for later.
            if let Some(upload) = upload {
                upload.admitted().await;
            }
            let mut own_permit = None;
            if let Some(own) = own_limiter {
                let units = budget_units(channel.kind, notification);
                let reservation = reservations.channel.map(|it| *it);
                own_permit = Some(own.redeem(reservation, provider, units).await);
            }
            (
                limiter
                    .redeem(reservations.provider, channel.priority)
                    .await,
                own_permit,
            )
        });
        while self.breakers.availability(provider).0 != Availability::Unavailable
            || self
                .breakers
                .is_early_probe_due(self.channel, provider, Some(self.notification))
        {
            if let Ok(permit) = tokio::time::timeout(RECHECK_EVERY, &mut permit).await {
                self.pass().await?;
                return Ok(permit);
            }
            self.check()?;
            // A claim that stayed here during a lockout would be out of reach of the workers that have connections.
            let is_locked_out = limiter.is_locked_out();
            if is_locked_out || self.stop.is_cancelled() || Instant::now() >= deadline {
                return Err(Outcome::NotSent {
                    cause: NotSent::NoCapacity,
                    retry_after: is_locked_out.then_some(Duration::ZERO),
                    text: match upload.is_none_or(Upload::is_admitted) {
                        true if own_limiter.is_some_and(|it| it.is_limiting()) => {
                            "the channel's rate or the provider's had no capacity for it".to_owned()
                        }
                        true => "the provider's rate limit had no capacity for it".to_owned(),
                        false => "other uploads left no capacity on the uplink".to_owned(),
                    },
                });
            }
        }
        Err(provider_unavailable(Duration::ZERO))
    }
}
