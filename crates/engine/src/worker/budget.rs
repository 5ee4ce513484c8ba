//! Holds a channel while its budget is exhausted.
//!
//! The [gate](super::gate) enforces the budget. The hold only stops the claims that it would reject, so that messages
//! stay due and go out as soon as the period ends or the budget is raised.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::lane::Lane;
use nuncio_ledger::claim::gate::BudgetState;
use nuncio_ledger::{Ledger, LedgerError};

impl Lane {
    /// Starts the hold if the budget has blocked a request.
    pub(super) fn hold_if_exhausted(&self, budget: BudgetState) {
        if budget == BudgetState::Exhausted && !self.over_budget.swap(true, Ordering::Relaxed) {
            tracing::warn!(channel = %self.channel.name, "the budget is exhausted; messages wait for the next period");
        }
    }

    /// Whether the hold is on.
    pub(crate) fn is_over_budget(&self) -> bool {
        self.over_budget.load(Ordering::Relaxed)
    }
}

/// Ends each channel's hold once the message that started it fits.
pub(super) async fn poll_budgets(lanes: &[Arc<Lane>], ledger: &Ledger) -> Result<(), LedgerError> {
    let held = lanes.iter().filter(|lane| lane.is_over_budget());
    let held =
        held.filter_map(|lane| Some((lane, (&*lane.channel.name, lane.channel.limits.budget?))));
    let (held, budgets): (Vec<_>, Vec<_>) = held.unzip();
    for (lane, usage) in held.iter().zip(ledger.budget_usages(&budgets).await?) {
        if !usage.is_exhausted {
            lane.over_budget.store(false, Ordering::Relaxed);
            lane.due.notify_one();
            tracing::info!(channel = %lane.channel.name, "the budget is available again");
        }
    }
    Ok(())
}
