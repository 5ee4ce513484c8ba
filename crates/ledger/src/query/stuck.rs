//! Stuck notifications by cause.
//!
//! Millions may be scheduled for later. None of them was attempted, so `attempt > 0` excludes them and lets Postgres use
//! the index `entry_tried`.

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::filter::{Filter, moment_params};
use crate::{Ledger, LedgerError};
use nuncio_domain::phase::Phase;
use nuncio_domain::send::outcome::Doubt;

/// At most this many open notifications are matched against a filter's details.
pub(crate) const MAX_DETAIL_MATCHES: u32 = 1_000_000;

/// Stuck rows that have channel, provider and cause in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StuckGroup {
    pub channel: String,
    /// The provider of their last attempts.
    pub provider: String,
    /// The cause of the doubt.
    pub cause: String,
    /// Rows parked for an operator.
    pub parked: i64,
    /// Those of them for which `resend_absent` only waits for the provider's queue or the send window.
    pub waiting: i64,
    /// Rows that the resolver is responsible for: in doubt, or past their lease. The JSON field has this name.
    pub past_lease: i64,
    /// When the oldest doubt began.
    pub oldest: DateTime<Utc>,
    /// The database's clock at the time of the query.
    pub now: DateTime<Utc>,
}

impl Ledger {
    /// Counts matching stuck rows by channel, provider and cause, oldest doubt first. Ignores the filter's phases.
    pub async fn stuck_groups(&self, filter: &Filter) -> Result<Vec<StuckGroup>, LedgerError> {
        let (since, since_ago) = moment_params(filter.since);
        let (until, until_ago) = moment_params(filter.until);
        let ids = self.matching_ids(filter, true).await?;
        let query = sqlx::query_as!(
            StuckGroup,
            r#"
            select channel as "channel!", provider as "provider!",
                coalesce(doubt_cause, 'worker_lost') as "cause!",
                count(*) filter (where phase = 'parked') as "parked!",
                count(*) filter (where phase = 'parked'
                    and id in (select notification_id from request_scope where absence_waits_until > now())) as "waiting!",
                count(*) filter (where phase = 'sending') as "past_lease!",
                min(coalesce(doubt_since, look_at)) as "oldest!", now() as "now!"
            from (
                select id, channel, provider, phase, accepted_at, doubt_since, doubt_cause, due_at as look_at
                from entry where due_at is not null and attempt > 0 and phase = 'sending' and is_stuck(due_at, doubt_since)
                union all
                select id, channel, provider, phase, accepted_at, doubt_since, doubt_cause, null
                from entry where parked_at is not null
                union all
                select id, channel, provider, phase, accepted_at, null, null, last_request_at
                from notification
                where id = any(array(
                        select unnest(ids) from claim_batch where lease_ends <= now()))
                    and is_batch_claim(phase, due_at)
            ) stuck
            where ($1::text is null or channel = $1)
                and ($2::text is null or provider = $2)
                and ($3::text is null or $3 = coalesce(doubt_cause, 'worker_lost'))
                -- The sum keeps a generic plan from reading the whole time index.
                and in_period(accepted_at + interval '0', $4, $5, $6, $7)
                and ($8::uuid[] is null or id = any($8))
            group by 1, 2, 3 order by 6, 1, 2, 3
            "#,
            filter.channel,
            filter.provider,
            filter.cause.map(Doubt::as_str),
            since,
            since_ago,
            until,
            until_ago,
            ids.as_deref(),
        );
        self.fetch_all(query).await
    }

    /// Resolves a filter's ids and details to the ids of open (or only `stuck`) notifications, for queries that apply only
    /// the rest of the filter. `None` if it has neither.
    pub async fn matching_ids(
        &self,
        filter: &Filter,
        stuck: bool,
    ) -> Result<Option<Vec<Uuid>>, LedgerError> {
        let resolved = Box::pin(self.resolve_to_ids(filter)).await?;
        let filter = &*resolved;
        if !filter.has_details() {
            return Ok(filter.ids.clone());
        }
        let open = Filter {
            stuck,
            phases: vec![Phase::Queued, Phase::Sending, Phase::Parked],
            ..filter.clone()
        };
        self.open_ids(&open, MAX_DETAIL_MATCHES).await.map(Some)
    }
}
