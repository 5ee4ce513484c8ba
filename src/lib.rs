//! nuncio sends SMS and email for other services. It takes notifications from RabbitMQ, HTTP, SMTP or an outbox, and
//! records each in a Postgres ledger as `sending` before it calls the provider and as `sent` afterwards. If the response
//! is lost, it consults the provider's log or replays the request under the same idempotency key. If neither settles the
//! doubt, the channel's policy decides. It never claims "exactly once".
//!
//! # Supported interface
//!
//! The supported interface is the program: its commands, configuration, message format, HTTP routes, events, metrics
//! and SQL views. The modules of this crate are public only for its tests and benchmarks, and may change in any commit.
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
//!   [`resolver::absent_resend`] requeues what a complete listing lacks.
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
//!    deduplication window, or with `resend_absent` one counted resend of what the provider's settled log lacks. That
//!    resend is a duplicate if the log has delayed only the first request's record.
//! 6. At-least-once: doubt ends as sent or in a bounded number of resends, unless the message has expired, its attempts
//!    are exhausted, or an operator closes it. A sent message has at most one delivery resend, counted by its claim.
//! 7. Same generation, same key, same bytes.
//! 8. The database's clock decides; a worker's clock only measures durations.
//! 9. No connection, transaction or lock is held across a provider call, so a pool of one is enough.
//! 10. Nothing vanishes: published = rows + duplicates + quarantined + events that a rule skips or stores as a
//!     cancellation. An accepted message counts once per recipient, and a row that only marks a cancelled key does not.
//! 11. Another provider is used only if all earlier attempts certainly had no effect, or the copy is counted.
//! 12. Content, recipients and secrets never reach a log, a metric, a span or an error message (see [`telemetry`]).
//!
//! `docs/internals/proof.md` lists the tests for each.
//!
//! # Layers
//!
//! A module may import only those listed after it. A test enforces this.
//!
//! - commands: [`cli`], [`jobs`], [`dev`], [`simulation`], [`app`], [`check`], [`preview`]
//! - roles: [`submission`], [`api`], [`console`], [`outbox`], [`ops`], [`resolver`], [`import`], [`events`], [`broker`], [`intake`], [`worker`], [`receipts`]
//! - infrastructure: [`http`], [`telemetry`], [`ledger`]
//! - configuration: [`config`], [`rules`], [`provider`], [`section`], [`output`]
//! - decisions: [`domain`]
//! - no dependencies: [`reconnect`], [`periodic`], [`signals`], [`duration`], [`time_zone`], [`lock`]

#![recursion_limit = "256"] // The futures of commands nest too deeply for the default.
#![warn(clippy::print_stdout, clippy::print_stderr)] // They panic on a closed pipe: use `output::terminal`.

pub mod api;
pub mod app;
pub mod broker;
pub mod check;
pub mod cli;
pub mod config;
pub mod console;
pub mod dev;
pub mod domain;
pub mod duration;
pub mod events;
pub mod http;
pub mod import;
pub mod intake;
#[path = "../jobs/mod.rs"]
pub mod jobs;
#[cfg(test)]
mod layers_tests;
pub mod ledger;
pub mod lock;
#[cfg(test)]
mod manual;
pub mod ops;
pub mod outbox;
pub mod output;
pub mod periodic;
pub mod preview;
pub mod provider;
pub mod receipts;
pub mod reconnect;
pub mod resolver;
pub mod rules;
pub mod section;
pub mod signals;
pub mod simulation;
pub mod submission;
pub mod telemetry;
pub mod time_zone;
pub mod worker;
