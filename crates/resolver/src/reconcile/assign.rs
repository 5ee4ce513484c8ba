//! Assigns the records of a page to its notifications. Pure.
//!
//! Once a notification's content is erased, a record without a known key or id matches it only if the notification is
//! already `sent`, it has a request of that time whose id was never learned, and nothing else could explain the record.

use std::collections::HashMap;

use chrono::TimeDelta;
use uuid::Uuid;

use super::scope::Scope;
use super::verdict::severity;
use super::{relay, requests};
use nuncio_domain::evidence::log_record::RecordMeaning;
use nuncio_domain::evidence::matching::{
    MatchCandidate, MatchGroup, MatchRules, Ownership, Pairing, Period, RecipientMatches,
    SenderMatch, Senders, by_recipient, identify,
};
use nuncio_domain::evidence::reconciliation::LimitationReason;
use nuncio_domain::message::identity::generation_of;
use nuncio_domain::phase::Phase;
use nuncio_import::postfix::{Owner, RelayMatcher};
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedPage, StagedRecord};

/// Why a message belongs to a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Basis {
    /// It has the send key, the provider's id, or in a relay's log the application's Message-ID.
    Named,
    /// No other notification fits its recipient, time and text.
    Inferred,
    /// It is one of a group with a message for each notification, so its id and status may be another's.
    Interchangeable,
}

/// A message of a notification.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link<'p> {
    pub(super) record: &'p StagedRecord,
    pub(super) basis: Basis,
    /// It is neither an inferred copy nor a message that an operator has since resent.
    pub(super) is_current: bool,
}

impl Link<'_> {
    /// Whether it lacks the send key that a message of this row would have in the log.
    pub(super) fn is_only_similar(&self, scope: &Scope, row: &ComparedRow) -> bool {
        scope.has_references && self.basis != Basis::Named && row.phase != Phase::Sent
    }

    /// Whether this record of `provider` belongs to a request from before a resend moved the row to another, or from a gap.
    pub(super) fn precedes_move(&self, row: &ComparedRow, provider: &str) -> bool {
        let has_earlier_key = self.basis == Basis::Named
            && row.possible_duplicates > 0
            && self.record.reference.map_or(1, generation_of) < row.generation;
        row.provider != provider && (has_earlier_key || row.has_used(provider))
    }
}

/// A notification and its messages.
#[derive(Clone, Debug)]
pub(super) struct Assigned<'p> {
    pub(super) row: &'p ComparedRow,
    pub(super) links: Vec<Link<'p>>,
    /// The log may have a message of it that could not be assigned.
    pub(super) is_ambiguous: bool,
    /// The record that forbids a resend of its request in doubt.
    pub(super) refusal: Option<&'p StagedRecord>,
    /// All rejected records that may be those of its requests in doubt, or else one that has its send key.
    pub(super) rejections: Vec<&'p StagedRecord>,
    /// One of them may be another notification's.
    pub(super) has_shared_rejection: bool,
}

#[derive(Debug)]
pub(super) struct Assignment<'p> {
    pub(super) rows: Vec<Assigned<'p>>,
    /// Each with the reason why it may belong to a notification after all.
    pub(super) unassigned: Vec<(&'p StagedRecord, Option<LimitationReason>)>,
    /// The records that forbid a resend, and that neither an accepted request nor a known refusal explains.
    pub(super) refusals: Vec<&'p StagedRecord>,
}

/// Messages that a notification may still have in the log.
#[derive(Clone, Copy)]
struct Slot {
    row: usize,
    capacity: usize,
    is_current: bool,
    period: Period,
}

pub(super) fn assign<'p>(scope: &Scope, page: &'p StagedPage) -> Assignment<'p> {
    let has_ids = page.records.iter().any(|it| it.provider_id.is_some());
    let rows = page.rows.iter().map(|row| {
        let needs_recipient = row.provider_id.is_none() || !has_ids || scope.is_relay_log;
        let lacks_recipient = row.recipient.is_empty() || page.is_partial;
        Assigned {
            row,
            links: Vec::new(),
            is_ambiguous: needs_recipient && lacks_recipient,
            refusal: None,
            rejections: Vec::new(),
            has_shared_rejection: false,
        }
    });
    let mut all = Assignment {
        rows: rows.collect(),
        unassigned: Vec::new(),
        refusals: Vec::new(),
    };
    let relay = scope.is_relay_log.then(|| {
        let rows = page.rows.iter().filter(|_| !page.is_partial);
        RelayMatcher::new(
            rows.map(|row| (row, row.text.as_deref())),
            scope.tolerance.0,
        )
    });
    let mut left = all.link_named(scope, &page.records, relay.as_ref());
    let rules = all.rules(scope, page);
    if let Some(matcher) = &relay {
        all.mark_undecided(matcher);
    }
    all.link_refusals(scope, &rules, &page.known_refusals);
    let tests = left.extract_if(.., |record| scope.is_test_message(record));
    all.unassigned.extend(tests.map(|it| (it, None)));
    if page.is_partial {
        let ambiguous = Some(LimitationReason::Ambiguous);
        all.unassigned
            .extend(left.drain(..).map(|it| (it, ambiguous)));
    }
    if let Some(matcher) = &relay {
        all.finish_relayed(matcher, left);
        return all;
    }
    let anonymous = left.extract_if(.., |record| record.recipient.is_none());
    all.unassigned.extend(anonymous.map(|it| (it, None)));
    if left.is_empty() {
        return all;
    }
    let slots = all.open_slots(scope, has_ids);
    let found = all.group(&rules, &slots, &left);
    for group in &found.groups {
        all.link_group(scope, group, &slots, &left, &rules);
    }
    let rest = found.unexplained.iter().chain(&found.foreign);
    let left: Vec<&StagedRecord> = rest.map(|index| left[*index]).collect();
    all.link_copies(scope, &slots, &left, &rules);
    all
}

impl<'p> Assignment<'p> {
    /// Links the records that name a notification, and returns the others.
    fn link_named(
        &mut self,
        scope: &Scope,
        records: &'p [StagedRecord],
        relay: Option<&RelayMatcher<'_>>,
    ) -> Vec<&'p StagedRecord> {
        let rows: Vec<&ComparedRow> = self.rows.iter().map(|it| it.row).collect();
        let indexes: HashMap<Uuid, usize> = rows.iter().map(|row| row.id).zip(0..).collect();
        let mut by_id: HashMap<&str, Vec<&ComparedRow>> = HashMap::new();
        for row in &rows {
            for id in row.provider_id.iter().chain(row.other_ids()) {
                by_id.entry(id).or_default().push(row);
            }
        }
        let mut left = Vec::new();
        for record in records {
            let is_sent = record.meaning() == RecordMeaning::Sent;
            let exists = |id: &Uuid| indexes.contains_key(id);
            let by_provider_id = || {
                // Two providers may use the same id for different messages.
                let to = record.recipient.as_deref().unwrap_or_default();
                let mut rows = by_id.get(record.provider_id.as_deref()?)?.iter();
                rows.find(|it| {
                    it.id_at(&scope.provider) == record.provider_id.as_ref()
                        || it.recipient.eq_ignore_ascii_case(to)
                })
                .map(|row| row.id)
            };
            let by_provider_id = || match relay.map(|it| relay::owner(it, record)) {
                Some(Owner::Certain(id)) => Some(id),
                Some(Owner::Possible(_)) => None,
                None => record.owner.filter(exists).or_else(by_provider_id),
            };
            // Staging gives no owner to a record from a gap whose key has since been used for another recipient.
            let may_name =
                record.owner.is_some() || record.identity.is_empty() || scope.gaps.is_empty();
            let reference = record.reference.filter(|_| may_name);
            let Some(id) = identify(reference, exists, by_provider_id) else {
                if is_sent {
                    left.push(record);
                } else {
                    self.refusals.push(record);
                }
                continue;
            };
            let Assigned { row, links, .. } = &mut self.rows[indexes[&id]];
            let has_same_id = record.provider_id.is_some() && record.provider_id == row.provider_id;
            let id = record.provider_id.as_deref();
            let is_receipt = has_same_id && row.phase == Phase::Sent
                || row.other_ids().any(|it| Some(&**it) == id);
            if !is_sent && !is_receipt {
                self.refusals.push(record);
                continue;
            }
            let has_current_key = match row.request_named(record.reference, id) {
                Some(request) => !row.is_replaced(request),
                None => record.reference.map_or(1, generation_of) >= row.first_generation,
            };
            // An application's Message-ID has no generation.
            let is_after_resend = relay.is_some()
                && record.reference.is_none()
                && row
                    .first_request_at
                    .is_some_and(|at| at - scope.tolerance.0 <= record.at)
                && !record
                    .provider_id
                    .iter()
                    .any(|id| row.earlier_ids.contains(id));
            links.push(Link {
                record,
                basis: Basis::Named,
                is_current: has_same_id || has_current_key || is_after_resend,
            });
        }
        for Assigned { links, .. } in &mut self.rows {
            // A rejection under the id of an accepted message is that of another request, which sent nothing.
            let accepted = links
                .iter()
                .map(|it| it.record)
                .filter(|it| !it.is_rejected);
            let accepted: Vec<_> = accepted.map(|it| &it.provider_id).collect();
            links
                .retain(|it| !it.record.is_rejected || !accepted.contains(&&it.record.provider_id));
        }
        left
    }

    /// The messages that the ledger expects and that no record names.
    fn open_slots(&self, scope: &Scope, has_ids: bool) -> Vec<Slot> {
        let mut slots = Vec::new();
        for (index, Assigned { row, links, .. }) in self.rows.iter().enumerate() {
            let Some((first, last)) = row.due.claimed(row.request_period()) else {
                continue;
            };
            let may_be_sent = row.is_in_doubt || matches!(row.phase, Phase::Sent | Phase::Sending);
            // Its record would have its id. The ids in an export may have another format.
            let would_be_named = row.provider_id.is_some()
                && row.phase == Phase::Sent
                && has_ids
                && !(scope.from_file && row.provider == scope.provider);
            let has_current = links.iter().any(|link| link.is_current);
            let mut expected = row.counted_messages() - usize::from(!may_be_sent);
            let is_linked = |id: &&String| {
                links
                    .iter()
                    .any(|it| it.record.provider_id.as_ref() == Some(id))
            };
            // Otherwise the current slot stands for the row's own message.
            let own_id = row.provider_id.iter().filter(|_| has_current);
            let unlisted = row.other_ids().chain(own_id).filter(|id| !is_linked(id));
            let unlisted = unlisted.filter(|_| has_ids && !scope.from_file).count();
            expected = expected.saturating_sub(links.len() + unlisted);
            if may_be_sent && !has_current {
                let capacity = match would_be_named {
                    true => 1,
                    false => 1 + row.possible_duplicates as usize,
                };
                expected = expected.saturating_sub(capacity);
                let was_resent = row.first_generation > 1;
                let start = row.first_request_at.filter(|_| was_resent).unwrap_or(first);
                let start = start.max(first);
                slots.extend((!would_be_named).then_some(Slot {
                    row: index,
                    capacity,
                    is_current: true,
                    period: (start, last),
                }));
            }
            slots.extend((expected > 0).then_some(Slot {
                row: index,
                capacity: expected,
                is_current: false,
                period: (first, last),
            }));
        }
        slots
    }

    /// The rules for this page, once its named records are linked.
    fn rules(&self, scope: &Scope, page: &StagedPage) -> MatchRules {
        let mut senders = Senders::new(scope.own_senders.clone(), &scope.other_senders);
        for sender in &scope.matched_senders {
            senders.infer_own(Some(sender));
        }
        let mut named = Vec::new();
        for Assigned { row, links, .. } in &self.rows {
            for Link { record, .. } in links {
                // Any other id may come from an earlier match by recipient.
                if record.reference.is_some()
                    || row.is_answered && record.provider_id == row.provider_id
                {
                    named.extend(record.sender.as_deref());
                } else {
                    senders.infer_own(record.sender.as_deref());
                }
            }
        }
        let requested = page
            .rows
            .iter()
            .filter(|row| row.provider == scope.provider);
        let used = named.into_iter().chain(requested.map(|row| &*row.sender));
        let rules = MatchRules {
            tolerance: scope.tolerance,
            queue_wait: scope.queue_wait,
            senders,
            is_lenient: scope.from_file || scope.is_chosen,
            is_lookup: scope.is_lookup,
        };
        let logged = page.records.iter().filter_map(|it| it.sender.as_ref());
        rules.with_senders(
            used,
            logged.chain(&scope.logged_senders).map(String::as_str),
        )
    }

    fn group(
        &self,
        rules: &MatchRules,
        slots: &[Slot],
        records: &[&StagedRecord],
    ) -> RecipientMatches {
        let records = Vec::from_iter(records.iter().map(|record| record.as_unnamed()));
        let candidates = slots.iter().map(|slot| {
            let row = self.rows[slot.row].row;
            MatchCandidate {
                to: &row.recipient,
                text: row.text.as_deref(),
                period: slot.period,
                expected: slot.capacity,
                is_in_doubt: row.phase != Phase::Sent,
                is_in_gap: row.is_in_gap(),
            }
        });
        by_recipient(&records, &Vec::from_iter(candidates), rules.clone())
    }

    /// Links a group's records if that needs no guess.
    fn link_group(
        &mut self,
        scope: &Scope,
        group: &MatchGroup,
        slots: &[Slot],
        records: &[&'p StagedRecord],
        rules: &MatchRules,
    ) {
        let slots: Vec<Slot> = group.candidates.iter().map(|it| slots[*it]).collect();
        let records: Vec<&StagedRecord> = group.records.iter().map(|it| records[*it]).collect();
        let is_failed = |it: &&&StagedRecord| scope.may_be_refusal(it.delivery);
        let failed = records.iter().filter(is_failed).count();
        let capacity: usize = slots.iter().map(|slot| slot.capacity).sum();
        // Without ids, several records may be events of one message.
        let are_copies = group.by_text && records.iter().all(|it| it.provider_id.is_some());
        let pairing = Pairing::of(capacity, records.len() - failed, failed);
        // Nothing says which of several notifications had which failure. A lookup settles only that they were accepted.
        let hides_failure = !scope.is_lookup
            && records
                .iter()
                .any(|it| severity(it) != severity(records[0]))
            && slots
                .iter()
                .any(|it| self.rows[it.row].row.phase != Phase::Sent);
        let basis = match (&slots[..], pairing) {
            ([_], _) if records.len() <= capacity => Some(Basis::Inferred),
            // As after a lookup, a surplus does not settle doubt. But a gap hides how many requests were made.
            ([only], _) => {
                let row = self.rows[only.row].row;
                ((row.phase == Phase::Sent || row.is_in_gap()) && are_copies)
                    .then_some(Basis::Inferred)
            }
            (_, Pairing::Interchangeable) => (!hides_failure).then_some(Basis::Interchangeable),
            (_, Pairing::Unique | Pairing::Surplus | Pairing::Unclear) => None,
        };
        // Doubt is settled only by the log of a provider that it has used, and only if no similar message can be unseen.
        let is_whole = scope.is_whole();
        let stays_in_doubt = |slot: &Slot| {
            let row = self.rows[slot.row].row;
            let may_settle = is_whole && group.is_proof && row.has_used(&scope.provider);
            slot.is_current && row.phase != Phase::Sent && !may_settle
        };
        // Without a text, a match ends no doubt. It only finds the message of a request that is known.
        let rows = || slots.iter().map(|slot| self.rows[slot.row].row);
        let is_expected = |record: &&StagedRecord| {
            rules.senders.classify(record.sender.as_deref()) < SenderMatch::Different
                && rows().any(|row| requests::expects(scope, row, record))
        };
        let needs_no_text = || {
            is_whole
                && rows().all(|row| row.phase == Phase::Sent)
                && records.iter().all(is_expected)
        };
        let is_blocked = slots.iter().any(stays_in_doubt)
            || rows().any(|row| row.content_erased) && !needs_no_text();
        if let Some(basis) = basis.filter(|_| !is_blocked) {
            let owners = slots
                .iter()
                .flat_map(|slot| std::iter::repeat_n(slot, slot.capacity));
            for (record, slot) in records.into_iter().zip(owners.cycle()) {
                self.rows[slot.row].links.push(Link {
                    record,
                    basis,
                    is_current: slot.is_current,
                });
            }
            return;
        }
        let reason = match slots.iter().any(|slot| self.rows[slot.row].row.is_held) {
            true => LimitationReason::SettleTime,
            false => LimitationReason::Ambiguous,
        };
        for slot in &slots {
            let assigned = &mut self.rows[slot.row];
            assigned.is_ambiguous |= slot.is_current || assigned.row.provider != scope.provider;
        }
        let ambiguous = records.into_iter().map(|record| (record, Some(reason)));
        self.unassigned.extend(ambiguous);
    }

    /// Links unexpected messages to the only notification with their recipient, time and text.
    fn link_copies(
        &mut self,
        scope: &Scope,
        open: &[Slot],
        records: &[&'p StagedRecord],
        rules: &MatchRules,
    ) {
        let requested = self.rows.iter().enumerate();
        let requested = requested.filter(|(_, it)| it.row.last_request_at.is_some());
        let slots = requested.filter_map(|(row, it)| {
            Some(Slot {
                row,
                capacity: 0,
                is_current: it.row.phase.certainly_not_sent(),
                period: it.row.due.claimed(it.row.request_period())?,
            })
        });
        let slots: Vec<Slot> = slots.collect();
        let found = self.group(rules, &slots, records);
        let mut rest = [found.unexplained, found.foreign].concat();
        for group in found.groups {
            let has_ids = (group.records.iter()).all(|it| records[*it].provider_id.is_some());
            match group.candidates[..] {
                [only]
                    if group.by_text && has_ids && (group.is_proof || !slots[only].is_current) =>
                {
                    let is_current = slots[only].is_current;
                    for record in group.records.iter().map(|index| records[*index]) {
                        // It may be a lost resend, or a lost notification with the same text, so it contradicts nothing.
                        if is_current && scope.is_in_gap(record.at) {
                            let ambiguous = Some(LimitationReason::Ambiguous);
                            self.unassigned.push((record, ambiguous));
                            continue;
                        }
                        self.rows[slots[only].row].links.push(Link {
                            record,
                            basis: Basis::Inferred,
                            is_current,
                        });
                    }
                }
                _ => rest.extend(group.records),
            }
        }
        // Grouping leaves them in a random order, which findings would show.
        rest.sort_by_key(|index| (records[*index].at, &records[*index].provider_id));
        let unverifiable = self.periods_without_text(&slots);
        let mut awaited: HashMap<String, Vec<&Slot>> = HashMap::new();
        for slot in open.iter().filter(|slot| {
            self.rows[slot.row].links.len() < self.rows[slot.row].row.counted_messages()
        }) {
            let to = self.rows[slot.row].row.recipient.to_ascii_lowercase();
            awaited.entry(to).or_default().push(slot);
        }
        for record in rest.into_iter().map(|index| records[index]) {
            let unnamed = record.as_unnamed();
            if unnamed.has_reference
                || rules.senders.classify(unnamed.from) == SenderMatch::Declared
            {
                self.unassigned.push((record, None));
                continue;
            }
            let mut periods = unverifiable.get(unnamed.to).into_iter().flatten();
            let mut may_be_ours =
                periods.any(|it| unnamed.is_in(rules.window(*it, TimeDelta::zero())));
            for slot in awaited.get(unnamed.to).into_iter().flatten() {
                let text = self.rows[slot.row].row.text.as_deref();
                if !scope.has_references
                    && rules.compare(&unnamed, text, slot.period) != Ownership::Unrelated
                {
                    self.rows[slot.row].is_ambiguous = true;
                    may_be_ours = true;
                }
            }
            let excuse = may_be_ours.then_some(LimitationReason::Ambiguous);
            self.unassigned.push((record, excuse));
        }
    }

    /// The request periods of the recipients whose texts cannot be compared, because `keep_content` has erased one.
    fn periods_without_text(&self, slots: &[Slot]) -> HashMap<String, Vec<Period>> {
        let recipient = |row: &Assigned<'_>| row.row.recipient.to_ascii_lowercase();
        let erased = self.rows.iter().filter(|it| it.row.content_erased);
        let mut periods: HashMap<String, Vec<Period>> =
            erased.map(|it| (recipient(it), Vec::new())).collect();
        for slot in slots {
            if let Some(periods) = periods.get_mut(&recipient(&self.rows[slot.row])) {
                periods.push(slot.period);
            }
        }
        periods
    }
}
