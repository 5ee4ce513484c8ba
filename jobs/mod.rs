//! Commands for a scheduler: `nuncio reconcile` and `nuncio prune`. Both are also installed under their own names
//! (`jobs/bin`).

mod full_reconcile;
pub mod prune;
pub mod reconcile;
