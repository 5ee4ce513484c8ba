//! The inbox's pages, JSON and guards.

use std::path::Path;

use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use super::{Dev, NUMBER, text};
use crate::harness::{Channel, HttpClient, Supports, World, console, tools, wait_until};

const SCENARIO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/dev/inbox.mjs");

#[tokio::test]
async fn a_newcomer_reads_messages_and_watches_a_doubt_being_settled_in_a_browser() {
    tools::require("chromium").await;
    let mut node = tools::node(Path::new(SCENARIO)).await;
    let mut dev = Dev::new();
    dev.start(&[], &[]).await;
    let output = node
        .args([dev.printed("api"), dev.printed("inbox")])
        .output()
        .await
        .expect("Node.js");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    dev.stop().await;
}

#[tokio::test]
async fn the_inbox_is_filtered_paged_and_behind_the_consoles_guards() {
    let mut dev = Dev::new();
    dev.start(&[], &[]).await;
    let mut batch = Value::from_iter((0..52).map(|number| text(&format!("order/{number}"))));
    batch[0]["to"] = json!("+442079460019");
    dev.post("sms-transactional", batch, &[]).await;
    wait_until("all have arrived", async || {
        (dev.inbox("").await["messages"][0]["id"] == 52).then_some(())
    })
    .await;
    let first = dev.inbox(&format!("?to={NUMBER}")).await;
    let second = dev
        .inbox(
            &first["next"]
                .as_str()
                .expect("a next page")
                .replace("/inbox", ""),
        )
        .await;
    assert_eq!(
        [&first, &second].map(|it| it["messages"].as_array().map(Vec::len)),
        [Some(50), Some(1)]
    );
    assert_eq!(second["next"], Value::Null);
    assert_eq!(dev.inbox("?recipient=ann").await["status"], 400);

    for (name, value) in [("host", "shop.example"), ("x-forwarded-for", "192.0.2.1")] {
        for path in [".json", "/1", "/1/html", "/1/attachments/0"] {
            let request = dev
                .client
                .get(format!("{}{path}", dev.printed("inbox")))
                .header(name, value);
            assert_eq!(
                request.send().await.expect("a response").status(),
                403,
                "{path} {name}"
            );
        }
    }
    let url = format!("{}/faults", dev.printed("inbox"));
    for (form, fault, headers, status) in [
        (&Value::Null, "fail", &[][..], 403),
        (
            &first["form"],
            "fail",
            &[("origin", "https://shop.example")],
            403,
        ),
        (&first["form"], "explode", &[], 400),
    ] {
        let body = json!({"form": form, "provider": "twilio", "fault": fault});
        assert_eq!(dev.post_to(&url, body, headers).await, status);
    }
    assert_eq!(dev.inbox("").await["providers"], first["providers"]);
    dev.stop().await;
}

#[tokio::test]
async fn the_console_of_nuncio_run_has_no_inbox() {
    let world = World::new().await;
    let mut config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    config.end = "[console]\nlisten = \"127.0.0.1:0\"\n".into();
    let mut worker = world.start_with_roles(&config, "console").await;
    let address = console::address(&mut worker).await;
    for path in ["inbox", "inbox/faults"] {
        let response = HttpClient::new()
            .get(&format!("http://{address}/{path}"))
            .await;
        assert_eq!(response.status, 404);
        assert!(response.text.contains("Overview") && !response.text.contains("Inbox"));
    }
    worker.stop().await;
}

#[tokio::test]
async fn a_campaign_gets_a_working_unsubscribe_link_without_a_configuration() {
    let mut dev = Dev::new();
    dev.start(&[], &[]).await;
    let email = json!({ "key": "news/1", "to": "ann@example.org", "subject": "News", "text": "NUNCIO_UNSUBSCRIBE_URL" });
    assert_eq!(dev.post("email-marketing", email, &[]).await, 202);
    let copy = dev.wait_for_copies("news/1", 1).await.remove(0);
    let link = copy["text"].as_str().expect("a text").trim();
    let page = async || {
        dev.client
            .get(link)
            .send()
            .await
            .unwrap()
            .text()
            .await
            .unwrap()
    };
    assert!(page().await.contains("<button"));
    assert_eq!(dev.post_to(link, json!({}), &[]).await, 200);
    let page = page().await;
    assert!(
        page.contains("You are unsubscribed") && !page.contains("<button"),
        "{page}"
    );
    dev.stop().await;
}
