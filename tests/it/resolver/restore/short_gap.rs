//! Scheduled notifications after a failover that lost only seconds.

use nuncio::domain::phase::Phase::{Parked, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};

use super::switchover::wait_for_heartbeats;
use super::{make_due, schedule, sends, wait_for_gap};
use crate::harness::{Channel, Config, Server, Supports, World, execute};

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
async fn after_a_short_failover_reminders_are_sent_and_counted_and_a_campaign_is_held() {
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
    // The gap must be short on a slow machine too.
    execute(
        &world,
        "update gap set since = greatest(since, until - interval '30 seconds')",
    )
    .await;

    let stuck = world.nuncio(&config, &["list", "--stuck"]).await.stdout;
    assert!(
        stuck.contains("2 held by a gap in the ledger on campaign"),
        "{stuck}"
    );
    let steps = ["cancellations", "--nothing-rescheduled"].map(|step| stuck.find(step));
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
async fn a_deadline_needs_a_scheduled_row_whose_gaps_were_all_short_and_survived() {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start(&config).await;
    schedule(&world, &config, "reminders", ["later"]).await;
    worker.stop().await;
    let backup = world.database.dump().await;
    world.database.restore(&backup).await;
    world.start(&config).await.stop().await;

    let second_gap =
        "insert into gap (since, until, sends_end, sign) values (now(), now(), now(), 'by_hand')";
    for (change, expected) in [
        ("update gap set since = until - interval '5 seconds'", false),
        ("update gap set survived = true", true),
        (
            "update gap set since = until - interval '60 seconds'",
            false,
        ),
        ("update gap set since = until - interval '59 seconds'", true),
        ("update gap_row set scheduled = false", false),
        ("update gap_row set scheduled = true", true),
        (second_gap, false),
        (
            "update gap set released = 'all' where sign = 'by_hand'",
            true,
        ),
        ("update entry set last_request_at = now()", false),
    ] {
        execute(&world, change).await;
        let query = sqlx::query_scalar(
            "select is_scheduled_after_short_gaps(id, last_request_at) from entry",
        );
        let has_deadline: bool = query.fetch_one(&world.database.pool).await.unwrap();
        assert_eq!(has_deadline, expected, "{change}");
    }
}
