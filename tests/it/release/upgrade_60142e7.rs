//! Features of 60142e7 survive an upgrade: SMTP keys, several recipients and blocked ranges.

use nuncio::domain::phase::Phase::{Sent, Suppressed};

use super::upgraded::Upgraded;
use crate::harness::releases::{FIFTH, FOURTH};
use crate::harness::{HttpClient, Mailpit, SmtpClient, World};

const RECIPIENTS: [&str; 3] = ["ann@example.org", "bob@example.org", "cat@example.org"];

#[tokio::test(flavor = "multi_thread")]
async fn repeated_emails_are_duplicates_and_only_the_waiting_copies_are_sent() {
    let inbox = Mailpit::start().await;
    let Upgraded {
        mut worker,
        config,
        world,
        ..
    } = Upgraded::start(&FOURTH, Some(inbox.smtp)).await;
    let mut client = SmtpClient::connect(worker.smtp_address(false).await)
        .await
        .unwrap();
    client.command("EHLO shop").await.unwrap();
    for (header, recipients) in [
        ("", &RECIPIENTS[..]),
        ("Idempotency-Key: invoice/sent\r\n", &RECIPIENTS),
        ("Idempotency-Key: invoice/waiting\r\n", &RECIPIENTS),
        ("Idempotency-Key: invoice/cancelled\r\n", &RECIPIENTS[..1]),
    ] {
        let email = header.to_owned() + &FOURTH.read("invoice.eml").replace('\n', "\r\n");
        let reply = client
            .send("shop@example.org", recipients, &email)
            .await
            .unwrap();
        assert_eq!(reply.code, 250, "{header}{reply:?}");
    }
    drop(client);
    FOURTH.assert_same_phases(&world).await;
    assert!(world.quarantine().await.is_empty());

    let rows = world.rows().await.len();
    let resumed = world
        .nuncio(&config, &["resume", "--channel", "mail", "--by", "ann"])
        .await;
    assert_eq!(resumed.code, Some(0), "{resumed:?}");
    world.wait_until_terminal(rows).await;
    worker.stop().await;
    let mut recipients = Vec::new();
    for email in inbox.received() {
        let url = format!("http://{}/api/v1/message/{}", inbox.http, email.id);
        let shown = HttpClient::new().get(&url).await.json();
        assert_eq!(shown["Subject"], "Rechnung März");
        assert_eq!(shown["Cc"][0]["Address"], RECIPIENTS[1]);
        let part = shown["Attachments"][0]["PartID"].as_str().unwrap();
        let file = HttpClient::new().get(&format!("{url}/part/{part}")).await;
        assert_eq!(file.text, "Teapot;19.90\n");
        recipients.extend(email.recipients);
    }
    recipients.sort();
    assert_eq!(recipients, RECIPIENTS);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_says_that_it_cannot_read_pauses_before_the_migration() {
    let world = World::new().await;
    FOURTH.restore(&world).await;
    let check = world
        .nuncio(&FOURTH.config(&world), &["check", "--json"])
        .await;
    let report: serde_json::Value = serde_json::from_str(&check.stdout).expect("JSON");
    let skipped = report["not_tested"].as_array().expect("a list");
    assert!(
        skipped.iter().any(|one| one["what"] == "pauses"),
        "{report:#}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_block_is_honoured() {
    for release in [FOURTH, FIFTH] {
        let upgraded = Upgraded::start(&release, None).await;
        for (to, phase) in [("+491711234567", Suppressed), ("+491711334567", Sent)] {
            assert_eq!(upgraded.send("codes", to, to).await, phase, "{to}");
        }
        upgraded.worker.stop().await;
    }
}
