//! Hastens further resends once a provider accepts messages again: see [`Case::recovery_delay`].

use super::Resolver;
use crate::domain::evidence::resolve::Case;
use crate::ledger::LedgerError;
use crate::ledger::transition::takeover::StaleRow;
use crate::provider::Provider;

impl Resolver {
    /// See [`Case::has_recovered`].
    pub(super) fn has_recovered(&self, row: &StaleRow, spares: &[&Provider]) -> bool {
        let spares = self.responding(spares.iter().copied());
        row.accepting
            .iter()
            .any(|name| *name == row.provider || spares.contains(&name.as_str()))
    }

    /// Arranges for a recovery to end the wait of this row, if it would hasten its resend.
    pub(super) async fn await_recovery(
        &self,
        row: &StaleRow,
        case: &Case,
        spares: &[&Provider],
    ) -> Result<(), LedgerError> {
        let Some(delay) = case.recovery_delay().filter(|_| !case.has_recovered) else {
            return Ok(());
        };
        let spares: Vec<&str> = spares.iter().map(|spare| &*spare.name).collect();
        self.ledger.record_recovery_wait(row, &spares, delay).await
    }

    /// Makes the rows due whose wait a recovery has ended.
    pub(super) async fn wake_recovered(&self) -> Result<(), LedgerError> {
        if self
            .channels
            .values()
            .all(|channel| channel.resends.within.is_none())
        {
            return Ok(());
        }
        let responding = self.responding(self.providers.values());
        self.ledger.wake_resends(&responding).await
    }

    fn responding<'p>(&self, providers: impl Iterator<Item = &'p Provider>) -> Vec<&'p str> {
        providers
            .filter(|provider| self.breakers.candidate(provider, None).responds())
            .map(|provider| &*provider.name)
            .collect()
    }
}
