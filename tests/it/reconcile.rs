//! `nuncio reconcile --full` and continuous reconciliation.
