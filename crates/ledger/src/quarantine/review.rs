//! Queries with which operators list, view, release and drop quarantined messages.

use chrono::{DateTime, Utc};

use super::{StoredEvent, StoredMessage};
use crate::named_query::named_query;
use crate::operator::bulk_action::BulkAction;
use crate::query::filter::{Filter, moment_params};
use crate::{Ledger, LedgerError};
use nuncio_settings::visibility::ContentSource;

/// A quarantined message, without its body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuarantinedRow {
    pub id: i64,
    /// The queue that it came from.
    pub queue: String,
    /// The reason code.
    pub reason: String,
    pub detail: String,
    detail_without_hashes: Option<String>,
    /// Size of the body in bytes.
    pub body_size: i64,
    /// Empty if the handle hides the content.
    pub body_sha256: Vec<u8>,
    /// Whether the body is stored.
    pub kept: bool,
    /// The broker's message id.
    pub message_id: Option<String>,
    /// How often the same message arrived.
    pub seen: i64,
    pub first_at: DateTime<Utc>,
    pub last_at: DateTime<Utc>,
    /// `held`, `released` or `dropped`.
    pub state: String,
    /// The database's clock at the time of the query.
    pub now: DateTime<Utc>,
}

impl QuarantinedRow {
    pub fn source(&self) -> ContentSource<'_> {
        ContentSource::Quarantine {
            queue: &self.queue,
            reason: &self.reason,
        }
    }
}

/// One action by an operator on a quarantined message.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct QuarantineLine {
    /// When it happened.
    pub at: DateTime<Utc>,
    pub actor: String,
    /// `taken` from its queue, `released`, `dropped` or `shown`.
    pub event: String,
    /// The reason or description.
    pub detail: String,
}

/// The messages from one queue that are still in quarantine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldMessages {
    pub queue: String,
    pub count: i64,
    /// When the latest arrived.
    pub last_at: DateTime<Utc>,
    /// The most frequent reason.
    pub reason: String,
    /// Those with an invalid recipient, and those of them that arrived within the last day.
    pub invalid: i64,
    pub recent_invalid: i64,
    /// The database's clock at the time of the query.
    pub now: DateTime<Utc>,
}

impl Ledger {
    /// Counts the held messages of one queue or of all, the largest group first.
    pub async fn held_by_queue(
        &self,
        only: Option<&str>,
    ) -> Result<Vec<HeldMessages>, LedgerError> {
        let query = sqlx::query_as!(
            HeldMessages,
            r#"select queue, count(*) as "count!", max(last_at) as "last_at!",
                mode() within group (order by reason) as "reason!", now() as "now!",
                count(*) filter (where reason = 'bad_recipient') as "invalid!",
                count(*) filter (where reason = 'bad_recipient' and last_at > now() - interval '1 day') as "recent_invalid!"
             from quarantine where state = 'held' and ($1::text is null or queue = $1)
             group by queue order by 2 desc, queue"#,
            only,
        );
        self.fetch_all(query).await
    }

    /// Counts quarantined messages by reason, most frequent first. Applies only the filter's `queue` and `held`.
    pub async fn quarantine_counts(
        &self,
        filter: &Filter,
    ) -> Result<Vec<(String, i64)>, LedgerError> {
        let query = sqlx::query!(
            r#"select reason, count(*) as "count!" from quarantine
             where ($1::text is null or queue = $1) and (not $2::bool or state = 'held')
             group by reason order by 2 desc, reason"#,
            filter.queue,
            filter.held,
        );
        let rows = self.fetch_all(query).await?;
        Ok(rows
            .into_iter()
            .map(|row| (row.reason, row.count))
            .collect())
    }

    /// Matching quarantined messages, last arrival first. Conditions on the content are not evaluated here.
    /// With `after`, a page: the messages that sort after this `last_at` and id.
    pub async fn quarantined(
        &self,
        filter: &Filter,
        after: Option<(DateTime<Utc>, i64)>,
        limit: Option<u32>,
    ) -> Result<Vec<QuarantinedRow>, LedgerError> {
        self.select_quarantined(None, filter, after, limit).await
    }

    /// The quarantined messages with these ids, in any state.
    pub async fn quarantined_by_id(&self, ids: &[i64]) -> Result<Vec<QuarantinedRow>, LedgerError> {
        self.select_quarantined(Some(ids), &Filter::default(), None, None)
            .await
    }

    async fn select_quarantined(
        &self,
        ids: Option<&[i64]>,
        filter: &Filter,
        after: Option<(DateTime<Utc>, i64)>,
        limit: Option<u32>,
    ) -> Result<Vec<QuarantinedRow>, LedgerError> {
        let (since, since_ago) = moment_params(filter.since);
        let (until, until_ago) = moment_params(filter.until);
        let query = named_query!(
            "list the quarantine" as QuarantinedRow,
            {
                "only_ids": "bigint[]" = ids,
                "only_reasons": "text[]" = &filter.reasons,
                "only_queue": "text" = filter.queue,
                "only_held": "bool" = filter.held,
                "since": "timestamptz" = since,
                "since_ago": "float8" = since_ago,
                "until": "timestamptz" = until,
                "until_ago": "float8" = until_ago,
                "after_time": "timestamptz" = after.map(|(last_at, _)| last_at),
                "after_id": "bigint" = after.map(|(_, id)| id),
                "max_rows": "bigint" = limit.map(i64::from),
            },
            r#"select page.* from arg, lateral (
                select id, queue, reason, detail, detail_without_hashes, body_size, body_sha256, message_id, seen,
                    first_at, last_at, state, octet_length(body) = body_size as "kept!", now() as "now!"
                from quarantine
                where (arg.only_ids is null or id = any(arg.only_ids))
                    and (cardinality(arg.only_reasons) = 0 or reason = any(arg.only_reasons))
                    and (arg.only_queue is null or queue = arg.only_queue)
                    and (not arg.only_held or state = 'held')
                    and in_period(last_at, arg.since, arg.since_ago, arg.until, arg.until_ago)
                    and (arg.after_id is null or (last_at, id) < (arg.after_time, arg.after_id))
                order by last_at desc, id desc limit arg.max_rows) page
            order by last_at desc, id desc"#
        );
        let mut rows = self.fetch_all(query).await?;
        for row in &mut rows {
            // A short code can be found by hashing every possible one.
            if self.hides_content(row.source()) {
                row.body_sha256.clear();
                if let Some(detail) = row.detail_without_hashes.take() {
                    row.detail = detail;
                }
            }
        }
        Ok(rows)
    }

    /// A held message for republishing, and its arrival count. Without a timestamp of its own it gets that of its first
    /// arrival. `None` if it is not held, or its body is not stored.
    pub async fn held_message(&self, id: i64) -> Result<Option<(StoredMessage, i64)>, LedgerError> {
        let query = sqlx::query!(
            r#"select body, message_id, content_type, event_source, event_id, seen,
                coalesce(occurred_at, first_at) as occurred_at,
                routing_key, attributes, headers, recipients
             from quarantine where id = $1 and state = 'held' and octet_length(body) = body_size"#,
            id,
        );
        let row = self.fetch_optional(query).await?;
        Ok(row.map(|row| {
            let message = StoredMessage {
                body: row.body,
                message_id: row.message_id,
                content_type: row.content_type,
                cloud_event: row.event_source.zip(row.event_id),
                occurred_at: row.occurred_at,
                large: None,
                event: StoredEvent::read(
                    row.routing_key,
                    row.attributes,
                    row.headers,
                    row.recipients,
                ),
            };
            (message, row.seen)
        }))
    }

    /// These messages with their bodies, for filtering only: the access is not recorded.
    pub async fn kept_messages(
        &self,
        ids: &[i64],
    ) -> Result<Vec<(i64, StoredMessage)>, LedgerError> {
        let query = sqlx::query!(
            r#"select id, body, message_id, content_type, event_source, event_id, occurred_at,
                routing_key, attributes, headers, recipients
             from quarantine where id = any($1)"#,
            ids,
        );
        let rows = self.fetch_all(query).await?;
        let messages = rows.into_iter().map(|row| {
            let message = StoredMessage {
                body: row.body,
                message_id: row.message_id,
                content_type: row.content_type,
                cloud_event: row.event_source.zip(row.event_id),
                occurred_at: row.occurred_at,
                large: None,
                event: StoredEvent::read(
                    row.routing_key,
                    row.attributes,
                    row.headers,
                    row.recipients,
                ),
            };
            (row.id, message)
        });
        Ok(messages.collect())
    }

    /// The body of a quarantined message for the operator `by`, empty if it is not stored. As in [`Ledger::reveal`],
    /// the same statement records the access.
    pub async fn reveal_quarantined(
        &self,
        id: i64,
        by: &str,
    ) -> Result<Option<Vec<u8>>, LedgerError> {
        let query = sqlx::query_scalar!(
            "with shown as (
                select id, body from quarantine where id = $1
             ), logged as (
                insert into quarantine_history (quarantine_id, actor, event, detail)
                select id, $2, 'shown', 'content shown to ' || $2 from shown
             )
             select body from shown",
            id,
            by,
        );
        self.fetch_optional(query).await
    }

    /// Marks a message as released and deletes its body, which is now in the queue. Returns `false` and changes nothing
    /// if it is not held, or its arrival count is no longer `seen`.
    pub async fn mark_released(
        &self,
        id: i64,
        seen: i64,
        action: &BulkAction,
        detail: &str,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with released as (
                update quarantine set state = 'released', body = '',
                    routing_key = null, attributes = null, headers = null, recipients = null
                where id = $1 and seen = $2 and state = 'held'
                returning id
             ), logged as (
                insert into quarantine_history (quarantine_id, actor, event, detail)
                select id, $3, 'released', $4 from released
                returning id
             )
             select count(*) as "lines!"
             from logged, record_bulk_lines($5, 'quarantine_history', array(select id from logged))"#,
            id,
            seen,
            action.actor,
            detail,
            action.param(),
        );
        let done = self.fetch_one(query).await?;
        Ok(done == 1)
    }

    /// Deletes the bodies of those of these messages that are held, records who did it and why, and returns their
    /// number. Idempotent.
    pub async fn drop_quarantined(
        &self,
        ids: &[i64],
        action: &BulkAction,
    ) -> Result<u64, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with dropped as (
                update quarantine set state = 'dropped', body = '',
                    routing_key = null, attributes = null, headers = null, recipients = null
                where id = any($1) and state = 'held'
                returning id
             ), logged as (
                insert into quarantine_history (quarantine_id, actor, event, detail)
                select id, $2, 'dropped', $3 from dropped
                returning id
             )
             select count(*) as "lines!"
             from logged, record_bulk_lines($4, 'quarantine_history', array(select id from logged))"#,
            ids,
            action.actor,
            action.reason,
            action.param(),
        );
        let done = self.fetch_one(query).await?;
        Ok(done.unsigned_abs())
    }

    /// The history of a quarantined message, oldest first.
    pub async fn quarantine_history(&self, id: i64) -> Result<Vec<QuarantineLine>, LedgerError> {
        let query = sqlx::query_as!(
            QuarantineLine,
            "select at, actor, event, detail from quarantine_history
             where quarantine_id = $1 order by id",
            id,
        );
        self.fetch_all(query).await
    }
}
