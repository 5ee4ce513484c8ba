//! Events report results to the application.

mod consent;
mod failed;
mod listener;
mod named;
mod prune;
mod quarantined;
mod queue;
mod recording;
mod webhook;
mod window;

use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use crate::harness::wording::{last_line, lines_with};
use crate::harness::{
    Channel, Config, Flow, Proxy, Supports, World, execute, recipient, wait_until,
};
use listener::Listener;

/// A configuration with an `[events]` section that includes the lines in `more`.
fn config(world: &World, more: &str) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let mut config = world.config().channel(channel);
    let exchange = exchange(&config);
    config.end = format!("[events]\nexchange = \"{exchange}\"\n{more}\n");
    config
}

fn exchange(config: &Config) -> String {
    format!("{}.events", config.exchange())
}

/// Records a notification as claimed and accepted, as a worker of any version does.
async fn sent(world: &World, key: &str) {
    let id = World::reference("sms", key);
    let statements = format!(
        "with claim as (
            insert into entry (id, channel, key, recipient, content, provider, request_hash, phase, attempt, sends,
                token, first_request_at, last_request_at)
            values ('{id}', 'sms', '{key}', '+442079460018', '{{\"text\":\"secret\"}}', 'sms', '\\x00', 'sending', 1, 1,
                '{id}', now(), now()) returning token)
         insert into acceptance select token, now(), array['{id}'::uuid], array['SM-1'] from claim"
    );
    execute(world, statements).await;
}

/// Runs a query that returns one number.
async fn count(world: &World, query: &'static str) -> i64 {
    let count = sqlx::query_scalar(query).fetch_one(&world.database.pool);
    count.await.expect("the ledger can be read")
}

/// Waits until no event is pending for any destination.
async fn wait_until_drained(world: &World) {
    wait_until("no event is pending", async || {
        let waiting: i64 = sqlx::query_scalar(
            "select (select count(*) from event) + (select count(*) from queued_event)",
        )
        .fetch_one(&world.database.pool)
        .await
        .expect("the ledger can be read");
        (waiting == 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sent_event_has_neither_content_nor_recipient() {
    let world = World::new().await;
    let config = config(&world, "");
    let listener = Listener::bound(&world, &exchange(&config), "sms.*").await;
    let worker = world
        .start_with_roles(&config, "worker,resolver,events")
        .await;
    let message = json!({
        "key": "order/42", "to": recipient("order/42"), "text": "the secret code",
        "stream": "order", "seq": 7, "metadata": { "customer": "4711" },
    });
    world.publisher(&config).await.json("sms", &message).await;
    let received = listener.next().await;
    assert_eq!(received.routing_key, "sms.sent");
    assert_eq!(received.content_type, "application/cloudevents+json");
    let row = world.row("sms", "order/42").await;
    let event = &received.event;
    assert_eq!(event["specversion"], "1.0");
    assert_eq!(event["type"], "nuncio.notification.sent");
    assert_eq!(event["id"], json!(format!("{}-1-sent", row.id)));
    assert_eq!(event["time"], json!(row.settled_at));
    let is_timestamp = |value: &Value| value.as_str().is_some_and(|time| time.contains('T'));
    let mut data = event["data"].clone();
    let accepted_at = data["accepted_at"].take();
    assert!(is_timestamp(&accepted_at), "{event}");
    assert_eq!(
        data,
        json!({
            "id": row.id, "channel": "sms", "key": "order/42", "stream": "order", "seq": 7,
            "metadata": { "customer": "4711" }, "phase": "sent", "proof": "answer",
            "provider": "sms", "possible_duplicates": 0,
            "accepted_at": null, "settled_at": row.settled_at,
        })
    );
    let text = event.to_string();
    assert!(!text.contains("secret") && !text.contains(&recipient("order/42")[1..]));
    wait_until_drained(&world).await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_include_the_recipient_if_configured() {
    let world = World::new().await;
    let config = config(&world, "recipient = true");
    let listener = Listener::bound(&world, &exchange(&config), "#").await;
    let sender = world.start_with_roles(&config, "events").await;
    sent(&world, "one").await;
    assert_eq!(listener.next().await.event["data"]["to"], "+442079460018");
    sender.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_event_has_the_reason_and_code_but_no_recipient() {
    let world = World::new().await;
    let config = config(&world, "");
    let listener = Listener::bound(&world, &exchange(&config), "sms.undelivered").await;
    let sender = world.start_with_roles(&config, "events").await;
    sent(&world, "one").await;
    let receipt = "with failed as (
            update entry set delivery = 'undelivered', delivery_at = now(), last_text = recipient || ' is unknown'
            returning id)
        insert into error_detail select id, 1, 'undelivered', now(), 'undelivered', '30005' from failed";
    execute(&world, receipt.to_owned()).await;
    let data = listener.next().await.event["data"].clone();
    assert_eq!(data["reason"], "undelivered");
    assert_eq!(data["error_code"], "30005");
    let text = data["reason_text"].as_str().expect("a text");
    assert!(text.ends_with("is unknown") && !text.contains("2079460018"));
    sender.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_outage_neither_loses_nor_reorders_events() {
    let world = World::new().await;
    let proxy = Proxy::for_url(&world.broker.url).await;
    let config = config(&world, "").broker_via(proxy.address);
    let listener = Listener::bound(&world, &exchange(&config), "#").await;
    let mut sender = world.start_with_roles(&config, "events").await;
    sent(&world, "before").await;
    assert_eq!(listener.next().await.event["data"]["key"], "before");
    // A cut before the publisher confirm would repeat this event.
    wait_until_drained(&world).await;

    proxy.set_flow(Flow::Refuse);
    proxy.cut();
    for key in 0..20 {
        sent(&world, &format!("{key}")).await;
    }
    let deliver =
        "update entry set delivery = 'delivered', delivery_at = now() where key <> 'before'";
    execute(&world, deliver.to_owned()).await;
    sender.wait_for_log("cannot send events").await;
    proxy.set_flow(Flow::Pass);
    let mut received = Vec::new();
    while received.len() < 40 {
        let event = listener.next().await;
        received.push((event.key(), event.routing_key));
    }
    for key in 0..20 {
        let of_key = received
            .iter()
            .filter(|(event_key, _)| *event_key == key.to_string());
        let routing_keys: Vec<&str> = of_key.map(|(_, routing_key)| &**routing_key).collect();
        assert_eq!(routing_keys, ["sms.sent", "sms.delivered"], "{key}");
    }
    wait_until_drained(&world).await;
    sender.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_is_repeated_after_a_crash_keeps_its_id() {
    let world = World::new().await;
    let config = config(&world, "");
    let listener = Listener::bound(&world, &exchange(&config), "#").await;
    // Enables event recording.
    world.start_with_roles(&config, "events").await.stop().await;
    sent(&world, "one").await;
    let mut session = world.database.session().await;
    let lock = "begin; lock table event in share mode";
    sqlx::raw_sql(lock)
        .execute(&mut session)
        .await
        .expect("locked");
    let mut killed = world.start_with_roles(&config, "events").await;
    let first = listener.next().await;
    world.database.wait_for_blocked_sessions(1).await;
    killed.kill().await;
    world.database.terminate_program_sessions().await;
    sqlx::raw_sql("rollback")
        .execute(&mut session)
        .await
        .expect("unlocked");

    execute(
        &world,
        "update event_destination set until = now() where owner is not null",
    )
    .await;
    let next = world.start_with_roles(&config, "events").await;
    let repeated = listener.next().await;
    assert_eq!(first.event["id"], repeated.event["id"]);
    wait_until_drained(&world).await;
    next.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_process_sends_events_and_another_takes_over() {
    let world = World::new().await;
    let config = config(&world, "");
    let listener = Listener::bound(&world, &exchange(&config), "#").await;
    let first = world.start_with_roles(&config, "events").await;
    let second = world.start_with_roles(&config, "events").await;
    for key in 0..50 {
        sent(&world, &format!("{key}")).await;
    }
    first.stop().await;
    sent(&world, "last").await;
    for key in (0..50).map(|key| key.to_string()).chain(["last".into()]) {
        assert_eq!(listener.next().await.key(), key);
    }
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_events_section_nothing_is_recorded_and_migrate_drops_triggers() {
    let world = World::new().await;
    let with = config(&world, "");
    let mut without = with.clone();
    without.end = String::new();
    let triggers = async || {
        let count = "select count(*) from pg_trigger where not tgisinternal and tgname not in ('stats_change', 'renew_row_id')";
        let count = sqlx::query_scalar(count).fetch_one(&world.database.pool);
        let count: i64 = count.await.expect("the catalog can be read");
        count
    };
    let roles = "worker,resolver,events";
    world.start_with_roles(&without, roles).await.stop().await;
    assert_eq!(triggers().await, 0);
    let ended = world.spawn(&without, &["--role", "events"]).ended().await;
    insta::assert_snapshot!(last_line(&ended.stderr), @"nuncio: nothing to do: the roles `receipts`, `intake`, `outbox`, `events` and `console` each need a configuration section of the same name");

    let migrated = world.nuncio(&with, &["migrate"]).await;
    assert_eq!(migrated.code, Some(0), "{migrated:?}");
    assert_eq!(triggers().await, 3);
    sent(&world, "one").await;
    let kept = world
        .nuncio(&with, &["migrate", "--drop-unused-events"])
        .await;
    assert_eq!((kept.code, triggers().await), (Some(0), 3), "{kept:?}");
    let dropped = world
        .nuncio(&without, &["migrate", "--drop-unused-events"])
        .await;
    insta::assert_snapshot!(lines_with(&dropped.stdout, "exchange"), @"Stopped recording events for the exchange.");
    assert_eq!(triggers().await, 0);
    wait_until_drained(&world).await;
}
