//! Keeps up the [holds](nuncio_ledger::suppression::categories) of the channels whose category has changed.

use std::sync::Arc;

use super::RunningProcess;
use nuncio_engine::worker::breakers::Breakers;
use nuncio_runtime::periodic::interval;
use nuncio_runtime::periodic::schedule::CATEGORY_HOLDS;

impl RunningProcess {
    /// Holds these channels until each passes its check. A channel that has passed is never checked again, so a process
    /// with the old name cannot undo an acknowledgement.
    pub(super) fn hold_channels(&self, mut held: Vec<String>, breakers: Arc<Breakers>) {
        for channel in &held {
            tracing::error!(%channel, "channel held: the opt-outs of its former category would no longer apply. Run `nuncio status`");
        }
        breakers.hold(&held);
        let ledger = self.ledger.clone();
        let renew = async move {
            while !held.is_empty() {
                tokio::time::sleep(interval(CATEGORY_HOLDS.period)).await;
                match ledger.check_categories(&held).await {
                    Ok(remaining) => held = remaining,
                    Err(error) => tracing::warn!(%error, "cannot renew the holds of channels"),
                }
                breakers.hold(&held);
            }
        };
        self.spawn_background(
            self.background_stop
                .clone()
                .run_until_cancelled_owned(renew),
        );
    }
}
