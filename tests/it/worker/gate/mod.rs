//! The send gate and how its guards interact. Messages are counted at the provider.

mod cancel;
mod cancel_rule;
mod only_to_and_same_text;
mod suppression;
mod waiting;

use std::time::Duration;

use nuncio::domain::phase::Phase::{self, Parked, Queued, Sent, Suppressed, Unconfirmed};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;
use serde_json::{Value, json};

use crate::harness::{Channel, Config, Row, Supports, World, body, execute, recipient, wait_until};

const ANN: &str = "+442079460018";

fn message(key: &str, fields: Value) -> Value {
    let mut message = body("sms", key);
    for (name, value) in fields.as_object().expect("an object") {
        message[name] = value.clone();
    }
    message
}

async fn run(world: &World, config: &Config, line: &str) -> String {
    let arguments: Vec<&str> = line.split(' ').chain(["--by", "ann"]).collect();
    let ended = world.nuncio(config, &arguments).await;
    assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
    ended.stdout
}

async fn delivered(world: &World) -> u64 {
    world.sandbox.counts().await.values().sum()
}

fn count(rows: &[Row], phase: Phase) -> usize {
    rows.iter().filter(|row| row.phase == phase).count()
}

/// Blocks statements on a table until the transaction is dropped.
async fn lock(world: &World, statement: &'static str) -> sqlx::PgTransaction<'static> {
    let mut transaction = world.database.pool.begin().await.expect("a transaction");
    sqlx::query(statement)
        .execute(&mut *transaction)
        .await
        .expect(statement);
    transaction
}

/// Leaves these messages in doubt without the provider having accepted any, and stops the worker.
async fn lose_requests(world: &World, config: &Config, messages: &[Value]) {
    let mut unguarded = config.clone();
    unguarded.channels[0].more.clear();
    unguarded.channels[0].provider_extra.clear();
    let worker = world.start_with_roles(&unguarded, "worker").await;
    let publisher = world.publisher(config).await;
    for message in messages {
        let key = message["key"].as_str().expect("a key");
        world
            .sandbox
            .script([(World::reference("sms", key), vec![Fault::Drop])])
            .await;
        publisher.json("sms", message).await;
        world
            .wait_for_row("in doubt", "sms", key, |row| row.doubt_since.is_some())
            .await;
    }
    worker.stop().await;
    world.advance_time(Duration::from_mins(10)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_of_three_identical_texts_in_doubt_is_replayed_or_resent() {
    for (policy, supports, others) in [
        (AtMostOnce, Supports::Replay, Unconfirmed),
        (AtMostOnce, Supports::ReplayAndLookup, Suppressed),
        (AtLeastOnce, Supports::Nothing, Unconfirmed),
    ] {
        let world = World::new().await;
        let channel = Channel::new("sms", policy, supports)
            .with_punctual_log()
            .setting("same_text_within = \"10m\"");
        let config = world.config().channel(channel);
        let copies = ["a", "b", "c"]
            .map(|key| message(key, json!({ "to": ANN, "text": "Your order has left" })));
        lose_requests(&world, &config, &copies).await;
        let worker = world.start(&config).await;
        let rows = world.wait_until_terminal(3).await;
        assert_eq!(delivered(&world).await, 1, "{rows:#?}");
        assert_eq!(
            (count(&rows, Sent), count(&rows, others)),
            (1, 2),
            "{rows:#?}"
        );
        worker.stop().await;
        world.audit(&config).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_in_doubt_is_not_blocked_by_its_own_text() {
    for supports in [Supports::Replay, Supports::Nothing] {
        let world = World::new().await;
        let channel =
            Channel::new("sms", AtLeastOnce, supports).setting("same_text_within = \"10m\"");
        let config = world.config().channel(channel);
        world
            .sandbox
            .script([(recipient("k"), vec![Fault::Drop])])
            .await;
        let worker = world.start(&config).await;
        world.publisher(&config).await.send("sms", "k").await;
        assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);
        assert_eq!(delivered(&world).await, 1);
        worker.stop().await;
    }
}

/// Waits until a statement has been blocked for so long that the gate's earlier facts are stale.
async fn wait_for_stale_facts(world: &World) {
    wait_until("a statement has waited for over a second", async || {
        let waiting = sqlx::query(
            "select from pg_stat_activity where datname = current_database()
                and wait_event_type = 'Lock' and query_start < now() - interval '1.1 s'
                and query not like '%delete from budget_charge%'",
        );
        waiting
            .fetch_optional(&world.database.pool)
            .await
            .expect("readable")
    })
    .await;
}

/// Suppresses `ANN` while a statement waits for `lock`.
async fn opt_out_during(world: &World, config: &Config, lock: sqlx::PgTransaction<'static>) {
    wait_for_stale_facts(world).await;
    run(world, config, &format!("suppress add {ANN} --reason STOP")).await;
    lock.rollback().await.expect("released");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_opt_out_stops_a_replay_that_waits_for_the_limiter() {
    let world = World::new().await;
    let mut channel = Channel::new("sms", AtLeastOnce, Supports::Replay);
    channel.provider_extra = "rate = \"10/s\"".into();
    let config = world.config().channel(channel).pool(4);
    lose_requests(&world, &config, &[message("k", json!({ "to": ANN }))]).await;
    let pace = lock(&world, "lock provider_pace in exclusive mode").await;
    let resolver = world.start_with_roles(&config, "resolver").await;
    opt_out_during(&world, &config, pace).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Unconfirmed);
    assert_eq!(delivered(&world).await, 0);
    resolver.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_opt_out_stops_a_message_that_waits_after_its_claim() {
    let world = World::new().await;
    let channel =
        Channel::new("sms", AtLeastOnce, Supports::Nothing).setting("same_text_within = \"10m\"");
    let config = world.config().channel(channel).pool(4);
    let worker = world.start(&config).await;
    let texts = lock(&world, "lock recent_text in exclusive mode").await;
    world
        .publisher(&config)
        .await
        .json("sms", &message("k", json!({ "to": ANN })))
        .await;
    opt_out_during(&world, &config, texts).await;
    let row = &world.wait_until_terminal(1).await[0];
    assert_eq!((row.phase, row.sends), (Suppressed, 0));
    assert_eq!(delivered(&world).await, 0);
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn undecodable_content_is_held_and_listed_until_it_can_be_read() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Replay));
    lose_requests(&world, &config, &[body("sms", "in-doubt")]).await;
    execute(&world, "update entry set content = 'damaged'").await;
    let worker = world.start(&config).await;
    let later = message("held", json!({ "send_at": "2126-01-31T09:00:00Z" }));
    world.publisher(&config).await.json("sms", &later).await;
    world
        .wait_for_row("queued", "sms", "held", |row| row.phase == Queued)
        .await;
    execute(&world, r#"update entry set due_at = now(), content = '{"text":"Hi","future":1}' where key = 'held'"#).await;
    world
        .wait_for_row("tried", "sms", "held", |row| {
            row.last_text.is_some() || row.phase.is_final()
        })
        .await;
    assert_eq!(delivered(&world).await, 0);
    world
        .wait_for_row("parked", "sms", "in-doubt", |row| row.phase == Parked)
        .await;
    worker.stop().await;
    assert_eq!(delivered(&world).await, 0);
    let stuck = world.nuncio(&config, &["list", "--stuck"]).await.stdout;
    for key in ["held", "in-doubt"] {
        assert!(stuck.contains(key), "{stuck}");
        let explained = world.nuncio(&config, &["explain", key]).await.stdout;
        assert!(
            explained.contains("content cannot be decoded"),
            "{explained}"
        );
    }

    execute(&world, r#"update entry set due_at = now(), content = '{"text":"content of held"}' where key = 'held'"#).await;
    let worker = world.start(&config).await;
    let row = world
        .wait_for_row("sent", "sms", "held", |row| row.phase == Sent)
        .await;
    assert_eq!((row.sends, row.generation), (1, 1));
    worker.stop().await;
}
