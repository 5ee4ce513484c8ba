//! The shared setup of the integration tests, the fault rounds and the benchmark `limits`: servers, processes and mocks.
//!
//! This crate may depend on all of nuncio. Only tests and benchmarks may depend on it, and each of those programs must
//! call [`register_paths!`] in its root.
//!
//! Start with [`World`], which gives a test its own database, queues, sandbox and directory, real processes, and queries
//! for the results:
//!
//! ```ignore
//! let world = World::new().await;
//! let config = world.config().channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
//! let worker = world.start(&config).await;            // `nuncio run`, ready
//! world.publisher(&config).await.send("sms", "order-1").await;
//! world.wait_until_terminal(1).await;                 // nothing is queued or sending
//! worker.stop().await;
//! world.audit(&config).await;                         // checks the invariants
//! ```
//!
//! Nothing here sleeps for a fixed time. [`wait_until`] polls a condition, and names it on timeout. Workers shorten their
//! periodic intervals, and [`Worker::trigger_tasks`] ends the current pauses.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "tests report by printing"
)]

mod audit;
mod backup;
mod broker;
mod cluster;
mod config;
pub mod console;
mod database;
pub mod dead_letters;
pub mod environment;
pub mod fake;
mod frontend;
mod group;
mod http;
mod janitor;
mod kannel;
pub mod ledger;
mod mailpit;
pub mod manual;
mod nginx;
pub mod openapi;
mod output;
pub mod paths;
mod pgbouncer;
mod postfix;
pub mod private_broker;
mod process;
mod proxy;
mod publisher;
pub mod rabbitmqctl;
pub mod receipts;
pub mod releases;
mod rows;
pub mod rules;
mod sandbox;
mod slow_link;
mod smtp;
mod smtp_client;
mod sql;
pub mod tls;
pub mod tools;
pub mod twilio;
mod wait;
pub mod wording;
mod world;

pub use audit::Audit;
pub use backup::Backup;
pub use broker::{Broker, Depth};
pub use cluster::Server;
pub use config::{Channel, Config, Supports};
pub use database::{AMPLE_CONCURRENCY, Database};
pub use http::{HttpClient, HttpResponse, reqwest_client};
pub use kannel::{Kannel, Sms};
pub use mailpit::{Mailpit, Received};
pub use nginx::{Nginx, reserve_port};
pub use pgbouncer::PgBouncer;
pub use postfix::Postfix;
pub use process::{Exit, ScrapedMetrics, Worker};
pub use proxy::{Cut, Flow, Loss, Proxy};
pub use publisher::{Publisher, body, recipient};
pub use rows::{Line, Quarantined, Row};
pub use sandbox::{Arrivals, Sandbox};
pub use slow_link::SlowLink;
pub use smtp::{RelayCounts, RelayLimits, SmtpRelay};
pub use smtp_client::{SmtpClient, SmtpReply};
pub use sql::{HasPool, execute, execute_in};
pub use wait::{Deadline, WAIT_TIMEOUT, wait_until};
pub use world::World;
