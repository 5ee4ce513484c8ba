//! Reconciliation of a provider's whole log: its working state and its results.

pub mod results;
