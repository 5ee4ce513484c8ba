//! The resolver's backlog: its size, its order, and how fast it shrinks.

use std::collections::HashSet;
use std::fmt;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::{Serialize, Serializer};
use uuid::Uuid;

use crate::domain::evidence::resolve::EMPTY_READS;
use crate::ledger::{Ledger, LedgerError, age, seconds, to_usize};
use crate::output::format;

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

/// What a row probably needs next. This only schedules it: [`crate::domain::evidence::resolve`] decides.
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
    /// `resend.within`.
    pub resend_within: Option<Duration>,
    /// `resend.after_error`.
    pub resend_after_error: Option<Duration>,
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
            crate::ledger::doubt::lookup_failures::WHOLE_LOG,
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

    /// The time until the next quick resend of these channels, each with its `resend.after_error`. Only rows that are due
    /// `within` that time are read.
    pub async fn next_quick_resend(
        &self,
        channels: &[(&str, Duration)],
        within: Duration,
    ) -> Result<Option<Duration>, LedgerError> {
        let (names, delays): (Vec<&str>, Vec<f64>) = channels
            .iter()
            .map(|(name, after)| (*name, seconds(*after)))
            .unzip();
        let query = sqlx::query_scalar!(
            "select greatest(extract(epoch from at - now()), 0)::float8
             from unnest((select $1::text[]), (select $2::float8[])) c(name, delay), lateral (
                select doubt_since + make_interval(secs => delay) as at from entry
                where channel = name and attempt > 0
                    and due_at between now() - make_interval(secs => delay + 1) and now() + make_interval(secs => $3)
                    and (phase = 'sending' and doubt_cause = 'server_error' and counted_resends(id, possible_duplicates) = 0) is true
                offset 0) resend
             -- A row may become due a moment after its deadline.
             where at > now() - interval '1 second' order by at limit 1",
            &names as &[&str],
            &delays,
            seconds(within),
        );
        Ok(self.fetch_optional(query).await?.flatten().map(age))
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
        let resend_within: Vec<_> = channels().map(|c| c.resend_within.map(seconds)).collect();
        let after_error: Vec<_> = channels()
            .map(|c| c.resend_after_error.map(seconds))
            .collect();
        let has_spare: Vec<bool> = channels().map(|c| c.has_spare).collect();
        let step = match selection.step {
            ResolverStep::Replay => "replay",
            ResolverStep::Lookup => "lookup",
            ResolverStep::Policy => "policy",
            ResolverStep::Deadline => "deadline",
        };
        let query = sqlx::query_scalar!(
            r#"with candidate as not materialized (
                select id, channel, due_at, doubt_since, least(
                    case when delivery is not null then now() end,
                    case when expires_at > now() then expires_at end,
                    case when replay_until > now() then replay_until end,
                    case when logged_until > now() then logged_until end) as deadline
                from entry cross join lateral (select
                    array_position($1::text[], channel) as c,
                    coalesce(first_request_at, accepted_at) + make_interval(secs => $6) as replay_until,
                    coalesce(first_request_at, accepted_at) + make_interval(secs => $7) as logged_until) t
                where due_at <= least(now(), $9) and attempt > 0 and provider = $4
                    and case phase when 'sending' then due_at is distinct from last_request_at
                        else delivery is not null end
                    and case
                        when delivery is not null then $5 = 'policy'
                        when ($13::bool[])[c] and doubt_generation <> gap_generation()
                            and doubt_cause <> 'unintelligible' and (expires_at <= now()) is not true
                            and now() >= case when ($16::float8[])[c] is not null and counted_resends(id, possible_duplicates) <= 1
                                    then doubt_since + make_interval(secs => $16[c])
                                when counted_resends(id, possible_duplicates) = 0 then doubt_since + least(
                                    make_interval(secs => ($14::float8[])[c]), (expires_at - doubt_since) / 2)
                                when last_request_at + make_interval(secs => $14[c]) <= now() and last_request_at < (
                                    select max(requested_at) from last_acceptance a
                                    -- The range avoids a sequential scan, whose cost would distort the whole plan.
                                    where a.provider >= '' and (a.provider = $4 or ($15::bool[])[c])) then now()
                                when $6 is not null then first_request_at + (expires_at - first_request_at) / 2
                                else last_request_at + (expires_at - last_request_at) / 2 end
                            and (($15::bool[])[c] or (replay_until > now()) is not true
                                or doubt_cause = 'replayed_failure') then $5 = 'deadline'
                        when replay_until > now() and not ($2::bool[])[c] and (expires_at <= now()) is not true
                            and doubt_cause is distinct from 'replayed_failure' then $5 = 'replay'
                        when $7 is null or empty_reads >= $10 then $5 = 'policy'
                        -- The log has failed for too long. Look-ups continue, in case it recovers.
                        when ($3::float8[])[c] <= $8 and doubt_since <= now() - make_interval(secs => $3[c])
                            then $5 in ('lookup', 'policy')
                        else $5 = 'lookup' end
             ), urgent as (
                select id, row_number() over (order by deadline, due_at) as position from (
                    select * from candidate where channel = any($1) order by deadline, due_at limit $11) u
             ), fresh as (
                -- Channels tie on each turn, and only the first row of a ranking may be served.
                select id, row_number() over (order by turn, random()) as position
                from unnest($1) as watched(name) cross join lateral (
                    select id, row_number() over (order by doubt_since desc) as turn from (
                        select id, doubt_since from candidate
                        where channel = watched.name and due_at > now() - interval '15 minutes'
                            and doubt_since > now() - interval '15 minutes'
                        order by doubt_since desc limit $11) newest) f
             )
             select id as "id!" from (
                select id, 2 * position as position from urgent
                union all select id, 2 * position + case when $12 then -1 else 1 end from fresh) merged
             order by position limit 2 * $11"#,
            &names as &[&str],                    // $1
            &paused,                              // $2
            &within,                              // $3
            selection.provider,                   // $4
            step,                                 // $5
            selection.replay_window.map(seconds), // $6
            selection.retention.map(seconds),     // $7
            seconds(selection.log_failing_for),   // $8
            selection.due_by,                     // $9
            EMPTY_READS.cast_signed(),            // $10
            i64::from(limit),                     // $11
            newest_first,                         // $12
            &resends,                             // $13
            &resend_within as &[Option<f64>],     // $14
            &has_spare,                           // $15
            &after_error as &[Option<f64>],       // $16
        );
        let mut ids = self.fetch_all(query).await?;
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
