//! Intake from RabbitMQ, HTTP, SMTP and the outbox, with decoding and the quarantine.

mod api;
mod attachments;
pub mod broker;
mod content;
mod copies;
pub mod dead_letters;
mod duplicates;
mod keys;
mod mail_clients;
mod mime;
mod outbox;
mod quarantine;
pub mod queue;
pub mod repeated_messages;
pub mod rules;
mod slices;
mod smtp;
mod traceparent;
