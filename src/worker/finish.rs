//! Turns the outcome of a claim into metrics and a transition for the settler.

use std::time::Instant;

use tokio::sync::OwnedSemaphorePermit;

use super::lane::Lane;
use super::request::{AttemptResult, report_unclassified, suppression_reason};
use super::settler::{RefusedRecipient, Settled};
use crate::domain::change::Change;
use crate::domain::evidence::capability::ReceiptSupport;
use crate::domain::message::notification::{Kind, Notification};
use crate::domain::message::segments::segments;
use crate::domain::phase::IllegalTransition;
use crate::domain::policy::Policy;
use crate::domain::send::avoidance::TRIAL_PENALTY;
use crate::domain::send::breaker::Availability;
use crate::domain::send::outcome::{NotSent, Outcome, describe, label};
use crate::domain::send::route;
use crate::domain::send::settle::{Attempt, settle};
use crate::ledger::claim::batch::OwnClaim;
use crate::ledger::transition::Move;
use crate::ledger::transition::unclassified::NewUnclassified;
use crate::telemetry::metrics::result;

/// Decides the transition for a claim and hands it to the settler. Every outcome of a worker passes through here.
/// `expires` matters only if a request was made.
pub(super) async fn finish(
    lane: &Lane,
    notification: &Notification,
    claim: OwnClaim,
    index: usize,
    expires: Option<Instant>,
    tried: AttemptResult,
    slot: OwnedSemaphorePermit,
) {
    let AttemptResult {
        mut outcome,
        unclassified,
    } = tried;
    let channel = &lane.channel;
    let provider = &channel.providers[index];
    if let Some(unclassified) = &unclassified {
        report_unclassified(&lane.metrics, provider, unclassified, notification);
    }
    if let Outcome::NotSent { cause, .. } = &mut outcome
        && *cause == NotSent::Unavailable
        && must_back_off(lane, notification, &claim, index)
    {
        *cause = NotSent::NoRoute;
    }
    lane.metrics
        .outcomes
        .get_or_create(&result(&channel.name, label(&outcome)))
        .inc();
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
    let mut decided = decide(lane, notification, &claim, index, &outcome);
    // The resolver must see new doubt by its deadline.
    if decided.requested && !claim.in_doubt && channel.policy == Policy::AtLeastOnce {
        let lifetime = expires.map(|end| end.saturating_duration_since(Instant::now()));
        decided.wait = decided
            .wait
            .min(channel.resends.deadline(lifetime).or(decided.wait));
    }
    let id = claim.id;
    match as_move(lane, notification, claim, index, outcome, decided) {
        Ok(change) => {
            let settled = Settled {
                channel: channel.name.clone(),
                provider: provider.name.clone(),
                unclassified,
                suppression,
                change,
                slot,
                stream: lane.stream_guard(notification),
            };
            lane.settler.settle(settled).await;
        }
        Err(error) => {
            tracing::error!(%error, %id, "illegal phase transition; this is a bug in nuncio")
        }
    }
}

/// Whether the channel keeps claiming for providers that this notification cannot use.
fn must_back_off(lane: &Lane, notification: &Notification, claim: &OwnClaim, index: usize) -> bool {
    if claim.in_doubt {
        let spare = failover(lane, notification, claim, index, NotSent::Unavailable).another;
        return spare.is_none() && lane.has_responding_provider();
    }
    let mut providers = lane.channel.providers.iter();
    route::next(&lane.availabilities_for(notification), None, false).is_none()
        && !providers.all(|one| one.serves(notification))
}

/// The transition after an attempt at the provider with this index.
fn decide(
    lane: &Lane,
    notification: &Notification,
    claim: &OwnClaim,
    index: usize,
    outcome: &Outcome,
) -> Change {
    let Failover {
        another,
        first,
        is_last_resort,
    } = if let Outcome::NotSent { cause, .. } = outcome {
        failover(lane, notification, claim, index, *cause)
    } else {
        Failover::default()
    };
    // Providers are counted from the first that serves it, so that a new round of failover begins there.
    let attempt = Attempt {
        number: claim.attempt,
        sends: claim.sends,
        max_sends: lane.channel.max_sends,
        in_doubt: claim.in_doubt,
        provider: index - first,
        another: another.map(|another| another - first),
    };
    let mut decided = settle(attempt, outcome, &lane.channel.schedule, fastrand::f64());
    decided.next_provider = decided.next_provider.map(|next| next + first);
    decided.checked |= is_last_resort && decided.next_provider.is_some();
    decided
}

/// Where a notification can go after an attempt that sent nothing.
#[derive(Default)]
struct Failover {
    /// The next provider of this round.
    another: Option<usize>,
    /// Where the next round begins.
    first: usize,
    /// The next provider is avoided, and the next claim must use it nevertheless.
    is_last_resort: bool,
}

fn failover(
    lane: &Lane,
    notification: &Notification,
    claim: &OwnClaim,
    index: usize,
    cause: NotSent,
) -> Failover {
    if claim.in_doubt {
        let spare = claim.fallback.filter(|spare| {
            let is_last_resort = cause == NotSent::Unattributed
                && lane.availabilities()[*spare] == Availability::Available;
            is_last_resort || lane.is_healthy(*spare, notification)
        });
        return Failover {
            another: spare.filter(|_| claim.resend.fails_over(cause)),
            ..Failover::default()
        };
    }
    let mut providers = lane.availabilities_for(notification);
    let mut first = lane.channel.first_provider_for(notification);
    // An avoided provider is the last resort after a refusal, but not while a spare is only slow.
    // One that passes its tests is also better than a provider that certainly fails.
    let has_failed = matches!(cause, NotSent::Unreachable | NotSent::NotProcessed);
    let penalty = |index: usize| {
        lane.breakers
            .penalty(&lane.channel.providers[index], Some(notification))
    };
    let tolerated = if has_failed { TRIAL_PENALTY } else { 0 };
    let preferred = route::prefer(&providers, |index| penalty(index).saturating_sub(tolerated));
    if preferred != providers
        && !matches!(
            cause,
            NotSent::Unattributed | NotSent::Unavailable | NotSent::Unrenderable
        )
    {
        first = route::next(&preferred, None, false).unwrap_or(first);
        providers = preferred;
    }
    let (another, first) = (route::after(&providers, index), first.min(index));
    Failover {
        another,
        first,
        is_last_resort: has_failed && penalty(another.unwrap_or(first)) == TRIAL_PENALTY,
    }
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
    Ok(
        match decided.next_provider.map(|index| &providers[index].name) {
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
        },
    )
}
