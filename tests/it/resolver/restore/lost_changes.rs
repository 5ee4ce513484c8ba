//! Notifications whose provider, send key, time or stream changed in the gap.

use std::time::Duration;

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Parked, Sent, Unconfirmed};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{Fault, Settings};
use serde_json::{Value, json};

use super::{dated, make_due, schedule};
use crate::harness::{
    Backup, Channel, Config, HttpClient, Sandbox, Supports, World, execute, recipient, wait_until,
};

/// Messages sent, under any send key.
async fn copies(sandbox: &Sandbox) -> u64 {
    sandbox.counts().await.values().sum()
}

/// Restores the backup, makes its only notification due, and expects it to be parked.
async fn expect_parked(world: &World, config: &Config, backup: &Backup) {
    world.database.restore(backup).await;
    let worker = world.start(config).await;
    make_due(world).await;
    let row = wait_until("the row is parked or final", async || {
        world.advance_time(Duration::from_secs(5)).await;
        world
            .rows()
            .await
            .pop()
            .filter(|row| row.phase == Parked || row.phase.is_final())
    })
    .await;
    assert_eq!(row.phase, Parked, "{row:?}");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_claim_is_not_replayed_because_it_may_have_failed_over() {
    let world = World::new().await;
    let second = Sandbox::serve(Settings::default()).await;
    let channel = Channel::new("sms", AtMostOnce, Supports::ReplayAndLookup)
        .fallback("second", second.address);
    let config = world.config().channel(channel);
    world
        .sandbox
        .script([(recipient("one"), vec![Fault::HangBefore])])
        .await;
    let mut worker = world.start(&config).await;
    world.publisher(&config).await.send("sms", "one").await;
    world
        .sandbox
        .wait_for_requests(World::reference("sms", "one"), 1)
        .await;
    let backup = world.database.dump().await;
    worker.kill().await;
    expect_parked(&world, &config, &backup).await;
    assert_eq!(copies(&world.sandbox).await + copies(&second).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_spare_that_sent_a_notification_in_the_gap_becomes_its_provider() {
    let world = World::new().await;
    let spare = Sandbox::serve(Settings::default()).await;
    let channel =
        Channel::new("sms", AtMostOnce, Supports::Lookup).fallback("spare", spare.address);
    let config = world.config().channel(channel);
    world
        .sandbox
        .script([("*", vec![Fault::Unauthorized])])
        .await;
    let worker = world.start(&config).await;
    schedule(&world, &config, "sms", ["one"]).await;
    let backup = world.database.dump().await;
    make_due(&world).await;
    let sent = world.wait_until_terminal(1).await.remove(0);
    assert_eq!((sent.phase, &*sent.provider), (Sent, "spare"));
    worker.stop().await;
    world.database.restore(&backup).await;
    make_due(&world).await;
    let restored = ["restored", "--yes", "--by", "ann"];
    assert_eq!(world.nuncio(&config, &restored).await.code, Some(0));
    let row = world.row("sms", "one").await;
    let doubt = row.doubt_cause.as_deref();
    assert_eq!((&*row.provider, doubt), ("sms", Some("ledger_restored")));

    // The second run compares what the first has written.
    for _ in 0..2 {
        let arguments = ["reconcile", "--full", "--since", "30m", "--json"];
        let exit = world.nuncio(&config, &arguments).await;
        let report: Value = serde_json::from_str(&exit.stdout).unwrap();
        let counts = |name| [0, 1].map(|at| report["providers"][at]["counts"][name].as_u64());
        assert_eq!(counts("matched"), [Some(0), Some(1)], "{report}");
        assert_eq!(counts("missing"), [Some(0); 2], "{report}");
    }
    let row = world.row("sms", "one").await;
    assert_eq!((row.phase, &*row.provider), (Sent, "spare"));
    assert_eq!(row.provider_id, sent.provider_id);
    assert_eq!(copies(&world.sandbox).await + copies(&spare).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notification_sent_with_another_sender_is_not_sent_again() {
    let world = World::new().await;
    let [before, after] = ["old", "new"].map(|sender| {
        world.config().channel(
            Channel::new("sms", AtMostOnce, Supports::ReplayAndLookup).field("from", sender),
        )
    });
    let worker = world.start(&before).await;
    schedule(&world, &before, "sms", ["one"]).await;
    worker.stop().await;
    make_due(&world).await;
    let backup = world.database.dump().await;
    let worker = world.start(&after).await;
    assert_eq!(world.wait_until_terminal(1).await[0].generation, 2);
    worker.stop().await;
    let [mut unlisted, listed] = [after.clone(), after];
    unlisted.channels[0].has_listing = false;
    expect_parked(&world, &unlisted, &backup).await;
    let _worker = world.start(&listed).await;
    execute(&world, "update entry set last_request_at = now()").await;
    let row = world.wait_for_row("listed", "sms", "one", |it| it.phase == Sent);
    assert_eq!(row.await.possible_duplicates, 0);
    assert_eq!(copies(&world.sandbox).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_rescheduled_and_sent_in_the_gap_is_not_sent_again() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing).without_listing());
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let without_row = world.database.dump().await;
    let mut original = dated("sms", "one");
    original["send_at"] = json!(Utc::now() + TimeDelta::hours(1));
    publisher.json("sms", &original).await;
    world.wait_for_row("waiting", "sms", "one", |_| true).await;
    let with_row = world.database.dump().await;
    let mut moved = dated("sms", "one");
    moved["send_at"] = json!(Utc::now());
    moved["reschedule"] = json!(true);
    publisher.json("sms", &moved).await;
    world.wait_until_terminal(1).await;
    worker.stop().await;
    expect_parked(&world, &config, &with_row).await;

    world.database.restore(&without_row).await;
    let _worker = world.start(&config).await;
    publisher.json("sms", &original).await;
    world.wait_for_row("waiting", "sms", "one", |_| true).await;
    publisher.json("sms", &moved).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Parked);
    assert_eq!(copies(&world.sandbox).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reschedule_after_the_gap_does_not_send_a_lost_notification_again() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing).without_listing());
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let backup = world.database.dump().await;
    publisher.json("sms", &dated("sms", "lost")).await;
    world.wait_until_terminal(1).await;
    worker.stop().await;
    world.database.restore(&backup).await;

    let mut worker = world.start(&config).await;
    worker.wait_for_log("the ledger has a gap").await;
    let mut moved = dated("sms", "lost");
    moved["send_at"] = json!(Utc::now());
    moved["reschedule"] = json!(true);
    publisher.json("sms", &moved).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Parked);
    assert_eq!(copies(&world.sandbox).await, 1);

    publisher.json("sms", &dated("sms", "new")).await;
    world.wait_until_terminal(2).await;
    assert_eq!(copies(&world.sandbox).await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_reschedule_does_not_move_a_row_that_a_newer_one_created_after_a_gap() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Nothing).without_listing());
    world.start(&config).await.stop().await;
    let backup = world.database.dump().await;
    world.database.restore(&backup).await;
    let mut worker = world.start(&config).await;
    worker.wait_for_log("the ledger has a gap").await;
    let [older, newer] = [1, 2].map(|hours| {
        let mut message = dated("sms", "one");
        message["send_at"] = json!(Utc::now() + TimeDelta::hours(hours));
        message["reschedule"] = json!(true);
        message
    });
    let publisher = world.publisher(&config).await;
    publisher.json("sms", &newer).await;
    wait_until("its times are recorded", async || {
        let recorded = sqlx::query("select from reschedule").fetch_optional(&world.database.pool);
        recorded.await.expect("the ledger can be read")
    })
    .await;
    publisher.json("sms", &older).await;
    let repeat = wait_until("the repeat is in the history", async || {
        let mut history = world.history("sms", "one").await.into_iter();
        history.find(|line| line.event == "repeat")
    });
    let detail = repeat.await.detail;
    assert!(detail.contains("a later message set its times"), "{detail}");
}

#[tokio::test(flavor = "multi_thread")]
async fn latest_does_not_send_a_state_that_a_lost_one_may_have_superseded() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::ReplayAndLookup)
        .setting("ordering = \"latest\"");
    let config = world.config().channel(channel);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let [mut old, new] = [("old", 1), ("new", 2)].map(|(key, seq)| {
        let mut message = dated("sms", key);
        message["stream"] = json!("order 7");
        message["seq"] = json!(seq);
        message
    });
    old["send_at"] = json!(Utc::now() + TimeDelta::hours(1));
    publisher.json("sms", &old).await;
    world.wait_for_row("waiting", "sms", "old", |_| true).await;
    let backup = world.database.dump().await;
    publisher.json("sms", &new).await;
    world
        .sandbox
        .wait_for_sends(World::reference("sms", "new"), 1)
        .await;
    worker.stop().await;
    expect_parked(&world, &config, &backup).await;
    assert_eq!(copies(&world.sandbox).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_after_a_restore_ends_as_unconfirmed() {
    let world = World::new().await;
    let mut config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Nothing).without_listing());
    config.end = "[intake]\nlisten = \"127.0.0.1:0\"\n".into();
    let worker = world.start(&config).await;
    schedule(&world, &config, "sms", ["scheduled"]).await;
    worker.stop().await;
    world.database.restore(&world.database.dump().await).await;
    let early = world
        .nuncio(
            &config,
            &[
                "cancel",
                "scheduled",
                "--channel",
                "sms",
                "--by",
                "ann",
                "--yes",
            ],
        )
        .await;
    assert_eq!(early.code, Some(64), "{early:?}");

    let mut worker = world
        .start_with_roles(&config, "worker,resolver,intake")
        .await;
    let line = worker.wait_for_log("listening for notifications").await;
    let (_, address) = line.split_once("address=").expect("an address");
    for key in ["scheduled", "lost"] {
        let url = format!(
            "http://{}/v1/notifications?channel=sms&key={key}",
            address.trim()
        );
        let response = HttpClient::new()
            .request(reqwest::Method::DELETE, &url, String::new())
            .await;
        assert_eq!(
            (response.status, &response.json()["phase"]),
            (409, &json!("unconfirmed")),
            "{key}"
        );
        assert_eq!(world.row("sms", key).await.phase, Unconfirmed);
    }
}
