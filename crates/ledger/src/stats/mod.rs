//! Delivery statistics: reading the rollups that running processes maintain.
//!
//! `collect` counts each notification once, in order of `accepted_at`. A trigger logs the previous state of every later
//! change, by a worker of any version, and `collect` replaces that state's contribution with the current one. Each step
//! is one statement fenced by `stats_state.version`, so any number of processes may collect.
//!
//! After a crash, the percentiles count the end of the worker's lease as the time of sending.

mod collect;
mod coverage;
mod destinations;
mod rows;
mod state;
mod write;

use std::collections::BTreeMap;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};

pub use self::collect::StatsPass;
pub use self::coverage::Coverage;
use self::destinations::DestinationNames;
use super::query::filter::Moment;
use super::{Ledger, LedgerError};
use crate::named_query::named_query;
use nuncio_domain::recipient::country;
use nuncio_domain::stats::period::{self, DAY, MINUTE, RESOLUTIONS, Resolution, Span};
use nuncio_domain::stats::{
    Dimension, GroupKey, Histogram, REPLACED_PREFIX, REQUEST_PREFIX, RESCUE_PREFIX, Totals, rollup,
};

/// A period, a grouping and filters.
#[derive(Clone, Debug)]
pub struct StatsQuery {
    /// The start of the period.
    pub since: Moment,
    /// Its end. Defaults to now.
    pub until: Option<Moment>,
    pub by: Vec<Dimension>,
    /// Only notifications with these values. A domain or prefix must be a named one.
    pub scope: GroupKey,
}

impl StatsQuery {
    /// Everything in the `period` up to now.
    #[must_use]
    pub fn last(period: Duration, by: &[Dimension]) -> Self {
        Self {
            since: Moment::Ago(period),
            until: None,
            by: by.to_vec(),
            scope: GroupKey::default(),
        }
    }

    fn selects_destination(&self) -> bool {
        self.scope.domain.is_some() || self.scope.prefix.is_some()
    }

    fn range(&self, now: DateTime<Utc>) -> (DateTime<Utc>, DateTime<Utc>) {
        let until = self.until.map_or(now, |until| until.at(now).min(now));
        (self.since.at(now).min(until), until)
    }
}

/// One group's totals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatsGroup {
    /// What it has in common.
    pub key: GroupKey,
    pub totals: Totals,
}

/// Totals over a period.
#[derive(Clone, Debug)]
pub struct StatsReport {
    /// The period, and how much of it is known.
    pub coverage: Coverage,
    /// Sorted by key.
    pub groups: Vec<StatsGroup>,
    /// Empty unless the query involves domains or prefixes.
    names: DestinationNames,
}

impl StatsReport {
    /// The sum of all groups.
    #[must_use]
    pub fn total(&self) -> Totals {
        let mut total = Totals::default();
        (self.groups.iter()).for_each(|group| total.merge(&group.totals));
        total
    }

    /// The country, domain and prefix under which this report counts a notification to this recipient.
    #[must_use]
    pub fn recipient_key(&self, to: &str, accepted_at: DateTime<Utc>) -> GroupKey {
        let name = self.names.of(to, accepted_at);
        let is_email = to.contains('@');
        GroupKey {
            country: country::of(to).map(str::to_owned),
            domain: is_email.then(|| name.to_owned()),
            prefix: (!is_email).then(|| name.to_owned()),
            ..GroupKey::default()
        }
    }
}

/// One group's totals over time.
#[derive(Clone, Debug)]
pub struct StatsLine {
    /// What the group has in common.
    pub key: GroupKey,
    /// One per step. `None` where nothing was collected.
    pub points: Vec<Option<Totals>>,
}

/// Totals per step of a period.
#[derive(Clone, Debug)]
pub struct StatsSeries {
    /// The period, and how much of it is known.
    pub coverage: Coverage,
    /// The start of each step.
    pub starts: Vec<DateTime<Utc>>,
    /// Sorted by key. Exactly one if nothing is grouped by.
    pub lines: Vec<StatsLine>,
}

/// Totals by group and by the start of their step, in seconds since the epoch.
type Sums = BTreeMap<GroupKey, BTreeMap<i64, Totals>>;

impl Ledger {
    /// Totals by group. The period is rounded outwards to the finest buckets that are still kept.
    pub async fn stats(&self, query: &StatsQuery) -> Result<StatsReport, LedgerError> {
        let state = self.stats_state().await?;
        let now = state.now;
        let (since, until) = query.range(now);
        let since = period::floor(since, Resolution::finest_at(since, now).seconds);
        let until = period::ceil(until, Resolution::finest_at(until, now).seconds);
        let mut coverage = Coverage::of(&state, since, until, DAY);
        // The current day's bucket ends now, and replaces many smaller ones.
        let end = match until >= now {
            true => period::ceil(until, DAY.seconds),
            false => until,
        };
        let sums = match coverage.as_of {
            Some(_) => self.sum(query, &period::cover(since, end), None).await?,
            None => Sums::new(),
        };
        coverage.is_unnamed = sums.is_empty() && query.selects_destination();
        let groups = sums.into_iter().map(|(key, mut steps)| StatsGroup {
            key,
            totals: steps.remove(&0).unwrap_or_default(),
        });
        let groups = groups.collect();
        let is_by_destination = query
            .by
            .iter()
            .any(|by| matches!(by, Dimension::Domain | Dimension::Prefix));
        let names = if is_by_destination || query.selects_destination() {
            self.destination_names().await?
        } else {
            DestinationNames::default()
        };
        Ok(StatsReport {
            coverage,
            groups,
            names,
        })
    }

    /// Totals by group and `step`, which is rounded down to whole minutes. Steps are aligned to the epoch.
    pub async fn stats_series(
        &self,
        query: &StatsQuery,
        step: Duration,
    ) -> Result<StatsSeries, LedgerError> {
        let state = self.stats_state().await?;
        let step = i32::try_from(step.as_secs()).unwrap_or(i32::MAX);
        let step = (step - step % MINUTE.seconds).max(MINUTE.seconds);
        let mut dividing = RESOLUTIONS.into_iter();
        let resolution = dividing.rfind(|one| step % one.seconds == 0);
        let resolution = resolution.unwrap_or(MINUTE);
        let (since, until) = query.range(state.now);
        let (since, until) = (period::floor(since, step), period::ceil(until, step));
        let coverage = Coverage::of(&state, since, until, resolution);
        let span = Span {
            resolution,
            since,
            until,
        };
        let mut sums = match coverage.as_of {
            Some(_) => self.sum(query, &[span], Some(step)).await?,
            None => Sums::new(),
        };
        if query.by.is_empty() {
            sums.entry(GroupKey::default()).or_default();
        }
        let next = |start: &DateTime<Utc>| Some(*start + TimeDelta::seconds(step.into()));
        let starts = std::iter::successors(Some(since), next);
        let starts: Vec<DateTime<Utc>> = starts.take_while(|start| *start < until).collect();
        let lines = sums.into_iter().map(|(key, mut steps)| {
            let points = starts.iter().map(|start| {
                let totals = steps.remove(&start.timestamp()).unwrap_or_default();
                coverage.includes(*start).then_some(totals)
            });
            let points = points.collect();
            StatsLine { key, points }
        });
        let lines = lines.collect();
        Ok(StatsSeries {
            coverage,
            starts,
            lines,
        })
    }

    /// Sums the rollups in `spans`. Without a `step`, everything is in step 0.
    async fn sum(
        &self,
        query: &StatsQuery,
        spans: &[Span],
        step: Option<i32>,
    ) -> Result<Sums, LedgerError> {
        let [channel, provider, country, domain, prefix, error] =
            Dimension::ALL.map(|one| query.by.contains(&one));
        let counts_requests = provider || query.scope.provider.is_some();
        let with_destinations = domain || prefix || query.selects_destination();
        let detail = rollup::detail(
            country || query.scope.country.is_some() || with_destinations,
            error || query.scope.error.is_some(),
        );
        let seconds: Vec<i32> = spans.iter().map(|span| span.resolution.seconds).collect();
        let (since, until): (Vec<_>, Vec<_>) =
            spans.iter().map(|span| (span.since, span.until)).unzip();
        let statement = named_query!(
            "sum statistics",
            {
                "span_seconds": "int[]" = &seconds,
                "span_starts": "timestamptz[]" = &since,
                "span_ends": "timestamptz[]" = &until,
                "detail_level": "int2" = detail,
                "step_seconds": "int" = step,
                "by_channel": "bool" = channel,
                "by_provider": "bool" = provider,
                "by_country": "bool" = country,
                "by_error": "bool" = error,
                "by_domain": "bool" = domain,
                "by_prefix": "bool" = prefix,
                "only_channel": "text" = query.scope.channel,
                "only_provider": "text" = query.scope.provider,
                "only_country": "text" = query.scope.country,
                "only_error": "text" = query.scope.error,
                "only_domain": "text" = query.scope.domain,
                "only_prefix": "text" = query.scope.prefix,
                "with_destinations": "bool" = with_destinations,
                "counts_requests": "bool" = counts_requests,
                "request_prefix": "text" = REQUEST_PREFIX,
                "replaced_prefix": "text" = REPLACED_PREFIX,
                "rescue_prefix": "text" = RESCUE_PREFIX,
            },
            r#",
            -- Read the spans' rollups that match the scope. Rollups of requests count only when grouping or filtering by provider.
            selected as (
                select r.*, starts_with(status, arg.request_prefix) as is_request,
                    arg.counts_requests or not starts_with(status, arg.request_prefix) as is_counted
                from arg, unnest(arg.span_seconds, arg.span_starts, arg.span_ends) as s(seconds, since, until)
                cross join lateral (
                    select * from stats_rows(s.seconds, arg.detail_level, s.since, s.until, arg.with_destinations) offset 0) r
                where (arg.only_channel is null or channel = arg.only_channel)
                    and (arg.only_provider is null or provider = arg.only_provider)
                    and (arg.only_country is null or country = arg.only_country)
                    and (arg.only_error is null or error = arg.only_error)
                    and (arg.only_domain is null or domain = arg.only_domain)
                    and (arg.only_prefix is null or prefix = arg.only_prefix)
                    and not starts_with(status, arg.rescue_prefix)
            )
            -- Sum them by the requested dimensions, step and status, and omit empty groups.
            select case when arg.by_channel then channel end as channel, case when arg.by_provider then provider end as provider,
                case when arg.by_country then nullif(country, '') end as country,
                case when arg.by_error then nullif(error, '') end as error,
                case when arg.by_domain then domain end as domain, case when arg.by_prefix then prefix end as prefix,
                date_part('epoch', at)::bigint / arg.step_seconds * arg.step_seconds as step,
                replace(replace(status, arg.request_prefix, ''), arg.replaced_prefix, '') as "status!",
                coalesce(sum(count) filter (where is_counted), 0)::bigint as "count!",
                sum(segments)::bigint as "segments!",
                coalesce(string_agg(time_to_send, '') filter (where sign > 0), '') as "time_to_send!",
                coalesce(string_agg(time_to_send, '') filter (where sign < 0), '') as "named_time_to_send!"
            from arg, selected
            group by 1, 2, 3, 4, 5, 6, 7, 8
            having sum(count) filter (where is_counted) <> 0 or sum(segments) <> 0
                or max(octet_length(time_to_send)) > 0 and bool_or(is_request and is_counted)"#
        );
        let mut sums = Sums::new();
        for row in self.fetch_all(statement).await? {
            let key = GroupKey {
                channel: row.channel,
                provider: row.provider,
                country: row.country,
                domain: row.domain,
                prefix: row.prefix,
                error: row.error,
            };
            let steps = sums.entry(key).or_default();
            let totals = steps.entry(row.step.unwrap_or(0)).or_default();
            totals.add(&row.status, u64::try_from(row.count).unwrap_or(0));
            totals.segments += u64::try_from(row.segments).unwrap_or(0);
            (totals.time_to_send).merge(&Histogram::decode(&row.time_to_send));
            (totals.time_to_send).subtract(&Histogram::decode(&row.named_time_to_send));
        }
        Ok(sums)
    }
}
