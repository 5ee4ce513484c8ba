//! A channel's `send_window`.

use std::time::Duration;

use chrono::{DateTime, DurationRound as _, TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Expired, Queued, Sent};
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::{config, delivered, message};
use crate::harness::{Channel, Config, Row, Supports, World, execute, recipient, wait_until};

/// A window that is closed in UTC for five more hours, and open now six hours to the east. Also returns its opening.
fn closed_window() -> (String, DateTime<Utc>) {
    let opens = Utc::now().duration_trunc(TimeDelta::minutes(1)).unwrap() + TimeDelta::hours(5);
    let (from, until) = (
        opens.format("%R"),
        (opens + TimeDelta::hours(2)).format("%R"),
    );
    (
        format!("send_window = {{ hours = \"{from}-{until}\", time_zone = \"UTC\" }}"),
        opens,
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_outside_the_window_waits_in_its_own_time_zone_or_expires() {
    let world = World::new().await;
    let (window, opens) = closed_window();
    let config = config(&world, &window);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let soon = Utc::now() + TimeDelta::seconds(3);
    for (key, fields) in [
        ("waits", json!({})),
        ("daytime", json!({ "time_zone": "Etc/GMT-6" })),
        // Its zone must survive in the ledger.
        (
            "scheduled",
            json!({ "time_zone": "Etc/GMT-6", "send_at": soon }),
        ),
        ("expires", json!({ "expires_at": soon })),
    ] {
        publisher.json("sms", &message(key, fields)).await;
    }
    for (key, phase) in [("daytime", Sent), ("scheduled", Sent), ("expires", Expired)] {
        let row = world
            .wait_for_row("final", "sms", key, |row| row.phase.is_final())
            .await;
        assert_eq!(row.phase, phase, "{key}");
    }
    let row = world
        .wait_for_row("queued", "sms", "waits", |row| row.phase == Queued)
        .await;
    assert_eq!((row.attempt, row.sends), (1, 0));
    assert_eq!(
        row.due_at
            .unwrap()
            .duration_round(TimeDelta::minutes(1))
            .unwrap(),
        opens
    );
    assert_eq!(delivered(&world).await, 2);
    for (key, is_waiting) in [("waits", true), ("expires", false)] {
        let explained = world.nuncio(&config, &["explain", key]).await;
        assert_eq!(
            explained.stdout.contains("`send_window` to open"),
            is_waiting,
            "{explained:?}"
        );
    }
    worker.stop().await;

    let open = super::config(
        &world,
        "send_window = { hours = \"00:00-24:00\", time_zone = \"UTC\" }",
    );
    let worker = world.start(&open).await;
    world
        .wait_for_row("sent", "sms", "waits", |row| row.phase == Sent)
        .await;
    worker.stop().await;
    world.audit(&open).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_stops_wakes_what_it_postponed_only_if_the_window_has_changed() {
    let world = World::new().await;
    let closed = config(&world, &closed_window().0);
    let ledger = crate::harness::ledger::open(&world, 1);
    let postponed = async |attempt| {
        let is_postponed = |row: &Row| row.phase == Queued && row.attempt == attempt;
        world.wait_for_row("queued", "sms", "k", is_postponed).await
    };
    let worker = world.start(&closed).await;
    wait_until("the channel is evaluated", async || {
        ledger.monitored_channels().await.unwrap().pop()
    })
    .await;
    let publisher = world.publisher(&closed).await;
    publisher.json("sms", &message("k", json!({}))).await;
    postponed(1).await;
    worker.stop().await;

    for (attempt, has_successor) in [(2, false), (3, true)] {
        // The previous worker had no window, so this one wakes the message, and its gate postpones it again.
        ledger.record_window("sms", None).await.unwrap();
        let worker = world.start(&closed).await;
        postponed(attempt).await;
        if has_successor {
            ledger.record_window("sms", None).await.unwrap();
        }
        worker.stop().await;
        let due_at = postponed(attempt).await.due_at.unwrap();
        assert_eq!(due_at <= ledger.now().await.unwrap(), has_successor);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_in_doubt_is_neither_replayed_nor_resent_outside_the_window() {
    for supports in [Supports::Replay, Supports::Nothing] {
        let world = World::new().await;
        let channel = Channel::new("sms", AtLeastOnce, supports);
        let by_day = world.config().channel(channel.clone());
        let at_night = world.config().channel(channel.setting(&closed_window().0));
        world
            .sandbox
            .script([(recipient("k"), vec![Fault::Drop])])
            .await;
        let worker = world.start_with_roles(&by_day, "worker").await;
        world.publisher(&by_day).await.send("sms", "k").await;
        world
            .wait_for_row("in doubt", "sms", "k", |row| row.doubt_since.is_some())
            .await;
        worker.stop().await;
        world.advance_time(Duration::from_mins(10)).await;

        let worker = world.start(&at_night).await;
        wait_until("the resolver has decided", async || {
            let history = world.history("sms", "k").await;
            history
                .iter()
                .any(|line| line.actor == "resolver")
                .then_some(())
        })
        .await;
        worker.stop().await;
        assert_eq!(delivered(&world).await, 0);

        world.advance_time(Duration::from_mins(1)).await;
        let worker = world.start(&by_day).await;
        assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);
        assert_eq!(delivered(&world).await, 1);
        worker.stop().await;
    }
}

/// One request per minute, so postponements that waited for their turns would take hours.
pub(super) fn paced(world: &World, settings: &str) -> Config {
    let mut channel = Channel::new("sms", AtLeastOnce, Supports::Replay).setting(settings);
    channel.provider_extra = "rate = \"60/h\"".into();
    world.config().channel(channel)
}

async fn wait_until_postponed(world: &World, count: usize) {
    let soon = Utc::now() + TimeDelta::hours(4);
    wait_until("all are postponed", async || {
        let mut rows = world.rows().await;
        rows.retain(|row| row.phase == Queued && row.due_at > Some(soon) && row.attempt == 1);
        (rows.len() == count).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn arrivals_outside_their_window_are_postponed_without_waiting_for_the_rate() {
    let (closed, _) = closed_window();
    let open = closed.replace("UTC", "Etc/GMT-6");
    for (window, fields) in [(closed, json!({})), (open, json!({ "time_zone": "UTC" }))] {
        let world = World::new().await;
        let config = paced(&world, &window);
        let worker = world.start(&config).await;
        let publisher = world.publisher(&config).await;
        // More than the prefetch, several times over.
        for n in 0..400 {
            publisher
                .json("sms", &message(&format!("k{n}"), fields.clone()))
                .await;
        }
        wait_until_postponed(&world, 400).await;
        let explained = world.nuncio(&config, &["explain", "k399"]).await;
        assert!(
            explained.stdout.contains("`send_window` to open"),
            "{explained:?}"
        );
        assert_eq!(delivered(&world).await, 0);
        worker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn due_streams_are_postponed_behind_a_paced_backlog_whose_window_is_open() {
    for ordering in ["latest", "strict"] {
        let world = World::new().await;
        let config = paced(
            &world,
            &format!("{}\nordering = {ordering:?}", closed_window().0),
        );
        let worker = world.start(&config).await;
        let publisher = world.publisher(&config).await;
        let later = Utc::now() + TimeDelta::hours(1);
        for n in 0..260 {
            let zone = if n < 250 { "Etc/GMT-6" } else { "UTC" };
            let fields =
                json!({ "time_zone": zone, "send_at": later, "stream": format!("s{n}"), "seq": 1 });
            publisher
                .json("sms", &message(&format!("{zone}/{n}"), fields))
                .await;
        }
        wait_until("all are scheduled", async || {
            let rows = world.rows().await;
            (rows.iter().filter(|row| row.due_at.is_some()).count() == 260).then_some(())
        })
        .await;
        let due = "update entry set due_at = now() - case when key like 'UTC%' then interval '0s' else '1 min' end";
        execute(&world, due).await;
        wait_until_postponed(&world, 10).await;
        worker.stop().await;
    }
}
