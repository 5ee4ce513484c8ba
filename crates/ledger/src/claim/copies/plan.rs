//! Decides which copies of a message are new, from what the ledger has of it.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::{CopyClaim, NewMessage};
use crate::claim::content::read_content;
use crate::claim::submission::NO_RECIPIENT;
use crate::claim::{Claim, compare, compare_erased, other_recipients};
use crate::retention::tombstone::Tombstone;
use crate::suppression::key::ListKey;
use nuncio_domain::message::notification::Notification;
use nuncio_domain::phase::Phase;

/// A notification that is, or has the id of, a copy of the message.
pub(super) struct StoredCopy {
    pub(super) id: Uuid,
    /// `None` if it was pruned.
    pub(super) row: Option<StoredRow>,
    /// See [`NewMessage::recipients_hash`].
    pub(super) recipients_hash: Option<Vec<u8>>,
    /// Its hashes were made with another list key, and cannot be compared.
    pub(super) has_other_key: bool,
    /// Its result, if an earlier try of this claim inserted it.
    pub(super) recovered: Option<Claim>,
}

pub(super) struct StoredRow {
    pub(super) key: String,
    pub(super) recipient: String,
    pub(super) content: Vec<u8>,
    pub(super) phase: Phase,
}

/// The phase of the row that cancels whatever arrives under the message's key, if there is one.
pub(super) fn marker_phase(message: &NewMessage, stored: &[StoredCopy]) -> Option<Phase> {
    let row = stored
        .iter()
        .find(|one| one.id == message.id)?
        .row
        .as_ref()?;
    (row.recipient == NO_RECIPIENT && Tombstone::read(&row.content).is_none()).then_some(row.phase)
}

/// One claim for each copy, in which [`Claim::Queued`] means that it is to be inserted. A message that is rejected, or a
/// list that was cancelled ahead and certainly not sent, gets a single claim under its own id.
/// Messages up to `horizon` may have been pruned.
pub(super) fn decide(
    message: &NewMessage,
    stored: &[StoredCopy],
    key: &ListKey,
    horizon: DateTime<Utc>,
) -> Vec<CopyClaim> {
    decide_each(message, stored, key, horizon).unwrap_or_else(|mut claim| {
        if let Claim::Conflict { phase, .. } = &mut claim {
            let mut phases = stored.iter().map(|one| Some(one.row.as_ref()?.phase));
            let first = phases.next().flatten();
            *phase = first.filter(|_| phases.all(|other| other == first));
        }
        vec![CopyClaim {
            id: message.id,
            key: message.key.clone(),
            claim: claim.with_keyed_hashes(key),
        }]
    })
}

fn decide_each(
    message: &NewMessage,
    stored: &[StoredCopy],
    key: &ListKey,
    horizon: DateTime<Utc>,
) -> Result<Vec<CopyClaim>, Claim> {
    let copies = || message.copies.iter().map(|copy| &*copy.notification);
    let own = |copy: &Notification, claim| CopyClaim {
        id: copy.id,
        key: copy.key.clone(),
        claim,
    };
    let is_list = message.recipients_hash.is_some();
    // Records without any row were left by a prune or a restore.
    if stored.iter().all(|one| one.row.is_none()) {
        let is_old = copies().any(|copy| copy.occurred_at.is_some_and(|at| at <= horizon));
        return match is_list && is_old {
            true => Err(Claim::TooOldToKnow),
            false => Ok(copies().map(|copy| own(copy, Claim::Queued)).collect()),
        };
    }
    // The marker has the id of a list's first copy.
    if let Some(phase) = marker_phase(message, stored).filter(|_| is_list) {
        if phase == Phase::Cancelled {
            return Err(Claim::Duplicate(phase));
        }
        // A gap may have lost copies that were sent. Evidence settles each copy by itself, so each needs a row.
        if stored
            .iter()
            .all(|one| one.id == message.id || one.row.is_none())
        {
            let claim = |id| {
                if id == message.id {
                    Claim::Duplicate(phase)
                } else {
                    Claim::Queued
                }
            };
            return Ok(copies().map(|copy| own(copy, claim(copy.id))).collect());
        }
    }
    let has_same_list = |one: &StoredCopy| {
        one.recipients_hash == message.recipients_hash
            || one.has_other_key && one.recipients_hash.is_some()
    };
    if is_list && !(stored.len() == message.copies.len() && stored.iter().all(has_same_list)) {
        return Err(other_recipients(&message.copies[0].notification));
    }
    let rows = || {
        stored
            .iter()
            .filter_map(|one| Some((one, one.row.as_ref()?)))
    };
    let decide_one = |copy: &Notification| -> Result<CopyClaim, Claim> {
        if let Some((_, row)) = rows().find(|(one, _)| one.id == copy.id) {
            return Ok(own(copy, compare_row(row, copy, key)?));
        }
        if is_list {
            // It was inserted with the others, and has been pruned.
            return Ok(own(copy, Claim::Duplicate(Phase::Sent)));
        }
        // Under another list key, the recipient's copy has another id.
        match rows().find(|(_, row)| row.recipient.eq_ignore_ascii_case(&copy.to)) {
            Some((one, row)) => Ok(CopyClaim {
                id: one.id,
                key: row.key.clone(),
                claim: compare_row(row, copy, key)?,
            }),
            None if rows().any(|(one, row)| one.has_other_key && row.recipient == NO_RECIPIENT) => {
                Err(other_recipients(copy))
            }
            None => Ok(own(copy, Claim::Queued)),
        }
    };
    copies().map(decide_one).collect()
}

/// A duplicate, or a conflict as the error.
fn compare_row(row: &StoredRow, copy: &Notification, key: &ListKey) -> Result<Claim, Claim> {
    let claim = match Tombstone::read(&row.content) {
        Some(erased) => compare_erased(&erased, key, copy, row.phase),
        None => {
            let content = read_content(&row.content).unwrap_or_default();
            compare(&row.recipient, &content, copy, row.phase)
        }
    };
    match matches!(claim, Claim::Duplicate(_)) {
        true => Ok(claim),
        false => Err(claim),
    }
}
