//! A receipt's history text and metric label.

use crate::domain::phase::Phase;
use crate::domain::receipt::{Delivery, ReceiptEffect};
use crate::ledger::receipt::IncomingReceipt;

/// The `result` label values of receipts.
pub const RESULTS: [&str; 6] = [
    "recorded",
    "settled",
    "corrected",
    "contradicts",
    "sent_twice",
    "unknown",
];

/// The `result` label. For `other`, see [`history_text`].
pub(super) fn result(effect: ReceiptEffect, other: Option<&str>) -> &'static str {
    match effect {
        _ if other.is_some() => "sent_twice",
        ReceiptEffect::None => "recorded",
        ReceiptEffect::Settles => "settled",
        ReceiptEffect::Corrects => "corrected",
        ReceiptEffect::Contradicts => "contradicts",
    }
}

/// Whether a receipt belongs in the history even if it changes no phase. Only bad news does; a delivery is visible on
/// the row.
pub(super) fn needs_history_entry(
    incoming: &IncomingReceipt,
    effect: ReceiptEffect,
    other: Option<&str>,
) -> bool {
    let receipt = &incoming.receipt;
    let succeeded = matches!(
        receipt.delivery,
        Delivery::Accepted | Delivery::Forwarded | Delivery::Delivered
    );
    !succeeded || receipt.opted_out || effect == ReceiptEffect::Contradicts || other.is_some()
}

/// Describes a receipt and its effect. `other` is the row's provider id if the receipt has a different one.
///
/// Do not reword this: earlier releases, which have no `receipt_code`, deduplicate and search lines by their text.
pub(super) fn history_text(
    incoming: &IncomingReceipt,
    phase: Phase,
    effect: ReceiptEffect,
    other: Option<&str>,
) -> String {
    let receipt = &incoming.receipt;
    let mut text = format!("{} reports: {}", incoming.provider, receipt.delivery);
    if !receipt.text.is_empty() {
        text += &format!(" ({})", receipt.text);
    }
    if receipt.opted_out {
        text += ", and the recipient has opted out";
    }
    if let Some(known) = other {
        let id = receipt.provider_id.as_deref().unwrap_or_default();
        text += &format!(". The provider has it under two ids, {id} and {known}: sent twice");
    }
    text += match effect {
        ReceiptEffect::None => "",
        ReceiptEffect::Settles => ". So it was sent",
        ReceiptEffect::Corrects => ". So it was sent, although it was recorded as not sent",
        ReceiptEffect::Contradicts => {
            return text + &format!(". So it was sent, although it is recorded as {phase}");
        }
    };
    text
}
