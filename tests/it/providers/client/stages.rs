//! A request's outcome depends on the stage that it reached, not merely on whether it failed.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::Fault;

use crate::harness::{Channel, Supports, World, execute, recipient, wait_until};

/// The expected state before any resolver runs.
#[derive(Clone, Copy)]
enum Expected {
    /// Sent after this many requests.
    Sent(usize),
    /// In doubt, with this cause.
    Doubt(&'static str),
}

use Expected::{Doubt, Sent};

const DAY: Duration = Duration::from_hours(24);
const TWO_SECONDS: Duration = Duration::from_secs(2);
const THREE_SECONDS: Duration = Duration::from_secs(3);

/// The fault, the expected state, and the number of messages actually sent.
const TABLE: [(Fault, Expected, u64); 23] = [
    (Fault::Ok, Sent(1), 1),
    (Fault::Slow(Duration::from_millis(300)), Sent(1), 1),
    (Fault::NulInBody, Sent(1), 1),
    (Fault::RetryAfterIn202, Sent(1), 1),
    (Fault::Refuse503, Sent(2), 1),
    (Fault::Throttle(TWO_SECONDS), Sent(2), 1),
    (Fault::ThrottleDate(THREE_SECONDS), Sent(2), 1),
    (Fault::Drop, Doubt("connection_lost"), 0),
    (Fault::CutAfterAccept, Doubt("connection_lost"), 1),
    (Fault::WrongLength, Doubt("connection_lost"), 1),
    (Fault::Fail500, Doubt("server_error"), 0),
    (Fault::Fail500Cached, Doubt("server_error"), 0),
    (Fault::AcceptThen500, Doubt("server_error"), 1),
    (Fault::AcceptThen502, Doubt("server_error"), 1),
    (Fault::AcceptThen504, Doubt("server_error"), 1),
    (Fault::ErrorIn200, Doubt("unintelligible"), 0),
    (Fault::Empty200, Doubt("unintelligible"), 1),
    (Fault::Html200, Doubt("unintelligible"), 1),
    (Fault::Garbage, Doubt("unintelligible"), 1),
    (Fault::Flood, Doubt("unintelligible"), 1),
    (Fault::Hang, Doubt("timeout"), 1),
    (Fault::HangBefore, Doubt("timeout"), 0),
    (Fault::Endless, Doubt("timeout"), 1),
];

/// Records the waits that the worker chooses. The time between two requests also depends on the machine.
const RECORD_WAITS: &str = "
    create table planned_wait (key text, seconds float8);
    create function record_wait() returns trigger language plpgsql as $$ begin
        insert into planned_wait values (new.key, extract(epoch from new.due_at - now()));
        return null;
    end $$;
    create trigger record_wait after update on entry
        for each row when (new.phase = 'queued') execute function record_wait()";

fn key(fault: Fault) -> String {
    format!("{fault:?}")
        .to_lowercase()
        .replace(['(', ')', '.'], " ")
}

async fn request_times(world: &World, channel: &str, key: &str) -> Vec<DateTime<Utc>> {
    let arrived = world
        .sandbox
        .requests_for(World::reference(channel, key))
        .await;
    let at = |request: &serde_json::Value| serde_json::from_value(request["at"].clone());
    arrived
        .requests
        .iter()
        .map(|r| at(r).expect("a time"))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_fault_is_classified_by_what_it_proves() {
    let world = World::new().await;
    let channel = Channel::new("once", AtMostOnce, Supports::Nothing).timeouts("8s", "60s");
    let config = world.config().channel(channel.concurrency(40));
    let publisher = world.publisher(&config).await;
    let script = TABLE.map(|(fault, ..)| (recipient(&key(fault)), vec![fault]));
    world.sandbox.script(script).await;
    let mut worker = world.start_with_roles(&config, "worker").await;
    execute(&world, RECORD_WAITS).await;
    let baseline = memory(worker.id(), "VmRSS");
    for (fault, ..) in TABLE {
        publisher.send("once", &key(fault)).await;
    }
    for (number, key) in [
        ("+15550000001", "bad number"),
        ("+15550000002", "opted out"),
    ] {
        let mut message = crate::harness::body("once", key);
        message["to"] = number.into();
        publisher.json("once", &message).await;
    }
    for (fault, state, sent) in TABLE {
        let key = key(fault);
        let settled =
            |row: &crate::harness::Row| row.phase == Phase::Sent || row.doubt_cause.is_some();
        let row = world
            .wait_for_row("has an outcome", "once", &key, settled)
            .await;
        let arrived = world
            .sandbox
            .requests_for(World::reference("once", &key))
            .await;
        match state {
            Sent(requests) => {
                assert_eq!(row.phase, Phase::Sent, "{row:#?}");
                assert_eq!(arrived.requests.len(), requests, "{key}: {arrived:?}");
                assert!(
                    row.provider_id.is_some_and(|id| !id.contains('\0')),
                    "{key}"
                );
            }
            Doubt(cause) => {
                assert_eq!(row.phase, Phase::Sending, "{row:#?}");
                assert_eq!(row.doubt_cause.as_deref(), Some(cause), "{key}: {row:#?}");
                assert_eq!(arrived.requests.len(), 1, "{key}: {arrived:?}");
            }
        }
        assert_eq!(arrived.accepted, sent, "{key}");
        let error = row.last_text.unwrap_or_default();
        assert!(
            !error.contains(char::is_control) && error.chars().count() < 400,
            "{error}"
        );
    }
    for (key, phase) in [
        ("bad number", Phase::Failed),
        ("opted out", Phase::Suppressed),
    ] {
        let row = world
            .wait_for_row("refused", "once", key, |r| r.phase == phase)
            .await;
        assert_eq!(row.sends, 1, "{row:#?}");
        assert!(
            !row.last_text.expect("an error text").contains("1555000000"),
            "the phone number was stored"
        );
    }
    for (fault, pause) in [
        (Fault::Throttle(TWO_SECONDS), 2),
        (Fault::ThrottleDate(THREE_SECONDS), 2),
    ] {
        let at = request_times(&world, "once", &key(fault)).await;
        assert!(
            at[1] - at[0] >= TimeDelta::seconds(pause),
            "{fault:?}: {at:?}"
        );
        let planned: f64 =
            sqlx::query_scalar("select max(seconds) from planned_wait where key = $1")
                .bind(key(fault))
                .fetch_one(&world.database.pool)
                .await
                .expect("it was requeued");
        assert!(planned < 15.0, "{fault:?}: {planned} s");
    }
    let grown = memory(worker.id(), "VmHWM").saturating_sub(baseline);
    assert!(grown < 20 * 1024, "{grown} KiB more, for endless responses");

    // There is no evidence, so at-most-once parks every row in doubt and sends nothing more.
    worker.kill().await;
    world.sandbox.release().await;
    world.advance_time(DAY).await;
    let ended = world.reconcile(&config, &[]).await;
    assert_eq!(ended.code, Some(1), "{}", ended.stdout);
    for (fault, state, _) in TABLE {
        let row = world.row("once", &key(fault)).await;
        let expected = match state {
            Sent(_) => Phase::Sent,
            Doubt(_) => Phase::Parked,
        };
        assert_eq!(row.phase, expected, "{row:#?}");
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_replay_and_a_log_every_fault_ends_as_one_send() {
    let world = World::new().await;
    let channel =
        Channel::new("again", AtLeastOnce, Supports::ReplayAndLookup).timeouts("8s", "60s");
    let config = world
        .config()
        .channel(channel.concurrency(40).with_punctual_log());
    let publisher = world.publisher(&config).await;
    // An error inside a 200 is stored under its key, and replayed for the whole deduplication window.
    let faults = || {
        TABLE
            .into_iter()
            .map(|(f, ..)| f)
            .filter(|f| *f != Fault::ErrorIn200)
    };
    world
        .sandbox
        .script(faults().map(|f| (recipient(&key(f)), vec![f])))
        .await;
    let worker = world.start(&config).await;
    for fault in faults() {
        publisher.send("again", &key(fault)).await;
    }
    let rows = world.wait_until_terminal(TABLE.len() - 1).await;
    for row in &rows {
        assert_eq!(
            (row.phase, row.possible_duplicates),
            (Phase::Sent, 0),
            "{row:#?}"
        );
    }
    worker.stop().await;
    let summary = world.sandbox.summary().await;
    assert_eq!(summary["sent"], rows.len());
    assert_eq!(summary["sent_more_than_once"], 0);
    assert_eq!(summary["mismatches"], 0);
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acceptance_is_final_even_if_the_provider_loses_the_message() {
    let world = World::new().await;
    let channel = Channel::new("once", AtMostOnce, Supports::Lookup);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    world.sandbox.script([("*", vec![Fault::Lying2xx])]).await;
    let worker = world.start(&config).await;
    publisher.send("once", "order-1").await;
    let row = &world.wait_until_terminal(1).await[0];
    assert_eq!(row.phase, Phase::Sent);
    assert!(row.provider_id.is_some());
    worker.stop().await;
    let reference = World::reference("once", "order-1");
    wait_until("one request and no other", async || {
        (world.sandbox.requests_for(reference).await.requests.len() == 1).then_some(())
    })
    .await;
}

/// A line of /proc/PID/status, in KiB.
fn memory(id: u32, name: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).expect("it runs");
    let line = status.lines().find(|line| line.starts_with(name));
    let value = line.and_then(|line| line.split_whitespace().nth(1));
    value
        .and_then(|value| value.parse().ok())
        .expect("a number")
}
