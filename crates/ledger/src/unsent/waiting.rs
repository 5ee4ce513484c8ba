//! Notifications waiting on a channel that is paused or has no available provider.

use chrono::{DateTime, Utc};

use crate::{Ledger, LedgerError, to_usize};
use nuncio_output::format;

/// One channel's waiting notifications in the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingCounts {
    pub channel: String,
    /// How many would be sent now, counted up to [`MAX_WAITING`].
    pub rows: usize,
    /// When the oldest of them was accepted.
    pub oldest: Option<DateTime<Utc>>,
    /// How many of them, and of those that come due by then, expire by the given time.
    pub expire: usize,
    /// The database's clock.
    pub now: DateTime<Utc>,
}

/// The limit per channel, which keeps the query fast enough for interactive use.
pub const MAX_WAITING: i64 = 50_000;

/// Formats a count that stops at [`MAX_WAITING`].
pub fn capped(rows: usize) -> String {
    match rows < to_usize(MAX_WAITING) {
        true => format::number(rows),
        false => format!("{} or more", format::number(MAX_WAITING)),
    }
}

impl Ledger {
    /// Counts a channel's queued notifications that are not due yet, up to [`MAX_WAITING`].
    pub async fn count_scheduled(&self, channel: &str) -> Result<usize, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select count(*) as "rows!" from (
                select from entry where channel = $1 and due_at > now() and (phase = 'queued') is true
                order by due_at limit $2) later"#,
            channel,
            MAX_WAITING,
        );
        Ok(to_usize(self.fetch_one(query).await?))
    }

    /// Counts a channel's notifications in doubt that the resolver has yet to settle, up to [`MAX_WAITING`].
    pub async fn count_unresolved(&self, channel: &str) -> Result<usize, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select count(*) as "rows!" from (
                select from entry where channel = $1 and due_at is not null and attempt > 0
                    and (phase = 'sending' and (doubt_since is not null or due_at <= now())) is true
                order by due_at limit $2) unresolved"#,
            channel,
            MAX_WAITING,
        );
        Ok(to_usize(self.fetch_one(query).await?))
    }

    /// Counts the waiting notifications of each channel, and those that expire by `until`.
    pub async fn waiting(
        &self,
        channels: &[&str],
        until: DateTime<Utc>,
    ) -> Result<Vec<WaitingCounts>, LedgerError> {
        let query = sqlx::query!(
            r#"select c.name as "channel!", now() as "now!",
                count(*) filter (where due_at <= now()) as "rows!",
                min(accepted_at) filter (where due_at <= now()) as oldest,
                count(*) filter (where expires_at <= $2) as "expire!"
             from unnest($1::text[]) c(name) left join lateral (
                (select due_at, accepted_at, expires_at from entry
                where channel = c.name and due_at <= greatest(now(), $2) and (phase = 'queued') is true
                order by due_at limit $3)
                union all
                -- In line in their streams.
                (select now(), accepted_at, expires_at from entry
                where channel = c.name and waits_since is not null limit $3)
             ) e on true
             group by 1 order by 1"#,
            channels as &[&str],
            until,
            MAX_WAITING,
        );
        let rows = self.fetch_all(query).await?;
        let waiting = rows.into_iter().map(|row| WaitingCounts {
            channel: row.channel,
            rows: to_usize(row.rows),
            oldest: row.oldest,
            expire: to_usize(row.expire),
            now: row.now,
        });
        Ok(waiting.collect())
    }
}
