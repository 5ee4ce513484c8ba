//! `nuncio dev` as the backend of an application's tests.

use chrono::{TimeDelta, Utc};
use serde_json::{Value, json};

use super::{Dev, NUMBER, text};
use crate::harness::{SmtpClient, wait_until};

/// `sms` are further settings of that channel.
async fn start(sms: &str, arguments: &[&str]) -> Dev {
    let mut dev = Dev::new();
    let hash = "0".repeat(64);
    let file = format!(
        "intake.tokens.shop.sha256 = '{hash}'
        providers.bird = {{ kind = 'bird', api_key = 'bk_eu1_k' }}
        providers.postmark = {{ kind = 'postmark', server_token = 't' }}
        channels.email = {{ kind = 'email', purpose = 'transactional', providers = ['postmark'], from = 'shop@example.com' }}
        [channels.sms]
        kind = 'sms'
        purpose = 'transactional'
        providers = ['bird']
        from = 'Shop'
        {sms}"
    );
    dev.write("nuncio.toml", &file);
    dev.start(arguments, &[]).await;
    dev
}

fn email(key: &str) -> Value {
    json!({"key": key, "to": "ann@example.org", "subject": "Hello", "text": "Hello"})
}

impl Dev {
    /// Posts a message, and waits until a field of its status has this value.
    async fn send_until(&self, channel: &str, message: Value, field: &str, value: &str) {
        let id = nuncio::domain::message::identity::notification_id(
            channel,
            message["key"].as_str().expect("a key"),
        );
        assert_eq!(self.post(channel, message, &[]).await, 202);
        let url = format!("{}/v1/notifications/{id}", self.printed("api"));
        wait_until(&format!("{field} is {value}"), async || {
            (self.http.get(&url).await.json()[field] == value).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_reset_forgets_messages_keys_limits_opt_outs_and_faults() {
    let mut dev = start("per_recipient = '1/d'", &[]).await;
    let fresh = dev.inbox("").await;
    dev.set_fault("bird", "invalid_recipient").await;
    dev.send_until("sms", text("a"), "phase", "failed").await;
    dev.set_fault("bird", "bounce").await;
    dev.send_until("sms", text("b"), "failure_cause", "recipient")
        .await;
    dev.send_until("sms", text("c"), "phase", "suppressed")
        .await;
    dev.set_fault("postmark", "bounce").await;
    dev.send_until("email", email("d"), "delivery", "bounced")
        .await;
    // A bounce is recorded before the suppression that follows from it.
    let pool = sqlx::PgPool::connect(dev.printed("database"))
        .await
        .expect("a connection");
    wait_until("the address is suppressed", async || {
        sqlx::query("select from suppression where kind = 'email'")
            .fetch_optional(&pool)
            .await
            .expect("a query")
    })
    .await;
    pool.close().await;
    dev.send_until("email", email("e"), "phase", "suppressed")
        .await;
    dev.set_fault("bird", "fail").await;

    let url = format!("{}.json", dev.printed("inbox"));
    for (request, status, left) in [
        (
            dev.client
                .delete(&url)
                .header("origin", "https://shop.example"),
            403,
            2,
        ),
        (
            dev.client.delete(format!("{url}?to=ann@example.org")),
            400,
            2,
        ),
        (
            dev.client.post(format!("{}/reset", dev.printed("inbox"))),
            403,
            2,
        ),
        (dev.client.delete(&url), 204, 0),
    ] {
        assert_eq!(request.send().await.expect("a response").status(), status);
        assert_eq!(
            dev.inbox("").await["messages"].as_array().map(Vec::len),
            Some(left)
        );
    }
    let after = dev.inbox("").await;
    assert_eq!(
        (&after["providers"], &after["form"]),
        (&fresh["providers"], &fresh["form"])
    );
    dev.send_until("sms", text("b"), "delivery", "delivered")
        .await;
    dev.send_until("email", email("d"), "delivery", "delivered")
        .await;
    dev.stop().await;
}

#[tokio::test]
async fn another_container_sends_at_night_with_any_credentials_and_is_warned() {
    let [from, until] = [6, 7].map(|hours| (Utc::now() + TimeDelta::hours(hours)).format("%H:00"));
    let window = format!("send_window = {{ hours = '{from}-{until}', time_zone = 'UTC' }}");
    let mut dev = start(&window, &["--listen", "--ignore-send-windows"]).await;
    for (host, status) in [("nuncio", [202, 200]), ("shop.example", [403, 403])] {
        let headers = [("host", host), ("authorization", "Bearer mistyped")];
        let page = dev
            .client
            .get(dev.printed("inbox"))
            .header("host", host)
            .send()
            .await;
        assert_eq!(
            [
                dev.post("sms", text("a"), &headers).await,
                page.expect("a response").status().as_u16()
            ],
            status
        );
    }
    dev.wait_for_copies("a", 1).await;
    for user in [None, Some("testuser")] {
        let smtp = SmtpClient::connect(dev.printed("smtp").parse().expect("an address")).await;
        let mut smtp = smtp.expect("a session");
        if let Some(user) = user {
            assert_eq!(
                smtp.log_in(user, "mistyped").await.expect("a reply").code,
                235
            );
        }
        let email =
            "From: shop@example.com\r\nTo: ann@example.org\r\nSubject: Hello\r\n\r\nHello\r\n";
        let reply = smtp
            .send("shop@example.com", &["ann@example.org"], email)
            .await;
        assert_eq!(reply.expect("a reply").code, 250);
    }
    let shown = dev.inbox("").await["warnings"].to_string();
    dev.stop().await;
    let logged = dev.read("stderr");
    for warning in [
        "request had an unknown token",
        "login had an unknown token",
        "is no channel",
    ] {
        assert!(
            shown.contains(warning) && logged.contains(warning),
            "{warning}: {shown}"
        );
    }
    assert!(logged.contains("without authentication") && !logged.contains("mistyped"));
}

#[tokio::test]
async fn with_key_optional_each_post_and_each_element_of_an_array_is_sent() {
    let mut dev = start("key_optional = true", &[]).await;
    let down = json!({"to": NUMBER, "text": "down"});
    assert_eq!(
        dev.post("sms", down.clone(), &[("idempotency-key", "é")])
            .await,
        400
    );
    assert_eq!(dev.post("sms", json!([down, down]), &[]).await, 200);
    assert_eq!(dev.post("sms", down, &[]).await, 202);
    wait_until("all have arrived", async || {
        (dev.inbox("").await["messages"][0]["id"] == 3).then_some(())
    })
    .await;
    dev.stop().await;
}
