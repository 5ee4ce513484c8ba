//! A rule's cancellation stops a notification that a worker or the resolver holds.

use nuncio::domain::phase::Phase::{Cancelled, Parked, Sent, Suppressed, Unconfirmed};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::{ANN, delivered, lock, lose_requests, message, run, wait_for_stale_facts};
use crate::harness::rules::wait_for_count;
use crate::harness::{Channel, Config, Supports, Worker, World};

const RULES: &str = "same_text_within = '10m'
[[channels.sms.rules]]\nwhen = 'event.cancel is defined'\ncancel = true\nkey = '{{ event.cancel }}'
[[channels.sms.rules]]\nkey = '{{ event.key }}'\nto = '{{ event.to }}'\ntext = 'Hi'";

fn config(world: &World, supports: Supports) -> Config {
    let channel = Channel::new("sms", AtLeastOnce, supports).with_punctual_log();
    world.config().channel(channel.setting(RULES))
}

async fn cancel(world: &World, config: &Config, worker: &mut Worker) {
    let publisher = world.publisher(config).await;
    publisher.json("sms", &json!({"cancel": "k"})).await;
    wait_for_count(worker, "nuncio_cancel_events_total", 1.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_event_stops_a_claim_that_waits_and_the_retry_of_a_request_in_flight() {
    for requests in [0, 1] {
        let world = World::new().await;
        let config = config(&world, Supports::Nothing).pool(4);
        let faults = vec![Fault::Refuse503, Fault::Ok];
        let reference = World::reference("sms", "k");
        world.sandbox.script([(reference, faults)]).await;
        let mut worker = world.start(&config).await;
        let mut blocker = lock(&world, "lock recent_text in exclusive mode").await;
        let publisher = world.publisher(&config).await;
        publisher.json("sms", &json!({"key": "k", "to": ANN})).await;
        world.wait_for_row("claimed", "sms", "k", |_| true).await;
        if requests == 0 {
            wait_for_stale_facts(&world).await;
        } else {
            // The request starts, and its outcome cannot be written.
            let row = lock(&world, "select from entry for no key update").await;
            std::mem::replace(&mut blocker, row)
                .rollback()
                .await
                .unwrap();
            world.sandbox.wait_for_requests(reference, 1).await;
        }
        cancel(&world, &config, &mut worker).await;
        blocker.rollback().await.unwrap();
        let row = &world.wait_until_terminal(1).await[0];
        assert_eq!((row.phase, row.sends), (Cancelled, requests));
        assert_eq!(delivered(&world).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_event_stops_the_replay_or_resend_of_a_message_in_doubt() {
    for (supports, phase) in [
        (Supports::Replay, Unconfirmed),
        (Supports::Lookup, Cancelled),
    ] {
        let world = World::new().await;
        let config = config(&world, supports);
        lose_requests(&world, &config, &[message("k", json!({}))]).await;
        let mut worker = world.start_with_roles(&config, "worker").await;
        cancel(&world, &config, &mut worker).await;
        let _resolver = world.start_with_roles(&config, "resolver").await;
        let row = &world.wait_until_terminal(1).await[0];
        assert_eq!((row.phase, row.possible_duplicates), (phase, 0));
        assert_eq!(delivered(&world).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_event_closes_a_parked_message_and_keeps_its_doubt() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel.setting(RULES));
    lose_requests(&world, &config, &[message("k", json!({}))]).await;
    let mut worker = world.start(&config).await;
    world
        .wait_for_row("parked", "sms", "k", |row| row.phase == Parked)
        .await;
    cancel(&world, &config, &mut worker).await;
    let row = world.row("sms", "k").await;
    assert_eq!((row.phase, row.doubt_since.is_some()), (Unconfirmed, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_event_for_a_row_that_a_restore_lost_does_not_report_it_as_unsent() {
    let world = World::new().await;
    let config = config(&world, Supports::Nothing);
    let worker = world.start(&config).await;
    let backup = world.database.dump().await;
    let publisher = world.publisher(&config).await;
    let event = json!({"key": "k", "to": ANN});
    publisher.json("sms", &event).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);
    worker.stop().await;
    world.database.restore(&backup).await;

    let mut worker = world.start(&config).await;
    cancel(&world, &config, &mut worker).await;
    publisher.json("sms", &event).await;
    wait_for_count(&mut worker, "nuncio_duplicates_dropped_total", 1.0).await;
    assert_eq!(world.row("sms", "k").await.phase, Unconfirmed);
    assert_eq!(delivered(&world).await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operators_resend_of_a_cancelled_key_is_declined() {
    let world = World::new().await;
    let config = config(&world, Supports::Nothing);
    let mut worker = world.start(&config).await;
    let suppress = format!("suppress add {ANN} --reason STOP");
    run(&world, &config, &suppress).await;
    let publisher = world.publisher(&config).await;
    publisher.json("sms", &json!({"key": "k", "to": ANN})).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Suppressed);
    cancel(&world, &config, &mut worker).await;
    let resend = "resolve k --channel sms --resend --yes --by ann --reason r";
    let arguments: Vec<&str> = resend.split(' ').collect();
    let ended = world.nuncio(&config, &arguments).await;
    let output = ended.stdout + &ended.stderr;
    assert!(output.contains("its key was cancelled"), "{output}");
    assert_eq!(world.row("sms", "k").await.phase, Suppressed);
}
