//! A receipt whose failure a listing has already read. `domain::request::wait_tests` has the rule's cases.

use nuncio::domain::evidence::receipt::Delivery::{Accepted, Undelivered};
use nuncio::domain::policy::Policy::AtLeastOnce;

use super::routes::{american, message, send};
use super::schedule::wait_for_any;
use crate::harness::receipts::receipts_url;
use crate::harness::twilio::{SECRET, Twilio, TwilioAccount, signed_post};
use crate::harness::{Channel, Supports, World, execute, reqwest_client, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_causes_its_resend_although_a_listing_read_the_failure_first() {
    let world = World::with_short_intervals().await;
    let twilio = Twilio::serve(TwilioAccount::tidy()).await;
    let mut channel = Channel::new("sms", AtLeastOnce, Supports::Nothing)
        .setting("from = '+442079460000'\nresend.undelivered = true");
    channel.service = Some(format!("{}receipts.secret = '{SECRET}'", twilio.settings()));
    let config = world.config().channel(channel).receipts();
    let mut worker = world.start_with_roles(&config, "worker,receipts").await;
    let listener = receipts_url(&mut worker).await;
    let address = listener.split('/').nth(2).unwrap();
    wait_for_any(&world, "select from resending_channel").await;
    let publisher = world.publisher(&config).await;
    for (index, key) in (0..).zip(["reported", "unreported"]) {
        send(&world, &publisher, "sms", message(key, &american(index))).await;
    }
    for text in &mut twilio.account().messages {
        (text.status, text.error_code) = ("failed", Some(30002));
    }

    let listed = world
        .nuncio(&config, &["reconcile", "--full", "--since", "1h"])
        .await;
    assert_eq!(
        world.row("sms", "reported").await.delivery,
        Some(Accepted),
        "{listed:?}"
    );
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
    wait_for_any(&world, "select from provider_request where wait = 'credit'").await;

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
        twilio.account().messages.get(2).cloned()
    })
    .await;
    assert_eq!(resent.to, text.to);
    assert_eq!(world.row("sms", "reported").await.possible_duplicates, 1);
}
