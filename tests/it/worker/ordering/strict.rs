//! `ordering = "strict"`: a stream's messages are sent one at a time, and no wait is unbounded.

use nuncio::domain::message::identity::send_key;
use nuncio::domain::phase::Phase::{Cancelled, Parked, Queued, Sending, Sent, Superseded};
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use nuncio::domain::send::settle::Source;
use nuncio::ledger::Ledger;
use nuncio::ledger::transition::Move;
use nuncio::simulation::sandbox::Fault;

use super::stream_message;
use crate::harness::wording::lines_with;
use crate::harness::{Channel, Config, Supports, World, recipient, wait_until};

fn strict(world: &World, policy: Policy, supports: Supports) -> Config {
    let channel = Channel::new("sms", policy, supports)
        .setting("ordering = \"strict\"")
        .setting("gap_timeout = \"1h\"");
    world.config().channel(channel)
}

/// When the message's first request arrived, under any send key.
async fn arrival(world: &World, key: &str) -> String {
    for generation in 1..=world.row("sms", key).await.generation.unsigned_abs() {
        let reference = send_key("sms", key, generation);
        let arrived = world.sandbox.requests_for(reference).await;
        if let Some(first) = arrived.requests.first() {
            return first["at"].as_str().expect("a time").to_owned();
        }
    }
    panic!("{key} never arrived")
}

/// Expires the gap timeout of every waiting or in-doubt row.
async fn let_an_hour_pass(world: &World) {
    for statement in [
        "update entry set waits_since = waits_since - interval '1 h',
            doubt_since = doubt_since - interval '1 h', parked_at = parked_at - interval '1 h'",
        "update stream set look_at = now() where look_at is not null",
    ] {
        sqlx::query(statement)
            .execute(&world.database.pool)
            .await
            .expect("the statement succeeds");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_waits_until_its_predecessor_is_final_and_other_streams_continue() {
    let world = World::new().await;
    let config = strict(&world, AtMostOnce, Supports::Nothing);
    // The first message is refused once, and its retry hangs.
    let script = [(recipient("slow 1"), vec![Fault::Refuse503, Fault::Hang])];
    world.sandbox.script(script).await;
    let workers = [world.start(&config).await, world.start(&config).await];
    let publisher = world.publisher(&config).await;
    for seq in [3, 1, 2] {
        let message = stream_message("slow", seq, &format!("slow {seq}"));
        publisher.json("sms", &message).await;
    }
    let first = World::reference("sms", "slow 1");
    world.sandbox.wait_for_sends(first, 1).await;
    for seq in 1..=10 {
        for stream in ["a", "b", "c"] {
            let message = stream_message(stream, seq, &format!("{stream} {seq}"));
            publisher.json("sms", &message).await;
        }
    }
    publisher.send("sms", "without a stream").await;
    wait_until("the others are sent", async || {
        let rows = world.rows().await;
        let sent = rows.iter().filter(|row| row.phase == Sent).count();
        (sent == 31).then_some(())
    })
    .await;

    assert_eq!(world.row("sms", "slow 1").await.phase, Sending);
    for key in ["slow 2", "slow 3"] {
        let row = world.row("sms", key).await;
        assert_eq!((row.phase, row.due_at, row.sends), (Queued, None, 0));
    }
    let ended = world.nuncio(&config, &["explain", "slow 2"]).await;
    insta::assert_snapshot!(lines_with(&ended.stdout, "slow 1"), @"It has been waiting for its turn since TIME (SPAN). It is number 2 in its stream. The last one that had its turn is number 1 (slow 1), which is sending.");
    let ended = world.nuncio(&config, &["list", "--phase", "queued"]).await;
    assert_eq!(ended.stdout.matches("must go first").count(), 2);

    world.sandbox.release().await;
    world.wait_until_terminal(34).await;
    for stream in ["slow", "a", "b", "c"] {
        let last = if stream == "slow" { 3 } else { 10 };
        for seq in 2..=last {
            let before = arrival(&world, &format!("{stream} {}", seq - 1)).await;
            let after = arrival(&world, &format!("{stream} {seq}")).await;
            assert!(before < after, "{stream} {seq}: {before}, {after}");
        }
    }
    for worker in workers {
        worker.stop().await;
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_keep_their_order_when_a_worker_is_killed() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::ReplayAndLookup)
        .timeouts("5s", "11s")
        .setting("ordering = \"strict\"");
    let config = world.config().channel(channel);
    let mut killed = world.start(&config).await;
    let other = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let streams = ["a", "b", "c", "d", "e"];
    for seq in 1..=20 {
        for stream in streams {
            let message = stream_message(stream, seq, &format!("{stream} {seq}"));
            publisher.json("sms", &message).await;
        }
        if seq == 10 {
            killed.kill().await;
        }
    }
    world.wait_until_terminal(100).await;
    for stream in streams {
        for seq in 2..=20 {
            let before = arrival(&world, &format!("{stream} {}", seq - 1)).await;
            let after = arrival(&world, &format!("{stream} {seq}")).await;
            assert!(before < after, "{stream} {seq}: {before}, {after}");
        }
    }
    let rows = world.rows().await;
    assert!(rows.iter().all(|row| row.phase == Sent), "{rows:#?}");
    other.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_message_is_awaited_until_the_gap_timeout() {
    let world = World::new().await;
    let config = strict(&world, AtMostOnce, Supports::Nothing);
    let script = [(recipient("6"), vec![Fault::Drop])];
    world.sandbox.script(script).await;
    let mut workers = [world.start(&config).await, world.start(&config).await];
    let publisher = world.publisher(&config).await;
    let publish = async |seq: i64| {
        publisher
            .json("sms", &stream_message("s", seq, &seq.to_string()))
            .await
    };
    let is_sent = async |seq: i64| {
        let is_sent = |row: &crate::harness::Row| row.phase == Sent;
        world
            .wait_for_row("sent", "sms", &seq.to_string(), is_sent)
            .await
    };
    // A delayed message is not overtaken.
    publish(1).await;
    is_sent(1).await;
    publish(3).await;
    world.wait_for_row("waiting", "sms", "3", |_| true).await;
    publish(2).await;
    is_sent(3).await;
    assert!(arrival(&world, "2").await < arrival(&world, "3").await);

    // A message that arrives after the gap timeout is superseded.
    publish(5).await;
    world.wait_for_row("waiting", "sms", "5", |_| true).await;
    let_an_hour_pass(&world).await;
    is_sent(5).await;
    let history = world.history("sms", "5").await;
    insta::assert_snapshot!(history[0].detail, @"1 earlier in its stream did not arrive within 1h: sent without waiting longer");
    publish(4).await;
    world
        .wait_for_row("superseded", "sms", "4", |row| row.phase == Superseded)
        .await;

    // A parked message blocks the stream until the gap timeout.
    publish(6).await;
    publish(7).await;
    world
        .wait_for_row("parked", "sms", "6", |row| row.phase == Parked)
        .await;
    assert_eq!(world.row("sms", "7").await.phase, Queued);
    let_an_hour_pass(&world).await;
    is_sent(7).await;
    assert_eq!(world.row("sms", "6").await.phase, Parked);

    let mut count = async |result: &str| {
        let [one, two] = &mut workers;
        let name = "nuncio_turns_not_awaited_total";
        one.metrics().await.sum(name, result) + two.metrics().await.sum(name, result)
    };
    assert_eq!(count("missing").await, 1.0);
    assert_eq!(count("in_doubt").await, 1.0);
    for worker in workers {
        worker.stop().await;
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_advances_after_a_missed_handover_and_skips_cancelled_messages() {
    let world = World::new().await;
    let config = strict(&world, AtMostOnce, Supports::Nothing);
    world
        .sandbox
        .script([(recipient("1"), vec![Fault::Hang])])
        .await;
    let worker = world.start_with_roles(&config, "worker").await;
    let publisher = world.publisher(&config).await;
    for seq in 1..=3 {
        let message = stream_message("s", seq, &seq.to_string());
        publisher.json("sms", &message).await;
    }
    let first = World::reference("sms", "1");
    world.sandbox.wait_for_sends(first, 1).await;
    for seq in ["2", "3"] {
        world.wait_for_row("waiting", "sms", seq, |_| true).await;
    }
    let line = ["resolve", "2", "--channel", "sms", "--cancel", "--yes"];
    let reason = ["--by", "ann", "--reason", "page 4711"];
    let ended = world.nuncio(&config, &[&line[..], &reason].concat()).await;
    assert_eq!(ended.code, Some(0), "{}", ended.stdout);

    // Simulate a process that settles the row and dies before it advances the stream.
    let url = world.database.url.to_string();
    let ledger = Ledger::open(url.as_str()).expect("a valid URL");
    let sent = Move::new(first, 1, Sending, Sent)
        .expect("legal")
        .proof(Source::Response, None);
    let done = ledger.apply(&[sent]).await.expect("the query succeeds");
    assert_eq!(done.len(), 1);
    world
        .wait_for_row("sent", "sms", "3", |row| row.phase == Sent)
        .await;
    assert_eq!(world.row("sms", "2").await.phase, Cancelled);
    world.sandbox.release().await;
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_outage_longer_than_the_gap_timeout_preserves_the_order() {
    let world = World::new().await;
    let config = strict(&world, AtMostOnce, Supports::Nothing);
    let script = [("*", vec![Fault::Refuse503; 3])];
    world.sandbox.script(script).await;
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for seq in 1..=3 {
        let message = stream_message("s", seq, &seq.to_string());
        publisher.json("sms", &message).await;
    }
    world
        .wait_for_row("refused", "sms", "1", |row| row.last_text.is_some())
        .await;
    let_an_hour_pass(&world).await;
    world.wait_until_terminal(3).await;
    for seq in ["1", "2", "3"] {
        assert_eq!(world.row("sms", seq).await.phase, Sent);
    }
    assert!(arrival(&world, "1").await < arrival(&world, "2").await);
    assert!(arrival(&world, "2").await < arrival(&world, "3").await);
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_rows_are_sent_after_strict_ordering_is_turned_off() {
    let world = World::new().await;
    let mut config = strict(&world, AtMostOnce, Supports::Nothing);
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    // It would wait an hour for its predecessor.
    publisher.json("sms", &stream_message("s", 2, "2")).await;
    world.wait_for_row("waiting", "sms", "2", |_| true).await;
    worker.stop().await;
    config.channels[0].more.clear();
    let worker = world.start(&config).await;
    world.wait_until_terminal(1).await;
    assert_eq!(world.row("sms", "2").await.phase, Sent);
    worker.stop().await;
    world.audit(&config).await;
}
