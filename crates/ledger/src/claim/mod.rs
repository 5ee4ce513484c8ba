//! Claims: the row that must be committed before any request is made.
//!
//! New rows are inserted by `fast_path` if a whole batch can be sent now, by `deferred` if none of it can be claimed,
//! and otherwise by `insert`. All three bind the batch with `insert_query!`.

pub mod batch;
pub mod cancel;
pub mod content;
pub mod copies;
mod deferred;
mod fast_path;
pub mod gate;
pub mod gate_batch;
pub(crate) mod insert;
mod known;
pub mod latest_only;
pub mod quota;
pub mod reschedule;
pub mod same_text;
pub mod submission;

use std::collections::HashMap;
use std::time::Instant;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use self::content::{hash, read_content};
use self::insert::{ClaimColumns, Inserted, InsertedBatch};
pub use self::insert::{ClaimTerms, NewClaim};
use self::submission::NO_RECIPIENT;
use super::retention::tombstone::Tombstone;
use super::suppression::key::ListKey;
use super::{Ledger, LedgerError, seconds, to_deadline};
use nuncio_domain::message::notification::{Content, Notification};
use nuncio_domain::phase::Phase;

/// The result of a [`NewClaim`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// A committed row in `sending` that this process owns, attempt 1.
    Claimed {
        /// When it expires, if it does, by this process's monotonic clock.
        expires: Option<Instant>,
        /// Its `accepted_at`, if the claim has read it for a waiting caller.
        at: Option<DateTime<Utc>>,
    },
    /// A committed row in doubt, for the resolver: it may have been sent in a gap of the ledger.
    InDoubt,
    /// A committed row that is due later.
    Queued,
    /// A committed row that had already expired.
    Expired,
    /// A committed row that is behind a newer one of its stream.
    Superseded,
    /// A committed row whose recipient is on the suppression list.
    Suppressed,
    /// A committed copy of a message that had been cancelled. It is `unconfirmed` if a gap may have lost its row.
    Cancelled,
    /// No row was inserted: the message is older than the retention, so it may have been sent and pruned.
    TooOldToKnow,
    /// No row was inserted: the claim reached the database after its [deadline](ClaimTerms::deadline).
    TooLate,
    /// The same notification already exists, in this phase.
    Duplicate(Phase),
    /// The key already exists with different content.
    Conflict {
        /// Hash of the stored recipient and content.
        existing: String,
        /// Hash of the received recipient and content.
        received: String,
        /// The recipients differ, or cannot be shown to be the same. The content may be the same.
        has_other_recipients: bool,
        /// The phase of the original. `None` if it has copies in several phases, or that is not known.
        phase: Option<Phase>,
    },
}

impl Claim {
    /// The hashes of a conflict are stored in the quarantine and logged, and so outlive an erasure.
    fn with_keyed_hashes(mut self, key: &ListKey) -> Self {
        if let Self::Conflict {
            existing, received, ..
        } = &mut self
        {
            for hash in [existing, received] {
                *hash = hex::encode(&key.hash_bytes(hash.as_bytes())[..8]);
            }
        }
        self
    }
}

impl Ledger {
    /// Claims a batch, usually in one statement. The results are in the batch's order.
    ///
    /// After an error, retry with the same `token`: rows from an unconfirmed commit are then recognized, and are
    /// not duplicates.
    pub async fn claim(
        &self,
        terms: &ClaimTerms,
        batch: &[NewClaim],
        token: Uuid,
    ) -> Result<Vec<Claim>, LedgerError> {
        let new = ClaimColumns::of(batch);
        let written = self.insert(terms, &new, token, false).await?;
        self.claim_results(terms, batch, &new, &written, token)
            .await
    }

    /// The result for each message of a batch, given the rows that were `written`.
    pub(super) async fn claim_results(
        &self,
        terms: &ClaimTerms,
        batch: &[NewClaim],
        new: &ClaimColumns<'_>,
        written: &InsertedBatch,
        token: Uuid,
    ) -> Result<Vec<Claim>, LedgerError> {
        let at = written.at.filter(|_| terms.is_from_caller);
        // Otherwise rows that were just claimed are recognized by their token.
        let all_new = written.is_all_of(new);
        if all_new && written.exceptions.is_empty() && new.ids.len() == batch.len() {
            return Ok(vec![Claim::Claimed { expires: None, at }; batch.len()]);
        }
        let existing = if all_new {
            HashMap::new()
        } else {
            let others = new
                .ids
                .iter()
                .filter(|id| !written.exceptions.contains_key(*id));
            self.existing_rows(&others.copied().collect::<Vec<_>>())
                .await?
        };
        let lacks_rows = !all_new && written.exceptions.len() + existing.len() < new.ids.len();
        let horizon = match terms.deadline.filter(|_| lacks_rows) {
            Some(_) => Some(self.key_horizon(terms).await?),
            None => None,
        };
        // Unless its age explains the missing row. The caller can safely submit it again.
        let is_late = |it: &Notification| {
            horizon.is_some_and(|horizon| it.occurred_at.is_none_or(|at| at > horizon))
        };
        // An erased notification can be compared only by its keyed hash.
        let key = match existing.values().any(|row| row.erased.is_some()) {
            true => Some(self.list_key().await?),
            false => None,
        };
        let claimed = Inserted {
            phase: Phase::Sending,
            expires: None,
        };
        let mut order: Vec<usize> = (0..batch.len()).collect();
        order.sort_by_key(|&i| batch[i].notification.id);
        let mut claim_results = vec![Claim::Claimed { expires: None, at }; batch.len()];
        let mut first: Option<&Notification> = None;
        for i in order {
            let this = &*batch[i].notification;
            let is_first = first.is_none_or(|first| first.id != this.id);
            if is_first {
                first = Some(this);
            }
            let original = first.unwrap_or(this);
            let inserted = written
                .exceptions
                .get(&this.id)
                .or(all_new.then_some(&claimed));
            claim_results[i] = match (inserted, existing.get(&this.id)) {
                (Some(row), _) if is_first => claim_result(*row, at),
                (Some(row), _) => compare(&original.to, &original.content, this, row.phase),
                (None, Some(row)) if is_first && row.is_claimed_by(token) => Claim::Claimed {
                    expires: row.expires,
                    at,
                },
                (None, Some(row)) if is_first && row.inserted_by == Some(token) => {
                    recovered_result(row.phase, row.is_in_doubt)
                }
                (None, Some(row)) if row.is_of_list => other_recipients(this),
                (None, Some(row)) => match (&row.erased, &key) {
                    (Some(erased), Some(key)) => compare_erased(erased, key, this, row.phase),
                    (_, _) => compare(&row.recipient, &row.content, this, row.phase),
                },
                (None, None) if is_late(this) => Claim::TooLate,
                (None, None) if this.occurred_at.is_some() => Claim::TooOldToKnow,
                // Pruned between the two statements, so it did exist.
                (None, None) => Claim::Duplicate(Phase::Sent),
            };
        }
        for result in &mut claim_results {
            if matches!(result, Claim::Conflict { .. }) {
                let key = self.list_key().await?;
                *result = result.clone().with_keyed_hashes(&key);
            }
        }
        Ok(claim_results)
    }

    /// The time up to which messages may have been pruned.
    async fn key_horizon(&self, terms: &ClaimTerms) -> Result<DateTime<Utc>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select greatest(now() - make_interval(secs => $1), (select before from forgotten where one_row)) as "at!""#,
            seconds(terms.retention),
        );
        self.fetch_one(query).await
    }

    async fn existing_rows(&self, ids: &[Uuid]) -> Result<HashMap<Uuid, ExistingRow>, LedgerError> {
        self.run(async |connection| {
            let started = Instant::now();
            let rows = sqlx::query!(
                r#"select id as "id!", phase as "phase!: Phase", attempt as "attempt!", owner,
                       (select coalesce(intake_token, token) from entry where id = n.id) as inserted_by,
                       doubt_since is not null as "is_in_doubt!",
                       recipient as "recipient!", content as "content!",
                       extract(epoch from expires_at - now())::float8 as expires_in,
                       (select recipients is not null from message_copy where notification_id = n.id limit 1)
                           is true as "is_of_list!"
                   from notification n where id = any($1)"#,
                ids,
            )
            .fetch_all(connection)
            .await?;
            Ok(rows
                .into_iter()
                .map(|row| {
                    let existing = ExistingRow {
                        phase: row.phase,
                        attempt: row.attempt,
                        owner: row.owner,
                        inserted_by: row.inserted_by,
                        is_in_doubt: row.is_in_doubt,
                        erased: Tombstone::read(&row.content),
                        is_of_list: row.is_of_list,
                        recipient: row.recipient,
                        // A repeat of an undecodable row is a conflict, so quarantine keeps the intact copy.
                        content: read_content(&row.content).unwrap_or_default(),
                        expires: to_deadline(started, row.expires_in),
                    };
                    (row.id, existing)
                })
                .collect())
        })
        .await
    }
}

/// A row that already existed.
struct ExistingRow {
    phase: Phase,
    attempt: i32,
    owner: Option<Uuid>,
    /// The token of its insert.
    inserted_by: Option<Uuid>,
    is_in_doubt: bool,
    recipient: String,
    content: Content,
    /// The hashes that replace erased content.
    erased: Option<Tombstone>,
    /// It is a copy of a message with several recipients.
    is_of_list: bool,
    expires: Option<Instant>,
}

impl ExistingRow {
    /// Whether an earlier try of this claim claimed it without the commit being confirmed, and still holds it.
    fn is_claimed_by(&self, token: Uuid) -> bool {
        self.owner == Some(token) && self.attempt == 1 && self.phase == Phase::Sending
    }
}

fn claim_result(row: Inserted, at: Option<DateTime<Utc>>) -> Claim {
    match row.phase {
        Phase::Queued => Claim::Queued,
        Phase::Expired => Claim::Expired,
        Phase::Superseded => Claim::Superseded,
        Phase::Suppressed => Claim::Suppressed,
        Phase::Sending
        | Phase::Parked
        | Phase::Sent
        | Phase::Failed
        | Phase::Cancelled
        | Phase::Unconfirmed => Claim::Claimed {
            expires: row.expires,
            at,
        },
    }
}

/// The result for a row that an earlier try inserted, and that the caller does not hold. Another worker may have sent it since.
fn recovered_result(phase: Phase, is_in_doubt: bool) -> Claim {
    match phase {
        Phase::Expired => Claim::Expired,
        Phase::Superseded => Claim::Superseded,
        Phase::Suppressed => Claim::Suppressed,
        Phase::Cancelled | Phase::Unconfirmed => Claim::Cancelled,
        Phase::Sending | Phase::Parked if is_in_doubt => Claim::InDoubt,
        Phase::Queued | Phase::Sending | Phase::Parked | Phase::Sent | Phase::Failed => {
            Claim::Queued
        }
    }
}

fn compare(to: &str, content: &Content, received: &Notification, phase: Phase) -> Claim {
    // The template may have changed since the event first arrived.
    let is_same_event =
        content.event_time.is_some() && content.event_time == received.content.event_time;
    let is_same = is_same_event || content.has_same_fields(&received.content);
    if to == NO_RECIPIENT || to == received.to && is_same {
        Claim::Duplicate(phase)
    } else {
        Claim::Conflict {
            has_other_recipients: to != received.to,
            phase: Some(phase),
            existing: fingerprint(to, content),
            received: fingerprint(&received.to, &received.content),
        }
    }
}

fn compare_erased(
    erased: &Tombstone,
    key: &ListKey,
    received: &Notification,
    phase: Phase,
) -> Claim {
    match erased.differs_from(key, &received.to, &received.content) {
        false => Claim::Duplicate(phase),
        true => Claim::Conflict {
            has_other_recipients: !erased.has_recipient(key, &received.to),
            phase: Some(phase),
            existing: erased.fingerprint(),
            received: Tombstone::of(key, &received.to, &received.content).fingerprint(),
        },
    }
}

/// The conflict with a message that has, or may have, other recipients.
fn other_recipients(received: &Notification) -> Claim {
    Claim::Conflict {
        has_other_recipients: true,
        phase: None,
        existing: received.id.to_string(),
        received: fingerprint(&received.to, &received.content),
    }
}

/// A short hash that distinguishes two contents. It is not keyed yet.
fn fingerprint(to: &str, content: &Content) -> String {
    hex::encode(&hash(to, content)[..8])
}
