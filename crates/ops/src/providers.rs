//! Probes an unavailable provider immediately and waits for the result.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{OpsError, names};
use crate::outages::{Outages, describe_pause_with_command, describe_provider};
use nuncio_config::ConfiguredNames;
use nuncio_ledger::Ledger;
use nuncio_ledger::availability::breakers::UnavailableProvider;
use nuncio_ledger::operator::pauses::PauseTarget;
use nuncio_ledger::process::processes::ProcessRecord;
use nuncio_output::format;
use nuncio_output::rich_text::{RichText, text};

/// How often the ledger is polled for the result.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The result of [`test()`].
pub enum ProviderTest {
    Available,
    /// It was available but avoided, and channels use it again.
    Restored,
    /// It is available, and one resend that waited for its account now tests that.
    Released,
    /// It accepted a message, and becomes available unless receipts refuse the account again.
    Accepted(UnavailableProvider),
    Failed(UnavailableProvider),
    /// No probe was sent, for this reason.
    Untested(RichText),
}

impl ProviderTest {
    pub fn describe(&self, name: &str) -> RichText {
        match self {
            Self::Available => format!("Provider {} is available.", format::name(name)).into(),
            Self::Restored => {
                let name = format::name(name);
                format!("Provider {name} is no longer avoided. The next messages test it, and one failure is enough to leave again.").into()
            }
            Self::Released => {
                let name = format::name(name);
                format!("Provider {name} is available. One waiting message is resent now, and the others follow once it is delivered.").into()
            }
            Self::Accepted(one) => text!["The test message was accepted. ", describe_provider(one)],
            Self::Failed(one) => text!["The test failed. ", describe_provider(one)],
            Self::Untested(reason) => reason.clone(),
        }
    }
}

/// Stops avoiding a provider, and asks the workers to probe it. Gives up if none has started within `start_timeout`.
#[nuncio_runtime::boxed]
pub async fn test(
    ledger: &Ledger,
    names: &ConfiguredNames,
    name: &str,
    start_timeout: Duration,
) -> Result<ProviderTest, OpsError> {
    names::require_exist(ledger, names, None, Some(name)).await?;
    let outages = Outages::read(ledger).await?;
    if let Some(pause) = outages.pause(PauseTarget::Provider, name) {
        return Ok(ProviderTest::Untested(describe_pause_with_command(pause)));
    }
    let latest_only: Vec<&str> = names
        .channels
        .values()
        .filter(|it| it.latest_only)
        .map(|it| &*it.name)
        .collect();
    let is_failing = |outages: &Outages| outages.lasting_runs().any(|run| run.provider == name);
    let was_avoided = ledger.end_avoidance(name).await?;
    let Some(before) = outages.provider(name) else {
        return Ok(if ledger.release_probe_resend(name, &latest_only).await? {
            ProviderTest::Released
        } else if was_avoided {
            ProviderTest::Restored
        } else if is_failing(&outages) {
            let reason = format!(
                "Provider {} was not tested: it still gets every request, but has accepted none since its failures. The \
                 next message will be the test.",
                format::name(name)
            );
            ProviderTest::Untested(reason.into())
        } else {
            ProviderTest::Available
        });
    };
    if !before.cause.needs_probe() {
        let reason = describe_provider(before).then(" A test would not shorten this wait.");
        return Ok(ProviderTest::Untested(reason));
    }
    // `None` if the provider has just recovered; the first poll then reports that.
    let times = ledger.probe_now(name).await?.unwrap_or(before.times);
    ledger.release_probe_resend(name, &latest_only).await?;
    let started = Instant::now();
    loop {
        sleep(POLL_INTERVAL).await;
        let outages = Outages::read(ledger).await?;
        let Some(current) = outages.provider(name).cloned() else {
            // The worker records the acceptance a moment later. Until then, the findings would contradict the result.
            if is_failing(&outages) && started.elapsed() < start_timeout {
                continue;
            }
            return Ok(ProviderTest::Available);
        };
        if current.times != times {
            return Ok(match current.cause.needs_probe() {
                true => ProviderTest::Failed(current),
                false => ProviderTest::Accepted(current),
            });
        }
        // A probe in progress may take as long as its request timeout.
        if started.elapsed() >= start_timeout && current.probe_left.is_zero() {
            let reason = match ledger
                .processes()
                .await?
                .iter()
                .any(ProcessRecord::is_running_worker)
            {
                true => "no message is waiting. The next one will be the test",
                false => "no worker is running. The next one that starts tests it",
            };
            let reason = format!("Provider {} was not tested: {reason}.", format::name(name));
            return Ok(ProviderTest::Untested(reason.into()));
        }
    }
}
