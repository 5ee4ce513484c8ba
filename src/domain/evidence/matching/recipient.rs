//! Groups records without a known key or id with notifications, by recipient, time, text and sender.

use std::collections::{HashMap, HashSet};

use chrono::{DateTime, Utc};

use super::Period;
use super::text::{TextMatch, compare, normalize};

/// A record that names no notification.
#[derive(Clone, Copy, Debug)]
pub struct UnnamedRecord<'a> {
    /// The recipient, in lower case.
    pub to: &'a str,
    pub from: Option<&'a str>,
    /// The text or subject.
    pub text: Option<&'a str>,
    pub at: Option<DateTime<Utc>>,
    /// It has a send key, which must be another ledger's.
    pub has_reference: bool,
}

/// A notification that a record may belong to.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    pub to: &'a str,
    /// The text or subject.
    pub text: Option<&'a str>,
    /// The times that its record can have, including the tolerance for clocks.
    pub period: Period,
    /// A match would settle it, so the sender must not be someone else's.
    pub is_in_doubt: bool,
}

/// The senders in a log.
#[derive(Clone, Debug, Default)]
pub struct Senders<'a> {
    /// Those of records that name a notification.
    pub own: HashSet<&'a str>,
    /// Those of all records.
    pub all: HashSet<&'a str>,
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
}

/// The result of [`by_recipient`]. Each record is in one of the three lists.
#[derive(Clone, Debug, Default)]
pub struct RecipientMatches {
    pub groups: Vec<MatchGroup>,
    /// Records that match nothing, but might be about their recipient's notifications.
    pub unexplained: Vec<usize>,
    /// Records whose text and sender are both someone else's.
    pub foreign: Vec<usize>,
}

/// A candidate's index and its normalized text.
type Prepared = (usize, Option<String>);

/// Groups records with the candidates that they could belong to.
#[must_use]
pub fn by_recipient<'a>(
    records: &[UnnamedRecord<'a>],
    candidates: &[Candidate<'_>],
    mut senders: Senders<'a>,
) -> RecipientMatches {
    let prepared = prepare(records, candidates);
    let candidates_of = |to: &str| prepared.get(to).map_or(&[][..], Vec::as_slice);
    let mut recipients: HashMap<&str, Vec<(usize, TextMatch<'_>)>> = HashMap::new();
    for (index, record) in records.iter().enumerate() {
        let texts = candidates_of(record.to).iter();
        let text = compare(record.text, texts.map(|(_, text)| text.as_deref()));
        if let TextMatch::Matches(_) = text {
            senders.own.extend(record.from);
        }
        recipients.entry(record.to).or_default().push((index, text));
    }
    let mut found = RecipientMatches::default();
    for (to, of_recipient) in recipients {
        let own = candidates_of(to);
        let has_doubt = own.iter().any(|(index, _)| candidates[*index].is_in_doubt);
        let by_text = of_recipient
            .iter()
            .all(|(_, text)| *text != TextMatch::Unknown);
        let mut usable: HashMap<Option<&str>, Vec<usize>> = HashMap::new();
        for (index, text) in of_recipient {
            let record = &records[index];
            let has_other_sender = senders.all.len() > 1
                && record.from.is_some_and(|from| !senders.own.contains(from));
            let list = match text {
                TextMatch::Differs if has_other_sender && !senders.own.is_empty() => {
                    &mut found.foreign
                }
                _ if record.has_reference => &mut found.unexplained,
                TextMatch::Differs => &mut found.unexplained,
                TextMatch::Unknown if has_doubt && has_other_sender => &mut found.unexplained,
                TextMatch::Unknown => usable.entry(None).or_default(),
                TextMatch::Matches(text) => usable.entry(by_text.then_some(text)).or_default(),
            };
            list.push(index);
        }
        for (text, mut left) in usable {
            let with_text = own
                .iter()
                .filter(|(_, own)| text.is_none() || own.as_deref() == text)
                .map(|(index, _)| (*index, candidates[*index].period));
            for ((start, end), candidates) in overlapping(with_text) {
                let in_time = left.extract_if(.., |index| {
                    let at = records[*index].at;
                    at.is_some_and(|at| (start..=end).contains(&at))
                });
                let records: Vec<usize> = in_time.collect();
                if !records.is_empty() {
                    found.groups.push(MatchGroup {
                        candidates,
                        records,
                        by_text: text.is_some(),
                    });
                }
            }
            found.unexplained.extend(left);
        }
    }
    found
}

/// The candidates of the records' recipients, each list sorted by time.
fn prepare(
    records: &[UnnamedRecord<'_>],
    candidates: &[Candidate<'_>],
) -> HashMap<String, Vec<Prepared>> {
    let recipients = records.iter().map(|one| (one.to.to_owned(), Vec::new()));
    let mut prepared: HashMap<String, Vec<Prepared>> = recipients.collect();
    for (index, candidate) in candidates.iter().enumerate() {
        if let Some(list) = prepared.get_mut(&candidate.to.to_ascii_lowercase()) {
            list.push((index, candidate.text.and_then(normalize)));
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
