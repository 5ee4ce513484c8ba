//! Queued rows are sent once when due, and end at `max_sends` or on expiry.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use crate::harness::{Channel, Config, Row, Supports, World, body, execute, recipient};

fn sms(world: &World) -> Config {
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    world.config().channel(channel.max_sends(3))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduled_message_is_stored_and_sent_once_when_due() {
    let world = World::new().await;
    let config = sms(&world);
    let publisher = world.publisher(&config).await;
    let workers = [world.start(&config).await, world.start(&config).await];
    let soon = Utc::now() + TimeDelta::milliseconds(2500);
    for (key, at) in [
        ("soon", json!(soon)),
        ("past", json!("2020-01-31T09:00:00Z")),
        ("in 60 days", json!(Utc::now() + TimeDelta::days(60))),
        ("in the year 9999", json!("9999-12-31T23:59:59Z")),
    ] {
        let mut message = body("sms", key);
        message["send_at"] = at;
        // Scheduled rows are deduplicated like any other.
        publisher.json("sms", &message).await;
        publisher.json("sms", &message).await;
    }
    let is_sent = |row: &Row| row.phase == Phase::Sent;
    world.wait_for_row("is sent", "sms", "past", is_sent).await;
    world.wait_for_row("is sent", "sms", "soon", is_sent).await;
    let arrived = world
        .sandbox
        .requests_for(World::reference("sms", "soon"))
        .await;
    let at: DateTime<Utc> =
        serde_json::from_value(arrived.requests[0]["at"].clone()).expect("a time");
    assert!(at >= soon, "sent {at}, asked for {soon}");
    for key in ["in 60 days", "in the year 9999"] {
        let row = world.row("sms", key).await;
        assert_eq!((row.phase, row.attempt, row.sends), (Phase::Queued, 0, 0));
    }
    execute(
        &world,
        "update entry set due_at = now() where phase = 'queued'",
    )
    .await;
    world.wait_until_terminal(4).await;
    for worker in workers {
        worker.stop().await;
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_stop_at_max_sends_or_on_expiry() {
    let world = World::new().await;
    // Its retries wait until the test makes them due.
    let slow = Channel::new("slow", AtMostOnce, Supports::Nothing);
    let config = sms(&world).channel(slow.setting(r#"retry = { first = "1h", longest = "1h" }"#));
    let publisher = world.publisher(&config).await;
    let refusals = || vec![Fault::Refuse503; 9];
    world
        .sandbox
        .script([
            (recipient("capped"), refusals()),
            (recipient("too old"), refusals()),
            (recipient("in doubt"), vec![Fault::CutAfterAccept]),
        ])
        .await;
    // Without a resolver, rows stay in doubt until the test reconciles.
    let mut worker = world.start_with_roles(&config, "worker").await;
    publisher.send("sms", "capped").await;
    publisher.send("sms", "in doubt").await;
    for (key, send_at) in [("too old", 0), ("never begun", 3600)] {
        let mut message = body("slow", key);
        message["send_at"] = json!(Utc::now() + TimeDelta::seconds(send_at));
        message["expires_at"] = json!(Utc::now() + TimeDelta::hours(3));
        publisher.json("slow", &message).await;
    }
    let failed = world
        .wait_for_row("failed", "sms", "capped", |r| r.phase == Phase::Failed)
        .await;
    assert_eq!(failed.sends, 3);
    assert!(failed.last_text.expect("an error text").contains("503"));
    let arrived = world
        .sandbox
        .requests_for(World::reference("sms", "capped"))
        .await;
    assert_eq!(arrived.requests.len(), 3);
    world
        .wait_for_row("in doubt", "sms", "in doubt", |r| r.doubt_cause.is_some())
        .await;

    // Both have expired when they are next due. One of them has been refused once.
    let waiting = [("too old", 1), ("never begun", 0)];
    for (key, sends) in waiting {
        let is_queued = |row: &Row| (row.phase, row.sends) == (Phase::Queued, sends);
        world.wait_for_row("queued", "slow", key, is_queued).await;
    }
    execute(
        &world,
        "update entry set expires_at = now() - interval '1 s', due_at = now() where channel = 'slow'",
    )
    .await;
    for (key, sends) in waiting {
        let is_expired = |row: &Row| row.phase == Phase::Expired;
        let row = world.wait_for_row("expired", "slow", key, is_expired).await;
        assert_eq!(row.sends, sends);
    }
    worker.kill().await;
    execute(
        &world,
        "update entry set expires_at = now() - interval '1 s'",
    )
    .await;
    world.age_leases(Duration::from_mins(1)).await;
    let ended = world.reconcile(&config, &[]).await;
    assert_eq!(ended.code, Some(0), "{}", ended.stdout);
    let row = world.row("sms", "in doubt").await;
    assert_eq!(row.phase, Phase::Unconfirmed);
    assert!(row.doubt_since.is_some(), "the doubt is kept");
    let history = world.history("sms", "in doubt").await;
    insta::assert_snapshot!(history.last().expect("a history").detail, @"in doubt, the connection was lost after the request had begun: not sent again, since it has expired; the first request may have sent it");
    world.audit(&config).await;
}
