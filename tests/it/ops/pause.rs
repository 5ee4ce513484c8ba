//! `nuncio pause` and `nuncio resume`, which apply to all workers.

use std::time::Duration;

use nuncio::domain::phase::Phase::{Queued, Sending, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{Fault, Settings};
use serde_json::{Value, json};

use crate::harness::wording::{lines_with, normalize};
use crate::harness::{
    Audit, Channel, Config, Exit, Row, Sandbox, Supports, Worker, World, body, wait_until,
};

async fn pause(world: &World, config: &Config, more: &[&str]) -> Exit {
    let line = ["pause", "--reason", "wrong texts", "--by", "ann", "--yes"];
    let result = world.nuncio(config, &[&line[..], more].concat()).await;
    assert_eq!(result.code, Some(0), "{result:?}");
    result
}

async fn resume(world: &World, config: &Config, more: &[&str]) {
    let line = ["resume", "--by", "ben"];
    let result = world.nuncio(config, &[&line[..], more].concat()).await;
    assert_eq!(result.code, Some(0), "{result:?}");
}

/// Waits until a worker has seen the pause, and asserts that it raises no alert.
async fn wait_for_pause(worker: &mut Worker, gauge: &str) {
    wait_until("the worker sees the pause", async || {
        (worker.metrics().await.sum(gauge, "") == 1.0).then_some(())
    })
    .await;
    let metrics = worker.metrics().await;
    for alert_gauge in ["nuncio_channel_paused", "nuncio_provider_closed"] {
        assert_eq!(metrics.sum(alert_gauge, ""), 0.0, "{alert_gauge}");
    }
    assert_eq!(worker.readiness().await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_worker_sends_on_a_paused_channel_until_it_is_resumed() {
    let world = World::new().await;
    let channel = |name| Channel::new(name, AtMostOnce, Supports::Nothing).concurrency(4);
    let config = world
        .config()
        .channel(channel("sms"))
        .channel(channel("otp"));
    let publisher = world.publisher(&config).await;
    let mut workers = [world.start(&config).await, world.start(&config).await];
    // One message is in flight, and one is scheduled.
    let in_flight = World::reference("sms", "under way");
    world.sandbox.script([(in_flight, vec![Fault::Hang])]).await;
    publisher.send("sms", "under way").await;
    let mut later = body("sms", "later");
    later["send_at"] = "9999-12-31T23:59:59Z".into();
    publisher.json("sms", &later).await;
    let is_queued = |row: &Row| row.phase == Queued;
    world
        .wait_for_row("is queued", "sms", "later", is_queued)
        .await;
    world.sandbox.wait_for_sends(in_flight, 1).await;

    let output = pause(&world, &config, &["--channel", "sms", "--for", "2h"]).await;
    insta::assert_snapshot!(lines_with(&output.stdout, "sms: "), @"sms: 1 scheduled for later.");
    for worker in &mut workers {
        wait_for_pause(worker, "nuncio_channel_paused_by_hand").await;
        wait_until("readiness lists the paused channel", async || {
            let ready = worker.readiness().await.json();
            (ready["paused_by_hand"] == json!(["sms"])).then_some(())
        })
        .await;
    }
    let queue = config.queue("sms");
    let depth = async || world.broker.queues().await[&queue];
    wait_until("the queue has no consumers", async || {
        (depth().await.1 == 0).then_some(())
    })
    .await;
    sqlx::query("update entry set due_at = now() where key = 'later'")
        .execute(&world.database.pool)
        .await
        .expect("the update succeeds");
    for key in 0..20 {
        publisher.send("sms", &format!("held {key}")).await;
        publisher.send("otp", &format!("{key}")).await;
    }
    // The request in flight completes, and the other channel keeps sending.
    world.sandbox.release().await;
    let is_sent = |row: &Row| row.phase == Sent;
    world
        .wait_for_row("is sent", "sms", "under way", is_sent)
        .await;
    for key in 0..20 {
        let key = key.to_string();
        world.wait_for_row("is sent", "otp", &key, is_sent).await;
    }
    assert_eq!(world.sandbox.summary().await["sent"], 21);
    assert_eq!(world.row("sms", "later").await.attempt, 0);
    assert_eq!(depth().await, (20, 0), "new messages stay in the queue");

    // Every status command shows the pause.
    let listed = world.nuncio(&config, &["list", "--json"]).await;
    let listed: Value = serde_json::from_str(&listed.stdout).expect("JSON");
    assert_eq!(listed["paused"][0]["by"], "ann");
    assert_eq!(listed["waiting"][0]["messages"], 20, "{listed:#}");
    assert_eq!(listed["waiting"][0]["rows"], 1, "{listed:#}");
    for line in [
        &["list", "--stuck"][..],
        &["explain", "later", "--channel", "sms"],
        &["check"],
    ] {
        let output = world.nuncio(&config, line).await.stdout;
        assert!(output.contains("wrong texts"), "{line:?}: {output}");
    }

    resume(&world, &config, &[]).await;
    world.wait_until_terminal(42).await;
    assert_eq!(world.sandbox.summary().await["sent"], 42);
    for mut worker in workers {
        worker.wait_for_log("channel resumed").await;
        worker.stop().await;
    }
    for line in ["channel paused by an operator", "channel resumed"] {
        assert_eq!(world.count_log_lines(line), 2, "once per worker: {line}");
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_provider_fails_over_until_it_is_resumed() {
    let world = World::new().await;
    let spare = Sandbox::serve(Settings::default()).await;
    let channel =
        Channel::new("sms", AtMostOnce, Supports::Nothing).fallback("spare", spare.address);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start(&config).await;
    let output = pause(&world, &config, &["--provider", "sms"]).await;
    insta::assert_snapshot!(normalize(&output.stdout), @r"
    Provider sms will receive no requests until it is resumed. No channel stops: none depends on it alone.
    Paused by ann. Workers stop within 2 seconds, or one database statement if that takes longer, and complete requests in flight.
    To resume: nuncio resume --provider sms
    ");
    wait_for_pause(&mut worker, "nuncio_provider_paused_by_hand").await;
    publisher.send("sms", "a").await;
    world.wait_until_terminal(1).await;
    assert_eq!(world.row("sms", "a").await.provider, "spare");
    resume(&world, &config, &["--provider", "sms"]).await;
    wait_until("the worker sees the resume", async || {
        let metrics = worker.metrics().await;
        let paused = metrics.sum("nuncio_provider_paused_by_hand", "");
        (paused == 0.0).then_some(())
    })
    .await;
    publisher.send("sms", "b").await;
    world.wait_until_terminal(2).await;
    assert_eq!(world.row("sms", "b").await.provider, "sms");
    worker.stop().await;
    let audit = Audit {
        sent_elsewhere: spare.counts().await,
        ..Audit::default()
    };
    world.audit_with(&config, &audit).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_in_doubt_on_a_paused_channel_are_looked_up_but_not_replayed() {
    let world = World::new().await;
    let channel = |name, supports| Channel::new(name, AtLeastOnce, supports).timeouts("5s", "60s");
    let config = world
        .config()
        .channel(channel("repeats", Supports::Replay))
        .channel(channel("looks", Supports::Lookup));
    let publisher = world.publisher(&config).await;
    let mut worker = world.start_with_roles(&config, "worker").await;
    let names = ["repeats", "looks"];
    let references = names.map(|name| World::reference(name, "a"));
    let hang = references.map(|reference| (reference, vec![Fault::Hang]));
    world.sandbox.script(hang).await;
    for (name, reference) in names.into_iter().zip(references) {
        publisher.send(name, "a").await;
        world.sandbox.wait_for_sends(reference, 1).await;
    }
    worker.kill().await;
    for name in names {
        pause(&world, &config, &["--channel", name]).await;
    }
    world.advance_time(Duration::from_mins(2)).await;
    let result = world.reconcile(&config, &[]).await;
    assert_eq!(result.code, Some(0), "{result:?}");
    let looked_up = world.row("looks", "a").await;
    assert_eq!(looked_up.phase, Sent, "the log has it");
    let held = world.row("repeats", "a").await;
    assert_eq!((held.phase, held.sends), (Sending, 1));
    let shown = pause(&world, &config, &["--channel", "repeats", "--dry-run"]).await;
    assert!(shown.stdout.contains("repeats: 1 in doubt"), "{shown:?}");
    assert_eq!(
        world
            .sandbox
            .requests_for(references[0])
            .await
            .requests
            .len(),
        1
    );
    resume(&world, &config, &["--channel", "repeats"]).await;
    world.advance_time(Duration::from_mins(2)).await;
    world.reconcile(&config, &[]).await;
    assert_eq!(world.row("repeats", "a").await.phase, Sent);
    // If the kill came before an ack, a worker has to drop the copy in the queue.
    resume(&world, &config, &["--channel", "looks"]).await;
    let worker = world.start_with_roles(&config, "worker").await;
    world.audit(&config).await;
    worker.stop().await;
}

#[tokio::test]
async fn a_pause_warns_of_expiring_messages_and_rejects_invalid_arguments() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    for (key, expires) in [("soon", "1 hour"), ("late", "3 hours")] {
        let mut message = body("sms", key);
        message["send_at"] = "9999-12-30T23:59:59Z".into();
        publisher.json("sms", &message).await;
        let is_queued = |row: &Row| row.phase == Queued;
        world.wait_for_row("is queued", "sms", key, is_queued).await;
        sqlx::query(
            "update entry set due_at = now(), expires_at = now() + $2::interval where key = $1",
        )
        .bind(key)
        .bind(expires)
        .execute(&world.database.pool)
        .await
        .expect("the statement succeeds");
    }
    worker.stop().await;
    let reason = ["pause", "--reason", "a test", "--by", "ann"];
    let run = async |more: &[&str]| world.nuncio(&config, &[&reason[..], more].concat()).await;
    let plan = run(&["--channel", "sms", "--for", "2h", "--dry-run"]).await;
    assert_eq!(plan.code, Some(0), "{plan:?}");
    for time in ["06:00Z", "2h"] {
        let plan = run(&["--channel", "sms", "--until", time, "--dry-run"]).await;
        let list = world.nuncio(&config, &["list", "--since", time]).await;
        assert_eq!((plan.code, list.code), (Some(0), Some(0)), "{time}");
    }
    let mut errors = Vec::new();
    for (line, code) in [
        (&["--channel", "smss"][..], 64),
        (&["--channel", "sms"], 64),
        (&["--channel", "sms", "--until", "2001-01-01 06:00"], 64),
        (&["--channel", "sms", "--until", "tomorrow"], 2),
        (&[], 2),
    ] {
        let result = run(line).await;
        assert_eq!(result.code, Some(code), "{result:?}");
        // Without clap's usage and hint, which follow a blank line.
        errors.extend(result.stderr.split("\n\n").next().map(normalize));
    }
    insta::assert_snapshot!(errors.join("\n"), @r#"
    nuncio: there is no channel "smss": did you mean sms? There is only sms
    nuncio: cannot ask for confirmation here: use --yes
    nuncio: that time is in the past: it is now TIME (UTC)
    error: invalid value 'tomorrow' for '--until <TIME>': expected a duration with a unit, such as 500ms, 10s, 5m, 24h or 30d; or a time in UTC, such as 06:00 or "TIME"
    error: the following required arguments were not provided:
      <--channel <NAME>|--provider <NAME>>
    "#);
    let result = world.nuncio(&config, &["resume", "--by", "ann"]).await;
    assert_eq!(
        (result.code, &*result.stdout),
        (Some(3), "Nothing is paused.\n")
    );
}
