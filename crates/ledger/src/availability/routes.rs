//! The evidence for [`nuncio_domain::send::route::prefer`], shared by all workers.

use std::collections::BTreeSet;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::send::attribution::RUN_LENGTH;
use nuncio_domain::send::avoidance::{ProviderEvent, ProviderRecord};
use nuncio_domain::send::route::{CountryRoute, ROUTE_WAIT};

/// A provider's record, as of `now` by the database's clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailingProvider {
    pub provider: String,
    pub record: ProviderRecord,
    pub now: DateTime<Utc>,
}

/// A route that is avoided at `now`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AvoidedRoute {
    pub route: CountryRoute,
    /// Its deliveries were late, and it has no run of failures.
    pub is_only_late: bool,
    pub until: DateTime<Utc>,
    pub now: DateTime<Utc>,
}

impl FailingProvider {
    /// A record that cannot be decoded is that of a healthy provider, and the next failure replaces it.
    pub(super) fn read(provider: String, json: &str, now: DateTime<Utc>) -> Self {
        let record = serde_json::from_str(json).unwrap_or_default();
        Self {
            provider,
            record,
            now,
        }
    }
}

impl Ledger {
    /// Applies an event to a provider's record. Returns the record before, and the result.
    pub async fn record_provider_event(
        &self,
        provider: &str,
        event: ProviderEvent,
    ) -> Result<(ProviderRecord, FailingProvider), LedgerError> {
        loop {
            let query = sqlx::query!(
                r#"select (select record::text from failing_provider where provider = $1), now() as "now!""#,
                provider,
            );
            let stored = self.fetch_one(query).await?;
            let json = stored.record.as_deref();
            let mut current =
                FailingProvider::read(provider.to_owned(), json.unwrap_or_default(), stored.now);
            let before = current.record;
            current.record = before.after(event, stored.now);
            let query = sqlx::query!(
                "insert into failing_provider as f (provider, record) values ($1, $2::text::jsonb)
                 on conflict (provider) do update set record = excluded.record, updated_at = now()
                 where f.record = $3::text::jsonb",
                provider,
                // Serializing times and numbers cannot fail.
                serde_json::to_string(&current.record).unwrap_or_default(),
                json,
            );
            if current.record == before || self.execute(query).await? == 1 {
                return Ok((before, current));
            }
        }
    }

    /// Stops avoiding a provider and its routes, until their next failure. Returns whether any was avoided.
    /// Safe to retry after an error.
    pub async fn end_avoidance(&self, provider: &str) -> Result<bool, LedgerError> {
        let (before, _) = self
            .record_provider_event(provider, ProviderEvent::Ended)
            .await?;
        let query = sqlx::query!(
            "with profiles as (
                update route_profile set record = record || jsonb_build_object('avoided_until', now())
                where provider = $1 and (record->>'avoided_until')::timestamptz > now())
             update failing_route set avoided_until = null where provider = $1 and avoided_until > now()",
            provider,
        );
        Ok(self.execute(query).await? > 0 || before.avoidance.is_some())
    }

    /// Keeps a notification's resends in doubt with its current provider. The history line shows the refusal,
    /// even if its outcome is never recorded.
    /// Safe to retry after an error.
    pub async fn pin_resends(&self, id: Uuid) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "with pin as (update entry set is_pinned = true where id = $1 and is_pinned is null)
             insert into history (notification_id, attempt, actor, event, code, detail)
             select id, attempt, 'ledger', 'decision', 'pinned', 'refused, so no other provider may resend it'
             from entry where id = $1 and phase = 'sending'
                and not exists (select from history where notification_id = $1 and code = 'pinned')",
            id,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Records a recipient whom the route did not reach, and avoids the route if that completes a run. Only a delivery
    /// ends the run, so once the route is used again, its first failure is enough, and lengthens the wait.
    /// Safe to retry after an error.
    pub async fn record_route_failure(
        &self,
        route: &CountryRoute,
        recipient: &str,
    ) -> Result<(), LedgerError> {
        // The difference is the previous wait, or less after a delivery. Concurrent callers compute the same next one.
        let query = sqlx::query!(
            r#"select greatest(extract(epoch from avoided_until - last_at), 0)::float8 as "seconds!",
                (avoided_until > now()) is true as "is_avoided!"
               from failing_route where (channel, provider, country) = ($1, $2, $3)"#,
            route.channel,
            route.provider,
            route.country,
        );
        let wait = self
            .fetch_optional(query)
            .await?
            .map_or(ROUTE_WAIT.first, |row| {
                let previous = Duration::try_from_secs_f64(row.seconds).unwrap_or(ROUTE_WAIT.max);
                if row.is_avoided {
                    previous.clamp(ROUTE_WAIT.first, ROUTE_WAIT.max)
                } else {
                    ROUTE_WAIT.after(previous)
                }
            });
        let query = sqlx::query!(
            "insert into failing_route as r (channel, provider, country, recipients)
             values ($1, $2, $3, array[$4::bytea])
             on conflict (channel, provider, country) do update set
                recipients = (excluded.recipients || array_remove(r.recipients, $4))[1:$5],
                last_at = now(),
                avoided_until = case when cardinality(array_remove(r.recipients, $4)) + 1 >= $5
                    then now() + make_interval(secs => $6) else r.avoided_until end",
            route.channel,
            route.provider,
            route.country,
            self.list_key().await?.hash(recipient),
            RUN_LENGTH.cast_signed(),
            seconds(wait),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Ends the runs of routes that have delivered. One that is avoided stays so, since the delivery may be an old one.
    /// Returns whether receipts have blamed the account of any of these providers.
    /// Safe to retry after an error.
    pub async fn clear_route_failures(
        &self,
        routes: &BTreeSet<CountryRoute>,
    ) -> Result<bool, LedgerError> {
        let column =
            |field: fn(&CountryRoute) -> &str| routes.iter().map(field).collect::<Vec<_>>();
        let channels = column(|route| &route.channel);
        let providers = column(|route| &route.provider);
        let countries = column(|route| &route.country);
        let query = sqlx::query_scalar!(
            r#"with cleared as (update failing_route set recipients = '{}' where (channel, provider, country) in (
                select channel, provider, country
                -- Subqueries keep the plan cached: see `schema::session`.
                from unnest((select $1::text[]), (select $2::text[]), (select $3::text[])) as u(channel, provider, country)
                join failing_route using (channel, provider, country)
                where recipients <> '{}' order by 1, 2, 3 for update of failing_route))
             select exists (select from account_refusal where provider = any((select $2)::text[])) as "is_blamed!""#,
            &channels as &[&str],
            &providers as &[&str],
            &countries as &[&str],
        );
        self.fetch_one(query).await
    }
}
