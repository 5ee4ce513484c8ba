//! Whether a provider's API is down, according to the tests that resolvers make while resends wait.

use std::time::Duration;

use chrono::{DateTime, Utc};

use crate::named_query::named_query;
use crate::{Ledger, LedgerError, seconds};

/// The tests in a row that must pass after a failure. With fewer, an unsteady API would use up the resends.
const PASSES_NEEDED: i32 = 3;

/// What the recent tests of an API have found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ApiRecord {
    pub is_down: bool,
    /// When it returned from its last outage.
    pub up_since: Option<DateTime<Utc>>,
}

/// The result of one test of an API.
pub struct ApiTest {
    pub responds: bool,
    /// The time until the next test, if the API does not count as down.
    pub interval: Duration,
    /// How long the result holds without another test.
    pub valid_for: Duration,
}

impl Ledger {
    /// Claims the tests that are due at those of `providers` where a resend of `channels` waits. Returns their names.
    pub async fn claim_api_tests(
        &self,
        providers: &[&str],
        channels: &[&str],
        lease: Duration,
    ) -> Result<Vec<String>, LedgerError> {
        let query = named_query!(
            "claim tests of APIs",
            {
                "providers": "text[]" = providers as &[&str],
                "channels": "text[]" = channels as &[&str],
                "lease": "float8" = seconds(lease),
            },
            r#", awaited as (
                select distinct e.provider from arg, recovery_wait w cross join lateral (
                    select provider, channel from entry where id = w.notification_id offset 0) e
                where w.has_resend and e.provider = any(arg.providers) and e.channel = any(arg.channels)
            )
            insert into credentials_test as t (provider, api_test_due_at)
            select provider, now() + make_interval(secs => arg.lease) from arg, awaited order by provider
            on conflict (provider) do update set api_test_due_at = excluded.api_test_due_at
            where (t.api_test_due_at > now()) is not true
            returning provider"#,
        );
        Ok(self
            .fetch_all(query)
            .await?
            .into_iter()
            .map(|row| row.provider)
            .collect())
    }

    /// Records a test. An API that counts as down is tested again after `down_interval`, or twice that if it failed.
    pub async fn record_api_test(
        &self,
        provider: &str,
        test: &ApiTest,
        down_interval: Duration,
    ) -> Result<(), LedgerError> {
        let query = named_query!(
            "record a test of an API",
            {
                "provider": "text" = provider,
                "responds": "bool" = test.responds,
                "passes": "int4" = PASSES_NEEDED,
                "up_interval": "float8" = seconds(test.interval),
                "down_interval": "float8" = seconds(down_interval),
                "valid_for": "float8" = seconds(test.valid_for),
            },
            "update credentials_test t set (api_passes_needed, api_up_since, api_test_due_at, api_known_until) = (
                select needed,
                    case when needed = arg.passes - 1 then now() when arg.responds then t.api_up_since end,
                    now() + make_interval(secs => case when not arg.responds then 2 * arg.down_interval
                        when needed > 0 then arg.down_interval else arg.up_interval end),
                    now() + make_interval(secs => arg.valid_for)
                from (select case
                    when not arg.responds then arg.passes
                    when t.api_known_until > now() then greatest(t.api_passes_needed - 1, 0)
                    -- An outage that nobody has followed to its end is forgotten.
                    else 0 end as needed) result)
            from arg where t.provider = arg.provider",
        );
        self.execute(query).await?;
        Ok(())
    }

    pub async fn api_record(&self, provider: &str) -> Result<ApiRecord, LedgerError> {
        let query = sqlx::query_as!(
            ApiRecord,
            r#"select bool_or(api_passes_needed > 0 and api_known_until > now()) is true as "is_down!",
                max(api_up_since) filter (where api_passes_needed = 0) as up_since
             from credentials_test where provider = $1"#,
            provider,
        );
        self.fetch_one(query).await
    }
}
