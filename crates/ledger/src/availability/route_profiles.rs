//! The [profiles of routes](nuncio_domain::health::route), shared by all workers, and the requests that they sample.

use std::collections::{BTreeMap, HashMap};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::receipt::{Delivery, FailureCause};
use nuncio_domain::health::route::sample::{Observation, RequestProgress};
use nuncio_domain::health::route::{DeliveryRoute, Detour, RouteProfiles};

/// Sampled requests per statement. Each may need its own acceptance record of up to 8 kB.
const PROGRESS_BATCH: usize = 500;

impl Ledger {
    /// The profiles of all routes: one small row for each.
    pub async fn route_profiles(&self) -> Result<RouteProfiles, LedgerError> {
        Ok(decode(&self.stored_route_profiles().await?))
    }

    async fn stored_route_profiles(&self) -> Result<BTreeMap<DeliveryRoute, String>, LedgerError> {
        let query = sqlx::query!(
            r#"select provider, destination, record::text as "record!" from route_profile"#
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows
            .map(|row| {
                (
                    DeliveryRoute {
                        provider: row.provider,
                        destination: row.destination,
                    },
                    row.record,
                )
            })
            .collect())
    }

    /// Adds observations to their routes' profiles, each by compare-and-set. If that results in a detour, the same
    /// statement makes its `followers` avoid the route: channels, each until its own time.
    pub async fn record_route_observations(
        &self,
        mut pending: BTreeMap<DeliveryRoute, Vec<Observation>>,
        now: DateTime<Utc>,
        followers: impl Fn(&DeliveryRoute, &Detour) -> BTreeMap<String, DateTime<Utc>>,
    ) -> Result<(), LedgerError> {
        while !pending.is_empty() {
            let stored = self.stored_route_profiles().await?;
            let mut profiles = decode(&stored);
            let updates = pending.iter().map(|(route, observations)| {
                let detour = profiles.record(route, observations, now);
                serde_json::json!({
                    "provider": route.provider,
                    "destination": route.destination,
                    "before": stored.get(route),
                    "record": profiles.0.get(route),
                    "followers": detour.map(|detour| followers(route, &detour)),
                })
            });
            let updates = serde_json::Value::from_iter(updates).to_string();
            let query = sqlx::query!(
                "with u as (
                    select * from json_to_recordset($1::text::json)
                        as u(provider text, destination text, before text, record jsonb, followers jsonb)
                 ), written as (
                    insert into route_profile as p (provider, destination, record)
                    select provider, destination, record from u order by 1, 2
                    on conflict (provider, destination) do update set record = excluded.record, updated_at = now()
                    where p.record = (select before::jsonb from u
                        where (u.provider, u.destination) = (p.provider, p.destination))
                    returning provider, destination
                 ), avoided as (
                    insert into failing_route as r (channel, provider, country, recipients, avoided_until)
                    select f.key, provider, destination, '{}', f.value::timestamptz
                    from written join u using (provider, destination), jsonb_each_text(followers) f order by 1, 2, 3
                    on conflict (channel, provider, country) do update set
                        last_at = now(), avoided_until = greatest(r.avoided_until, excluded.avoided_until)
                 )
                 select provider, destination from written",
                updates,
            );
            for row in self.fetch_all(query).await? {
                pending.remove(&DeliveryRoute {
                    provider: row.provider,
                    destination: row.destination,
                });
            }
        }
        Ok(())
    }

    /// Each notification's last request to `provider`, once its acceptance is recorded. A worker samples a request before
    /// that, and an earlier request's failure must not count for it. A delivery resend or a diverted message is left
    /// out: it goes to those who are hard to reach, and would make its spare look bad. Its delivery is a rescue.
    pub async fn request_progress(
        &self,
        provider: &str,
        ids: &[Uuid],
    ) -> Result<HashMap<Uuid, RequestProgress>, LedgerError> {
        let mut progress = HashMap::new();
        for ids in ids.chunks(PROGRESS_BATCH) {
            let query = sqlx::query!(
                r#"select u.id as "id!", r.ended_at as "accepted_at!", r.delivery::delivery as "delivery?: Delivery",
                    r.delivery_at as "delivery_at?", r.cause as "cause?: FailureCause", s.provider as "spare?",
                    s.requested_at as "resent_at?", s.delivery_at as "rescued_at?"
                   from unnest((select $2::uuid[])) as u(id)
                   cross join lateral (
                    select * from notification_requests(u.id)
                    where provider = $1 and resend_reason is null
                        and not exists (select from recipient_message where notification_id = u.id and diverted_to = $1)
                    order by sends desc limit 1) r
                   left join lateral (
                    select provider, requested_at, delivery_at from provider_request
                    where notification_id = u.id and resend_reason is not null and provider <> $1 and delivery = 'delivered'
                    union all
                    select d.provider, d.requested_at, d.delivery_at from recipient_message m, lateral (
                        select * from notification_requests(m.notification_id) offset 0) d
                    where diverted_after = u.id and diverted_to <> $1 and d.provider = diverted_to and d.delivery = 'delivered'
                        and counts_as_rescue is not false
                    limit 1) s on true
                   where r.outcome = 'accepted'"#,
                provider,
                ids,
            );
            for row in self.fetch_all(query).await? {
                let resend_latency = row
                    .rescued_at
                    .zip(row.resent_at)
                    .map(|(end, start)| end - start);
                let request = RequestProgress {
                    accepted_at: row.accepted_at,
                    delivery: row.delivery,
                    delivery_at: row.delivery_at,
                    cause: row.cause,
                    resent_by: row.spare.zip(resend_latency),
                };
                progress.insert(row.id, request);
            }
        }
        Ok(progress)
    }
}

/// A profile that cannot be decoded is learned anew.
fn decode(stored: &BTreeMap<DeliveryRoute, String>) -> RouteProfiles {
    let profiles = stored.iter().map(|(route, json)| {
        (
            route.clone(),
            serde_json::from_str(json).unwrap_or_default(),
        )
    });
    RouteProfiles(profiles.collect())
}
