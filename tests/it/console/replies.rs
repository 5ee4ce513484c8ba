//! Replies: from the webhook to the suppression list, `find`, the console and their erasure.

use nuncio::domain::phase::Phase::Suppressed;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use super::{ConsoleClient, token_config};
use crate::harness::console::address;
use crate::harness::receipts::receipts_url;
use crate::harness::twilio::signed_post;
use crate::harness::wording::stdout_json;
use crate::harness::{Channel, Supports, World, body, reqwest_client, wait_until};

const ANN: &str = "+442079460018";
const BOB: &str = "+442079460019";
const OFFERS: &str = "+15550001111";
const HIDDEN: &str = "+15550002222";
const ERASED: &str = "+15550003333";

#[tokio::test(flavor = "multi_thread")]
async fn a_reply_opts_out_and_is_shown_like_content_until_it_is_forgotten_or_expires() {
    let world = World::new().await;
    let channel = |name, from: &str, line: &str| {
        Channel::new(name, AtMostOnce, Supports::Nothing)
            .setting(&format!("from = \"{from}\"\n{line}"))
    };
    let config_with = |line: &str| {
        let mut offers = channel("sms", OFFERS, &format!("purpose = \"marketing\"\n{line}"));
        offers.service = Some(
            "kind = \"twilio\"\naccount_sid = \"AC0123\"\nsecret = \"SWORDFISH\"\ntest_url = \"http://{address}\"\n\
             receipts = { secret = \"SWORDFISH\" }"
                .into(),
        );
        let mut config = world
            .config()
            .channel(offers)
            .channel(channel("hidden", HIDDEN, "hide_content = true"))
            .channel(channel("erased", ERASED, "keep_content = \"1h\""));
        config.end = format!(
            "[receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"https://hooks.example.com\"\n\
             [console]\nlisten = \"127.0.0.1:0\"\n{}{}",
            token_config("ann", "act"),
            token_config("bob", "read"),
        );
        config
    };
    let config = config_with("");
    let publisher = world.publisher(&config).await;
    let mut process = world
        .start_with_roles(&config, "worker,receipts,console")
        .await;
    let receipts = receipts_url(&mut process)
        .await
        .replace("/receipts/mail", "");
    let console = ConsoleClient::new(address(&mut process).await);
    let post = async |id: &str, from: &str, to: &str, text: &str| {
        let fields = [
            ("Body", text),
            ("From", from),
            ("MessageSid", id),
            ("SmsStatus", "received"),
            ("To", to),
        ];
        let url = "https://hooks.example.com/receipts/sms";
        let request = signed_post(&reqwest_client(), &receipts, url, "SWORDFISH", &fields);
        assert_eq!(request.send().await.unwrap().status(), 200);
    };
    let nuncio = async |line: &str| {
        let line = Vec::from_iter(line.split(' '));
        stdout_json(&world.nuncio(&config, &line).await)
    };
    let show = async |console: &ConsoleClient, user: &str| {
        let cookie = console.log_in(&user.repeat(2)).await;
        let headers = [("cookie", &*cookie)];
        let page = console.get("/find?q=%2B442079460018", &headers).await;
        assert!(!page.text.contains("texting"), "{}", page.text);
        let fields = [("form", page.csrf_token()), ("to", ANN)];
        console.post("/find/content", &headers, &fields).await
    };
    let stored = async || -> Vec<String> {
        let query = sqlx::query_scalar("select reply from inbound_text where reply is not null");
        query.fetch_all(&world.database.pool).await.unwrap()
    };

    let stop = "<b>Stop texting me";
    post("SM1", ANN, OFFERS, stop).await;
    post("SM1", ANN, OFFERS, stop).await;
    post("SM2", ANN, HIDDEN, "Is it 918273?").await;
    post("SM3", ANN, ERASED, "Is it 918273?").await;
    assert_eq!(stored().await, [stop]);
    let mut offer = body("sms", "offer");
    offer["to"] = json!(ANN);
    publisher.json("sms", &offer).await;
    world
        .wait_for_row("is suppressed", "sms", "offer", |row| {
            row.phase == Suppressed
        })
        .await;

    let found = nuncio(&format!("find {ANN} --json")).await;
    assert_eq!(found["opt_outs"][0]["category"], "marketing", "{found}");
    assert_eq!(found["suppressed"], false);
    assert_eq!(found["replies"][0]["number"], OFFERS);
    assert_eq!(found["replies"][0]["text"], Value::Null);
    let found = nuncio(&format!("find {ANN} --json --content --by eve")).await;
    assert_eq!(found["replies"][0]["text"], stop);
    assert_eq!(show(&console, "bob").await.status, 403);
    let page = show(&console, "ann").await.text;
    assert!(page.contains("&lt;b&gt;Stop texting me"), "{page}");
    // `hide_content` also hides the replies from before it was set.
    let mut hiding = world
        .start_with_roles(&config_with("hide_content = true"), "console")
        .await;
    let page = show(&ConsoleClient::new(address(&mut hiding).await), "ann")
        .await
        .text;
    assert!(page.contains(OFFERS) && !page.contains("texting"), "{page}");
    hiding.stop().await;
    let viewers: Vec<String> = sqlx::query_scalar(
        "select actor from bulk_action where kind = 'view_replies' order by first_at",
    )
    .fetch_all(&world.database.pool)
    .await
    .unwrap();
    assert_eq!(viewers, ["eve", "ann"]);

    post("SM4", ANN, OFFERS, "START").await;
    post("SM1", ANN, OFFERS, stop).await;
    let found = nuncio(&format!("find {ANN} --json")).await;
    assert_eq!(
        found["allowed_channels"],
        json!(["erased", "hidden", "sms"])
    );

    post("SM5", BOB, OFFERS, &"é".repeat(2000)).await;
    let forgotten = nuncio(&format!(
        "forget {ANN} --reason asked --by eve --yes --json"
    ))
    .await;
    assert_eq!(
        [&forgotten["replies"], &forgotten["erased_replies"]],
        [1, 1]
    );
    post("SM1", ANN, OFFERS, stop).await;
    assert_eq!(stored().await, ["é".repeat(1599) + "…"]);

    post("SM6", BOB, OFFERS, "Thanks").await;
    let age = "update inbound_text
        set received_at = now() - interval '30 days' + case reply when 'Thanks' then interval '1 hour' else '0' end";
    sqlx::query(age)
        .execute(&world.database.pool)
        .await
        .unwrap();
    wait_until("only the expired reply is erased", async || {
        process.trigger_tasks();
        (stored().await == ["Thanks"]).then_some(())
    })
    .await;
    let log = process.stop().await.stderr;
    assert!(!log.contains("texting"), "{log}");
}
