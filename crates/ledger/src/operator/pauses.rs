//! Operators' pauses of channels and providers. See `nuncio_engine::worker::breakers` for their effect.

use std::fmt;
use std::time::Duration;

use chrono::{DateTime, Utc};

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

/// `ended_for` of a pause that another replaced.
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
            "with replaced as (
                update pause set ended_at = now(), ended_by = $4, ended_for = $6
                where part = $1 and name = $2 and ended_at is null and old_category is null
             )
             insert into pause (part, name, until, paused_by, reason) values ($1, $2, $3, $4, $5)",
            part.as_str(), // $1
            name,          // $2
            until,         // $3
            by,            // $4
            reason,        // $5
            REPLACED,      // $6
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Ends an operator's pause for every worker. Returns whether there was one. A provider's `Retry-After` keeps running.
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
                where part = $1 and name = $2 and ended_at is null and old_category is null and coalesce(until > now(), true)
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
