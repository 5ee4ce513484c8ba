//! The queries that return notifications and their histories to operators.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use uuid::Uuid;

use super::conditions::{filtered, list_query, matching};
use super::filter::{Filter, SortKey, Subset, moment_params};
use super::row::{ContentOrigin, HistoryEntry, ResendSummary, Row};
use crate::claim::content::{metadata_patterns, read_content, read_metadata};
use crate::{Ledger, LedgerError, count};
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::gate::{OVER_STREAM_LIMIT, WINDOW_CLOSED};
use nuncio_domain::health::balance;
use nuncio_domain::history::HistoryCode;
use nuncio_domain::message::notification::Content;
use nuncio_domain::message::simplify::Simplification;
use nuncio_domain::phase::Phase;
use nuncio_domain::sanitize::redact;
use nuncio_domain::send::outcome::{Doubt, NotSent};
use nuncio_domain::stored_text;
use nuncio_settings::visibility::ContentSource;

impl Ledger {
    /// The rows with these ids, newest first.
    pub async fn rows_by_id(&self, ids: Vec<Uuid>) -> Result<Vec<Row>, LedgerError> {
        let limit = u32::try_from(ids.len()).unwrap_or(u32::MAX);
        let filter = Filter {
            ids: Some(ids),
            with_markers: true,
            ..Filter::default()
        };
        self.rows_in(&filter, limit).await
    }

    /// [`Ledger::rows`] in one statement.
    pub(crate) async fn rows_in(
        &self,
        filter: &Filter,
        limit: u32,
    ) -> Result<Vec<Row>, LedgerError> {
        let query = matching!(
            "list rows",
            filter,
            limit,
            r#"
            select id as "id!", n.channel as "channel!", key as "key!", recipient as "recipient!",
                n.stream, n.seq, send_at, expires_at, accepted_at as "accepted_at!",
                phase as "phase!: Phase", attempt as "attempt!", sends as "sends!",
                generation as "generation!", n.provider as "provider!",
                case when generation > 1 then (select resent_generation from entry where id = n.id) end
                    is not null as "was_resent!",
                case when phase = 'sending' then lease_end(due_at, last_request_at) else due_at end as due_at,
                first_request_at, last_request_at, doubt_since, doubt_cause, checks as "checks!",
                possible_duplicates as "possible_duplicates!", provider_id, settled_by, settled_at,
                last_text, waits_since, delivery as "delivery: Delivery", delivery_at,
                -- A receipt may have replaced the text.
                case when last_text is not null and delivery is null
                    then (select wait_reason from entry e where e.id = n.id) end as "wait_reason?",
                case when phase in ('parked', 'unconfirmed') then coalesce(error.reason, doubt_cause)
                    else error.reason end as reason,
                error.code, coalesce(error.is_recorded or error.reason in ('failed', 'suppressed'), false)
                    as "text_is_reason!",
                is_content_erased(content) as "content_erased!",
                (select message_key from message_copy where notification_id = n.id limit 1) as "message_key?",
                turn.turn_key as "turn_of?", turn.turn_phase as "turn_phase?: Phase",
                is_waiting is true as "is_waiting!", follows_failure is true as "follows_failure!",
                is_counted_unsent is true as "is_counted_unsent!",
                now() as "now!", s.seq as "newest?",
                is_behind_stream(n.seq, id, s.seq, s.taken_by) is true as "behind!"
            from arg, notification n
            left join stream s on s.channel = n.channel and s.name = n.stream
            left join lateral (
                select key as turn_key, phase as turn_phase from notification t
                where t.id = s.taken_by and n.waits_since is not null
            ) turn on true
            left join lateral (
                select r.outcome = 'pending' as is_waiting,
                    r.outcome in ('pending', 'not_sent') and r.requested_at is not null as is_counted_unsent,
                    (select true from provider_request f
                        where f.notification_id = n.id and f.delivery = 'undelivered' limit 1) as follows_failure
                from provider_request r where r.notification_id = n.id and r.sends = 0 and n.phase = 'sent' offset 0
            ) resend on true
            left join lateral notification_error(id, attempt, phase::text, settled_at, delivery::text, delivery_at)
                error on true"#
        );
        let mut rows = self.fetch_all(query).await?;
        for row in &mut rows {
            if self.hides_content(ContentSource::Channel(&row.channel)) {
                row.last_text = row.wait_reason.as_deref().map(|reason| {
                    let is_limit = reason == NotSent::OverStreamLimit.as_str();
                    String::from(if is_limit {
                        OVER_STREAM_LIMIT
                    } else {
                        WINDOW_CLOSED
                    })
                });
            }
        }
        Ok(rows
            .into_iter()
            .map(|row| Row {
                id: row.id,
                channel: row.channel,
                key: row.key,
                message_key: row.message_key,
                content_erased: row.content_erased,
                reason: row.reason,
                error_code: row.code,
                reason_text: (row.last_text.as_deref())
                    .filter(|_| row.text_is_reason)
                    .map(|text| redact(text, &row.recipient).into_owned()),
                recipient: row.recipient,
                stream: row.stream,
                seq: row.seq,
                newest: row.newest,
                behind: row.behind,
                waits_since: row.waits_since.filter(|_| !row.phase.is_final()),
                turn_of: row.turn_of.zip(row.turn_phase),
                send_at: row.send_at,
                expires_at: row.expires_at,
                accepted_at: row.accepted_at,
                phase: row.phase,
                attempt: count(row.attempt),
                sends: count(row.sends),
                generation: count(row.generation),
                was_resent: row.was_resent,
                resend: ResendSummary {
                    is_waiting: row.is_waiting,
                    follows_failure: row.follows_failure,
                    is_counted_unsent: row.is_counted_unsent,
                },
                provider: row.provider,
                due_at: row.due_at,
                first_request_at: row.first_request_at,
                last_request_at: row.last_request_at,
                doubt_since: row.doubt_since,
                doubt_cause: row.doubt_cause,
                checks: count(row.checks),
                possible_duplicates: count(row.possible_duplicates),
                provider_id: row.provider_id,
                settled_by: row.settled_by,
                settled_at: row.settled_at,
                last_text: row.last_text,
                wait_reason: row.wait_reason.as_deref().and_then(NotSent::from_name),
                delivery: row.delivery,
                delivery_at: row.delivery_at,
                now: row.now,
            })
            .collect())
    }

    /// [`Ledger::rows_in`], reading only the sort keys.
    pub(super) async fn keys_in(
        &self,
        filter: &Filter,
        limit: u32,
    ) -> Result<Vec<SortKey>, LedgerError> {
        let query = matching!(
            "list keys",
            filter,
            limit,
            r#"
            select accepted_at as "accepted_at!", id as "id!" from arg, notification n
            left join lateral (
                select * from notification_error(id, attempt, phase::text, settled_at, delivery::text, delivery_at)
                -- The offset lets Postgres skip the function unless the filter needs it.
                where arg.error is not null or arg.subset is not null offset 0
            ) error on true"#
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows.map(|row| (Reverse(row.accepted_at), row.id)).collect())
    }

    /// Up to `limit` open notifications that match the filter, ignoring its deliveries and subset, in the order of
    /// [`Ledger::rows`].
    pub async fn open_ids(&self, filter: &Filter, limit: u32) -> Result<Vec<Uuid>, LedgerError> {
        let phases = match filter.stuck {
            true => &[Phase::Parked, Phase::Sending],
            false => &*filter.phases,
        };
        let query = filtered!(
            "list open ids",
            filter,
            limit,
            r#"
            select id as "id!" from arg, (
                -- The sums keep a generic plan from reading the whole time index.
                select id, channel, provider, phase, attempt, accepted_at + interval '0' as accepted_at, doubt_since, doubt_cause,
                    due_at, null::timestamptz as last_request_at, key, recipient, stream, send_at, content
                from (select stuck from arg) arg, entry where due_at is not null and (not arg.stuck or attempt > 0)
                union all
                select id, channel, provider, phase, attempt, accepted_at + interval '0', doubt_since, doubt_cause,
                    null, null, key, recipient, stream, send_at, content
                from entry where parked_at is not null
                union all
                select id, channel, provider, phase, attempt, accepted_at + interval '0', null, null,
                    null, null, key, recipient, stream, send_at, content
                from entry where waits_since is not null
                union all
                select id, channel, provider, phase, attempt, accepted_at + interval '0', null, null,
                    null, last_request_at, key, recipient, stream, send_at, content
                from notification
                -- Every batch, but by index: a disabled scan would outweigh all other costs of the plan.
                where id = any(array(select unnest(ids) from claim_batch where lease_ends >= '-infinity'))
                    and is_batch_claim(phase, due_at)
            ) n"#,
            [
                { "phases": "phase[]" = phases as &[Phase] }
                "phase = any(arg.phases)",

                { "with_unattempted": "bool" = phases.contains(&Phase::Queued) && !filter.has_only_attempted() }
                "arg.with_unattempted or attempt > 0",

                // Only final notifications have errors.
                { "needs_error": "bool" = filter.error.is_some() }
                "not arg.needs_error",
            ],
            "accepted_at desc"
        );
        self.fetch_all(query.map(|row| row.id)).await
    }

    /// The history of one notification, oldest line first.
    pub async fn history(&self, id: Uuid) -> Result<Vec<HistoryEntry>, LedgerError> {
        let query = sqlx::query!(
            r#"select at, attempt, actor, event, code, detail, times, last_at,
                without_provider_text(event, detail) as "own_detail!",
                coalesce((select channel from entry where id = $1), '') as "channel!"
             from history where notification_id = $1 order by id"#,
            id,
        );
        let lines = self.fetch_all(query).await?;
        Ok(lines
            .into_iter()
            .map(|line| HistoryEntry {
                at: line.at,
                attempt: count(line.attempt),
                actor: line.actor,
                event: line.event,
                code: line.code.as_deref().and_then(HistoryCode::from_name),
                detail: if self.hides_content(ContentSource::Channel(&line.channel))
                    && line.own_detail != line.detail
                {
                    line.own_detail.replace(": erased", ": hidden")
                } else {
                    line.detail
                },
                times: count(line.times),
                last_at: line.last_at,
            })
            .collect())
    }

    /// The metadata of those of these notifications that have any.
    pub async fn metadata_of(
        &self,
        ids: &[Uuid],
    ) -> Result<HashMap<Uuid, BTreeMap<String, String>>, LedgerError> {
        let query = sqlx::query!(
            "select id, content_metadata(content) as metadata from entry where id = any($1)",
            ids,
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows
            .filter_map(|row| Some((row.id, read_metadata(&row.metadata?))))
            .collect())
    }

    /// Empty if the content cannot be read. `simplified` lists the changes that a request makes to the content.
    pub async fn content_origin(
        &self,
        id: Uuid,
        simplified: impl FnOnce(&Content) -> Vec<Simplification>,
    ) -> Result<ContentOrigin, LedgerError> {
        let query = sqlx::query_scalar!("select content from entry where id = $1", id);
        let stored = self.fetch_optional(query).await?;
        let content = stored.and_then(|bytes| read_content(&bytes).ok());
        let content = content.unwrap_or_default();
        Ok(ContentOrigin {
            simplified: simplified(&content),
            message_id: content.extended.and_then(|more| more.message_id),
            from: content.from,
            rendered_by: content.rendered_by,
        })
    }

    /// The content of a notification, for the operator `by`. The same statement records the access in the history, so
    /// content is never shown without a trace.
    pub async fn reveal(&self, id: Uuid, by: &str) -> Result<Option<Content>, LedgerError> {
        self.run(async |connection| {
            let bytes = sqlx::query_scalar!(
                "with shown as (
                    select id, attempt, content from entry where id = $1
                 ), logged as (
                    insert into history (notification_id, attempt, actor, event, detail)
                    select id, attempt, $2, 'person', 'content shown to ' || $2 from shown
                 )
                 select content from shown",
                id,
                by,
            )
            .fetch_optional(connection)
            .await?;
            let content = bytes.as_deref().map(read_content).transpose();
            content.map_err(|error| sqlx::Error::Decode(error.into()))
        })
        .await
    }
}
