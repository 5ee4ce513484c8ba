//! Commands for a scheduler: `nuncio reconcile` and `nuncio prune`. Both are also installed under their own names
//! (`jobs/bin`).
//!
//! These files only read arguments and print results. **The job that settles messages stuck in `sending` is
//! [`crate::resolver`]**, in `src/resolver/`: `nuncio run` runs it continuously, and `nuncio reconcile` runs one pass.
//! Its decisions are in [`crate::domain::evidence::resolve`]. Pruning is in `src/ops/prune.rs`.

mod full_reconcile;
pub mod prune;
pub mod reconcile;
