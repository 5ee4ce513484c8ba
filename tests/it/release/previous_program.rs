//! An upgrade from the real program of the previous release.

use std::path::PathBuf;
use std::time::Duration;

use nuncio::domain::phase::Phase::{Cancelled, Parked, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;
use serde_json::{Value, json};

use super::leftovers::texts;
use super::schema::describe_schema;
use crate::harness::Supports::{FuzzyLookup, Lookup, Nothing, Replay, Tombstone};
use crate::harness::{Channel, Config, Worker, World, body, execute, recipient, tools, wait_until};

/// Lets the gate take every registered process for dead, without waiting 15 s.
const AGE_HEARTBEATS: &str = "update process set seen_at = seen_at - interval '15 seconds'";

async fn previous_program() -> PathBuf {
    let mut script = tokio::process::Command::new(tools::script("previous-release"));
    let output = script.arg("dev").output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().into()
}

/// Starts the previous release on a ledger and queues that it creates. It would refuse the queues of this release.
async fn start_previous(world: &World, config: &Config) -> Worker {
    execute(world, "drop schema public cascade; create schema public").await;
    world
        .start_binary(&previous_program().await, config, &[])
        .await
}

/// Kills the previous release with two requests in flight for each kind of provider and policy, of which the provider
/// has accepted one. A third message waits in RabbitMQ. Returns how each ends, with or without an upgrade.
async fn crash_and_finish(upgrades: bool) -> Vec<String> {
    let world = World::new().await;
    let mut config = world.config();
    for supports in [Nothing, Replay, Lookup, FuzzyLookup, Tombstone] {
        for policy in [AtMostOnce, AtLeastOnce] {
            let name = format!("{supports:?}-{policy}").to_lowercase();
            config = config.channel(Channel::new(&name, policy, supports).with_punctual_log());
        }
    }
    let mut old = start_previous(&world, &config).await;
    let publisher = world.publisher(&config).await;
    let publish = async |channel: &str, key: &str| {
        // Distinct recipients, so that a lookup by recipient finds only one message.
        let mut message = body(channel, key);
        message["to"] = recipient(&format!("{channel}/{key}")).into();
        publisher.json(channel, &message).await;
    };
    for channel in &config.channels {
        for (key, fault) in [("accepted", Fault::Hang), ("lost", Fault::HangBefore)] {
            let id = World::reference(&channel.name, key);
            world.sandbox.script([(id, vec![fault])]).await;
            publish(&channel.name, key).await;
            world.sandbox.wait_for_requests(id, 1).await;
        }
    }
    if upgrades {
        let refused = world.nuncio(&config, &["migrate"]).await;
        assert_eq!(refused.code, Some(2), "{refused:?}");
        let name = format!("(pid {})", old.id());
        assert!(refused.stderr.contains(&name), "{refused:?}");
    }
    old.kill().await;
    // A heartbeat in flight could undo `AGE_HEARTBEATS`.
    world.database.terminate_program_sessions().await;
    for channel in &config.channels {
        publish(&channel.name, "waiting").await;
    }

    execute(&world, AGE_HEARTBEATS).await;
    if upgrades {
        // The dead worker's leases are still running.
        let migrated = world.nuncio(&config, &["migrate"]).await;
        assert_eq!(migrated.code, Some(0), "{migrated:?}");
    }
    world.age_leases(Duration::from_mins(1)).await;
    let worker = if upgrades {
        world.start(&config).await
    } else {
        let program = previous_program().await;
        world.start_binary(&program, &config, &[]).await
    };
    let rows = world.wait_until_terminal(3 * config.channels.len()).await;
    worker.stop().await;
    for phase in [Sent, Parked] {
        assert!(rows.iter().any(|row| row.phase == phase), "{rows:?}");
    }
    let mut results = Vec::new();
    for row in rows {
        let copies = world.sandbox.requests_for(row.id).await.accepted;
        results.push(format!(
            "{} {}: {} by {:?}, {copies} copies, {} counted",
            row.channel, row.key, row.phase, row.settled_by, row.possible_duplicates
        ));
    }
    results
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_in_flight_of_a_killed_previous_release_end_as_they_would_have_without_the_upgrade()
 {
    let (upgraded, unchanged) = tokio::join!(crash_and_finish(true), crash_and_finish(false));
    assert_eq!(upgraded, unchanged);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_previous_release_sends_nothing_if_it_was_frozen_during_the_migration_and_cannot_start()
{
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Nothing));
    let mut old = start_previous(&world, &config).await;
    let publisher = world.publisher(&config).await;
    let mut scheduled = body("sms", "scheduled");
    scheduled["send_at"] = "2999-01-01T00:00:00Z".into();
    publisher.json("sms", &scheduled).await;
    world
        .wait_for_row("exists", "sms", "scheduled", |_| true)
        .await;
    wait_until("it has registered", async || {
        (execute(&world, "select from process").await == 1).then_some(())
    })
    .await;
    old.suspend();
    // Its sessions and prepared statements survive. A heartbeat in flight could undo `AGE_HEARTBEATS`.
    execute(&world, "update process set stopped_at = now()").await;
    let migrated = world.nuncio(&config, &["migrate"]).await;
    assert_eq!(migrated.code, Some(0), "{migrated:?}");

    execute(&world, "update entry set send_at = now(), due_at = now()").await;
    publisher.send("sms", "new").await;
    old.resume();
    old.wait_for_log("cannot write to the database").await;
    wait_until("it is unready", async || {
        (old.readiness().await.status == 503).then_some(())
    })
    .await;
    old.kill().await;
    for command in ["run", "migrate", "check"] {
        let mut program = tokio::process::Command::new(previous_program().await);
        program.args([command, "--config"]).arg(world.file(&config));
        let output = program.kill_on_drop(true).output().await.unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let is_refused = !output.status.success() && text.contains("schema is newer");
        assert!(is_refused, "{command}: {text}");
    }
    for key in ["scheduled", "new"] {
        let arrivals = world.sandbox.requests_for(World::reference("sms", key));
        assert_eq!(arrivals.await.accepted, 0, "{key}");
    }

    let worker = world.start(&config).await;
    for row in world.wait_until_terminal(2).await {
        assert_eq!((row.phase, row.sends), (Sent, 1), "{row:?}");
    }
    worker.stop().await;
    world.audit(&config).await;
}

/// Holds a migration after all of its statements, until the advisory lock 1 is free.
const HOLD_MIGRATION: &str = "
    create function hold() returns trigger language plpgsql set lock_timeout = 0 as
        'begin perform pg_advisory_xact_lock(1); return new; end';
    create trigger hold before insert on _sqlx_migrations for each row when (new.version = VERSION)
        execute function hold()";

#[tokio::test(flavor = "multi_thread")]
async fn the_previous_release_still_runs_after_a_killed_migration_which_can_then_be_completed() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Nothing));
    let versions = "select version::text from nuncio_migration m order by m.version";
    let mut pending = texts(&world, versions).await;
    let old = start_previous(&world, &config).await;
    let publisher = world.publisher(&config).await;
    publisher.send("sms", "before").await;
    world.wait_until_terminal(1).await;
    old.stop().await;
    let applied = texts(&world, versions).await;
    pending.retain(|version| !applied.contains(version));
    let (total, last) = (pending.len(), pending.last().unwrap());
    let schema = describe_schema(&world).await;

    execute(&world, HOLD_MIGRATION.replace("VERSION", last)).await;
    let mut session = world.database.session().await;
    let lock = sqlx::raw_sql("select pg_advisory_lock(1)");
    lock.execute(&mut session).await.unwrap();
    let mut killed = world.spawn_command(&config, &["migrate"]);
    let progress = format!("applying migration {total} of {total} (");
    killed.wait_for_log(&progress).await;
    world.database.wait_for_blocked_session("it is held").await;
    killed.kill().await;
    drop(session);
    // Waits for the locks of the killed transaction.
    execute(&world, "drop function hold cascade").await;
    assert_eq!(describe_schema(&world).await, schema);
    assert_eq!(texts(&world, versions).await, applied);

    let program = previous_program().await;
    let old = world.start_binary(&program, &config, &[]).await;
    publisher.send("sms", "between").await;
    world.wait_until_terminal(2).await;
    old.stop().await;

    let migrated = world.nuncio(&config, &["migrate", "--json"]).await;
    assert_eq!(migrated.code, Some(0), "{migrated:?}");
    let report: Value = serde_json::from_str(&migrated.stdout).unwrap();
    assert_eq!(report["migrations_applied"], total);
    let worker = world.start(&config).await;
    publisher.send("sms", "after").await;
    for row in world.wait_until_terminal(3).await {
        assert_eq!((row.phase, row.sends), (Sent, 1), "{row:?}");
    }
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_id_that_the_previous_release_stored_as_a_key_still_names_its_message() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Nothing));
    let old = start_previous(&world, &config).await;
    let publisher = world.publisher(&config).await;
    let publish = async |id: &str, changes: Value| {
        let stream = format!("of-{id}");
        let mut message = json!({"to": recipient(id), "text": "a", "stream": stream, "seq": 1});
        for (name, value) in changes.as_object().unwrap() {
            message[name] = value.clone();
        }
        let body = message.to_string();
        publisher.raw("sms", body.as_bytes(), Some(id)).await;
    };
    let wait_for_quarantine = async |expected: &[&str]| {
        wait_until("the quarantine has them", async || {
            let held = world.quarantine().await;
            let reasons = held.iter().map(|it| &*it.reason);
            reasons.eq(expected.iter().copied()).then_some(())
        })
        .await;
    };
    publish("sent", json!({})).await;
    world.wait_until_terminal(1).await;
    publish("moved", json!({"send_at": "2999-01-01T00:00:00Z"})).await;
    world.wait_for_row("exists", "sms", "moved", |_| true).await;
    publish("invalid", json!({"to": "nobody"})).await;
    wait_for_quarantine(&["bad_recipient"]).await;
    let mut cancel = tokio::process::Command::new(previous_program().await);
    let line = "cancel cancelled --channel sms --in-advance --by ann --reason test --yes --config";
    cancel.args(line.split(' ')).arg(world.file(&config));
    let cancelled = cancel.output().await.unwrap();
    assert!(cancelled.status.success(), "{cancelled:?}");
    old.stop().await;

    let run = async |line: &str| {
        let ended = world
            .nuncio(&config, &Vec::from_iter(line.split(' ')))
            .await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
    };
    run("migrate").await;
    publish("sent", json!({})).await;
    run("quarantine take --channel sms --key-prefix of-sent --by ann --reason test --yes").await;
    let taken = world.quarantine().await.pop().unwrap().id;
    run(&format!("quarantine release {taken} --by ann")).await;
    for id in ["sent", "cancelled", "invalid", "new"] {
        publish(id, json!({})).await;
    }
    let now = chrono::Utc::now().to_rfc3339();
    publish("moved", json!({"reschedule": true, "send_at": now})).await;
    publish("sent", json!({"text": "b"})).await;
    let worker = world.start(&config).await;
    wait_for_quarantine(&["bad_recipient", "taken_out", "key_conflict"]).await;
    let rows = world.wait_until_terminal(5).await;
    worker.stop().await;
    let mut rows = Vec::from_iter(rows.iter().map(|row| (&*row.key, row.phase, row.sends)));
    rows.sort_by_key(|(key, ..)| *key);
    let expected = [
        ("cancelled", Cancelled, 0),
        ("invalid", Sent, 1),
        ("moved", Sent, 1),
        ("of-new#1", Sent, 1),
        ("sent", Sent, 1),
    ];
    assert_eq!(rows, expected);
}
