//! The path of a message, from its arrival to the provider's receipt.
//!
//! The crate may depend on `nuncio-telemetry` and the crates below it. It does not settle doubt,
//! which is the job of `nuncio-resolver`.
//!
//! Start with [`intake::batch`], and continue with [`worker::send`].
//!
//! # Layers
//!
//! A module may import only those below it, which a test enforces.
//!
//! | module | purpose |
//! |---|---|
//! | [`outbox`] | reads messages from tables in applications' databases |
//! | [`events`] | reports results to the application |
//! | [`broker`] | reads messages from RabbitMQ, and publishes to it |
//! | [`intake`] | decodes a message and claims it in the ledger, whatever its transport |
//! | [`worker`] | sends a claimed message, and records the outcome |
//! | [`receipts`] | records the providers' delivery reports |
//! | [`http`] | what all listeners share |

pub mod broker;
pub mod events;
pub mod http;
pub mod intake;
pub mod outbox;
pub mod receipts;
pub mod worker;
