//! The recipient page: opt-outs and content.

use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::json;

use super::rows::{Parked, park};
use super::{ConsoleClient, config, token_config};
use crate::harness::console::address;
use crate::harness::{Channel, Supports, World};

const TO: &str = "+442079460018";

#[tokio::test]
async fn support_changes_opt_outs_and_sees_content_only_with_the_role_and_an_audit_entry() {
    let world = World::new().await;
    let channel = |name, line| Channel::new(name, AtMostOnce, Supports::Nothing).setting(line);
    let users = token_config("ann", "act") + &token_config("bob", "read");
    let config = config(&world, &users)
        .channel(channel("codes", "ignores_suppression = true"))
        .channel(channel("offers", "category = \"marketing\""));
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let rows = (0..101).map(|n| Parked {
        text: "<b>918273".into(),
        ..Parked::new(format!("k-{n}"))
    });
    park(&world, "timeout", &Vec::from_iter(rows)).await;
    let post = async |user: &str, path: &str, fields: &[(&str, &str)]| {
        let cookie = console.log_in(&user.repeat(2)).await;
        let headers = [("cookie", &*cookie)];
        let page = console.get("/find?q=%2B442079460018", &headers).await;
        assert!(!page.text.contains("918273"), "{}", page.text);
        let hidden = [
            ("form", page.csrf_token()),
            ("to", TO),
            ("then", "recipient"),
        ];
        console
            .submit(path, &headers, &[&hidden[..], fields].concat())
            .await
    };
    let views = async |by: &str| -> i64 {
        let count = sqlx::query_scalar(
            "select count(*) from history where detail = 'content shown to ' || $1",
        );
        count
            .bind(by)
            .fetch_one(&world.database.pool)
            .await
            .unwrap()
    };
    let find = async |flags: &[&str]| {
        let line = [&["find", TO, "--limit", "2", "--json"], flags].concat();
        crate::harness::wording::stdout_json(&world.nuncio(&config, &line).await)
    };

    assert_eq!(post("bob", "/find/content", &[]).await.status, 403);
    let shown = post("ann", "/find/content", &[]).await.text;
    assert_eq!(shown.matches("&lt;b&gt;918273").count(), 100, "{shown}");
    let shown = find(&["--content", "--by", "eve"]).await;
    assert_eq!(shown["notifications"][0]["summary"], "<b>918273");
    assert_eq!(
        [views("bob").await, views("ann").await, views("eve").await],
        [0, 100, 2]
    );

    for (change, category, sending) in [
        ("add", "marketing", vec!["codes", "sms"]),
        ("add", "", vec!["codes"]),
        ("remove", "", vec!["codes", "sms"]),
    ] {
        let fields = [("category", category), ("reason", "ticket 7")];
        let page = post("ann", &format!("/suppression/{change}"), &fields)
            .await
            .text;
        let expected = format!("Channels that still send: {} (", sending.join(", "));
        assert!(
            page.contains(&expected) && page.contains(">marketing</span>"),
            "{page}"
        );
        let report = find(&[]).await;
        assert_eq!(report["allowed_channels"], json!(sending));
        assert!(!report.to_string().contains("<b>"));
    }
    process.stop().await;
}
