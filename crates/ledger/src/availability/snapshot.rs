//! Reads everything that stops or diverts sending, in one statement.
//!
//! The statement returns one row, with an array of records for each kind. Records are decoded by position, so each
//! `…Record` lists its fields in the order of its subquery.

use chrono::{DateTime, Utc};

use super::breakers::UnavailableProvider;
use super::routes::{AvoidedRoute, FailingProvider};
use crate::operator::blocks::BlockedRange;
use crate::operator::pauses::{Pause, PauseTarget};
use crate::suppression::categories::CategoryChange;
use crate::{Ledger, LedgerError, age, count};
use nuncio_domain::send::breaker::TripCause;
use nuncio_domain::send::route::CountryRoute;

/// Unavailable providers, active pauses, blocked ranges and avoided routes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AvailabilitySnapshot {
    /// Ordered by name. A pause is independent of this.
    pub unavailable: Vec<UnavailableProvider>,
    pub pauses: Vec<Pause>,
    pub blocks: Vec<BlockedRange>,
    pub avoided: Vec<AvoidedRoute>,
    pub failing: Vec<FailingProvider>,
}

/// `named_query!` for an [`AvailabilitySnapshot`]. `$columns` continues the select list.
macro_rules! availability_query {
    ($title:literal, { $($own:tt)* }, $columns:literal) => {{
        use $crate::availability::snapshot as records;
        $crate::named_query::named_query!(
            $title,
            {
                "run_length": "int" = nuncio_domain::send::attribution::RUN_LENGTH.cast_signed(),
                "block_part": "text" = $crate::operator::blocks::PART,
                $($own)*
            },
            r#",
            active_pause as (
                select distinct on (part, name) part, name, since, case when old_category is null then until end as until,
                    paused_by, reason, old_category, new_category
                from pause where ended_at is null and coalesce(until > now(), true)
                order by part, name, old_category is null, until desc nulls first, since desc
            )
            select now() as "now!",
                array(select (provider, cause, detail, closed_since, times,
                        greatest(extract(epoch from opens_at - now()), 0)::float8,
                        greatest(extract(epoch from probe_ends_at - now()), 0)::float8, probed_at)
                    from closed_provider order by provider) as "breakers!: Vec<records::BreakerRecord>",
                array(select (part, name, since, until, paused_by, reason, old_category, new_category) from active_pause
                    where part <> arg.block_part order by part, name) as "pauses!: Vec<records::PauseRecord>",
                array(select (name, since, paused_by, reason) from active_pause
                    where part = arg.block_part order by name) as "blocks!: Vec<records::BlockRecord>",
                array(select (channel, provider, country, avoided_until,
                        cardinality(recipients) < arg.run_length and exists (select from route_profile p
                            where (p.provider, destination) = (r.provider, country) and record->>'was_late' = 'true'))
                    from failing_route r where avoided_until > now()
                    order by provider, channel, country) as "routes!: Vec<records::AvoidedRouteRecord>",
                array(select (provider, record::text) from failing_provider
                    order by provider) as "failing!: Vec<records::FailingProviderRecord>"
            "#,
            $columns,
            " from arg"
        )
    }};
}
pub(crate) use availability_query;

impl Ledger {
    /// Reads the snapshot for a command. Running processes get it from [`Ledger::poll`].
    pub async fn availability_snapshot(&self) -> Result<AvailabilitySnapshot, LedgerError> {
        let row = self
            .fetch_one(availability_query!("read availability", {}, ""))
            .await?;
        Ok(AvailabilitySnapshot::from_records(
            row.now,
            row.breakers,
            row.pauses,
            row.blocks,
            row.routes,
            row.failing,
        ))
    }
}

#[derive(Debug, sqlx::Type)]
pub(crate) struct BreakerRecord {
    provider: String,
    cause: String,
    detail: String,
    since: DateTime<Utc>,
    times: i32,
    pause_left: f64,
    probe_left: f64,
    probed_at: Option<DateTime<Utc>>,
}

#[derive(Debug, sqlx::Type)]
pub(crate) struct PauseRecord {
    part: String,
    name: String,
    since: DateTime<Utc>,
    until: Option<DateTime<Utc>>,
    by: String,
    reason: String,
    old_category: Option<String>,
    new_category: Option<String>,
}

#[derive(Debug, sqlx::Type)]
pub(crate) struct BlockRecord {
    prefix: String,
    since: DateTime<Utc>,
    by: String,
    reason: String,
}

#[derive(Debug, sqlx::Type)]
pub(crate) struct AvoidedRouteRecord {
    channel: String,
    provider: String,
    country: String,
    until: DateTime<Utc>,
    is_only_late: bool,
}

#[derive(Debug, sqlx::Type)]
pub(crate) struct FailingProviderRecord {
    provider: String,
    json: String,
}

impl AvailabilitySnapshot {
    pub(crate) fn from_records(
        now: DateTime<Utc>,
        breakers: Vec<BreakerRecord>,
        pauses: Vec<PauseRecord>,
        blocks: Vec<BlockRecord>,
        routes: Vec<AvoidedRouteRecord>,
        failing: Vec<FailingProviderRecord>,
    ) -> Self {
        let unavailable = breakers.into_iter().map(|it| UnavailableProvider {
            provider: it.provider,
            cause: TripCause::from_name(&it.cause).unwrap_or(TripCause::Failing),
            detail: it.detail,
            since: it.since,
            times: count(it.times),
            pause_left: age(it.pause_left),
            probe_left: age(it.probe_left),
            probed_at: it.probed_at,
            now,
        });
        let pauses = pauses.into_iter().filter_map(|it| {
            Some(Pause {
                // A later release may pause other things.
                part: PauseTarget::from_name(&it.part)?,
                name: it.name,
                since: it.since,
                until: it.until,
                by: it.by,
                reason: it.reason,
                category_change: it.old_category.map(|old| CategoryChange {
                    old,
                    new: it.new_category,
                }),
                now,
            })
        });
        let blocks = blocks.into_iter().map(|it| BlockedRange {
            prefix: it.prefix,
            since: it.since,
            by: it.by,
            reason: it.reason,
        });
        let avoided = routes.into_iter().map(|it| AvoidedRoute {
            route: CountryRoute {
                channel: it.channel,
                provider: it.provider,
                country: it.country,
            },
            until: it.until,
            is_only_late: it.is_only_late,
            now,
        });
        let failing = failing
            .into_iter()
            .map(|it| FailingProvider::read(it.provider, &it.json, now));
        Self {
            unavailable: unavailable.collect(),
            pauses: pauses.collect(),
            blocks: blocks.collect(),
            avoided: avoided.collect(),
            failing: failing.collect(),
        }
    }
}
