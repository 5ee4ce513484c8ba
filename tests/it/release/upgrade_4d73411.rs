//! Login codes, cancelling rules, incidents, named webhooks and the file from `init` of 4d73411 survive an upgrade.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use serde_json::{Value, json};

use super::surface::{assert_described, assert_present, field_paths, fields};
use super::upgraded::{Receiver, Upgraded, lines};
use crate::harness::releases::{EIGHTH, Release};
use crate::harness::{Config, World, wait_until};

/// Starts with a receiver for both gateways, events and alerts.
pub(super) async fn start(release: &Release) -> (Upgraded, Receiver) {
    let receiver = Receiver::serve().await;
    let upgraded = Upgraded::start_edited(release, |file, sandbox| {
        file.replace(&sandbox.to_string(), &receiver.address)
    });
    (upgraded.await, receiver)
}

/// Calls the API with the release's token. A request with a body is a POST.
pub(super) async fn call(upgraded: &Upgraded, path: &str, body: Option<Value>) -> Value {
    let (client, url) = (reqwest::Client::new(), format!("{}/{path}", upgraded.api));
    let request = match body {
        Some(body) => client.post(url).body(body.to_string()),
        None => client.get(url),
    };
    let request = request
        .bearer_auth("made-up-made-up-made-up-made-up-token")
        .header("content-type", "application/json")
        .header("prefer", "wait=1")
        .header("x-kind", "booked");
    let response = request.send().await.unwrap();
    let (status, text) = (response.status(), response.text().await.unwrap());
    assert!(status.is_success(), "{path}: {status} {text}");
    serde_json::from_str(&text).unwrap()
}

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

pub(super) async fn run(world: &World, config: &Config, command: &str) {
    let done = world
        .nuncio(config, &Vec::from_iter(command.split(' ')))
        .await;
    assert_eq!(done.code, Some(0), "{done:?}");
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
async fn the_api_events_and_an_open_incident_keep_their_fields() {
    let (upgraded, receiver) = start(&EIGHTH).await;
    let world = &upgraded.world;
    let events = receiver.refused_events(world, 1).await;
    assert_present(EIGHTH.surface("event"), &field_paths(&events[0]));

    let status = call(&upgraded, "notifications?channel=codes&key=login/1/1", None).await;
    let search = json!({ "to": "+442079460301" });
    let search = call(&upgraded, "notifications/search", Some(search)).await;
    let mut found = BTreeSet::new();
    fields(&status, "get".into(), &mut found);
    fields(&search, "search".into(), &mut found);
    fields(&book(&upgraded, 11).await, "wait".into(), &mut found);
    assert_present(EIGHTH.surface("http "), &found);
    let description = call(&upgraded, "openapi.json", None).await;
    assert_described(&EIGHTH.read("openapi.json"), &description);

    let same = [
        "/dedup_key",
        "/event_action",
        "/routing_key",
        "/payload/severity",
        "/payload/source",
    ];
    assert_incident_is_posted(&EIGHTH, world, &receiver, &same).await;
    upgraded.worker.stop().await;
}

/// Posts the release's open incident again, and compares it with `alert.json`. The first of the `same` fields identifies it.
pub(super) async fn assert_incident_is_posted(
    release: &Release,
    world: &World,
    receiver: &Receiver,
    same: &[&str],
) {
    let post_again = sqlx::raw_sql("update incident set posted = 0, alert_due_at = now();
         update finding_change set alert_due_at = now(), alert_states = null where alert_states is not null");
    post_again.execute(&world.database.pool).await.unwrap();

    let released: Value = serde_json::from_str(&release.read("alert.json")).unwrap();
    let alert = wait_until("the incident is posted", async || {
        let mut alerts = receiver.bodies("alerts").into_iter();
        alerts.find(|alert| alert.pointer(same[0]) == released.pointer(same[0]))
    })
    .await;
    assert_present(field_paths(&released), &field_paths(&alert));
    for field in same {
        assert_eq!(alert.pointer(field), released.pointer(field), "{field}");
    }
}

/// No setting is derived from a channel's name, and no default has changed for such a file.
#[test]
fn the_file_that_its_init_wrote_keeps_its_meaning() {
    let config = EIGHTH.load("init.toml");
    let settings = BTreeMap::from_iter(config.channels.iter().map(|channel| {
        let seconds = |time: Option<Duration>| time.map(|time| time.as_secs());
        let limit = channel.limits.per_recipient.map(|quota| quota.limit);
        let times = [
            channel.resends.within,
            channel.expires_after,
            channel.keep_content,
        ]
        .map(seconds);
        (
            &*channel.name,
            (channel.policy, channel.latest_only, limit, times),
        )
    }));
    let codes = (AtLeastOnce, true, Some(5), [20, 600, 3600].map(Some));
    let transactional = (AtLeastOnce, false, None, [Some(60), None, None]);
    let marketing = (AtMostOnce, false, Some(3), [None; 3]);
    assert_eq!(
        settings,
        BTreeMap::from([
            ("sms-codes", codes),
            ("sms-transactional", transactional),
            ("sms-marketing", marketing),
            ("email-codes", codes),
            ("email-transactional", transactional),
            ("email-marketing", marketing),
        ])
    );
    for provider in &config.providers {
        assert_eq!(provider.request_timeout.as_secs(), 10, "{}", provider.name);
    }
}
