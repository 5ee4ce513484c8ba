//! nuncio sends SMS and email for other services. It takes notifications from RabbitMQ, HTTP, SMTP or an outbox, and
//! records each in a Postgres ledger as `sending` before it calls the provider and as `sent` afterwards. If the response
//! is lost, it consults the provider's log or replays the request under the same idempotency key. If neither settles the
//! doubt, the channel's policy decides. It never claims "exactly once".
//!
//! # Supported interface
//!
//! The supported interface is the program: its commands, configuration, message format, HTTP routes, events, metrics
//! and SQL views. The modules of the crates are public only for each other, the tests and the benchmarks, and may change
//! in any commit.
//!
//! # The path of a message
//!
//! | step | module | what happens |
//! |---|---|---|
//! | read | [`broker::consumer`], [`broker::session`] | deliveries are batched, each with a send slot |
//! | decode | [`intake::decode`] | bytes become a [`domain::message::notification::Notification`], or are quarantined |
//! | render | [`provider`] | the adapter builds the request, and its bytes are hashed |
//! | claim | [`ledger::claim`] | one committed statement finds it claimed, queued, a duplicate or a conflict |
//! | ack | [`broker::session`] | one frame acknowledges the batch, after the commit and before any request |
//! | send | [`worker::send`], `worker::admission` | the circuit breaker ([`worker::breakers`]), the limiter ([`worker::limiter`]) and the gate ([`domain::gate`]) admit one request through [`provider::client`] |
//! | decide | [`domain::send::settle`] | a pure function of attempt and outcome, after [`domain::send::attribution`] has separated account faults from message faults |
//! | settle | [`worker::settler`], [`ledger::transition`] | a batched compare-and-set, checked against the table in [`domain::phase`] |
//!
//! Everything else joins this path:
//!
//! - [`api`], [`submission`] (SMTP) and [`outbox`] enter at "decode" through [`intake::submit`], and respond after the claim.
//! - On a channel with [`rules`], "decode" first turns the application's own event into a message.
//! - Retries and scheduled rows ([`worker::due`]) enter at "render", for the provider that [`domain::send::route`] selects.
//! - A relay's reply after the timeout enters at "decide" a second time (`worker::late_response`).
//! - Ordered channels claim only the newest message of a stream ([`ledger::stream::latest`]), or one at a time
//!   ([`worker::strict_order`]).
//! - The [`resolver`] takes over rows whose lease has expired, gathers evidence, and decides with [`domain::evidence::resolve`].
//!   Its replays take the step "send". [`resolver::reconcile`] compares a provider's whole log with the ledger.
//!   [`resolver::absent_resend`] requeues what a complete listing lacks. After a restore, [`resolver::gap`] lists the
//!   logs of all providers.
//! - [`receipts`] records delivery reports, which are evidence too. [`events`] reports results to the application.
//! - A message that was accepted and did not arrive enters at "render" once more, usually for a spare ([`worker::delivery_resend`]).
//!   [`domain::request`] keeps the requests of a notification apart.
//! - Operators decide the rest through [`ops`], from the [`cli`] or the [`console`]. [`import`] reads their files.
//! - [`dev`] runs the same path with a temporary ledger, and sandboxes in place of the providers.
//!
//! # Invariants
//!
//! 1. No request without a committed claim that has enough lease left for the whole request. The claim is on the row, or
//!    on the record of a delivery resend. Only the test message of `nuncio check --send-to` has no row.
//! 2. No ack before the ledger has the message, and none that waits for a provider.
//! 3. Every phase change is a compare-and-set on id, attempt and phase. A delivery resend changes no phase: its record has
//!    its own fence, and changes only under the row's lock.
//! 4. Only evidence ends doubt.
//! 5. At-most-once: no request while in doubt, except a replay of the same key and bytes inside the provider's
//!    deduplication window, or with `resend_absent` one counted resend of what the provider's settled log lacks.
//!    That resend is a duplicate if the log has delayed only the first request's record.
//! 6. At-least-once: doubt ends as sent or in a bounded number of resends, unless the message has expired, its attempts
//!    are exhausted, or an operator closes it. A sent message has at most one delivery resend, counted by its claim.
//! 7. Same generation, same key, same bytes.
//! 8. The database's clock decides; a worker's clock only measures durations.
//! 9. No connection, transaction or lock is held across a provider call, so a pool of one is enough.
//! 10. Nothing vanishes: published = rows + duplicates + quarantined + events that a rule skips or stores as a
//!     cancellation + messages that a cancel takes out of RabbitMQ. An accepted message counts once per recipient, and a
//!     row that only marks a cancelled key does not.
//! 11. Another provider is used only if all earlier attempts certainly had no effect, or the copy is counted.
//! 12. Content, recipients and secrets never reach a log, a metric, a span or an error message (see [`telemetry`]).
//!
//! `docs/internals/proof.md` lists the tests for each.
//!
//! # Crates
//!
//! This crate is the program. It re-exports the others, which are in `crates/`. A crate may depend only on those below
//! it in this table, which a test enforces, and its `lib.rs` says where to start reading. So an edit of an adapter does
//! not rebuild the ledger, and an edit of a finding's wording rebuilds neither the ledger nor the engine.
//!
//! | crate | path here | purpose |
//! |---|---|---|
//! | `nuncio-console` | [`console`] | the web console |
//! | `nuncio-submission` | [`submission`] | SMTP submission |
//! | `nuncio-api` | [`api`] | the HTTP API |
//! | `nuncio-health` | [`health`] | findings, incidents, their steps and posts |
//! | `nuncio-ops` | [`ops`] | operator actions |
//! | `nuncio-resolver` | [`resolver`] | settles messages that are in doubt |
//! | `nuncio-engine` | [`outbox`], [`events`], [`broker`], [`intake`], [`worker`], [`receipts`], [`http`] | the path of a message |
//! | `nuncio-import` | [`import`] | reads operators' lists and providers' logs |
//! | `nuncio-telemetry` | [`telemetry`] | logs, metrics and traces |
//! | `nuncio-config` | [`config`] | loads and validates the configuration |
//! | `nuncio-sandbox` | [`simulation::sandbox`] | a local provider that fails on demand |
//! | `nuncio-provider` | [`provider`] | provider adapters and their client |
//! | `nuncio-ledger` | [`ledger`] | the tables in Postgres, and all of their SQL |
//! | `nuncio-settings` | [`settings`] | the plain settings that the configuration passes to the ledger, and server URLs |
//! | `nuncio-rules` | [`rules`] | turns an application's events into messages |
//! | `nuncio-toml` | [`section`] | reads TOML sections and secrets |
//! | `nuncio-output` | [`output`] | text, tables and spreadsheets for people |
//! | `nuncio-domain` | [`domain`], [`duration`], [`time_zone`] | types and pure decisions |
//! | `nuncio-runtime` | [`periodic`], [`reconnect`], [`signals`], [`lock`] | what every long-running task needs |
//!
//! # Layers
//!
//! The program's own modules may import only those below them, which a test enforces. As an exception, the [`jobs`]
//! use the exit codes and arguments of [`cli`].
//!
//! | module | purpose |
//! |---|---|
//! | [`cli`] | arguments, prompts, output and exit codes. Start reading here |
//! | [`jobs`] | `nuncio reconcile` and `nuncio prune`, in `jobs/` |
//! | [`dev`] | `nuncio dev` |
//! | [`simulation`] | `nuncio demo` and `nuncio plan` |
//! | [`app`] | `nuncio run`: start-up, supervision and shutdown |
//! | [`check`] | `nuncio check` |
//! | [`preview`] | `nuncio preview` |

#![recursion_limit = "256"] // The futures of commands nest too deeply for the default.

pub mod app;
pub mod check;
pub mod cli;
pub mod dev;
#[path = "../jobs/mod.rs"]
pub mod jobs;
#[cfg(test)]
mod layers_tests;
pub mod preview;
pub mod simulation;

pub use nuncio_api as api;
pub use nuncio_config as config;
pub use nuncio_console as console;
pub use nuncio_domain as domain;
pub use nuncio_domain::{duration, time_zone};
pub use nuncio_engine::{broker, events, http, intake, outbox, receipts, worker};
pub use nuncio_health as health;
pub use nuncio_import as import;
pub use nuncio_ledger as ledger;
pub use nuncio_ops as ops;
pub use nuncio_output as output;
pub use nuncio_provider as provider;
pub use nuncio_resolver as resolver;
pub use nuncio_rules as rules;
pub use nuncio_runtime::{lock, periodic, reconnect, signals};
pub use nuncio_settings as settings;
pub use nuncio_submission as submission;
pub use nuncio_telemetry as telemetry;
pub use nuncio_toml as section;
