//! Features of 5bacbaa survive an upgrade: erased content, limits, attachments, categories and one-click links.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use nuncio::domain::phase::Phase::{Sent, Suppressed};
use reqwest::Method;
use serde_json::json;

use super::upgraded::{Upgraded, url};
use crate::harness::HttpClient;
use crate::harness::releases::THIRD;

#[tokio::test(flavor = "multi_thread")]
async fn phases_are_kept_and_erased_messages_still_detect_duplicates_and_conflicts() {
    let upgraded = Upgraded::start(&THIRD, None).await;
    let login =
        |text| json!({ "channel": "codes", "key": "login/1", "to": "+442079460201", "text": text });
    assert_eq!(upgraded.post(login("Your code is 731601")).await, 202);
    assert_eq!(upgraded.post(login("Your code is 731602")).await, 422);
    upgraded.worker.stop().await;
    THIRD.assert_same_phases(&upgraded.world).await;
    assert!(upgraded.world.sandbox.counts().await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn released_unsubscribe_links_opt_outs_and_quotas_are_honoured() {
    let mut upgraded = Upgraded::start(&THIRD, None).await;
    let link = url(&mut upgraded.worker, "receipts").await + THIRD.read("unsubscribe.txt").trim();
    let clicked = HttpClient::new()
        .request(Method::POST, &link, String::new())
        .await;
    assert_eq!(clicked.status, 200);
    for (channel, key, to, phase) in [
        ("news", "clicked", "bob@example.org", Suppressed),
        ("news", "opted out", "cat@example.org", Suppressed),
        ("news", "subscribed", "joe@example.org", Sent),
        // The release has used one of this recipient's quota of two.
        ("codes", "second", "+442079460201", Sent),
        ("codes", "third", "+442079460201", Suppressed),
    ] {
        assert_eq!(upgraded.send(channel, key, to).await, phase, "{key}");
    }
    upgraded.worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_waiting_invoice_is_sent_with_its_file() {
    let Upgraded {
        worker,
        config,
        world,
        ..
    } = Upgraded::start(&THIRD, None).await;
    let resume = ["resume", "--channel", "invoices", "--by", "ann"];
    let ended = world.nuncio(&config, &resume).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    world
        .wait_for_row("sent", "invoices", "invoice/2", |row| row.phase == Sent)
        .await;
    worker.stop().await;
    let references = world.sandbox.counts().await;
    assert_eq!(references.len(), 1);
    let reference = references.keys().next().unwrap().parse().unwrap();
    let requests = world.sandbox.bodies(reference).await;
    assert_eq!(requests.len(), 1);
    let file = BASE64_STANDARD.encode("Teekanne;19,90 €\n");
    let attachments = requests[0]["attachments"].to_string();
    assert!(attachments.contains(&file), "{attachments}");
}
