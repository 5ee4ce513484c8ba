//! Turns the outcome of a claim into metrics and a transition for the settler.

use std::time::Instant;

use tokio::sync::OwnedSemaphorePermit;

use super::lane::Lane;
use super::request::{AttemptResult, report_unclassified, suppression_reason};
use super::settler::{RefusedRecipient, Settled};
use nuncio_domain::change::Change;
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_domain::history::HistoryCode;
use nuncio_domain::message::notification::{Kind, Notification};
use nuncio_domain::message::segments::segments;
use nuncio_domain::phase::{IllegalTransition, Phase};
use nuncio_domain::policy::Policy;
use nuncio_domain::send::breaker::EARLY_PROBE_INTERVAL;
use nuncio_domain::send::choice::Candidates;
use nuncio_domain::send::outcome::{Doubt, NotSent, Outcome, describe, label};
use nuncio_domain::send::settle::{Attempt, MAX_KEY_ROTATIONS};
use nuncio_ledger::claim::batch::OwnClaim;
use nuncio_ledger::transition::Move;
use nuncio_ledger::transition::unclassified::NewUnclassified;
use nuncio_provider::facts::VendorFacts;
use nuncio_telemetry::metrics::result;

/// [Concludes](conclude) a claim, and hands it to the settler.
pub(super) async fn finish(
    lane: &Lane,
    notification: &Notification,
    claim: OwnClaim,
    index: usize,
    expires: Option<Instant>,
    tried: AttemptResult,
    slot: OwnedSemaphorePermit,
) {
    if let Some(settled) = conclude(lane, notification, claim, index, expires, tried, slot) {
        lane.settler.settle(settled).await;
    }
}

/// Decides the transition for a claim. Every outcome of a worker passes through here. `expires` matters only if a request
/// was made.
pub(super) fn conclude(
    lane: &Lane,
    notification: &Notification,
    claim: OwnClaim,
    index: usize,
    expires: Option<Instant>,
    tried: AttemptResult,
    slot: OwnedSemaphorePermit,
) -> Option<Settled> {
    let AttemptResult {
        mut outcome,
        unclassified,
        ..
    } = tried;
    let channel = &lane.channel;
    let provider = &channel.providers[index];
    if let Some(unclassified) = &unclassified {
        report_unclassified(&lane.metrics, provider, unclassified, notification);
    }
    let mut decided = decide(lane, notification, &claim, index, &mut outcome);
    lane.metrics
        .outcomes
        .get_or_create(&result(&channel.name, label(&outcome)))
        .inc();
    if index > 0
        && claim.in_doubt
        && claim.resend.is_counted
        && matches!(outcome, Outcome::Accepted { .. })
    {
        lane.metrics
            .spare_resends
            .get_or_create(&result(&channel.name, "in_doubt"))
            .inc();
    }
    tracing::debug!(
        id = %claim.id, channel = %channel.name, provider = %provider.name, attempt = claim.attempt,
        outcome = label(&outcome), "attempt finished"
    );
    let unclassified = unclassified.map(|unclassified| {
        Box::new(NewUnclassified {
            notification: claim.id,
            provider: provider.name.clone(),
            sends: claim.sends,
            repeated: false,
            older_doubt: claim.in_doubt,
            response: Some(*unclassified),
        })
    });
    let suppression = suppression_reason(provider, &outcome).map(|reason| RefusedRecipient {
        kind: channel.kind,
        reason,
        address: notification.to.clone(),
    });
    // The resolver must see doubt by its deadline.
    if decided.to == Phase::Sending && channel.policy == Policy::AtLeastOnce {
        let lifetime = expires
            .filter(|_| !claim.in_doubt)
            .map(|end| end.saturating_duration_since(Instant::now()));
        let is_plain_error = matches!(
            outcome,
            Outcome::Unknown {
                cause: Doubt::ServerError,
                check_after: None,
                ..
            }
        );
        let first_check = channel.resends.first_check(is_plain_error, lifetime);
        decided.wait = decided.wait.into_iter().chain(first_check).min();
    }
    let id = claim.id;
    let change = as_move(lane, notification, claim, index, outcome, decided).inspect_err(
        |error| tracing::error!(%error, %id, "illegal phase transition; this is a bug in nuncio"),
    );
    Some(Settled {
        channel: channel.name.clone(),
        provider: provider.name.clone(),
        unclassified,
        suppression,
        change: change.ok()?,
        slot,
        stream: lane.stream_guard(notification),
        written: None,
    })
}

/// The transition after an attempt at the provider with this index. Corrects the cause of a row that has no route.
fn decide(
    lane: &Lane,
    notification: &Notification,
    claim: &OwnClaim,
    index: usize,
    outcome: &mut Outcome,
) -> Change {
    let attempt = Attempt {
        number: claim.attempt,
        sends: claim.sends,
        max_sends: lane.channel.max_sends,
        in_doubt: claim.in_doubt,
        provider: index,
        another: claim.fallback,
    };
    let mut providers = Vec::new();
    if let Outcome::NotSent { cause, .. } = outcome {
        providers = lane.candidates(Some(notification));
        if *cause == NotSent::Unavailable
            && Candidates(&providers).must_back_off(
                attempt,
                claim.resend,
                lane.has_responding_provider(),
            )
        {
            *cause = NotSent::NoRoute;
        }
    }
    let schedule = &lane.channel.schedule;
    let mut decided = Candidates(&providers).after_attempt(
        attempt,
        claim.resend,
        outcome,
        schedule,
        fastrand::f64(),
    );
    let facts = lane.channel.providers[index].facts;
    decided.new_key |= decided.to == Phase::Queued
        && matches!(outcome, Outcome::NotSent { cause, .. } if spends_key(facts, claim, *cause));
    // These causes use no attempt, and make no request or one that the breaker paces. A code must be due soon after they end.
    if lane.channel.latest_only
        && decided.to == Phase::Queued
        && matches!(
            outcome,
            Outcome::NotSent {
                cause: NotSent::Account
                    | NotSent::Unreachable
                    | NotSent::SameTextInFlight
                    | NotSent::RecipientLimitPending,
                retry_after: None,
                ..
            }
        )
    {
        decided.wait = decided.wait.min(Some(EARLY_PROBE_INTERVAL));
    }
    decided
}

/// Whether the retry of a rejected request needs a new send key. An account with optional deduplication may accept a
/// repeat under the old key, and drop it afterwards.
fn spends_key(facts: &VendorFacts, claim: &OwnClaim, cause: NotSent) -> bool {
    let is_remembered =
        facts.stores_responses || facts.dedupe_key.is_some() && cause != NotSent::Throttled;
    is_remembered
        && cause.reached_provider()
        && !claim.in_doubt
        && claim.attempt <= MAX_KEY_ROTATIONS
}

/// Converts the decision to a ledger move, with a history entry unless the attempt succeeded without doubt.
fn as_move(
    lane: &Lane,
    notification: &Notification,
    claim: OwnClaim,
    index: usize,
    outcome: Outcome,
    decided: Change,
) -> Result<Move, IllegalTransition> {
    let providers = &lane.channel.providers;
    let provider = &providers[index];
    let succeeded = matches!(outcome, Outcome::Accepted { .. }) && !claim.in_doubt;
    let history = (!succeeded).then(|| {
        let (text, history) = describe(&outcome);
        (text.to_owned(), history)
    });
    let code = HistoryCode::of_outcome(&outcome);
    let change = match outcome {
        Outcome::Accepted { provider_id, .. } => {
            let text = notification.content.text.as_deref();
            let sms = text.filter(|_| lane.channel.kind == Kind::Sms);
            let mut sent = Move::accepted(claim, provider_id)?
                .with_segments(&lane.channel.name, sms.map(segments));
            if !succeeded {
                // A receipt from an earlier provider may have put that one on the row.
                sent = sent.with(provider.name.clone());
            }
            let capability = provider.adapter.capability();
            // Some receipts name the provider's id only.
            let by_provider_id =
                capability.look_up.is_by_recipient() || capability.receipts != ReceiptSupport::None;
            if by_provider_id {
                sent
            } else {
                sent.with_send_key_reference()
            }
        }
        Outcome::NotSent { cause, .. } => Move::of_claim(claim, decided)?
            .caused_by(Some(&outcome))
            .without_form(matches!(
                cause,
                NotSent::Unrenderable | NotSent::Undecodable
            )),
        Outcome::Refused { .. } | Outcome::Unknown { .. } => {
            Move::of_claim(claim, decided)?.caused_by(Some(&outcome))
        }
    };
    let Some((text, history)) = history else {
        return Ok(change);
    };
    let change = change.text(&text);
    let change = match decided.next_provider.map(|index| &providers[index].name) {
        None => change.note("worker", "outcome", history),
        Some(next) => {
            let history = format!(
                "{}: {history}; next provider: {next}, under a new key",
                provider.name
            );
            change
                .with(next.clone())
                .note("worker", "decision", history)
        }
    };
    Ok(change.with_code(code))
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use nuncio_provider::SERVICES;

    #[test]
    fn a_rejection_spends_a_key_that_the_provider_remembers_unless_the_key_is_in_doubt() {
        for (kind, cause, in_doubt, attempt, expected) in [
            ("infobip", NotSent::Account, false, 1, true),
            ("infobip", NotSent::Account, true, 2, false),
            (
                "infobip",
                NotSent::Account,
                false,
                MAX_KEY_ROTATIONS + 1,
                false,
            ),
            ("infobip", NotSent::Throttled, false, 1, false),
            ("infobip", NotSent::Unreachable, false, 1, false),
            ("bird", NotSent::Throttled, false, 1, true),
            ("twilio", NotSent::Account, false, 1, false),
        ] {
            let (_, service) = SERVICES
                .iter()
                .find(|(name, _)| *name == kind)
                .expect("a service");
            let mut claims = OwnClaim::first_claims(Uuid::nil(), [Uuid::nil()].into_iter());
            let claim = OwnClaim {
                in_doubt,
                attempt,
                ..claims.next().expect("a claim")
            };
            assert_eq!(
                spends_key(&service.facts, &claim, cause),
                expected,
                "{kind}, {cause:?}, attempt {attempt}"
            );
        }
    }
}
