//! What `status`, the console and the posts say about the cause of a fault.

use nuncio::domain::policy::Policy::AtLeastOnce;
use serde_json::{Value, json};

use super::shop::Shop;
use crate::harness::{Channel, HttpClient, Supports, World, execute, wait_until};

/// What the shop's mock of Twilio says in every refusal.
const PROVIDER_TEXT: &str = "Ask @channel";

/// Restarts the shop with these further tables.
async fn add_config(shop: &mut Shop, tables: &str) {
    *shop.config.whole.as_mut().unwrap() += tables;
    shop.pass(0, "").await;
}

/// Adds the channel `news`, whose provider `bulk` has the credentials of `twilio`.
async fn add_provider_with_same_token(shop: &mut Shop) {
    let config = shop.config.whole.clone().unwrap();
    let (_, provider) = config.split_once("[providers.twilio]").unwrap();
    let channel = "kind = 'sms'\nproviders = ['bulk']\nfrom = '+15005550006'\npolicy = 'at-least-once'\nhide_content = true";
    let tables = format!("[providers.bulk]{provider}[channels.news]\n{channel}\n");
    add_config(shop, &tables).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_token_is_posted_once_and_only_operators_see_the_providers_text() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    add_provider_with_same_token(&mut shop).await;
    shop.fail(Some((401, 20003)));
    shop.send("codes", "code").await;
    shop.send("news", "offer").await;
    shop.wait_for("select count(*) = 2 from closed_provider")
        .await;
    shop.wait_for("select count(*) = 2 from last_acceptance where failed_ids is not null")
        .await;
    shop.pass(0, "").await;
    let post = shop.posts(1).await.remove(0).to_string();
    assert!(
        post.contains("Also affected: `") && !post.contains(PROVIDER_TEXT),
        "{post}"
    );
    shop.wait_for("select count(*) = 2 and count(*) filter (where id in (select subject_id from incident_change)) = 1 from incident")
        .await;

    let status = shop.nuncio("status").await;
    let example = format!("Example: HTTP 401: 20003 {PROVIDER_TEXT}\n");
    assert_eq!(status.matches(&example).count(), 2, "{status}");
    let incidents = shop.incidents("incidents").await;
    let (http, console) = (HttpClient::new(), shop.url("console listening").await);
    for (provider, key, is_shown) in [("twilio", "code", true), ("bulk", "offer", false)] {
        let incident = incidents
            .iter()
            .find(|it| it["provider"] == provider)
            .unwrap();
        assert!(!incident["findings"].to_string().contains(PROVIDER_TEXT));
        let command = incident["next_step"]["example"]["command"]
            .as_str()
            .unwrap();
        let explanation = shop.nuncio(command.trim_start_matches("nuncio ")).await;
        assert!(explanation.contains(key), "{explanation}");
        let id = incident["id"].as_str().unwrap();
        let page = http.get(&format!("{console}/incidents/{id}")).await.text;
        assert_eq!(page.contains(PROVIDER_TEXT), is_shown, "{page}");
    }
    let overview = http.get(&console).await.text;
    assert_eq!(overview.matches(PROVIDER_TEXT).count(), 1, "{overview}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_few_refusals_have_the_providers_text_as_their_example() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    shop.fail(Some((400, 21211)));
    for key in ["a", "b", "c", "d", "e"] {
        shop.send("orders", key).await;
    }
    shop.wait_for("select count(*) = 5 from notification where phase = 'failed'")
        .await;
    shop.pass(0, "").await;
    let status = shop.nuncio("status").await;
    let example = format!("Example: HTTP 400: 21211 {PROVIDER_TEXT}\n");
    assert!(status.contains(&example), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_step_for_quarantined_national_numbers_has_their_hint() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing);
    let config = world.config().channel(channel);
    let worker = world.start(&config).await;
    let message = json!({ "key": "a", "to": "02079460018", "text": "Hello" });
    world.publisher(&config).await.json("sms", &message).await;
    let status = wait_until("it is quarantined", async || {
        let status = world.nuncio(&config, &["status"]).await.stdout;
        status.contains("1 message quarantined").then_some(status)
    })
    .await;
    let (before, _) = status.split_once("Next: ").unwrap();
    assert!(
        before.contains("default_region") && before.contains("nuncio quarantine show 1"),
        "{status}"
    );
    assert!(!status.contains("02079460018"), "{status}");
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_api_token_is_only_a_warning_and_ends_with_an_accepted_message() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    let tokens = format!("[intake.tokens.shop]\nsha256 = '{}'\n", "a".repeat(64));
    add_config(&mut shop, &tokens).await;
    // As many people and minutes as would make `channel_failing` page.
    for minute in 0..3 {
        for n in 0..3 {
            let message = json!({ "to": format!("+4420794600{minute}{n}"), "text": "a".repeat(minute * 3 + n) });
            assert_eq!(shop.post("codes", message.clone()).await, 401);
            assert_eq!(shop.post("unknown", message).await, 401);
        }
        shop.pass(
            1,
            "update intake_refusal set hour = hour - interval '1 min'",
        )
        .await;
    }
    shop.wait_for(
        "select sum(count) = 9 and count(messages) + count(people) = 0 from intake_refusal",
    )
    .await;
    let findings = shop.incidents("health").await;
    let findings = findings
        .iter()
        .map(|it| json!([it["code"], it["level"], it["channel"], it["count"]]));
    assert_eq!(
        Value::from_iter(findings),
        json!([["token_rejected", "warning", "codes", 9]])
    );

    let config = shop.config.whole.as_mut().unwrap();
    *config = config.replace(&tokens, "");
    shop.pass(0, "").await;
    shop.send("codes", "repaired").await;
    shop.pass(0, "").await;
    assert_eq!(shop.incidents("health").await, [Value::Null; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_line_names_a_dead_worker_before_its_leases_end() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing).timeouts("200s", "300s");
    let config = world.config().channel(channel).grace("210s");
    let reference = World::reference("sms", "a");
    let hang = nuncio::simulation::sandbox::Fault::HangBefore;
    world.sandbox.script([(reference, vec![hang])]).await;
    let mut first = world.start(&config).await;
    world.publisher(&config).await.send("sms", "a").await;
    world.sandbox.wait_for_requests(reference, 1).await;
    super::shop::wait_for(&world, "exists (select from process)").await;
    first.kill().await;
    execute(
        &world,
        "update process set seen_at = seen_at - interval '1 min'",
    )
    .await;
    let second = world.start(&config).await;
    wait_until("status names the crash", async || {
        let ended = world.nuncio(&config, &["status", "--exit-code"]).await;
        assert!(!ended.stdout.contains("All is well"), "{ended:?}");
        let line = "A worker has died, and 1 of its messages is not settled yet.\n";
        (ended.code == Some(0) && ended.stdout == line).then_some(())
    })
    .await;
    second.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_after_a_repaired_outage_have_their_own_incident_and_example() {
    let mut shop = Shop::open("format = 'slack'", "").await;
    shop.fail(Some((401, 20003)));
    shop.send("orders", "delayed").await;
    shop.wait_for("exists (select from closed_provider)").await;
    shop.wait_for("select failed_ids is not null from last_acceptance")
        .await;
    shop.confirm_findings().await;
    shop.fail(None);
    shop.pass(6, "").await;
    shop.wait_for(
        "select requested_at > failing_since and not exists (select from closed_provider) from last_acceptance",
    )
    .await;
    shop.pass(0, "").await;
    shop.wait_for("exists (select from incident where record->>'recovered_at' is not null)")
        .await;

    shop.fail(Some((400, 21408)));
    for number in 0..25 {
        shop.send("orders", &number.to_string()).await;
    }
    shop.wait_for("select count(*) = 25 from notification where phase = 'failed'")
        .await;
    shop.confirm_findings().await;
    let status = shop.nuncio("status").await;
    let headline = status.lines().next().unwrap();
    assert!(
        headline.starts_with("CRITICAL") && headline.contains("refused messages (21408)"),
        "{status}"
    );
    assert!(
        status.contains(&format!("Example: HTTP 400: 21408 {PROVIDER_TEXT}\n"))
            && !status.contains("Example: HTTP 401"),
        "{status}"
    );
    let incidents = shop.incidents("incidents").await;
    let id = incidents[0]["id"].as_str().unwrap();
    shop.nuncio(&format!(
        "resolve --incident {id} --resend --reason fixed --by ann --yes --expect 25"
    ))
    .await;
}
