//! The resolver's backlog: its size, its order, and how fast it shrinks.

use std::collections::HashSet;
use std::fmt;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::{Serialize, Serializer};
use uuid::Uuid;

use crate::named_query::named_query;
use crate::{Ledger, LedgerError, age, seconds, to_usize};
use nuncio_domain::evidence::resolve::EMPTY_READS;
use nuncio_output::format;

/// The rows in doubt at one provider that are due for a check.
#[derive(Clone, Debug, PartialEq)]
pub struct Backlog {
    pub provider: String,
    /// The channels they belong to.
    pub channels: Vec<String>,
    pub rows: usize,
    /// Recent checks per second by all resolvers. `None` if no resolver has reported within a minute.
    pub rate: Option<f64>,
    /// How long the provider's log has been failing, if it is.
    pub log_failing_for: Option<Duration>,
}

impl Backlog {
    /// The estimated time until every row has been checked. `None` while there is no progress.
    #[must_use]
    pub fn time_left(&self) -> Option<Duration> {
        // Below one row in a quarter of an hour, the rate is only the decayed rest of earlier progress.
        let rate = self
            .rate
            .filter(|rate| *rate > 0.001 && self.log_failing_for.is_none())?;
        Some(age((self.rows as f64 / rate).ceil()))
    }
}

impl fmt::Display for Backlog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (provider, rows) = (format::name(&self.provider), self.rows);
        write!(f, "Resolver backlog at {provider}: {rows} to check. ")?;
        let failing = self.log_failing_for.map(format::duration);
        match (failing, self.rate, self.time_left().map(format::duration)) {
            (Some(failing), ..) => write!(
                f,
                "Lookups have been failing for {failing}; after `resolve_within` the channel's policy decides."
            ),
            (None, Some(rate), Some(left)) => {
                write!(f, "About {left} left at {:.0} a minute.", rate * 60.0)
            }
            (None, Some(_), None) => f.write_str("Waiting for the provider."),
            (None, None, _) => f.write_str("No estimate yet."),
        }
    }
}

#[derive(Serialize)]
struct BacklogJson<'a> {
    provider: &'a str,
    channels: &'a [String],
    rows: usize,
    rows_per_second: Option<f64>,
    seconds_left: Option<u64>,
    log_failing_seconds: Option<u64>,
}

impl Serialize for Backlog {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let json = BacklogJson {
            provider: &self.provider,
            channels: &self.channels,
            rows: self.rows,
            rows_per_second: self.rate,
            seconds_left: self.time_left().map(|left| left.as_secs()),
            log_failing_seconds: self.log_failing_for.map(|time| time.as_secs()),
        };
        json.serialize(serializer)
    }
}

/// What a row probably needs next. This only schedules it: [`nuncio_domain::evidence::resolve`] decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ResolverStep {
    /// A replay, limited by the provider's send rate.
    Replay,
    /// A lookup, limited by the provider's log.
    Lookup,
    /// A decision without a request, limited by `resolver.max_resends`.
    Policy,
    /// A last lookup and a resend, limited likewise. It must not wait behind other rows for a failing provider.
    Deadline,
}

/// Selects the due rows of one provider that need one [`ResolverStep`].
pub struct BacklogSelection<'a> {
    pub provider: &'a str,
    pub step: ResolverStep,
    /// The channels to include.
    pub channels: Vec<SelectedChannel<'a>>,
    /// How long after the first request a replay may start, if the provider dedupes.
    pub replay_window: Option<Duration>,
    /// The log's retention, if there is a log.
    pub retention: Option<Duration>,
    /// How long the log has been failing.
    pub log_failing_for: Duration,
    /// Excludes rows that came due later.
    pub due_by: Option<DateTime<Utc>>,
}

/// A channel in a [`BacklogSelection`].
pub struct SelectedChannel<'a> {
    pub name: &'a str,
    /// A paused channel makes no replays.
    pub paused: bool,
    pub resolve_within: Duration,
    /// Its policy resends in doubt.
    pub resends: bool,
    /// No resend has a deadline sooner after the request, unless the message expires.
    pub first_check: Option<Duration>,
    /// Another of its providers is healthy.
    pub has_spare: bool,
}

impl Ledger {
    /// Whether a resolver of these channels may find an expired lease, a row in doubt or a wait to end.
    pub async fn has_unresolved(&self, channels: &[&str]) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select coalesce(
                (select true from claim_batch where lease_ends <= now() order by lease_ends limit 1),
                (select true from unnest((select $1::text[])) c(name), lateral (
                    select from entry where channel = name and due_at is not null and attempt > 0
                    order by due_at limit 1) tried limit 1),
                exists (select from recovery_wait)) as "found!""#,
            channels as &[&str],
        );
        self.fetch_one(query).await
    }

    /// The backlog of these channels, by provider.
    pub async fn backlog(&self, channels: &[String]) -> Result<Vec<Backlog>, LedgerError> {
        let query = sqlx::query!(
            r#"select provider as "provider!", array_agg(channel order by channel) as "channels!",
                sum(due)::bigint as "rows!",
                (select checked / nullif(seconds, 0) from resolver_progress
                    where provider = b.provider and updated_at > now() - interval '1 minute') as rate,
                (select failing_for from lookup_failure
                    where provider = b.provider and notification_id = $2) as failing_for
             from (
                select provider, channel, count(*) as due from entry
                where channel = any($1) and due_at <= now() and attempt > 0
                    and (phase = 'sending' or delivery is not null)
                group by 1, 2) b
             group by provider order by provider"#,
            channels,
            crate::doubt::lookup_failures::WHOLE_LOG,
        );
        let backlog = self.fetch_all(query).await?.into_iter().map(|row| Backlog {
            provider: row.provider,
            channels: row.channels,
            rows: to_usize(row.rows),
            rate: row.rate,
            log_failing_for: row.failing_for.map(age),
        });
        Ok(backlog.collect())
    }

    /// The time until the next row in doubt of these channels is due, if that is `within` this time. Rows that were
    /// already due `ago` are ignored.
    pub async fn next_check(
        &self,
        channels: &[&str],
        ago: Duration,
        within: Duration,
    ) -> Result<Option<Duration>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select extract(epoch from min(due_at) - now())::float8
             from unnest((select $1::text[])) c(name), lateral (
                select due_at from entry
                where channel = name and attempt > 0
                    and due_at between now() - make_interval(secs => $2) and now() + make_interval(secs => $3)
                    and (phase = 'sending' and doubt_since is not null) is true
                order by due_at limit 1) soonest",
            channels as &[&str],
            seconds(ago),
            seconds(within),
        );
        Ok(self.fetch_one(query).await?.map(age))
    }

    /// Returns up to `limit` ids in the order in which to [take them over](Ledger::take_over). This reads the whole
    /// backlog, so callers reuse the result for many take-overs.
    ///
    /// Two orders alternate. One is by the nearest deadline still ahead: expiry, the end of the replay window, or the
    /// log's retention. The other has each channel's newest doubt, so that a new failure never waits for a backlog.
    /// `newest_first` says which order begins.
    pub async fn rank_backlog(
        &self,
        selection: &BacklogSelection<'_>,
        limit: u16,
        newest_first: bool,
    ) -> Result<Vec<Uuid>, LedgerError> {
        let channels = || selection.channels.iter();
        let names: Vec<&str> = channels().map(|c| c.name).collect();
        let paused: Vec<bool> = channels().map(|c| c.paused).collect();
        let within: Vec<f64> = channels().map(|c| seconds(c.resolve_within)).collect();
        let resends: Vec<bool> = channels().map(|c| c.resends && !c.paused).collect();
        let first_check: Vec<_> = channels().map(|c| c.first_check.map(seconds)).collect();
        let has_spare: Vec<bool> = channels().map(|c| c.has_spare).collect();
        let step = match selection.step {
            ResolverStep::Replay => "replay",
            ResolverStep::Lookup => "lookup",
            ResolverStep::Policy => "policy",
            ResolverStep::Deadline => "deadline",
        };
        let query = named_query!(
            "rank the backlog",
            {
                // These arrays have one element for each channel.
                "channels": "text[]" = &names as &[&str],
                "paused": "bool[]" = &paused,
                "resolve_within": "float8[]" = &within,
                "resends": "bool[]" = &resends,
                "first_check": "float8[]" = &first_check as &[Option<f64>],
                "has_spare": "bool[]" = &has_spare,

                "provider": "text" = selection.provider,
                "step": "text" = step,
                "replay_window": "float8" = selection.replay_window.map(seconds),
                "retention": "float8" = selection.retention.map(seconds),
                "log_failing_for": "float8" = seconds(selection.log_failing_for),
                "due_by": "timestamptz" = selection.due_by,
                "max_empty_reads": "int4" = EMPTY_READS.cast_signed(),
                "max_rows": "int8" = i64::from(limit),
                "newest_first": "bool" = newest_first,
            },
            r#",
            -- The provider's due rows, apart from expired leases that have not had their grace period.
            due as not materialized (
                select e.*, array_position(arg.channels, channel) as c, requested_at,
                    requested_at + make_interval(secs => arg.replay_window) as replay_until,
                    requested_at + make_interval(secs => arg.retention) as logged_until
                from arg, entry e, lateral (select coalesce(first_request_at, accepted_at) as requested_at) t
                where due_at <= least(now(), arg.due_by) and attempt > 0 and e.provider = arg.provider
                    and case phase when 'sending' then due_at is distinct from last_request_at
                        else delivery is not null end
            ),
            -- Those that need this step, each with the time at which it loses a way to be settled.
            candidate as not materialized (
                select id, channel, due_at, doubt_since, least(
                    case when delivery is not null then now() end,
                    case when expires_at > now() then expires_at end,
                    case when replay_until > now() then replay_until end,
                    case when logged_until > now() then logged_until end) as deadline
                from arg, due, lateral (select
                    (expires_at <= now()) is not true as is_current,
                    (replay_until > now() and doubt_cause is distinct from 'replayed_failure') is true as can_replay) t
                where case
                    when delivery is not null then arg.step = 'policy'
                    when arg.resends[c] and is_current and (arg.has_spare[c] or not can_replay)
                        and (doubt_cause <> 'unintelligible' or arg.has_spare[c] and possible_duplicates = 0)
                        and coalesce(
                            (select w.deadline <= now() from recovery_wait w
                                where w.notification_id = due.id and w.attempt = due.attempt),
                            -- No resolver has stored its deadline yet. Once that could have passed, both steps offer it.
                            arg.step = 'deadline' and now() >= requested_at
                                + least(make_interval(secs => arg.first_check[c]), (expires_at - requested_at) / 2))
                        then arg.step = 'deadline'
                    when can_replay and is_current and not arg.paused[c] then arg.step = 'replay'
                    when arg.retention is null or empty_reads >= arg.max_empty_reads then arg.step = 'policy'
                    -- The log has failed for too long. Lookups continue, in case it recovers.
                    when arg.resolve_within[c] <= arg.log_failing_for
                        and doubt_since <= now() - make_interval(secs => arg.resolve_within[c])
                        then arg.step in ('lookup', 'policy')
                    else arg.step = 'lookup' end
            ),
            -- The first order: by that time.
            urgent as (
                select id, row_number() over (order by deadline, due_at) as position from (
                    select candidate.* from arg, candidate where channel = any(arg.channels)
                    order by deadline, due_at limit (select max_rows from arg)) u
            ),
            -- The second order: each channel's newest doubt. Channels tie on each turn, and only the first row of a
            -- ranking may be served, so ties are broken at random.
            fresh as (
                select id, row_number() over (order by turn, random()) as position
                from arg, unnest(arg.channels) as watched(name) cross join lateral (
                    select id, row_number() over (order by doubt_since desc) as turn from (
                        select id, doubt_since from candidate
                        where channel = watched.name and due_at > now() - interval '15 minutes'
                            and doubt_since > now() - interval '15 minutes'
                        order by doubt_since desc limit (select max_rows from arg)) newest) f
            )
            -- Alternate between them.
            select id as "id!" from (
                select id, 2 * position as position from urgent
                union all
                select id, 2 * position + case when arg.newest_first then -1 else 1 end from arg, fresh) merged
            order by position limit (select 2 * max_rows from arg)"#,
        );
        let mut ids = Vec::from_iter(self.fetch_all(query).await?.into_iter().map(|row| row.id));
        let mut seen = HashSet::new();
        ids.retain(|id| seen.insert(*id));
        ids.truncate(limit.into());
        Ok(ids)
    }

    /// Adds `checked` rows, checked during `elapsed`, to the provider's moving average over about 30 seconds.
    pub async fn record_progress(
        &self,
        provider: &str,
        checked: u32,
        elapsed: Duration,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into resolver_progress as p (provider, checked, seconds) values ($1, $2, $3)
             on conflict (provider) do update set (checked, seconds, updated_at) = (
                -- The bounds prevent underflow, which is an error in Postgres.
                select greatest(p.checked * exp(-gap / 30), 1e-9) + $2,
                    p.seconds * exp(-gap / 30) + least(gap, $3), now()
                from (select least(greatest(extract(epoch from now() - p.updated_at)::float8, 0), 600) as gap) g)",
            provider,
            f64::from(checked),
            seconds(elapsed),
        );
        self.execute(query).await?;
        Ok(())
    }
}
