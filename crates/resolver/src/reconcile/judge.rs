//! The judge of a provider's log: what a page of records proves about each notification. Pure.
//!
//! Listings, exports and a relay's log are its sources. The reconciliation, `resend_absent`, gaps and operators' decisions
//! act on its [verdicts](super::verdict). What a verdict changes in the ledger follows the rules for receipts.
//!
//! Suppose that a provider and a spare each confirmed a request with an id. The first provider's request is missing
//! only if its log has no record of the notification at all.

use uuid::Uuid;

use super::assign::{Assigned, Basis, Link, assign};
use super::refusals::closes;
use super::requests::{RequestMatch, confirmed_elsewhere, match_requests};
use super::scope::Scope;
use super::verdict::{LogVerdict, Obstacle, StrayRecords, verdict};
use nuncio_domain::evidence::receipt::{
    Delivery, FailureCause, Receipt, ReceiptEffect, ReceiptScope,
};
use nuncio_domain::evidence::reconciliation::LimitationReason;
use nuncio_domain::message::identity::of_generation;
use nuncio_domain::phase::Phase;
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedPage, StagedRecord};

/// The result of [`judge`].
pub(super) struct JudgedPage<'p> {
    pub(super) rows: Vec<Judgement<'p>>,
    /// Each with the reason why it may belong to a notification after all.
    pub(super) unassigned: Vec<(&'p StagedRecord, Option<LimitationReason>)>,
    /// The records that forbid a resend, and that neither an accepted request nor a known refusal explains.
    pub(super) refusals: Vec<&'p StagedRecord>,
}

/// The comparison of one notification with the log.
#[derive(Clone, Debug)]
pub(super) struct Judgement<'p> {
    pub(super) row: &'p ComparedRow,
    pub(super) links: Vec<Link<'p>>,
    pub(super) rejections: Vec<&'p StagedRecord>,
    pub(super) verdict: LogVerdict<&'p StagedRecord>,
    pub(super) obstacle: Option<Obstacle<'p>>,
    /// How it counts in a report.
    pub(super) presence: Presence,
    /// The message that makes it `sent`.
    pub(super) proof: Option<Link<'p>>,
    /// This provider is on the row, or the proof puts it there. Otherwise it only shares the sender's account.
    pub(super) is_sender: bool,
    /// The logged refusal of a request in doubt.
    pub(super) refusal: Option<&'p StagedRecord>,
    /// That refusal makes it `unconfirmed`.
    pub(super) is_closed: bool,
    /// What a receipt would have added.
    pub(super) receipt: Option<Receipt>,
    /// The messages that add something to the records of its requests.
    pub(super) requests: Vec<RequestMatch<'p>>,
    /// Its messages beyond the first.
    pub(super) extra_copies: usize,
    /// Those of them that the ledger did not count.
    pub(super) uncounted_copies: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    /// It is in the log, and sent or in doubt.
    Present,
    /// It is in the log, and recorded as certainly not sent.
    Contradicted,
    /// It is sent, and should be in the log.
    Missing,
    /// It is sent and not in the log, but may still be in the provider's queue.
    MayBeQueued,
    /// It is in doubt, and stays so.
    InDoubt,
    /// Another provider sent it through the same account.
    OtherProvider,
    /// Neither its presence nor its absence is known.
    NotCompared(LimitationReason),
    /// The log is not expected to have it.
    NotExpected,
}

/// Gives each notification of a page its verdict.
pub(super) fn judge<'p>(scope: &Scope, page: &'p StagedPage) -> JudgedPage<'p> {
    let assignment = assign(scope, page);
    let strays = StrayRecords::of(scope, &assignment);
    let rows = assignment.rows.into_iter();
    JudgedPage {
        rows: rows.map(|it| judge_row(scope, it, &strays)).collect(),
        unassigned: assignment.unassigned,
        refusals: assignment.refusals,
    }
}

fn judge_row<'p>(
    scope: &Scope,
    assigned: Assigned<'p>,
    strays: &StrayRecords<'p>,
) -> Judgement<'p> {
    let obstacle = strays.obstacle(&assigned);
    let verdict = verdict(scope, &assigned, strays, obstacle);
    let Assigned {
        row,
        links,
        is_ambiguous,
        refusal,
        rejections,
        ..
    } = assigned;
    let (is_own, is_sent) = (row.provider == scope.provider, row.phase == Phase::Sent);
    let may_be_refusal = |link: &&Link<'_>| scope.may_be_refusal(link.record.delivery);
    let is_only_similar = |link: &&Link<'_>| link.is_only_similar(scope, row);
    let stays_in_doubt =
        !is_sent && row.is_in_doubt && matches!(verdict, LogVerdict::Unclear { .. });
    let evidence = links
        .iter()
        .filter(|link| link.is_current && !stays_in_doubt);
    let evidence = evidence.filter(|link| is_sent || !may_be_refusal(link));
    let evidence = evidence.filter(|link| !is_only_similar(link));
    let best = evidence.max_by_key(|link| (link.record.delivery, link.basis == Basis::Named));
    let messages = count_messages(&links);
    let is_shared = match &row.provider_id {
        Some(id) if links.iter().any(|it| it.record.provider_id.is_some()) => {
            (links.iter()).any(|it| it.record.provider_id.as_ref() == Some(id))
        }
        Some(_) | None => best.is_some() && messages == 1 && !row.has_used(&scope.provider),
    };
    let effect = ReceiptEffect::on(row.phase, row.is_in_doubt, row.is_held);
    let absent = || {
        let ambiguous = is_ambiguous.then_some(LimitationReason::Ambiguous);
        let excuse = scope.excuse_for_row(row).or(ambiguous);
        excuse.map_or(Presence::Missing, Presence::NotCompared)
    };
    let presence = match (best, effect) {
        _ if !is_own && is_sent && links.is_empty() && row.id_at(&scope.provider).is_some() => {
            absent()
        }
        _ if !is_own && is_sent && is_shared => Presence::OtherProvider,
        _ if !is_own && is_sent => Presence::NotExpected,
        (Some(_), ReceiptEffect::None | ReceiptEffect::Settles) => Presence::Present,
        (Some(_), ReceiptEffect::Corrects | ReceiptEffect::Contradicts) => Presence::Contradicted,
        (None, _) if !is_own => Presence::NotExpected,
        (None, _) if row.is_held => Presence::NotCompared(LimitationReason::SettleTime),
        (None, _) if links.iter().any(|it| it.is_current && is_only_similar(&it)) => {
            Presence::NotCompared(LimitationReason::Ambiguous)
        }
        (None, ReceiptEffect::Settles) => Presence::InDoubt,
        (None, ReceiptEffect::Corrects | ReceiptEffect::Contradicts) => Presence::NotExpected,
        (None, ReceiptEffect::None) => absent(),
    };
    let extra_copies = match presence == Presence::OtherProvider {
        true => 0,
        false => {
            // Each attempt before the last may have been refused.
            let refusals = links.iter().filter(may_be_refusal).count();
            let earlier_attempts = (row.sends as usize).saturating_sub(row.counted_messages());
            let elsewhere = usize::from(!is_own && is_sent);
            (messages + elsewhere).saturating_sub(1 + refusals.min(earlier_attempts))
        }
    };
    let applies = matches!(presence, Presence::Present | Presence::Contradicted) && !row.is_held;
    let precedes_move = |link: &Link<'_>| link.precedes_move(row, &scope.provider);
    // As with receipts, a copy that did not arrive must not stop the one at the spare.
    let is_replaced = |link: &Link<'_>| {
        precedes_move(link)
            && row.possible_duplicates > 0
            && link.record.delivery == Some(Delivery::Undelivered)
            && matches!(row.phase, Phase::Queued | Phase::Sending)
    };
    let settling = best.copied().filter(|it| applies && !is_replaced(it));
    let receipt = best.and_then(|best| {
        let mut receipt = receipt(row, *best, &links, effect)?;
        if precedes_move(best) {
            receipt.reference = best.record.reference.or(Some(row.id));
        }
        let suppresses = precedes_move(best) && receipt.suppression_reason().is_some();
        (settling.is_some() || suppresses).then_some(receipt)
    });
    let proof = settling.filter(|_| effect.proves_sent());
    let mut requests = Vec::new();
    if !row.requests.is_empty() && (is_sent || proof.is_some()) {
        requests = match_requests(scope, row, &links);
    }
    let is_matched = |link: &Link<'_>| {
        requests
            .iter()
            .any(|it| std::ptr::eq(it.link.record, link.record))
    };
    let opt_outs = links.iter().filter(|it| it.record.opted_out_at.is_some());
    let receipt = receipt.filter(|_| !opt_outs.chain(best).all(is_matched));
    // A row in doubt has ignored an earlier provider's `undelivered`.
    requests.retain(|it| proof.is_some() || it.has_news());
    let known = extra_copies + 1 + confirmed_elsewhere(scope, row, &links);
    Judgement {
        row,
        rejections,
        verdict,
        obstacle,
        presence,
        proof,
        is_sender: is_own || proof.is_some_and(|it| precedes_move(&it)),
        refusal,
        is_closed: proof.is_none()
            && matches!(verdict, LogVerdict::Failed { .. })
            && !is_ambiguous
            && refusal.is_some_and(|it| closes(scope, row, it)),
        receipt,
        requests,
        extra_copies,
        uncounted_copies: known
            .saturating_sub(row.counted_messages())
            .min(extra_copies),
        links,
    }
}

impl Judgement<'_> {
    /// Whether the log shows the request of a sent notification. It may have rejected the message since.
    pub(super) fn is_listed(&self) -> bool {
        self.presence == Presence::Present || self.row.sends <= 1 && !self.rejections.is_empty()
    }

    /// The segments that the ledger accounts for and those in the log, for the messages that have both.
    pub(super) fn segments(&self) -> Option<(u64, u64)> {
        let own = self
            .links
            .iter()
            .filter(|it| it.basis != Basis::Interchangeable);
        let logged = own.filter_map(|it| u64::try_from(it.record.segments?).ok());
        let logged: Vec<u64> = logged.filter(|count| *count > 0).collect();
        let (each, sum) = (u64::from(self.row.segments), logged.iter().sum::<u64>());
        if each == 0 || sum == 0 || self.presence == Presence::OtherProvider {
            return None;
        }
        // A log of segments shows a counted copy only as further segments of the same message.
        let unlisted_copies = self.row.counted_messages().saturating_sub(self.links.len());
        let least = each * logged.len() as u64;
        Some((sum.clamp(least, least + each * unlisted_copies as u64), sum))
    }
}

/// A record without an id may be an event of a message that has one.
fn count_messages(links: &[Link<'_>]) -> usize {
    match (links.iter().filter(|it| it.record.provider_id.is_some())).count() {
        0 => links.len(),
        with_ids => with_ids,
    }
}

/// The receipt for the message with the highest status, if it would change anything.
fn receipt(
    row: &ComparedRow,
    best: Link<'_>,
    links: &[Link<'_>],
    effect: ReceiptEffect,
) -> Option<Receipt> {
    let contradicts = effect == ReceiptEffect::Contradicts;
    if best.basis == Basis::Interchangeable || (contradicts && best.basis != Basis::Named) {
        return None;
    }
    let delivery = best.record.delivery.unwrap_or(Delivery::Accepted);
    let is_new_information =
        Some(delivery) > row.delivery && (delivery > Delivery::Accepted || contradicts);
    let opt_outs = links.iter().filter_map(|link| link.record.opted_out_at);
    let opted_out_at = opt_outs.max();
    (is_new_information || opted_out_at.is_some()).then(|| {
        let record = StagedRecord {
            // A second id is reported as a copy instead.
            provider_id: best
                .record
                .provider_id
                .clone()
                .filter(|id| row.provider_id.as_ref().is_none_or(|own| own == id)),
            opted_out_at,
            ..best.record.clone()
        };
        as_receipt(&record, Some(of_generation(row.id, row.generation)))
    })
}

/// The receipt that the provider would have posted for a record.
pub fn as_receipt(record: &StagedRecord, reference: Option<Uuid>) -> Receipt {
    let delivery = record.delivery.unwrap_or(Delivery::Accepted);
    Receipt {
        reference,
        provider_id: record.provider_id.clone(),
        delivery,
        opted_out: record.opted_out_at.is_some(),
        // Never the current time: a recipient who was released since the event must not be suppressed again.
        at: record.opted_out_at.or(Some(record.delivery_at)),
        text: "found in its log".to_owned(),
        error_code: record.error_code.clone(),
        cause: FailureCause::of(delivery, record.cause),
        beyond: ReceiptScope::Nothing,
    }
}
