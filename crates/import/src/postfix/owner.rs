//! Finds the notification of an email whose Message-ID is not a send key. Pure.
//!
//! Postfix reuses queue ids, and an application gives all copies of an email one Message-ID. So either identifies a
//! notification only together with recipient and time. An email with another Message-ID is never ours.

use std::collections::HashMap;

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use crate::proof::normalize_recipient;
use nuncio_ledger::reconcile::pages::ComparedRow;

/// Where stored content has the application's Message-ID.
pub const MESSAGE_ID_FIELD: &str = "extended/message_id";

/// What a log has about an email to one recipient.
#[derive(Clone, Copy, Debug)]
pub struct RelayedEmail<'a> {
    pub queue_id: Option<&'a str>,
    /// `None` if its line is not in the log.
    pub message_id: Option<&'a str>,
    /// In lower case. `None` before the first delivery attempt.
    pub to: Option<&'a str>,
    pub at: DateTime<Utc>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    Certain(Uuid),
    /// It may belong to one of these. Without any, it is another sender's.
    Possible(Vec<Uuid>),
}

/// A notification, and its application's Message-ID.
type OwnerCandidate<'a> = (&'a ComparedRow, Option<&'a str>);

pub struct RelayMatcher<'a> {
    by_recipient: HashMap<String, Vec<OwnerCandidate<'a>>>,
    by_message_id: HashMap<&'a str, Vec<OwnerCandidate<'a>>>,
    tolerance: TimeDelta,
}

impl<'a> RelayMatcher<'a> {
    pub fn new(rows: impl Iterator<Item = OwnerCandidate<'a>>, tolerance: TimeDelta) -> Self {
        let (mut by_recipient, mut by_message_id) = (HashMap::new(), HashMap::new());
        for candidate @ (row, message_id) in rows.filter(|(row, _)| row.last_request_at.is_some()) {
            let to = normalize_recipient(&row.recipient);
            Vec::push(by_recipient.entry(to).or_default(), candidate);
            if let Some(id) = message_id {
                Vec::push(by_message_id.entry(id).or_default(), candidate);
            }
        }
        Self {
            by_recipient,
            by_message_id,
            tolerance,
        }
    }

    pub fn owner(&self, mut email: RelayedEmail<'_>) -> Owner {
        // Its line may be cut off, so it may be that of any notification of its time.
        let partial_id = email
            .message_id
            .take_if(|id| id.starts_with('<') && !id.contains('>'));
        let all: Vec<OwnerCandidate<'a>>;
        let candidates = match email.to {
            Some(to) => self.by_recipient.get(to),
            None if partial_id.is_some() => {
                all = self.by_recipient.values().flatten().copied().collect();
                Some(&all)
            }
            None => email.message_id.and_then(|id| self.by_message_id.get(id)),
        };
        let could_be = |(row, message_id): &&OwnerCandidate<'_>| {
            let is_in = |(first, last): (DateTime<Utc>, DateTime<Utc>)| {
                (first - self.tolerance..=last + self.tolerance).contains(&email.at)
            };
            let is_unknown = email.message_id.is_none() || row.content_erased;
            (is_unknown || *message_id == email.message_id)
                && row.due.claimed(row.request_period()).is_some_and(is_in)
        };
        let near: Vec<_> = candidates.into_iter().flatten().filter(could_be).collect();
        let has_queue_id = |row: &ComparedRow| {
            let mut ids = row.provider_id.iter().chain(row.other_ids());
            ids.any(|id| Some(&**id) == email.queue_id)
        };
        if let Some((row, _)) = near.iter().find(|(row, _)| has_queue_id(row)) {
            return Owner::Certain(row.id);
        }
        let has_message_id =
            |(_, id): &&OwnerCandidate<'_>| id.is_some() && *id == email.message_id;
        let mut same = candidates
            .into_iter()
            .flatten()
            .filter(has_message_id)
            .peekable();
        if same.peek().is_some() && !near.iter().any(has_message_id) {
            // The relay's clock or zone may be wrong, so the time alone does not make it another's.
            return Owner::Possible(same.chain(near).map(|(row, _)| row.id).collect());
        }
        let may_lack_id =
            |row: &ComparedRow| row.provider_id.is_none() || row.counted_messages() > 1;
        let mut possible = near.clone();
        possible.retain(|(row, _)| may_lack_id(row));
        let is_identifiable = email.to.is_some() && email.message_id.is_some();
        if possible.is_empty() && is_identifiable {
            // An unexpected copy.
            possible = near;
        }
        match possible[..] {
            [(row, Some(_))] if is_identifiable => Owner::Certain(row.id),
            _ => Owner::Possible(possible.iter().map(|(row, _)| row.id).collect()),
        }
    }
}
