//! Tests a provider's API while resends wait for it, so that an outage does not use them up.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::{LEASE_MARGIN, Resolver};
use nuncio_domain::send::resends::ApiStatus;
use nuncio_ledger::LedgerError;
use nuncio_ledger::availability::api_outage::{ApiRecord, ApiTest};
use nuncio_ledger::transition::takeover::StaleRow;
use nuncio_provider::Provider;
use nuncio_provider::credentials::ApiResponse;
use nuncio_runtime::periodic;

/// The shortest time between tests of an API that is returning. Each pass of a default resolver then makes one.
const DOWN_INTERVAL: Duration = Duration::from_secs(4);
/// The time between tests of an API that responds. Some vendors allow only 100 such requests an hour.
const UP_INTERVAL: Duration = Duration::from_secs(40);
/// The time between tests while the login is refused. Frequent failed logins could lock the account.
const REJECTED_INTERVAL: Duration = Duration::from_hours(1);
/// How long a result outlasts the interval between passes. It spans a resend, during which nothing waits.
const VALID_FOR: Duration = Duration::from_mins(2);

impl Resolver {
    /// Starts the tests that are due. All resolvers together make one at a time for each provider.
    pub(super) async fn start_api_tests(
        self: &Arc<Self>,
        tests: &mut JoinSet<()>,
    ) -> Result<(), LedgerError> {
        let channels: Vec<&str> = self
            .channels
            .values()
            .filter(|channel| channel.allows_duplicates() && channel.resends.max > 1)
            .map(|channel| &*channel.name)
            .filter(|name| self.breakers.channel_paused(name).is_none())
            .collect();
        let testable = || self.providers.values().filter(|it| it.has_api_test());
        let Some(timeout) = testable()
            .map(|it| it.test_timeout())
            .max()
            .filter(|_| !channels.is_empty())
        else {
            return Ok(());
        };
        let providers = Vec::from_iter(testable().map(|provider| &*provider.name));
        for name in self
            .ledger
            .claim_api_tests(&providers, &channels, timeout + LEASE_MARGIN)
            .await?
        {
            let resolver = self.clone();
            tests.spawn(async move {
                if let Err(error) = resolver.test_api(&resolver.providers[&*name]).await {
                    tracing::warn!(%error, provider = %name, "cannot record the test of a provider's API");
                }
            });
        }
        Ok(())
    }

    async fn test_api(&self, provider: &Provider) -> Result<(), LedgerError> {
        let response = provider.test_api(&self.client).await;
        let test = ApiTest {
            responds: response != ApiResponse::Down,
            interval: if response == ApiResponse::LoginRefused {
                REJECTED_INTERVAL
            } else {
                periodic::interval(UP_INTERVAL)
            },
            valid_for: self.every + VALID_FOR,
        };
        self.ledger
            .record_api_test(&provider.name, &test, periodic::interval(DOWN_INTERVAL))
            .await
    }
}

/// What the tests mean for a row. A return does not release the last request that `max_sends` allows.
pub(super) fn api_status(
    record: ApiRecord,
    row: &StaleRow,
    request_time: Duration,
    max_sends: u32,
) -> ApiStatus {
    // The ledger has the end of the request, and the API may have returned while it hung.
    if record.is_down {
        ApiStatus::Down
    } else if record.up_since > Some(row.last_request_at - request_time)
        && row.sends + 1 < max_sends
    {
        ApiStatus::Restored
    } else {
        ApiStatus::Normal
    }
}
