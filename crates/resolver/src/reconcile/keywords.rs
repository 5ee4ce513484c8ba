//! Applies the STOP and START texts in a provider's log like those that it pushes.
//!
//! The log also has the texts to other applications on the account, so a keyword applies only if its number is ours.
//!
//! A number or messaging service is ours if it is a `from` in the configuration, the `from` of a notification to that
//! person, or the sender of a message that this reconciliation matched by its id.

use std::cmp::Reverse;
use std::collections::HashSet;

use super::Run;
use super::checkpoint::Checkpoint;
use nuncio_domain::evidence::reconciliation::{Limitation, LimitationReason};
use nuncio_domain::gate::consent::{InboundText, normalize_sender};
use nuncio_domain::recipient::mailbox::sender_key;
use nuncio_engine::receipts::record::ReceiptRecorder;
use nuncio_ledger::LedgerError;
use nuncio_output::format;

/// The numbers that a report names.
const MAX_EXAMPLES: usize = 3;

impl Run<'_> {
    /// The texts that opt out or in.
    pub(super) async fn keywords_among(
        &self,
        texts: Vec<InboundText>,
    ) -> Result<Vec<InboundText>, LedgerError> {
        let (ledger, provider) = (&self.reconciler.ledger, &self.provider.name);
        let mut keywords = Vec::new();
        for text in texts {
            if !ledger.consent().may_change_consent(&text) {
                continue;
            }
            let meaning = ledger
                .interpret_text(provider, &person(&text), &text)
                .await?;
            keywords.extend(meaning.change.map(|_| text));
        }
        Ok(keywords)
    }

    /// Applies the keywords to a configured `from`, and returns the others for [`Self::apply_deferred`]. Until then
    /// they count as skipped: a checkpoint holds no recipients, so a resumed run can only report them.
    pub(super) async fn apply_keywords(
        &self,
        state: &mut Checkpoint,
        texts: Vec<InboundText>,
    ) -> Result<Vec<InboundText>, LedgerError> {
        let mut texts = self.keywords_among(texts).await?;
        // The ledger orders them by time. With the newest first, one that is overridden never applies, even briefly.
        texts.sort_by_key(|text| Reverse((text.listed_at, text.id.clone())));
        texts.dedup();
        let channels = self.reconciler.ledger.consent().channels.iter();
        let senders = channels.flat_map(|channel| &channel.senders);
        let senders = senders.filter_map(|(_, from)| from.as_deref());
        let own: HashSet<String> = (senders.chain(self.provider.from.as_deref()))
            .map(sender_key)
            .collect();
        let mut deferred = Vec::new();
        for text in texts {
            if is_addressed_to(&text, &own) {
                self.apply_keyword(state, &text).await?;
            } else {
                *state.skipped_keywords.entry(number(&text)).or_default() += 1;
                deferred.push(text);
            }
        }
        Ok(deferred)
    }

    /// Once the whole log is staged, applies the keywords to a number that has sent one of our notifications, such as
    /// a number in a messaging service's pool or a message's own `from`.
    pub(super) async fn apply_deferred(
        &self,
        state: &mut Checkpoint,
        texts: Vec<InboundText>,
    ) -> Result<(), LedgerError> {
        if texts.is_empty() {
            return Ok(());
        }
        let own = self.matched_senders().await?;
        for text in &texts {
            if is_addressed_to(text, &own) || self.replies_to_own_sender(text).await? {
                let skipped = state.skipped_keywords.entry(number(text));
                skipped.and_modify(|count| *count -= 1);
                self.apply_keyword(state, text).await?;
            }
        }
        state.skipped_keywords.retain(|_, count| *count > 0);
        Ok(())
    }

    /// The [keys](sender_key) of the senders that the log shows for our notifications.
    pub(super) async fn matched_senders(&self) -> Result<HashSet<String>, LedgerError> {
        let senders = self.reconciler.ledger.matched_senders(self.claim).await?;
        Ok(senders.iter().map(|sender| sender_key(sender)).collect())
    }

    /// Whether a notification to this person, of any age, had the text's destination as its own `from`.
    async fn replies_to_own_sender(&self, text: &InboundText) -> Result<bool, LedgerError> {
        let ledger = &self.reconciler.ledger;
        let person = person(text);
        for sender in [&text.to, &text.service] {
            if let Some(sender) = sender
                && !ledger
                    .channels_that_texted(&person, sender)
                    .await?
                    .is_empty()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Also applies one outside the period: a STOP must not count without the START that followed it.
    async fn apply_keyword(
        &self,
        state: &mut Checkpoint,
        text: &InboundText,
    ) -> Result<(), LedgerError> {
        state.keywords += 1;
        if self.purpose.is_dry_run() {
            return Ok(());
        }
        let recorder = ReceiptRecorder {
            ledger: self.reconciler.ledger.clone(),
            metrics: self.reconciler.metrics.clone(),
        };
        let provider = &self.provider.name;
        recorder.receive_text(provider, text, text.listed_at).await
    }
}

impl Checkpoint {
    /// Reports the skipped keywords whose number is not declared as another application's, since it may be ours.
    pub(super) fn keyword_limitation(&self, other_senders: &[String]) -> Option<Limitation> {
        let mut unknown = self.skipped_keywords.clone();
        for sender in other_senders {
            unknown.remove(&sender_key(sender));
        }
        let numbers = unknown.keys().take(MAX_EXAMPLES);
        let numbers = numbers.map(|number| match number.is_empty() {
            true => "no number".to_owned(),
            false => format::name(number),
        });
        let numbers = numbers.collect::<Vec<_>>().join(", ");
        (!unknown.is_empty()).then(|| Limitation {
            reason: LimitationReason::Ambiguous,
            messages: unknown.values().sum(),
            detail: format!(
                "STOP and START texts were not applied, because their number is not known to be nuncio's: {numbers}. \
                 Add numbers of other applications to `other_senders`. For nuncio's own, run it again with a period \
                 in which they sent a notification."
            ),
        })
    }
}

fn is_addressed_to(text: &InboundText, senders: &HashSet<String>) -> bool {
    let mut destinations = text.to.iter().chain(&text.service);
    destinations.any(|destination| senders.contains(&sender_key(destination)))
}

/// The canonical number of a text's sender.
fn person(text: &InboundText) -> String {
    format!("+{}", normalize_sender(&text.from))
}

/// Empty if the log does not have it.
fn number(text: &InboundText) -> String {
    text.to.as_deref().map(sender_key).unwrap_or_default()
}
