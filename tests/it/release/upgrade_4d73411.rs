//! Login codes, cancelling rules, incidents and named webhooks of 4d73411 survive an upgrade.

use nuncio::domain::phase::Phase;
use serde_json::{Value, json};

use super::upgraded::{
    Upgraded, assert_outcome_fields, call, lines, post_incident_again, run, start,
};
use crate::harness::releases::EIGHTH;

async fn book(upgraded: &Upgraded, number: u32) -> Value {
    let event = json!({
        "token": format!("token-{number}"), "phone": format!("+4420794603{number}"), "day": "2027-01-04T09:00:00Z",
    });
    call(
        upgraded,
        "notifications/event?channel=reminders",
        Some(event),
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_render_the_same_keys_and_only_the_newest_code_and_the_uncancelled_reminder_are_sent()
{
    let (upgraded, receiver) = start(&EIGHTH).await;
    for (number, phase) in [(11, "sent"), (13, "cancelled"), (14, "queued")] {
        assert_eq!(book(&upgraded, number).await["phase"], phase, "{number}");
    }
    let (world, config) = (&upgraded.world, &upgraded.config);
    let rows = "select concat_ws('|', channel, recipient, phase) from notification where recipient <> '' order by 1";
    assert_eq!(
        lines(world, rows).await.join("\n"),
        EIGHTH.read("rows.txt").trim_end()
    );

    run(world, config, "resume --channel codes --by ann").await;
    run(world, config, "resume --channel reminders --by ann").await;
    world.wait_until_terminal(6).await;
    upgraded.worker.stop().await;
    assert_eq!(
        world.row("codes", "login/2/1").await.phase,
        Phase::Superseded
    );
    let mut sent = receiver.bodies("gateway");
    sent.sort_by_key(|request| request["to"].to_string());
    assert_eq!(
        Vec::from_iter(sent.iter().map(|request| &request["text"])),
        ["login/2/2", "Clinic: Montag, 4. Januar"]
    );
    assert!(receiver.bodies("spare").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_event_is_delivered_and_an_open_page_keeps_its_identity() {
    let (upgraded, receiver) = start(&EIGHTH).await;
    let world = &upgraded.world;
    let events = receiver.refused_events(world, 1).await;
    assert_outcome_fields(&events[..1], &["possible_duplicates", "provider"]);

    let same = [
        "/dedup_key",
        "/event_action",
        "/routing_key",
        "/payload/severity",
        "/payload/source",
    ];
    post_incident_again(&EIGHTH, world, &receiver, &same).await;
    upgraded.worker.stop().await;
}
