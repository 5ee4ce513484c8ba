//! While the rows of a gap are being marked, only new messages are sent.

use chrono::{TimeDelta, Utc};
use nuncio::domain::phase::Phase::{Queued, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use serde_json::json;

use super::{dated, make_due, schedule, sends, wait_for_gap};
use crate::harness::{Channel, Supports, World, body, execute};

#[tokio::test(flavor = "multi_thread")]
async fn new_messages_are_sent_during_the_marks_and_everything_else_waits() {
    let world = World::new().await;
    let channel = |name| Channel::new(name, AtLeastOnce, Supports::Lookup);
    let mut codes = channel("codes").setting("ignores_suppression = true");
    codes.purpose = Some("codes");
    let config = world
        .config()
        .channel(codes)
        .channel(Channel::new("reminders", AtMostOnce, Supports::Nothing).without_listing())
        .channel(channel("states").setting("ordering = \"latest\""))
        .channel(channel("orders"))
        .pool(4);
    let worker = world.start(&config).await;
    schedule(&world, &config, "reminders", ["stored"]).await;
    worker.stop().await;
    let from_gap = dated("codes", "from-gap");
    world.database.restore(&world.database.dump().await).await;
    make_due(&world).await;
    // The marks begin by locking the claim batches in order, so this blocks them before they hold any other lock.
    let first_batch = "insert into claim_batch
        values ('00000000-0000-0000-0000-000000000000', now() + interval '1 hour', '{}')";
    execute(&world, first_batch).await;
    let mut session = world.database.session().await;
    let lock = sqlx::raw_sql("begin; select from claim_batch for update");
    lock.execute(&mut session).await.unwrap();

    let mut worker = world.spawn(&config, &[]);
    worker.ready().await;
    let publisher = world.publisher(&config).await;
    let mut state = dated("states", "state");
    (state["stream"], state["seq"]) = (json!("order 7"), json!(1));
    publisher.json("states", &state).await;
    publisher.send("orders", "undated").await;
    schedule(&world, &config, "reminders", ["new"]).await;
    let mut moved = dated("reminders", "stored");
    moved["send_at"] = json!(Utc::now() + TimeDelta::hours(2));
    moved["reschedule"] = json!(true);
    publisher.json("reminders", &moved).await;
    let mut queued = dated("codes", "queued");
    queued["send_at"] = json!(Utc::now() + TimeDelta::seconds(1));
    let (dated_code, undated_code) = (dated("codes", "dated"), body("codes", "undated"));
    for code in [from_gap, dated_code, undated_code, queued] {
        publisher.json("codes", &code).await;
    }
    let wait_until_sent = async |channel: &str, key: &str| {
        let row = world.wait_for_row("sent", channel, key, |it| it.phase == Sent);
        assert_eq!(row.await.possible_duplicates, 0, "{key}");
        assert_eq!(sends(&world, channel, key).await, 1, "{key}");
    };
    for key in ["dated", "undated", "queued"] {
        wait_until_sent("codes", key).await;
    }
    assert!(world.find("states", "state").await.is_none());
    assert!(world.find("orders", "undated").await.is_none());
    assert_eq!(sends(&world, "codes", "from-gap").await, 0);

    worker.kill().await;
    let _successors = [world.spawn(&config, &[]), world.spawn(&config, &[])];
    publisher.json("codes", &dated("codes", "second")).await;
    wait_until_sent("codes", "second").await;
    let stored = world.row("reminders", "stored").await;
    assert_eq!((stored.phase, stored.doubt_since), (Queued, None));
    assert!(stored.due_at < Some(Utc::now()), "{stored:?}");

    // As if it had arrived just after the detection, within the margin for clocks.
    let backdate = "update entry set accepted_at = (select until from gap) where key = 'new'";
    execute(&world, backdate).await;
    drop(session);
    wait_for_gap(&world).await;
    wait_until_sent("states", "state").await;
    for (key, cause) in [("stored", Some("ledger_restored")), ("new", None)] {
        let row = world.row("reminders", key).await;
        assert_eq!(row.doubt_cause.as_deref(), cause, "{row:?}");
        assert_eq!(sends(&world, "reminders", key).await, 0, "{key}");
    }
}
