//! Commands for a scheduler: `nuncio reconcile` and `nuncio prune`. Both are also installed under their own names
//! (`jobs/bin`).
//!
//! These files only read arguments and print results. **The job that settles messages stuck in `sending` is
//! [`nuncio_resolver`]**, in `crates/resolver/`: `nuncio run` runs it continuously, and `nuncio reconcile` runs one pass.
//! Its decisions are in [`nuncio_domain::evidence::resolve`]. Pruning is in `crates/ops/src/prune.rs`.

mod full_reconcile;
pub mod prune;
pub mod reconcile;
