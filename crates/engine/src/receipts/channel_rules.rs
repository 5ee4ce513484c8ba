//! Completes failures with what an adapter does not know, such as the message's channel, or a log's record does not keep.

use std::borrow::Cow;

use uuid::Uuid;

use super::record::ReceiptRecorder;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause, ReceiptScope};
use nuncio_domain::send::choice::{Candidates, ProviderCandidate};
use nuncio_ledger::LedgerError;
use nuncio_ledger::receipt::{IncomingReceipt, MessageRouting};
use nuncio_settings::ledger::ChannelReceiptRules;

impl ReceiptRecorder {
    /// Completes the receipts of these rows. It reads only the code, which logs and stored receipts have too.
    #[nuncio_runtime::boxed]
    pub async fn apply_channel_rules<'b>(
        &self,
        batch: &'b [IncomingReceipt],
        ids: &[Option<Uuid>],
    ) -> Result<Cow<'b, [IncomingReceipt]>, LedgerError> {
        let channels = self.ledger.receipt_rules();
        let has_rule = |of| channels.iter().any(|it| Rule::find(it, of).is_some());
        let affected: Vec<Uuid> = batch
            .iter()
            .zip(ids)
            .filter_map(|(of, id)| id.filter(|_| has_rule(of)))
            .collect();
        if affected.is_empty() {
            return Ok(batch.into());
        }
        let mut batch = batch.to_vec();
        for row in self.ledger.message_routing(&affected).await? {
            let Some(channel) = channels.iter().find(|it| *it.name == *row.channel) else {
                continue;
            };
            let own = batch.iter_mut().zip(ids);
            for (incoming, _) in own.filter(|(_, id)| **id == Some(row.id)) {
                match Rule::find(channel, incoming) {
                    Some(Rule::Expired) => incoming.receipt.beyond = ReceiptScope::Expired,
                    Some(Rule::AccountFailure) => incoming.receipt.beyond = ReceiptScope::Account,
                    Some(Rule::AccountLimit(index)) if is_stand_in(channel, index, &row) => {
                        incoming.receipt.cause = Some(FailureCause::Route);
                        incoming.receipt.beyond = ReceiptScope::Route;
                    }
                    Some(Rule::AccountLimit(_)) | None => {}
                }
            }
        }
        Ok(batch.into())
    }
}

enum Rule {
    /// A limit of the account of the channel's provider with this index.
    AccountLimit(usize),
    /// A logged failure whose receipt would blame the account.
    AccountFailure,
    /// The configured `validity` ran out.
    Expired,
}

impl Rule {
    fn find(channel: &ChannelReceiptRules, incoming: &IncomingReceipt) -> Option<Self> {
        let receipt = &incoming.receipt;
        let is_failure = receipt.delivery == Delivery::Undelivered;
        let code = receipt.error_code.as_deref().filter(|_| is_failure)?;
        let mut providers = channel.providers.iter().enumerate();
        let (index, provider) = providers.find(|(_, it)| it.name == incoming.provider)?;
        if receipt.cause == Some(FailureCause::Refused) && (provider.is_account_limit)(code, "") {
            return Some(Self::AccountLimit(index));
        }
        if provider.has_receipts
            && receipt.beyond == ReceiptScope::Nothing
            && receipt.cause == Some(FailureCause::Route)
            && (provider.is_account_failure)(code)
        {
            return Some(Self::AccountFailure);
        }
        provider
            .expiry_codes
            .contains(&code)
            .then_some(Self::Expired)
    }
}

/// Only SMS providers report an account's limits in receipts, and each of them can carry any text.
fn is_stand_in(channel: &ChannelReceiptRules, index: usize, row: &MessageRouting) -> bool {
    let candidates = channel.providers.iter().map(|provider| ProviderCandidate {
        serves: provider
            .regions
            .as_ref()
            .is_none_or(|it| it.contains(&row.recipient)),
        has_refused: row.refused_by.iter().any(|name| **name == *provider.name),
        ..ProviderCandidate::HEALTHY
    });
    Candidates(&Vec::from_iter(candidates)).is_stand_in(index)
}
