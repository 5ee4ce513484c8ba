//! `nuncio sandbox`: a local provider that fails on demand, for the demo, the tests and staging.
//!
//! It behaves like real providers (accepts, refuses, throttles, remembers idempotency keys, keeps a lagging log) and
//! injects their faults. It also counts what it physically sent, which no real provider reveals. docs/guides/sandbox.md
//! is the reference of its HTTP API.
//!
//! It may depend on `nuncio-provider`, and on `nuncio-toml` and the crates below it. Only the program depends on it.
//! Start with `send`.
//!
//! | file | what |
//! |---|---|
//! | `args`, `server` | settings and command line; routes and connections |
//! | `send`, `message`, `response` | `POST /send`, its body and its responses |
//! | `keys`, `limit` | idempotency keys; rate and concurrency limits |
//! | `log`, `listing`, `foreign` | `GET /log` and `GET /messages`, as real providers have them; other applications' messages |
//! | `delivery`, `receipts` | failed deliveries, and the webhook that reports statuses |
//! | `inspect`, `embedded` | endpoints for tests; a sandbox inside `nuncio dev` |
//! | `fault`, `plan`, `network` | the faults, which request gets one, and those between caller and provider |
//! | `state`, `store`, `counters` | shared state, records per reference, and totals |
//!
//! A network fault that loses a request claims no key. One that corrupts the response comes after the provider's
//! decision, so a repeat under the same key is a replay, not a send.

mod args;
mod counters;
mod delivery;
mod embedded;
mod fault;
mod foreign;
mod inspect;
mod keys;
mod limit;
mod listing;
mod log;
mod message;
mod network;
mod plan;
mod receipts;
mod response;
mod send;
mod server;
mod state;
mod store;

pub use args::{SandboxArgs, Settings, run};
pub use delivery::DeliveryFault;
pub use embedded::{EmbeddedSandbox, SentCopy};
pub use fault::Fault;
pub use limit::ApiLimit;
pub use plan::FaultPlan;
pub use receipts::Webhook;
pub use server::serve;
