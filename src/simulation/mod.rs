//! Ways to try nuncio without a provider account. No worker runs this code.

pub mod demo;
pub mod plan;

pub use nuncio_sandbox as sandbox;
