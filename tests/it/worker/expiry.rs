//! Expired messages are not sent on any path, and scheduled ones are sent when due.

use std::time::Duration;

use chrono::{DateTime, SubsecRound, TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Expired, Queued, Sent, Unconfirmed};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{Fault, Settings};
use serde_json::{Value, json};

use crate::harness::wording::normalize;
use crate::harness::{Channel, Flow, Proxy, Row, Supports, World, body, execute, wait_until};

/// Shorter than the worker's 10 s timeout for a statement.
const SOON: TimeDelta = TimeDelta::seconds(8);

/// Makes due rows expire a second after their claim, whenever that is.
const EXPIRE_AFTER_CLAIM: &str = "
    create function expire() returns trigger language plpgsql as
        $$ begin new.expires_at = now() + interval '1 s'; return new; end $$;
    create trigger expire before update on entry
        for each row when (old.phase = 'queued' and new.phase = 'sending') execute function expire()";

fn expiring(channel: &str, key: &str, at: DateTime<Utc>) -> Value {
    let mut message = body(channel, key);
    message["expires_at"] = json!(at);
    message
}

/// Waits until the database's clock has passed `time`.
async fn wait_past(world: &World, time: DateTime<Utc>) {
    wait_until("the time has passed", async || {
        let past: bool = sqlx::query_scalar("select now() > $1")
            .bind(time)
            .fetch_one(&world.database.pool)
            .await
            .expect("the query succeeds");
        past.then_some(())
    })
    .await;
}

async fn requests(world: &World, channel: &str, key: &str) -> usize {
    let reference = World::reference(channel, key);
    world.sandbox.requests_for(reference).await.requests.len()
}

#[tokio::test]
async fn a_message_that_expires_after_its_claim_makes_no_request() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_url(&world.database.url).await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let proxied = config.clone().database_via(ledger_proxy.address);
    let worker = world.start_with_roles(&proxied, "worker").await;
    // A message that expires before a slow worker has claimed it shows nothing, so the next one gets more time.
    let mut published = 0;
    let (key, expiry) = wait_until("a message is claimed before it expires", async || {
        published += 1;
        let key = format!("order-{published}");
        ledger_proxy.hold_after(&key);
        let expiry = Utc::now() + SOON.min(TimeDelta::seconds(2 * published));
        publisher.json("sms", &expiring("sms", &key, expiry)).await;
        // The claim is committed, but its confirmation is delayed.
        let is_held = async || (ledger_proxy.traps_fired() == published as u64).then_some(());
        wait_until("the response to the claim is held", is_held).await;
        let is_claimed = |row: &Row| row.key == key && (row.attempt, row.sends) == (1, 1);
        if world.rows().await.iter().any(is_claimed) {
            return Some((key, expiry));
        }
        ledger_proxy.release();
        None
    })
    .await;
    wait_past(&world, expiry).await;
    ledger_proxy.release();

    for row in world.wait_until_terminal(published as usize).await {
        assert_eq!((row.phase, row.sends), (Expired, 0));
    }
    let history = world.history("sms", &key).await;
    insta::assert_snapshot!(normalize(&history[0].detail), @"not sent, too old: it expired while waiting to be sent");
    assert_eq!(requests(&world, "sms", &key).await, 0);
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn a_retry_and_a_resend_that_expire_after_their_claim_make_no_request() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_postgres(&world.database.url).await;
    let channel = Channel::new("sms-later", AtLeastOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let worker = world.start_with_roles(&config, "worker").await;
    for key in ["retry", "resend"] {
        let mut message = body("sms-later", key);
        message["send_at"] = json!(Utc::now() + TimeDelta::hours(1));
        publisher.json("sms-later", &message).await;
        let queued = |row: &Row| row.phase == Queued;
        world.wait_for_row("queued", "sms-later", key, queued).await;
    }
    worker.stop().await;
    // One was requeued while in doubt, as by at-least-once or an operator.
    execute(
        &world,
        "update entry set due_at = now();
         update entry set doubt_since = now(), doubt_cause = 'timeout', doubt_generation = 1 where key = 'resend'",
    )
    .await;
    execute(&world, EXPIRE_AFTER_CLAIM).await;
    ledger_proxy.hold_after_statement("/* take due rows */");
    let proxied = config.clone().database_via(ledger_proxy.address);
    let worker = world.start_with_roles(&proxied, "worker").await;
    ledger_proxy.wait_for_trap().await;
    let claimed = world.rows().await;
    assert!(claimed.iter().all(|row| row.attempt == 1), "{claimed:#?}");
    wait_past(&world, Utc::now() + TimeDelta::seconds(1)).await;
    ledger_proxy.release();

    let row = world
        .wait_for_row("expired", "sms-later", "retry", |row| row.phase == Expired)
        .await;
    assert_eq!(row.sends, 0);
    // A row in doubt is left to the resolver, which never resends an expired message.
    wait_until("the worker has released its claim", async || {
        let row = world.row("sms-later", "resend").await;
        (row.due_at != claimed[0].due_at).then_some(())
    })
    .await;
    world.advance_time(Duration::from_mins(1)).await;
    let pass = world.reconcile(&config, &[]).await;
    assert_eq!(pass.code, Some(0), "{}", pass.stdout);
    let rows = world.wait_until_terminal(2).await;
    assert_eq!(rows[0].phase, Unconfirmed);
    for key in ["retry", "resend"] {
        assert_eq!(requests(&world, "sms-later", key).await, 0, "{key}");
    }
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn a_message_that_expires_during_a_stall_or_outage_makes_no_request() {
    let world = World::new().await;
    let ledger_proxy = Proxy::for_url(&world.database.url).await;
    let stalled = Channel::new("stalled", AtMostOnce, Supports::Nothing)
        .timeouts("50s", "60s")
        .concurrency(1);
    let offline = Channel::new("away", AtMostOnce, Supports::Nothing);
    let config = world
        .config()
        .channel(stalled)
        .channel(offline)
        .grace("55s");
    let publisher = world.publisher(&config).await;
    let proxied = config.clone().database_via(ledger_proxy.address);
    let worker = world.start(&proxied).await;
    let first = World::reference("stalled", "first");
    world.sandbox.script([(first, vec![Fault::Hang])]).await;
    publisher.send("stalled", "first").await;
    world.sandbox.wait_for_sends(first, 1).await;

    // The only slot is taken.
    let expiry = Utc::now() + SOON;
    publisher
        .json("stalled", &expiring("stalled", "second", expiry))
        .await;
    ledger_proxy.set_flow(Flow::Refuse);
    ledger_proxy.cut();
    publisher
        .json("away", &expiring("away", "third", expiry))
        .await;
    publisher.send("away", "fourth").await;
    wait_past(&world, expiry).await;
    assert_eq!(world.rows().await.len(), 1);
    world.sandbox.release().await;
    ledger_proxy.set_flow(Flow::Pass);

    let rows = world.wait_until_terminal(4).await;
    let phases: Vec<_> = rows.iter().map(|row| (&*row.key, row.phase)).collect();
    assert_eq!(
        phases,
        [
            ("fourth", Sent),
            ("third", Expired),
            ("first", Sent),
            ("second", Expired)
        ]
    );
    assert_eq!(requests(&world, "stalled", "second").await, 0);
    assert_eq!(requests(&world, "away", "third").await, 0);
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn a_manually_published_message_ages_in_the_queue() {
    let world = World::new().await;
    let channel =
        Channel::new("sms", AtMostOnce, Supports::Nothing).setting("expires_after = \"1s\"");
    let config = world.config().channel(channel);
    let publish = ["publish", "--channel", "sms", "--key", "code"];
    let message = ["--to", "+442079460018", "--text", "Your code is 1234"];
    let published = world
        .nuncio(&config, &[&publish[..], &message].concat())
        .await;
    assert_eq!(published.code, Some(0), "{}", published.stderr);
    wait_past(&world, Utc::now() + TimeDelta::seconds(1)).await;
    let worker = world.start(&config).await;
    let rows = world.wait_until_terminal(1).await;
    assert_eq!((rows[0].phase, rows[0].sends), (Expired, 0));
    worker.stop().await;
}

#[tokio::test]
async fn every_request_carries_the_same_expiry_even_if_the_channel_set_it() {
    let world = World::with_sandbox(Settings {
        keep_bodies: true,
        ..Settings::default()
    })
    .await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Replay)
        .setting("expires_after = \"1h\"")
        .field("valid_until", "{{ expires_at }}")
        .field("valid_until_unix", "{{ expires_at_unix }}");
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let faults = || vec![Fault::Refuse503, Fault::CutAfterAccept, Fault::Ok];
    let keys = ["own", "arrived", "happened", "later"];
    let scripts = keys.map(|key| (World::reference("sms", key), faults()));
    world.sandbox.script(scripts).await;
    let began = Utc::now().trunc_subsecs(0);
    let own = began + TimeDelta::minutes(7);
    publisher.json("sms", &expiring("sms", "own", own)).await;
    publisher.send("sms", "arrived").await;
    let mut happened = body("sms", "happened");
    happened["occurred_at"] = json!(began - TimeDelta::minutes(50));
    publisher.json("sms", &happened).await;
    let mut later = body("sms", "later");
    let send_at = began + TimeDelta::minutes(30);
    later["send_at"] = json!(send_at);
    publisher.json("sms", &later).await;
    let mut old = body("sms", "old");
    old["occurred_at"] = json!(began - TimeDelta::minutes(70));
    publisher.json("sms", &old).await;

    let worker = world.start(&config).await;
    let is_scheduled = |row: &Row| row.phase == Queued && row.attempt == 0;
    world
        .wait_for_row("waiting", "sms", "later", is_scheduled)
        .await;
    execute(
        &world,
        "update entry set due_at = now() where key = 'later'",
    )
    .await;
    world.wait_until_terminal(5).await;
    worker.stop().await;
    for key in keys {
        let bodies = world.sandbox.bodies(World::reference("sms", key)).await;
        let expiries = bodies.iter().map(|body| {
            let expiry = body["valid_until"].as_str().expect("an expiry time");
            let expiry: DateTime<Utc> = expiry.parse().expect("a time");
            assert_eq!(body["valid_until_unix"], json!(expiry.timestamp()));
            expiry
        });
        let expiries: Vec<_> = expiries.collect();
        assert!(expiries.len() >= 3, "{key}: {expiries:?}");
        assert!(
            expiries.iter().all(|expiry| *expiry == expiries[0]),
            "{key}: {expiries:?}"
        );
        let hour = TimeDelta::hours(1);
        match key {
            "own" => assert_eq!(expiries[0], own),
            "happened" => assert_eq!(expiries[0], began + TimeDelta::minutes(10)),
            "later" => assert_eq!(expiries[0], send_at + hour),
            _ => assert!(expiries[0] >= began + hour && expiries[0] <= Utc::now() + hour),
        }
    }
    let old = world.row("sms", "old").await;
    assert_eq!((old.phase, old.sends), (Expired, 0));
    world.audit(&config).await;
}

#[tokio::test]
async fn a_local_time_is_kept_to_the_second_across_a_restart() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    let first = world.start(&config).await;
    // 5:45 ahead of UTC all year round.
    let send_at = (Utc::now() + TimeDelta::hours(1)).trunc_subsecs(0);
    let local_time = send_at + TimeDelta::minutes(5 * 60 + 45);
    let mut message = body("sms", "order-1");
    message["send_at"] = json!(local_time.format("%Y-%m-%dT%H:%M:%S").to_string());
    message["time_zone"] = json!("Asia/Kathmandu");
    publisher.json("sms", &message).await;
    let queued = |row: &Row| row.phase == Queued;
    let row = world.wait_for_row("queued", "sms", "order-1", queued).await;
    assert_eq!(row.due_at, Some(send_at));
    first.stop().await;
    assert_eq!(world.row("sms", "order-1").await, row);

    let second = world.start(&config).await;
    assert_eq!(world.row("sms", "order-1").await, row);
    let send_at = (Utc::now() + TimeDelta::seconds(3)).trunc_subsecs(0);
    let advance = format!("update entry set send_at = '{send_at}', due_at = '{send_at}'");
    execute(&world, &advance).await;
    let rows = world.wait_until_terminal(1).await;
    assert_eq!((rows[0].phase, rows[0].sends), (Sent, 1));
    let arrived = world.sandbox.requests_for(rows[0].id).await;
    let at: DateTime<Utc> = serde_json::from_value(arrived.requests[0]["at"].clone()).unwrap();
    assert!(at >= send_at, "sent at {at}, before {send_at}");
    second.stop().await;
    world.audit(&config).await;
}
