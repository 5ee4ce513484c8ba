//! Finds, erases and prunes the records of copies. [`super::claim`] inserts them.

use std::collections::HashMap;
use std::time::Duration;

use uuid::Uuid;

use super::claim::content::read_content;
use super::operator::bulk_action::BulkAction;
use super::query::row::Row;
use super::retention::erase::redact_key;
use super::retention::prune::delete_in_order;
use super::suppression::key::ListKey;
use super::{Ledger, LedgerError};
use nuncio_domain::phase::Phase;

/// Rows in one statement. The content of each may have 256 KiB.
const PAGE: usize = 100;

/// An element of `message_copy.shown`. It may be short, because it only selects the rows to read.
pub(super) fn shown_hash(key: &ListKey, address: &str) -> String {
    hex::encode(&key.hash(address)[..8])
}

/// The copies for other recipients whose To or Cc shows an address.
#[derive(Default)]
pub struct ShowingCopies {
    pub open: Vec<Uuid>,
    finalized: Vec<ShownEdit>,
}

/// Replaces the headers in stored content, and leaves all other bytes as they are.
struct ShownEdit {
    id: Uuid,
    old: Vec<u8>,
    new: Vec<u8>,
}

impl ShowingCopies {
    pub fn ids(&self) -> impl Iterator<Item = Uuid> {
        let finalized = self.finalized.iter().map(|edit| edit.id);
        finalized.chain(self.open.iter().copied())
    }

    pub fn count(&self) -> usize {
        self.open.len() + self.finalized.len()
    }
}

impl Ledger {
    /// Pairs of a message's id and a row's id: first the rows with their message's id, then up to `limit` other copies.
    ///
    /// One statement finds both. With two, a message that commits between them would seem to have a single row.
    pub async fn copies_of(
        &self,
        messages: &[Uuid],
        limit: usize,
    ) -> Result<Vec<(Uuid, Uuid)>, LedgerError> {
        let query = sqlx::query!(
            r#"select message_id as "message_id!", id as "id!" from (
                select id as message_id, id, null as stored_at, position
                from unnest($1::uuid[]) with ordinality m(id, position) where (select true from entry where id = m.id)
                union all (
                    select message_id, notification_id, stored_at, position from message_copy c
                    where message_id = any($1) and notification_id <> message_id
                        and (select true from entry where id = c.notification_id)
                    order by stored_at, position limit $2)
             ) found order by stored_at nulls first, position"#,
            messages,
            i64::try_from(limit).unwrap_or(i64::MAX),
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows.map(|row| (row.message_id, row.id)).collect())
    }

    /// For the first copy of an SMTP transaction, which its reply names, the id of the message. Otherwise `id` itself.
    pub async fn message_named_by(&self, id: Uuid) -> Result<Uuid, LedgerError> {
        let named = self.messages_named_by(&[id]).await?;
        Ok(named.get(&id).copied().unwrap_or(id))
    }

    /// The messages that those of these ids name which belong to the first copy of an SMTP transaction.
    pub async fn messages_named_by(
        &self,
        ids: &[Uuid],
    ) -> Result<HashMap<Uuid, Uuid>, LedgerError> {
        let query = sqlx::query!(
            "select notification_id, message_id from message_copy
             where notification_id = any($1) and (position = 0 and recipients is null) is true",
            ids,
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows
            .map(|row| (row.notification_id, row.message_id))
            .collect())
    }

    /// The id of the message that a notification is a copy of.
    pub async fn message_of(&self, copy: Uuid) -> Result<Option<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select message_id from message_copy where notification_id = $1 limit 1",
            copy,
        );
        self.fetch_optional(query).await
    }

    /// For a copy from SMTP, a copy whose id [names](Self::message_named_by) its message. Prefers `copy` itself.
    pub async fn copy_naming_message(&self, copy: Uuid) -> Result<Uuid, LedgerError> {
        let query = sqlx::query_scalar!(
            "select first.notification_id from message_copy c
             join message_copy first on first.message_id = c.message_id and first.position = 0
             where c.notification_id = $1 order by first.notification_id = $1 desc, first.stored_at limit 1",
            copy,
        );
        Ok(self.fetch_optional(query).await?.unwrap_or(copy))
    }

    /// The rows with these ids, followed by up to `limit` of their copies, in order. Omits a row that only
    /// stops further copies.
    pub async fn rows_with_copies(
        &self,
        ids: Vec<Uuid>,
        limit: usize,
    ) -> Result<Vec<Row>, LedgerError> {
        let copies = self.copies_of(&ids, limit).await?;
        let has_copies = |id: Uuid| copies.iter().any(|(of, copy)| *of == id && *copy != id);
        let ids: Vec<Uuid> = copies.iter().map(|(_, copy)| *copy).collect();
        let mut rows = Vec::with_capacity(ids.len());
        for page in ids.chunks(PAGE) {
            let mut found = self.rows_by_id(page.to_vec()).await?;
            found.retain(|row| !(row.may_be_marker() && has_copies(row.id)));
            found.sort_by_key(|row| page.iter().position(|id| *id == row.id));
            rows.extend(found);
        }
        Ok(rows)
    }

    /// Finds the copies for others that show a canonical address.
    pub async fn copies_showing(&self, address: &str) -> Result<ShowingCopies, LedgerError> {
        let key = self.list_key().await?;
        let query = sqlx::query_scalar!(
            r#"select notification_id as "id!" from message_copy where shown is not null and shown @> array[$1::text]
               -- Hashes under another key say nothing.
               union select notification_id from message_copy where shown is not null and list_key < $2
               union select notification_id from message_copy where shown is not null and list_key > $2"#,
            shown_hash(&key, address),
            key.fingerprint(),
        );
        let (candidates, mut found) = (self.fetch_all(query).await?, ShowingCopies::default());
        for page in candidates.chunks(PAGE) {
            let query = sqlx::query!(
                r#"select id as "id!", content as "content!", phase as "phase!: Phase" from notification
                   where id = any($1) and lower(recipient) <> lower($2)"#,
                page,
                address,
            );
            for row in self.fetch_all(query).await? {
                match shown_edit(row.id, &row.content, address) {
                    Some(edit) if row.phase.is_final() => found.finalized.push(edit),
                    Some(_) => found.open.push(row.id),
                    None => {}
                }
            }
        }
        Ok(found)
    }

    /// Erases the address from those copies that are still final and unchanged. Returns how many. Safe to retry.
    pub async fn erase_shown(
        &self,
        copies: &ShowingCopies,
        action: &BulkAction,
    ) -> Result<u64, LedgerError> {
        let mut erased = 0;
        for page in copies.finalized.chunks(PAGE) {
            let ids: Vec<Uuid> = page.iter().map(|edit| edit.id).collect();
            let old: Vec<&[u8]> = page.iter().map(|edit| &edit.old[..]).collect();
            let new: Vec<&[u8]> = page.iter().map(|edit| &edit.new[..]).collect();
            let query = sqlx::query_scalar!(
                r#"with erased as (
                    update entry e set content = overlay(
                            e.content placing u.new from position(u.old in e.content) for octet_length(u.old)),
                        -- The old hash would confirm a guess of the address. Any other makes a resend use a new key.
                        request_hash = sha256(uuid_send(gen_random_uuid()))
                    from unnest($1::uuid[], $2::bytea[], $3::bytea[]) as u(id, old, new)
                    join notification n on n.id = u.id
                    where e.id = u.id and position(u.old in e.content) > 0
                        and n.phase not in ('queued', 'sending', 'parked') and e.due_at is null
                    returning e.id, e.attempt
                 ), logged as (
                    insert into history (notification_id, attempt, actor, event, detail)
                    select id, attempt, $4, 'person', 'another recipient erased from To and Cc on request. Reason: ' || $5
                    from erased
                    returning id
                 )
                 select count(*) as "done!" from logged, record_bulk_lines($6, 'history', array(select id from logged))"#,
                &ids,
                &old as &[&[u8]],
                &new as &[&[u8]],
                action.actor,
                action.reason,
                action.param(),
            );
            erased += self.fetch_one(query).await?.unsigned_abs();
        }
        Ok(erased)
    }

    /// Redacts an address from the key of each message that has one of these copies, also in its first copy if that is
    /// final, and in pending events. The message is still found by its original key. Safe to retry.
    pub async fn redact_message_keys(
        &self,
        copies: &[Uuid],
        address: &str,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            r#"select distinct message_id, message_key, (select key from entry where id = message_id) as "first_key?"
               from message_copy where notification_id = any($1)"#,
            copies,
        );
        for message in self.fetch_all(query).await? {
            let redacted = redact_key(&message.message_key, address);
            let first_key = message
                .first_key
                .as_ref()
                .map(|key| redact_key(key, address));
            if redacted == message.message_key && first_key == message.first_key {
                continue;
            }
            let query = sqlx::query!(
                "with redacted as (
                    update message_copy set message_key = $2 where message_id = $1
                    returning notification_id as id, case when notification_id = $1 then $3::text end as key
                 ), first as (
                    -- A request template may use the key, so that of an open row must not change.
                    update entry set key = $3 where id = $1 and settled_at is not null
                 )
                 update queued_event q set body = redact_event_keys(body, $2, redacted.key)
                 from redacted where q.notification_id = redacted.id",
                message.message_id,
                redacted,
                first_key,
            );
            self.execute(query).await?;
        }
        Ok(())
    }

    /// Deletes the records of pruned copies, up to `limit` per statement. Those of a list stay until all its copies are
    /// pruned, so that a repeat is never sent to some of its recipients again.
    pub async fn prune_copies(&self, age: Duration, limit: u32) -> Result<(), LedgerError> {
        let cutoff = self.prune_cutoff(age).await?;
        delete_in_order(|from| {
            let query = sqlx::query_scalar!(
                "with deleted as (
                    delete from message_copy where ctid = any(array(
                        select ctid from message_copy c
                        where stored_at >= $1 and stored_at < $2
                            and not exists (select from entry where id = c.notification_id offset 0)
                            and (recipients is null or not exists (
                                select from message_copy other join entry e on e.id = other.notification_id
                                where other.message_id = c.message_id and other.recipients is not null))
                        order by stored_at limit $3))
                    returning stored_at
                 )
                 select max(stored_at) from deleted",
                from,
                cutoff,
                i64::from(limit),
            );
            self.fetch_one(query)
        })
        .await
    }
}

/// `None` if the content does not show the address.
fn shown_edit(id: Uuid, content: &[u8], address: &str) -> Option<ShownEdit> {
    let mut shown = read_content(content).ok()?.extended?.shown?;
    let old = serde_json::to_vec(&shown).ok()?;
    let is_shown = shown.remove(address);
    let new = serde_json::to_vec(&shown).ok()?;
    is_shown.then_some(ShownEdit { id, old, new })
}
