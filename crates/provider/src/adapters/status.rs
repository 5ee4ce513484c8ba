//! Delivery statuses and error codes, as receipts and logs report them.

use chrono::{DateTime, Utc};
use serde_json::Value;

use super::smtp_reply::{blames_sender, enhanced_code};
use crate::listing::ExportedStatus;
use nuncio_domain::evidence::log_record::LogRecord;
use nuncio_domain::evidence::receipt::{Delivery, FailureCause, Receipt, ReceiptScope};
use nuncio_domain::gate::consent::InboundText;
use nuncio_domain::send::error_code;
use nuncio_domain::send::failure::DEFERRED;

/// A receipt with only a status. It has `code` if the delivery failed or is deferred.
pub(super) fn status_receipt(delivery: Delivery, code: &str) -> Receipt {
    let code = match delivery {
        Delivery::Undelivered | Delivery::Bounced => Some(code),
        // Why a mail server has deferred an email.
        Delivery::Forwarded => enhanced_code(code),
        Delivery::Accepted | Delivery::Delivered | Delivery::Complained => None,
    };
    Receipt {
        reference: None,
        provider_id: None,
        delivery,
        opted_out: false,
        at: None,
        text: String::new(),
        error_code: code.and_then(error_code::clean),
        cause: FailureCause::of(delivery, None),
        beyond: ReceiptScope::Nothing,
    }
}

/// [`status_receipt`] for a provider that reports `Forwarded` only for a deferral, which must have a code.
pub(super) fn email_receipt(delivery: Delivery, code: &str) -> Receipt {
    let mut receipt = status_receipt(delivery, code);
    if delivery == Delivery::Forwarded {
        receipt.error_code.get_or_insert_with(|| DEFERRED.into());
    }
    receipt
}

/// The status of what a provider calls a hard bounce, given the reply of the recipient's server.
pub(super) fn hard_bounce(reply: &str) -> Delivery {
    if blames_sender(reply) {
        Delivery::Undelivered
    } else {
        Delivery::Bounced
    }
}

/// An inbound text. It names no notification, so its delivery status is never used.
pub(super) fn inbound(text: InboundText, at: Option<DateTime<Utc>>) -> Receipt {
    Receipt {
        at,
        beyond: ReceiptScope::Inbound(Box::new(text)),
        ..status_receipt(Delivery::Accepted, "")
    }
}

/// A log record with the status of `receipt`.
pub(super) fn status_record(at: DateTime<Utc>, receipt: Option<Receipt>) -> LogRecord {
    let mut record = LogRecord {
        at,
        ..LogRecord::default()
    };
    set_status(&mut record, receipt);
    record
}

/// Gives a record the status of `receipt`, so that a log, an export and a webhook cannot be interpreted differently.
pub(super) fn set_status(record: &mut LogRecord, receipt: Option<Receipt>) -> ExportedStatus {
    let Some(receipt) = receipt else {
        return ExportedStatus::Unknown;
    };
    record.delivery = Some(receipt.delivery);
    record.opted_out = receipt.opted_out;
    record.error_code = receipt.error_code;
    record.cause = receipt.cause;
    ExportedStatus::Known
}

/// A string or a number as text, since vendors use both for one field. Empty for any other value.
pub(super) fn scalar(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => String::new(),
    }
}
