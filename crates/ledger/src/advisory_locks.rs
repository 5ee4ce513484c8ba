//! The keys of the ledger's advisory locks, and transactions that hold one.
//!
//! **Never change a key**: processes of different releases exclude each other with them. Postgres keeps keys of one
//! `bigint` apart from keys of two `int`s, so a number can appear in both forms.
//!
//! These further locks have keys that are computed in SQL:
//!
//! | taken by | key | protects |
//! |---|---|---|
//! | `transition::apply` | the hash of a record in a provider's log | that record, while a notification that resembles it claims it |
//! | `lock_attachment_files()` | `4850194` and a bucket | the attachments whose hashes are in that bucket |
//! | `lock_messages()` | `4850270` and a bucket | the messages in that bucket, between a cancellation and their copies |
//! | `is_claim_in_time()` | `4850271` and the hash of a token | a claim with that token, until an earlier try has committed |
//! | `lock_suppressions()` | the hashes of `nuncio suppressions` and the schema's name | the suppression list |

use chrono::{DateTime, Utc};
use sha2::{Digest as _, Sha256};
use sqlx::{Connection as _, PgConnection, PgTransaction};

/// Held while the schema changes.
pub(super) const MIGRATION: i64 = 4_850_193;

/// Held by the process that builds indexes. It is only ever tried: a waiter would hold a transaction open, and a
/// concurrent build waits for all older transactions.
pub(super) const INDEX_BUILD: i64 = 4_850_194;

/// Held while the row of `stats_state` is created, because its key is random: a second row is the sign of a restore.
pub(super) const STATS_SETUP: i64 = 4_850_195;

/// Held while findings and incidents are updated.
pub(super) const FINDINGS: i64 = 4_850_197;

/// [`per_channel`]: held while dropped recipients are added to histories, so that each recipient is counted once.
pub(super) const DROPPED_RECIPIENTS: i32 = 4_850_199;

/// With the hash of a channel's name: held while that channel's content cursor advances. The scan for incomplete
/// erasures uses the empty name.
pub(super) const CONTENT_CURSOR: i32 = 4_850_195;

/// The name whose hash is locked while a reconciliation of this provider is claimed.
pub(super) fn reconciliation(provider: &str) -> String {
    format!("reconcile/{provider}")
}

/// The key of a lock that each channel has for itself: `lock` in the upper half, and a hash of the name in the lower.
pub(super) fn per_channel(lock: i32, channel: &str) -> i64 {
    let hash = Sha256::digest(channel);
    let hash = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]);
    (i64::from(lock) << 32) | i64::from(hash)
}

/// Begins a transaction that holds the lock `key`. Also returns the time at which it got the lock.
///
/// Its statements see everything that earlier holders wrote, so `not exists` can guard an insert that no key
/// restricts. A lock in the inserting statement would not suffice, because a statement takes its snapshot before it waits.
pub(super) async fn begin_locked(
    connection: &mut PgConnection,
    key: i64,
) -> sqlx::Result<(PgTransaction<'_>, DateTime<Utc>)> {
    let mut transaction = connection
        .begin_with("begin isolation level read committed")
        .await?;
    let lock = sqlx::query_scalar!(
        // The timeout keeps a frozen process from blocking the connections of others.
        r#"select clock_timestamp() as "now!"
                 from set_config('idle_in_transaction_session_timeout', '3s', true), pg_advisory_xact_lock($1)"#,
        key,
    );
    let locked_at = lock.fetch_one(&mut *transaction).await?;
    Ok((transaction, locked_at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_channel_has_its_own_fixed_key() {
        let keys = ["sms", "email"].map(|channel| per_channel(DROPPED_RECIPIENTS, channel));
        assert_eq!(keys, [0x004a_0217_9582_d030, 0x004a_0217_8224_4417]);
    }
}
