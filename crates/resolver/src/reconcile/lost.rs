//! Finds the records of a gap whose rows the ledger has lost, so that their messages are recognized when they are
//! published again. Pure.

use super::assign::Link;
use super::judge::Judgement;
use super::scope::Scope;
use nuncio_domain::evidence::reconciliation::LimitationReason;
use nuncio_domain::phase::Phase;
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedRecord};
use nuncio_ledger::restore::listings::{LostRecord, RecentGaps};

/// The records of a page that no request in the ledger accounts for.
pub(super) fn lost_records<'p>(
    scope: &Scope,
    gaps: &RecentGaps,
    judgements: &[Judgement<'p>],
    unassigned: &[(&'p StagedRecord, Option<LimitationReason>)],
) -> Vec<LostRecord<'p>> {
    // The others may be those of requests in flight.
    let unknown = unassigned
        .iter()
        .filter(|(_, excuse)| *excuse != Some(LimitationReason::SettleTime))
        .map(|(record, _)| (*record, false));
    let earlier = judgements.iter().flat_map(|judged| {
        let links = judged.links.iter();
        let links = links.filter(|link| precedes_row(gaps, judged, link));
        links.map(|link| (link.record, link.record.reference.is_some()))
    });
    let period = gaps.since - scope.tolerance.0..=gaps.until + scope.tolerance.1;
    unknown
        .chain(earlier)
        .filter(|(record, _)| !scope.is_test_message(record))
        .filter(|(record, _)| {
            record.reference.is_some()
                || !scope.has_references
                    && !scope.has_other_sender(record)
                    && period.contains(&record.at)
        })
        .map(|(record, has_row)| LostRecord {
            identity: &record.identity,
            reference: record.reference,
            recipient: record.recipient.as_deref(),
            text: record.content.as_deref(),
            has_row,
        })
        .collect()
}

/// Whether the row arrived as a new one after the gaps, and has made no request yet.
pub(super) fn is_unclaimed_arrival(gaps: &RecentGaps, row: &ComparedRow) -> bool {
    is_arrival(gaps, row) && row.phase == Phase::Queued && row.sends == 0
}

fn is_arrival(gaps: &RecentGaps, row: &ComparedRow) -> bool {
    row.accepted_at > gaps.noticed_at && !row.is_in_gap()
}

/// Whether the record cannot be that of one of the row's own requests.
fn precedes_row(gaps: &RecentGaps, judged: &Judgement<'_>, link: &Link<'_>) -> bool {
    let row = judged.row;
    let ids = link
        .record
        .provider_id
        .as_ref()
        .zip(row.provider_id.as_ref());
    let has_other_id = ids.is_some_and(|(logged, own)| logged != own);
    let was_sent_once = row.is_answered && row.counted_messages() == 1;
    // Which of them is the earlier does not matter: the records of one send key are stored as one.
    let is_surplus = judged.uncounted_copies > 0 && link.record.reference.is_some();
    let is_copy = was_sent_once && has_other_id || is_surplus;
    !link.record.is_rejected
        && (is_unclaimed_arrival(gaps, row) || is_arrival(gaps, row) && is_copy)
}
