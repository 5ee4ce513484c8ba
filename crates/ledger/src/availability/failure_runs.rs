//! The requests that each provider has failed since it last accepted one. They show an outage long before the circuit
//! breaker does, and have its cause.

use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::health::incident::cause::{Cause, CauseKind};

/// A run counts its messages up to this number, at which they can no longer be a few bad ones.
pub const RUN_MESSAGES: usize = 3;

/// A provider's latest acceptance and failures.
#[derive(Clone, Debug, Default)]
pub struct FailureRun {
    pub provider: String,
    pub accepted_at: Option<DateTime<Utc>>,
    /// When the first failed request began. `None` if a later one was accepted.
    pub since: Option<DateTime<Utc>>,
    /// The same, whether or not one was.
    pub began_at: Option<DateTime<Utc>>,
    /// When the latest began, and why it failed. Both outlast the run by a day.
    pub last_at: Option<DateTime<Utc>>,
    pub cause: Option<Cause>,
    /// Up to [`RUN_MESSAGES`] of its notifications.
    pub ids: Vec<Uuid>,
    /// When a receipt last blamed the account, if nothing sent later was delivered.
    pub refused_at: Option<DateTime<Utc>>,
    /// The database's clock.
    pub now: DateTime<Utc>,
}

impl Ledger {
    /// Adds the failures of these notifications, whose requests began `ago`. Safe to retry after an error.
    pub async fn record_failures(
        &self,
        provider: &str,
        cause: &Cause,
        ids: &[Uuid],
        ago: Duration,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into last_acceptance as a
                (provider, requested_at, failing_since, failed_at, failed_ids, failure_cause, failure_code)
             select $1, '-infinity', at, at, $3, $4, $5 from (select now() - make_interval(secs => $2) as at) began
             on conflict (provider) do update set
                (failing_since, failed_ids) = (
                    select case when continues then a.failing_since else excluded.failing_since end,
                        array(select distinct unnest(excluded.failed_ids || case when continues then a.failed_ids end)
                            limit $6)
                    from (select a.failing_since > a.requested_at and a.failed_at > now() - interval '1 day'
                        as continues) run),
                failed_at = greatest(a.failed_at, excluded.failed_at),
                failure_cause = excluded.failure_cause,
                failure_code = excluded.failure_code",
            provider,
            seconds(ago),
            ids,
            cause.kind.as_str(),
            cause.code,
            RUN_MESSAGES as i64,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// One for each provider that has accepted or failed a request.
    pub async fn failure_runs(&self) -> Result<Vec<FailureRun>, LedgerError> {
        let query = sqlx::query!(
            r#"select provider, nullif(requested_at, '-infinity') as accepted_at,
                case when is_recent and failing_since > requested_at then failing_since end as since, failing_since,
                case when is_recent then failed_at end as last_at, case when is_recent then failure_cause end as cause,
                failure_code, coalesce(failed_ids, '{}') as "ids!", now() as "now!",
                (select refused_at from account_refusal r where r.provider = a.provider) as refused_at
             from last_acceptance a, lateral (select failed_at > now() - interval '1 day' as is_recent) age"#
        );
        let runs = self
            .fetch_all(query)
            .await?
            .into_iter()
            .map(|row| FailureRun {
                provider: row.provider,
                accepted_at: row.accepted_at,
                since: row.since,
                began_at: row.failing_since,
                last_at: row.last_at,
                cause: row
                    .cause
                    .as_deref()
                    .and_then(CauseKind::from_name)
                    .map(|kind| Cause {
                        kind,
                        code: row.failure_code,
                    }),
                ids: row.ids,
                refused_at: row.refused_at,
                now: row.now,
            });
        Ok(runs.collect())
    }
}
