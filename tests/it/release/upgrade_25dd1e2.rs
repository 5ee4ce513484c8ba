//! Purposes, messages without a key, lists of recipients and a crash's incident of 25dd1e2 survive an upgrade.

use nuncio::domain::phase::Phase;

use super::upgraded::{lines, post_incident_again, report, run, start};
use crate::harness::releases::{ELEVENTH, NINTH, TENTH, TWELFTH};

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
    assert_eq!(receiver.texts("gateway"), ["down"]);
    assert_eq!(receiver.texts("mailer"), ["report 2", "report 2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_open_incident_of_a_crash_keeps_its_identity() {
    for release in [NINTH, TENTH, ELEVENTH, TWELFTH] {
        let (upgraded, receiver) = start(&release).await;
        let same = ["/incident", "/finding/id"];
        post_incident_again(&release, &upgraded.world, &receiver, &same).await;
        upgraded.worker.stop().await;
    }
}
