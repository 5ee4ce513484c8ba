//! What every long-running task needs: [`periodic`] passes, retries after a lost connection ([`reconnect`]), shutdown
//! [`signals`], a mutex that survives a panic ([`lock`]), and the attribute [`boxed`] for futures that cross crates.
//!
//! It knows nothing about notifications, and depends on no other nuncio crate.
//!
//! Start with [`periodic::schedule`], which lists every background task.

pub mod lock;
pub mod periodic;
pub mod reconnect;
pub mod signals;

/// Compiles an `async fn` in its own crate, by making it return a boxed future.
///
/// A plain `async fn` is compiled in every crate that awaits it, together with everything that it awaits, and at that
/// crate's optimization level. So put `#[nuncio_runtime::boxed]` on an `async fn` that another crate awaits, or
/// `#[nuncio_runtime::boxed(?Send)]` if its future is not `Send`. Each call then costs one allocation.
///
/// Generic functions gain nothing from it. Small functions are not boxed either, nor are the ledger's queries, most of
/// which are awaited in only one place.
///
/// The attribute notices only the lifetimes of references. If an argument passed by value borrows, share its lifetime
/// with a reference: `async fn plan<'a>(ledger: &'a Ledger, request: Request<'a>)`.
///
/// The body becomes an `async move` block. An argument that the body never names, or an unused field of an argument,
/// is therefore dropped when the function is called, and not when its future ends. Bind such a guard with `let`.
pub use async_recursion::async_recursion as boxed;
