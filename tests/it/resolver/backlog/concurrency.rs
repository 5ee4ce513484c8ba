//! A backlog of lookups leaves most of Twilio's concurrent requests to sends.

use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};

use super::wait_for_rows;
use crate::harness::ledger::backlog::seed;
use crate::harness::twilio::{Twilio, TwilioAccount};
use crate::harness::{Channel, Supports, World, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn twilio_gets_sixteen_reads_at_most_and_deadlines_overtake_a_backlog() {
    let world = World::new().await;
    let twilio = Twilio::serve_with(TwilioAccount::tidy(), |account, request| {
        // After this many successes, the resolver would start more than 16 lookups at once.
        if account.traffic.lookups == 40 {
            account.hold_reads(true);
        }
        account.respond(request)
    })
    .await;
    let channel = |name: &str, policy| {
        let mut channel = Channel::new(name, policy, Supports::Nothing).timeouts("5m", "11m");
        channel.service = Some(twilio.settings() + "request_timeout = '5m'");
        channel.setting("from = '+442079460000'")
    };
    let config = world
        .config()
        .grace("6m")
        .channel(channel("offers", AtMostOnce))
        .channel(channel("codes", AtLeastOnce).setting("resend.within = '10s'"));
    let wait_for_reads = async |count: usize| {
        wait_until("the reads are in flight", async || {
            (twilio.account().traffic.reads_in_flight() >= count).then_some(())
        })
        .await;
    };

    seed(&world, "offers", 100).await;
    let worker = world.start(&config).await;
    wait_for_reads(12).await;
    seed(&world, "codes", 8).await;
    wait_for_rows(&world, "channel = 'codes' and attempt > 1", 8).await;
    wait_for_reads(16).await;
    twilio.account().hold_reads(false);
    wait_for_rows(&world, "channel = 'codes' and phase = 'sent'", 8).await;
    worker.stop().await;
    assert_eq!(twilio.account().traffic.peak_reads_in_flight, 16);
}
