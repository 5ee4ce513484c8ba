//! Tests of the real programs on a real Postgres and a real RabbitMQ. `scripts/test` runs them.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "what a test did not expect ends it, with a message"
)]

mod age;
mod api;
mod attachments;
mod backlog;
mod broker;
mod broker_tls;
mod cases;
mod check_account;
mod claim;
mod command_line;
mod console;
mod content;
mod controls;
mod dead_letters;
mod demo;
mod deploy;
mod erasure;
mod events;
mod examples;
mod forms;
mod gate;
mod guards;
mod harness;
mod harness_tests;
mod http;
mod idle;
mod in_flight;
mod intake;
mod keep_content;
mod kill;
mod late;
mod ledger;
mod limiter;
mod limits;
mod on_call;
mod ops;
mod order;
mod orphans;
mod outbox;
mod pace;
mod proof;
mod providers;
mod quarantine;
mod queries;
mod receipts;
mod reconcile;
mod release;
mod replay;
mod replay_record;
mod restored;
mod retention;
mod routes;
mod runbook;
mod sandbox;
mod shutdown;
mod stalled;
mod suppression;
mod time_zones;
mod tools;
mod trace;
mod unread;
mod without_form;
