//! Which worker tests a provider's credentials, and with what result.

use std::time::Duration;

use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::stats::REQUEST_PREFIX;

impl Ledger {
    /// Whether the statistics show that a provider has accepted a message within `period`.
    pub async fn has_recent_sends(
        &self,
        provider: &str,
        period: Duration,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from stats_rollup
                where seconds = 60 and detail = 0 and at > now() - make_interval(secs => $2) and provider = $1
                    and replace(status, $3, '') in ('sent', 'forwarded', 'delivered', 'undelivered', 'bounced', 'complained')
                    and count > 0) as "exists!""#,
            provider,
            seconds(period),
            REQUEST_PREFIX,
        );
        self.fetch_one(query).await
    }

    /// Claims a provider's test, unless a worker has within `period`. One that is not idle is tested only while its
    /// account is restricted: a sandbox accepts messages too.
    pub async fn claim_credentials_test(
        &self,
        provider: &str,
        period: Duration,
        is_idle: bool,
    ) -> Result<bool, LedgerError> {
        let add = sqlx::query!(
            "insert into credentials_test (provider) values ($1) on conflict (provider) do nothing",
            provider,
        );
        self.execute(add).await?;
        let claim = sqlx::query!(
            "update credentials_test set tested_at = now()
             where provider = $1 and tested_at <= now() - make_interval(secs => $2) and ($3 or restriction is not null)",
            provider,
            seconds(period),
            is_idle,
        );
        Ok(self.execute(claim).await? > 0)
    }

    /// Records whether a provider rejects its credentials. Writes only a change.
    pub async fn set_credentials_rejected(
        &self,
        provider: &str,
        is_rejected: bool,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update credentials_test set rejected_since = case when $2 then now() end
             where provider = $1 and (rejected_since is not null) <> $2",
            provider,
            is_rejected,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Records why a provider's account reaches no customer, if so. Writes only a change.
    pub async fn set_account_restriction(
        &self,
        provider: &str,
        restriction: Option<&str>,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update credentials_test set restriction = $2, restricted_since = case when $2::text is not null then now() end
             where provider = $1 and restriction is distinct from $2",
            provider,
            restriction,
        );
        self.execute(query).await?;
        Ok(())
    }
}
