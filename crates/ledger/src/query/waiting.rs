//! The notifications that wait, and what for. `health::overdue` decides which of them wait too long.

use std::fmt;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::filter::{Filter, moment_params};
use crate::named_query::named_query;
use crate::traffic::channel_stats::MAX_COUNTED;
use crate::unsent::waiting::MAX_WAITING;
use crate::{Ledger, LedgerError};
use nuncio_domain::send::outcome::{Doubt, codes};

codes! {
    /// The state of a waiting notification.
    Wait {
        /// Selected by [`Filter::stuck`].
        Stuck = "stuck",
        /// In doubt for less than five minutes.
        InDoubt = "in_doubt",
        Due = "due",
        /// For its turn in a stream.
        InLine = "in_line",
        /// For a retry, less than 15 minutes after it first came due.
        Retry = "retry",
        LateRetry = "late_retry",
        /// For a request template.
        Unrenderable = "unrenderable",
        /// It was sent, and its delivery resend has no provider that works.
        Resend = "resend",
    }
}

/// Which notifications to read. Those that are scheduled, or only in flight, are never read.
#[derive(Clone, Debug, Default)]
pub struct WaitingQuery<'a> {
    /// The channels whose attempted notifications are read.
    pub channels: Vec<&'a str>,
    /// Those of them whose other due notifications are read, up to one more than [`MAX_COUNTED`] each.
    pub with_due: Vec<&'a str>,
    /// Likewise for those in line.
    pub with_lines: Vec<&'a str>,
}

#[derive(Clone, Debug)]
pub struct WaitingRow {
    pub id: Uuid,
    pub channel: String,
    pub provider: String,
    pub recipient: String,
    pub wait: Wait,
    pub doubt: Option<Doubt>,
    pub accepted_at: DateTime<Utc>,
    /// When it first came due.
    pub since: DateTime<Utc>,
}

impl Ledger {
    /// Up to [`MAX_WAITING`] waiting notifications that match the filter, in no order. Ignores its channel, phases, ids
    /// and details. With [`Filter::stuck`], omits the rows that such a filter selects.
    pub async fn waiting_rows(
        &self,
        query: &WaitingQuery<'_>,
        filter: &Filter,
    ) -> Result<Vec<WaitingRow>, LedgerError> {
        let (since, since_ago) = moment_params(filter.since);
        let (until, until_ago) = moment_params(filter.until);
        let statement = named_query!(
            "list waiting notifications",
            {
                "channels": "text[]" = &query.channels as &[&str],
                "channels_with_due": "text[]" = &query.with_due as &[&str],
                "channels_with_lines": "text[]" = &query.with_lines as &[&str],
                "only_provider": "text" = filter.provider,
                "only_cause": "text" = filter.cause.map(Doubt::as_str),
                "accepted_since": "timestamptz" = since,
                "since_ago": "float8" = since_ago,
                "accepted_until": "timestamptz" = until,
                "until_ago": "float8" = until_ago,
                "omits_stuck": "bool" = filter.stuck,
                "max_per_channel": "bigint" = MAX_COUNTED + 1,
                "max_rows": "bigint" = MAX_WAITING,
            },
            r#",
            -- Find the candidates: retries and doubt, pending resends, first attempts that are due, and streams' lines.
            found as not materialized (
                select id, look_at, null as known_wait from arg, open_notification
                where attempt > 0 and channel = any(arg.channels)
                    and (phase <> 'sending' or doubt_since is not null or look_at <= now())
                union all
                select notification_id, null, 'resend' from arg, provider_request
                where channel = any(arg.channels) and due_at is not null and outcome = 'pending' and wait in ('credit', 'spare')
                union all
                select id, null, 'due' from arg, unnest(arg.channels_with_due) c(name) cross join lateral (
                    select id, attempt from entry where channel = name and due_at <= now() and (phase = 'queued') is true
                    order by due_at limit arg.max_per_channel) due
                where attempt = 0
                union all
                select id, null, 'in_line' from arg, unnest(arg.channels_with_lines) c(name) cross join lateral (
                    select id from entry where channel = name and waits_since is not null
                    order by stream, seq limit arg.max_per_channel) line
            )
            -- Classify each candidate's wait, and apply the filter. Inside the limits above, the filter would make Postgres
            -- read and sort a whole backlog.
            select page.* from arg, lateral (
                select n.id as "id!", n.channel as "channel!", provider as "provider!", recipient as "recipient!",
                    wait as "wait!", doubt_cause, accepted_at as "accepted_at!", since as "since!"
                from found
                cross join lateral (
                    select *, greatest(accepted_at, send_at) as since from entry where id = found.id offset 0) n
                cross join lateral (select case
                    when known_wait is not null then known_wait
                    when phase = 'parked' or phase = 'sending' and is_stuck(look_at, doubt_since)
                        then case when not arg.omits_stuck then 'stuck' end
                    when phase = 'sending' then 'in_doubt'
                    when due_at <= now() then 'due'
                    when (select true from without_form f where f.notification_id = n.id and f.attempt = n.attempt)
                        then 'unrenderable'
                    -- A failed connection is no send, and a closed send window no failure.
                    when sends > 0 or (select true from failed_request d
                            where d.notification_id = n.id and d.attempt = n.attempt)
                        then case when since < now() - interval '15 minutes' then 'late_retry' else 'retry' end
                    end as wait offset 0) w
                where wait is not null and (arg.only_provider is null or provider = arg.only_provider)
                    and (arg.only_cause is null or doubt_cause = arg.only_cause)
                    and in_period(accepted_at, arg.accepted_since, arg.since_ago, arg.accepted_until, arg.until_ago)
                limit arg.max_rows) page"#
        );
        let rows = self.fetch_all(statement).await?.into_iter();
        let rows = rows.filter_map(|row| {
            Some(WaitingRow {
                id: row.id,
                channel: row.channel,
                provider: row.provider,
                recipient: row.recipient,
                wait: Wait::from_name(&row.wait)?,
                doubt: row.doubt_cause.as_deref().and_then(Doubt::from_name),
                accepted_at: row.accepted_at,
                since: row.since,
            })
        });
        Ok(rows.collect())
    }
}
