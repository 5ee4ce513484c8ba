//! A resend schedule, a cancel in flight and a list of suppression secrets of 2188bc3 survive an upgrade.

use std::time::Duration;

use nuncio::domain::phase::Phase;

use super::upgraded::{lines, report, run, start};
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
    world.advance_time(Duration::from_mins(2)).await;
    let mut worker = world.spawn(config, &[]);
    worker.ready().await;
    world.wait_until_terminal(10).await;
    worker.stop().await;
    assert_eq!(world.row("offers", "offer/3").await.phase, Phase::Parked);
    assert_eq!(world.row("orders", "order/4").await.possible_duplicates, 2);
    assert_eq!(receiver.texts("flaky"), ["waiting"]);
    assert_eq!(receiver.texts("gateway"), ["down"]);
    assert_eq!(receiver.texts("mailer"), ["report 2", "report 2"]);
}
