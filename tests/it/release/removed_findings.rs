//! A finding that no longer exists ends with the upgrade, and so do its alerts.

use super::upgraded::{Receiver, lines, run};
use crate::harness::releases::TWELFTH;
use crate::harness::{World, execute, wait_until};

/// Turns the release's open and posted `intake_refused` into `api_exposed`, and its unconfirmed finding too.
const EXPOSED: &str = "
    update finding set code = 'api_exposed', channel = null where code = 'intake_refused' or not is_confirmed;
    update incident set record = replace(replace(record::text, 'intake_refused', 'api_exposed'), '\"teams\"', 'null')::jsonb
    where record->'key'->>'code' = 'intake_refused'";

#[tokio::test(flavor = "multi_thread")]
async fn an_open_api_exposed_ends_and_is_posted_as_resolved_while_other_findings_stay() {
    let (world, receiver) = (World::new().await, Receiver::serve().await);
    TWELFTH.restore(&world).await;
    execute(&world, EXPOSED).await;
    let mut config = TWELFTH.config(&world);
    let sandbox = world.sandbox.address.to_string();
    config.whole = Some(config.toml().replace(&sandbox, &receiver.address));
    run(&world, &config, "migrate").await;
    let open = "select code from finding where ended_at is null order by 1";
    assert_eq!(lines(&world, open).await, ["parked", "paused", "paused"]);
    let open = "select record->'key'->>'code' from incident where ended_at is null order by 1";
    assert_eq!(lines(&world, open).await, ["in_doubt", "paused", "paused"]);
    run(&world, &config, "findings").await;

    let mut worker = world.spawn(&config, &[]);
    worker.ready().await;
    wait_until("the finding's end is posted", async || {
        let mut alerts = receiver.bodies("alerts").into_iter();
        alerts.find(|it| it["event"] == "ended" && it["finding"]["code"] == "api_exposed")
    })
    .await;
    wait_until("the incident's end is posted", async || {
        let mut posts = receiver.bodies("chat").into_iter().map(|it| it.to_string());
        posts.find(|text| text.contains("RESOLVED") && text.contains("api_exposed"))
    })
    .await;
    worker.stop().await;
}
