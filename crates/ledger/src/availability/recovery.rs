//! Wakes the rows that wait for a provider when it recovers. Nothing here changes a phase or shortens a lease.

use std::time::Duration;

use super::api_outage::ApiRecord;
use crate::named_query::named_query;
use crate::transition::takeover::StaleRow;
use crate::{Ledger, LedgerError, seconds};

/// The `delay` of a resend that no recovery hastens. That column cannot be null.
const NO_RECOVERY: Duration = Duration::from_hours(100 * 365 * 24);

/// What a notification's [next resend](nuncio_domain::send::resends::NextResend) waits for.
pub struct ResendWait<'a> {
    /// Without a resend to come, the provider's API is not tested.
    pub has_resend: bool,
    pub can_be_held: bool,
    /// Only the pause of its channel holds back the next request.
    pub is_paused: bool,
    pub until_deadline: Option<Duration>,
    /// How soon after its last request an acceptance ends the wait. With `None`, the API's return does not end it either.
    pub recovery_delay: Option<Duration>,
    /// The other providers whose acceptances count.
    pub spares: Vec<&'a str>,
    /// What the resolver knew of the provider's API.
    pub api: ApiRecord,
}

impl Ledger {
    /// Describes the wait that the holder of this row is about to write, for [`Ledger::rank_backlog`] and
    /// [`Ledger::wake_resends`]. Safe to retry after an error.
    pub async fn record_resend_wait(
        &self,
        row: &StaleRow,
        wait: &ResendWait<'_>,
    ) -> Result<(), LedgerError> {
        let query = named_query!(
            "record the wait for a resend",
            {
                "id": "uuid" = row.notification.id,
                "attempt": "int4" = row.attempt.cast_signed(),
                "checks": "int4" = row.checks.cast_signed(),
                "spares": "text[]" = &wait.spares as &[&str],
                "delay": "float8" = seconds(wait.recovery_delay.unwrap_or(NO_RECOVERY)),
                "until_deadline": "float8" = wait.until_deadline.map(seconds),
                "has_resend": "bool" = wait.has_resend,
                "can_be_held": "bool" = wait.can_be_held,
                "is_paused": "bool" = wait.is_paused,
                "awaits_api": "bool" = wait.recovery_delay.is_some(),
                "api_up_since": "timestamptz" = wait.api.up_since,
            },
            "insert into recovery_wait as w
                (notification_id, attempt, checks, spares, delay, deadline, has_resend, awaits_api, api_up_since, can_be_held,
                    is_paused)
             select id, attempt, checks, spares, make_interval(secs => delay),
                coalesce(now() + make_interval(secs => until_deadline), 'infinity'), has_resend, awaits_api, api_up_since,
                can_be_held, is_paused
             from arg
             on conflict (notification_id) do update set
                attempt = excluded.attempt, checks = excluded.checks, spares = excluded.spares, delay = excluded.delay,
                deadline = excluded.deadline, has_resend = excluded.has_resend, can_be_held = excluded.can_be_held,
                awaits_api = excluded.awaits_api, api_up_since = excluded.api_up_since, is_paused = excluded.is_paused
             where w.attempt < excluded.attempt",
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Makes those rows due whose provider's API has returned, or whose provider or a spare among `responding` has
    /// accepted a later request, and those that a pause held on a channel among `unpaused`. The resolver still decides
    /// about each. Safe to retry after an error.
    pub async fn wake_resends(
        &self,
        responding: &[&str],
        unpaused: &[&str],
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "-- Delete the waits of rows that have moved on.
             with ended as (
                delete from recovery_wait where notification_id = any(array(
                    select notification_id from recovery_wait w where not exists (
                        select from entry where id = w.notification_id and attempt = w.attempt and phase = 'sending'
                        offset 0)
                    for update skip locked))
             ),
             -- Find the rows to wake. Until `checks` has grown, a `due_at` in the future is still the resolver's lease.
             woken as (
                select waiting.id from recovery_wait w cross join lateral (
                    select id from entry e
                    where id = w.notification_id
                        -- `is true` keeps the planner on the primary key.
                        and (attempt = w.attempt and phase = 'sending'
                            and case when due_at > now() then checks > w.checks else w.deadline > now() end) is true
                        and (last_request_at + w.delay <= now() and exists (
                                select from last_acceptance a where requested_at > e.last_request_at
                                    and (a.provider = e.provider or a.provider = any(w.spares) and a.provider = any($1)))
                            or w.is_paused and e.channel = any($2)
                            or w.awaits_api and exists (
                                select from credentials_test t where t.provider = e.provider and api_passes_needed = 0
                                    and t.api_up_since > coalesce(w.api_up_since, '-infinity')))
                    for update skip locked) waiting
             ),
             -- They must not wait behind other rows for a failing log.
             hastened as (
                update recovery_wait set deadline = now(), awaits_api = false
                where notification_id = any(array(select id from woken))
             )
             update entry set due_at = least(due_at, now()) where id = any(array(select id from woken))",
            responding as &[&str],
            unpaused as &[&str],
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Ends the backoff of the rows that could use no spare while their provider was unavailable. Without a spare they
    /// would have stayed due.
    pub async fn wake_retries(&self, provider: &str) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update entry set due_at = now() where id = any(array(
                select id from entry
                -- `is true` leaves the planner only the index of rows that were tried.
                where due_at > now() and attempt > 0 and (phase = 'queued') is true and provider = $1
                    and coalesce(send_at <= now(), true)
                    and (doubt_since is not null
                        or (select true from refusal r where notification_id = id and r.provider <> $1 limit 1))
                for update skip locked))",
            provider,
        );
        self.execute(query).await?;
        Ok(())
    }
}
