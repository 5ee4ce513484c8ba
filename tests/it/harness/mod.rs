//! An isolated world for each test: its own database, queues, sandbox and directory, real processes, and queries for
//! the results.
//!
//! ```ignore
//! let world = World::new().await;
//! let config = world.config().channel(Channel::new("sms", AtMostOnce, Gives::Nothing));
//! let worker = world.start(&config).await;            // `nuncio run`, ready
//! world.publisher(&config).await.send("sms", "order-1").await;
//! world.rest().await;                                 // nothing is queued or sending
//! worker.stop().await;
//! world.audit(&config).await;                         // checks the invariants
//! ```
//!
//! Nothing here sleeps for a fixed time. [`wait_until`] polls a condition, and names it on timeout.

#![allow(
    dead_code,
    unused_imports,
    reason = "each test binary uses only part of the harness"
)]

mod audit;
mod backup;
mod broker;
mod cluster;
mod config;
mod database;
mod environment;
mod frontend;
mod group;
mod http;
mod janitor;
mod output;
mod pgbouncer;
mod process;
mod proxy;
mod publisher;
mod rows;
mod sandbox;
mod smtp;
pub mod tls;
pub mod tools;
mod wait;
pub mod wording;
mod world;

pub use audit::Audit;
pub use backup::Backup;
pub use broker::{Broker, Depth};
pub use cluster::Server;
pub use config::{Channel, Config, Gives};
pub use database::{Database, SLOTS_TO_SPARE};
pub use http::{Answered, Http};
pub use pgbouncer::PgBouncer;
pub use process::{Ended, Scraped, Worker};
pub use proxy::{Cut, Flow, Proxy};
pub use publisher::{Publisher, body, recipient};
pub use rows::{Line, Quarantined, Row};
pub use sandbox::{Arrived, Sandbox};
pub use smtp::{RelayCounts, RelayLimits, SmtpRelay};
pub use wait::{PATIENCE, Patience, wait_until};
pub use world::World;
