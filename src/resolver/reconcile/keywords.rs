//! Applies the STOP and START texts in a provider's log like those that it pushes.

use std::cmp::Reverse;

use super::checkpoint::Checkpoint;
use super::{Purpose, Run};
use crate::domain::consent::{InboundText, normalize_sender};
use crate::ledger::LedgerError;
use crate::receipts::record::ReceiptRecorder;

impl Run<'_> {
    /// The log also has the texts to other applications' numbers, which would not be pushed to us.
    pub(super) fn is_keyword(&self, text: &InboundText) -> bool {
        let to = text.to.as_deref().map(normalize_sender);
        let mut others = self.provider.other_senders.iter();
        !others.any(|sender| Some(normalize_sender(sender)) == to)
            && self.reconciler.ledger.consent().keyword(text).is_some()
    }

    /// Also applies those outside the period: a STOP must not count without the START that followed it.
    pub(super) async fn apply_keywords(
        &self,
        state: &mut Checkpoint,
        mut texts: Vec<InboundText>,
    ) -> Result<(), LedgerError> {
        texts.retain(|text| self.is_keyword(text));
        // The ledger orders them by time. With the newest first, one that is overridden never applies, even briefly.
        texts.sort_by_key(|text| Reverse((text.listed_at, text.id.clone())));
        texts.dedup();
        state.keywords += texts.len() as u64;
        if self.purpose == Purpose::DryRun {
            return Ok(());
        }
        let recorder = ReceiptRecorder {
            ledger: self.reconciler.ledger.clone(),
            metrics: self.reconciler.metrics.clone(),
        };
        let provider = &self.provider.name;
        for text in &texts {
            recorder
                .receive_text(provider, text, text.listed_at)
                .await?;
        }
        Ok(())
    }
}
