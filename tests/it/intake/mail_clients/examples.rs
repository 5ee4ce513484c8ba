//! Emails with the oddities of real clients arrive as a mail program would have shown them.

use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::{channel, read_copies};
use crate::harness::{Mailpit, SmtpClient, World};
use crate::intake::mime::EXAMPLES;

#[tokio::test]
async fn awkward_emails_arrive_with_what_the_reader_would_have_seen() {
    let (world, mailpit) = tokio::join!(World::new(), Mailpit::start());
    let mail = channel("mail", &mailpit).setting("from = \"desk@example.com\"");
    let mut config = world.config().channel(mail);
    config.end = "[intake.smtp]\nlisten = \"127.0.0.1:0\"\nchannel = \"mail\"".into();
    let mut worker = world.start_with_roles(&config, "worker,intake").await;
    let address = worker.smtp_address(false).await;
    let mut client = SmtpClient::connect(address).await.unwrap();

    let shop = "shop@example.com";
    let pdf = json!([{
        "name": "März.pdf", "type": "application/pdf", "id": null, "is_attachment": true,
        "sha256": hex::encode(Sha256::digest("%PDF-1.7\n")),
    }]);
    let both = "<pre style=\"white-space: pre-wrap\">The parcel has left.</pre>\n<table></table>\n";
    let table = [
        ("rails-file-name", shop, "/files", pdf),
        (
            "subject-ends-with-line-break",
            shop,
            "/subject",
            json!("Disk full"),
        ),
        ("cron-sender", shop, "/from/0/1", json!(shop)),
        (
            "cron-sender",
            "root",
            "/from/0/1",
            json!("desk@example.com"),
        ),
        ("two-tags", shop, "/tags", json!(["orders", "spring"])),
        (
            "one-stray-byte",
            shop,
            "/texts/0/text",
            json!("The parcel has left. Sch\u{fffd}...\n"),
        ),
        ("text-then-html", shop, "/texts/0/text", json!(both)),
        (
            "invitation-inline",
            shop,
            "/texts/1/method",
            json!("REQUEST"),
        ),
        (
            "two-spaces-in-subject",
            shop,
            "/subject",
            json!("Grüße  für Ann"),
        ),
    ];
    for (index, (name, from, ..)) in table.iter().enumerate() {
        let email = std::fs::read_to_string(format!("{EXAMPLES}/{name}.eml")).unwrap();
        let (to, email) = (format!("{index}@example.org"), email.replace('\n', "\r\n"));
        let reply = client.send(from, &[&to], &email).await.unwrap();
        assert_eq!(reply.code, 250, "{name}: {reply:?}");
    }
    world.wait_until_terminal(table.len()).await;
    let mut copies = read_copies(&mailpit, &mailpit.received()).await;
    copies.sort_by_key(|copy| copy["recipient"].to_string());
    assert_eq!(copies.len(), table.len());
    for (copy, (name, _, pointer, expected)) in copies.iter().zip(&table) {
        let mut actual = copy.pointer(pointer).cloned().unwrap_or_default();
        // A text that ends the email may gain line ends.
        if let Some(text) = actual.as_str().filter(|text| text.ends_with('\n')) {
            actual = json!(format!("{}\n", text.trim_end()));
        }
        assert_eq!(actual, *expected, "{name}: {copy:#}");
    }
}
