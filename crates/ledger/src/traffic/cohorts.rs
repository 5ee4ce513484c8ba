//! Recent outcomes by the time of sending, for the health rules.

use std::collections::BTreeSet;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use serde::Deserialize;

use crate::stats::StatsQuery;
use crate::{Ledger, LedgerError};
use nuncio_domain::health::acknowledgement::Acknowledgement;
use nuncio_domain::health::cohort::{Cohort, Rescues};
use nuncio_domain::health::incident::fault::ROUTE_CODES;
use nuncio_domain::health::{FindingCode, Level};
use nuncio_domain::recipient::country;
use nuncio_domain::send::failure::ATTEMPTS_EXHAUSTED;
use nuncio_domain::stats::period::{DAY, HOUR, Resolution, ceil, cover, floor};
use nuncio_domain::stats::{REQUEST_PREFIX, RESCUE_PREFIX, Totals};

/// Beyond this many hourly rollups and [`CohortPeriods::by_hour`], cohorts last a day. A week of a small shop has fewer.
const MAX_HOURLY_ROWS: i64 = 10_000;

/// Older refusals each count as another person.
const MAX_REFUSALS: i64 = 10_000;

/// How far back cohorts reach.
#[derive(Clone, Copy, Debug)]
pub struct CohortPeriods {
    pub lookback: TimeDelta,
    /// For at least this long, a cohort lasts at most an hour.
    pub by_hour: TimeDelta,
    /// For at least this long, a cohort lasts a minute.
    pub by_minute: TimeDelta,
}

/// A recorded finding about a route. Its rule looks back to its first failure, for up to a day, so falling
/// traffic cannot lower it.
#[derive(Clone, Debug, Deserialize)]
pub struct OpenRate {
    pub code: String,
    pub channel: Option<String>,
    pub provider: String,
    pub country: Option<String>,
    pub level: Level,
    pub since: DateTime<Utc>,
}

/// The result of [`Ledger::cohorts`].
#[derive(Clone, Debug)]
pub struct RecentCohorts {
    /// The database's clock.
    pub now: DateTime<Utc>,
    /// The counts are current up to this time. `None` if nothing has been collected.
    pub counted_until: Option<DateTime<Utc>>,
    /// In no particular order.
    pub cohorts: Vec<Cohort>,
    pub open_rates: Vec<OpenRate>,
}

impl Ledger {
    /// The cohorts of these channels and providers.
    pub async fn cohorts(
        &self,
        channels: &[String],
        providers: &[String],
        acknowledgements: &[Acknowledgement],
        periods: CohortPeriods,
    ) -> Result<RecentCohorts, LedgerError> {
        let coverage = self
            .stats(&StatsQuery::last(Duration::ZERO, &[]))
            .await?
            .coverage;
        let now = coverage.now;
        let codes = ROUTE_CODES.map(FindingCode::as_str);
        let limits = sqlx::query!(
            "select max((select at from stats_rollup where seconds = 3600 and detail = level and at >= $1
                    order by at desc offset $2 limit 1)) as hours_since,
                (select json_agg(f)::text from (
                    select code, channel, provider, country, coalesce(counted_since, began_at) as since,
                        case when is_critical then 'critical' else 'warning' end as level
                    from finding where ended_at is null and code = any($3) and provider is not null) f) as open_rates
             from unnest('{1,4}'::int2[]) level",
            now - periods.lookback,
            MAX_HOURLY_ROWS,
            &codes as &[&str],
        );
        let limits = self.fetch_one(limits).await?;
        let open_rates: Vec<OpenRate> = limits
            .open_rates
            .and_then(|json| serde_json::from_str(&json).ok())
            .unwrap_or_default();
        let splits = acknowledgements
            .iter()
            .map(|ack| ack.at)
            .chain(open_rates.iter().map(|it| it.since));
        let bounds = period_bounds(periods, now, limits.hours_since, splits);
        let (starts, spans): (Vec<_>, Vec<_>) = std::iter::zip(&bounds, bounds.iter().skip(1))
            .flat_map(|(&start, &end)| cover(start, end).into_iter().map(move |span| (start, span)))
            .unzip();
        let query = sqlx::query!(
            r#"select start as "start!", channel as "channel!", provider as "provider!", nullif(country, '') as country,
                domain, array_agg(status) as "statuses!", array_agg(count) as "counts!"
             from (
                select start, channel, provider, country, nullif(domain, 'other') as domain,
                    replace(status, $8, '') as status, sum(count)::bigint as count
                from (
                    select start, r.*
                    from unnest($3::timestamptz[], $4::int[], $5::timestamptz[], $6::timestamptz[]) s(start, seconds, since, until)
                    cross join lateral (select * from stats_rows(s.seconds, 1::int2, s.since, s.until, true) offset 0) r
                    union all
                    select at, * from stats_rows(60, 1::int2, $7, 'infinity', true)
                ) buckets
                where channel = any($1) and provider = any($2)
                group by 1, 2, 3, 4, 5, 6) sums
             where count > 0 group by 1, 2, 3, 4, 5"#,
            channels,
            providers,
            &starts,
            &Vec::from_iter(spans.iter().map(|span| span.resolution.seconds)),
            &Vec::from_iter(spans.iter().map(|span| span.since)),
            &Vec::from_iter(spans.iter().map(|span| span.until)),
            bounds.last(),
            REQUEST_PREFIX,
        );
        let cohorts = self.fetch_all(query).await?.into_iter().map(|row| {
            let (mut totals, mut rescues) = (Totals::default(), Totals::default());
            for (status, count) in row.statuses.iter().zip(row.counts) {
                let count = u64::try_from(count).unwrap_or_default();
                match status.strip_prefix(RESCUE_PREFIX) {
                    Some(status) => rescues.add(status, count),
                    None => totals.add(status, count),
                }
            }
            Cohort {
                start: row.start,
                channel: row.channel,
                provider: row.provider,
                country: row.country,
                domain: row.domain,
                refused: totals.refused,
                repeated_refusals: 0,
                sent: totals.sent,
                reported: totals.sent - totals.without_receipt,
                delivered: totals.delivered,
                deferred: totals.deferred,
                undelivered: totals.undelivered,
                bounced: totals.bounced,
                complained: totals.complained,
                rescues: Rescues {
                    sent: rescues.sent,
                    delivered: rescues.delivered,
                    deferred: rescues.deferred,
                    undelivered: rescues.undelivered,
                },
            }
        });
        Ok(RecentCohorts {
            now,
            counted_until: coverage.as_of,
            cohorts: cohorts.collect(),
            open_rates,
        })
    }

    /// Sets [`Cohort::repeated_refusals`], from the latest 10,000 failures of these channels.
    pub async fn mark_repeated_refusals(
        &self,
        cohorts: &mut [Cohort],
        channels: &[String],
        lookback: TimeDelta,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            r#"select channel as "channel!", provider as "provider!", recipient as "recipient!",
                (array_agg(settled_at order by settled_at desc))[2:] as "earlier!"
             from (select id, channel, provider, recipient, settled_at from entry
                where phase = 'failed' and phase <> 'sent' and settled_at >= now() - make_interval(secs => $2)
                    -- A refusal that the statistics lack must not stand for its person.
                    and settled_at <= (select max(counted_until) from stats_state) and channel = any($1)
                order by settled_at desc limit $3) e
             where recipient <> no_recipient()
                and (select true from error_detail where notification_id = e.id and reason = $4 limit 1) is null
             group by 1, 2, 3 having count(*) > 1"#,
            channels,
            lookback.as_seconds_f64(),
            MAX_REFUSALS,
            ATTEMPTS_EXHAUSTED,
        );
        for person in self.fetch_all(query).await? {
            let country = country::of(&person.recipient);
            let domain = person.recipient.rsplit_once('@').map(|(_, domain)| domain);
            let mut own = Vec::from_iter(cohorts.iter_mut().filter(|it| {
                (&it.channel, &it.provider) == (&person.channel, &person.provider)
                    && it.refused > 0
                    && it.country.as_deref().is_none_or(|it| Some(it) == country)
                    && it.domain.as_deref().is_none_or(|it| Some(it) == domain)
            }));
            // Within a period, a cohort that names the destination comes last, and so is found first.
            own.sort_by_key(|it| (it.start, it.country.is_some() || it.domain.is_some()));
            for at in person.earlier {
                if let Some(cohort) = own.iter_mut().rfind(|it| it.start <= at) {
                    cohort.repeated_refusals += 1;
                }
            }
        }
        Ok(())
    }
}

/// Where cohorts begin. Older ones are longer, which bounds their number: a minute after the last bound, five minutes
/// for at least an hour, an hour back to `hours_since`, and then a day. None spans one of `splits`: an
/// acknowledgement, or a finding's first failure, which the healthy part of its hour would otherwise hide.
fn period_bounds(
    periods: CohortPeriods,
    now: DateTime<Utc>,
    hours_since: Option<DateTime<Utc>>,
    splits: impl Iterator<Item = DateTime<Utc>>,
) -> BTreeSet<DateTime<Utc>> {
    let (first, last) = (
        now - periods.lookback,
        floor(now - periods.by_minute - TimeDelta::minutes(5), 300),
    );
    let mut bounds: BTreeSet<_> = splits
        .map(|at| ceil(at, Resolution::finest_at(at, now).seconds))
        .filter(|at| (first..last).contains(at))
        .collect();
    for (since, seconds) in [
        (first, DAY.seconds),
        (
            hours_since.unwrap_or(first).min(now - periods.by_hour),
            HOUR.seconds,
        ),
        (floor(now - TimeDelta::hours(1), HOUR.seconds), 300),
    ] {
        let starts =
            (0..).map(|index| ceil(since, seconds) + TimeDelta::seconds(seconds.into()) * index);
        bounds.extend(starts.take_while(|start| *start <= last));
    }
    bounds
}
