//! The current program takes over a released ledger.

use std::sync::Arc;

use nuncio::domain::message::notification::Notification;
use nuncio::domain::phase::Phase::{Parked, Sent, Suppressed};
use nuncio::ledger::Ledger;
use nuncio::provider::Message;
use reqwest::Method;
use serde_json::{Value, json};
use sqlx::migrate::Migration;
use sqlx::postgres::PgRow;
use sqlx::{Connection as _, PgConnection, Row as _};
use uuid::Uuid;

use super::{FIFTH, FIRST, FOURTH, SECOND, SEVENTH, SIXTH, THIRD};
use crate::harness::{HttpClient, World, wait_until};

pub async fn entries(world: &World) -> Vec<PgRow> {
    sqlx::query("select * from entry order by channel, key")
        .fetch_all(&world.database.pool)
        .await
        .expect("the ledger can be read")
}

/// Reconstructs the message that created an entry.
pub fn message(entry: &PgRow) -> Value {
    let mut message: Value = serde_json::from_slice(entry.get("content")).expect("content is JSON");
    message["key"] = json!(entry.get::<String, _>("key"));
    message["to"] = json!(entry.get::<String, _>("recipient"));
    for time in ["send_at", "expires_at"] {
        if let Some(at) = entry.get::<Option<chrono::DateTime<chrono::Utc>>, _>(time) {
            message[time] = json!(at);
        }
    }
    if let Some(stream) = entry.get::<Option<String>, _>("stream") {
        message["stream"] = json!(stream);
        message["seq"] = json!(entry.get::<Option<i64>, _>("seq"));
    }
    message
}

#[tokio::test(flavor = "multi_thread")]
async fn released_keys_are_deduplicated_and_opt_outs_stay_suppressed() {
    let world = World::new().await;
    FIRST.restore(&world).await;
    let config = FIRST.config(&world);
    let entries = entries(&world).await;
    let quarantined = world.quarantine().await.len();
    // Without a resolver, any request to the provider is a bug.
    let mut worker = world.start_with_roles(&config, "worker").await;
    let publisher = world.publisher(&config).await;
    for entry in &entries {
        let channel: &str = entry.get("channel");
        publisher.json(channel, &message(entry)).await;
    }
    wait_until("each is dropped as a duplicate", async || {
        let dropped = worker.metrics().await;
        let dropped = dropped.sum("nuncio_duplicates_dropped_total", "");
        (dropped as usize == entries.len()).then_some(())
    })
    .await;
    assert_eq!(world.quarantine().await.len(), quarantined);

    let bounced = entries.iter().find(|entry| {
        entry.get::<&str, _>("channel") == "mail"
            && entry
                .try_get_unchecked::<Option<&str>, _>("delivery")
                .is_ok_and(|d| d == Some("bounced"))
    });
    let bounced: &str = bounced.expect("a mail that bounced").get("recipient");
    for (channel, key, to) in [
        ("amo", "by hand", "+442079460600"),
        ("alo", "refused as opted out", "+15550000002"),
        ("mail", "bounced", bounced),
    ] {
        let mut new = json!({ "key": key, "to": to, "subject": "s", "text": "new" });
        if channel != "mail" {
            new.as_object_mut().expect("an object").remove("subject");
        }
        publisher.json(channel, &new).await;
        let is_suppressed = |row: &crate::harness::Row| row.phase == Suppressed;
        world
            .wait_for_row("suppressed", channel, key, is_suppressed)
            .await;
    }
    worker.stop().await;
    assert_eq!(
        world.sandbox.counts().await.len(),
        0,
        "the provider received a message"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn open_rows_of_a_release_are_settled_sent_or_resolved() {
    let world = World::new().await;
    FIRST.restore(&world).await;
    let config = FIRST.config(&world);
    // The provider's log has what it accepted. An empty one would fail its controls, and prove nothing.
    let accepted = "select id from notification where provider = 'sighted' and phase = 'sent' and generation = 1";
    let accepted = sqlx::query_scalar(accepted).fetch_all(&world.database.pool);
    let accepted: Vec<Uuid> = accepted.await.expect("the ledger can be read");
    let (http, url) = (
        HttpClient::new(),
        format!("http://{}/send", world.sandbox.address),
    );
    for id in &accepted {
        let body = json!({ "to": "+447900100000", "text": "hello", "reference": id });
        http.request(Method::POST, &url, body.to_string()).await;
    }
    let worker = world.start(&config).await;
    for killed in ["killed/1", "killed/2", "killed/3"] {
        // Its provider dedupes and has a log.
        world
            .wait_for_row("settled", "alo", killed, |row| row.phase == Sent)
            .await;
        world
            .wait_for_row("parked", "amo", killed, |row| row.phase == Parked)
            .await;
    }
    sqlx::query("update entry set due_at = now() where key = 'later/1'")
        .execute(&world.database.pool)
        .await
        .expect("the update succeeds");
    world
        .wait_for_row("sent", "amo", "later/1", |row| row.phase == Sent)
        .await;

    let decided = world
        .nuncio(
            &config,
            &[
                "resolve",
                "fault/6",
                "--channel",
                "amo",
                "--attempt",
                "2",
                "--by",
                "ann",
                "--sent",
                "--proof",
                "seen in the provider's log",
                "--reason",
                "page 4711",
            ],
        )
        .await;
    assert_eq!(decided.code, Some(0), "{decided:?}");
    assert_eq!(world.row("amo", "fault/6").await.phase, Sent);
    worker.stop().await;
    let sends = world.sandbox.counts().await;
    assert!(
        sends.len() == accepted.len() + 4 && sends.values().all(|sent| *sent == 1),
        "{sends:?}"
    );
}

#[tokio::test]
async fn every_released_request_renders_to_the_same_bytes() {
    // With the ports that the release used instead of 20025 and 20026.
    for (release, ports, at_least) in [
        (FIRST, &[][..], 101),
        (SECOND, &[], 28),
        (THIRD, &[":24714"], 4),
        (FOURTH, &[":24724", ":24725"], 10),
        (FIFTH, &[":24734", ":24735"], 18),
        (SIXTH, &[":24744", ":24745"], 1),
        (SEVENTH, &[":24754"], 4),
    ] {
        let world = World::new().await;
        release.restore(&world).await;
        let url = |name: &str| {
            Some(format!(
                "{}://localhost",
                if name.contains("AMQP") {
                    "amqp"
                } else {
                    "postgres"
                }
            ))
        };
        let mut file = release.toml();
        for (configured, used) in [":20025", ":20026"].into_iter().zip(ports) {
            file = file.replace(configured, used);
        }
        let config =
            nuncio::config::parse("nuncio.toml", &file, &url).expect("a valid configuration");
        let ledger = crate::ledger::open(&world, 1);
        let mut compared = 0;
        for entry in entries(&world).await {
            let content: &[u8] = entry.get("content");
            if entry.get::<&str, _>("recipient").is_empty()
                || content.starts_with(br#"{"content_erased":"#)
            {
                // Erased, or cancelled before it arrived.
                continue;
            }
            let released: &[u8] = entry.get("request_hash");
            if released.is_empty() {
                // A copy is rendered when it is due.
                continue;
            }
            let (name, provider): (&str, &str) = (entry.get("channel"), entry.get("provider"));
            let channel = config.channels.iter().find(|c| &*c.name == name);
            let channel = channel.expect("its channel is configured");
            let provider = config.providers.iter().find(|p| &*p.name == provider);
            let mut notification = Notification {
                id: entry.get("id"),
                channel: Arc::from(name),
                key: entry.get("key"),
                to: entry.get("recipient"),
                content: serde_json::from_slice(content).expect("content is JSON"),
                send_at: None,
                expires_at: entry.get("expires_at"),
                occurred_at: None,
                stream: None,
                seq: None,
            };
            let content = &mut notification.content;
            if let Some(headers) = content.metadata.remove("\u{1}headers") {
                content.headers = serde_json::from_str(&headers).expect("headers are JSON");
            }
            if let Some(extended) = &mut content.extended {
                content.headers = std::mem::take(&mut extended.stored_headers);
            }
            if !content.attachments.is_empty() {
                let is_complete = ledger.load_attachments(&mut content.attachments).await;
                assert!(is_complete.expect("the files can be read"));
            }
            let generation = u32::try_from(entry.get::<i32, _>("generation")).expect("above zero");
            let message = Message::new(channel, &notification, generation);
            let provider = provider.expect("its provider is configured");
            let request = match release.commit != FIRST.commit && release.commit != SECOND.commit {
                true => provider.request(&message),
                false => provider.of_first_release().request(&message),
            };
            let hash = request.expect("the request can be built").hash();
            let key = &notification.key;
            assert_eq!(released, hash, "{key} on {name}");
            compared += 1;
        }
        assert!(compared >= at_least, "{compared}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_backup_does_not_block_migrations() {
    /// Migrations of 60142e7 that add a column, as its upgrade steps say. Do not add to this list.
    const KNOWN_EXCEPTIONS: [i64; 2] = [60, 72];
    /// What `pg_dump` locks.
    const ALL_TABLES: &str = "do $$ begin execute (
        select format('lock %s in access share mode', string_agg(quote_ident(tablename), ', '))
        from pg_tables where schemaname = 'public'); end $$";
    /// Migrations up to 5bacbaa alter several small tables.
    const MESSAGE_TABLES: &str =
        "lock entry, history, claim_batch, acceptance in access share mode";
    let migrations = sqlx::migrate!();
    for (release, locks, exceptions) in [
        (FIRST, MESSAGE_TABLES, &[][..]),
        (SECOND, MESSAGE_TABLES, &[]),
        (THIRD, ALL_TABLES, &KNOWN_EXCEPTIONS),
        (FOURTH, ALL_TABLES, &[]),
        (FIFTH, ALL_TABLES, &[]),
        (SIXTH, ALL_TABLES, &[]),
        (SEVENTH, MESSAGE_TABLES, &[]),
    ] {
        let world = World::new().await;
        release.restore(&world).await;
        let mut session = world.database.session().await;
        for known in migrations
            .iter()
            .filter(|one| exceptions.contains(&one.version))
        {
            apply_ahead(&mut session, known).await;
        }
        let mut backup = session.begin().await.expect("a session");
        sqlx::raw_sql(locks).execute(&mut *backup).await.unwrap();
        let ledger = Ledger::open(world.database.url.as_str()).expect("the URL can be read");
        let migrated = ledger.migrate().await;
        assert!(migrated.is_ok(), "{}: {migrated:?}", release.commit);
        backup.rollback().await.expect("the backup ends");
    }
}

/// Applies one migration out of order.
async fn apply_ahead(session: &mut PgConnection, migration: &Migration) {
    let applied = sqlx::raw_sql(migration.sql.clone()).execute(&mut *session);
    applied.await.unwrap();
    sqlx::query(
        "insert into nuncio_migration (version, description, success, checksum, execution_time)
         values ($1, '', true, $2, 0)",
    )
    .bind(migration.version)
    .bind(&*migration.checksum)
    .execute(session)
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_a_release_can_be_restored_over_the_upgraded_ledger() {
    for release in [SECOND, THIRD, FOURTH, FIFTH, SIXTH, SEVENTH] {
        let world = World::new().await;
        release.restore(&world).await;
        let (config, backup) = (release.config(&world), world.database.dump().await);
        let migrate = async || {
            let ended = world.nuncio(&config, &["migrate"]).await;
            assert_eq!(ended.code, Some(0), "{ended:?}");
        };
        migrate().await;
        world.database.restore(&backup).await;
        migrate().await;
    }
}
