//! A channel with a `rate`, its refused messages and a cancel after a refusal of 3d2f146 and 92026ec survive an upgrade.

use std::time::Duration;

use nuncio::domain::phase::Phase;

use super::upgraded::{lines, report, run, start};
use crate::harness::releases::{ELEVENTH, RESEND_FAILED, TWELFTH};

#[tokio::test(flavor = "multi_thread")]
async fn every_row_is_kept_and_the_refused_reminder_is_resent_but_not_the_cancelled_reminder() {
    for release in [ELEVENTH, TWELFTH] {
        let (upgraded, receiver) = start(&release).await;
        assert_eq!(report(&upgraded, 1).await["duplicate"], true);
        let (world, config) = (&upgraded.world, &upgraded.config);
        let rows = "select concat_ws('|', channel, recipient, phase) from notification order by 1";
        assert_eq!(
            lines(world, rows).await.join("\n"),
            release.read("rows.txt").trim_end()
        );

        // No request may be in flight while the time advances.
        upgraded.worker.stop().await;
        for channel in ["alarms", "teams", "orders", "paced"] {
            let resume = format!("resume --channel {channel} --by ann");
            run(world, config, &resume).await;
        }
        run(world, config, RESEND_FAILED).await;
        world.advance_time(Duration::from_mins(2)).await;
        let mut worker = world.spawn(config, &[]);
        worker.ready().await;
        world.wait_until_terminal(13).await;
        worker.stop().await;
        assert_eq!(world.row("offers", "offer/3").await.phase, Phase::Parked);
        assert_eq!(world.row("paced", "reminder/7").await.phase, Phase::Failed);
        let mut reminders = receiver.texts("picky");
        reminders.sort_by_key(ToString::to_string);
        assert_eq!(reminders, ["paced", "refused"]);
        assert_eq!(receiver.texts("flaky"), ["waiting"]);
        assert_eq!(receiver.texts("gateway"), ["down"]);
        assert_eq!(receiver.texts("mailer"), ["report 2", "report 2"]);
    }
}
