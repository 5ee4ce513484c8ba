//! Failures that a listing reads before any receipt. `domain::request::wait_tests` has the rule's cases.

use nuncio::domain::evidence::receipt::Delivery::{Accepted, Undelivered};
use nuncio::domain::policy::Policy::AtLeastOnce;

use super::resends::with_spare;
use super::routes::{american, message, send};
use super::schedule::wait_for_any;
use crate::harness::receipts::receipts_url;
use crate::harness::twilio::{SECRET, Twilio, TwilioAccount, signed_post};
use crate::harness::{Channel, Supports, World, execute, reqwest_client, wait_until};

fn channel(twilio: &Twilio) -> Channel {
    let mut channel = Channel::new("sms", AtLeastOnce, Supports::Nothing)
        .setting("from = '+442079460000'\nresend.undelivered = true");
    channel.service = Some(format!("{}receipts.secret = '{SECRET}'", twilio.settings()));
    channel
}

#[tokio::test(flavor = "multi_thread")]
async fn the_spare_resends_once_what_only_the_log_reports_as_undelivered() {
    let twilio = Twilio::serve(TwilioAccount::tidy()).await;
    // The spare uses the same mock.
    let (world, _, config) = with_spare(channel(&twilio)).await;
    let config = config.receipts();
    let _worker = world.start_with_roles(&config, "worker").await;
    wait_for_any(&world, "select from resending_channel").await;
    let publisher = world.publisher(&config).await;
    send(&world, &publisher, "sms", message("k", &american(0))).await;
    for text in &mut twilio.account().messages {
        (text.status, text.error_code) = ("undelivered", Some(30008));
    }
    let resent = "select from provider_request where provider = 'spare' and outcome = 'accepted'";
    for _ in 0..2 {
        let line = ["reconcile", "--full", "--since", "1h", "--provider", "sms"];
        world.nuncio(&config, &line).await;
        wait_for_any(&world, resent).await;
    }
    let counted = world.row("sms", "k").await.possible_duplicates;
    assert_eq!((twilio.account().messages.len(), counted), (2, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_logged_lack_of_credit_queues_a_resend_that_waits_and_an_unknown_code_awaits_its_receipt()
{
    let world = World::new().await;
    let twilio = Twilio::serve(TwilioAccount::tidy()).await;
    let config = world.config().channel(channel(&twilio)).receipts();
    let mut worker = world.start_with_roles(&config, "worker,receipts").await;
    let listener = receipts_url(&mut worker).await;
    let address = listener.split('/').nth(2).unwrap();
    wait_for_any(&world, "select from resending_channel").await;
    let publisher = world.publisher(&config).await;
    for (index, key) in (0..).zip(["reported", "unreported", "unfunded"]) {
        send(&world, &publisher, "sms", message(key, &american(index))).await;
    }
    for (text, code) in twilio
        .account()
        .messages
        .iter_mut()
        .zip([39999, 39999, 30002])
    {
        (text.status, text.error_code) = ("failed", Some(code));
    }

    let listed = world
        .nuncio(&config, &["reconcile", "--full", "--since", "1h"])
        .await;
    assert_eq!(
        world.row("sms", "reported").await.delivery,
        Some(Accepted),
        "{listed:?}"
    );
    wait_for_any(&world, "select from provider_request where wait = 'credit'").await;
    wait_for_any(&world, "select where not exists (table closed_provider)").await;
    assert_eq!(twilio.account().messages.len(), 3);

    let text = twilio.account().messages[0].clone();
    let fields = [
        ("MessageSid", &*text.sid),
        ("MessageStatus", "failed"),
        ("ErrorCode", "30002"),
    ];
    let receipt = signed_post(
        &reqwest_client(),
        address,
        &text.form["StatusCallback"],
        SECRET,
        &fields,
    );
    assert!(receipt.send().await.unwrap().status().is_success());
    wait_for_any(
        &world,
        "select from provider_request where wait = 'credit' offset 1",
    )
    .await;

    execute(
        &world,
        "update provider_request set due_at = now() where wait = 'receipt'",
    )
    .await;
    let unreported = world
        .wait_for_row("is undelivered", "sms", "unreported", |row| {
            row.delivery == Some(Undelivered)
        })
        .await;
    assert_eq!(unreported.possible_duplicates, 0);

    let tried = world.nuncio(&config, &["providers", "try", "sms"]).await;
    assert_eq!(tried.code, Some(0), "{tried:?}");
    let resent = wait_until("the resend arrives", async || {
        twilio.account().messages.get(3).cloned()
    })
    .await;
    let key = if resent.to == text.to {
        "reported"
    } else {
        "unfunded"
    };
    assert_eq!(world.row("sms", key).await.possible_duplicates, 1);
}
