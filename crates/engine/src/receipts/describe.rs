//! A receipt's metric label, and whether it belongs in the history.

use nuncio_domain::evidence::receipt::{Delivery, ReceiptEffect};
use nuncio_ledger::receipt::IncomingReceipt;

/// The `result` label values of receipts.
pub const RESULTS: [&str; 6] = [
    "recorded",
    "settled",
    "corrected",
    "contradicts",
    "sent_twice",
    "unknown",
];

/// The `result` label. `other` is the row's provider id if the receipt has a different one.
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
