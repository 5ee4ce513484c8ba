//! Operators' pauses of channels and providers. See `nuncio_engine::worker::breakers` for their effect.
//!
//! Pauses of one target overlap instead of replacing each other, so the latest end wins and no pause shortens another.

use std::fmt;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::suppression::categories::{CategoryChange, HOLD_LEASE};
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::request::resend_wait::ResendWait;
use nuncio_domain::send::outcome::codes;

codes! {
    /// What can be paused. Its name is used in the ledger and in messages.
    PauseTarget {
        /// A channel: none of its notifications is sent.
        Channel = "channel",
        /// A provider: it gets no requests.
        Provider = "provider",
    }
}

/// The active pause of a target. Of several, it is the one that ends last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pause {
    pub part: PauseTarget,
    pub name: String,
    pub since: DateTime<Utc>,
    /// When it ends; `None` until resumed.
    pub until: Option<DateTime<Utc>>,
    pub by: String,
    pub reason: String,
    /// Set if this is no operator's pause, but a [hold](crate::suppression::categories). It conceals the operator's.
    pub category_change: Option<CategoryChange>,
    /// The database's clock.
    pub now: DateTime<Utc>,
}

impl Pause {
    /// The remaining time; `None` if indefinite. A hold may lapse without anyone waking what waits for it.
    #[must_use]
    pub fn left(&self) -> Option<Duration> {
        if self.category_change.is_some() {
            return Some(HOLD_LEASE);
        }
        self.until
            .map(|until| (until - self.now).to_std().unwrap_or_default())
    }
}

impl Ledger {
    /// Pauses a channel or provider for every worker.
    /// Safe to retry after an error.
    pub async fn pause(
        &self,
        part: PauseTarget,
        name: &str,
        until: Option<DateTime<Utc>>,
        by: &str,
        reason: &str,
    ) -> Result<(), LedgerError> {
        self.pause_once(Uuid::new_v4(), (part, name), until, by, reason)
            .await?;
        Ok(())
    }

    /// Like [`Ledger::pause`], unless a pause with this `id` exists. Returns the end that its first call has set.
    pub async fn pause_once(
        &self,
        id: Uuid,
        (part, name): (PauseTarget, &str),
        until: Option<DateTime<Utc>>,
        by: &str,
        reason: &str,
    ) -> Result<Option<DateTime<Utc>>, LedgerError> {
        let query = sqlx::query_scalar!(
            "insert into pause (row_id, part, name, until, paused_by, reason) values ($1, $2, $3, $4, $5, $6)
             on conflict (row_id) do update set until = pause.until
             returning until",
            id,
            part.as_str(),
            name,
            until,
            by,
            reason,
        );
        self.fetch_one(query).await
    }

    /// Ends operators' pauses for every worker. Returns whether there was one. A provider's `Retry-After` keeps running.
    /// Keeps the pauses that began after `shown_at`.
    /// Safe to retry after an error.
    pub async fn resume(
        &self,
        (part, name): (PauseTarget, &str),
        shown_at: Option<DateTime<Utc>>,
        by: &str,
        reason: Option<&str>,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with ended as (
                update pause set ended_at = now(), ended_by = $3, ended_for = $4
                where part = $1 and name = $2 and ended_at is null and old_category is null and coalesce(until > now(), true)
                    and coalesce(since <= $5, true)
                returning part, name
             ),
             -- Probe a provider that was unavailable anyway, because the operator may have fixed the cause. Once
             -- receipts have refused the account, the end of a `Retry-After` is in `probed_at`.
             probe_due as (
                update closed_provider
                set opens_at = greatest(now(), case when detail = 'throttled' then opens_at else probed_at end)
                where provider in (select name from ended where part = 'provider')
             )
             select exists (select from ended) as "was_paused!""#,
            part.as_str(),
            name,
            by,
            reason,
            shown_at,
        );
        let was_paused = self.fetch_one(query).await?;
        self.wake_waiting_resends(ResendWait::Pause).await?;
        Ok(was_paused)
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
