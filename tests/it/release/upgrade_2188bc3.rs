//! A resend schedule, a cancel in flight and a list of suppression secrets of 2188bc3 survive an upgrade.

use std::time::Duration;

use nuncio::domain::phase::Phase;

use super::upgrade_4d73411::{run, start};
use super::upgrade_25dd1e2::{
    assert_api_and_incident_keep_fields, assert_init_file_keeps_policies, report,
};
use super::upgraded::lines;
use crate::harness::releases::TENTH;

#[tokio::test(flavor = "multi_thread")]
async fn every_row_is_kept_and_the_order_in_doubt_is_resent_but_not_the_cancelled_order() {
    let (upgraded, receiver) = start(&TENTH).await;
    assert_eq!(report(&upgraded, 1).await["duplicate"], true);
    let (world, config) = (&upgraded.world, &upgraded.config);
    let rows = "select concat_ws('|', channel, recipient, phase) from notification order by 1";
    assert_eq!(
        lines(world, rows).await.join("\n"),
        TENTH.read("rows.txt").trim_end()
    );

    // No request may be in flight while the time advances.
    upgraded.worker.stop().await;
    for channel in ["alarms", "teams", "orders"] {
        let resume = format!("resume --channel {channel} --by ann");
        run(world, config, &resume).await;
    }
    world.advance_time(Duration::from_secs(120)).await;
    let mut worker = world.spawn(config, &[]);
    worker.ready().await;
    world.wait_until_terminal(10).await;
    worker.stop().await;
    assert_eq!(world.row("offers", "offer/3").await.phase, Phase::Parked);
    assert_eq!(world.row("orders", "order/4").await.possible_duplicates, 2);
    let texts = |path| Vec::from_iter(receiver.bodies(path).iter().map(|it| it["text"].clone()));
    assert_eq!(texts("flaky"), ["waiting"]);
    assert_eq!(texts("gateway"), ["down"]);
    assert_eq!(texts("mailer"), ["report 2", "report 2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_and_the_incident_of_a_crash_keep_their_fields() {
    assert_api_and_incident_keep_fields(&TENTH).await;
}

#[test]
fn the_file_that_its_init_wrote_keeps_its_policies_and_first_resends() {
    assert_init_file_keeps_policies(&TENTH);
}
