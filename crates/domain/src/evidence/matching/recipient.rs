//! Groups records without a known key or id with notifications, by recipient, time, text and sender.

use std::collections::{HashMap, HashSet};

use chrono::TimeDelta;

use super::text::{ComparableText, TextMatch};
use super::{MatchRules, Ownership, Period, SenderMatch, UnnamedRecord};

/// A notification that a record may belong to.
#[derive(Clone, Copy, Debug)]
pub struct MatchCandidate<'a> {
    pub to: &'a str,
    /// The text or subject.
    pub text: Option<&'a str>,
    /// The times of its requests.
    pub period: Period,
    /// How many messages the ledger expects of it.
    pub expected: usize,
    /// A match would settle it.
    pub is_in_doubt: bool,
    /// It may have been sent in a gap, which has also lost the notifications that would explain other records. So only the
    /// exact text of an SMS is a match. The subject of an email is not, because different emails share it.
    pub is_in_gap: bool,
}

/// Candidates that cannot be told apart, and the records that fit them. Both are indexes into the arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MatchGroup {
    /// Sorted by time.
    pub candidates: Vec<usize>,
    /// Never empty.
    pub records: Vec<usize>,
    /// The texts are known, and match.
    pub by_text: bool,
    /// Each record [matches](Ownership::Matches) each candidate in doubt.
    pub is_proof: bool,
}

/// The result of [`by_recipient`]. Each record is in one of the three lists.
#[derive(Clone, Debug, Default)]
pub struct RecipientMatches {
    pub groups: Vec<MatchGroup>,
    /// Records that match nothing, but might be about their recipient's notifications.
    pub unexplained: Vec<usize>,
    /// Records of other applications.
    pub foreign: Vec<usize>,
}

/// A candidate's index and its text.
type Prepared = (usize, Option<ComparableText>);

/// Groups records with the candidates that they could belong to.
#[must_use]
pub fn by_recipient(
    records: &[UnnamedRecord<'_>],
    candidates: &[MatchCandidate<'_>],
    mut rules: MatchRules,
) -> RecipientMatches {
    let prepared = prepare(records, candidates);
    let candidates_of = |to: &str| prepared.get(to).map_or(&[][..], Vec::as_slice);
    let mut recipients: HashMap<&str, Vec<_>> = HashMap::new();
    for (index, record) in records.iter().enumerate() {
        let (text, closest) = closest_text(record, candidates_of(record.to));
        if text == TextMatch::Exact {
            rules.senders.infer_own(record.from);
        }
        let is_declared = rules.senders.classify(record.from) == SenderMatch::Declared;
        let text = if is_declared {
            TextMatch::Different
        } else {
            text
        };
        recipients
            .entry(record.to)
            .or_default()
            .push((index, text, closest));
    }
    let mut found = RecipientMatches::default();
    for (to, of_recipient) in recipients {
        let own = candidates_of(to);
        let has_doubt = own.iter().any(|(index, _)| candidates[*index].is_in_doubt);
        let by_text = of_recipient
            .iter()
            .all(|(_, text, _)| *text != TextMatch::Unknown);
        let mut usable: HashMap<Option<&str>, Vec<usize>> = HashMap::new();
        for (index, text, closest) in of_recipient {
            let sender = rules.senders.classify(records[index].from);
            if sender.is_foreign(text) {
                found.foreign.push(index);
            } else if records[index].has_reference
                || text == TextMatch::Different
                || text == TextMatch::Unknown && has_doubt && sender == SenderMatch::Different
            {
                found.unexplained.push(index);
            } else {
                usable
                    .entry(closest.filter(|_| by_text))
                    .or_default()
                    .push(index);
            }
        }
        for (text, mut left) in usable {
            let with_text = own
                .iter()
                .filter(|(_, own)| text.is_none() || own.as_ref().map(|it| &*it.stable) == text)
                .map(|(index, _)| *index);
            let windows = |wait| {
                overlapping(
                    with_text
                        .clone()
                        .map(|it| (it, rules.window(candidates[it].period, wait))),
                )
            };
            let mut groups = windows(TimeDelta::zero());
            // A queue makes hours of equal messages indistinguishable, so it is assumed only to find a missing one.
            let is_on_time = |index: &&usize| groups.iter().any(|it| records[**index].is_in(it.0));
            let expected: usize = with_text.clone().map(|it| candidates[it].expected).sum();
            if by_text && left.iter().filter(is_on_time).count() < expected.min(left.len()) {
                groups = windows(rules.queue_wait);
            }
            for (window, members) in groups {
                let in_time = Vec::from_iter(left.extract_if(.., |it| records[*it].is_in(window)));
                if !in_time.is_empty() {
                    let logged = Vec::from_iter(in_time.iter().map(|it| records[*it]));
                    let requested = Vec::from_iter(members.iter().map(|it| candidates[*it]));
                    found.groups.push(MatchGroup {
                        is_proof: is_proof(&rules, &logged, &requested),
                        candidates: members,
                        records: in_time,
                        by_text,
                    });
                }
            }
            found.unexplained.extend(left);
        }
    }
    found
}

/// How well the best of the candidates' texts matches, and its stable part. Unknown if there is no single best.
fn closest_text<'c>(
    record: &UnnamedRecord<'_>,
    candidates: &'c [Prepared],
) -> (TextMatch, Option<&'c str>) {
    let logged = record.text.and_then(ComparableText::new);
    let (mut best, mut is_tied) = ((TextMatch::Different, None), false);
    for (_, ours) in candidates {
        let text = TextMatch::of(ours.as_ref(), logged.as_ref());
        let stable = ours.as_ref().map(|it| &*it.stable);
        if text == TextMatch::Unknown {
            return (text, None);
        } else if text > best.0 {
            (best, is_tied) = ((text, stable), false);
        }
        is_tied |= text == TextMatch::Similar && text == best.0 && stable != best.1;
    }
    if is_tied || candidates.is_empty() {
        (TextMatch::Unknown, None)
    } else {
        best
    }
}

/// Nothing says which record is whose, so each must match all candidates in doubt, at the time of any candidate.
fn is_proof(
    rules: &MatchRules,
    records: &[UnnamedRecord<'_>],
    candidates: &[MatchCandidate<'_>],
) -> bool {
    let periods = candidates.iter().map(|it| it.period);
    let period = periods
        .reduce(|all, one| (all.0, all.1.max(one.1)))
        .unwrap_or_default();
    let mut compared = HashSet::new();
    candidates
        .iter()
        .filter(|it| it.is_in_doubt)
        .all(|candidate| {
            let window = rules.window(candidate.period, rules.queue_wait);
            let matches = |record: &UnnamedRecord<'_>| {
                rules.compare(record, candidate.text, period) == Ownership::Matches
                    && (!candidate.is_in_gap || has_exact_text(record, candidate))
            };
            records.iter().any(|it| it.is_in(window))
                && (!compared.insert((candidate.text, candidate.is_in_gap))
                    || records.iter().all(matches))
        })
}

fn has_exact_text(record: &UnnamedRecord<'_>, candidate: &MatchCandidate<'_>) -> bool {
    let [ours, logged] = [candidate.text, record.text].map(|it| it.and_then(ComparableText::new));
    !candidate.to.contains('@') && TextMatch::of(ours.as_ref(), logged.as_ref()) == TextMatch::Exact
}

/// The candidates of the records' recipients, each list sorted by time.
fn prepare(
    records: &[UnnamedRecord<'_>],
    candidates: &[MatchCandidate<'_>],
) -> HashMap<String, Vec<Prepared>> {
    let recipients = records.iter().map(|one| (one.to.to_owned(), Vec::new()));
    let mut prepared: HashMap<String, Vec<Prepared>> = recipients.collect();
    for (index, candidate) in candidates.iter().enumerate() {
        if let Some(list) = prepared.get_mut(&candidate.to.to_ascii_lowercase()) {
            list.push((index, candidate.text.and_then(ComparableText::new)));
        }
    }
    for list in prepared.values_mut() {
        list.sort_by_key(|(index, _)| candidates[*index].period);
    }
    prepared
}

/// Groups sorted candidates whose periods overlap.
fn overlapping(candidates: impl Iterator<Item = (usize, Period)>) -> Vec<(Period, Vec<usize>)> {
    let mut groups: Vec<(Period, Vec<usize>)> = Vec::new();
    for (index, period) in candidates {
        match groups.last_mut() {
            Some(((_, end), group)) if period.0 <= *end => {
                *end = period.1.max(*end);
                group.push(index);
            }
            Some(_) | None => groups.push((period, vec![index])),
        }
    }
    groups
}
