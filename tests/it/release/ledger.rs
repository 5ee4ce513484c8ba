//! The current program takes over a released ledger.

use std::sync::Arc;

use nuncio::domain::message::notification::Notification;
use nuncio::domain::phase::Phase::{Parked, Sent, Suppressed};
use reqwest::Method;
use serde_json::{Value, json};
use sqlx::postgres::PgRow;
use sqlx::{Connection as _, Row as _};
use uuid::Uuid;

use crate::harness::releases::{
    EIGHTH, ELEVENTH, FIFTH, FIRST, FOURTH, NINTH, RELEASES, Release, SECOND, SEVENTH, SIXTH,
    TENTH, THIRD, TWELFTH,
};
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
        (EIGHTH, &[":24763"], 5),
        (NINTH, &[":24773"], 5),
        (TENTH, &[":24783"], 7),
        (ELEVENTH, &[":24793"], 10),
        (TWELFTH, &[":24793"], 10),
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
        let ledger = crate::harness::ledger::open(&world, 1);
        let mut compared = 0;
        for entry in entries(&world).await {
            let content: &[u8] = entry.get("content");
            if entry.get::<&str, _>("recipient").is_empty()
                || content.starts_with(br#"{"content_erased":"#)
            {
                // Erased, or cancelled before it arrived.
                continue;
            }
            let released: Option<&[u8]> = entry.get("request_hash");
            let released = released.unwrap_or_default();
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
            let message = channel.message(&notification, generation);
            let provider = provider.expect("its provider is configured");
            let request = match release.commit != FIRST.commit && release.commit != SECOND.commit {
                true => provider.request(&message),
                false => provider.of_first_release().request(&message),
            };
            let hash = request.expect("the request can be built").hash();
            let key = &notification.key;
            // SMTP has no replays, and the releases rendered its ordinary emails differently.
            if provider.kind != "smtp" || notification.content.extended.is_some() {
                assert_eq!(released, hash, "{key} on {name}");
            }
            compared += 1;
        }
        assert!(compared >= at_least, "{compared}");
    }
}

/// Migrates the release's ledger, and returns the name and the JSON output of each of its `commands`.
pub async fn command_outputs(release: &Release, world: &World) -> Vec<(&'static str, Value)> {
    release.restore(world).await;
    let ledger = crate::harness::ledger::open(world, 1);
    ledger.migrate().await.expect("the migrations succeed");
    let config = release.config(world);
    let mut outputs = Vec::new();
    for command in release.commands {
        let command: Vec<&str> = command.split(' ').chain(["--json"]).collect();
        let output = world.nuncio(&config, &command).await;
        let json = serde_json::from_str(&output.stdout)
            .unwrap_or_else(|error| panic!("{} {command:?}: {error}: {output:?}", release.commit));
        outputs.push((command[0], json));
    }
    outputs
}

#[tokio::test]
async fn the_commands_read_every_released_ledger() {
    for release in RELEASES {
        for (command, output) in command_outputs(&release, &World::new().await).await {
            assert!(
                output.get("error").is_none(),
                "{} {command}: {output}",
                release.commit
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_that_meets_a_backup_says_so_and_continues_after_it() {
    const BLOCKED: &str = "cannot be updated while a backup";
    let world = World::new().await;
    THIRD.restore(&world).await;
    let config = THIRD.config(&world);
    // What `pg_dump` locks.
    let dump = "begin; do $$ begin execute (
        select format('lock %s in access share mode', string_agg(quote_ident(tablename), ', '))
        from pg_tables where schemaname = 'public'); end $$";
    let mut backup = world.database.session().await;
    sqlx::raw_sql(dump).execute(&mut backup).await.unwrap();
    let mut migrate = world.spawn_command(&config, &["migrate"]);
    migrate.wait_for_log(BLOCKED).await;
    let [mut stopped, mut worker] = [(); 2].map(|()| world.spawn(&config, &[]));
    stopped.wait_for_log(BLOCKED).await;
    assert_eq!(stopped.stop().await.code, Some(0));
    worker.wait_for_log(BLOCKED).await;
    backup.close().await.unwrap();
    let migrated = migrate.ended().await;
    assert_eq!(migrated.code, Some(0), "{migrated:?}");
    worker.ready().await;
    assert_eq!(worker.log().matches(BLOCKED).count(), 1);
    worker.stop().await;
}
