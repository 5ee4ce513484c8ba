//! `ordering = "latest"`: late messages are recorded as superseded.

use nuncio::domain::phase::Phase::{Parked, Queued, Sent, Superseded, Unconfirmed};
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::stream_message;
use crate::harness::wording::{lines_with, normalize};
use crate::harness::{Channel, Config, Row, Supports, World, recipient, wait_until};

fn latest(world: &World, policy: Policy, supports: Supports) -> Config {
    let channel = Channel::new("sms", policy, supports).setting("ordering = \"latest\"");
    world.config().channel(channel)
}

/// Makes every queued row due.
async fn due_now(world: &World) {
    sqlx::query("update entry set due_at = now() where phase = 'queued'")
        .execute(&world.database.pool)
        .await
        .expect("the statement succeeds");
}

async fn requests(world: &World, key: &str) -> usize {
    let arrived = world
        .sandbox
        .requests_for(World::reference("sms", key))
        .await;
    arrived.requests.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_message_is_superseded_whether_it_is_retried_or_arrives_late() {
    let world = World::new().await;
    // The test triggers each retry.
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing)
        .setting("retry = { first = \"1h\", longest = \"1h\" }")
        .setting("ordering = \"latest\"");
    let config = world.config().channel(channel);
    let script = [(recipient("on"), vec![Fault::Refuse503; 3])];
    world.sandbox.script(script).await;
    let mut workers = [world.start(&config).await, world.start(&config).await];
    let publisher = world.publisher(&config).await;

    // Refused until the newer message is sent. The next retry would be accepted.
    publisher
        .json("sms", &stream_message("alarm", 1, "on"))
        .await;
    for refusals in 1..=3 {
        let refused = |row: &Row| row.phase == Queued && row.sends == refusals;
        world.wait_for_row("refused", "sms", "on", refused).await;
        if refusals == 3 {
            publisher
                .json("sms", &stream_message("alarm", 2, "off"))
                .await;
            world
                .wait_for_row("sent", "sms", "off", |row| row.phase == Sent)
                .await;
        }
        due_now(&world).await;
    }
    let on = world
        .wait_for_row("final", "sms", "on", |row| row.phase.is_final())
        .await;
    assert_eq!(on.phase, Superseded);
    let history = world.history("sms", "on").await;
    let last = history.last().expect("a history entry");
    insta::assert_snapshot!(last.detail, @"superseded by a newer notification of its stream: not sent again");

    // The newer message arrives first, then an older one, one with the same position, and two duplicates.
    publisher
        .json("sms", &stream_message("door", 2, "closed"))
        .await;
    world
        .wait_for_row("sent", "sms", "closed", |row| row.phase == Sent)
        .await;
    for (seq, key) in [(1, "open"), (2, "ajar"), (2, "closed"), (1, "open")] {
        publisher
            .json("sms", &stream_message("door", seq, key))
            .await;
    }
    // Wait here, or the next message could supersede the tie before it is evaluated.
    for key in ["open", "ajar"] {
        let is_final = |row: &Row| row.phase.is_final();
        world.wait_for_row("final", "sms", key, is_final).await;
    }
    // This skips three positions, which does not affect another stream.
    publisher
        .json("sms", &stream_message("door", 6, "locked"))
        .await;
    publisher
        .json("sms", &stream_message("window", 1, "window"))
        .await;
    world.wait_until_terminal(7).await;
    for (key, phase) in [
        ("off", Sent),
        ("closed", Sent),
        ("open", Superseded),
        ("ajar", Superseded),
        ("locked", Sent),
        ("window", Sent),
    ] {
        assert_eq!(world.row("sms", key).await.phase, phase, "{key}");
    }
    assert_eq!(requests(&world, "open").await, 0);
    assert_eq!(requests(&world, "ajar").await, 0);
    assert_eq!(
        world.sandbox.counts().await[&World::reference("sms", "on").to_string()],
        0
    );

    let ended = world.nuncio(&config, &["explain", "open"]).await;
    insta::assert_snapshot!(lines_with(&ended.stdout, "number 1"), @r"
    stream door, number 1
    It is number 1 in its stream, which has already reached 6.
    ");
    let mut count = async |name: &str, label: &str| {
        let [one, two] = &mut workers;
        one.metrics().await.sum(name, label) + two.metrics().await.sum(name, label)
    };
    let gaps = "nuncio_stream_gaps_total";
    // Duplicates do not count as late. The last one may still be queued when all rows are final.
    wait_until("3 gaps opened, 1 filled, and 2 duplicates", async || {
        let opened = count(gaps, "result=\"opened\"").await;
        let filled = count(gaps, "result=\"filled\"").await;
        let duplicates = count("nuncio_duplicates_dropped_total", "").await;
        ((opened, filled, duplicates) == (3.0, 1.0, 2.0)).then_some(())
    })
    .await;
    for worker in workers {
        worker.stop().await;
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_message_in_doubt_blocks_nothing_and_is_never_resent() {
    for (policy, supports, fault, phase) in [
        // At-least-once would resend it if it were still the newest.
        (
            AtLeastOnce,
            Supports::Nothing,
            Fault::CutAfterAccept,
            Unconfirmed,
        ),
        (AtMostOnce, Supports::Lookup, Fault::CutAfterAccept, Sent),
        // Certainly not sent. A replay under its key would send it now.
        (
            AtLeastOnce,
            Supports::ReplayAndLookup,
            Fault::Drop,
            Superseded,
        ),
    ] {
        let world = World::new().await;
        let config = latest(&world, policy, supports);
        world.sandbox.script([(recipient("on"), vec![fault])]).await;
        let worker = world.start_with_roles(&config, "worker").await;
        let other = world.start_with_roles(&config, "worker").await;
        let publisher = world.publisher(&config).await;
        publisher
            .json("sms", &stream_message("alarm", 1, "on"))
            .await;
        world
            .wait_for_row("in doubt", "sms", "on", |row| row.doubt_since.is_some())
            .await;
        publisher
            .json("sms", &stream_message("alarm", 2, "off"))
            .await;
        world
            .wait_for_row("sent", "sms", "off", |row| row.phase == Sent)
            .await;
        let resolver = world.start_with_roles(&config, "resolver").await;
        world.wait_until_terminal(2).await;
        let on = world.row("sms", "on").await;
        assert_eq!((on.phase, on.possible_duplicates), (phase, 0), "{fault:?}");
        assert_eq!(requests(&world, "on").await, 1, "{fault:?}");
        for process in [worker, other, resolver] {
            process.stop().await;
        }
        world.audit(&config).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_cannot_resend_a_superseded_message() {
    let world = World::new().await;
    let config = latest(&world, AtMostOnce, Supports::Nothing);
    let lost = |key| (recipient(key), vec![Fault::Drop]);
    world.sandbox.script([lost("on"), lost("open")]).await;
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for (stream, key) in [("alarm", "on"), ("door", "open")] {
        publisher.json("sms", &stream_message(stream, 1, key)).await;
        world
            .wait_for_row("parked", "sms", key, |row| row.phase == Parked)
            .await;
    }
    let resend = async |key| {
        let arguments = [
            "resolve",
            key,
            "--channel",
            "sms",
            "--resend",
            "--yes",
            "--by",
            "ann",
            "--reason",
            "page 4711",
        ];
        world.nuncio(&config, &arguments).await
    };
    publisher
        .json("sms", &stream_message("alarm", 2, "off"))
        .await;
    world
        .wait_for_row("sent", "sms", "off", |row| row.phase == Sent)
        .await;
    let ended = resend("on").await;
    assert_eq!(ended.code, Some(3), "{}", ended.stdout);
    insta::assert_snapshot!(normalize(&ended.stdout), @"on on sms: Nothing was changed. Its stream has already reached 2, so it cannot be sent again. To close it, use --close. If you have proof that it was sent, use --sent.");
    assert_eq!(world.row("sms", "on").await.phase, Parked);

    // A resend that was requested before the newer message arrived, but is still pending.
    worker.stop().await;
    let ended = resend("open").await;
    assert_eq!(ended.code, Some(0), "{}", ended.stdout);
    sqlx::query("update entry set due_at = now() + interval '1 hour' where key = 'open'")
        .execute(&world.database.pool)
        .await
        .expect("the statement succeeds");
    let worker = world.start(&config).await;
    publisher
        .json("sms", &stream_message("door", 2, "closed"))
        .await;
    world
        .wait_for_row("sent", "sms", "closed", |row| row.phase == Sent)
        .await;
    due_now(&world).await;
    world.wait_until_terminal(4).await;
    assert_eq!(world.row("sms", "open").await.phase, Unconfirmed);
    assert_eq!(requests(&world, "open").await, 1);
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduled_message_enters_its_stream_when_it_is_due() {
    let world = World::new().await;
    let config = latest(&world, AtMostOnce, Supports::Nothing);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let later = |stream: &str, seq, key: &str| {
        let mut message = stream_message(stream, seq, key);
        message["send_at"] = json!("9999-12-31T23:59:59Z");
        message
    };
    publisher.json("sms", &later("visit", 5, "reminder")).await;
    publisher.json("sms", &later("trip", 5, "packing")).await;
    for (stream, seq, key) in [("visit", 4, "booked"), ("trip", 6, "cancelled")] {
        publisher
            .json("sms", &stream_message(stream, seq, key))
            .await;
        world
            .wait_for_row("sent", "sms", key, |row| row.phase == Sent)
            .await;
    }
    // Their claims may end after those of what came behind them.
    for key in ["reminder", "packing"] {
        world
            .wait_for_row("waiting", "sms", key, |row| row.phase == Queued)
            .await;
    }
    due_now(&world).await;
    world.wait_until_terminal(4).await;
    assert_eq!(world.row("sms", "reminder").await.phase, Sent);
    assert_eq!(world.row("sms", "packing").await.phase, Superseded);
    worker.stop().await;
    world.audit(&config).await;
}
