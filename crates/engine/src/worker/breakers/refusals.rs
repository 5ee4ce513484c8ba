//! Collects the evidence for [`nuncio_domain::send::attribution`], and applies its result to breaker and message.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use futures_util::FutureExt as _;
use uuid::Uuid;

use super::{BreakerPermit, Breakers};
use crate::worker::gate::Gate;
use nuncio_domain::gate::Path;
use nuncio_domain::health::incident::cause::Cause;
use nuncio_domain::send::attribution::{Attribution, Hint, attribute, signature};
use nuncio_domain::send::avoidance::is_failure;
use nuncio_domain::send::outcome::{NotSent, Outcome, describe};
use nuncio_ledger::LedgerError;
use nuncio_ledger::availability::failure_runs::RUN_MESSAGES;
use nuncio_provider::Provider;
use nuncio_runtime::lock::Mutex;
use nuncio_runtime::reconnect::retry;

/// Acceptances and failures that the ledger does not know of yet. They are flushed once a second and before each attribution, so an
/// accepted message costs no statement of its own.
#[derive(Default)]
pub(super) struct AcceptanceBuffer {
    pending: Mutex<HashMap<Arc<str>, PendingAcceptances>>,
    failures: Mutex<HashMap<Arc<str>, PendingFailures>>,
    /// Held during a flush, so that an attribution also waits for one that another task began.
    flushing: tokio::sync::Mutex<()>,
}

struct PendingAcceptances {
    /// When the latest request began. Not when it ended: refusals overtake acceptances.
    requested: Instant,
    retried: Vec<Uuid>,
}

struct PendingFailures {
    /// When the latest request began, and why it failed.
    requested: Instant,
    cause: Cause,
    ids: Vec<Uuid>,
}

impl AcceptanceBuffer {
    fn push_failure(&self, provider: &Provider, id: Uuid, requested: Instant, outcome: &Outcome) {
        let Some(cause) = Cause::of_outcome(outcome) else {
            return;
        };
        let mut all = self.failures.lock();
        let mut ids = all
            .remove(&provider.name)
            .map(|it| it.ids)
            .unwrap_or_default();
        ids.extend((ids.len() < RUN_MESSAGES && !ids.contains(&id)).then_some(id));
        all.insert(
            provider.name.clone(),
            PendingFailures {
                requested,
                cause,
                ids,
            },
        );
    }

    fn push(&self, provider: &Provider, retried: Option<Uuid>, requested: Instant) {
        let mut all = self.pending.lock();
        let pending = all
            .entry(provider.name.clone())
            .or_insert(PendingAcceptances {
                requested,
                retried: Vec::new(),
            });
        pending.requested = pending.requested.max(requested);
        pending.retried.extend(retried);
    }
}

impl Breakers {
    /// Attributes a refusal, and records the outcome of a permitted request. Returns the outcome to decide with.
    pub(crate) async fn record_request(
        &self,
        gate: &Gate<'_>,
        provider: &Provider,
        permit: BreakerPermit,
        mut outcome: Outcome,
    ) -> Outcome {
        let (channel, notification) = (gate.channel, gate.notification);
        if provider.is_account_limit(&outcome)
            && Box::pin(self.record_account_limit(gate, provider)).await
        {
            outcome = Outcome::not_sent(NotSent::AccountLimit, describe(&outcome).0.to_owned());
        }
        // A replay may get a stored acceptance, which says nothing about the account as it is now.
        if matches!(outcome, Outcome::Accepted { already: false, .. }) && gate.path != Path::Replay
        {
            let retried = (gate.attempt > 1).then_some(notification.id);
            self.acceptances.push(provider, retried, permit.issued);
        }
        let Some(hint) = Hint::of(&outcome) else {
            self.acceptances
                .push_failure(provider, notification.id, permit.issued, &outcome);
            let has_tripped = self
                .record(provider, permit, &outcome, &channel.schedule)
                .await;
            // One message that keeps failing must not keep a provider avoided, so only its first replay counts.
            if gate.path != Path::Replay
                || has_tripped
                || (gate.attempt == 2 && is_failure(&outcome))
            {
                self.avoidance.count(provider, &outcome, has_tripped);
            }
            if matches!(
                (gate.path, &outcome),
                (Path::Resend | Path::Replay, Outcome::Refused { .. })
            ) {
                Box::pin(self.pin_resends(gate)).await;
            }
            return outcome;
        };
        let text = describe(&outcome).0;
        let attributed =
            Box::pin(self.attribute(provider, notification.id, permit, hint, text)).await;
        let (attribution, refused_by) = attributed.unwrap_or_else(|error| {
            self.metrics.ledger_errors.inc();
            tracing::warn!(provider = %provider.name, %error, "cannot record a refusal; the message will be retried");
            match hint {
                Hint::Account => (Attribution::Account, Vec::new()),
                Hint::Sender | Hint::Ambiguous | Hint::Route => (Attribution::Undecided, Vec::new()),
            }
        });
        let cause = match attribution {
            Attribution::Account => NotSent::Account,
            Attribution::Run => NotSent::RefusalRun,
            Attribution::Undecided | Attribution::Message | Attribution::Isolated => {
                NotSent::Unattributed
            }
        };
        let for_breaker = Outcome::not_sent(cause, text.to_owned());
        self.acceptances
            .push_failure(provider, notification.id, permit.issued, &for_breaker);
        self.record(provider, permit, &for_breaker, &channel.schedule)
            .await;
        let has_refused = |name: &str| refused_by.iter().any(|refuser| refuser == name);
        let has_alternative = channel
            .providers
            .iter()
            .any(|other| other.serves(notification) && !has_refused(&other.name));
        let is_bound = gate.is_bound_resend
            || gate.path == Path::Replay
            || (gate.path == Path::Resend && !has_alternative);
        attribution.apply(outcome, is_bound, has_alternative)
    }

    /// Written before the outcome, so that the next resend cannot bypass the refusal at a spare.
    async fn pin_resends(&self, gate: &Gate<'_>) {
        let report = |error: &LedgerError| {
            self.metrics.ledger_errors.inc();
            tracing::warn!(%error, "cannot record the refusal of a resend yet");
            Instant::now() < gate.lease_ends
        };
        retry(
            gate.stop,
            || self.ledger.pin_resends(gate.notification.id).boxed(),
            report,
        )
        .await;
    }

    async fn attribute(
        &self,
        provider: &Provider,
        id: Uuid,
        permit: BreakerPermit,
        hint: Hint,
        text: &str,
    ) -> Result<(Attribution, Vec<String>), LedgerError> {
        self.flush_acceptances().await?;
        let (name, signature) = (&provider.name, signature(text));
        let (history, refused_by) = self
            .ledger
            .record_refusal(id, name, &signature, hint)
            .await?;
        let attribution = attribute(
            hint,
            &history,
            permit.probe_ends.is_some() || permit.is_early,
        );
        if attribution == Attribution::Run {
            self.ledger
                .record_run(name, &signature, history.run_age.is_none())
                .await?;
        }
        Ok((attribution, refused_by))
    }

    /// What cannot be written is dropped: the next acceptance or failure replaces it.
    pub(super) async fn flush_acceptances(&self) -> Result<(), LedgerError> {
        let _flushing = self.acceptances.flushing.lock().await;
        let all = std::mem::take(&mut *self.acceptances.pending.lock());
        for (provider, pending) in all {
            self.ledger
                .record_acceptances(&provider, pending.requested, &pending.retried)
                .await?;
        }
        let all = std::mem::take(&mut *self.acceptances.failures.lock());
        for (
            provider,
            PendingFailures {
                requested,
                cause,
                ids,
            },
        ) in all
        {
            self.ledger
                .record_failures(&provider, &cause, &ids, requested.elapsed())
                .await?;
        }
        Ok(())
    }
}
