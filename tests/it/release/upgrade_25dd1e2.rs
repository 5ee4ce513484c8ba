//! Purposes, messages without a key, lists of recipients and a crash's incident of 25dd1e2 survive an upgrade.

use std::collections::BTreeSet;

use nuncio::domain::phase::Phase;
use serde_json::{Value, json};

use super::surface::{assert_described, assert_present, fields};
use super::upgrade_4d73411::{assert_incident_is_posted, call, run, start};
use super::upgraded::{Upgraded, lines};
use crate::harness::releases::{NINTH, Release};

pub(super) async fn report(upgraded: &Upgraded, id: u32) -> Value {
    let event = json!({ "id": id, "owners": ["ann@example.org", null, "bob@example.org"] });
    call(upgraded, "notifications/event?channel=teams", Some(event)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_row_is_kept_and_only_the_waiting_alarm_and_report_are_sent() {
    let (upgraded, receiver) = start(&NINTH).await;
    assert_eq!(report(&upgraded, 1).await["duplicate"], true);
    let (world, config) = (&upgraded.world, &upgraded.config);
    let rows = "select concat_ws('|', channel, recipient, phase) from notification order by 1";
    assert_eq!(
        lines(world, rows).await.join("\n"),
        NINTH.read("rows.txt").trim_end()
    );

    run(world, config, "resume --channel alarms --by ann").await;
    run(world, config, "resume --channel teams --by ann").await;
    world.wait_until_terminal(8).await;
    upgraded.worker.stop().await;
    assert_eq!(world.row("offers", "offer/3").await.phase, Phase::Parked);
    let texts = |path| Vec::from_iter(receiver.bodies(path).iter().map(|it| it["text"].clone()));
    assert_eq!(texts("gateway"), ["down"]);
    assert_eq!(texts("mailer"), ["report 2", "report 2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_and_the_incident_of_a_crash_keep_their_fields() {
    assert_api_and_incident_keep_fields(&NINTH).await;
}

pub(super) async fn assert_api_and_incident_keep_fields(release: &Release) {
    let (upgraded, receiver) = start(release).await;
    let code =
        json!({ "channel": "codes", "key": "login/9/1", "to": "+442079460409", "text": "123456" });
    let mut found = BTreeSet::new();
    for (name, path, body) in [
        ("get", "notifications?channel=codes&key=login/1/1", None),
        (
            "search",
            "notifications/search",
            Some(json!({ "to": "+442079460401" })),
        ),
        (
            "search",
            "notifications/search",
            Some(json!({ "to": "bob@example.org" })),
        ),
        ("wait", "notifications", Some(code.clone())),
    ] {
        fields(&call(&upgraded, path, body).await, name.into(), &mut found);
    }
    upgraded
        .world
        .wait_for_row("is sent", "codes", "login/9/1", |row| {
            row.phase == Phase::Sent
        })
        .await;
    fields(
        &call(&upgraded, "notifications", Some(code)).await,
        "wait".into(),
        &mut found,
    );
    fields(&report(&upgraded, 3).await, "list".into(), &mut found);
    assert_present(release.surface("http "), &found);
    assert_described(
        &release.read("openapi.json"),
        &call(&upgraded, "openapi.json", None).await,
    );
    assert_incident_is_posted(
        release,
        &upgraded.world,
        &receiver,
        &["/incident", "/finding/id"],
    )
    .await;
}

#[test]
fn the_file_that_its_init_wrote_keeps_its_policies_and_first_resends() {
    assert_init_file_keeps_policies(&NINTH);
}

pub(super) fn assert_init_file_keeps_policies(release: &Release) {
    let config = release.load("init.toml");
    assert_eq!(config.channels.len(), 6);
    for channel in &config.channels {
        let expected = match channel.name.split_once('-').unwrap().1 {
            "codes" => (true, Some(20)),
            "transactional" => (true, Some(60)),
            _ => (false, None),
        };
        let within = channel.resends.within.map(|time| time.as_secs());
        assert_eq!(
            (channel.allows_duplicates(), within),
            expected,
            "{}",
            channel.name
        );
    }
}
