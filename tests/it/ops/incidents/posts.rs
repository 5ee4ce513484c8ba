//! What each service is told about an outage, a revoked key, no credit, a broken template and two faults at once.

use serde_json::{Value, json};

use super::shop::{Shop, stable};
use crate::harness::HttpClient;

const CONSOLE: &str = "url = 'https://nuncio.example.com/'";
const REVOKED: Option<(u16, u32)> = Some((401, 20003));

pub async fn break_template(shop: &mut Shop) {
    for id in 1..=5 {
        assert_ne!(
            shop.post(
                "events",
                json!({ "id": id, "time": "2026-01-01T00:00:00Z" })
            )
            .await,
            202
        );
    }
}

async fn revoke_key(shop: &mut Shop) {
    shop.fail(REVOKED);
    shop.send("codes", "code/1").await;
    shop.wait_for("select failure_cause = 'credentials' from last_acceptance")
        .await;
    shop.send("orders", "order/1").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_is_two_posts_and_is_found_before_the_breaker_trips() {
    let mut shop = Shop::open("format = 'slack'", CONSOLE).await;
    shop.fail(Some((502, 0)));
    for (channel, key) in [
        ("codes", "code/1"),
        ("codes", "code/2"),
        ("orders", "order/1"),
    ] {
        shop.send(channel, key).await;
    }
    shop.wait_for("select cardinality(failed_ids) = 3 from last_acceptance")
        .await;
    shop.pass(
        0,
        "update last_acceptance set failing_since = failing_since - interval '40 s'",
    )
    .await;
    shop.wait_for("exists (select from finding) and not exists (select from closed_provider)")
        .await;
    shop.posts(1).await;

    let stuck: Value = serde_json::from_str(&shop.nuncio("list --stuck --json").await).unwrap();
    let [incident] = &stuck["incidents"].as_array().unwrap()[..] else {
        panic!("expected one: {stuck}")
    };
    assert_eq!(
        incident["cause"],
        json!({ "kind": "status", "code": "502" })
    );
    assert_eq!(incident["findings"], stuck["health"]);
    assert!(
        shop.nuncio("list --stuck")
            .await
            .starts_with("CRITICAL: twilio has answered 502 since")
    );
    let overview = HttpClient::new()
        .get(&shop.url("console listening").await)
        .await
        .text;
    assert!(
        overview.contains("1 urgent problem")
            && overview.contains(incident["id"].as_str().unwrap()),
        "{overview}"
    );

    shop.fail(None);
    shop.pass(6, "").await;
    // An acceptance shows that those in doubt can be resent once more.
    shop.send("codes", "code/3").await;
    shop.world.wait_until_terminal(4).await;
    insta::assert_snapshot!(stable(&shop.posts(2).await), @r#"
    {"text":"nuncio CRITICAL: twilio has answered 502 since TIME UTC. 2 messages wait on codes, and 1 on orders. Next: Check the status page of twilio, and wait for its recovery or send through a spare provider. `nuncio check` https://nuncio.example.com/incidents/ID"}
    {"text":"nuncio RESOLVED: twilio is back after TIME. 3 messages were sent late, and 3 may have arrived twice. https://nuncio.example.com/incidents/ID"}
    "#);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_key_pages_once_and_its_warnings_do_not() {
    let mut shop = Shop::open("format = 'pagerduty'\nrouting_key = 'R0UT1NG'", "").await;
    shop.nuncio("pause --channel events --reason unrelated --by ann --yes")
        .await;
    revoke_key(&mut shop).await;
    shop.posts(1).await;
    shop.pass(
        0,
        "update entry set expires_at = now() where key = 'code/1'",
    )
    .await;
    shop.fail(None);
    shop.pass(6, "").await;
    shop.world.wait_until_terminal(2).await;
    let posts = shop.posts(2).await;
    assert_eq!(posts[0]["dedup_key"], posts[1]["dedup_key"]);
    insta::assert_snapshot!(stable(&posts), @r#"
    {"dedup_key":"nuncio-ID","event_action":"trigger","links":[],"payload":{"severity":"critical","source":"nuncio","summary":"nuncio CRITICAL: twilio has rejected the credentials (20003) since TIME UTC. 1 message waits on codes, and 1 on orders. Next: Correct what twilio means by error 20003; if that is unclear, replace the token or key of twilio, and restart the workers. nuncio providers try twilio (details: nuncio status)"},"routing_key":"R0UT1NG"}
    {"dedup_key":"nuncio-ID","event_action":"resolve","links":[],"payload":{"severity":"critical","source":"nuncio","summary":"nuncio RESOLVED: twilio is back after TIME. 1 message was sent late, and 1 was lost (expired). Next: nuncio findings"},"routing_key":"R0UT1NG"}
    "#);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_credit_lasts_until_a_delivery_and_what_it_dropped_can_be_resent() {
    let mut shop = Shop::open("format = 'teams'", CONSOLE).await;
    shop.send("orders", "order/1").await;
    shop.report("orders", "order/1", "undelivered", "30002")
        .await;
    shop.wait_for_log("all its providers are unavailable").await;
    shop.send("codes", "code/1").await;
    shop.pass(
        0,
        "update closed_provider set opens_at = 'now'::timestamptz + interval '1 hour'",
    )
    .await;
    shop.posts(1).await;
    shop.pass(0, "delete from closed_provider").await;
    shop.world.wait_until_terminal(2).await;
    shop.pass(6, "").await;
    shop.pass(6, "").await;
    shop.wait_for("select record->>'recovered_at' is null from incident")
        .await;
    shop.report("codes", "code/1", "delivered", "").await;
    let posts = shop.posts(2).await;
    insta::assert_snapshot!(stable(&posts[..1]), @r#"{"attachments":[{"content":{"$schema":"http://adaptivecards.io/schemas/adaptive-card.json","actions":[{"title":"View incident","type":"Action.OpenUrl","url":"https://nuncio.example.com/incidents/ID"}],"body":[{"text":"nuncio CRITICAL: twilio has been out of credit or suspended (30002) since TIME UTC. 1 message waits on codes. Next: Add credit to your account at twilio, or have its suspension lifted. nuncio providers try twilio","type":"TextBlock","wrap":true}],"type":"AdaptiveCard","version":"1.2"},"contentType":"application/vnd.microsoft.card.adaptive","contentUrl":null}],"type":"message"}"#);
    let texts = Vec::from_iter(
        posts[1..]
            .iter()
            .map(|post| post["attachments"][0]["content"]["body"][0]["text"].clone()),
    );
    insta::assert_snapshot!(stable(&texts), @r#""nuncio RESOLVED: twilio is back after TIME. 1 message was sent late, and 1 was not delivered. Next: Resend what failed.""#);

    let history = shop.nuncio("findings").await;
    let (_, command) = history
        .split_once("Resend what failed.\n    nuncio ")
        .expect(&history);
    shop.nuncio(&format!(
        "{} --by ann --yes --expect 1",
        command.lines().next().unwrap()
    ))
    .await;
    shop.wait_for(
        "select phase = 'sent' and generation = 2 from notification where key = 'order/1'",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_template_is_posted_with_its_line() {
    let mut shop = Shop::open("format = 'discord'", CONSOLE).await;
    break_template(&mut shop).await;
    insta::assert_snapshot!(stable(&shop.posts(1).await), @r#"{"allowed_mentions":{"parse":[]},"content":"nuncio CRITICAL: Messages were refused at intake (channel `events`). Count: 5. Since TIME UTC. Cause: a template failed at `1.toml:38`. Next: Correct that line of the template, restart nuncio, and have your application repeat the refused requests. https://nuncio.example.com/incidents/ID","flags":4}"#);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_unrelated_faults_are_two_incidents_that_end_separately() {
    let mut shop = Shop::open("format = 'google-chat'", "").await;
    revoke_key(&mut shop).await;
    break_template(&mut shop).await;
    shop.posts(2).await;
    shop.fail(None);
    shop.pass(6, "").await;
    shop.world.wait_until_terminal(2).await;
    let mut posts = shop.posts(3).await;
    posts[..2].sort_by_key(Value::to_string);
    insta::assert_snapshot!(stable(&posts), @r#"
    {"text":"nuncio CRITICAL: Messages were refused at intake (channel `events`). Count: 5. Since TIME UTC. Cause: a template failed at `1.toml:38`. Next: Correct that line of the template, restart nuncio, and have your application repeat the refused requests. (details: `nuncio status`)"}
    {"text":"nuncio CRITICAL: twilio has rejected the credentials (20003) since TIME UTC. 1 message waits on codes, and 1 on orders. Next: Correct what twilio means by error 20003; if that is unclear, replace the token or key of twilio, and restart the workers. `nuncio providers try twilio` (details: `nuncio status`)"}
    {"text":"nuncio RESOLVED: twilio is back after TIME. 2 messages were sent late. Next: `nuncio findings`"}
    "#);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_format_the_post_of_a_finding_names_its_cause() {
    let mut shop = Shop::open("", "").await;
    revoke_key(&mut shop).await;
    let post = shop.posts(1).await.remove(0);
    assert_eq!(
        post["incident"]["cause"],
        json!({ "kind": "credentials", "code": "20003" })
    );
    assert_eq!(post["finding"]["code"], "provider_unavailable");
    assert!(
        post["text"]
            .to_string()
            .contains("UTC. Cause: twilio rejected the credentials (20003). Next:"),
        "{post}"
    );
}
