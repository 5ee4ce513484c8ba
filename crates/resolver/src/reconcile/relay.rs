//! What differs when the records of a page come from a relay's log. Pure.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use uuid::Uuid;

use super::assign::Assignment;
use super::scope::Scope;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::evidence::reconciliation::LimitationReason;
use nuncio_domain::message::identity::{generation_of, notification_of};
use nuncio_domain::phase::Phase;
use nuncio_import::postfix::{Owner, RelayMatcher, RelayedEmail};
use nuncio_ledger::reconcile::pages::{StagedPage, StagedRecord};

/// The highest generation of a send key without a row. One in a million of Nodemailer's random Message-IDs still passes.
const MAX_UNKNOWN_GENERATION: u32 = 4;

/// Removes the send keys of other senders' emails, and the results that say nothing about a notification's recipient.
pub(super) fn correct_records(page: &mut StagedPage, scope: &Scope) {
    let rows: HashMap<Uuid, _> = page.rows.iter().map(|row| (row.id, row)).collect();
    let row_of = |key: Uuid| rows.get(&notification_of(key));
    // By send key: the notification's recipient, or if that was rewritten or erased, the first in the log.
    let mut originals = HashMap::new();
    for record in &page.records {
        if let Some((key, to)) = record.reference.zip(record.recipient.clone())
            && let Some(row) = row_of(key)
        {
            if row.recipient.eq_ignore_ascii_case(&to) {
                originals.insert(key, to);
            } else if row.provider == scope.provider || row.phase != Phase::Sent {
                originals.entry(key).or_insert(to);
            }
        }
    }
    let is_original = |it: &&StagedRecord| {
        it.recipient.is_none()
            || it.recipient.as_ref() == it.reference.and_then(|key| originals.get(&key))
    };
    let copies = page.records.iter().filter(is_original);
    let copies: HashSet<_> = copies
        .map(|it| (it.reference, it.provider_id.clone()))
        .collect();
    for record in &mut page.records {
        let to = record.recipient.as_ref();
        if record.delivery == Some(Delivery::Bounced)
            && to.is_some_and(|to| scope.recovered.contains(to))
        {
            record.delivery = Some(Delivery::Undelivered);
        }
        let Some(row) = record.reference.and_then(row_of) else {
            record
                .reference
                .take_if(|key| generation_of(*key) > MAX_UNKNOWN_GENERATION);
            continue;
        };
        if !copies.contains(&(record.reference, record.provider_id.clone())) {
            // The recipient has forwarded it.
            record.reference = None;
        } else if to.is_some_and(|to| !row.recipient.eq_ignore_ascii_case(to)) {
            // The relay has added this address, as with `always_bcc`.
            (record.delivery, record.error_code) = (Some(Delivery::Accepted), None);
        }
    }
}

pub(super) fn owner(matcher: &RelayMatcher<'_>, record: &StagedRecord) -> Owner {
    matcher.owner(RelayedEmail {
        queue_id: record.provider_id.as_deref(),
        message_id: record.content.as_deref(),
        to: record.recipient.as_deref(),
        at: record.at,
    })
}

impl<'p> Assignment<'p> {
    /// Marks the notifications in doubt whose email the relay has neither accepted nor rejected, as far as its log shows.
    /// Such an email may still go out.
    pub(super) fn mark_undecided(&mut self, matcher: &RelayMatcher<'_>) {
        let mut undecided = HashSet::new();
        for record in &self.refusals {
            if record.delivery.is_some_and(Delivery::is_failure) {
                continue;
            }
            match (record.reference, owner(matcher, record)) {
                (Some(key), _) => undecided.extend([notification_of(key)]),
                (None, Owner::Certain(id)) => undecided.extend([id]),
                (None, Owner::Possible(ids)) => undecided.extend(ids),
            }
        }
        for assigned in self.rows.iter_mut().filter(|it| it.row.is_in_doubt) {
            assigned.is_ambiguous |= undecided.contains(&assigned.row.id);
        }
    }

    /// Completes an assignment with the records that have no certain owner.
    pub(super) fn finish_relayed(
        &mut self,
        matcher: &RelayMatcher<'_>,
        left: Vec<&'p StagedRecord>,
    ) {
        let mut ambiguous = HashSet::new();
        for record in left {
            let possible = match owner(matcher, record) {
                Owner::Certain(id) => vec![id],
                Owner::Possible(ids) => ids,
            };
            let excuse = (!possible.is_empty()).then_some(LimitationReason::Ambiguous);
            self.unassigned.push((record, excuse));
            ambiguous.extend(possible);
        }
        for assigned in &mut self.rows {
            assigned.is_ambiguous |= ambiguous.contains(&assigned.row.id);
            // One queue id is one copy, even if it has several recipients or is in two files.
            let links = &mut assigned.links;
            links.sort_by_key(|it| (&it.record.provider_id, Reverse(it.record.delivery)));
            links.dedup_by_key(|it| it.record.provider_id.clone());
        }
    }
}
