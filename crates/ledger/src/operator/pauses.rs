//! Operators' pauses of channels and providers. See `nuncio_engine::worker::breakers` for their effect.

use std::fmt;
use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::named_query::named_query;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::request::resend_wait::ResendWait;
use nuncio_domain::send::outcome::codes;
use nuncio_domain::stored_text::PAUSED_DETAIL;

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

/// `named_query!` for a statement that first ends the current pause of a target. It needs the argument `resumes`.
///
/// Releases up to 0.7.0 also copy a provider's pause to its circuit breaker, for ten years if the pause has no end.
/// That copy must end with the pause.
macro_rules! end_pause_query {
    ($title:literal, ($part:expr, $name:expr, $by:expr, $ended_for:expr), { $($own:tt)* }, $sql:literal) => {
        named_query!(
            $title,
            {
                "part": "text" = $part.as_str(),
                "name": "text" = $name,
                "operator": "text" = $by,
                "ended_for": "text" = $ended_for,
                "paused_detail": "text" = PAUSED_DETAIL,
                $($own)*
            },
            ",
            ended as (
                update pause p set ended_at = now(), ended_by = arg.operator, ended_for = arg.ended_for
                from arg where (p.part, p.name) = (arg.part, arg.name) and p.ended_at is null
                    and (not arg.resumes or coalesce(p.until > now(), true))
                returning p.part, p.name, p.since, p.until
            ),
            breaker as (
                select c.provider, (c.opens_at = ended.until or c.opens_at > ended.since + interval '9 years') is true as has_copy,
                    -- Once receipts have refused the account, the end of a `Retry-After` is in `probed_at`.
                    -- `pause` must work before a migration has added that column.
                    case when c.detail = 'throttled' then c.opens_at
                        else (to_jsonb(c) ->> 'probed_at')::timestamptz end as retry_at
                from ended join closed_provider c on ended.part = 'provider' and c.provider = ended.name
            ),
            -- Delete a row that is nothing but a copy.
            deleted as (
                delete from closed_provider c using arg, breaker b
                where c.provider = b.provider and c.detail = arg.paused_detail
            ),
            -- Probe a provider that was unavailable anyway, because the operator may have fixed the cause.
            probe_due as (
                update closed_provider c set opens_at = case when b.has_copy then now() else greatest(now(), b.retry_at) end
                from arg, breaker b
                where c.provider = b.provider and c.detail <> arg.paused_detail and (arg.resumes or b.has_copy)
            ) ",
            $sql
        )
    };
}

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
        let query = end_pause_query!(
            "pause",
            (part, name, by, Some(REPLACED)),
            {
                "resumes": "bool" = false,
                "until": "timestamptz" = until,
                "reason": "text" = reason,
            },
            "insert into pause (part, name, until, paused_by, reason)
             select arg.part, arg.name, arg.until, arg.operator, arg.reason from arg"
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Ends a pause for every worker. Returns whether there was one. A provider's `Retry-After` keeps running.
    /// Safe to retry after an error.
    pub async fn resume(
        &self,
        part: PauseTarget,
        name: &str,
        by: &str,
        reason: Option<&str>,
    ) -> Result<bool, LedgerError> {
        let query = end_pause_query!(
            "resume",
            (part, name, by, reason),
            { "resumes": "bool" = true, },
            r#"select exists (select from ended) as "was_paused!""#
        );
        let was_paused = self.fetch_one(query).await?.was_paused;
        self.wake_waiting_resends(ResendWait::Pause).await?;
        Ok(was_paused)
    }

    /// Whether an unregistered process claims messages of a channel or provider: a worker of a release that ignores pauses.
    pub async fn has_old_workers(
        &self,
        part: PauseTarget,
        name: &str,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (
                select from claim_batch b
                where lease_ends > now()
                    and not exists (select from process where id = left(b.token::text, 13))
                    and exists (select from entry where id = b.ids[1] and $2 = case $1 when 'channel' then channel else provider end)
             ) as "has!""#,
            part.as_str(),
            name,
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
