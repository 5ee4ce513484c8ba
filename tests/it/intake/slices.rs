//! Batches of small events that render large messages.

use nuncio::domain::phase::Phase::{Cancelled, Sent};
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use crate::harness::{Channel, Config, Supports, Worker, World, wait_until};

/// Of these messages of 200 kB, 11 fill a slice.
const EVENTS: usize = 23;

fn config(world: &World, settings: &str) -> Config {
    let rules = format!(
        "{settings}\nfrom = 'shop@example.com'\n[[channels.mail.rules]]\nwhen = 'event.id'\nkey = 'k{{{{ event.id }}}}'\n\
         to = '{{{{ event.to }}}}'\nstream = 's'\nseq = '{{{{ event.id }}}}'\nsubject = 's'\ntext = 't'\nhtml = '{}'\n\
         [[channels.mail.rules]]\nwhen = 'event.cancel'\ncancel = true\nkey = 'k{{{{ event.cancel }}}}'",
        "x".repeat(200_000)
    );
    let channel = Channel::new("mail", AtMostOnce, Supports::Nothing).concurrency(64);
    world.config().channel(Channel {
        kind: "email",
        ..channel.setting(&rules)
    })
}

/// Gives one batch to a worker with 64 slots, through an outbox. Returns the rejected ones, by position and reason.
async fn ingest(world: &World, settings: &str, events: Vec<Value>) -> (Worker, Vec<(i64, String)>) {
    let mut config = config(world, settings);
    let (url, pool) = (&world.database.url, &world.database.pool);
    config.end = format!("[outbox.shop]\nurl = '{url}'\nschema = 'shop'\nevery = '20ms'\n");
    let installed = world
        .nuncio(&config, &["outbox", "install", "--apply", "shop"])
        .await;
    assert_eq!(installed.code, Some(0), "{installed:?}");
    let worker = world.start_with_roles(&config, "worker,outbox").await;
    let send =
        sqlx::query("select shop.send('mail', 'unused', event) from unnest($1::text[]) event");
    let events = Vec::from_iter(events.iter().map(Value::to_string));
    send.bind(events).execute(pool).await.unwrap();
    let rejected = wait_until("the outbox has only rejected rows", async || {
        let left = sqlx::query_as("select id, reason from shop.outbox order by id");
        let left: Vec<(i64, Option<String>)> = left.fetch_all(pool).await.unwrap();
        left.into_iter()
            .map(|(id, reason)| Some((id, reason?)))
            .collect::<Option<Vec<_>>>()
    });
    (worker, rejected.await)
}

fn events() -> Vec<Value> {
    (1..=EVENTS)
        .map(|id| json!({"id": id, "to": "ann@example.org"}))
        .collect()
}

async fn claims(worker: &mut Worker, result: &str) -> f64 {
    worker
        .metrics()
        .await
        .sum("nuncio_claims_total", &format!("{result:?}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_is_committed_in_slices_and_keeps_its_results_in_order() {
    let (world, mut batch) = (World::new().await, events());
    batch.insert(0, json!({}));
    batch.extend([
        json!({"id": 2, "to": "bob@example.org"}),
        batch[1].clone(),
        json!({}),
    ]);
    let (mut worker, rejected) = ingest(&world, "", batch).await;
    let expected = [(1, "no_rule"), (25, "key_conflict"), (27, "no_rule")];
    assert_eq!(
        rejected,
        expected.map(|(id, reason)| (id, reason.to_owned()))
    );

    let rows = world.wait_until_terminal(EVENTS).await;
    assert!(rows.iter().all(|row| (row.phase, row.sends) == (Sent, 1)));
    let commits =
        sqlx::query_scalar("select count(*) from entry group by accepted_at order by accepted_at");
    let commits: Vec<i64> = commits.fetch_all(&world.database.pool).await.unwrap();
    assert_eq!(commits, [11, 11, 1]);
    assert_eq!(claims(&mut worker, "claimed").await, EVENTS as f64);
    assert_eq!(claims(&mut worker, "duplicate").await, 1.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn where_only_the_latest_counts_no_slice_is_sent_at_once() {
    let world = World::new().await;
    let (mut worker, _) = ingest(&world, "ordering = 'latest'", events()).await;
    world.wait_until_terminal(EVENTS).await;
    assert_eq!(world.row("mail", &format!("k{EVENTS}")).await.phase, Sent);
    assert_eq!(claims(&mut worker, "claimed").await, 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_beyond_the_slots_of_a_batch_stops_its_first_message() {
    let (world, mut batch) = (World::new().await, events());
    batch.resize(64, json!({}));
    batch.push(json!({"cancel": 1}));
    let (mut worker, rejected) = ingest(&world, "", batch).await;
    assert!(rejected.iter().map(|(position, _)| *position).eq(24..=64));
    assert_eq!(world.row("mail", "k1").await.phase, Cancelled);
    assert_eq!(claims(&mut worker, "duplicate").await, 1.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_posted_batch_may_outlast_the_timeout_while_its_slices_are_committed() {
    let world = World::new().await;
    let mut config = config(&world, "").pool(4);
    config.end = "[intake]\nlisten = '127.0.0.1:0'\n".into();
    let mut worker = world.start_with_roles(&config, "intake").await;
    let line = worker.wait_for_log("listening for notifications").await;
    let address = line.split_once("address=").unwrap().1.trim();
    // The last row is held until after the timeout of 11 s. A machine that is slower anyway gets no further delay.
    let slow_down = "
        create table began as select now() as at;
        create function slow() returns trigger language plpgsql as $$ begin
            perform pg_sleep_until(at + new.seq * interval '0.3 s') from began;
            return new;
        end $$;
        create trigger slow before insert on entry for each row execute function slow()";
    sqlx::raw_sql(slow_down)
        .execute(&world.database.pool)
        .await
        .unwrap();

    let batch = Value::from_iter((1..=45).map(|id| json!({"id": id, "to": "ann@example.org"})));
    let request = crate::harness::reqwest_client()
        .post(format!("http://{address}/v1/notifications"))
        .header("content-type", "application/json")
        .body(batch.to_string());
    let response = request.send().await.unwrap().text().await.unwrap();
    assert_eq!(
        response.matches(r#""status":202"#).count(),
        45,
        "{response}"
    );
}
