//! Several processes with one outbox: one reads, and the others take over from it.

use nuncio::domain::phase::Phase::{Queued, Sent};
use url::Url;

use super::{ROLES, pending_rows, send, set_up};
use crate::harness::{Config, Flow, PgBouncer, Proxy, Worker, World, body, wait_until};

const READING: &str = "relaying the outbox";

/// The configuration with another URL for the outbox.
pub(super) fn with_url(world: &World, config: &Config, url: &Url) -> Config {
    let mut config = config.clone();
    config.end = config
        .end
        .replace(world.database.url.as_str(), url.as_str());
    config
}

/// The configuration with a proxy in front of the outbox.
pub(super) async fn behind_proxy(world: &World, config: &Config) -> (Config, Proxy) {
    let proxy = Proxy::for_url(&world.database.url).await;
    let mut url = world.database.url.clone();
    url.set_port(Some(proxy.address.port())).unwrap();
    (with_url(world, config, &url), proxy)
}

async fn start_reader(world: &World, config: &Config) -> Worker {
    let mut relay = world.start_with_roles(config, "outbox").await;
    relay.wait_for_log(READING).await;
    relay
}

async fn wait_until_empty(world: &World) {
    let mut session = world.database.session().await;
    wait_until("the outbox is empty", async || {
        (pending_rows(&mut session).await == 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn behind_pgbouncer_one_of_four_relays_reads_the_rows_in_order() {
    let world = World::new().await;
    let config = set_up(&world).await;
    let pgbouncer = PgBouncer::serve(&world, "max_prepared_statements = 50\n").await;
    let url = pgbouncer.before(&config, false).database_url().clone();
    let config = pgbouncer.before(&with_url(&world, &config, &url), true);
    let install = ["outbox", "install", "--apply", "shop"];
    let installed = world.nuncio(&config, &install).await;
    assert_eq!(installed.code, Some(0), "{}", installed.stderr);
    let mut relays = [(); 4].map(|()| world.spawn(&config, &["--role", "outbox"]));
    for relay in &mut relays {
        relay.ready().await;
    }
    let backlog = r#"select shop.send('sms', n::text, '{"to": "+442079460018", "text": "a"}')
        from generate_series(1, 4000) n"#;
    let pool = &world.database.pool;
    sqlx::query(backlog).execute(pool).await.unwrap();
    wait_until_empty(&world).await;

    let mut read = 0.0;
    for mut relay in relays {
        read += relay
            .metrics()
            .await
            .sum("nuncio_outbox_rows_read_total", "");
        relay.stop().await;
    }
    // A starved reader is replaced, which repeats a batch.
    assert!((4000.0..8000.0).contains(&read), "{read}");
    let overtaken = "select count(*), count(*) filter (where accepted_at < previous) from (
        select accepted_at, lag(accepted_at) over (order by key::int) as previous from entry) rows";
    let counts: (i64, i64) = sqlx::query_as(overtaken).fetch_one(pool).await.unwrap();
    assert_eq!(counts, (4000, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_reader_is_replaced() {
    let world = World::new().await;
    let config = set_up(&world).await;
    let mut session = world.database.session().await;
    let mut reader = start_reader(&world, &config).await;
    let standby = world.start_with_roles(&config, "outbox").await;
    reader.suspend();
    let message = body("sms", "order-1").to_string();
    send(&mut session, "sms", "order-1", &message)
        .await
        .unwrap();
    wait_until_empty(&world).await;
    assert_eq!(world.rows().await.len(), 1);

    reader.resume();
    reader
        .wait_for_log("another process relays the outbox")
        .await;
    reader.stop().await;
    standby.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_holds_scheduled_rows_until_it_replaces_a_hung_reader() {
    let world = World::new().await;
    let config = set_up(&world).await;
    let mut session = world.database.session().await;
    let (proxied, proxy) = behind_proxy(&world, &config).await;
    let mut reader = start_reader(&world, &proxied).await;
    let mut schedule = async |key: &str, send_at: &str| {
        let mut message = body("sms", key);
        (message["send_at"], message["reschedule"]) = (send_at.into(), true.into());
        let message = message.to_string();
        send(&mut session, "sms", key, &message).await.unwrap();
    };
    let (due, later) = (chrono::Utc::now().to_rfc3339(), "2126-02-01T09:00:00Z");
    schedule("moved", &due).await;
    schedule("unmoved", &due).await;
    wait_until_empty(&world).await;

    proxy.set_flow(Flow::Hold);
    schedule("moved", later).await;
    let worker = world.start_with_roles(&config, ROLES).await;
    world
        .wait_for_row("sent", "sms", "unmoved", |row| row.phase == Sent)
        .await;
    let moved = world.row("sms", "moved").await;
    assert_eq!((moved.phase, moved.due_at), (Queued, later.parse().ok()));
    reader.kill().await;
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn relays_with_different_channels_both_read() {
    let world = World::new().await;
    let config = set_up(&world).await;
    let mut other = config.clone();
    other.channels[0].name = "codes".into();
    let relays = [
        start_reader(&world, &config).await,
        start_reader(&world, &other).await,
    ];
    let mut session = world.database.session().await;
    for channel in ["sms", "codes"] {
        let message = body(channel, "a").to_string();
        send(&mut session, channel, "a", &message).await.unwrap();
        world.wait_for_row("stored", channel, "a", |_| true).await;
    }
    for relay in relays {
        relay.stop().await;
    }
}
