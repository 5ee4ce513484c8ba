//! The rotation of Twilio's token, with the runbook's settings. Twilio does not retry a rejected request.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nuncio::domain::policy::Policy::AtMostOnce;

use crate::harness::receipts::receipts_url;
use crate::harness::{Channel, Config, Supports, Worker, World};

const STOP: &str = "Body=STOP&From=%2B442079460018&MessageSid=SM1&SmsStatus=received";
const RECEIPT: &str = "MessageSid=SM2&MessageStatus=delivered";

async fn deploy(world: &World, secrets: &str) -> (Config, Worker) {
    let mut sms = Channel::new("sms", AtMostOnce, Supports::Nothing);
    sms.service = Some(format!(
        "kind = \"twilio\"\naccount_sid = \"AC0123\"\ntest_url = \"http://{{address}}\"\n{secrets}"
    ));
    let config = world
        .config()
        .channel(sms.setting("from = \"+15005550006\""))
        .receipts();
    let mut worker = world.spawn(&config, &["--role", "receipts"]);
    worker.ready().await;
    (config, worker)
}

/// Posts a form whose fields are sorted, signed with `token`.
async fn post(worker: &mut Worker, token: &str, form: &'static str) -> u16 {
    let mut signed = "https://hooks.example.com/receipts/sms".to_owned();
    signed.extend(url::form_urlencoded::parse(form.as_bytes()).flat_map(<[_; 2]>::from));
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, token.as_bytes());
    let signature = STANDARD.encode(hmac::sign(&key, signed.as_bytes()));
    let url = receipts_url(worker).await.replace("/mail", "/sms");
    let request = crate::harness::reqwest_client().post(url).body(form);
    let response = request.header("x-twilio-signature", signature).send().await;
    response.unwrap().status().as_u16()
}

#[tokio::test]
async fn rotating_twilios_token_loses_no_receipt_and_no_stop() {
    let page = super::runbook();
    let (_, task) = page.split_once("## Task: rotate a key").unwrap();
    let (_, block) = task.split_once("```toml").unwrap();
    let (block, _) = block.split_once("```").unwrap();
    let both = block
        .replace("env:NEW_TOKEN", "new")
        .replace("env:OLD_TOKEN", "old");

    let world = World::new().await;
    let (config, mut worker) = deploy(&world, &both).await;
    assert_eq!(post(&mut worker, "old", RECEIPT).await, 200);
    // The new token is promoted.
    assert_eq!(post(&mut worker, "new", RECEIPT).await, 200);
    assert_eq!(post(&mut worker, "new", STOP).await, 200);
    assert!(!worker.stop().await.stderr.contains("receipt rejected"));
    let suppressed = world
        .nuncio(&config, &["suppress", "show", "+442079460018", "--json"])
        .await;
    assert!(
        suppressed.stdout.contains("opted_out"),
        "{}",
        suppressed.stdout
    );

    let (_, mut worker) = deploy(&world, &both.replace(", \"old\"", "")).await;
    assert_eq!(post(&mut worker, "new", RECEIPT).await, 200);
    assert_eq!(post(&mut worker, "old", RECEIPT).await, 401);
    let warning = worker.wait_for_log("receipt rejected").await;
    assert!(
        warning.contains("WARN") && warning.contains("wrong signature"),
        "{warning}"
    );
    worker.stop().await;
}

#[tokio::test]
async fn a_stop_for_a_provider_without_a_receipts_key_is_rejected_with_a_warning() {
    let world = World::new().await;
    let (_, mut worker) = deploy(&world, "secret = \"new\"").await;
    assert_eq!(post(&mut worker, "new", STOP).await, 404);
    let warning = worker.wait_for_log("receipt rejected").await;
    assert!(warning.contains("not configured"), "{warning}");
    worker.stop().await;
}
