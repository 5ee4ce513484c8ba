//! The channels and providers that the ledger has used recently, by which a rename is noticed.
//!
//! `lost_callbacks` concerns a provider that is not configured, but was used within the last 35 days. nuncio cannot
//! authenticate such a request, so it only counts the request. The warning of `nuncio check` about a retired name ends
//! 7 days after a process last had the channel, or 35 days after the provider's last message.

use chrono::{DateTime, Utc};

use crate::{Ledger, LedgerError};
use nuncio_domain::health::FindingCode;

/// Long enough for producers to move to the new queue, and short enough that a warning about it does not linger.
pub const CHANNEL_DAYS: i32 = 7;

/// Covers a monthly campaign, whose recipients may reply STOP weeks later.
pub const PROVIDER_DAYS: i32 = 35;

/// Requests to the receipt URL of a provider that the receiving process did not have.
#[derive(Clone, Debug)]
pub struct LostCallbacks {
    pub provider: String,
    /// Since the last acknowledgement, or the last day without any.
    pub count: i64,
    pub last_at: DateTime<Utc>,
}

impl Ledger {
    /// The channels that a process has served within [`CHANNEL_DAYS`].
    pub async fn recent_channels(&self) -> Result<Vec<String>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select distinct channel from monitored_channel where evaluated_at > now() - make_interval(days => $1) order by 1",
            CHANNEL_DAYS,
        );
        self.fetch_all(query).await
    }

    /// The providers that were sent a message within [`PROVIDER_DAYS`].
    pub async fn recent_providers(&self) -> Result<Vec<String>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select provider from last_acceptance
             where greatest(requested_at, failed_at) > now() - make_interval(days => $1) order by 1",
            PROVIDER_DAYS,
        );
        self.fetch_all(query).await
    }

    /// Adds to the [`LostCallbacks`] of a [recent provider](Ledger::recent_providers).
    pub async fn record_lost_callbacks(
        &self,
        provider: &str,
        count: u64,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update last_acceptance a set lost_callback_at = now(), lost_callbacks = $2::bigint + case
                when lost_callback_at > greatest(now() - interval '1 day',
                    (select max(k.at) from acknowledgement k where k.code = $3 and k.provider = a.provider))
                then lost_callbacks else 0 end
             where provider = $1",
            provider,
            count.cast_signed(),
            FindingCode::LostCallbacks.as_str(),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// One for each provider that has lost a callback within a day.
    pub async fn lost_callbacks(&self) -> Result<Vec<LostCallbacks>, LedgerError> {
        let query = sqlx::query_as!(
            LostCallbacks,
            r#"select provider, lost_callbacks as "count!", lost_callback_at as "last_at!" from last_acceptance
             where lost_callback_at > now() - interval '1 day' order by 1"#
        );
        self.fetch_all(query).await
    }
}
