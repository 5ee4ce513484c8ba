//! What every long-running task needs: [`periodic`] passes, retries after a lost connection ([`reconnect`]), shutdown
//! [`signals`], and a mutex that survives a panic ([`lock`]).
//!
//! It knows nothing about notifications, and depends on no other nuncio crate.
//!
//! Start with [`periodic::schedule`], which lists every background task.

pub mod lock;
pub mod periodic;
pub mod reconnect;
pub mod signals;
