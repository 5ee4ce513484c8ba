//! Tests the credentials of idle providers, so that a spare's revoked key or restricted account is noticed before an
//! outage. The result is only a finding: routing never reads it.
//!
//! If the worker's test finds a restriction, such as a trial account, it repeats the test every hour, even if the
//! provider accepts messages.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::RunningProcess;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::client::Client;
use nuncio_provider::credentials::{AccountStatus, CredentialsFault, CredentialsTest};
use nuncio_provider::{Adapter, Provider};
use nuncio_runtime::periodic::{repeat, schedule};

/// The time between tests, and without an accepted message before one. Frequent failed logins could lock an account.
const TEST_INTERVAL: Duration = Duration::from_hours(1);
/// Workers that start or load a new secret within this time share one test.
const START_INTERVAL: Duration = Duration::from_secs(3);
/// The pause before the test that confirms a rejection. With the default request timeout, that ends within 15 s.
const CONFIRM_AFTER: Duration = Duration::from_secs(4);
/// Also how long the finding can outlast the statistics of an accepted message.
const POLL_INTERVAL: Duration = schedule::CREDENTIALS.period;

impl RunningProcess {
    pub(super) fn start_credentials_tests(&self) {
        for provider in &self.config.providers {
            let adapter = &provider.adapter;
            let has_test = adapter.transport().is_some() || adapter.credentials_test().is_some();
            if !has_test {
                continue;
            }
            let monitor = CredentialsMonitor {
                provider: provider.clone(),
                ledger: self.ledger.for_task(&schedule::CREDENTIALS),
                client: self.client.clone(),
                last_adapter: None,
            };
            let stop = self.background_stop.clone();
            self.spawn_background(repeat(stop, Duration::ZERO, monitor, |monitor| {
                Box::pin(async move {
                    if let Err(error) = monitor.run_once().await {
                        tracing::warn!(%error, "cannot record the test of a provider's credentials");
                    }
                    POLL_INTERVAL
                })
            }));
        }
    }
}

struct CredentialsMonitor {
    provider: Provider,
    ledger: Ledger,
    client: Client,
    /// The adapter of the last complete pass. Another one has new secrets.
    last_adapter: Option<Arc<dyn Adapter>>,
}

impl CredentialsMonitor {
    async fn run_once(&mut self) -> Result<(), LedgerError> {
        let (name, adapter) = (&self.provider.name, self.provider.current_adapter());
        let interval = match self.last_adapter.take() {
            Some(last) if Arc::ptr_eq(&last, &adapter) => TEST_INTERVAL,
            Some(_) | None => START_INTERVAL,
        };
        let is_idle = !self.ledger.has_recent_sends(name, TEST_INTERVAL).await?;
        if !is_idle {
            self.ledger.set_credentials_rejected(name, false).await?;
        }
        if self
            .ledger
            .claim_credentials_test(name, interval, is_idle)
            .await?
        {
            self.test(is_idle).await?;
        }
        self.last_adapter = Some(adapter);
        Ok(())
    }

    async fn test(&self, is_idle: bool) -> Result<(), LedgerError> {
        let name = &self.provider.name;
        let mut result = self.verdict().await;
        if result == Err(CredentialsFault::Rejected) {
            sleep(CONFIRM_AFTER).await;
            result = self.verdict().await;
        }
        match result {
            Err(CredentialsFault::Rejected) if is_idle => {
                self.ledger.set_credentials_rejected(name, true).await?;
                tracing::warn!(provider = %name, "the provider rejects its credentials: run `nuncio check`");
            }
            Ok(_)
            | Err(CredentialsFault::MissingPermission | CredentialsFault::InactiveAccount(_)) => {
                self.ledger.set_credentials_rejected(name, false).await?
            }
            Err(CredentialsFault::Rejected | CredentialsFault::Inconclusive) => {}
        }
        let restriction = match result {
            Ok(AccountStatus::Restricted(why)) | Err(CredentialsFault::InactiveAccount(why)) => {
                Some(why)
            }
            Ok(AccountStatus::Unrestricted) => None,
            Ok(AccountStatus::Unreadable) | Err(_) => return Ok(()),
        };
        self.ledger.set_account_restriction(name, restriction).await
    }

    async fn verdict(&self) -> Result<AccountStatus, CredentialsFault> {
        match self.provider.test_credentials(&[], &self.client).await {
            CredentialsTest::Passed(status) => Ok(status),
            CredentialsTest::Unsupported => Ok(AccountStatus::Unrestricted),
            CredentialsTest::Failed(error) => Err(error.fault),
        }
    }
}
