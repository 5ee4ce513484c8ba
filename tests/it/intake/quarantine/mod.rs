//! `nuncio quarantine`: listing, releasing and dropping invalid messages.

mod quota;
mod take;

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::Ledger;
use nuncio::ledger::quarantine::{BodyDigest, Quarantined, StoredMessage};
use serde_json::{Value, json};

use crate::harness::ledger::audit_entries;
use crate::harness::wording::{last_line, lines_with, normalize, stdout_json};
use crate::harness::{Channel, Config, Cut, Exit, Proxy, Supports, World, body, wait_until};

fn sms(world: &World) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    world.config().channel(channel)
}

async fn quarantine(world: &World, config: &Config, line: &[&str]) -> Exit {
    world
        .nuncio(config, &[&["quarantine"], line].concat())
        .await
}

async fn release(world: &World, config: &Config, line: &[&str]) -> Exit {
    quarantine(
        world,
        config,
        &[&["release", "--by", "anna"], line].concat(),
    )
    .await
}

/// Quarantines valid messages, as an older worker does that does not know their version.
async fn insert_held(world: &World, config: &Config, messages: Vec<StoredMessage>) {
    drop(world.publisher(config).await); // declares the queues
    let ledger = Ledger::open(world.database.url.as_str()).expect("opened");
    // One at a time, so that their ids are consecutive.
    for message in messages {
        let quarantined = Quarantined {
            queue: config.queue("sms"),
            reason: "unknown_version",
            detail: "version 1; this program knows up to 0".to_owned(),
            detail_without_hashes: None,
            person: None,
            message,
        };
        ledger
            .quarantine(&[quarantined])
            .await
            .expect("quarantined");
    }
    ledger.close().await;
}

fn valid(key: &str) -> StoredMessage {
    StoredMessage {
        body: body("sms", key).to_string().into_bytes(),
        content_type: Some("application/json".to_owned()),
        ..StoredMessage::default()
    }
}

/// Each message's id, state and arrival count, and whether its body is stored.
async fn states(world: &World) -> Vec<(i64, String, i64, bool)> {
    let quarantined = world.quarantine().await.into_iter();
    quarantined
        .map(|m| (m.id, m.state, m.seen, !m.body.is_empty()))
        .collect()
}

async fn history(world: &World) -> Vec<String> {
    sqlx::query_scalar(
        "select format('%s %s %s: %s', quarantine_id, actor, event, detail)
         from quarantine_history order by id",
    )
    .fetch_all(&world.database.pool)
    .await
    .expect("the ledger can be read")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_message_is_sent_once_however_often_it_is_released() {
    let world = World::new().await;
    let config = sms(&world);
    let mut keyless = body("sms", "x");
    keyless.as_object_mut().expect("an object").remove("key");
    let keyless = keyless.to_string().into_bytes();
    let with_message_id = |message_id: &str| StoredMessage {
        body: keyless.clone(),
        message_id: Some(message_id.to_owned()),
        ..StoredMessage::default()
    };
    let event = StoredMessage {
        body: keyless.clone(),
        cloud_event: Some(("/orders".to_owned(), "42".to_owned())),
        ..StoredMessage::default()
    };
    let structured = StoredMessage {
        body: format!(
            r#"{{"id":"43","source":"/orders","data":{}}}"#,
            String::from_utf8_lossy(&keyless)
        )
        .into_bytes(),
        content_type: Some("application/cloudevents+json".to_owned()),
        ..StoredMessage::default()
    };
    // Equal bodies can be different messages, because their keys are in the properties.
    let messages = vec![
        valid("order-1"),
        with_message_id("m-1"),
        with_message_id("m-2"),
        event,
        structured,
    ];
    insert_held(&world, &config, messages).await;
    let dry = release(&world, &config, &["--all", "--dry-run"]).await;
    insta::assert_snapshot!(last_line(&dry.stdout), @"Would release 5 messages.");
    let unconfirmed = release(&world, &config, &["--all"]).await;
    assert_eq!(unconfirmed.code, Some(64), "{}", unconfirmed.stderr);
    assert_eq!(states(&world).await[0], (1, "held".to_owned(), 1, true));

    let done = release(&world, &config, &["1"]).await;
    assert_eq!(
        (done.code, &*done.stdout),
        (Some(0), "Released 1 message.\n")
    );
    assert_eq!(
        states(&world).await[0],
        (1, "released".to_owned(), 1, false)
    );
    assert_eq!(
        history(&world).await,
        ["1 anna released: published again to channel sms"]
    );
    let again = release(&world, &config, &["1", "99"]).await;
    assert_eq!(again.code, Some(1));
    insta::assert_snapshot!(normalize(&again.stdout), @r"
    1 was not released: it is already released.
    There is no quarantined message 99.
    Released 0 messages.
    ");
    let rest = release(&world, &config, &["--all", "--yes", "--json"]).await;
    assert_eq!(rest.code, Some(0), "{} {}", rest.stdout, rest.stderr);
    let rest: Value = serde_json::from_str(&rest.stdout).expect("JSON");
    assert_eq!(rest["released"], 4);

    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(5).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    let keys: Vec<_> = rows.iter().map(|row| &*row.key).collect();
    assert_eq!(keys, ["/orders 42", "/orders 43", "m-1", "m-2", "order-1"]);
    worker.stop().await;
    let counts = world.sandbox.counts().await;
    assert!(counts.values().all(|sent| *sent == 1), "{counts:?}");
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_release_leaves_the_message_held_and_sends_it_once() {
    let world = World::new().await;
    let config = sms(&world);
    insert_held(&world, &config, vec![valid("order-1")]).await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let proxied = config.clone().database_via(proxy.address);
    // The broker confirms the publish, but the ledger is not updated.
    proxy.cut_around(Cut::Before, "state = 'released'");
    let cut = release(&world, &proxied, &["1", "--json"]).await;
    assert_eq!(proxy.traps_fired(), 1);
    assert_eq!(cut.code, Some(2), "{} {}", cut.stdout, cut.stderr);
    let cut = stdout_json(&cut);
    assert_eq!(
        (&cut["released"], &cut["not_tried"]),
        (&json!(0), &json!(1))
    );
    assert!(cut["failed"].is_string(), "{cut}");
    assert_eq!(states(&world).await, [(1, "held".to_owned(), 1, true)]);
    assert_eq!(world.broker.ready(&config.queue("sms")).await.0, 1);

    // Killed before it receives the confirm.
    let proxy = Proxy::for_url(&world.broker.url).await;
    let proxied = config.clone().broker_via(proxy.address);
    proxy.hold_after("content of order-1");
    let mut killed = world.spawn_command(&proxied, &["quarantine", "release", "1", "--by", "anna"]);
    proxy.wait_for_trap().await;
    wait_until("the queue has it", async || {
        (world.broker.ready(&config.queue("sms")).await.0 == 2).then_some(())
    })
    .await;
    killed.kill().await;
    assert_eq!(states(&world).await, [(1, "held".to_owned(), 1, true)]);

    let done = release(&world, &config, &["1"]).await;
    assert_eq!(done.code, Some(0), "{} {}", done.stdout, done.stderr);
    let mut worker = world.start(&config).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Phase::Sent);
    wait_until("the others are duplicates", async || {
        let metrics = worker.metrics().await;
        (metrics.sum("nuncio_duplicates_dropped_total", "") == 2.0).then_some(())
    })
    .await;
    worker.stop().await;
    let sent = world
        .sandbox
        .requests_for(World::reference("sms", "order-1"))
        .await;
    assert_eq!(sent.accepted, 1);
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unroutable_release_stays_held_with_its_body() {
    let world = World::new().await;
    let config = sms(&world);
    insert_held(&world, &config, vec![valid("order-1"), valid("order-2")]).await;
    world.broker.delete_queue(&config.queue("sms")).await;
    let done = release(&world, &config, &["--all", "--yes"]).await;
    assert_eq!(done.code, Some(2), "{} {}", done.stdout, done.stderr);
    insta::assert_snapshot!(normalize(&done.stdout), @r#"
    Released 0 messages.
    2 messages not released yet: there is no queue for channel "sms": start a worker with this channel first, or bind its queue. Run this again.
    "#);
    let held = |id| (id, "held".to_owned(), 1, true);
    assert_eq!(states(&world).await, [held(1), held(2)]);

    let worker = world.start(&config).await; // declares the queue
    let done = release(&world, &config, &["--all", "--yes"]).await;
    assert_eq!(done.code, Some(0), "{} {}", done.stdout, done.stderr);
    world.wait_until_terminal(2).await;
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_message_that_is_still_invalid_is_held_again() {
    let world = World::new().await;
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    let mut bad = body("sms", "order-1");
    bad["to"] = json!("112");
    publisher.json("sms", &bad).await;
    let worker = world.start(&config).await;
    wait_until("it is quarantined", async || world.quarantine().await.pop()).await;
    let held = |seen| (1, "held".to_owned(), seen, true);

    // The worker wins the race: it quarantines the message again before the confirm arrives.
    let proxy = Proxy::for_url(&world.broker.url).await;
    let proxied = config.clone().broker_via(proxy.address);
    proxy.hold_after("content of order-1");
    let mut released =
        world.spawn_command(&proxied, &["quarantine", "release", "1", "--by", "anna"]);
    proxy.wait_for_trap().await;
    wait_until("it is quarantined again", async || {
        (states(&world).await == [held(2)]).then_some(())
    })
    .await;
    proxy.release();
    assert_eq!(released.ended().await.code, Some(3));
    assert_eq!(
        states(&world).await,
        [held(2)],
        "marking it as released would hide it"
    );

    // The release wins the race.
    worker.stop().await;
    let done = release(&world, &config, &["1"]).await;
    assert_eq!(done.code, Some(0), "{} {}", done.stdout, done.stderr);
    assert_eq!(states(&world).await, [(1, "released".to_owned(), 2, false)]);
    let worker = world.start(&config).await;
    wait_until("it is held again", async || {
        (states(&world).await == [held(3)]).then_some(())
    })
    .await;
    worker.stop().await;
    assert!(world.rows().await.is_empty());
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_without_a_stored_body_cannot_be_released() {
    let world = World::new().await;
    let config = sms(&world);
    let large = StoredMessage {
        large: Some(BodyDigest::of(&[b'x'; 300 * 1024])),
        ..StoredMessage::default()
    };
    insert_held(&world, &config, vec![large]).await;
    let one = release(&world, &config, &["1"]).await;
    assert_eq!(one.code, Some(3), "{} {}", one.stdout, one.stderr);
    insta::assert_snapshot!(normalize(&one.stdout), @r"
    1 was not released: its body is not stored, because it exceeded the size limit or the quota, or was an expired code. Its producer must publish it again.
    Released 0 messages.
    ");
    let all = release(&world, &config, &["--all", "--yes"]).await;
    assert_eq!(all.code, Some(0), "{} {}", all.stdout, all.stderr);
    insta::assert_snapshot!(normalize(&all.stdout), @r"
    Released 0 messages.
    1 message cannot be released: body not stored. See `nuncio quarantine list`.
    ");
    assert_eq!(states(&world).await[0].1, "held");
    assert_eq!(world.broker.ready(&config.queue("sms")).await.0, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drop_is_audited_and_a_repeat_is_held_again() {
    let world = World::new().await;
    let config = sms(&world);
    insert_held(&world, &config, vec![valid("a"), valid("b")]).await;
    let without_reason = quarantine(&world, &config, &["drop", "1", "--by", "anna"]).await;
    assert_eq!(
        without_reason.code,
        Some(2),
        "a usage error: {}",
        without_reason.stderr
    );
    let drop = ["drop", "--by", "anna", "--reason", "ticket 7"];
    let one = quarantine(&world, &config, &[&drop[..], &["1"]].concat()).await;
    assert_eq!((one.code, &*one.stdout), (Some(0), "Dropped 1 message.\n"));
    let again = quarantine(&world, &config, &[&drop[..], &["1"]].concat()).await;
    assert_eq!(again.code, Some(3), "{}", again.stdout);
    let none = ["--all", "--yes", "--for", "not_json"];
    let none = quarantine(&world, &config, &[&drop[..], &none].concat()).await;
    assert_eq!(
        (none.code, &*none.stdout),
        (Some(0), "Dropped 0 messages.\n")
    );
    let all = ["--all", "--yes", "--for", "unknown_version"];
    let all = quarantine(&world, &config, &[&drop[..], &all].concat()).await;
    assert_eq!((all.code, &*all.stdout), (Some(0), "Dropped 1 message.\n"));
    let dropped = |id| (id, "dropped".to_owned(), 1, false);
    assert_eq!(states(&world).await, [dropped(1), dropped(2)]);
    assert_eq!(
        history(&world).await,
        ["1 anna dropped: ticket 7", "2 anna dropped: ticket 7"]
    );
    let entry = json!(["quarantine_drop", "anna", 1]);
    assert_eq!(
        audit_entries(&world.database.url).await,
        [entry.clone(), entry]
    );
    let late = release(&world, &config, &["1"]).await;
    assert_eq!(late.code, Some(3));
    insta::assert_snapshot!(normalize(&late.stdout), @r"
    1 was not released: it is already dropped.
    Released 0 messages.
    ");

    insert_held(&world, &config, vec![valid("a")]).await;
    assert_eq!(states(&world).await[0], (1, "held".to_owned(), 2, true));
    assert_eq!(history(&world).await.len(), 2, "the history is kept");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_is_newest_first_and_showing_a_body_is_audited() {
    let world = World::new().await;
    let config = sms(&world);
    insert_held(&world, &config, vec![valid("a"), valid("b"), valid("a")]).await;
    let publisher = world.publisher(&config).await;
    publisher.raw("sms", b"content of \x1b[2J\xff", None).await;
    let worker = world.start(&config).await;
    wait_until("it is quarantined", async || {
        (world.quarantine().await.len() == 3).then_some(())
    })
    .await;
    worker.stop().await;
    let ids = async |line: &[&str]| {
        let listed = quarantine(&world, &config, &[&["list", "--json"], line].concat()).await;
        assert_eq!(listed.code, Some(0), "{}", listed.stderr);
        assert!(!listed.stdout.contains("content of"), "{}", listed.stdout);
        let listed: Value = serde_json::from_str(&listed.stdout).expect("JSON");
        let rows = listed["rows"].as_array().expect("rows").iter();
        let ids: Vec<i64> = rows
            .map(|row| row["id"].as_i64().expect("a number"))
            .collect();
        (ids, listed["more"].as_bool().expect("a boolean"))
    };
    let newest = world.quarantine().await.last().expect("one").id;
    assert_eq!(
        ids(&[]).await,
        (vec![newest, 1, 2], false),
        "1 arrived again after 2"
    );
    assert_eq!(ids(&["--limit", "1"]).await, (vec![newest], true));
    assert_eq!(ids(&["--for", "not_json"]).await.0, [newest]);
    let other = quarantine(&world, &config, &["list", "--queue", "other"]).await;
    assert_eq!(other.code, Some(64), "{other:?}");
    let queue = config.queue("sms");
    assert_eq!(
        ids(&["--queue", &queue, "--since", "1h"]).await.0,
        [newest, 1, 2]
    );
    assert_eq!(ids(&["--until", "1h"]).await.0, [0; 0]);
    let table = quarantine(&world, &config, &["list"]).await.stdout;
    insta::assert_snapshot!(normalize(table.rsplit("\n\n").next().expect("a footer")), @r"
    3 messages.
    For details: nuncio quarantine show ID
    ");
    assert!(!table.contains("content of"), "{table}");

    let shown = newest.to_string();
    let details = quarantine(&world, &config, &["show", &shown]).await.stdout;
    insta::assert_snapshot!(lines_with(&details, "--body"), @"body kept; use --body to show it");
    assert!(!details.contains("content of"), "{details}");
    assert_eq!(history(&world).await, [""; 0]);
    let line = ["show", &shown, "--body", "--by", "anna"];
    let details = quarantine(&world, &config, &line).await.stdout;
    assert!(details.contains(r#""content of \x1b[2J\xff""#), "{details}");
    insta::assert_snapshot!(lines_with(&details, "anna"), @"TIME anna shown: content shown to anna");
    assert_eq!(history(&world).await.len(), 1);
    let missing = quarantine(&world, &config, &["show", "99"]).await;
    assert_eq!(missing.code, Some(1));
    let text = quarantine(
        &world,
        &config,
        &["show", "1", "--body", "--by", "anna", "--json"],
    )
    .await;
    let text: Value = serde_json::from_str(&text.stdout).expect("JSON");
    assert_eq!(text["body"], body("sms", "a").to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn recent_failures_exclude_old_and_newest_messages_invalid_recipients_and_what_an_operator_took()
 {
    let world = World::new().await;
    let ledger = Ledger::open(world.database.url.as_str()).unwrap();
    ledger.migrate().await.unwrap();
    let insert = "insert into quarantine (queue, reason, detail, body, body_size, body_sha256, digest, first_at, last_at)
        select 'sms', reason, '', '', 0, sha256(''), sha256(reason::bytea), at, at
        from (values ('render_failed', 50), ('not_json', 61), ('no_rule', 0), ('bad_recipient', 5), ('taken_out', 5))
            held (reason, minutes), lateral (select now() - minutes * interval '1 min' as at) t";
    ledger.catch_up_stats().await.unwrap();
    sqlx::query(insert)
        .execute(&world.database.pool)
        .await
        .unwrap();
    let held = ledger.held_by_queue(None).await.unwrap();
    let sms = ["sms".to_owned()];
    let failures = ledger.intake_failures(&sms, &sms).await.unwrap();
    assert_eq!((held[0].count, failures[0].recent), (5, 1));
}
