//! The ledger's guarantees to its writers.

mod clock;
mod comments;
mod constraints;
mod costs;
mod database;
mod due;
mod durability;
mod erasure;
mod first_claims;
mod gaps;
mod indexes;
mod isolation_levels;
mod keep_content;
mod keys;
mod latest_only;
mod outages;
mod pgbouncer;
mod pins;
mod plans;
mod poll;
mod pool;
mod postponed;
mod privileges;
mod races;
mod rate_schedule;
mod replication;
mod reschedule;
mod retention;
mod rotation;
mod round_trips;
mod same_text;
mod search_path;
mod sequences;
mod staging;
mod stored_incidents;
mod tls;

use std::sync::Arc;
use std::time::Duration;

use nuncio::domain::message::identity::notification_id;
use nuncio::domain::message::notification::{Content, Notification};
use nuncio::ledger::Ledger;
use nuncio::ledger::claim::{ClaimTerms, NewClaim};
use nuncio::ledger::transition::takeover::StaleRow;
use uuid::Uuid;

use crate::harness::ledger::{first, open};
use crate::harness::{Config, World, recipient};

/// A claim on channel `sms`.
fn claim(key: &str) -> NewClaim {
    NewClaim {
        notification: Arc::new(Notification {
            id: notification_id("sms", key),
            channel: "sms".into(),
            key: key.into(),
            to: recipient(key),
            content: Content {
                text: Some(format!("content of {key}")),
                ..Content::default()
            },
            send_at: None,
            expires_at: None,
            occurred_at: None,
            stream: None,
            seq: None,
        }),
        request_hash: [7; 32],
        redelivered: false,
        reschedule: false,
    }
}

/// The claim terms of channel `sms`.
fn terms() -> ClaimTerms {
    ClaimTerms {
        channel: "sms".into(),
        provider: "sms".into(),
        lease: Duration::from_mins(1),
        suppression: None,
        retention: Duration::from_hours(90 * 24),
        queued: false,
        records_recipients: false,
        is_from_caller: false,
        deadline: None,
        diversion_look_back: None,
    }
}

/// Takes over a channel's expired claims, with no grace period.
async fn take_over(ledger: &Ledger, channel: &str, limit: u32, token: Uuid) -> Vec<StaleRow> {
    let channels = [(channel.to_owned(), None)];
    let extended = ledger.grant_lease_grace(&channels, Duration::ZERO).await;
    extended.expect("the query succeeds");
    let lease = Duration::from_mins(1);
    let due = ledger
        .peek_stale(&channels, limit, lease)
        .await
        .expect("the query succeeds");
    let ids: Vec<Uuid> = due.iter().map(|row| row.notification.id).collect();
    let taken = ledger.take_over(&channels, &ids, lease, token).await;
    taken.expect("the query succeeds")
}

/// The findings of `nuncio list --stuck`.
async fn findings(world: &World, config: &Config) -> Vec<String> {
    let listed = world.nuncio(config, &["list", "--stuck", "--json"]).await;
    crate::harness::ledger::health::findings(&listed.stdout)
}

/// Runs a command, asserts its exit code, and returns all of its output.
async fn run_command(world: &World, config: &Config, command: &str, code: i32) -> String {
    let arguments: Vec<&str> = command.split(' ').collect();
    let ended = world.nuncio(config, &arguments).await;
    assert_eq!(ended.code, Some(code), "{command}: {ended:?}");
    ended.stdout + &ended.stderr
}

/// Sets a default for new sessions, such as `jit = off`.
async fn alter_database(world: &World, setting: &str) {
    let name = world.database.url.path().trim_start_matches('/');
    let statement = sqlx::AssertSqlSafe(format!("alter database {name} set {setting}"));
    sqlx::raw_sql(statement)
        .execute(&world.database.pool)
        .await
        .expect("a valid setting");
}
