//! The last test before a notification that a listing lacks is resent, by `resend_absent` or by an operator.
//!
//! For `--proof-listing` at a provider that is searched by recipient, such as Twilio, nuncio looks up each message that
//! it would resend. It skips the message if that lookup fails, or finds an unknown record.

use std::collections::HashSet;

use super::LogPager;
use nuncio_domain::evidence::absence_hold::{AbsenceHold, HoldReason};
use nuncio_domain::evidence::capability::Lookup;
use nuncio_domain::evidence::log_record::RecordMeaning;
use nuncio_domain::message::notification::Notification;
use nuncio_domain::recipient::mailbox::{has_sender, sender_key};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_provider::LookupQuery;
use nuncio_telemetry::traces::MessageSpan;

/// Final lookups at a time. At a second each, 500 take 42 s.
pub const FINAL_LOOKUPS: usize = 12;

impl LogPager<'_> {
    /// `None` if each record that a lookup finds allows a retry, is another notification's or another application's, or has
    /// an id that the caller has `judged`. A listing may omit the provider's queue, and the provider may have rewritten the
    /// text or the sender, so neither must equal ours.
    #[nuncio_runtime::boxed]
    pub async fn final_lookup(
        &self,
        ledger: &Ledger,
        notification: &Notification,
        query: &LookupQuery<'_>,
        judged: &HashSet<&str>,
    ) -> Result<Option<AbsenceHold>, LedgerError> {
        let (provider, id) = (self.provider, notification.id);
        if provider.adapter.capability().look_up == Lookup::None {
            return Ok(None);
        }
        let span = MessageSpan::lookup(notification, provider);
        let mut records = match self.look_up(query).await {
            Ok(records) => records,
            Err(error) => {
                tracing::info!(provider = %provider.name, %id, %error, "not resent: the final lookup failed");
                span.end("failed", true);
                return Ok(Some(HoldReason::LookupFailed.into()));
            }
        };
        let own_sender = provider
            .message(&query.message)
            .sender()
            .ok()
            .map(sender_key);
        records.retain(|record| {
            let is_foreign = record.reference.is_none()
                && record.from.as_deref().is_some_and(|from| {
                    has_sender(&provider.other_senders, from)
                        && Some(sender_key(from)) != own_sender
                });
            record.meaning() != RecordMeaning::Retryable
                && !is_foreign
                && !judged.contains(&*record.id())
        });
        let ids: Vec<_> = records
            .iter()
            .filter_map(|record| Some((record.provider_id.as_deref()?, Some(query.message.to))))
            .collect();
        let owners = ledger.record_owners(&provider.name, &ids).await?;
        let unexplained = records.iter().find(|record| {
            !owners
                .iter()
                .any(|(known, owner)| *owner != id && record.provider_id.as_ref() == Some(known))
        });
        span.end(unexplained.map_or("absent", |_| "found"), false);
        Ok(unexplained.map(|it| HoldReason::SimilarRecord.naming(it.provider_id.as_deref())))
    }
}
