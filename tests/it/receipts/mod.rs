//! Receipts: from a provider's post to the ledger, and what they do to doubt.

mod consent;
mod gateway;
mod listener;
mod order;
mod phases;
mod postmark;
mod resend;
mod suppression;
mod unmatched;
mod without_message;
