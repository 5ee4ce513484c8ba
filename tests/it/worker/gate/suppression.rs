//! No channel sends to a suppressed recipient.

use std::time::Duration;

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;
use serde_json::json;
use sqlx::Connection as _;

use crate::harness::wording::{last_line, lines_with};
use crate::harness::{Channel, Config, Exit, Publisher, Row, Supports, World, body, wait_until};

/// The sandbox refuses this number as opted out.
const OPTED_OUT: &str = "+15550000002";
const ANN: &str = "+442079460018";
/// The HMACs of `ANN` and ann@example.org, keyed with the SHA-256 of "nuncio". Computed with Python's `hmac`.
const HASHES: [&str; 2] = [
    "51f1becc5a91ca09f6c9106aaeb8cf1d8c358097d3f7e5b5125dc8c8a7849b52",
    "b2e2c1e4e219c01feb1a985abdf809f157e6d7f9b2a7ebf7780e813783d4ba52",
];

async fn send(publisher: &Publisher, channel: &str, key: &str, to: &str) {
    let mut message = body(channel, key);
    message["to"] = json!(to);
    publisher.json(channel, &message).await;
}

async fn final_row(world: &World, channel: &str, key: &str) -> Row {
    let is_final = |row: &Row| row.phase.is_final();
    world.wait_for_row("final", channel, key, is_final).await
}

/// Runs `nuncio suppress` with a reason and an operator.
async fn suppress(world: &World, config: &Config, arguments: &[&str]) -> Exit {
    let reason = ["--reason", "ticket 7", "--by", "anna"];
    world
        .nuncio(config, &[&["suppress"], arguments, &reason].concat())
        .await
}

fn with_secret(config: &Config, key: &str) -> Config {
    let mut config = config.clone();
    config.end = format!("[suppression]\nkey = \"{key}\"\n");
    config
}

/// The list, its history and its key, as text.
async fn dump_list(world: &World) -> String {
    let rows: Vec<String> = sqlx::query_scalar(
        "select s::text from suppression s union all select p::text from suppression_past p
         union all select k::text from suppression_key k",
    )
    .fetch_all(&world.database.pool)
    .await
    .expect("the ledger can be read");
    rows.join("\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn an_opt_out_applies_across_workers_and_channels() {
    let world = World::new().await;
    let channel = |name| Channel::new(name, AtMostOnce, Supports::Nothing);
    let codes = world.config().channel(channel("codes"));
    let offers = world.config().channel(channel("offers"));
    let both = codes.clone().channel(channel("offers"));
    let publisher = world.publisher(&both).await;
    let first = world.start(&codes).await;
    let mut second = world.start(&offers).await;

    send(&publisher, "codes", "1", OPTED_OUT).await;
    let refused = final_row(&world, "codes", "1").await;
    assert_eq!((refused.phase, refused.sends), (Phase::Suppressed, 1));

    send(&publisher, "offers", "2", "+1 (555) 000-0002").await;
    let suppressed = final_row(&world, "offers", "2").await;
    assert_eq!((suppressed.phase, suppressed.sends), (Phase::Suppressed, 0));

    // A redelivery is a duplicate, even after the recipient is removed from the list.
    let removed = suppress(&world, &both, &["remove", OPTED_OUT]).await;
    assert_eq!(removed.stdout, "Removed 1 recipient; 0 not on the list.\n");
    send(&publisher, "offers", "2", OPTED_OUT).await;
    wait_until("the redelivery is dropped", async || {
        let metrics = second.metrics().await;
        (metrics.sum("nuncio_duplicates_dropped_total", "") == 1.0).then_some(())
    })
    .await;
    assert_eq!(world.row("offers", "2").await, suppressed);
    assert!(
        world
            .sandbox
            .requests_for(suppressed.id)
            .await
            .requests
            .is_empty()
    );

    // A new notification reaches the provider, whose refusal suppresses the recipient again.
    send(&publisher, "offers", "3", OPTED_OUT).await;
    let refused_again = final_row(&world, "offers", "3").await;
    assert_eq!(
        (refused_again.phase, refused_again.sends),
        (Phase::Suppressed, 1)
    );
    let shown = suppress_show(&world, &both, OPTED_OUT).await;
    assert_eq!(shown["suppressed"], true);
    assert_eq!(shown["entries"][0]["reason"], "opted_out");
    assert_eq!(shown["entries"][0]["told_by"], "offers");
    assert_eq!(shown["entries"][1]["told_by"], "codes");
    assert_eq!(shown["entries"][1]["removed_by"], "anna");

    for worker in [first, second] {
        worker.stop().await;
    }
    let list = dump_list(&world).await;
    assert!(
        !list.contains("5550000002"),
        "the list contains an address: {list}"
    );
    world.audit(&both).await;
}

async fn suppress_show(world: &World, config: &Config, to: &str) -> serde_json::Value {
    let shown = world
        .nuncio(config, &["suppress", "show", to, "--json"])
        .await;
    serde_json::from_str(&shown.stdout).expect("JSON")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_that_comes_due_after_the_opt_out_is_not_sent() {
    let world = World::new().await;
    // The test triggers the retry.
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing)
        .setting("retry = { first = \"1h\", longest = \"1h\" }");
    let config = world.config().channel(channel);
    let reference = World::reference("sms", "1");
    let faults = [(reference, vec![Fault::Refuse503])];
    world.sandbox.script(faults).await;
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    send(&publisher, "sms", "1", ANN).await;
    let is_queued = |row: &Row| row.phase == Phase::Queued;
    world.wait_for_row("waiting", "sms", "1", is_queued).await;

    suppress(&world, &config, &["add", ANN]).await;
    let due = "update entry set due_at = now() where phase = 'queued'";
    let due = sqlx::query(due).execute(&world.database.pool).await;
    assert_eq!(due.expect("due").rows_affected(), 1);
    let row = final_row(&world, "sms", "1").await;
    assert_eq!((row.phase, row.sends), (Phase::Suppressed, 1));
    worker.stop().await;
    assert_eq!(
        world.sandbox.requests_for(reference).await.requests.len(),
        1
    );
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_resolver_looks_up_but_never_replays_to_a_suppressed_recipient() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::ReplayAndLookup).with_punctual_log();
    let config = world.config().channel(channel);
    let faults = [
        (World::reference("sms", "sent"), vec![Fault::CutAfterAccept]),
        (World::reference("sms", "lost"), vec![Fault::Drop]),
    ];
    world.sandbox.script(faults).await;
    let publisher = world.publisher(&config).await;
    let worker = world.start_with_roles(&config, "worker").await;
    let in_doubt = |row: &Row| row.doubt_since.is_some();
    for key in ["sent", "lost"] {
        send(&publisher, "sms", key, ANN).await;
        world.wait_for_row("in doubt", "sms", key, in_doubt).await;
    }
    worker.stop().await;
    suppress(&world, &config, &["add", ANN]).await;
    world.advance_time(Duration::from_mins(1)).await;
    world.reconcile(&config, &[]).await;

    for (key, phase) in [("sent", Phase::Sent), ("lost", Phase::Suppressed)] {
        let row = world.row("sms", key).await;
        assert_eq!(row.phase, phase, "{key}");
        let requests = world.sandbox.requests_for(row.id).await.requests;
        assert_eq!(requests.len(), 1, "{key}");
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_opt_out_survives_a_crash_before_the_outcome_is_recorded() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing))
        .pool(4);
    let hanging = [(World::reference("sms", "1"), vec![Fault::HangBefore])];
    world.sandbox.script(hanging).await;
    let publisher = world.publisher(&config).await;
    let mut worker = world.start_with_roles(&config, "worker").await;
    send(&publisher, "sms", "1", OPTED_OUT).await;
    world
        .sandbox
        .wait_for_requests(World::reference("sms", "1"), 1)
        .await;
    // Block the write of the outcome.
    let mut session = world.database.session().await;
    let mut lock = session.begin().await.expect("a transaction");
    world.database.block_outcome_writes(&mut lock).await;
    world.sandbox.release().await;
    world
        .database
        .wait_for_blocked_session("the outcome waits")
        .await;
    worker.kill().await;
    world.database.terminate_program_sessions().await;
    lock.rollback().await.expect("rolled back");

    assert_eq!(world.row("sms", "1").await.phase, Phase::Sending);
    assert_eq!(
        suppress_show(&world, &config, OPTED_OUT).await["suppressed"],
        true
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn ignores_suppression_exempts_only_its_own_channel() {
    let world = World::new().await;
    let codes =
        Channel::new("codes", AtMostOnce, Supports::Nothing).setting("ignores_suppression = true");
    let offers = Channel::new("offers", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(codes).channel(offers);
    let publisher = world.publisher(&config).await;
    suppress(&world, &config, &["add", ANN]).await;
    let worker = world.start(&config).await;
    for (channel, phase) in [("codes", Phase::Sent), ("offers", Phase::Suppressed)] {
        send(&publisher, channel, "1", ANN).await;
        assert_eq!(final_row(&world, channel, "1").await.phase, phase);
    }
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_secret_seals_the_existing_key_and_other_secrets_are_rejected() {
    let world = World::new().await;
    let without = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&without).await;
    suppress(&world, &without, &["add", ANN]).await;
    let running = world.start(&without).await;

    let with = with_secret(&without, "a secret of the configuration, long enough");
    assert_eq!(world.nuncio(&with, &["check"]).await.code, Some(0));
    assert_eq!(world.nuncio(&without, &["check"]).await.code, Some(0));
    world.start(&with).await.stop().await;
    let other = with_secret(&without, "another secret, and as long as the first");
    for wrong in [&without, &other] {
        let ended = world.spawn(wrong, &[]).ended().await;
        assert_eq!(ended.code, Some(1));
        insta::allow_duplicates! {
        insta::assert_snapshot!(last_line(&ended.stderr), @"nuncio: the suppression list's key is sealed with another secret than suppression.key: configure the original secret, or suppressed recipients would receive messages again");
        }
        let checked = world.nuncio(wrong, &["check"]).await;
        insta::allow_duplicates! {
        insta::assert_snapshot!(lines_with(&checked.stdout, "than suppression.key"), @"failed the database: the suppression list's key is sealed with another secret than suppression.key: configure the original secret, or suppressed recipients would receive messages again");
        }
        let shown = world.nuncio(wrong, &["suppress", "show", ANN]).await;
        assert_eq!(shown.code, Some(2), "{}", shown.stdout);
        let added = suppress(&world, wrong, &["add", "+442079460019"]).await;
        assert_eq!(added.code, Some(2), "{}", added.stdout);
    }

    // Existing entries still apply, and a worker that was already running can read new ones.
    suppress(&world, &with, &["add", "+442079460019"]).await;
    for (key, to) in [("1", ANN), ("2", "+442079460019")] {
        send(&publisher, "sms", key, to).await;
        let row = final_row(&world, "sms", key).await;
        assert_eq!((row.phase, row.sends), (Phase::Suppressed, 0));
    }
    running.stop().await;
    world.audit(&with).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_stores_hmac_sha256_hashes_and_no_addresses() {
    let world = World::new().await;
    sqlx::query("insert into suppression_key (key) values (sha256('nuncio'))")
        .execute(&world.database.pool)
        .await
        .expect("the ledger can be written");
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let spellings = [
        ANN,
        "+44 (0)20 7946 0018",
        "Ann@example.ORG",
        "ann@example.org",
    ];
    let added = suppress(&world, &config, &[&["add"], &spellings[..]].concat()).await;
    assert_eq!(added.code, Some(0), "{}", added.stderr);
    let hashes: Vec<String> =
        sqlx::query_scalar("select encode(recipient, 'hex') from suppression order by kind desc")
            .fetch_all(&world.database.pool)
            .await
            .expect("the ledger can be read");
    assert_eq!(hashes, HASHES);
    suppress(&world, &config, &["remove", ANN]).await;
    let list = dump_list(&world).await;
    for address in ["442079460018", "ann@", "Ann@", "example"] {
        assert!(!list.contains(address), "{address} in {list}");
    }
}
