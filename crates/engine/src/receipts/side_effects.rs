//! Effects of receipts beyond their message: on the provider account, on routing and on the suppression list.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::record::ReceiptRecorder;
use nuncio_domain::evidence::receipt::{Delivery, ReceiptScope};
use nuncio_domain::gate::consent::{ConsentChange, InboundText, ReportOrigin};
use nuncio_domain::health::incident::cause::Cause;
use nuncio_domain::message::identity::notification_of;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient;
use nuncio_domain::recipient::destination;
use nuncio_domain::send::attribution::RUN_LENGTH;
use nuncio_domain::send::route::CountryRoute;
use nuncio_ledger::LedgerError;
use nuncio_ledger::receipt::{IncomingReceipt, ReceiptTarget};
use nuncio_ledger::suppression::{RecipientReport, SuppressionReason};

impl ReceiptRecorder {
    /// Idempotent, since providers repeat receipts.
    pub(super) async fn apply_side_effects(
        &self,
        batch: &[IncomingReceipt],
    ) -> Result<(), LedgerError> {
        // An account failure is reported for every message; once per provider is enough.
        let mut unavailable = Vec::new();
        for incoming in batch {
            let IncomingReceipt { provider, receipt } = incoming;
            match &receipt.beyond {
                ReceiptScope::Account | ReceiptScope::Sender if unavailable.contains(provider) => {}
                ReceiptScope::Sender if !self.used_channel_sender(incoming).await? => {}
                ReceiptScope::Account | ReceiptScope::Sender => {
                    self.ledger
                        .record_failures(provider, &Cause::of_receipt(receipt), &[], Duration::ZERO)
                        .await?;
                    if self.ledger.mark_unavailable_by_receipt(provider).await? {
                        tracing::error!(%provider, "the provider accepts messages, but its receipts report an account failure: unavailable for all workers");
                    }
                    unavailable.push(provider.clone());
                }
                ReceiptScope::Of(address) => {
                    if let (Some(reason), Some(address)) =
                        (receipt.suppression_reason(), canonical(address))
                    {
                        self.ledger
                            .suppress_reported(report(provider, &address, receipt.at), reason)
                            .await?;
                    }
                }
                ReceiptScope::Unsuppressed(address) => {
                    if let Some(address) = canonical(address) {
                        self.ledger
                            .unsuppress_reported(report(provider, &address, receipt.at))
                            .await?;
                    }
                }
                ReceiptScope::Inbound(text) => {
                    self.receive_text(provider, text, receipt.at).await?
                }
                ReceiptScope::Nothing
                | ReceiptScope::Route
                | ReceiptScope::Expired
                | ReceiptScope::SentTo(_) => {}
            }
        }
        Ok(())
    }

    /// Counts the recipients that a provider cannot reach on a route. A delivery there restarts the count, and
    /// outweighs the failures of its batch, whose order is arbitrary. It may also show that an account works again.
    pub(super) async fn track_routes(
        &self,
        matched: Vec<(&IncomingReceipt, (&Uuid, &ReceiptTarget))>,
    ) -> Result<(), LedgerError> {
        let (mut delivered, mut delivered_ids) = (BTreeSet::new(), Vec::new());
        let mut may_end_failures = false;
        let mut failed = BTreeMap::<_, BTreeSet<&str>>::new();
        for (IncomingReceipt { provider, receipt }, (id, row)) in matched {
            let route = || CountryRoute {
                channel: row.channel.clone(),
                provider: provider.to_string(),
                country: destination::of_route(&row.recipient).to_owned(),
            };
            if receipt.delivery == Delivery::Delivered {
                let (route, failing) = (route(), row.failing_destinations.as_ref());
                may_end_failures |= failing.is_none_or(|all| all.contains(&route.country));
                delivered.insert(route);
                delivered_ids.push(*id);
            } else if receipt.delivery.is_failure() && receipt.beyond == ReceiptScope::Route {
                failed.entry(route()).or_default().insert(&row.recipient);
            }
        }
        failed.retain(|route, _| !delivered.contains(route));
        for (route, recipients) in failed {
            for recipient in recipients.into_iter().take(RUN_LENGTH as usize) {
                self.ledger.record_route_failure(&route, recipient).await?;
            }
        }
        if may_end_failures && self.ledger.clear_route_failures(&delivered).await? {
            self.ledger.end_account_refusals(&delivered_ids).await?;
        }
        Ok(())
    }

    /// Applies opt-outs and opt-ins, and records replies. The providers confirm keywords themselves.
    /// `at` is the time that the provider reports.
    #[nuncio_runtime::boxed]
    pub async fn receive_text(
        &self,
        provider: &str,
        text: &InboundText,
        at: Option<DateTime<Utc>>,
    ) -> Result<(), LedgerError> {
        let Some(from) = phone_number(&text.from) else {
            tracing::warn!(
                provider,
                "inbound text ignored: its sender is not an international phone number"
            );
            return Ok(());
        };
        let mut report = report(provider, &from, at);
        let meaning = self.ledger.interpret_text(provider, &from, text).await?;
        // A redelivery is applied again, in case the first attempt failed, but keeps its time.
        let arrival = self
            .ledger
            .record_inbound_text(provider, &from, text, &meaning, at)
            .await?;
        report.at = Some(match text.listed_at {
            // If it was pushed before, it must not move past a removal since then, whatever the provider's clock says.
            Some(listed_at) => listed_at.min(arrival),
            None => at.unwrap_or(arrival),
        });
        match meaning.change {
            Some(ConsentChange::OptOut(scopes)) => {
                // A provider may also report an opt-out that no text caused.
                if !text.text.is_empty() {
                    report.detail = "texted STOP";
                }
                self.ledger
                    .suppress_in(scopes, report, SuppressionReason::OptedOut)
                    .await
            }
            Some(ConsentChange::OptIn(scopes)) => {
                report.detail = "texted START";
                self.ledger.unsuppress_in(scopes, report).await
            }
            None => Ok(()),
        }
    }

    /// Suppresses the recipients of unmatched receipts if a restore may have lost their rows. Otherwise such receipts
    /// belong to another system on the same account.
    pub(super) async fn suppress_lost(
        &self,
        unknown: &[&IncomingReceipt],
    ) -> Result<(), LedgerError> {
        for incoming in unknown {
            let receipt = &incoming.receipt;
            let (ReceiptScope::SentTo(address), Some(reason)) =
                (&receipt.beyond, receipt.suppression_reason())
            else {
                continue;
            };
            let kind = if address.contains('@') {
                Kind::Email
            } else {
                Kind::Sms
            };
            let is_send_key =
                receipt.reference.and_then(|key| key.get_version()) == Some(uuid::Version::Custom);
            if is_send_key
                && let Ok(address) = recipient::read(kind, address, None, true)
                && self.ledger.may_lack_rows().await?
            {
                self.ledger
                    .suppress_reported(report(&incoming.provider, &address, receipt.at), reason)
                    .await?;
            }
        }
        Ok(())
    }

    /// Whether the message used the channel's default sender, as later messages will.
    async fn used_channel_sender(&self, incoming: &IncomingReceipt) -> Result<bool, LedgerError> {
        match incoming.receipt.reference {
            Some(reference) => {
                let id = notification_of(reference);
                self.ledger
                    .uses_channel_sender(id, &incoming.provider)
                    .await
            }
            None => Ok(false),
        }
    }
}

/// Only email providers report a recipient without a message. An invalid address needs no suppression: it is never sent
/// to.
fn canonical(address: &str) -> Option<String> {
    recipient::read(Kind::Email, address, None, true).ok()
}

/// Infobip and Vonage omit the plus sign.
fn phone_number(text: &str) -> Option<String> {
    let digits = text.strip_prefix('+').unwrap_or(text);
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    let number = recipient::read(Kind::Sms, &format!("+{digits}"), None, true);
    number.ok().filter(|_| is_number)
}

fn report<'a>(
    provider: &'a str,
    address: &'a str,
    at: Option<DateTime<Utc>>,
) -> RecipientReport<'a> {
    RecipientReport {
        origin: ReportOrigin {
            kind: Kind::of(address),
            provider,
            number: None,
            service: None,
            texted_by: &[],
        },
        address,
        at,
        detail: "said in a receipt",
    }
}
