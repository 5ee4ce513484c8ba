//! Erasure on request. At most keyed hashes remain of a recipient's data.

use chrono::{DateTime, Utc};
use sqlx::Connection as _;
use uuid::Uuid;

use super::tombstone::Tombstone;
use crate::claim::content::read_content;
use crate::named_query::named_query;
use crate::operator::bulk_action::BulkAction;
use crate::{Ledger, LedgerError};
use nuncio_domain::message::notification::Kind;
use nuncio_domain::request::Requests;
use nuncio_domain::sanitize::redact;
use nuncio_domain::stored_text::ERASED_DETAIL;

/// Quarantined messages in one statement.
const PAGE: i64 = 200;

/// A page also ends after this many bytes, because messages with attachments have megabytes.
const PAGE_BYTES: i64 = 50 << 20;

/// Who erases, and why.
#[derive(Clone, Copy, Debug)]
pub struct ErasureRequest<'r> {
    /// The recipient, in canonical form.
    pub recipient: &'r str,
    pub by: &'r str,
    /// Why. Must not name the recipient.
    pub reason: &'r str,
}

impl Ledger {
    /// Erases the recipient, content, and provider and operator texts of those notifications that are final, including in
    /// pending events. Returns how many.
    ///
    /// # Errors
    /// When the database fails; the call may be repeated. Nothing changes if one of them is being resent concurrently.
    pub async fn erase(&self, ids: &[Uuid], action: &BulkAction) -> Result<u64, LedgerError> {
        let key = self.list_key().await?;
        let query = sqlx::query!(
            "select id, key, recipient, content, stream from entry
             where id = any($1) and recipient <> no_recipient() order by id",
            ids,
        );
        let (mut ids, mut keys, mut marks) = (Vec::new(), Vec::new(), Vec::new());
        let (mut streams, mut renamed_streams) = (Vec::new(), Vec::new());
        let mut recipients = Vec::new();
        for row in self.fetch_all(query).await? {
            let stream = row
                .stream
                .map(|name| (redact_key(&name, &row.recipient), name));
            renamed_streams.extend(
                stream
                    .as_ref()
                    .and_then(|(new, old)| (new != old).then(|| old.clone())),
            );
            streams.push(stream.map(|(new, _)| new));
            // Undecodable content is erased too. A repeat of its message is then a key conflict.
            let content = read_content(&row.content).unwrap_or_default();
            ids.push(row.id);
            recipients.push(key.hash(&row.recipient));
            keys.push(redact_key(&row.key, &row.recipient));
            let hashes = Tombstone::read(&row.content);
            let hashes = hashes.unwrap_or_else(|| Tombstone::of(&key, &row.recipient, &content));
            marks.push(hashes.stored());
        }
        self.guard_erased_text().await?;
        let done = self.run(async |connection| {
            if !renamed_streams.is_empty() {
                sqlx::query!("select track_erased_streams()::text").fetch_one(&mut *connection).await?;
            }
            let mut transaction = connection.begin().await?;
            // Streams before rows: the order in which a worker that advances a line locks them.
            sqlx::query!(
                "select 1 as locked from stream where name = any($1) order by channel, name for update",
                &renamed_streams,
            )
            .fetch_all(&mut *transaction)
            .await?;
            let erased = named_query!(
                "erase notifications",
                {
                    "ids": "uuid[]" = &ids,
                    "keys": "text[]" = &keys,
                    "tombstones": "bytea[]" = &marks,
                    "streams": "text[]" = &streams as &[Option<String>],
                    "renamed_streams": "text[]" = &renamed_streams,
                    "recipient_hashes": "bytea[]" = &recipients,
                    "erased_detail": "text" = ERASED_DETAIL,
                    "actor": "text" = action.actor,
                    "reason": "text" = action.reason,
                    "bulk_action": "text" = action.param(),
                },
                r#",
                -- Replace the personal data in the rows that are final.
                erased as (
                    update entry e set recipient = no_recipient(), content = u.mark, key = u.key, last_text = null,
                        stream = u.stream, request_hash = erased_request_hash(),
                        -- A cancelled row may still be in line. Under another name, its turn would never come.
                        waits_since = case when u.stream = e.stream then e.waits_since end
                    from arg, unnest(arg.ids, arg.keys, arg.tombstones, arg.streams) as u(id, key, mark, stream)
                    join notification n on n.id = u.id
                    where e.id = u.id and e.recipient <> no_recipient()
                        and n.phase not in ('queued', 'sending', 'parked')
                    returning e.id, e.attempt, e.key, e.stream
                ),
                -- Erase the texts of their history and receipts, and their links to the recipient.
                redacted as (
                    update history h set detail = arg.erased_detail, code = null
                    from arg, erased where h.notification_id = erased.id
                ), unlinked as (
                    delete from recipient_message using arg
                    where recipient = any(arg.recipient_hashes) and (notification_id in (select id from erased)) is true
                ), received as (
                    update receipt r set said = '' from erased where r.notification_id = erased.id
                ),
                -- Erase the personal data in their pending and refused events.
                waiting as (
                    update queued_event q set body = erase_event_body(q.body, erased.key, erased.stream)
                    from erased where q.notification_id = erased.id
                ),
                -- A stream that is named after the recipient loses its name, once nothing of it is open. Its position stays:
                -- see resume_erased_stream().
                deleted as (
                    delete from stream s using arg where s.name = any(arg.renamed_streams) and not exists (
                        select from arg, entry e where e.channel = s.channel and e.stream = s.name
                            and e.id not in (select id from erased)
                            and (e.due_at is not null or e.waits_since is not null or e.parked_at is not null
                                or (e.id <> all(arg.ids) and e.id in (
                                    select id from open_notification where due_at is null))))
                    returning s.*
                ), kept as (
                    insert into stream (channel, name, seq, taken_by, taken_at)
                    select channel, erased_stream_name(channel, name), seq, taken_by, taken_at
                    from deleted where seq is not null
                    on conflict (name, channel) do update set
                        seq = excluded.seq, taken_by = excluded.taken_by, taken_at = excluded.taken_at
                ),
                -- Record who erased them, and release their attachments.
                logged as (
                    insert into history (notification_id, attempt, actor, event, detail)
                    select id, attempt, arg.actor, 'person', 'recipient and content erased on request. Reason: ' || arg.reason
                    from arg, erased
                    returning id
                )
                select count(*) as "done!"
                from arg, logged, record_bulk_lines(arg.bulk_action, 'history', array(select id from logged))
                having release_attachments(array(select id from erased)) >= 0"#
            )
            .fetch_one(&mut *transaction)
            .await?;
            sqlx::query!(
                "select scrub_erased($1, null, $2, $3)::text",
                &ids,
                key.inner(),
                key.outer(),
            )
            .fetch_one(&mut *transaction)
            .await?;
            transaction.commit().await?;
            Ok(erased.done)
        });
        let done = done.await?;
        // The records of requests have no personal data, but a resend must not stay pending.
        let pending = sqlx::query_scalar!(
            "select notification_id from provider_request where notification_id = any($1) and outcome = 'pending'",
            &ids
        );
        let pending = self.fetch_all(pending).await?;
        if !pending.is_empty() {
            self.edit_requests(&pending, &mut Requests::close_needless_resend)
                .await?;
        }
        Ok(done.unsigned_abs())
    }

    /// Scans one page of quarantined messages after id `after`. Returns those that match the pattern, and the next cursor
    /// unless the page was empty.
    pub async fn quarantined_matching(
        &self,
        pattern: &str,
        after: i64,
    ) -> Result<(Vec<i64>, Option<i64>), LedgerError> {
        let query = sqlx::query!(
            r#"select id, concat_ws(' ', encode(body, 'escape'), message_id, event_source, event_id,
                    routing_key, attributes, headers, recipients) ~* $1 as "has!"
               from (
                    select *, sum(octet_length(body)) over (order by id) - octet_length(body) as before
                    from (select * from quarantine where id > $2 order by id limit $3) page
               ) sized where before < $4 order by id"#,
            pattern,
            after,
            PAGE,
            PAGE_BYTES,
        );
        let page = self.fetch_all(query).await?;
        let last = page.last().map(|row| row.id);
        let found = page.iter().filter(|row| row.has).map(|row| row.id);
        Ok((found.collect(), last))
    }

    /// Drops quarantined messages, and erases their bodies, identifiers and pending events.
    /// Safe to retry after an error.
    pub async fn erase_quarantined(
        &self,
        ids: &[i64],
        action: &BulkAction,
    ) -> Result<u64, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with erased as (
                update quarantine set state = case when state = 'held' then 'dropped' else state end,
                    body = '', message_id = null, event_source = null, event_id = null,
                    routing_key = null, attributes = null, headers = null, recipients = null
                where id = any($1) returning id, queue, digest, reason
             ), unlinked as (
                delete from quarantined_key k using erased e
                where (k.queue, k.digest, k.reason) = (e.queue, e.digest, e.reason)
                returning k.notification_id, k.event_id
             ), pending as (
                delete from recipient_event where event_id = any(array(select event_id from unlinked))
             ), queued as (
                delete from queued_event q using unlinked u
                where q.notification_id = u.notification_id and q.event_id = u.event_id::text
             ), logged as (
                insert into quarantine_history (quarantine_id, actor, event, detail)
                select id, $2, 'dropped', 'erased on request. Reason: ' || $3 from erased
                returning id
             )
             select count(*) as "lines!"
             from logged, record_bulk_lines($4, 'quarantine_history', array(select id from logged))"#,
            ids,
            action.actor,
            action.reason,
            action.param(),
        );
        Ok(self.fetch_one(query).await?.unsigned_abs())
    }

    /// Erases the text of every pending receipt that matches the pattern.
    /// Safe to retry after an error.
    pub async fn erase_receipts(&self, pattern: &str) -> Result<u64, LedgerError> {
        let query = sqlx::query!("update receipt set said = '' where said ~* $1", pattern);
        self.execute(query).await
    }

    /// Records an erasure under the recipient's keyed hash.
    pub async fn record_erasure(
        &self,
        request: ErasureRequest<'_>,
        action: &BulkAction,
        notifications: u64,
        quarantined: u64,
    ) -> Result<DateTime<Utc>, LedgerError> {
        let key = self.list_key().await?;
        let query = sqlx::query_scalar!(
            "insert into erasure (kind, recipient, actor, reason, notifications, quarantined)
             select $1, $2, $3, $4, $5, $6 from record_bulk_action($7, 0, null, null)
             returning at",
            Kind::of(request.recipient).as_str(),
            key.hash(request.recipient),
            request.by,
            request.reason,
            i64::try_from(notifications).unwrap_or(i64::MAX),
            i64::try_from(quarantined).unwrap_or(i64::MAX),
            action.param(),
        );
        self.fetch_one(query).await
    }
}

/// Redacts the recipient from a key or a stream name. The row's id, which identifies the key, does not change.
pub(crate) fn redact_key(key: &str, recipient: &str) -> String {
    let mut key = redact(key, recipient).into_owned();
    // The placeholder may be longer than the number.
    key.truncate(key.floor_char_boundary(1024));
    key
}
