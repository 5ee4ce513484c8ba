//! Intake from RabbitMQ, HTTP, SMTP and the outbox, with decoding and the quarantine.

mod api;
mod attachments;
mod broker;
mod content;
mod copies;
mod dead_letters;
mod duplicates;
mod keys;
mod mail_clients;
mod mime;
mod outbox;
mod quarantine;
mod queue;
mod repeated_messages;
mod rules;
mod slices;
mod smtp;
mod traceparent;
