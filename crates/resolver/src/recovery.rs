//! Records what each resend waits for, and ends the wait when a provider recovers or a pause ends: see [`Case::next_resend`].
//!
//! Each deadline is stored in `recovery_wait`, so that SQL can rank the backlog without knowing the rules. A wait looks
//! like a lease on the row, so a pass ends only the waits that this table lists: those for which `last_acceptance` has
//! a later request, or `credentials_test` a later return.

use super::Resolver;
use nuncio_domain::evidence::resolve::{Case, Verdict, resolve};
use nuncio_ledger::LedgerError;
use nuncio_ledger::availability::api_outage::ApiRecord;
use nuncio_ledger::availability::recovery::ResendWait;
use nuncio_ledger::transition::takeover::StaleRow;
use nuncio_provider::Provider;

impl Resolver {
    /// See [`Case::has_recovered`].
    pub(super) fn has_recovered(&self, row: &StaleRow, spares: &[&Provider]) -> bool {
        let spares = self.responding(spares.iter().copied());
        row.accepting
            .iter()
            .any(|name| *name == row.provider || spares.contains(&name.as_str()))
    }

    /// Stores the deadline of this row's next resend, and what would bring it forward.
    pub(super) async fn record_wait(
        &self,
        row: &StaleRow,
        case: &Case,
        spares: &[&Provider],
        api: ApiRecord,
    ) -> Result<(), LedgerError> {
        let next = case.next_resend();
        // A row that could have a deadline needs a record even if it has none, or the ranking would keep offering it.
        let may_have_deadline = case.resends.first_check(true, case.lifetime).is_some();
        let channel = self.channels.get(&row.notification.channel);
        let has_schedule = channel.is_some_and(|it| it.allows_duplicates())
            && (may_have_deadline || case.possible_duplicates > 0);
        let is_paused = channel.is_some_and(|channel| {
            let resumed = || Case {
                paused: false,
                ..case.clone()
            };
            self.breakers.channel_paused(&channel.name).is_some()
                && matches!(
                    resolve(&resumed(), &channel.schedule, 1.0),
                    Verdict::SendAgain { .. } | Verdict::Replay
                )
        });
        if !has_schedule && !is_paused {
            return Ok(());
        }
        let wait = ResendWait {
            is_paused,
            until_deadline: case.until_deadline(),
            has_resend: next.is_some(),
            can_be_held: next.is_some_and(|next| next.can_be_held),
            recovery_delay: next
                .and_then(|next| next.recovery_delay)
                .filter(|_| !case.has_recovered),
            spares: spares.iter().map(|spare| &*spare.name).collect(),
            api,
        };
        self.ledger.record_resend_wait(row, &wait).await
    }

    /// Makes the rows due whose wait a recovery or the end of a pause has ended.
    pub(super) async fn wake_recovered(&self) -> Result<(), LedgerError> {
        let responding = self.responding(self.providers.values());
        let mut unpaused = Vec::from_iter(self.channels.keys().map(|name| &**name));
        unpaused.retain(|name| self.breakers.channel_paused(name).is_none());
        self.ledger.wake_resends(&responding, &unpaused).await
    }

    fn responding<'p>(&self, providers: impl Iterator<Item = &'p Provider>) -> Vec<&'p str> {
        providers
            .filter(|provider| self.breakers.candidate(provider, None).responds())
            .map(|provider| &*provider.name)
            .collect()
    }
}
