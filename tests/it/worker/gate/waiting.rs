//! Ordering and schedules survive a pause, a log's settle time and an erasure.

use chrono::Utc;
use nuncio::domain::phase::Phase::{Queued, Sent, Superseded};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::simulation::sandbox::Fault;
use serde_json::{Value, json};

use super::{ANN, count, delivered, message, run};
use crate::harness::{Channel, Config, Supports, World, execute, recipient, wait_until};

fn step(seq: i64) -> Value {
    message(&seq.to_string(), json!({ "stream": "s", "seq": seq }))
}

fn strict(supports: Supports) -> Channel {
    Channel::new("sms", AtLeastOnce, supports).setting("ordering = \"strict\"")
}

async fn pause(world: &World, config: &Config, flag: &str) {
    run(
        world,
        config,
        &format!("pause {flag} sms --reason test --yes"),
    )
    .await;
    wait_until("the queue has no consumers", async || {
        (world.broker.ready(&config.queue("sms")).await.1 == 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gap_timeout_does_not_run_while_the_missing_message_is_in_a_paused_queue() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(strict(Supports::Nothing).setting("gap_timeout = \"1h\""));
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher.json("sms", &step(2)).await;
    world.wait_for_row("waiting", "sms", "2", |_| true).await;
    pause(&world, &config, "--provider").await;
    publisher.json("sms", &step(1)).await;
    execute(
        &world,
        "update entry set waits_since = now() - interval '1 h'",
    )
    .await;
    execute(&world, "update stream set look_at = '2000-01-01'").await;
    wait_until("the stream was checked", async || {
        let checked = sqlx::query("select from stream where look_at is distinct from '2000-01-01'");
        checked
            .fetch_optional(&world.database.pool)
            .await
            .expect("readable")
    })
    .await;
    run(&world, &config, "resume --provider sms").await;
    assert_eq!(count(&world.wait_until_terminal(2).await, Sent), 2);
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gap_timeout_does_not_run_during_the_settle_time_of_the_log() {
    let world = World::new().await;
    let mut channel = strict(Supports::Lookup).setting("gap_timeout = \"1s\"");
    channel.settle = "7s".into();
    let config = world.config().channel(channel);
    world
        .sandbox
        .script([(recipient("1"), vec![Fault::Drop])])
        .await;
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for seq in [1, 2] {
        publisher.json("sms", &step(seq)).await;
    }
    assert_eq!(count(&world.wait_until_terminal(2).await, Sent), 2);
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reschedule_behind_a_paused_backlog_overrides_the_old_time() {
    let world = World::new().await;
    let mut channel = Channel::new("sms", AtLeastOnce, Supports::Nothing);
    // The backlog takes longer to send than the test waits.
    channel.provider_extra = "rate = \"2/s\"".into();
    let config = world.config().channel(channel);
    let workers = [world.start(&config).await, world.start(&config).await];
    let publisher = world.publisher(&config).await;
    for key in ["stored", "unmoved"] {
        publisher
            .json(
                "sms",
                &message(key, json!({ "send_at": "2126-01-01T09:00:00Z" })),
            )
            .await;
        world.wait_for_row("queued", "sms", key, |_| true).await;
    }
    pause(&world, &config, "--channel").await;
    execute(&world, "update entry set send_at = now(), due_at = now()").await;
    publisher
        .json("sms", &message("unread", json!({ "send_at": Utc::now() })))
        .await;
    publisher
        .send_all((0..400).map(|n| ("sms".to_owned(), n.to_string())))
        .await;
    for key in ["stored", "unread"] {
        let moved = json!({ "send_at": "2126-02-01T09:00:00Z", "reschedule": true });
        publisher.json("sms", &message(key, moved)).await;
    }
    run(&world, &config, "resume --channel sms").await;
    world
        .wait_for_row("sent", "sms", "unmoved", |row| row.phase == Sent)
        .await;
    for key in ["stored", "unread"] {
        let row = world.row("sms", key).await;
        assert_eq!(
            (row.phase, row.due_at),
            (Queued, "2126-02-01T09:00:00Z".parse().ok()),
            "{key}"
        );
    }
    for worker in workers {
        worker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_keeps_its_position_when_its_name_is_erased() {
    for ordering in ["latest", "strict"] {
        let world = World::new().await;
        let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing)
            .setting(&format!("ordering = \"{ordering}\""));
        let config = world.config().channel(channel);
        let worker = world.start(&config).await;
        let publisher = world.publisher(&config).await;
        for (key, seq, phase) in [
            ("a", 1, Sent),
            ("b", 2, Sent),
            ("late", 1, Superseded),
            ("c", 3, Sent),
        ] {
            let fields = json!({ "to": ANN, "stream": format!("of/{ANN}"), "seq": seq });
            publisher.json("sms", &message(key, fields)).await;
            let row = world
                .wait_for_row("final", "sms", key, |row| row.phase.is_final())
                .await;
            assert_eq!(row.phase, phase, "{ordering}: {key}");
            run(
                &world,
                &config,
                &format!("forget {ANN} --reason request --yes"),
            )
            .await;
            let names =
                sqlx::query_scalar("select name from stream").fetch_all(&world.database.pool);
            let names: Vec<String> = names.await.expect("readable");
            assert!(!names.concat().contains(&ANN[1..]), "{names:?}");
        }
        assert_eq!(delivered(&world).await, 3);
        worker.stop().await;
    }
}

#[tokio::test]
async fn forget_erases_the_stream_name_of_a_cancelled_message_that_is_waiting() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(strict(Supports::Nothing).setting("gap_timeout = \"1h\""));
    let worker = world.start(&config).await;
    let fields = json!({ "to": ANN, "stream": format!("of/{ANN}"), "seq": 2 });
    let publisher = world.publisher(&config).await;
    publisher.json("sms", &message("second", fields)).await;
    world
        .wait_for_row("waiting", "sms", "second", |_| true)
        .await;
    worker.stop().await;

    let forget = format!("forget {ANN} --open cancel --reason request --yes");
    run(&world, &config, &forget).await;

    let left = sqlx::query_scalar(
        "select name from stream where name like 'of/%'
         union all select key from entry where waits_since is not null",
    );
    let left: Vec<String> = left.fetch_all(&world.database.pool).await.expect("rows");
    assert!(left.is_empty(), "{left:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_sent_although_every_snapshot_is_stale_when_it_arrives() {
    let world = World::new().await;
    let channel =
        Channel::new("sms", AtLeastOnce, Supports::Nothing).setting("category = \"news\"");
    let config = world.config().channel(channel).pool(4);
    let worker = world.start_with_roles(&config, "worker").await;
    let slow_down = sqlx::raw_sql(
        "alter table pause rename to fast_pause;
         create function slow_pause() returns setof fast_pause language plpgsql as
            'begin perform pg_sleep_until(now() + interval ''1.1 s''); end';
         create view pause as select * from slow_pause()",
    );
    slow_down
        .execute(&world.database.pool)
        .await
        .expect("replaced");
    world.publisher(&config).await.send("sms", "k").await;
    world.wait_until_terminal(1).await;
    assert_eq!(delivered(&world).await, 1);
    worker.stop().await;
}
