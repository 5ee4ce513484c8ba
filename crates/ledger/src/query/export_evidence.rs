//! What the ledger knows of the messages in a provider's export or log.
//!
//! Sessions run without hash joins, so these statements only follow indexes, and the caller joins in memory.

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use crate::{Ledger, LedgerError};
use nuncio_domain::phase::Phase;

/// Rows read by one statement.
const PAGE: usize = 5000;

/// A notification accepted this close to a record's time may explain it: requests take time, and clocks differ.
pub const NEARBY: TimeDelta = TimeDelta::minutes(10);

/// The most rows read on each side of a moment, which bounds the cost of a lookup on a busy ledger.
const MAX_NEARBY_ROWS: i64 = 20_000;

/// A notification that a provider has, or may have.
#[derive(Clone, Debug)]
pub struct Requested {
    pub id: Uuid,
    pub channel: String,
    /// Empty if it was erased.
    pub recipient: String,
    pub phase: Phase,
    /// The provider of its last attempt.
    pub provider: String,
    pub provider_id: Option<String>,
    /// The providers of its recorded requests, if it was resent.
    pub providers: Vec<String>,
    /// The provider itself, not an operator, said that it was sent.
    pub is_confirmed: bool,
    /// When requests for it can have been made.
    pub between: (DateTime<Utc>, DateTime<Utc>),
}

impl Ledger {
    /// The notifications that own these records of a provider's log, each given by its id and recipient. Only covers
    /// providers whose ids are indexed.
    pub async fn record_owners(
        &self,
        provider: &str,
        records: &[(&str, Option<&str>)],
    ) -> Result<Vec<(String, Uuid)>, LedgerError> {
        let (ids, recipients): (Vec<&str>, Vec<Option<&str>>) = records.iter().copied().unzip();
        self.run(async |connection| {
            sqlx::query!(
                r#"select u.id as "provider_id!", o.id as "owner!"
                   from unnest($2::text[], $3::text[]) as u(id, recipient), message_owners($1, u.id, u.recipient) o"#,
                provider,
                &ids as &[&str],
                &recipients as &[Option<&str>],
            )
            .map(|row| (row.provider_id, row.owner))
            .fetch_all(connection)
            .await
        })
        .await
    }

    /// This notification, and the requested ones to its recipient that are open, or were accepted at about the time of
    /// its acceptance or its requests. Recipients have no index.
    pub async fn requested_nearby(&self, id: Uuid) -> Result<Vec<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"
            with own as (
                select lower(recipient) as recipient, accepted_at, first_request_at, last_request_at
                from entry where id = $1
            ), moments as (
                select min(at) as at
                from own, unnest(array[accepted_at, first_request_at, last_request_at]) at
                group by floor(extract(epoch from at - accepted_at)::float8 / ($2::float8 / 2))
            )
            select id as "id!" from (
                select near.* from moments, lateral (
                    (select id, recipient, last_request_at from entry
                    where accepted_at < at and accepted_at > at - make_interval(secs => $2)
                    order by accepted_at desc limit $3)
                    union all
                    (select id, recipient, last_request_at from entry
                    where accepted_at >= at and accepted_at < at + make_interval(secs => $2)
                    order by accepted_at limit $3)) near
                union all
                select id, recipient, last_request_at from entry where due_at is not null and attempt > 0
                union all
                select id, recipient, last_request_at from entry where parked_at is not null
                union all
                -- A resend may come long after the acceptance.
                select resent.* from moments, lateral (
                    select e.id, e.recipient, e.last_request_at
                    from provider_request r join entry e on e.id = r.notification_id
                    where r.recorded_at > at - make_interval(secs => $2) and r.recorded_at < at + make_interval(secs => $2)
                        and r.outcome = 'unknown'
                    order by r.recorded_at limit $3) resent
            ) similar_rows
            where last_request_at is not null and lower(recipient) = (select recipient from own)
            union select $1
            "#,
            id,
            NEARBY.as_seconds_f64(),
            MAX_NEARBY_ROWS,
        );
        self.fetch_all(query).await
    }

    /// Visits the notifications accepted in a period for which a request was made, to any provider.
    pub async fn requested_between(
        &self,
        (start, end): (DateTime<Utc>, DateTime<Utc>),
        mut visit: impl FnMut(Requested),
    ) -> Result<(), LedgerError> {
        let mut cursor = Some((start, Uuid::nil()));
        while let Some((at, id)) = cursor {
            let page = self.run(async |connection| {
                sqlx::query!(
                    r#"
                    select id as "id!", channel as "channel!", recipient as "recipient!", phase as "phase!: Phase", provider_id,
                        accepted_at as "accepted_at!", provider as "provider!",
                        sends > 0 or phase <> 'queued' or doubt_since is not null as "is_wanted!",
                        coalesce(settled_by not in ('person', 'inferred'), false) as "is_confirmed!",
                        -- The provider also has the earlier generations of a resent notification.
                        coalesce(case when generation = 1 then first_request_at end, accepted_at) as "first!",
                        -- A lease may end long after the response.
                        greatest(least(last_request_at, settled_at), resent.ended_at) as last, resent.providers
                    from notification n cross join lateral (
                        select max(r.ended_at) as ended_at, array_agg(r.provider) as providers from provider_request r
                        where n.possible_duplicates > 0 and r.notification_id = n.id
                            and r.outcome in ('unknown', 'accepted')) resent
                    where id = any(array(
                        select id from entry where accepted_at between $1 and $3 and (accepted_at > $1 or id > $2)
                        order by accepted_at, id limit $4
                    ))
                    "#,
                    at,
                    id,
                    end,
                    PAGE as i64,
                )
                .fetch_all(connection)
                .await
            });
            let page = page.await?;
            cursor = page
                .iter()
                .map(|row| (row.accepted_at, row.id))
                .max()
                .filter(|_| page.len() == PAGE);
            for row in page.into_iter().filter(|row| row.is_wanted) {
                visit(Requested {
                    id: row.id,
                    channel: row.channel,
                    recipient: row.recipient,
                    phase: row.phase,
                    provider: row.provider,
                    provider_id: row.provider_id,
                    providers: row.providers.unwrap_or_default(),
                    is_confirmed: row.is_confirmed,
                    between: (row.first, row.last.unwrap_or(row.first).max(row.first)),
                });
            }
        }
        Ok(())
    }

    /// One field of the content, such as `subject` or `extended/message_id`, of those notifications that have it.
    pub async fn content_field(
        &self,
        ids: &[Uuid],
        field: &str,
    ) -> Result<Vec<(Uuid, String)>, LedgerError> {
        let query = sqlx::query!("select id, content from entry where id = any($1)", ids);
        let pointer = format!("/{field}");
        let fields = self.fetch_all(query).await?.into_iter().filter_map(|row| {
            let content: serde_json::Value = serde_json::from_slice(&row.content).ok()?;
            Some((row.id, content.pointer(&pointer)?.as_str()?.to_owned()))
        });
        Ok(fields.collect())
    }
}
