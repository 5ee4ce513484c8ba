//! What a vendor's error code means. An adapter maps each code to one [`Meaning`], which then holds wherever the code
//! appears: in a response, a receipt or a log.

use crate::Response;
use nuncio_domain::evidence::receipt::FailureCause::{Recipient, Refused, Route, Unclear};
use nuncio_domain::evidence::receipt::{Delivery, FailureCause, Receipt, ReceiptScope};
use nuncio_domain::send::outcome::{NotSent, Outcome};

pub(super) struct Meaning {
    /// The outcome of a request that is rejected with the code.
    pub outcome: fn(&Response, &str) -> Outcome,
    pub cause: FailureCause,
    pub scope: ReceiptScope,
    pub opted_out: bool,
    /// See [`crate::facts::VendorFacts::is_account_limit`].
    pub is_account_limit: bool,
}

impl Meaning {
    /// The account is suspended, or out of credit.
    pub const ACCOUNT: Self = Self::new(
        |response, detail| response.not_sent(NotSent::Account, detail),
        Route,
        ReceiptScope::Account,
    );
    /// The sender does not exist, or is not registered. That may hold for only some countries.
    pub const SENDER: Self = Self::new(Response::bad_sender, Route, ReceiptScope::Route);
    /// This sender or account cannot reach that network or country.
    pub const NO_ROUTE: Self = Self::new(Response::unroutable, Route, ReceiptScope::Route);
    /// A passing fault of the vendor or the carrier.
    pub const NETWORK: Self = Self::new(
        |response, detail| response.not_sent(NotSent::NotProcessed, detail),
        Route,
        ReceiptScope::Nothing,
    );
    pub const RECIPIENT: Self =
        Self::new(Response::bad_recipient, Recipient, ReceiptScope::Nothing);
    /// A filter, a blocklist, or a rule about the content.
    pub const BLOCKED: Self = Self::new(Response::blocked, Refused, ReceiptScope::Nothing);
    pub const UNCLEAR: Self = Self::new(Response::refused, Unclear, ReceiptScope::Nothing);

    const fn new(
        outcome: fn(&Response, &str) -> Outcome,
        cause: FailureCause,
        scope: ReceiptScope,
    ) -> Self {
        Self {
            outcome,
            cause,
            scope,
            opted_out: false,
            is_account_limit: false,
        }
    }

    pub fn opt_out() -> Self {
        Self {
            outcome: Response::opted_out,
            opted_out: true,
            ..Self::BLOCKED
        }
    }

    /// A trial, or a country that is not enabled. It may guard against fraud, so only a stand-in's blames the route.
    pub fn account_limit() -> Self {
        Self {
            is_account_limit: true,
            ..Self::BLOCKED
        }
    }
}

/// Adds the meaning of its code to a receipt that reports a failure.
pub(super) fn explained(receipt: Receipt, meaning: Option<Meaning>) -> Receipt {
    match meaning.filter(|_| receipt.delivery == Delivery::Undelivered) {
        Some(meaning) => Receipt {
            cause: Some(meaning.cause),
            beyond: meaning.scope,
            opted_out: meaning.opted_out,
            ..receipt
        },
        None => receipt,
    }
}
