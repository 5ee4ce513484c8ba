//! Queries that support an operator's decision.

use std::collections::HashMap;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use crate::claim::batch::end_overdue;
use crate::{Ledger, LedgerError, count, seconds};

/// How long an operator holds the rows: enough for one more statement. After that the resolver continues.
const OPERATOR_LEASE: Duration = Duration::from_secs(20);

/// The margin around a request in which unindexed provider ids are searched.
const SEARCH_MARGIN: TimeDelta = TimeDelta::minutes(10);

/// The maximum number of rows read on each side of the first request.
const MAX_NEARBY_ROWS: i64 = 50_000;

/// How many recent acceptance batches (each of up to hundreds of notifications) and entries are scanned for an
/// unindexed id. This takes tens of milliseconds.
const MAX_RECENT_BATCHES: i64 = 2000;
const MAX_RECENT_ROWS: i64 = 20_000;

impl Ledger {
    /// Takes rows in doubt over from the resolver, so that no other process makes a request for them. Returns the
    /// attempt that each of the operator's moves must name.
    ///
    /// A row is skipped if a request may be in flight, if its number of sends differs from the one shown to the
    /// operator, or if it has left `sending`.
    pub async fn take_over_for_operator(
        &self,
        shown: &[(Uuid, u32)],
    ) -> Result<HashMap<Uuid, u32>, LedgerError> {
        let mut shown = shown.to_vec();
        shown.sort_unstable();
        let (ids, sends): (Vec<Uuid>, Vec<i32>) = shown
            .into_iter()
            .map(|(id, sends)| (id, i32::try_from(sends).unwrap_or(i32::MAX)))
            .unzip();
        self.run(async |connection| {
            // Prevents late acceptances of first claims whose lease has expired.
            end_overdue(connection).await?;
            let taken = sqlx::query!(
                "update entry e set
                    attempt = attempt + 1,
                    token = $4,
                    intake_token = coalesce(intake_token, token),
                    doubt_since = coalesce(doubt_since, due_at),
                    doubt_cause = coalesce(doubt_cause, 'worker_lost'),
                    doubt_generation = coalesce(doubt_generation, generation),
                    due_at = now() + make_interval(secs => $3)
                 from unnest($1::uuid[], $2::int[]) as shown(id, sends)
                 where e.id = shown.id and phase = 'sending' and e.sends = shown.sends and due_at is not null
                    and (doubt_since is not null or due_at <= now())
                    and (coalesce(last_request_at <= now(), true)
                        -- A gap only assumes that request, so a cancel need not wait for it.
                        or doubt_cause = 'ledger_restored' and possible_duplicates = 0)
                 returning e.id, attempt",
                &ids,
                &sends,
                seconds(OPERATOR_LEASE),
                self.token(),
            )
            .fetch_all(connection)
            .await?;
            let taken = taken.into_iter();
            Ok(taken.map(|row| (row.id, count(row.attempt))).collect())
        })
        .await
    }

    /// Finds notifications by a provider's message id. Ids of providers that echo our send key are not indexed, and
    /// are found only among recent rows.
    pub async fn find_by_provider_id(&self, provider_id: &str) -> Result<Vec<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"
            select notification_id as "id!" from provider_message where provider_id = $1
            union
            select notification_id from provider_request where provider_id = $1
            union
            select notification_id from resent_message where provider_id = $1
            union
            select ids[array_position(provider_ids, $1)]
            from (select ids, provider_ids from acceptance order by at desc limit $2) recent
            where $1 = any(provider_ids)
            union
            select id from (select id, provider_id from entry order by accepted_at desc limit $3) recent
            where provider_id = $1
            "#,
            provider_id,
            MAX_RECENT_BATCHES,
            MAX_RECENT_ROWS,
        );
        self.fetch_all(query).await
    }

    /// Finds a notification other than `except` with this provider's message id. Unindexed ids are searched only in
    /// and around the period `between`.
    pub async fn find_provider_id_owner(
        &self,
        provider: &str,
        provider_id: &str,
        except: Uuid,
        between: (DateTime<Utc>, DateTime<Utc>),
    ) -> Result<Option<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"
            with known as (
                select notification_id as id from provider_message where provider_id = $2
                union all
                select ids[array_position(provider_ids, $2)] from (
                    (select ids, provider_ids from acceptance
                    where at >= $4 and at < $7 order by at desc limit $6)
                    union all
                    (select ids, provider_ids from acceptance
                    where at >= $7 and at <= $5 order by at limit $6)) near_by
                where $2 = any(provider_ids)
                union all
                select id from (
                    (select id, provider_id from entry
                    where accepted_at >= $4 and accepted_at < $7 order by accepted_at desc limit $6)
                    union all
                    (select id, provider_id from entry
                    where accepted_at >= $7 and accepted_at <= $5 order by accepted_at limit $6)) near_by
                where provider_id = $2
            )
            select e.id as "id!" from entry e
            where e.id = any(array(select id from known)) and e.provider = $1 and e.id <> $3
            union all
            select notification_id from provider_request where provider_id = $2 and provider = $1 and notification_id <> $3
            limit 1
            "#,
            provider,
            provider_id,
            except,
            between.0 - SEARCH_MARGIN,
            between.1 + SEARCH_MARGIN,
            MAX_NEARBY_ROWS,
            between.0,
        );
        self.fetch_optional(query).await
    }
}
