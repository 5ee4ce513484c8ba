//! The fast path for claims: every message in the batch is new and can be sent now.
//!
//! The statement checks the whole batch once, then inserts all of it or nothing. It does not advance streams, which
//! would add a fifth to the cost of a single claim, so `latest` ordering takes the slow path.

use std::time::Instant;

use uuid::Uuid;

use super::insert::{ClaimColumns, ClaimTerms, InsertedBatch, insert_query};
use super::latest_only::RecipientColumns;
use crate::domain::message::notification::Kind;
use crate::ledger::{Ledger, LedgerError, seconds};

impl Ledger {
    /// Claims the whole batch, or writes nothing if any message needs the slow path.
    pub(super) async fn insert_fast(
        &self,
        terms: &ClaimTerms,
        new: &ClaimColumns<'_>,
        list: &[Vec<u8>],
        token: Uuid,
        ledger: &str,
    ) -> Result<Option<InsertedBatch>, LedgerError> {
        let recipients = RecipientColumns::of(terms, new, &*self.list_key().await?);
        self.run(async |connection| {
            let started = Instant::now();
            let row = insert_query!(
                (new, terms),
                r#"
                with ordinary as materialized (
                    select now() as at
                    -- A cheaper ledger_identity(). On a mismatch the slow path raises the error.
                    where 'entry'::regclass::oid::text || '/' || wal_timeline() = $20
                        and not exists (select from entry where id = any($1))
                        and coalesce($14 <= now(), true)
                        and coalesce($15 > now(), true)
                        and coalesce($16 > greatest(
                            now() - make_interval(secs => $17),
                            (select before from forgotten where one_row)), true)
                        and not exists (
                            select from suppression where kind = $18 and recipient = any($19))
                        and ($23::float8 is null or waiting_recipients($10, $21, $23) = '{}')
                ), batch as (
                    -- First claims are in no index and are found here: see migration 0001.
                    insert into claim_batch (token, lease_ends, ids)
                    select $13, at + make_interval(secs => $12), $1 from ordinary
                ), inserted as (
                    insert into entry (
                        id, channel, key, recipient, content, stream, seq, send_at,
                        expires_at, provider, request_hash,
                        phase, attempt, sends, owner, first_request_at, last_request_at)
                    select
                        u.id, $10, u.key, u.recipient, u.content, u.stream, u.seq, u.send_at,
                        u.expires_at, $11, u.request_hash,
                        'sending', 1, 1, $13, at, at + make_interval(secs => $12)
                    from ordinary cross join unnest(
                        $1::uuid[], $2::text[], $3::text[], $4::bytea[], $5::text[], $6::bigint[],
                        $7::timestamptz[], $8::timestamptz[], $9::bytea[])
                        as u(id, key, recipient, content, stream, seq, send_at, expires_at, request_hash)
                )
                select at, $21 is null or record_recipient_messages($10, $1, $21, $22, $1) as recorded
                from ordinary"#,
                seconds(terms.lease),                // $12
                token,                               // $13
                new.latest_send_at(),                // $14
                new.earliest_expiry(),               // $15
                new.oldest(),                        // $16
                seconds(terms.retention),            // $17
                terms.suppression.map(Kind::as_str), // $18
                list as _,                           // $19
                ledger,                              // $20
                recipients.hashes as _,              // $21
                recipients.timestamps as _,          // $22
                recipients.look_back,                // $23
            )
            .fetch_optional(connection)
            .await?;
            Ok(row.and_then(|row| row.at).map(|at| InsertedBatch::ordinary(new, started, at)))
        })
        .await
    }
}
