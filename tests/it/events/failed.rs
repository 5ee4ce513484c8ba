//! Failed events: a full queue, and `nuncio events`.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use serde_json::{Value, json};

use super::window::{Receiver, deliver_all};
use super::{Listener, config, count, exchange, sent, wait_until_drained};
use crate::harness::{Config, World, execute, wait_until};

/// Runs `nuncio events` with `--json`, and checks the exit code.
async fn events(world: &World, config: &Config, line: &str, code: i32) -> Value {
    let line = format!("events {line} --json");
    let ended = world.nuncio(config, &Vec::from_iter(line.split(' '))).await;
    assert_eq!(ended.code, Some(code), "{ended:?}");
    serde_json::from_str(&ended.stdout).unwrap_or_default()
}

async fn wait_for_count(world: &World, query: &'static str, expected: i64) {
    let is_reached = async || (count(world, query).await == expected).then_some(());
    wait_until(query, is_reached).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_lists_retries_and_drops_events_that_the_webhook_rejects() {
    let world = World::new().await;
    let respond = async |_: String| StatusCode::UNPROCESSABLE_ENTITY.into_response();
    let (receiver, config) = Receiver::start(&world, respond).await;
    for key in ["a", "b"] {
        sent(&world, key).await;
    }
    deliver_all(&world).await;
    let sender = world.start_with_roles(&config, "events").await;
    wait_for_count(
        &world,
        "select count(*) from queued_event where tries > 0",
        2,
    )
    .await;
    sender.stop().await;
    assert!(
        receiver
            .by_key()
            .values()
            .flatten()
            .all(|kind| kind == "sent")
    );
    let postpone = "update queued_event set due_at = now() + interval '1 day'";
    execute(&world, postpone).await;

    let age = "update queued_event set at = at - interval '2 minutes'";
    execute(&world, age).await;
    let stuck = world.nuncio(&config, &["list", "--stuck", "--json"]).await;
    let stuck: Value = serde_json::from_str(&stuck.stdout).expect("JSON");
    assert_eq!(stuck["late_events"]["webhook"], 4);

    let listed = events(
        &world,
        &config,
        "list --type sent --channel sms --limit 1",
        0,
    )
    .await;
    let id = format!("{}-1-sent", World::reference("sms", "a"));
    assert_eq!(listed["backlog"][0]["waiting"], 4);
    assert_eq!(listed["more"], true);
    let failed = &listed["failed"][0];
    assert_eq!((&failed["id"], &failed["key"]), (&json!(id), &json!("a")));
    insta::assert_snapshot!(failed["error"], @r#""the webhook responded with status 422""#);
    for filter in [
        "--type delivered",
        "--type nuncio.reply.received",
        "--destination exchange",
    ] {
        let listed = events(&world, &config, &format!("list {filter}"), 0).await;
        assert_eq!(listed["failed"], json!([]), "{filter}");
    }
    for typo in ["--type deliverd", "--type ent", "--channel smss"] {
        events(&world, &config, &format!("list {typo}"), 64).await;
    }

    let drop = "drop --by ann --reason obsolete";
    events(&world, &config, &format!("{drop} --all"), 64).await;
    let plan = events(&world, &config, &format!("{drop} --all --dry-run"), 0).await;
    assert_eq!(
        (&plan["dry_run"], &plan["dropped"]),
        (&json!(true), &json!(2))
    );
    let dropped = events(&world, &config, &format!("{drop} {id} missing"), 1).await;
    assert_eq!(
        dropped,
        json!({ "dry_run": false, "dropped": 1, "unknown": ["missing"], "more": false })
    );
    let retried = events(&world, &config, "retry --by ann --all --yes", 0).await;
    assert_eq!(retried["retried"], 1);

    let (repaired, config) = Receiver::start(&world, async |_: String| ().into_response()).await;
    let sender = world.start_with_roles(&config, "events").await;
    wait_until_drained(&world).await;
    assert_eq!(
        json!(repaired.by_key()),
        json!({ "a": ["delivered"], "b": ["sent", "delivered"] })
    );
    sender.stop().await;
    let audit = "select array_agg(concat_ws(' ', kind, actor, total, subject, reason) order by first_at) from bulk_action";
    let audit = sqlx::query_scalar(audit).fetch_one(&world.database.pool);
    let audit: Vec<String> = audit.await.unwrap();
    let other = World::reference("sms", "b");
    assert_eq!(
        audit,
        [
            format!("event_drop ann 1 {id} obsolete"),
            format!("event_retry ann 1 {other}-1-sent ")
        ]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_gets_bounded_retries_and_blocks_no_other_queue() {
    let world = World::new().await;
    let config = config(&world, "recipient = true");
    let healthy = Listener::bound(&world, &exchange(&config), "#").await;
    let full = Listener::with_capacity_one(&world, &exchange(&config)).await;
    let sender = world.start_with_roles(&config, "events").await;
    for key in ["fits", "refused", "later"] {
        sent(&world, key).await;
        while healthy.next().await.key() != key {}
    }
    wait_for_count(&world, "select count(*) from queued_event", 2).await;
    sender.stop().await;

    // One automatic retry is left for each.
    execute(&world, "update queued_event set tries = 5, due_at = now()").await;
    let sender = world.start_with_roles(&config, "events").await;
    let held = "select count(*) from queued_event where due_at is null and tries = 6";
    wait_for_count(&world, held, 2).await;
    let listed = events(&world, &config, "list", 0).await;
    assert_eq!(listed["backlog"][0]["waiting"], 2);
    assert_eq!(listed["failed"][0]["key"], "refused");
    assert_eq!(listed["failed"][0]["next_attempt_at"], Value::Null);

    let forget = [
        "forget",
        "+442079460018",
        "--by",
        "ann",
        "--reason",
        "request",
        "--yes",
    ];
    let forgotten = world.nuncio(&config, &forget).await;
    assert_eq!(forgotten.code, Some(0), "{forgotten:?}");
    assert_eq!(full.next().await.key(), "fits");
    for (index, key) in ["refused", "later"].into_iter().enumerate() {
        let id = listed["failed"][index]["id"].as_str().unwrap();
        events(&world, &config, &format!("retry --by ann {id}"), 0).await;
        let received = full.next().await;
        assert_eq!(received.key(), key);
        assert_eq!(received.event["data"]["to"], Value::Null);
    }
    wait_until_drained(&world).await;
    sender.stop().await;
}
