//! Orphans: open notifications whose channel or provider is missing from the configuration, because it was removed or
//! renamed, or belongs to another process. No process with this configuration sends or settles them.

use std::fmt;

use chrono::{DateTime, Utc};
use serde::Serialize;
use uuid::Uuid;

use crate::named_query::named_query;
use crate::query::filter::{Filter, moment_params};
use crate::{Ledger, LedgerError};
use nuncio_domain::phase::Phase;
use nuncio_output::format;
use nuncio_settings::ledger::KnownNames;

/// A channel's rows are counted up to this number, because the count runs continuously.
pub const MAX_ORPHANS: i64 = 10_000;

/// Open notifications of one channel and provider, at least one of which is not configured.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Orphans {
    pub channel: String,
    /// The provider of their last attempts, or of the first to come.
    pub provider: String,
    /// Only the provider is missing.
    pub has_channel: bool,
    /// Those that would be sent.
    pub queued: i64,
    /// Those with a request that was made, or perhaps made.
    pub sending: i64,
    /// Those parked for an operator.
    pub parked: i64,
    /// When the oldest was accepted.
    pub oldest: DateTime<Utc>,
    /// The database's clock at the time of the query.
    #[serde(skip)]
    pub now: DateTime<Utc>,
}

impl Orphans {
    /// The count for a phase; zero for final phases.
    #[must_use]
    pub const fn of_phase(&self, phase: Phase) -> i64 {
        match phase {
            Phase::Queued => self.queued,
            Phase::Sending => self.sending,
            Phase::Parked => self.parked,
            Phase::Sent
            | Phase::Failed
            | Phase::Expired
            | Phase::Superseded
            | Phase::Suppressed
            | Phase::Cancelled
            | Phase::Unconfirmed => 0,
        }
    }
}

/// The orphans of one missing channel, or of one missing provider on a configured channel.
pub struct OrphanSummary<'a> {
    pub channel: &'a str,
    /// `None` if the channel itself is missing.
    pub provider: Option<&'a str>,
    groups: &'a [Orphans],
}

/// Groups the result of [`Ledger::orphans`] by what is missing, channels first.
pub fn summarize(orphans: &[Orphans]) -> Vec<OrphanSummary<'_>> {
    let chunks = orphans.chunk_by(|a, b| a.channel == b.channel && !a.has_channel);
    let summaries = chunks.map(|groups| OrphanSummary {
        channel: &groups[0].channel,
        provider: groups[0].has_channel.then_some(&*groups[0].provider),
        groups,
    });
    let mut summaries: Vec<_> = summaries.collect();
    summaries.sort_by_key(|summary| summary.provider.is_some());
    summaries
}

impl OrphanSummary<'_> {
    pub fn count(&self) -> i64 {
        let groups = self.groups.iter();
        groups
            .map(|one| one.queued + one.sending + one.parked)
            .sum()
    }

    /// The command that lists the orphans.
    pub fn command(&self) -> String {
        let (flag, name) =
            (self.provider).map_or(("channel", self.channel), |name| ("provider", name));
        format!("nuncio status --{flag} {}", format::name(name))
    }

    /// The problem and its remedy, without a final period. `Display` appends the command.
    pub fn message(&self) -> String {
        let counts = [Phase::Queued, Phase::Sending, Phase::Parked].map(|phase| {
            let rows: i64 = self.groups.iter().map(|one| one.of_phase(phase)).sum();
            let more = if rows >= MAX_ORPHANS { " or more" } else { "" };
            (rows > 0).then(|| format!("{rows}{more} {phase}"))
        });
        let counts = counts.into_iter().flatten().collect::<Vec<_>>().join(", ");
        let channel = format::name(self.channel);
        match self.provider.map(format::name) {
            Some(provider) => format!(
                "Provider {provider} is not configured here, so nuncio cannot ask it about notifications that are in \
                 doubt on channel {channel}: {counts}. Resolve them manually"
            ),
            None => format!(
                "Channel {channel} is not configured here, but the ledger has open notifications for it: {counts}. \
                 Unless another process serves this channel, they are neither sent nor settled. Add \
                 [channels.{channel}] again, or resolve them manually"
            ),
        }
    }
}

impl fmt::Display for OrphanSummary<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.message(), self.command())
    }
}

impl Ledger {
    /// Counts matching orphans by channel and provider, up to [`MAX_ORPHANS`] per channel. Of a missing provider only parked
    /// rows count, because the resolver parks its other rows in doubt.
    pub async fn orphans(
        &self,
        names: impl Into<KnownNames>,
        filter: &Filter,
    ) -> Result<Vec<Orphans>, LedgerError> {
        let names = &names.into();
        let orphans = self.orphans_of(names, filter, filter.ids.as_deref());
        let orphans = orphans.await?;
        // There are usually none, and matching the details of every open row is slow.
        if orphans.is_empty() || !filter.has_details() {
            return Ok(orphans);
        }
        let ids = self.matching_ids(filter, false).await?;
        self.orphans_of(names, filter, ids.as_deref()).await
    }

    /// Ignores the filter's details, and considers only `ids` if given.
    async fn orphans_of(
        &self,
        names: &KnownNames,
        filter: &Filter,
        ids: Option<&[Uuid]>,
    ) -> Result<Vec<Orphans>, LedgerError> {
        let (since, since_ago) = moment_params(filter.since);
        let (until, until_ago) = moment_params(filter.until);
        let query = named_query!(
            "count orphans" as Orphans,
            {
                "known_channels": "text[]" = &names.channels,
                "known_providers": "text[]" = &names.providers,
                "max_per_channel": "bigint" = MAX_ORPHANS,
                "only_channel": "text" = filter.channel,
                "only_provider": "text" = filter.provider,
                "only_ids": "uuid[]" = ids,
                "since": "timestamptz" = since,
                "since_ago": "float8" = since_ago,
                "until": "timestamptz" = until,
                "until_ago": "float8" = until_ago,
            },
            r#",
            -- List the channels that have open rows. Each costs one index lookup, however many rows it has.
            dated as (
                with recursive names as (
                    select min(channel) as name from entry where due_at is not null
                    union all
                    select (select min(channel) from entry where due_at is not null and channel > name)
                    from names where name is not null)
                table names
            ), lined as (
                with recursive names as (
                    select min(channel) as name from entry where waits_since is not null
                    union all
                    select (select min(channel) from entry where waits_since is not null and channel > name)
                    from names where name is not null)
                table names
            ),
            -- Read the open rows of unknown channels, and the parked rows of unknown channels or providers.
            open as (
                select e.* from arg, dated cross join lateral (
                    select id, channel, provider, phase, accepted_at from entry
                    where channel = dated.name and due_at is not null limit arg.max_per_channel) e
                where dated.name <> all(arg.known_channels)
                union all
                select e.* from arg, lined cross join lateral (
                    select id, channel, provider, phase, accepted_at from entry
                    where channel = lined.name and waits_since is not null limit arg.max_per_channel) e
                where lined.name <> all(arg.known_channels)
                union all
                select id, channel, provider, phase, accepted_at from arg, entry
                where parked_at is not null and (channel <> all(arg.known_channels) or provider <> all(arg.known_providers))
                union all
                -- First claims whose batch has not ended.
                select id, channel, provider, phase, accepted_at from arg, notification
                where id = any(array(select unnest(ids) from claim_batch))
                    and is_batch_claim(phase, due_at) and channel <> all(arg.known_channels)
            )
            -- Count those that match the filter.
            select channel as "channel!", provider as "provider!",
                bool_or(channel = any(arg.known_channels)) as "has_channel!",
                count(*) filter (where phase = 'queued') as "queued!",
                count(*) filter (where phase = 'sending') as "sending!",
                count(*) filter (where phase = 'parked') as "parked!",
                min(accepted_at) as "oldest!", now() as "now!"
            from arg, open
            where (arg.only_channel is null or channel = arg.only_channel)
                and (arg.only_provider is null or provider = arg.only_provider)
                -- The sum keeps a generic plan from reading the whole time index.
                and in_period(accepted_at + interval '0', arg.since, arg.since_ago, arg.until, arg.until_ago)
                and (arg.only_ids is null or id = any(arg.only_ids))
            group by 1, 2 order by 1, 2"#
        );
        self.fetch_all(query).await
    }

    /// Up to `limit` matching notifications of these channels that wait to be sent or checked, oldest first. Considers
    /// the first [`MAX_ORPHANS`] of each channel.
    pub async fn waiting_on(
        &self,
        channels: &[String],
        filter: &Filter,
        limit: u32,
    ) -> Result<Vec<Uuid>, LedgerError> {
        let (since, since_ago) = moment_params(filter.since);
        let (until, until_ago) = moment_params(filter.until);
        let ids = self.matching_ids(filter, false).await?;
        let query = named_query!(
            "list the waiting rows of channels",
            {
                "channels": "text[]" = channels,
                "only_provider": "text" = filter.provider,
                "only_ids": "uuid[]" = ids.as_deref(),
                "since": "timestamptz" = since,
                "since_ago": "float8" = since_ago,
                "until": "timestamptz" = until,
                "until_ago": "float8" = until_ago,
                "after_doubt": "timestamptz" = filter.after.map(|last| last.doubt_since),
                "after_accepted": "timestamptz" = filter.after.map(|last| last.accepted_at),
                "after_id": "uuid" = filter.after.map(|last| last.id),
                "max_per_channel": "bigint" = MAX_ORPHANS,
                "max_rows": "bigint" = i64::from(limit),
            },
            r#",
            -- Read each channel's rows that are queued, await a check, or are in a stream's line.
            waiting as (
                select e.* from arg, unnest(arg.channels) c(name) cross join lateral (
                    (select id, provider, accepted_at, doubt_since from entry
                    where channel = c.name and due_at is not null and (phase = 'queued'
                        or (phase = 'sending' and doubt_since is not null and due_at > now()))
                    order by due_at limit arg.max_per_channel)
                    union all
                    (select id, provider, accepted_at, doubt_since from entry
                    where channel = c.name and waits_since is not null limit arg.max_per_channel)) e
            )
            -- Apply the filter, with the order and the cursor of stuck notifications.
            select id as "id!" from arg, waiting
            where (arg.only_provider is null or provider = arg.only_provider)
                and in_period(accepted_at, arg.since, arg.since_ago, arg.until, arg.until_ago)
                and (arg.only_ids is null or id = any(arg.only_ids))
                and (arg.after_id is null or (coalesce(doubt_since, accepted_at), arg.after_accepted, id)
                    > (arg.after_doubt, accepted_at, arg.after_id))
            order by coalesce(doubt_since, accepted_at), accepted_at desc, id limit (select max_rows from arg)"#
        );
        let rows = self.fetch_all(query).await?;
        Ok(rows.into_iter().map(|row| row.id).collect())
    }
}
