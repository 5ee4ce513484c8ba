//! Ends the waits that a deployment may have made needless: after a refused sender, or for a former `send_window`.
//!
//! A worker that stops does this too. During a rolling deployment, it has postponed messages that its successor would send.

use std::sync::Arc;

use futures_util::FutureExt;
use tokio_util::sync::CancellationToken;

use nuncio_config::Config;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_runtime::reconnect::retry;

pub(super) async fn wake_at_start(ledger: Ledger, config: Arc<Config>, stop: CancellationToken) {
    let report = |error: &LedgerError| {
        tracing::warn!(%error, "cannot wake postponed messages yet");
        true
    };
    for channel in &config.channels {
        let (name, window) = (&*channel.name, channel.limits.send_window.as_ref());
        let compare = || ledger.is_window_changed(name, window).boxed();
        let Some(Ok(is_changed)) = retry(&stop, compare, report).await else {
            return;
        };
        let wake = async || {
            // First, because a worker that stops meanwhile must learn of the change.
            ledger.record_window(name, window).await?;
            ledger.wake_postponed(name, is_changed != Some(false)).await
        };
        retry(&stop, || wake().boxed(), report).await;
    }
}

pub(super) async fn wake_at_stop(ledger: Ledger, config: Arc<Config>) {
    let wake = async {
        for channel in &config.channels {
            let (name, window) = (&*channel.name, channel.limits.send_window.as_ref());
            let is_changed = ledger.is_window_changed(name, window).await?;
            ledger
                .wake_postponed(name, is_changed == Some(true))
                .await?;
        }
        Ok::<_, LedgerError>(())
    };
    if let Err(error) = wake.await {
        tracing::warn!(%error, "cannot wake postponed messages; they keep their schedule");
    }
}
