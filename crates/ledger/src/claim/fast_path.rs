//! The fast path for claims: every message in the batch is new and can be sent now.
//!
//! The statement checks the whole batch once, then inserts all of it or nothing. It does not advance streams, which
//! would add a fifth to the cost of a single claim, so `latest` ordering takes the slow path.

use std::time::Instant;

use uuid::Uuid;

use super::insert::{ClaimColumns, ClaimTerms, InsertedBatch, insert_query};
use super::latest_only::RecipientColumns;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::message::notification::Kind;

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
                "claim all",
                (new, terms, recipients),
                {
                    "token": "uuid" = token,
                    "lease": "float8" = seconds(terms.lease),
                    "ledger": "text" = ledger,
                    "latest_send_at": "timestamptz" = new.latest_send_at(),
                    "earliest_expiry": "timestamptz" = new.earliest_expiry(),
                    "oldest": "timestamptz" = new.oldest(),
                    "list_kind": "text" = terms.suppression.map(Kind::as_str),
                    "list_hashes": "bytea[]" = list as _,
                    "diversion_look_back": "float8" = recipients.look_back,
                },
                r#"
                -- One row if every message can be claimed, and otherwise none.
                ordinary as materialized (
                    select now() as at from arg
                    -- A cheaper ledger_identity(). On a mismatch the slow path raises the error.
                    where 'entry'::regclass::oid::text || '/' || wal_timeline() = arg.ledger
                        and not exists (select from arg, entry where id = any(arg.ids))
                        and (select is_claim_in_time(arg.token, arg.deadline) from arg) is not false
                        and coalesce(arg.latest_send_at <= now(), true)
                        and coalesce(arg.earliest_expiry > now(), true)
                        and coalesce(arg.oldest > greatest(
                            now() - make_interval(secs => arg.retention),
                            (select before from forgotten where one_row)), true)
                        and not exists (
                            select from arg, suppression where kind = arg.list_kind and recipient = any(arg.list_hashes))
                        and (arg.diversion_look_back is null
                            or waiting_recipients(arg.channel, arg.recipient_hashes, arg.diversion_look_back) = '{}')
                ),
                -- Record the lease. First claims are in no index and are found here: see migration 0001.
                batch as (
                    insert into claim_batch (token, lease_ends, ids)
                    select arg.token, at + make_interval(secs => arg.lease), arg.ids from arg, ordinary
                ),
                -- Insert the rows as claimed.
                inserted as (
                    insert into entry (
                        id, channel, key, recipient, content, stream, seq, send_at,
                        expires_at, provider, request_hash,
                        phase, attempt, sends, token, first_request_at, last_request_at)
                    select
                        u.id, arg.channel, u.key, u.recipient, u.content, u.stream, u.seq, u.send_at,
                        u.expires_at, arg.provider, u.request_hash,
                        'sending', 1, 1, arg.token, at, at + make_interval(secs => arg.lease)
                    from arg, ordinary, unnest(arg.ids, arg.keys, arg.recipients, arg.contents, arg.streams, arg.seqs,
                            arg.send_times, arg.expiry_times, arg.request_hashes)
                        as u(id, key, recipient, content, stream, seq, send_at, expires_at, request_hash)
                )
                -- With `latest_only`, record when each row was asked for.
                select at, arg.recipient_hashes is null or record_recipient_messages(
                    arg.channel, arg.ids, arg.recipient_hashes, arg.asked_times, arg.ids) as recorded
                from arg, ordinary"#
            )
            .fetch_optional(connection)
            .await?;
            Ok(row.and_then(|row| row.at).map(|at| InsertedBatch::ordinary(new, started, at)))
        })
        .await
    }
}
