//! The channel guards against unintended messages: `only_to` and `same_text_within`.

use std::time::Duration;

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::ledger::Ledger;
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use crate::harness::wording::lines_with;
use crate::harness::{Channel, Config, Publisher, Row, Supports, World, body, execute};

const ANN: &str = "+442079460018";
const BOB: &str = "+442079460019";

async fn send(publisher: &Publisher, key: &str, to: &str, text: &str) {
    let mut message = body("sms", key);
    message["to"] = json!(to);
    message["text"] = json!(text);
    publisher.json("sms", &message).await;
}

async fn final_row(world: &World, key: &str) -> Row {
    world
        .wait_for_row("final", "sms", key, |row| row.phase.is_final())
        .await
}

fn config_with(world: &World, line: &str) -> Config {
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing);
    world.config().channel(match line {
        "" => channel,
        line => channel.setting(line),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_production_sends_only_to_recipients_in_only_to() {
    let world = World::new().await;
    let production = config_with(&world, "");
    let publisher = world.publisher(&production).await;
    world.sandbox.script([("*", vec![Fault::Hang])]).await;
    let mut worker = world.start(&production).await;
    // One message is scheduled, and another is left in doubt.
    let mut later = body("sms", "later");
    later["to"] = json!(BOB);
    later["send_at"] = json!(Utc::now() + TimeDelta::hours(1));
    publisher.json("sms", &later).await;
    world
        .wait_for_row("queued", "sms", "later", |row| row.phase == Phase::Queued)
        .await;
    send(&publisher, "in doubt", BOB, "hello").await;
    world
        .sandbox
        .wait_for_sends(World::reference("sms", "in doubt"), 1)
        .await;
    worker.kill().await;

    world.advance_time(Duration::from_hours(1)).await;
    sqlx::query("update entry set due_at = now() where key = 'later'")
        .execute(&world.database.pool)
        .await
        .expect("the ledger can be written");
    world.sandbox.script([("*", vec![Fault::Ok])]).await;
    let staging = config_with(&world, &format!("only_to = [\"{ANN}\"]"));
    let worker = world.start(&staging).await;
    send(&publisher, "new", BOB, "hello").await;
    send(&publisher, "allowed", "020 7946 0018", "hello").await;
    for (key, phase, sends) in [
        ("later", Phase::Suppressed, 0),
        ("in doubt", Phase::Unconfirmed, 1),
        ("new", Phase::Suppressed, 0),
    ] {
        let row = final_row(&world, key).await;
        assert_eq!((row.phase, row.sends), (phase, sends), "{key}");
    }
    let explained = world.nuncio(&staging, &["explain", "new"]).await.stdout;
    insta::assert_snapshot!(lines_with(&explained, "outcome:"), @"TIME worker outcome: not sent: `only_to` of this channel does not name the recipient");
    worker.stop().await;
    for key in ["later", "new"] {
        let arrived = world
            .sandbox
            .requests_for(World::reference("sms", key))
            .await;
        assert!(arrived.requests.is_empty(), "{key}");
    }
    world.audit(&staging).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn identical_texts_under_different_keys_are_sent_once_across_workers() {
    let world = World::new().await;
    let channel =
        Channel::new("sms", AtMostOnce, Supports::Nothing).setting("same_text_within = \"10m\"");
    let config = world.config().channel(channel);
    let publisher = world.publisher(&config).await;
    let workers = [world.start(&config).await, world.start(&config).await];
    for copy in 0..20 {
        send(
            &publisher,
            &format!("copy {copy}"),
            ANN,
            "Your order has left",
        )
        .await;
    }
    send(&publisher, "other person", BOB, "Your order has left").await;
    send(&publisher, "other text", ANN, "Your order is here").await;
    let rows = world.wait_until_terminal(22).await;
    let sent: Vec<&str> = rows
        .iter()
        .filter(|row| row.phase == Phase::Sent)
        .map(|row| &*row.key)
        .collect();
    assert_eq!(sent.len(), 3, "{sent:?}");
    assert!(sent.contains(&"other person") && sent.contains(&"other text"));
    let first = sent
        .iter()
        .find(|key| key.starts_with("copy"))
        .expect("one");
    let others = rows.iter().filter(|row| row.phase == Phase::Suppressed);
    let named = others.filter(|row| {
        let reason = row.last_text.as_deref().unwrap_or_default();
        reason.contains(&format!("{first:?}"))
    });
    assert!(named.count() > 0, "no suppressed copy names the original");

    // The text may be sent again after the period, or if the first was certainly not sent.
    for (statement, key) in [
        ("update recent_text set until = now()", "a day later"),
        (
            "update recent_text set notification_id = (select id from entry where phase = 'suppressed' limit 1)",
            "after a refusal",
        ),
    ] {
        sqlx::query(statement)
            .execute(&world.database.pool)
            .await
            .expect("written");
        send(&publisher, key, ANN, "Your order has left").await;
        assert_eq!(final_row(&world, key).await.phase, Phase::Sent, "{key}");
    }
    for worker in workers {
        worker.stop().await;
    }
    world.audit(&config).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paced_campaign_that_is_published_twice_arrives_once_and_can_be_sent_again_later() {
    let world = World::new().await;
    let config = config_with(&world, "rate = \"10/s\"\nsame_text_within = \"10s\"");
    let publisher = world.publisher(&config).await;
    let _worker = world.start(&config).await;
    let start = Utc::now() + TimeDelta::hours(1);
    for (campaign, seconds) in [("first", 0), ("repeat", 2), ("later", 1800)] {
        for to in [ANN, BOB] {
            let key = format!("{campaign}{to}");
            let mut message = body("sms", &key);
            message["to"] = json!(to);
            message["text"] = json!("Spring sale");
            message["send_at"] = json!(start + TimeDelta::seconds(seconds));
            publisher.json("sms", &message).await;
            world.wait_for_row("stored", "sms", &key, |_| true).await;
        }
    }
    // The campaign began an hour ago. Each part waits for its turn below.
    let backdate = "update entry set accepted_at = accepted_at - interval '2h', send_at = send_at - interval '2h'";
    execute(&world, backdate).await;
    let ledger = Ledger::open(world.database.url.as_str()).unwrap();
    let pool = &world.database.pool;
    for (campaign, phase, reservations) in [
        ("first", Phase::Sent, 2),
        ("later", Phase::Sent, 4),
        ("repeat", Phase::Suppressed, 0),
    ] {
        let release = sqlx::query("update entry set due_at = now() where starts_with(key, $1)");
        release.bind(campaign).execute(pool).await.unwrap();
        for to in [ANN, BOB] {
            let row = final_row(&world, &format!("{campaign}{to}")).await;
            assert_eq!(row.phase, phase, "{campaign}");
        }
        execute(
            &world,
            "update recent_text set until = now() - interval '59 min'",
        )
        .await;
        ledger.prune_quotas().await.unwrap();
        let count = sqlx::query_scalar::<_, i64>("select count(*) from recent_text");
        assert_eq!(
            count.fetch_one(pool).await.unwrap(),
            reservations,
            "{campaign}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_text_says_whether_its_original_is_in_doubt() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world
        .config()
        .channel(channel.setting("same_text_within = \"10m\""));
    let publisher = world.publisher(&config).await;
    world
        .sandbox
        .script([(ANN, vec![Fault::CutAfterAccept])])
        .await;
    let _worker = world.start(&config).await;
    for (to, key, expected) in [
        (ANN, "lost", "may have been sent"),
        (BOB, "accepted", "was sent"),
    ] {
        send(&publisher, key, to, "hello").await;
        let has_outcome =
            |row: &crate::harness::Row| row.phase == Phase::Sent || row.doubt_since.is_some();
        world
            .wait_for_row("has an outcome", "sms", key, has_outcome)
            .await;
        send(&publisher, expected, to, "hello").await;
        let reason = final_row(&world, expected).await.last_text.unwrap();
        assert!(reason.contains(expected), "{reason}");
    }
}
