//! RabbitMQ.
//!
//! | module | purpose |
//! |---|---|
//! | [`connection`], `host`, `socket` | connecting: failover, one host, TCP and TLS |
//! | [`pool`] | sharing connections between channels |
//! | [`topology`] | declaring, verifying and renewing exchanges, queues and bindings |
//! | [`consumer`] | one task per channel: pausing, prefetch, reconnecting |
//! | `status`, [`disabled`] | a channel's readiness and gauges; the consumers' stand-in when there is no broker |
//! | [`session`], `subscription` | batching, claiming and acking the deliveries of one `basic.consume` |
//! | `envelope` | reading AMQP properties and headers |
//! | `watermark` | tracking how much of a queue has reached the ledger |
//! | [`publisher`], `alarm` | publishing with publisher confirms; detecting resource alarms |
//! | [`queue_depth`] | counting ready messages and dead letters |
//! | [`dead_letters`], [`inspect`] | moving dead letters back; removing messages from a live queue |
//!
//! "Channel" means a nuncio channel. RabbitMQ's are called "AMQP channel" (`amqp`).

pub mod alarm;
pub mod connection;
pub mod consumer;
pub mod dead_letters;
pub mod disabled;
pub mod envelope;
pub mod host;
pub mod inspect;
pub mod pool;
pub mod publisher;
pub mod queue_depth;
pub mod session;
pub(crate) mod socket;
mod status;
mod subscription;
pub mod topology;
mod watermark;
