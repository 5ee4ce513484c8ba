//! `keep_content` and the quarantine's retention.

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Failed, Parked, Queued, Sent, Unconfirmed};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::transition::Move;
use nuncio::simulation::sandbox::Settings;
use serde_json::{Value, json};

use crate::harness::releases::PREVIOUS;
use crate::harness::{Channel, Config, Supports, World, body, execute, wait_until};

fn config(world: &World, keep: &str) -> Config {
    let channel = |name| Channel::new(name, AtMostOnce, Supports::Replay);
    let login = channel("login").setting(&format!("keep_content = \"{keep}\""));
    world.config().channel(login).channel(channel("other"))
}

fn code(channel: &str, key: &str) -> Value {
    let mut message = body(channel, key);
    message["text"] = json!(format!("Your secret code is 493817. {}", "x".repeat(200)));
    message["metadata"] = json!({ "user": "42" });
    message
}

/// The keys of the rows that still contain the code.
async fn readable(world: &World) -> Vec<String> {
    let keys = sqlx::query_scalar(
        "select key::text from entry where position('secret code' in encode(content, 'escape')) > 0 order by key",
    );
    keys.fetch_all(&world.database.pool)
        .await
        .expect("readable")
}

async fn wait_for_readable(world: &World, keys: &[&str]) {
    wait_until("content is erased", async || {
        (readable(world).await == keys).then_some(())
    })
    .await;
}

async fn json_of(world: &World, config: &Config, line: &str) -> Value {
    let arguments: Vec<&str> = line.split(' ').collect();
    let ended = world.nuncio(config, &arguments).await;
    serde_json::from_str(&ended.stdout).unwrap_or_else(|_| panic!("{ended:?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn erased_content_still_supports_deduplication_conflicts_and_metadata_search() {
    let world = World::with_sandbox(Settings {
        keep_bodies: true,
        ..Settings::default()
    })
    .await;
    let config = config(&world, "0s");
    let mut worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let mut later = code("login", "later");
    later["send_at"] = json!(Utc::now() + TimeDelta::hours(1));
    publisher.json("login", &later).await;
    publisher.json("login", &code("login", "sent")).await;
    publisher.json("other", &code("other", "kept")).await;
    world
        .wait_for_row("queued", "login", "later", |row| row.phase == Queued)
        .await;
    for (channel, key) in [("login", "sent"), ("other", "kept")] {
        world
            .wait_for_row("sent", channel, key, |row| row.phase == Sent)
            .await;
    }
    wait_for_readable(&world, &["kept", "later"]).await;

    let mut changed = code("login", "sent");
    changed["text"] = json!("Another code");
    publisher.json("login", &code("login", "sent")).await;
    publisher.json("login", &changed).await;
    let conflict = wait_until("a conflict", async || world.quarantine().await.pop()).await;
    assert_eq!(conflict.reason, "key_conflict");
    assert!(String::from_utf8_lossy(&conflict.body).contains("Another code"));
    let duplicates = wait_until("a duplicate", async || {
        let metrics = worker.metrics().await;
        Some(metrics.sum("nuncio_claims_total", "duplicate")).filter(|count| *count > 0.0)
    });
    assert_eq!(duplicates.await, 1.0);

    let found = json_of(
        &world,
        &config,
        "list --channel login --metadata user=42 --phase sent --json",
    )
    .await;
    assert_eq!(found["rows"][0]["content_erased"], true, "{found}");

    // A scheduled row is sent with its content, and erased afterwards.
    execute(
        &world,
        "update entry set due_at = now() where key = 'later'",
    )
    .await;
    wait_for_readable(&world, &["kept"]).await;
    let request = &world
        .sandbox
        .bodies(World::reference("login", "later"))
        .await[0];
    assert_eq!(request["text"], later["text"]);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_content_counts_from_settlement_and_applies_to_existing_rows() {
    let world = World::new().await;
    let config = config(&world, "1h");
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for key in ["ended-long-ago", "ended-just-now"] {
        let mut expired = code("login", key);
        expired["expires_at"] = json!(Utc::now() - TimeDelta::hours(1));
        publisher.json("login", &expired).await;
    }
    world.wait_until_terminal(2).await;
    execute(
        &world,
        "update entry set accepted_at = now() - interval '30 days',
            settled_at = case when key = 'ended-long-ago' then now() - interval '2 hours' else settled_at end",
    ).await;
    worker.trigger_tasks();
    wait_for_readable(&world, &["ended-just-now"]).await;
    worker.stop().await;
    assert_eq!(readable(&world).await, ["ended-just-now"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn erased_content_is_not_resent_even_if_it_was_erased_after_the_operator_saw_it() {
    let world = World::new().await;
    let config = config(&world, "0s");
    let worker = world.start(&config).await;
    let mut refused = code("login", "refused");
    refused["to"] = json!("+15550000001");
    world.publisher(&config).await.json("login", &refused).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Failed);
    wait_for_readable(&world, &[]).await;
    worker.stop().await;

    let resend = [
        "resolve",
        "refused",
        "--channel",
        "login",
        "--resend",
        "--reason",
        "test",
        "--by",
        "ann",
        "--yes",
    ];
    let ended = world.nuncio(&config, &resend).await;
    assert_eq!(ended.code, Some(3), "{ended:?}");
    assert!((ended.stdout + &ended.stderr).contains("`keep_content`"));
    let row = world.row("login", "refused").await;
    let resend = Move::new(row.id, row.attempt.cast_unsigned(), Failed, Queued).unwrap();
    let applied = super::open(&world, 1).apply(&[resend]).await.unwrap();
    assert!(applied.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_delete_quarantined_messages_after_their_retention() {
    let world = World::new().await;
    let mut config = config(&world, "0s");
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for body in ["old", "new"] {
        publisher.raw("login", body.as_bytes(), None).await;
    }
    wait_until("both are quarantined", async || {
        (world.quarantine().await.len() == 2).then_some(())
    })
    .await;
    worker.stop().await;
    execute(
        &world,
        "update quarantine set last_at = now() - interval '8 days' where body = 'old'",
    )
    .await;
    config.end += "[retention]\nquarantine = \"7d\"\n";
    let worker = world.start(&config).await;
    let left = wait_until("one is deleted", async || {
        Some(world.quarantine().await).filter(|rows| rows.len() < 2)
    });
    assert_eq!(
        left.await
            .iter()
            .map(|row| &row.body[..])
            .collect::<Vec<_>>(),
        [b"new"]
    );
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quarantined_code_is_erased_once_it_has_expired_unless_it_has_own_times_or_is_from_before_the_upgrade()
 {
    let world = World::new().await;
    let mut config = config(&world, "0s");
    config.channels[0].purpose = Some("codes");
    config.channels[0].more += "ignores_suppression = true\n";
    // The secret with which that release sealed its ledger.
    config.end += "[suppression]\nkey = '0123456789abcdef0123456789abcdef'\n";
    PREVIOUS.restore(&world).await;
    let earlier = format!(
        "insert into quarantine (queue, reason, detail, body, body_size, body_sha256, digest)
         values ('{}', 'not_json', '', 'earlier', 7, sha256(''), sha256(''))",
        config.queue("login")
    );
    execute(&world, &earlier).await;
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let (scheduled, lasting) = (r#"{"send_at":"2099"#, r#"{"expires_at" : "2099"#);
    for (channel, body) in [
        ("login", r#"{"expires_at":null"#),
        ("login", scheduled),
        ("login", lasting),
        ("login", "valid"),
        ("other", "order"),
    ] {
        publisher.raw(channel, body.as_bytes(), None).await;
    }
    wait_until("all are quarantined", async || {
        (world.quarantine().await.len() == 6).then_some(())
    })
    .await;
    let as_events = "update quarantine set routing_key = 'k', attributes = '{}', recipients = ''";
    execute(&world, as_events).await;
    let age = "update quarantine set last_at = now() - interval '11 minutes' where body <> 'valid'";
    execute(&world, age).await;
    worker.trigger_tasks();
    let erased: i64 = wait_until("a body is erased", async || {
        let id = sqlx::query_scalar("select id from quarantine where body = '' and state = 'held'");
        id.fetch_optional(&world.database.pool).await.unwrap()
    })
    .await;
    worker.stop().await;
    let mut bodies = Vec::from_iter(world.quarantine().await.into_iter().map(|row| row.body));
    bodies.sort();
    assert_eq!(
        bodies,
        ["", "earlier", "order", "valid", lasting, scheduled].map(str::as_bytes)
    );
    let without_origin = sqlx::query_scalar("select id from quarantine where routing_key is null");
    let without_origin: Vec<i64> = without_origin
        .fetch_all(&world.database.pool)
        .await
        .unwrap();
    assert_eq!(without_origin, [erased]);
    let release = ["quarantine", "release", &erased.to_string(), "--yes"];
    let ended = world.nuncio(&config, &release).await;
    assert!(
        ended.code == Some(3) && ended.stdout.contains("expired code"),
        "{ended:?}"
    );
}

#[tokio::test]
async fn a_step_that_erases_only_new_rows_does_not_ask_for_another() {
    let world = World::new().await;
    let (ledger, token) = (super::open(&world, 1), uuid::Uuid::new_v4());
    let claims = [super::claim("secret code")];
    ledger.claim(&super::terms(), &claims, token).await.unwrap();
    let fail = "update entry set phase = 'failed', settled_at = now(), accepted_at = now() - interval '1 minute'";
    execute(&world, fail).await;
    assert_eq!(readable(&world).await, ["secret code"]);
    let has_more = ledger
        .erase_expired_content("sms", std::time::Duration::ZERO)
        .await;
    assert_eq!((has_more.unwrap(), readable(&world).await), (false, vec![]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_parked_row_is_closed_and_erased_once_it_has_expired() {
    let world = World::new().await;
    let park = r#"
        insert into entry (id, channel, key, recipient, content, provider, phase, attempt, sends, token, parked_at,
            doubt_since, doubt_cause, doubt_generation, expires_at)
        select gen_random_uuid(), channel, key, '+442079460018', '{"text":"secret code"}', channel, 'parked', 1, 1,
            gen_random_uuid(), now(), now(), 'timeout', 1, now() + days * interval '1 day'
        from (values ('login', 'expired', -1), ('login', 'valid', 1), ('other', 'kept', -1)) v(channel, key, days)"#;
    execute(&world, park).await;
    let worker = world.start(&config(&world, "0s")).await;
    wait_for_readable(&world, &["kept", "valid"]).await;
    for row in world.rows().await {
        let expected = if row.key == "expired" {
            Unconfirmed
        } else {
            Parked
        };
        assert_eq!(row.phase, expected, "{row:?}");
    }
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn find_compares_erased_texts_or_says_that_it_cannot() {
    let world = World::new().await;
    let limited = Channel::new("staging", AtMostOnce, Supports::Replay)
        .setting("keep_content = \"0s\"")
        .setting("only_to = [\"+442079460019\"]");
    let config = config(&world, "0s").channel(limited);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let to = "+442079460018";
    for (channel, key, code) in [
        ("login", "a", 1),
        ("login", "b", 1),
        ("login", "c", 2),
        ("other", "d", 1),
        ("staging", "e", 1),
    ] {
        let message =
            json!({ "key": key, "to": to, "text": format!("Your secret code is {code}") });
        publisher.json(channel, &message).await;
        world
            .wait_for_row("final", channel, key, |row| row.phase.is_final())
            .await;
    }
    wait_for_readable(&world, &["d"]).await;
    worker.stop().await;
    let found = world.nuncio(&config, &["find", to]).await.stdout;
    assert!(found.contains("sent under 3 keys"), "{found}");
    assert!(
        found.contains("Not sent: the recipient is not in `only_to`"),
        "{found}"
    );

    let under_another_key = r#"set local session_replication_role = replica;
        update entry set content = replace(encode(content, 'escape'), '"key":"', '"key":"0')::bytea"#;
    execute(&world, under_another_key).await;
    let found = world.nuncio(&config, &["find", to]).await.stdout;
    assert!(
        found.contains("3 notifications is erased") && !found.contains("twice"),
        "{found}"
    );
}
