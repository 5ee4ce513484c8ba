//! Resent codes, undelivered events and a waiting email of 66ec446 survive an upgrade.

use mailparse::MailHeaderMap as _;

use super::upgraded::{Receiver, Upgraded, assert_outcome_fields};
use crate::harness::releases::SIXTH;
use crate::harness::{HttpClient, Mailpit, SmtpClient};

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_kept_and_the_waiting_email_keeps_its_return_path_and_literal_text() {
    let inbox = Mailpit::start().await;
    let Upgraded {
        mut worker,
        config,
        world,
        ..
    } = Upgraded::start(&SIXTH, Some(inbox.smtp)).await;
    let address = worker.smtp_address(false).await;
    let mut client = SmtpClient::connect(address).await.unwrap();
    client.command("EHLO shop").await.unwrap();
    for key in ["sent", "waiting"] {
        let email = format!(
            "Idempotency-Key: {key}\r\nFrom: shop@example.org\r\nTo: ann@example.org\r\n\
             Subject: Order\r\n\r\nHello {{{{ name }}}}\r\n"
        );
        let reply = client
            .send("bounces+7@example.org", &["ann@example.org"], &email)
            .await
            .unwrap();
        assert_eq!(reply.code, 250, "{key}: {reply:?}");
    }
    drop(client);
    let rows: Vec<String> = sqlx::query_scalar(
        "select concat_ws('|', channel, key, phase, provider, possible_duplicates) from notification order by 1",
    )
    .fetch_all(&world.database.pool)
    .await
    .unwrap();
    assert_eq!(rows.join("\n"), SIXTH.read("rows.txt").trim_end());
    assert!(world.quarantine().await.is_empty());

    let resume = ["resume", "--channel", "mail", "--by", "ann"];
    let resumed = world.nuncio(&config, &resume).await;
    assert_eq!(resumed.code, Some(0), "{resumed:?}");
    world.wait_until_terminal(rows.len()).await;
    worker.stop().await;
    let received = inbox.received();
    assert_eq!(received.len(), 1);
    let url = format!(
        "http://{}/api/v1/message/{}/raw",
        inbox.http, received[0].id
    );
    let raw = HttpClient::new().get(&url).await.text;
    let email = mailparse::parse_mail(raw.as_bytes()).unwrap();
    assert_eq!(
        email.headers.get_first_value("Return-Path").unwrap(),
        "<bounces+7@example.org>"
    );
    assert_eq!(email.get_body().unwrap().trim_end(), "Hello {{ name }}");
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_events_are_delivered_with_all_their_fields() {
    let webhook = Receiver::serve().await;
    let upgraded = Upgraded::start_edited(&SIXTH, |file, sandbox| {
        file.replace(
            &format!("{sandbox}/events"),
            &format!("{}/events", webhook.address),
        )
    })
    .await;
    let events = webhook.refused_events(&upgraded.world, 4).await;
    upgraded.worker.stop().await;
    for event in events {
        assert_outcome_fields(&[event], &[]);
    }
}
