//! Operators' pauses of channels and providers. See [`crate::worker::breakers`] for their effect.

use std::fmt;
use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::domain::request::resend_wait::ResendWait;
use crate::domain::send::outcome::codes;
use crate::domain::stored_text::PAUSED_DETAIL;
use crate::ledger::{Ledger, LedgerError, seconds};

codes! {
    /// What can be paused. Its name is used in the ledger and in messages.
    PauseTarget {
        /// A channel: none of its notifications is sent.
        Channel = "channel",
        /// A provider: it gets no requests.
        Provider = "provider",
    }
}

/// An active pause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pause {
    pub part: PauseTarget,
    pub name: String,
    pub since: DateTime<Utc>,
    /// When it ends; `None` until resumed.
    pub until: Option<DateTime<Utc>>,
    pub by: String,
    pub reason: String,
    /// The database's clock.
    pub now: DateTime<Utc>,
}

impl Pause {
    /// The remaining time; `None` if indefinite.
    #[must_use]
    pub fn left(&self) -> Option<Duration> {
        self.until
            .map(|until| (until - self.now).to_std().unwrap_or_default())
    }
}

/// `ended_for` of a pause that another replaced. Must never change: the audit page of released programs matches it.
const REPLACED: &str = "paused anew";

impl Ledger {
    /// Pauses a channel or provider for every worker, replacing any earlier pause of it.
    /// Safe to retry after an error.
    pub async fn pause(
        &self,
        part: PauseTarget,
        name: &str,
        until: Option<DateTime<Utc>>,
        by: &str,
        reason: &str,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "with before as (
                update pause set ended_at = now(), ended_by = $4, ended_for = $7
                where part = $1 and name = $2 and ended_at is null
             ), made_unavailable as (
                -- Workers of every version obey this row. An earlier cause is kept. Incrementing `times` keeps
                -- outcomes of earlier requests from ending or shortening the pause.
                insert into closed_provider as c (provider, cause, detail, opens_at, times)
                select $2, 'throttled', $6, coalesce($3, now() + interval '10 years'), 1
                where $1 = 'provider'
                on conflict (provider) do update set
                    opens_at = excluded.opens_at,
                    times = c.times + 1,
                    probe_ends_at = null
             )
             insert into pause (part, name, until, paused_by, reason) values ($1, $2, $3, $4, $5)",
            part.as_str(),
            name,
            until,
            by,
            reason,
            PAUSED_DETAIL,
            REPLACED,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Ends a pause for every worker. Returns whether there was one.
    /// Safe to retry after an error.
    pub async fn resume(
        &self,
        part: PauseTarget,
        name: &str,
        by: &str,
        reason: Option<&str>,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with ended as (
                update pause set ended_at = now(), ended_by = $3, ended_for = $4
                where part = $1 and name = $2 and ended_at is null and coalesce(until > now(), true)
                returning since
             ), made_available as (
                delete from closed_provider
                where $1 = 'provider' and provider = $2 and detail = $5 and exists (select from ended)
             ), probe_due as (
                -- It was unavailable before the pause, and has not been probed since.
                update closed_provider set opens_at = now()
                where $1 = 'provider' and provider = $2 and detail <> $5 and exists (select from ended)
             )
             select count(*) as "ended!" from ended"#,
            part.as_str(),
            name,
            by,
            reason,
            PAUSED_DETAIL,
        );
        let was_paused = self.fetch_one(query).await? > 0;
        self.wake_waiting_resends(ResendWait::Pause).await?;
        Ok(was_paused)
    }

    /// Whether an unregistered process claims messages of a channel: a worker of a release that ignores pauses.
    pub async fn has_old_workers(&self, channel: &str) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (
                select from claim_batch b
                where lease_ends > now()
                    and not exists (select from process where id = left(b.token::text, 13))
                    and exists (select from entry where id = b.ids[1] and channel = $1)
             ) as "has!""#,
            channel,
        );
        self.fetch_one(query).await
    }

    /// Deletes pauses that ended more than `age` ago.
    /// Safe to retry after an error.
    pub async fn prune_pauses(&self, age: Duration) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "delete from pause where least(ended_at, until) < now() - make_interval(secs => $1)",
            seconds(age),
        );
        self.execute(query).await?;
        Ok(())
    }
}
