//! Shared circuit breaker state: unavailable providers. See `nuncio_engine::worker::breakers`.

use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::claim::content::read_content;
use crate::{Ledger, LedgerError, count, seconds};
use nuncio_domain::recipient::mailbox;
use nuncio_domain::send::breaker::{RECEIPT_TRIP_PAUSE, TripCause};
use nuncio_domain::send::outcome::NotSent;
use nuncio_domain::stored_text::RECEIPT_DETAIL;

/// A provider that is unavailable, or was throttled and has accepted nothing since.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnavailableProvider {
    pub provider: String,
    /// Why.
    pub cause: TripCause,
    /// The status or kind of failure that tripped the breaker.
    pub detail: String,
    /// Since when it has accepted no message.
    pub since: DateTime<Utc>,
    /// How often the breaker tripped in that time.
    pub times: u32,
    /// The remaining pause; zero when it is over.
    pub pause_left: Duration,
    /// The remaining lease of the probe in flight; zero if there is none.
    pub probe_left: Duration,
    /// When its last probe began.
    pub probed_at: Option<DateTime<Utc>>,
    /// The database's clock.
    pub now: DateTime<Utc>,
}

impl UnavailableProvider {
    /// Whether receipts have blamed the account, so that only a receipt can show a recovery. After an accepted probe the
    /// cause is `Throttled`, since that wait ends by itself.
    #[must_use]
    pub fn awaits_delivery(&self) -> bool {
        match self.cause {
            TripCause::Account => self.detail == RECEIPT_DETAIL,
            TripCause::Throttled => self.detail != NotSent::Throttled.as_str(),
            TripCause::Failing => false,
        }
    }
}

impl Ledger {
    /// Every unavailable provider, ordered by name.
    pub async fn unavailable_providers(&self) -> Result<Vec<UnavailableProvider>, LedgerError> {
        Ok(self.availability_snapshot().await?.unavailable)
    }

    /// Marks a provider unavailable for the `times`th consecutive time. Of concurrent workers, one gets `true`.
    pub async fn mark_unavailable(
        &self,
        provider: &str,
        cause: TripCause,
        detail: &str,
        pause: Duration,
        times: u32,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "insert into closed_provider as c (provider, cause, detail, opens_at, times)
             select $1, $2, $3, now() + make_interval(secs => $4), $5
             -- A probe's delivery may be reported before its response.
             where $5 = 1 or $3 <> 'accepted' or exists (select from closed_provider where provider = $1)
             on conflict (provider) do update set
                cause = excluded.cause,
                detail = excluded.detail,
                opens_at = excluded.opens_at,
                times = excluded.times,
                probe_ends_at = null
             where c.times = excluded.times - 1",
            provider,
            cause.as_str(),
            detail,
            seconds(pause),
            i32::try_from(times).unwrap_or(i32::MAX),
        );
        Ok(self.execute(query).await? == 1)
    }

    /// Marks a provider unavailable whose receipts refuse the account, and holds its delivery resends. Returns `false`
    /// if it is already unavailable for that cause.
    /// Safe to retry after an error.
    pub async fn mark_unavailable_by_receipt(&self, provider: &str) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "with refused as (
                insert into account_refusal (provider) values ($1)
                on conflict (provider) do update set refused_at = now(), probe = null
             )
             insert into closed_provider as c (provider, cause, detail, opens_at, times)
             values ($1, $2, $3, now() + make_interval(secs => $4), 1)
             on conflict (provider) do update set
                cause = excluded.cause,
                detail = excluded.detail,
                -- A `Retry-After` may last longer.
                opens_at = greatest(c.opens_at, excluded.opens_at),
                -- Nor may an early probe cut a `Retry-After` short.
                probed_at = case when c.detail = 'throttled' then c.opens_at else c.probed_at end,
                times = c.times + 1,
                probe_ends_at = null
             where c.cause <> excluded.cause",
            provider,
            TripCause::Account.as_str(),
            RECEIPT_DETAIL,
            seconds(RECEIPT_TRIP_PAUSE),
        );
        Ok(self.execute(query).await? == 1)
    }

    /// Whether a notification has the sender that its channel uses at this provider by default.
    pub async fn uses_channel_sender(&self, id: Uuid, provider: &str) -> Result<bool, LedgerError> {
        let query = sqlx::query!("select channel, content from entry where id = $1", id);
        Ok(self.fetch_optional(query).await?.is_some_and(|row| {
            let default = self.consent().default_sender(&row.channel, provider);
            read_content(&row.content)
                .is_ok_and(|content| !mailbox::overrides(content.from.as_deref(), default))
        }))
    }

    /// Acquires the single probe of a provider whose pause is over, for `lease`. Returns whether it succeeded.
    ///
    /// # Errors
    /// When the database is unreachable; the request must not be made then.
    pub async fn take_probe(
        &self,
        provider: &str,
        times: u32,
        lease: Duration,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "update closed_provider set probe_ends_at = now() + make_interval(secs => $3), probed_at = now()
             where provider = $1 and times = $2 and opens_at <= now()
                and coalesce(probe_ends_at <= now(), true)",
            provider,
            i32::try_from(times).unwrap_or(i32::MAX),
            seconds(lease),
        );
        Ok(self.execute(query).await? == 1)
    }

    /// Acquires an early probe, if the last probe began at least `pause` ago. It has no lease, so that a request that
    /// hangs does not delay the next.
    pub async fn take_early_probe(
        &self,
        provider: &str,
        times: u32,
        pause: Duration,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "update closed_provider set probed_at = now()
             where provider = $1 and times = $2 and coalesce(probed_at, closed_since) + make_interval(secs => $3) <= now()",
            provider,
            i32::try_from(times).unwrap_or(i32::MAX),
            seconds(pause),
        );
        Ok(self.execute(query).await? == 1)
    }

    /// Makes a provider's probe due now, after an operator has fixed the cause. Returns the number of trips, or `None`
    /// if no probe is needed.
    /// Safe to retry after an error.
    pub async fn probe_now(&self, provider: &str) -> Result<Option<u32>, LedgerError> {
        let query = sqlx::query_scalar!(
            "update closed_provider set opens_at = least(opens_at, now())
             where provider = $1 and cause <> 'throttled' and not exists (
                select from pause where part = 'provider' and name = $1
                    and ended_at is null and coalesce(until > now(), true))
             returning times",
            provider,
        );
        let times = self.fetch_optional(query).await?;
        Ok(times.map(count))
    }

    /// Deletes providers that got no request for a day after their pause ended. One still in use trips again on its
    /// next failure.
    /// Safe to retry after an error.
    pub async fn prune_unused_providers(&self) -> Result<(), LedgerError> {
        let query =
            sqlx::query!("delete from closed_provider where opens_at < now() - interval '1 day'");
        self.execute(query).await?;
        Ok(())
    }

    /// Marks a provider available after `times` trips, unless it has tripped again.
    pub async fn mark_available(&self, provider: &str, times: u32) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "delete from closed_provider where provider = $1 and times = $2",
            provider,
            i32::try_from(times).unwrap_or(i32::MAX),
        );
        Ok(self.execute(query).await? == 1)
    }
}
