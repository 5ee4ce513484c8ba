//! The verdicts from lines without a known key or id. Pure.
//!
//! A line that matches nothing makes its recipient's notifications unclear, unless it is certainly someone else's.
//!
//! In a file with several senders, a line without a text matches only if its sender is ours: in the configuration, or
//! on a line whose id nuncio knows.
//!
//! In an export with a line for each event, an open or a click never matches by its time, and is no discrepancy.
//!
//! If an export has both `Date Created` and `Date Sent`, nuncio uses the time of creation. If it has only the time of
//! sending, a Twilio line may be dated up to 10 hours after its request. Such a late line matches only if it has the
//! exact text, and no other request could explain it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};

use uuid::Uuid;

use super::recipients::{fuzzy, normalize_recipient};
use super::verdicts::{
    ExportVerdict, ExportVerdicts, ExportedMessage, LedgerContext, late, record_line,
    request_period, verdict,
};
use super::{ExportLine, ExportStatus, Period, ProofFile};
use nuncio_domain::evidence::matching::{
    MatchCandidate, MatchRules, Ownership, Pairing, UnnamedRecord, by_recipient,
};
use nuncio_domain::request::ProviderRequest;
use nuncio_ledger::query::row::Row;
use nuncio_ledger::reconcile::pages::ComparedRow;

pub(super) fn add_verdicts(
    file: &ProofFile,
    rows: &[Row],
    others: &LedgerContext,
    lines: &[&ExportLine],
    named: &BTreeMap<Uuid, ExportedMessage<'_>>,
    found: &mut ExportVerdicts,
) {
    let (ids, candidates) = candidates(rows, others, named);
    // Most lines of a shared account are to people that the ledger does not know, and grouping those takes memory.
    let recipients = candidates
        .iter()
        .map(|it| it.to)
        .chain(rows.iter().map(|row| &*row.recipient));
    let recipients: HashSet<String> = recipients
        .map(|to| normalize_recipient(fuzzy(to)))
        .collect();
    let (lines, unrelated): (Vec<&ExportLine>, Vec<&ExportLine>) = lines.iter().partition(|line| {
        line.to
            .as_ref()
            .is_some_and(|to| recipients.contains(fuzzy(to)))
    });
    found
        .unmatched
        .extend(unrelated.iter().map(|line| line.number));
    let records = lines.iter().map(|line| UnnamedRecord {
        to: line.to.as_deref().unwrap_or_default(),
        from: line.from.as_deref(),
        text: line.text.as_deref(),
        at: line.at,
        has_reference: line.key.is_some(),
        is_opt_out: line
            .failure
            .as_ref()
            .is_some_and(|it| it.rejected && it.opted_out),
    });
    let records: Vec<UnnamedRecord<'_>> = records.collect();
    let rules = rules(file, others, named);
    let matches = by_recipient(&records, &candidates, rules.clone());
    for group in &matches.groups {
        let members = group.candidates.iter();
        let members: Vec<(Uuid, bool)> = members
            .map(|index| (ids[*index], candidates[*index].is_in_doubt))
            .collect();
        let lines = group.records.iter().map(|index| lines[*index]);
        settle(
            file,
            others,
            &members,
            lines.collect(),
            group.is_proof,
            found,
        );
    }
    // Without its content, only an id or key identifies a notification.
    for row in rows
        .iter()
        .filter(|row| row.content_erased || others.hidden_texts.contains(&row.id))
        .filter(|row| !named.contains_key(&row.id))
    {
        if let Some(verdict) = found.by_row.get_mut(&row.id)
            && let ExportVerdict::Sent { line, .. } | ExportVerdict::Failed { line } = *verdict
        {
            *verdict = ExportVerdict::Unclear { line };
        }
    }
    let unmatched = matches.foreign.iter().chain(&matches.unexplained);
    found
        .unmatched
        .extend(unmatched.map(|index| lines[*index].number));
    let mut unexplained: HashMap<&str, Vec<usize>> = HashMap::new();
    for &index in &matches.unexplained {
        unexplained
            .entry(fuzzy(records[index].to))
            .or_default()
            .push(index);
    }
    for row in rows.iter().filter(|row| !named.contains_key(&row.id)) {
        let to = normalize_recipient(&row.recipient);
        let is_opt_out = |record: &UnnamedRecord<'_>| {
            record.is_opt_out
                && !record.has_reference
                && record.to == to
                && rules.compare(record, None, request_period(row)) == Ownership::Matches
        };
        if let Some(indexes) = unexplained.get(fuzzy(&to))
            && !matches!(found.by_row.get(&row.id), Some(ExportVerdict::Sent { .. }))
        {
            let line = lines[indexes[0]].number;
            if indexes.iter().all(|index| is_opt_out(&records[*index])) {
                found.by_row.insert(row.id, ExportVerdict::Failed { line });
            } else {
                found.by_row.insert(row.id, ExportVerdict::Unclear { line });
            }
        }
    }
}

fn rules(
    file: &ProofFile,
    others: &LedgerContext,
    named: &BTreeMap<Uuid, ExportedMessage<'_>>,
) -> MatchRules {
    let controls = others.sent.iter().filter(|it| it.is_control);
    let controls: HashSet<Uuid> = controls.map(|it| it.id).collect();
    // Any other id may come from an earlier match by recipient.
    let named = named
        .iter()
        .filter(|(id, it)| {
            it.outcome().key.is_some() || controls.contains(id) && it.each.len() == 1
        })
        .filter_map(|(_, it)| it.outcome().from.as_deref());
    let requested = others
        .compared
        .values()
        .filter(|row| row.provider == others.provider);
    let used = named.chain(requested.map(|row| &*row.sender));
    let rules = MatchRules {
        tolerance: (file.tolerance, late(file)),
        queue_wait: file.queue_wait,
        senders: others.senders.clone(),
        is_lenient: true,
        is_lookup: false,
    };
    rules.with_senders(used, file.lines.iter().filter_map(|it| it.from.as_deref()))
}

/// The candidates, and the id of each.
fn candidates<'a>(
    rows: &'a [Row],
    others: &'a LedgerContext,
    named: &BTreeMap<Uuid, ExportedMessage<'_>>,
) -> (Vec<Uuid>, Vec<MatchCandidate<'a>>) {
    let (mut ids, mut all) = (Vec::new(), Vec::new());
    let mut add = |to: &'a str, id: Uuid, is_in_doubt, requests: Period| {
        let due = others.compared.get(&id).map(|row| row.due);
        let Some(period) = due.unwrap_or_default().claimed(requests) else {
            return;
        };
        ids.push(id);
        all.push(MatchCandidate {
            to,
            text: others.texts.get(&id).map(String::as_str),
            period,
            expected: 1,
            is_in_doubt,
            is_in_gap: others.compared.get(&id).is_some_and(|row| row.is_in_gap()),
        });
    };
    for row in rows {
        if !named.contains_key(&row.id) {
            add(&row.recipient, row.id, true, request_period(row));
        }
        // The file also lists what was sent under earlier keys.
        let resends = others.compared.get(&row.id).map_or(0, |it| {
            let is_delivery_resend = |request: &ProviderRequest| {
                request.resend_reason.is_some()
                    && request.provider.as_ref() == Some(&others.provider)
            };
            it.first_generation - 1 + u32::from(it.requests.iter().any(is_delivery_resend))
        });
        let earlier = resends.max(u32::from(row.generation > 1)) as usize;
        let listed = others.earlier_ids(row.id).iter();
        for _ in listed
            .filter(|id| others.by_provider_id.contains_key(*id))
            .count()..earlier
        {
            add(
                &row.recipient,
                row.id,
                false,
                (row.accepted_at, request_period(row).0),
            );
        }
    }
    let in_doubt: HashSet<Uuid> = rows.iter().map(|row| row.id).collect();
    for sent in others.sent.iter().filter(|it| !in_doubt.contains(&it.id)) {
        let counted = others
            .compared
            .get(&sent.id)
            .map_or(1, ComparedRow::counted_messages);
        for _ in named.get(&sent.id).map_or(0, |it| it.each.len())..counted {
            add(&sent.to, sent.id, false, sent.between);
        }
    }
    (ids, all)
}

/// `group` has the id of each candidate, and whether it is in doubt.
fn settle(
    file: &ProofFile,
    others: &LedgerContext,
    group: &[(Uuid, bool)],
    lines: Vec<&ExportLine>,
    is_proof: bool,
    found: &mut ExportVerdicts,
) {
    let Some(first) = lines.first().map(|line| line.number) else {
        return;
    };
    let has = |status| lines.iter().any(|line| line.status == status);
    // Without ids, "accepted" and "failed" may be two events of one message.
    let may_be_events = !file.has_ids && has(ExportStatus::Accepted) && has(ExportStatus::Failed);
    let mut messages = BTreeMap::new();
    for line in lines {
        let id = line.ids.first().filter(|_| file.has_ids);
        record_line(file, &mut messages, id.ok_or(line.number), line);
    }
    let mut messages: Vec<&ExportedMessage<'_>> = messages.values().collect();
    messages.sort_by_key(|message| {
        let line = message.outcome();
        (
            line.status == ExportStatus::Failed,
            Reverse(line.severity()),
            line.at,
        )
    });
    let sent = messages.partition_point(|one| one.outcome().status != ExportStatus::Failed);
    // The lines of a notification with several requests must not be taken for its neighbour's.
    let resends = group
        .iter()
        .filter(|(_, is_in_doubt)| *is_in_doubt && group.len() > 1)
        .map(|(id, _)| others.requests(*id).len().saturating_sub(1));
    let pairing = Pairing::of(
        group.len() + resends.sum::<usize>(),
        sent,
        messages.len() - sent,
    );
    // Nothing says which of several notifications had which failure.
    let is_mixed = messages
        .iter()
        .take(group.len())
        .any(|it| it.outcome().severity() != messages[0].outcome().severity());
    let is_clear = is_proof && !may_be_events && !is_mixed && pairing != Pairing::Unclear;
    for (index, &(id, is_in_doubt)) in group.iter().enumerate() {
        if !is_in_doubt {
            found.listed.insert(id);
            continue;
        }
        if sent > group.len() {
            found.twice.push(id);
        }
        let message = messages.get(index).filter(|_| is_clear);
        let verdict = message.map_or(ExportVerdict::Unclear { line: first }, |message| {
            verdict(file, message)
        });
        found.by_row.insert(id, verdict);
    }
}
