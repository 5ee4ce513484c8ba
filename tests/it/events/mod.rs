//! Events report results to the application.

mod consent;
mod failed;
mod listener;
mod prune;
mod quarantined;
mod recording;
mod webhook;
mod window;

use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;

use crate::harness::wording::{last_line, lines_with};
use crate::harness::{Channel, Config, Flow, Gives, Proxy, World, recipient, wait_until};
use listener::Listener;

/// A configuration with events, and more lines for its section.
fn config(world: &World, more: &str) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Gives::Nothing);
    let mut config = world.config().channel(channel);
    let exchange = exchange(&config);
    config.end = format!("[events]\nexchange = \"{exchange}\"\n{more}\n");
    config
}

fn exchange(config: &Config) -> String {
    format!("{}.events", config.exchange())
}

/// Writes that a notification was claimed and accepted, as a worker of any version does.
async fn sent(world: &World, key: &str) {
    let id = World::reference("sms", key);
    let statements = format!(
        "with claim as (
            insert into entry (id, channel, key, recipient, content, provider, request_hash, phase, attempt, sends,
                owner, first_request_at, last_request_at)
            values ('{id}', 'sms', '{key}', '+442079460018', '{{\"text\":\"secret\"}}', 'sms', '\\x00', 'sending', 1, 1,
                '{id}', now(), now()) returning owner)
         insert into acceptance select owner, now(), array['{id}'::uuid], array['SM-1'] from claim"
    );
    execute(world, statements).await;
}

async fn execute(world: &World, statements: String) {
    sqlx::raw_sql(AssertSqlSafe(statements))
        .execute(&world.database.pool)
        .await
        .expect("the database takes it");
}

/// The result of a query for one number.
async fn count(world: &World, query: &'static str) -> i64 {
    let count = sqlx::query_scalar(query).fetch_one(&world.database.pool);
    count.await.expect("the ledger can be read")
}

/// Waits until nothing waits any more.
async fn all_sent(world: &World) {
    wait_until("no event waits", async || {
        let waiting: i64 = sqlx::query_scalar(
            "select (select count(*) from event) + (select count(*) from webhook_event)
                + (select count(*) from refused_event)",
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
    let worker = world.start_as(&config, "worker,resolver,events").await;
    let message = json!({
        "key": "order/42", "to": recipient("order/42"), "text": "the secret code",
        "stream": "order", "seq": 7, "metadata": { "customer": "4711" },
    });
    world.publisher(&config).await.json("sms", &message).await;
    let heard = listener.next().await;
    assert_eq!(heard.routing_key, "sms.sent");
    assert_eq!(heard.content_type, "application/cloudevents+json");
    let row = world.row("sms", "order/42").await;
    let event = &heard.event;
    assert_eq!(event["specversion"], "1.0");
    assert_eq!(event["type"], "nuncio.notification.sent");
    assert_eq!(event["id"], json!(format!("{}-1-sent", row.id)));
    assert_eq!(event["time"], json!(row.settled_at));
    let told = |value: &Value| value.as_str().is_some_and(|time| time.contains('T'));
    let mut data = event["data"].clone();
    let accepted_at = data["accepted_at"].take();
    assert!(told(&accepted_at), "{event}");
    assert_eq!(
        data,
        json!({
            "id": row.id, "channel": "sms", "key": "order/42", "stream": "order", "seq": 7,
            "metadata": { "customer": "4711" }, "phase": "sent", "proof": "answer",
            "accepted_at": null, "settled_at": row.settled_at,
        })
    );
    let text = event.to_string();
    assert!(!text.contains("secret") && !text.contains(&recipient("order/42")[1..]));
    all_sent(&world).await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_include_the_recipient_if_configured() {
    let world = World::new().await;
    let config = config(&world, "recipient = true");
    let listener = Listener::bound(&world, &exchange(&config), "#").await;
    let sender = world.start_as(&config, "events").await;
    sent(&world, "one").await;
    assert_eq!(listener.next().await.event["data"]["to"], "+442079460018");
    sender.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_about_a_failure_has_its_reason_and_code_without_the_recipient() {
    let world = World::new().await;
    let config = config(&world, "");
    let listener = Listener::bound(&world, &exchange(&config), "sms.undelivered").await;
    let sender = world.start_as(&config, "events").await;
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
    let proxy = Proxy::before_url(&world.broker.url).await;
    let config = config(&world, "").broker_through(proxy.address);
    let listener = Listener::bound(&world, &exchange(&config), "#").await;
    let mut sender = world.start_as(&config, "events").await;
    sent(&world, "before").await;
    assert_eq!(listener.next().await.event["data"]["key"], "before");
    // A cut before the publisher confirm would repeat this event.
    all_sent(&world).await;

    proxy.flow(Flow::Refuse);
    proxy.cut();
    for key in 0..20 {
        sent(&world, &format!("{key}")).await;
    }
    let news = "update entry set delivery = 'delivered', delivery_at = now() where key <> 'before'";
    execute(&world, news.to_owned()).await;
    sender.says("cannot send events").await;
    proxy.flow(Flow::Pass);
    let mut heard = Vec::new();
    while heard.len() < 40 {
        let event = listener.next().await;
        heard.push((event.key(), event.routing_key));
    }
    for key in 0..20 {
        let of_one = heard.iter().filter(|(of, _)| *of == key.to_string());
        let news: Vec<&str> = of_one.map(|(_, news)| &**news).collect();
        assert_eq!(news, ["sms.sent", "sms.delivered"], "{key}");
    }
    all_sent(&world).await;
    sender.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_is_repeated_after_a_crash_keeps_its_id() {
    let world = World::new().await;
    let config = config(&world, "");
    let listener = Listener::bound(&world, &exchange(&config), "#").await;
    // Has the ledger note events.
    world.start_as(&config, "events").await.stop().await;
    sent(&world, "one").await;
    let mut session = world.database.session().await;
    let lock = "begin; lock table event in share mode";
    sqlx::raw_sql(lock)
        .execute(&mut session)
        .await
        .expect("locked");
    let mut killed = world.start_as(&config, "events").await;
    let first = listener.next().await;
    world.database.waiters(1).await;
    killed.kill().await;
    world.database.end_sessions_of_programs().await;
    sqlx::raw_sql("rollback")
        .execute(&mut session)
        .await
        .expect("unlocked");

    execute(&world, "update event_sender set until = now()".into()).await;
    let next = world.start_as(&config, "events").await;
    let again = listener.next().await;
    assert_eq!(first.event["id"], again.event["id"]);
    all_sent(&world).await;
    next.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_several_processes_one_sends_and_the_next_takes_over_when_it_stops() {
    let world = World::new().await;
    let config = config(&world, "");
    let listener = Listener::bound(&world, &exchange(&config), "#").await;
    let first = world.start_as(&config, "events").await;
    let second = world.start_as(&config, "events").await;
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
async fn without_the_section_no_events_are_recorded_and_migrate_drops_the_triggers() {
    let world = World::new().await;
    let with = config(&world, "");
    let mut without = with.clone();
    without.end = String::new();
    let triggers = async || {
        let count = "select count(*) from pg_trigger where not tgisinternal and tgname not in ('stats_change', 'queue_for_scrubbing')";
        let count = sqlx::query_scalar(count).fetch_one(&world.database.pool);
        let count: i64 = count.await.expect("the catalog can be read");
        count
    };
    let roles = "worker,resolver,events";
    world.start_as(&without, roles).await.stop().await;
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
    all_sent(&world).await;
}
