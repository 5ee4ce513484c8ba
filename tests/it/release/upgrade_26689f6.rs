//! Irregular emails that 26689f6 accepted over SMTP keep their keys and their content across an upgrade.

use mailparse::{MailHeaderMap as _, ParsedMail};

use super::upgraded::Upgraded;
use crate::harness::releases::FIFTH;
use crate::harness::{HttpClient, Mailpit, SmtpClient};

/// The files in `tests/inputs/smtp` that the release received.
const EMAILS: [&str; 8] = [
    "cron-sender",
    "invitation-inline",
    "one-stray-byte",
    "rails-file-name",
    "subject-ends-with-line-break",
    "text-then-html",
    "two-spaces-in-subject",
    "two-tags",
];

/// An entry of `emails.json`: subject, tags and parts.
type Outline = (String, Vec<String>, Vec<String>);

#[tokio::test(flavor = "multi_thread")]
async fn repeated_emails_are_duplicates_and_waiting_ones_keep_their_content() {
    let inbox = Mailpit::start().await;
    let Upgraded {
        mut worker,
        config,
        world,
        ..
    } = Upgraded::start(&FIFTH, Some(inbox.smtp)).await;
    let address = worker.smtp_address(false).await;
    let mut client = SmtpClient::connect(address).await.unwrap();
    client.command("EHLO shop").await.unwrap();
    for name in EMAILS {
        let file = FIFTH.read(&format!("../../inputs/smtp/{name}.eml"));
        let key = |prefix| format!("Idempotency-Key: {prefix}/{name}\n");
        for header in [String::new(), key("sent"), key("waiting")] {
            let email = format!("{header}Message-ID: <{name}@example.org>\n{file}");
            let email = email.replace('\n', "\r\n");
            let reply = client
                .send("shop@example.org", &["ann@example.org"], &email)
                .await
                .unwrap();
            assert_eq!(reply.code, 250, "{name}: {header}{reply:?}");
        }
    }
    drop(client);
    FIFTH.assert_same_phases(&world).await;
    assert!(world.quarantine().await.is_empty());

    let resume = ["resume", "--channel", "mail", "--by", "ann"];
    let resumed = world.nuncio(&config, &resume).await;
    assert_eq!(resumed.code, Some(0), "{resumed:?}");
    world.wait_until_terminal(world.rows().await.len()).await;
    worker.stop().await;
    let mut received = Vec::new();
    for email in inbox.received() {
        let url = format!("http://{}/api/v1/message/{}/raw", inbox.http, email.id);
        received.push(outline(&HttpClient::new().get(&url).await.text));
    }
    received.sort();
    let released: Vec<Outline> = serde_json::from_str(&FIFTH.read("emails.json")).unwrap();
    assert_eq!(received, released);
}

fn outline(raw: &str) -> Outline {
    let email = mailparse::parse_mail(raw.as_bytes()).unwrap();
    (
        email.headers.get_first_value("Subject").unwrap(),
        email.headers.get_all_values("X-Mailgun-Tag"),
        email.parts().map(describe_part).collect(),
    )
}

/// The content type, disposition and file name.
fn describe_part(part: &ParsedMail<'_>) -> String {
    let header = part.headers.get_first_value("Content-Disposition");
    let disposition = header.as_deref().and_then(|value| value.split(';').next());
    let name = part.get_content_disposition().params.remove("filename");
    [Some(&*part.ctype.mimetype), disposition, name.as_deref()]
        .map(|field| field.unwrap_or("-"))
        .join(" ")
}
