//! After a gap, at-least-once keeps its deadline, and at-most-once waits for an operator.

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Parked, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use serde_json::json;

use super::switchover::wait_for_heartbeats;
use super::{dated, make_due, schedule, sends, wait_for_gap};
use crate::harness::{Channel, Config, Server, Supports, World, execute, wait_until};

/// Without its deadline, `reminders` waits half an hour for the log, and `blind` as long for its first resend.
fn config(world: &World) -> Config {
    let mut reminders =
        Channel::new("reminders", AtLeastOnce, Supports::Lookup).setting("resend.within = \"1s\"");
    reminders.settle = "30m".into();
    let blind = Channel::new("blind", AtLeastOnce, Supports::Nothing)
        .without_listing()
        .timeouts("20s", "30m")
        .setting("resend.within = \"1s\"");
    let campaign = Channel::new("campaign", AtMostOnce, Supports::Nothing).without_listing();
    world
        .config()
        .channel(reminders)
        .channel(blind)
        .channel(campaign)
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_failover_reminders_are_sent_and_counted_and_a_campaign_is_held() {
    let mut world = World::new().await;
    let primary = Server::primary().await;
    let route_to = primary.host(&mut world).await;
    let config = config(&world);
    let _worker = world.start(&config).await;
    for channel in ["reminders", "blind", "campaign"] {
        schedule(&world, &config, channel, ["later", "moved"]).await;
    }
    let standby = primary.standby().await;
    standby.catch_up(&primary).await;
    standby.promote().await;
    // The standby knows neither that these were rescheduled, nor that they were sent.
    execute(
        &world,
        "update entry set due_at = now(), send_at = now() where key = 'moved'",
    )
    .await;
    for channel in ["reminders", "blind", "campaign"] {
        world
            .wait_for_row("sent", channel, "moved", |row| row.phase == Sent)
            .await;
    }
    wait_for_heartbeats(&world).await;
    primary.stop("immediate").await;
    route_to(&standby);
    wait_for_gap(&world).await;

    let stuck = world.nuncio(&config, &["list", "--stuck"]).await.stdout;
    assert!(stuck.contains("2 on campaign"), "{stuck}");
    let steps = ["cancellations", "release the scheduled messages"].map(|step| stuck.find(step));
    assert!(steps[0].is_some() && steps[0] < steps[1], "{stuck}");

    make_due(&world).await;
    for (channel, key, phase, copies, counted) in [
        ("reminders", "later", Sent, 1, 1),
        ("reminders", "moved", Sent, 1, 0),
        ("blind", "later", Sent, 1, 1),
        ("blind", "moved", Sent, 2, 1),
        ("campaign", "later", Parked, 0, 0),
        ("campaign", "moved", Parked, 1, 0),
    ] {
        let row = world
            .wait_for_row("decided", channel, key, |row| row.phase == phase)
            .await;
        let seen = (sends(&world, channel, key).await, row.possible_duplicates);
        assert_eq!(seen, (copies, counted), "{row:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resend_at_its_deadline_waits_for_a_listing_unless_it_would_expire_first() {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    let backup = world.database.dump().await;
    let [sent, order, mut code] = ["sent", "order", "code"].map(|key| dated("reminders", key));
    code["expires_at"] = json!(Utc::now() + TimeDelta::minutes(5));
    let publisher = world.publisher(&config).await;
    publisher.json("reminders", &sent).await;
    world.wait_until_terminal(1).await;
    worker.stop().await;

    world.database.restore(&backup).await;
    world
        .nuncio(&config, &["restored", "--yes", "--by", "ann"])
        .await;
    // Another process appears to be listing the log.
    let listing = "insert into reconcile_run (id, provider, name, owner, lease_ends, checkpoint)
        values (gen_random_uuid(), 'reminders', 'gap blind campaign reminders', gen_random_uuid(), 'infinity', '{}')";
    execute(&world, listing).await;
    let _worker = world.start(&config).await;
    for message in [&sent, &order, &code] {
        publisher.json("reminders", message).await;
    }
    let row = world.wait_for_row("sent", "reminders", "code", |it| it.phase == Sent);
    assert_eq!(row.await.possible_duplicates, 1);
    wait_until("the order is overdue, and waits", async || {
        let history = world.history("reminders", "order").await;
        let waits = history
            .iter()
            .filter(|it| it.detail.contains("yet to be listed"));
        (waits.count() >= 3).then_some(())
    })
    .await;
    assert_eq!(sends(&world, "reminders", "order").await, 0);

    execute(
        &world,
        "delete from reconcile_run where lease_ends = 'infinity'",
    )
    .await;
    for (key, counted) in [("sent", 0), ("order", 1)] {
        let row = world.wait_for_row("sent", "reminders", key, |it| it.phase == Sent);
        let seen = (
            row.await.possible_duplicates,
            sends(&world, "reminders", key).await,
        );
        assert_eq!(seen, (counted, 1), "{key}");
    }
    for (key, is_looked_up) in [("code", true), ("order", false)] {
        let history = world.history("reminders", key).await;
        let has_lookup = history.iter().any(|it| it.detail.starts_with("asked"));
        assert_eq!(has_lookup, is_looked_up, "{key}");
    }
}
