//! A lost or rotated suppression secret, a renamed provider, and a copy of the database.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use nuncio::domain::phase::Phase::{self, Sent, Suppressed};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::outcome::Doubt;
use serde_json::json;

use super::delivery::edit_config;
use super::incidents::schedule;
use super::page::Task;
use super::system::System;
use crate::harness::receipts::{post_as, receipts_url};
use crate::harness::{Channel, Config, Supports, Worker, World, body, execute, wait_until};

pub const LOST_SECRET: &str = "the suppression list's secret is lost";
pub const RENAME: &str = "rename a channel or provider";
pub const COPY: &str = "copy the database to staging";

const ANN: &str = "ann@example.org";
const BOB: &str = "bob@example.org";
const OLD: &str = "the old secret, which is long enough";
const NEW: &str = "the new secret, which is long enough";

/// A known hashing key, so that tests can sign unsubscribe links.
const LIST_KEY: &[u8] = &[7; 32];

async fn store_list_key(world: &World) {
    let query = sqlx::query("insert into suppression_key (key) values ($1)").bind(LIST_KEY);
    query.execute(&world.database.pool).await.unwrap();
}

fn newsletter(world: &World, secrets: &[&str]) -> Config {
    let mut news = Channel::new("news", AtMostOnce, Supports::Nothing)
        .setting("from = \"shop@example.com\"\ncategory = \"marketing\"")
        .field("subject", "{{ subject }}");
    news.kind = "email";
    let mut config = world.config().channel(news).receipts();
    config.end += &format!("[suppression]\nkey = {secrets:?}\n");
    config
}

async fn start(world: &World, config: &Config) -> Worker {
    world
        .start_with_roles(config, "worker,resolver,receipts")
        .await
}

/// Posts to a path of the receipts listener, and returns the status.
async fn post(worker: &mut Worker, path: &str) -> u16 {
    let url = receipts_url(worker).await.replace("receipts/mail", path);
    post_as(&url, None, String::new()).await
}

/// Follows a link that was signed with [`LIST_KEY`].
async fn unsubscribe(worker: &mut Worker, address: &str) -> u16 {
    let key = hmac::Key::new(hmac::HMAC_SHA256, LIST_KEY);
    let hash = |bytes: &[u8]| hmac::sign(&key, bytes).as_ref().to_vec();
    let fields = [hash(address.as_bytes()), vec![1; 16], b"marketing".to_vec()].concat();
    let signature = hash(&[&b"\0unsubscribe\0"[..], &fields[..]].concat());
    let token = URL_SAFE_NO_PAD.encode([&signature[..16], &fields[..]].concat());
    post(worker, &format!("unsubscribe/{token}")).await
}

/// Publishes a newsletter, and returns its final phase.
async fn send(world: &World, config: &Config, to: &str) -> Phase {
    let key = &to[..3];
    let mut message = body("news", key);
    message["to"] = json!(to);
    message["subject"] = json!("News");
    world.publisher(config).await.json("news", &message).await;
    world
        .wait_for_row("final", "news", key, |row| row.phase.is_final())
        .await
        .phase
}

#[tokio::test(flavor = "multi_thread")]
async fn rotating_the_suppression_secret_stops_no_worker_and_keeps_opt_outs_and_links() {
    let world = World::new().await;
    store_list_key(&world).await;
    let check = async |secrets: &[&str]| {
        world
            .nuncio(&newsletter(&world, secrets), &["check"])
            .await
            .code
    };
    let mut before = [OLD].as_slice();
    let mut worker = start(&world, &newsletter(&world, before)).await;
    assert_eq!(unsubscribe(&mut worker, ANN).await, 200);

    let deploys: [(&[&str], &str); 3] = [(&[OLD, NEW], NEW), (&[NEW, OLD], OLD), (&[NEW], OLD)];
    for (secrets, insufficient) in deploys {
        let next = start(&world, &newsletter(&world, secrets)).await;
        // A worker of the previous deploy could still restart.
        assert_eq!(check(before).await, Some(0), "{secrets:?}");
        assert_eq!(check(&[insufficient]).await, Some(1), "{secrets:?}");
        assert_eq!(worker.stop().await.code, Some(0));
        (worker, before) = (next, secrets);
    }

    assert_eq!(unsubscribe(&mut worker, BOB).await, 200);
    let config = newsletter(&world, &[NEW]);
    for (to, phase) in [
        (ANN, Suppressed),
        (BOB, Suppressed),
        ("cyd@example.org", Sent),
    ] {
        assert_eq!(send(&world, &config, to).await, phase, "{to}");
    }
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_fails_if_opt_outs_of_a_category_have_outlived_their_key() {
    let mut system = System::new().await;
    lose_secret(&mut system).await;
    execute(
        &system.ledger,
        "update suppression_key set key = default, nonce = null",
    )
    .await;
    let checked = system.world.nuncio(&system.config, &["check"]).await;
    assert_eq!(checked.code, Some(1), "{checked:?}");
    assert!(
        checked.stdout.contains("does not match its key"),
        "{checked:?}"
    );
}

/// Ann has unsubscribed by link, and only a new secret is left.
pub async fn lose_secret(system: &mut System) {
    let world = &system.world;
    store_list_key(world).await;
    let mut worker = start(world, &newsletter(world, &[OLD])).await;
    assert_eq!(unsubscribe(&mut worker, ANN).await, 200);
    worker.stop().await;
    system.config = newsletter(world, &[NEW]);
    system.write("optouts.txt", "+442079460019\n");
    system.write("unsubscribed.txt", ANN);
}

/// The channel and provider `old-sms` are now called `sms`, and five callbacks have used the old name.
pub async fn rename(system: &mut System) {
    let (world, ledger) = (&system.world, &system.ledger.ledger);
    let [old, new] = ["old-sms", "sms"].map(|name| {
        world
            .config()
            .channel(Channel::new(name, AtMostOnce, Supports::Nothing))
            .receipts()
    });
    let worker = start(world, &old).await;
    world.publisher(&old).await.send("old-sms", "1").await;
    wait_until("the ledger has used both names", async || {
        let channels = ledger.recent_channels().await.unwrap();
        (channels == ["old-sms"] && ledger.recent_providers().await.unwrap() == channels)
            .then_some(())
    })
    .await;
    worker.stop().await;

    let mut worker = start(world, &new).await;
    assert_eq!(post(&mut worker, "receipts/never-used").await, 404);
    for _ in 0..5 {
        assert_eq!(post(&mut worker, "receipts/old-sms").await, 404);
    }
    wait_until("the callbacks are counted", async || {
        (ledger.lost_callbacks().await.unwrap().first()?.count == 5).then_some(())
    })
    .await;
    assert!(!worker.stop().await.stderr.contains("never-used"));
    system.config = new;
}

/// Production has reminders, doubt, a request in flight, and a list that is sealed with a secret which staging lacks.
pub async fn copy_production(system: &mut System) {
    let ledger = &system.ledger;
    schedule(ledger, "sms", (1..=50).map(|n| format!("reminder/{n}"))).await;
    ledger.parked("order/1", Doubt::Timeout).await;
    ledger.doubtful("order/2").await;
    ledger.sending("order/3").await;
    execute(
        ledger,
        "update entry set accepted_at = accepted_at - interval '1 minute'",
    )
    .await;
    system
        .run("nuncio suppress add +442079460019 --reason asked")
        .await;
    execute(
        &system.ledger,
        "update suppression_key set key = key || substr(key, 1, 16), nonce = substr(key, 1, 12)",
    )
    .await;
    let database = &system.world.database;
    database.restore(&database.dump().await).await;
    for section in ["\n[channels.sms]\n", "\n[channels.sms-otp]\n"] {
        edit_config(
            system,
            section,
            &format!("{section}only_to = [\"+442079460018\"]\n"),
        );
    }
    drop(system.world.publisher(&system.config).await); // declares the queues
}

pub async fn assert_solved(task: &Task, system: &mut System) {
    let (world, config) = (&system.world, &system.config);
    match task.heading.as_str() {
        LOST_SECRET => {
            let mut worker = start(world, config).await;
            assert_eq!(unsubscribe(&mut worker, BOB).await, 404);
            assert_eq!(send(world, config, ANN).await, Suppressed);
            assert_eq!(send(world, config, BOB).await, Sent);
            worker.stop().await;
        }
        RENAME => {
            let again = "nuncio ack lost_callbacks --provider old-sms --reason again";
            assert_eq!(system.run(again).await.code, 3, "the finding has ended");
            let ledger = &system.ledger.ledger;
            ledger.record_lost_callbacks("old-sms", 1).await.unwrap();
            let status = system.run("nuncio status").await.output;
            assert!(status.contains("1 callback for old-sms lost"), "{status}");
        }
        COPY => {
            let worker = world.start(config).await;
            let rows = wait_until("every notification has ended", async || {
                world
                    .advance_time(std::time::Duration::from_hours(24))
                    .await;
                let rows = world.rows().await;
                rows.iter().all(|row| row.phase.is_final()).then_some(rows)
            })
            .await;
            worker.stop().await;
            assert_eq!(rows.len(), 53);
            for row in rows {
                let requests = world
                    .sandbox
                    .requests_for(World::reference("sms", &row.key))
                    .await;
                assert!(row.phase != Sent && requests.accepted == 0, "{row:?}");
            }
        }
        _ => {}
    }
}
