//! `nuncio quarantine take`: moving messages out of a channel's queue without reordering the rest.

use lapin::options::{BasicAckOptions, BasicGetOptions};
use serde_json::json;

use super::{Config, Exit, Phase, Proxy, Value, World, body, quarantine, release, sms, wait_until};
use crate::harness::ledger::audit_entries;
use crate::harness::wording::{lines_with, normalize};

/// A message with an optional campaign in its metadata.
fn message(key: &str, campaign: Option<&str>) -> Value {
    let mut message = body("sms", key);
    if let Some(campaign) = campaign {
        message["metadata"] = json!({ "campaign": campaign });
    }
    message
}

async fn take(world: &World, config: &Config, more: &[&str]) -> Exit {
    let line = ["take", "--channel", "sms", "--by", "anna"];
    quarantine(world, config, &[&line, more].concat()).await
}

async fn wait_for_depth(world: &World, config: &Config, messages: u32) {
    wait_until(&format!("{messages} messages wait"), async || {
        (world.broker.ready(&config.queue("sms")).await.0 == messages).then_some(())
    })
    .await;
}

/// Drains the queue, and returns the keys in order.
async fn keys(world: &World, config: &Config) -> Vec<String> {
    let (_connection, amqp) = world.broker.channel().await;
    let (queue, mut keys) = (config.queue("sms"), Vec::new());
    loop {
        let got = amqp.basic_get(queue.as_str().into(), BasicGetOptions::default());
        let Some(message) = got.await.expect("the queue exists") else {
            return keys;
        };
        let body: Value = serde_json::from_slice(&message.delivery.data).expect("JSON");
        keys.push(body["key"].as_str().expect("a key").to_owned());
        let acked = message.delivery.acker.ack(BasicAckOptions::default());
        acked.await.expect("acked");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn take_removes_a_campaign_and_keeps_the_order_of_the_rest() {
    let world = World::new().await;
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    let mut others = Vec::new();
    for n in 0..400 {
        let key = format!("m/{n:03}");
        let campaign = match n % 4 {
            0 => None,
            1 if n > 300 => Some("autumn"),
            _ => Some("spring"),
        };
        publisher.json("sms", &message(&key, campaign)).await;
        if campaign != Some("spring") {
            others.push(key);
        }
    }
    let spring = 400 - others.len();
    let line = ["--metadata", "campaign=spring"];
    let dry = take(&world, &config, &[&line[..], &["--dry-run"]].concat()).await;
    insta::assert_snapshot!(normalize(dry.stdout.lines().next().expect("a summary")), @"275 of the 400 messages in WORLD.nuncio.sms match. For example:");
    wait_for_depth(&world, &config, 400).await;
    let mismatch = take(
        &world,
        &config,
        &[&line[..], &["--yes", "--expect", "7"]].concat(),
    )
    .await;
    assert_eq!(mismatch.code, Some(64), "{mismatch:?}");
    wait_for_depth(&world, &config, 400).await;
    let taken = take(&world, &config, &[&line[..], &["--yes", "--json"]].concat()).await;
    assert_eq!(taken.code, Some(0), "{taken:?}");
    let report: Value = serde_json::from_str(&taken.stdout).expect("JSON");
    assert_eq!(
        (&report["looked_at"], &report["taken"]),
        (&json!(400), &json!(spring))
    );
    wait_for_depth(
        &world,
        &config,
        400 - u32::try_from(spring).expect("fits in u32"),
    )
    .await;
    assert_eq!(keys(&world, &config).await, others);
    let held = world.quarantine().await;
    assert_eq!(held.len(), spring);
    assert!(held.iter().all(|message| message.reason == "taken_out"));

    // The same filters work in the quarantine, and released messages are sent.
    let filter = ["--all", "--yes", "--key-prefix", "m/00", "--channel", "sms"];
    let released = release(&world, &config, &filter).await;
    assert_eq!(released.stdout, "Released 7 messages.\n", "{released:?}");
    assert_eq!(
        audit_entries(&world.database.url).await,
        [
            json!(["quarantine_release", "anna", 7]),
            json!(["quarantine_take", "anna", spring])
        ]
    );
    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(7).await;
    assert!(rows.iter().all(|row| row.phase == Phase::Sent), "{rows:#?}");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_take_killed_before_its_ack_leaves_messages_in_both_places() {
    for queue_type in ["quorum", "classic"] {
        kill_before_the_ack(queue_type).await;
    }
}

async fn kill_before_the_ack(queue_type: &'static str) {
    let world = World::new().await;
    let mut config = sms(&world);
    config.channels[0].queue_type = queue_type;
    let publisher = world.publisher(&config).await;
    for key in ["a", "b", "c"] {
        publisher.json("sms", &message(key, Some("spring"))).await;
    }
    let proxy = Proxy::for_url(&world.database.url).await;
    let proxied = config.clone().database_via(proxy.address);
    // The proxy holds the response to the commit, so the ack is never sent.
    proxy.hold_after("content of c");
    let line = [
        "quarantine",
        "take",
        "--channel",
        "sms",
        "--metadata",
        "campaign=spring",
    ];
    let line = [&line[..], &["--by", "anna", "--yes"]].concat();
    let mut killed = world.spawn_command(&proxied, &line);
    proxy.wait_for_trap().await;
    wait_until("they are in quarantine", async || {
        (world.quarantine().await.len() == 3).then_some(())
    })
    .await;
    // A cancel can tell that somebody holds the messages.
    assert_eq!(world.broker.ready(&config.queue("sms")).await, (0, 1));
    killed.kill().await;
    proxy.cut();
    wait_for_depth(&world, &config, 3).await;
    let again = take(&world, &config, &["--metadata", "campaign=spring", "--yes"]).await;
    assert_eq!(again.code, Some(0), "{again:?}");
    wait_for_depth(&world, &config, 0).await;
    let held = world.quarantine().await;
    let seen: Vec<i64> = held.iter().map(|message| message.seen).collect();
    assert_eq!(seen, [2, 2, 2]);
    let released = release(&world, &config, &["--all", "--yes"]).await;
    assert_eq!(released.stdout, "Released 3 messages.\n", "{released:?}");
    let worker = world.start(&config).await;
    world.wait_until_terminal(3).await;
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn inspections_are_refused_before_they_exhaust_the_delivery_limit() {
    let world = World::new().await;
    let mut config = sms(&world);
    config.channels[0].more += "delivery_limit = 5\n";
    let publisher = world.publisher(&config).await;
    for key in ["a", "b", "c"] {
        publisher.send("sms", key).await;
    }
    let run = async |options: &[&str], code, remaining| {
        let ended = take(&world, &config, &[&["--key-prefix", "a"], options].concat()).await;
        assert_eq!(ended.code, Some(code), "{options:?}: {ended:?}");
        wait_for_depth(&world, &config, remaining).await;
    };
    run(&["--yes", "--expect", "9"], 64, 3).await;
    for code in [0, 0, 2, 2, 2, 2] {
        run(&["--dry-run"], code, 3).await;
    }
    run(&["--yes"], 0, 2).await;
    run(&["--yes"], 2, 2).await;
    for _ in 0..5 {
        run(&["--dry-run", "--force"], 0, 2).await;
    }
    run(&["--dry-run"], 2, 2).await;

    // The count starts again once the workers have drained the queue.
    let worker = world.start(&config).await;
    world.wait_until_terminal(2).await;
    worker.stop().await;
    publisher.send("sms", "d").await;
    run(&["--dry-run"], 0, 1).await;
    assert_eq!(take(&world, &config, &["--yes"]).await.code, Some(64));
    let all = take(&world, &config, &["--yes", "--all"]).await;
    insta::assert_snapshot!(lines_with(&all.stdout, &config.queue("sms")), @r"
    1 of the 1 messages in WORLD.nuncio.sms match. For example:
    Took 1 message out of WORLD.nuncio.sms; 0 stay there.
    ");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_reported_as_unsearched_and_can_be_taken_found_and_cancelled() {
    let world = World::new().await;
    let config = sms(&world);
    let mut shared = message("news/shared", None);
    let to = crate::harness::recipient("news/1");
    shared["to"] = json!([to, "+442079460018"]);
    world.publisher(&config).await.json("sms", &shared).await;
    crate::harness::dead_letters::dead_letter(&world, &config, 1).await;
    crate::harness::dead_letters::dead(
        &world,
        &config,
        &["news/1", "order/42", "news/2", "news/3"],
    )
    .await;
    let wait_for_dead_letters = async |count| {
        let queue = format!("{}.dead", config.queue("sms"));
        wait_until("the dead letters wait", async || {
            (world.broker.ready(&queue).await.0 == count).then_some(())
        })
        .await;
    };
    wait_for_dead_letters(5).await;
    let run = async |line: &str| {
        let exit = world
            .nuncio(&config, &Vec::from_iter(line.split(' ')))
            .await;
        format!("{:?}\n{}{}", exit.code, exit.stdout, exit.stderr)
    };
    let cancel = "cancel --channel sms --by anna --yes";
    for line in [
        format!("find {to}"),
        format!("forget {to} --reason asked --by anna --yes"),
        format!("{cancel} news/1"),
    ] {
        let output = run(&line).await;
        assert!(
            output.contains("quarantine take --channel sms --dead-letters"),
            "{output}"
        );
    }

    let taken = take(
        &world,
        &config,
        &[
            "--dead-letters",
            "--key-prefix",
            "news/",
            "--yes",
            "--expect",
            "4",
        ],
    )
    .await;
    assert_eq!(taken.code, Some(0), "{taken:?}");
    wait_for_dead_letters(1).await;
    assert_eq!(
        keys(&world, &config).await,
        [""; 0],
        "the one that stays is not redriven"
    );
    let found = run(&format!("find {to}")).await;
    assert_eq!(found.matches("taken_out").count(), 2, "{found}");

    let held = async || {
        let query =
            sqlx::query_scalar::<_, i64>("select count(*) from quarantine where state = 'held'");
        query
            .fetch_one(&world.database.pool)
            .await
            .expect("a count")
    };
    for (more, expected, left) in [
        (
            "--key-prefix news/ --dry-run",
            "4 messages in quarantine will be dropped",
            4,
        ),
        ("--key-prefix news/ --phase queued --expect 0", "Some(3)", 4),
        (
            &format!("--to {to} --expect 0"),
            "with other recipients too",
            3,
        ),
        ("news/2", "Some(0)", 2),
        ("--key-prefix news/ --expect 0", "Some(0)", 0),
    ] {
        let output = run(&format!("{cancel} {more}")).await;
        assert!(output.contains(expected), "{more}: {output}");
        assert_eq!(held().await, left, "{more}: {output}");
    }
}
