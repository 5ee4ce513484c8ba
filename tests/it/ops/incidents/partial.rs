//! Faults that leave other messages alone: one country or mail domain, half of the requests, and one template.

use serde_json::{Value, json};

use super::posts::break_template;
use super::shop::{Shop, stable};

const SLACK: &str = "format = 'slack'\nlevel = 'critical'";

/// Sends to these French numbers, and reports this status.
async fn text_france(shop: &mut Shop, channel: &str, numbers: std::ops::Range<u32>, status: &str) {
    let code = if status == "delivered" { "" } else { "30008" };
    for number in numbers {
        let to = format!("+3361234{number:04}");
        shop.post(channel, json!({ "key": to, "to": to, "text": "Hello" }))
            .await;
        shop.report(channel, &to, status, code).await;
    }
}

/// Discards what a periodic evaluation has seen of only some of the failures. That would be a warning, and the incident
/// would then be posted as an escalation.
async fn evaluate_afresh(shop: &mut Shop) {
    shop.pass(0, "delete from finding").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_country_is_one_incident_across_channels_and_outlasts_the_night() {
    let mut shop = Shop::open(SLACK, "").await;
    text_france(&mut shop, "codes", 100..125, "delivered").await;
    shop.pass(2, "").await;
    text_france(&mut shop, "orders", 0..3, "undelivered").await;
    shop.pass(2, "").await;
    text_france(&mut shop, "codes", 3..23, "undelivered").await;
    shop.send("orders", "elsewhere").await;
    shop.report("orders", "elsewhere", "undelivered", "30008")
        .await;
    evaluate_afresh(&mut shop).await;
    shop.posts(1).await;

    // The restarts have cut the route's sample short.
    shop.pass(8 * 60, "delete from route_profile").await;
    let incident = shop.incidents("incidents").await.remove(0);
    assert_eq!(incident["level"], "critical", "{incident}");
    let resend = format!(
        "resolve --incident {} --resend --reason fixed --by ann",
        incident["id"].as_str().unwrap()
    );
    let (preview, warning) = (
        format!("{resend} --dry-run"),
        "route to FR has delivered nothing",
    );
    assert!(shop.nuncio(&preview).await.contains(warning));
    text_france(&mut shop, "codes", 200..220, "delivered").await;
    assert!(!shop.nuncio(&preview).await.contains(warning));
    insta::assert_snapshot!(stable(&shop.posts(2).await), @r#"
    {"text":"nuncio CRITICAL: twilio's route to `FR` has failed to deliver (30008) since TIME UTC. 23 messages were not delivered. Next: Correct what twilio means by error 30008; if that is unclear, register your sender in `FR`, or ask twilio for another route to that country. `nuncio list --delivery undelivered --channel codes --provider twilio --country FR --ended-since TIME` (details: `nuncio status`)"}
    {"text":"nuncio RESOLVED: twilio's route to `FR` is back after 8 h TIME. 23 messages were not delivered. Next: Resend what failed. `nuncio resolve --incident ID --resend --reason TEXT` (details: `nuncio findings`)"}
    "#);

    let before = shop.received().len();
    shop.nuncio(&format!("{resend} --yes --expect 23")).await;
    shop.world.wait_until_terminal(before).await;
    let mut resent = shop.received().split_off(before);
    resent.sort();
    assert_eq!(
        resent,
        Vec::from_iter((0..23).map(|number| format!("+3361234{number:04}")))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_mail_domain_counts_and_resends_its_own_messages_on_all_channels() {
    let mut shop = Shop::open(SLACK, "").await;
    shop.add_email().await;
    let blocked = Vec::from_iter((10..35).map(|number| format!("u{number}@gmail.com")));
    for (index, to) in blocked.iter().enumerate() {
        let channel = if index < 3 { "invoices" } else { "logins" };
        shop.email(channel, to, "Bounce").await;
    }
    for number in 0..5 {
        let record_type = if number < 4 { "Delivery" } else { "Bounce" };
        shop.email("logins", &format!("u{number}@example.com"), record_type)
            .await;
    }
    evaluate_afresh(&mut shop).await;
    insta::assert_snapshot!(stable(&shop.posts(1).await), @r#"{"text":"nuncio CRITICAL: postmark's route to `gmail.com` has failed to deliver (Blocked) since TIME UTC. 25 messages were not delivered. Next: Correct what postmark means by error Blocked; if that is unclear, correct the SPF, DKIM and DMARC records of your sender's domain, or ask postmark to have the block at `gmail.com` lifted. (details: `nuncio status`)"}"#);

    let resend = format!(
        "resolve --incident {} --resend --reason fixed --by ann",
        shop.incidents("incidents").await[0]["id"].as_str().unwrap()
    );
    for to in ["reader@gmail.com", "reader@example.com"] {
        shop.email("letters", to, "Bounce").await;
    }
    let preview = shop.nuncio(&format!("{resend} --dry-run --json")).await;
    assert_eq!(
        serde_json::from_str::<Value>(&preview).unwrap()["refused"],
        json!({
            "They failed to other destinations, which this incident does not cover.": 1,
            "They failed to the same destination in this period, at other providers. To include them, use --other-providers.": 1,
        })
    );
    shop.nuncio(&format!("{resend} --yes --expect 25")).await;
    shop.world.wait_until_terminal(32).await;
    let mut resent = shop.received().split_off(32);
    resent.sort();
    assert_eq!(resent, blocked);

    shop.nuncio(&format!("{resend} --other-providers --yes --expect 1"))
        .await;
    shop.world.wait_until_terminal(32).await;
    assert_eq!(shop.received()[57..], ["reader@gmail.com"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_provider_that_fails_half_of_its_requests_pages_once_messages_are_late() {
    let mut shop = Shop::open(SLACK, "").await;
    for minute in 1..=4 {
        shop.fail(Some((502, 0)));
        shop.send("orders", &format!("bad/{minute}")).await;
        shop.wait_for(&format!("select count(*) = {minute} from failed_request"))
            .await;
        shop.wait_for("select failing_since > requested_at from last_acceptance")
            .await;
        shop.fail(None);
        let key = format!("good/{minute}");
        shop.send("orders", &key).await;
        shop.report("orders", &key, "delivered", "").await;
        // However slow the test is, the latest failure is recent.
        shop.pass(
            1,
            "update last_acceptance set failed_at = now() + interval '3 min'",
        )
        .await;
    }
    shop.pass(
        0,
        "update finding set began_at = began_at - interval '1 min'",
    )
    .await;
    shop.wait_for("exists (select from incident where record->>'level' = 'critical')")
        .await;
    let began = stable(&shop.posts(1).await[..1]);
    assert!(
        began.contains("CRITICAL: twilio has intermittently answered 502 since"),
        "{began}"
    );
    shop.pass(6, "").await;
    shop.world.wait_until_terminal(8).await;
    assert_eq!(shop.received().len(), 4 + 4);
    let ended = stable(&shop.posts(2).await[1..]);
    assert!(
        ended.contains("twilio is back after TIME. 4 messages were sent late"),
        "{ended}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repaired_template_ends_its_incident_and_leaves_a_warning() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    break_template(&mut shop).await;
    shop.posts(1).await;
    shop.config.whole = shop
        .config
        .whole
        .take()
        .map(|file| file.replace("event.typo", "event.id"));
    let age = "update intake_refusal set messages = (
        select jsonb_object_agg(key, value::timestamptz - interval '40 min') from jsonb_each_text(messages))";
    shop.pass(6, age).await;
    assert_eq!(shop.incidents("incidents").await[0]["level"], "critical");
    assert_eq!(
        shop.post("events", json!({ "id": 6, "time": chrono::Utc::now() }))
            .await,
        202
    );
    shop.world.wait_until_terminal(1).await;
    shop.pass(0, "").await;
    shop.pass(5, "").await;
    shop.wait_for("exists (select from incident where ended_at is not null)")
        .await;
    let ended = stable(&shop.posts(2).await[1..]);
    assert!(
        ended.contains("refused at intake")
            && ended.contains(" has ended after ")
            && !ended.contains('\n'),
        "{ended}"
    );
    assert_eq!(shop.incidents("incidents").await[0]["level"], "warning");
}
