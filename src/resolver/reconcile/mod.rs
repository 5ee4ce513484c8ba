//! Reconciliation of a provider's whole log with the ledger.
