//! Reads current and previous states of notifications for the collector.

use std::collections::HashMap;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::claim::content::read_segments;
use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::country;
use nuncio_domain::stats::rollup::{AcceptedRequest, Snapshot};

/// When first claims were accepted, by notification.
pub(super) type Acceptances = HashMap<Uuid, DateTime<Utc>>;

/// The accepted requests of resent notifications.
pub(super) type Resends = HashMap<Uuid, Vec<AcceptedRequest>>;

/// A row of `entry` or of `stats_change`.
pub(super) struct RowState {
    pub id: Uuid,
    /// The logged changes that this state accounts for.
    pub changes: Vec<i64>,
    pub accepted_at: DateTime<Utc>,
    pub provider: String,
    pub phone_prefix: Option<String>,
    /// Its domain or prefix, if that is counted by name. A previous state has only prefixes.
    destination: Option<String>,
    /// The token of a first claim.
    pub claim: Option<Uuid>,
    phase: Phase,
    delivery: Option<Delivery>,
    reason: Option<String>,
    code: Option<String>,
    send_at: Option<DateTime<Utc>>,
    last_request_at: Option<DateTime<Utc>>,
    settled_at: Option<DateTime<Utc>>,
    /// Only in a current state: it was resent.
    is_resent: bool,
    /// Only in a current state. It is recorded before the first request.
    diverted_to: Option<String>,
    /// Only in a previous state: the requests that were counted, as JSON.
    counted_requests: Option<String>,
    /// Empty in a previous state.
    channel: String,
    /// Only in the current state of an SMS that may have several segments.
    content: Option<Vec<u8>>,
}

impl RowState {
    /// This state of the notification whose current state is `current`.
    pub fn snapshot<'s>(
        &'s self,
        current: &'s Self,
        acceptances: &Acceptances,
        resends: &'s Resends,
    ) -> Snapshot<'s> {
        let accepted = self.claim.and_then(|_| acceptances.get(&self.id).copied());
        Snapshot {
            channel: &current.channel,
            provider: &self.provider,
            country: self.phone_prefix.as_deref().and_then(country::of),
            destination: (self.destination.as_deref()).or(current.destination.as_deref()),
            segments: current.segments(),
            phase: accepted.map_or(self.phase, |_| Phase::Sent),
            delivery: self.delivery,
            reason: self.reason.as_deref(),
            error_code: self.code.as_deref(),
            accepted_at: self.accepted_at,
            send_at: self.send_at,
            last_request_at: self.last_request_at,
            settled_at: self.settled_at.or(accepted),
            requests: resends.get(&self.id).map(Vec::as_slice),
            diverted_to: current.diverted_to.as_deref(),
        }
    }

    /// The requests with which a previous state was counted.
    pub fn counted_requests(&self) -> Option<(Uuid, Vec<AcceptedRequest>)> {
        Some((
            self.id,
            serde_json::from_str(self.counted_requests.as_deref()?).ok()?,
        ))
    }

    /// Zero once its recipient is erased, so its segments stay where they were counted.
    fn segments(&self) -> u32 {
        let stored = self.content.as_deref().and_then(read_segments);
        stored.unwrap_or_else(|| self.phone_prefix.is_some().into())
    }
}

impl Ledger {
    /// The notifications that were accepted in `range`, and those with these `ids`.
    pub(super) async fn current_states(
        &self,
        range: Option<(DateTime<Utc>, DateTime<Utc>)>,
        ids: &[Uuid],
    ) -> Result<Vec<RowState>, LedgerError> {
        let (since, until) = range.unzip();
        let query = sqlx::query_as!(
            RowState,
            r#"
            select id as "id!", accepted_at as "accepted_at!", channel as "channel!", provider as "provider!",
                phone_prefix(recipient), phase as "phase!: Phase", delivery as "delivery: Delivery",
                (select name from stats_destination
                    where name = destination(recipient) and since <= accepted_at and until > accepted_at
                    limit 1) as destination,
                case when is_batch_claim(phase, due_at) then token end as claim,
                error.reason, error.code, send_at, last_request_at, settled_at,
                possible_duplicates > 0 or resent_generation is not null as "is_resent!", null::text as counted_requests,
                case when not is_batch_claim(phase, due_at) then (select diverted_to from recipient_message
                    where notification_id = e.id and diverted_to is not null limit 1) end as diverted_to,
                -- Up to 70 bytes of text are one segment.
                case when starts_with(recipient, '+') and strpos(recipient, '@') = 0
                    and octet_length(content) > 70 + length('{"text":""}') then content end as content,
                -- `exists` runs once, and usually avoids a lookup per row.
                case when exists (select from stats_change)
                    then array(select position from stats_change where notification_id = e.id)
                    else '{}' end as "changes!"
            from (
                select * from entry where accepted_at >= $1 and accepted_at < $2
                union all
                select * from entry where id = any($3)
            ) e
            left join lateral (
                select * from notification_error(id, attempt, phase::text, settled_at, delivery::text, delivery_at)
                -- Skips the function's sort for accepted first claims, which are most rows.
                where phase <> 'sending' or delivery is not null offset 0
            ) error on true
            "#,
            since,
            until,
            ids,
        );
        self.fetch_all(query).await
    }

    /// For up to `limit` changed notifications with ids above `after`, in order: the state before their first logged
    /// change.
    pub(super) async fn previous_states(
        &self,
        after: Uuid,
        limit: i64,
    ) -> Result<Vec<RowState>, LedgerError> {
        let query = sqlx::query_as!(
            RowState,
            r#"
            select notification_id as "id!", accepted_at as "accepted_at!", '' as "channel!",
                provider as "provider!", phone_prefix, phase::phase as "phase!: Phase",
                delivery::delivery as "delivery: Delivery", claim,
                (select name from stats_destination
                    where name = phone_prefix and since <= accepted_at and until > accepted_at limit 1) as destination,
                error.reason, error.code, send_at, last_request_at, settled_at, null::bytea as content, false as "is_resent!",
                null::text as diverted_to,
                (select accepted_requests from stats_resend r where r.notification_id = changed.id) as counted_requests,
                changes as "changes!"
            from (
                select notification_id as id, array_agg(position) as changes from stats_change
                where notification_id > $1 group by 1 order by 1 limit $2
            ) changed
            cross join lateral (
                select * from stats_change where notification_id = changed.id order by position limit 1) first
            left join lateral notification_error(notification_id, attempt, phase, settled_at, delivery, delivery_at)
                error on true
            order by changed.id
            "#,
            after,
            limit,
        );
        self.fetch_all(query).await
    }

    /// The accepted requests of those current states that were resent. A change of one also logs a change of its row.
    pub(super) async fn resends(&self, rows: &[RowState]) -> Result<Resends, LedgerError> {
        let ids: Vec<Uuid> = rows
            .iter()
            .filter(|row| row.is_resent)
            .map(|row| row.id)
            .collect();
        if ids.is_empty() {
            return Ok(Resends::new());
        }
        let requests = self.requests(&ids).await?;
        let resent = self.resent_generations(&ids).await?;
        let accepted = |id| {
            let generation = resent.get(id).copied();
            requests
                .get(id)
                .into_iter()
                .flatten()
                .filter_map(move |request| AcceptedRequest::of(request, generation))
        };
        Ok(ids.iter().map(|id| (*id, accepted(id).collect())).collect())
    }

    /// The acceptances of the first claims among these states. Reading whole batches costs Postgres far less than the
    /// view `notification`, which searches a batch for each row.
    pub(super) async fn acceptances(
        &self,
        mut tokens: Vec<Uuid>,
    ) -> Result<Acceptances, LedgerError> {
        tokens.sort_unstable();
        tokens.dedup();
        if tokens.is_empty() {
            return Ok(Acceptances::new());
        }
        let query = sqlx::query!(
            // If an outcome was written twice, the first comes last and wins.
            "select at, ids from acceptance where token = any($1) order by at + interval '0' desc",
            &tokens,
        );
        let batches = self.fetch_all(query).await?.into_iter();
        let each = batches.flat_map(|batch| batch.ids.into_iter().map(move |id| (id, batch.at)));
        Ok(each.collect())
    }
}
