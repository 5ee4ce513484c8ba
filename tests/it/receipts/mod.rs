//! Receipts: from a provider's post to the ledger, and what they do to doubt.

mod again;
mod barred;
mod beyond;
mod consent;
mod gateway;
mod listener;
mod order;
mod phases;
mod postmark;
mod strangers;
