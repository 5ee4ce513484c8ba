//! Categories, unsubscribe links, the suppression API and inbound texts, with their events.

use std::sync::{Arc, Mutex};

use nuncio::domain::phase::Phase::{self, Sent, Suppressed};
use nuncio::domain::policy::Policy::AtMostOnce;
use reqwest::{Client, Method};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{Listener, exchange};
use crate::harness::fake::Fake;
use crate::harness::fake::postmark::postmark;
use crate::harness::twilio::signed_post;
use crate::harness::{
    Channel, Config, HttpClient, Proxy, Supports, Worker, World, body, execute, wait_until,
};

const ANN: &str = "ann@example.org";
const NUMBER: &str = "+442079460018";
const PUBLIC_URL: &str = "https://hooks.example.com";

/// A channel that texts from +15550001111 and receives Twilio's webhooks.
fn twilio_channel() -> Channel {
    let mut channel =
        Channel::new("sms", AtMostOnce, Supports::Nothing).setting("from = \"+15550001111\"");
    channel.service = Some(
        "kind = \"twilio\"\naccount_sid = \"AC0123\"\nsecret = \"SWORDFISH\"\ntest_url = \"http://{address}\"\n\
         receipts = { secret = \"SWORDFISH\" }"
            .into(),
    );
    channel
}

struct Shop {
    config: Config,
    worker: Worker,
    events: Listener,
    receipts: String,
    api: String,
}

impl Shop {
    /// The token `preferences` may use the suppression API, and `sender` may not.
    async fn start(world: &World, channels: Vec<Channel>, events: &str) -> Self {
        let mut config = channels.into_iter().fold(world.config(), Config::channel);
        let hash = |token| hex::encode(Sha256::digest(token));
        config.end = format!(
            "[receipts]\nlisten = \"127.0.0.1:0\"\nurl = \"{PUBLIC_URL}\"\n[intake]\nlisten = \"127.0.0.1:0\"\n\
             [intake.tokens.preferences]\nsha256 = \"{}\"\nsuppressions = true\n\
             [intake.tokens.sender]\nsha256 = \"{}\"\n[events]\nexchange = \"{}\"\n{events}\n",
            hash("preferences"),
            hash("sender"),
            exchange(&config),
        );
        let events = Listener::bound(world, &exchange(&config), "nuncio.*.*").await;
        let mut worker = world
            .start_with_roles(&config, "worker,resolver,receipts,intake,events")
            .await;
        let mut address_of = async |listener| {
            let line = worker.wait_for_log(listener).await;
            let address = line
                .split_once("address=")
                .unwrap()
                .1
                .split_whitespace()
                .next();
            format!("http://{}", address.unwrap())
        };
        let receipts = address_of("listening for receipts").await;
        let api = address_of("listening for notifications").await;
        Self {
            config,
            worker,
            events,
            receipts,
            api,
        }
    }

    async fn call(&self, token: &str, path: &str, body: Value) -> (u16, Value) {
        let request = Client::new()
            .post(format!("{}/v1/{path}", self.api))
            .bearer_auth(token);
        let request = request
            .header("content-type", "application/json")
            .body(body.to_string());
        let response = request.send().await.unwrap();
        (
            response.status().as_u16(),
            serde_json::from_str(&response.text().await.unwrap()).unwrap(),
        )
    }

    /// Posts a message, and returns its final phase.
    async fn send(&self, world: &World, channel: &str, key: &str, to: &str) -> Phase {
        let mut message = body(channel, key);
        message["to"] = json!(to);
        if to.contains('@') {
            message["subject"] = json!("Hello");
        }
        let (status, response) = self.call("sender", "notifications", message).await;
        assert_eq!(status, 202, "{response}");
        world
            .wait_for_row("is final", channel, key, |row| row.phase.is_final())
            .await
            .phase
    }

    /// Posts an inbound text as Twilio does.
    async fn post_text(&self, secret: &str, fields: &[(&str, &str)]) -> reqwest::Response {
        let url = format!("{PUBLIC_URL}/receipts/sms");
        let request = signed_post(&Client::new(), &self.receipts, &url, secret, fields);
        request.send().await.unwrap()
    }

    async fn next_event(&self, name: &str) -> Value {
        let received = self.events.next().await;
        assert_eq!(received.routing_key, format!("nuncio.{name}"));
        assert_eq!(received.event["type"], received.routing_key);
        received.event["data"].clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_copy_has_its_own_unsubscribe_link_in_its_text() {
    let world = World::new().await;
    let requests = Arc::<Mutex<Vec<Value>>>::default();
    let seen_requests = requests.clone();
    let fake = Fake::serve(move |state, seen| {
        let request: Value = serde_json::from_slice(&seen.body).unwrap_or_default();
        let email = Some(request).filter(|it| it["TextBody"].is_string());
        seen_requests.lock().unwrap().extend(email);
        postmark(state, seen)
    })
    .await;
    let provider = Proxy::for_url(&fake.url).await;
    let mut news = Channel::new("news", AtMostOnce, Supports::Nothing).setting(
        "from = \"shop@example.com\"\ncategory = \"marketing\"\none_click_unsubscribe = true\n\
         private_copies = true\nsame_text_within = \"1h\"",
    );
    news.kind = "email";
    news.service = Some(format!(
        "kind = \"postmark\"\nserver_token = \"server_token\"\nrequest_timeout = \"20s\"\n\
         test_url = \"http://{}\"\nreceipts = {{ user = \"hook\", password = \"SWORDFISH\" }}",
        provider.address
    ));
    let shop = Shop::start(&world, vec![news], "suppressions = true").await;
    let post = async |key: &str, to: Value| {
        let message = json!({
            "channel": "news", "key": key, "to": to, "subject": "News", "text": "NUNCIO_UNSUBSCRIBE_URL",
        });
        let (status, response) = shop.call("sender", "notifications", message).await;
        assert_eq!(status, 202, "{response}");
        response
    };

    let both = json!([ANN, "bob@example.org"]);
    post("1", both.clone()).await;
    world.wait_until_terminal(2).await;
    assert_eq!(post("1", both).await["duplicate"], true);
    // Another key has another link.
    post("2", json!(ANN)).await;
    world.wait_until_terminal(3).await;
    assert_eq!(world.row("news", "2").await.phase, Suppressed);
    shop.worker.stop().await;

    let requests = requests.lock().unwrap();
    assert_eq!(requests.len(), 2);
    assert_ne!(requests[0]["TextBody"], requests[1]["TextBody"]);
    for request in requests.iter() {
        let link = format!("<{}>", request["TextBody"].as_str().unwrap());
        let header = json!({"Name": "List-Unsubscribe", "Value": link});
        assert!(
            request["Headers"].as_array().unwrap().contains(&header),
            "{request}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unsubscribe_link_outlives_its_notification_and_stops_only_its_category() {
    let world = World::new().await;
    let links = Arc::<Mutex<Vec<String>>>::default();
    let seen_links = links.clone();
    let fake = Fake::serve(move |state, seen| {
        let request: Value = serde_json::from_slice(&seen.body).unwrap_or_default();
        let headers = request["Headers"].as_array().into_iter().flatten();
        let found = headers.filter(|header| header["Name"] == "List-Unsubscribe");
        let found = found.map(|header| header["Value"].as_str().unwrap().to_owned());
        seen_links.lock().unwrap().extend(found);
        postmark(state, seen)
    })
    .await;
    let provider = Proxy::for_url(&fake.url).await;
    let channel = |name| {
        let mut channel = Channel::new(name, AtMostOnce, Supports::Nothing)
            .setting("from = \"shop@example.com\"");
        channel.kind = "email";
        channel.service = Some(format!(
            "kind = \"postmark\"\nserver_token = \"server_token\"\nrequest_timeout = \"20s\"\n\
             test_url = \"http://{}\"\nreceipts = {{ user = \"hook\", password = \"SWORDFISH\" }}",
            provider.address
        ));
        channel
    };
    let news = channel("news").setting("category = \"marketing\"\none_click_unsubscribe = true");
    let shop = Shop::start(&world, vec![news, channel("orders")], "suppressions = true").await;

    assert_eq!(shop.send(&world, "news", "1", ANN).await, Sent);
    let link = links.lock().unwrap()[0]
        .trim_matches(['<', '>'])
        .replace(PUBLIC_URL, &shop.receipts);
    let page = HttpClient::new().get(&link).await;
    assert_eq!(page.status, 200);
    assert_eq!(
        shop.send(&world, "news", "2", ANN).await,
        Sent,
        "GET changes nothing"
    );
    let click = async |link: &str| {
        HttpClient::new()
            .request(Method::POST, link, "List-Unsubscribe=One-Click".into())
            .await
            .status
    };
    assert_eq!(click(&link[..link.len() - 4]).await, 404);
    // A link editor's slash, and Japanese text that follows the link.
    for ending in ["", "", "/", "%E3%81%BE%E3%81%A7"] {
        assert_eq!(click(&format!("{link}{ending}")).await, 200);
    }
    let added = shop.next_event("suppression.added").await;
    assert_eq!(
        (&added["to"], &added["category"]),
        (&json!(ANN), &json!("marketing"))
    );
    assert_eq!(shop.send(&world, "news", "3", ANN).await, Suppressed);
    assert_eq!(shop.send(&world, "orders", "4", ANN).await, Sent);
    assert_eq!(links.lock().unwrap().len(), 2);

    let marketing = json!({ "to": ANN, "category": "marketing" });
    let (_, removed) = shop
        .call("preferences", "suppressions/remove", marketing)
        .await;
    assert_eq!(
        (&removed["changed"], &removed["suppressed"]),
        (&json!(true), &json!(false))
    );
    assert_eq!(
        shop.next_event("suppression.removed").await["recipient_id"],
        removed["recipient_id"]
    );
    execute(&world, "delete from entry where key = '1'".to_owned()).await;
    assert_eq!(click(&link).await, 200);
    let added = shop.next_event("suppression.added").await;
    assert_eq!(
        (&added["to"], &added["recipient_id"]),
        (&Value::Null, &removed["recipient_id"])
    );

    for (to, kind, bounce, category) in [
        (
            "bob@example.org",
            "Bounce",
            "Unsubscribe",
            json!("marketing"),
        ),
        ("cat@example.org", "Bounce", "HardBounce", Value::Null),
        ("dan@example.org", "SpamComplaint", "", Value::Null),
    ] {
        assert_eq!(shop.send(&world, "news", &to[..3], to).await, Sent);
        let metadata = json!({ "ref": World::reference("news", &to[..3]) });
        let receipt = json!({ "RecordType": kind, "Type": bounce, "Metadata": metadata });
        let request = Client::new().post(format!("{}/receipts/news", shop.receipts));
        let request = request
            .basic_auth("hook", Some("SWORDFISH"))
            .body(receipt.to_string());
        assert_eq!(request.send().await.unwrap().status(), 200);
        let added = shop.next_event("suppression.added").await;
        assert_eq!((&added["to"], &added["category"]), (&json!(to), &category));
    }
    assert!(!shop.worker.log().contains(ANN));
    shop.worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_the_cli_and_a_refusal_update_a_categorys_suppressions() {
    let world = World::new().await;
    let channel = |name| Channel::new(name, AtMostOnce, Supports::Nothing);
    let offers = channel("offers").setting("category = \"marketing\"\nstop_scope = \"category\"");
    let shop = Shop::start(
        &world,
        vec![offers, channel("orders")],
        "suppressions = true",
    )
    .await;
    let marketing = json!({ "to": NUMBER, "category": "marketing" });
    for (token, body, expected) in [
        ("unknown", marketing.clone(), 401),
        ("sender", marketing.clone(), 403),
        (
            "preferences",
            json!({ "to": NUMBER, "category": "marketting" }),
            422,
        ),
        (
            "preferences",
            json!({ "to": NUMBER, "categroy": "marketing" }),
            422,
        ),
        ("preferences", json!({ "to": "nobody" }), 422),
        ("preferences", marketing, 200),
    ] {
        let (status, response) = shop.call(token, "suppressions/add", body).await;
        assert_eq!(status, expected, "{response}");
    }
    assert_eq!(
        shop.next_event("suppression.added").await["source"],
        "preferences"
    );
    let (_, all) = shop
        .call("preferences", "suppressions/check", json!({ "to": NUMBER }))
        .await;
    assert_eq!(
        (&all["suppressed"], &all["categories"]),
        (&json!(false), &json!(["marketing"]))
    );
    assert_eq!(shop.send(&world, "offers", "1", NUMBER).await, Suppressed);
    assert_eq!(shop.send(&world, "orders", "2", NUMBER).await, Sent);

    let run = async |line: String| {
        let arguments: Vec<&str> = line.split(' ').collect();
        world.nuncio(&shop.config, &arguments).await.stdout
    };
    let groups: Value = serde_json::from_str(&run("suppress list --json".into()).await).unwrap();
    assert_eq!(groups[0]["category"], "marketing");
    for (channel, key, category) in [
        ("offers", 1, json!("marketing")),
        ("orders", 2, Value::Null),
    ] {
        let explained = run(format!("explain --channel {channel} {key} --json")).await;
        let explained: Value = serde_json::from_str(&explained).unwrap();
        assert_eq!(
            explained["notifications"][0]["opted_out_of"], category,
            "{explained}"
        );
    }
    let hint = run(format!("suppress remove {NUMBER} --reason asked --by anna")).await;
    insta::assert_snapshot!(hint, @r"
    Removed 0 recipients; 1 not on the list.
    Still opted out of marketing: 1 recipient. To lift that, add --category marketing.
    ");
    run(format!(
        "suppress remove {NUMBER} --category marketing --reason asked --by anna"
    ))
    .await;
    assert_eq!(
        shop.next_event("suppression.removed").await["source"],
        "anna"
    );
    let status = run(format!(
        "suppress check {NUMBER} --category marketing --json"
    ))
    .await;
    let status: Value = serde_json::from_str(&status).unwrap();
    assert_eq!(
        (&status["suppressed"], &status["entries"][0]["category"]),
        (&json!(false), &json!("marketing"))
    );
    assert_eq!(shop.send(&world, "offers", "3", NUMBER).await, Sent);

    // The sandbox refuses this number as opted out.
    assert_eq!(
        shop.send(&world, "offers", "4", "+15550000002").await,
        Suppressed
    );
    assert_eq!(
        shop.next_event("suppression.added").await["category"],
        "marketing"
    );
    shop.worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn signed_stop_and_start_texts_apply_and_other_replies_become_events() {
    let world = World::new().await;
    let posted = Arc::<Mutex<Vec<Value>>>::default();
    let received = posted.clone();
    let application = Fake::serve(move |_, request| {
        received.lock().unwrap().push(request.json());
        crate::harness::fake::Reply::text(200, "")
    })
    .await;
    let events = format!(
        "replies = true\n[events.webhook]\nurl = \"{}\"\nsecret = \"whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\"",
        application.url
    );
    let shop = Shop::start(&world, vec![twilio_channel()], &events).await;
    for (secret, id, text, status, suppressed) in [
        ("wrong", "SM1", "STOP", 401, false),
        ("SWORDFISH", "SM1", "Stop.", 200, true),
        ("SWORDFISH", "SM2", "start", 200, false),
        ("SWORDFISH", "SM3", "Where is my parcel?", 200, false),
        // Redeliveries change nothing.
        ("SWORDFISH", "SM1", "Stop.", 200, false),
        ("SWORDFISH", "SM4", "STOP", 200, true),
        ("SWORDFISH", "SM2", "start", 200, true),
        ("SWORDFISH", "SM3", "Where is my parcel?", 200, true),
        ("SWORDFISH", "SM5", "Found it", 200, true),
        ("SWORDFISH", "SM6", "START", 200, false),
        ("SWORDFISH", "SM7", "Stop. Thank you", 200, true),
    ] {
        let fields = [
            ("Body", text),
            ("From", NUMBER),
            ("MessageSid", id),
            ("SmsStatus", "received"),
        ];
        let response = shop.post_text(secret, &fields).await;
        assert_eq!(response.status().as_u16(), status, "{text}");
        assert_eq!(
            response.headers()["content-type"] == "text/xml",
            status == 200
        );
        let (_, found) = shop
            .call("preferences", "suppressions/check", json!({ "to": NUMBER }))
            .await;
        assert_eq!(found["suppressed"], suppressed, "{text}");
    }
    // The first event: suppression changes were not requested.
    let reply = shop.next_event("reply.received").await;
    assert_eq!(
        (&reply["from"], &reply["text"]),
        (&json!(NUMBER), &json!("Where is my parcel?"))
    );
    assert_eq!(shop.next_event("reply.received").await["text"], "Found it");
    let opt_out = shop.next_event("reply.received").await;
    assert_eq!(opt_out["text"], "Stop. Thank you");
    let first_event = async || posted.lock().unwrap().first().cloned();
    let event = wait_until("the webhook receives the event", first_event).await;
    assert_eq!(event["data"], reply);
    shop.worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keyword_that_is_pushed_and_listed_applies_once() {
    let world = World::new().await;
    let shop = Shop::start(&world, vec![twilio_channel()], "replies = true").await;
    let push = async |id: &str, text: &str| {
        let fields = [
            ("Body", text),
            ("From", NUMBER),
            ("MessageSid", id),
            ("SmsStatus", "received"),
        ];
        assert_eq!(shop.post_text("SWORDFISH", &fields).await.status(), 200);
    };
    let path = world.file(&shop.config).with_extension("csv");
    let list = async |id: &str, text: &str, minutes: i64| {
        let at = (chrono::Utc::now() + chrono::TimeDelta::minutes(minutes)).to_rfc3339();
        let header = "Sid,From,To,Body,Status,SentDate,Direction";
        let line = format!("{id},{NUMBER},+15550001111,{text},received,{at},inbound");
        std::fs::write(&path, format!("{header}\n{line}\n")).unwrap();
        let line = ["reconcile", "--full", "--file", path.to_str().unwrap()];
        let ended = world.nuncio(&shop.config, &line).await;
        let counted = ended.stdout.contains("STOP and START texts: 1");
        assert!(counted, "{}{}", ended.stdout, ended.stderr);
    };
    let was_suppressed = async || {
        let to = json!({ "to": NUMBER });
        let (_, found) = (shop.call("preferences", "suppressions/check", to.clone())).await;
        (shop.call("preferences", "suppressions/remove", to)).await;
        found["suppressed"] == true
    };
    list("SM00000001", "Stop. One", -1).await;
    assert!(was_suppressed().await);
    push("SM00000001", "Stop. One").await;
    assert!(!was_suppressed().await);
    push("SM00000002", "Stop. Two").await;
    assert!(was_suppressed().await);
    // The provider's clock is ahead.
    list("SM00000002", "Stop. Two", 3).await;
    assert!(!was_suppressed().await);
    push("SM00000003", "Three").await;
    for text in ["Stop. One", "Stop. Two", "Three"] {
        assert_eq!(shop.next_event("reply.received").await["text"], text);
    }
    shop.worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_and_start_cover_every_channel_that_used_the_sender_number() {
    let world = World::new().await;
    let limited = |channel: Channel| {
        let line = format!("category = \"{}\"\nstop_scope = \"category\"", channel.name);
        channel.setting(&line)
    };
    let channel =
        |name| Channel::new(name, AtMostOnce, Supports::Nothing).setting("from = \"+15550002222\"");
    let channels = [
        twilio_channel(),
        channel("offers"),
        channel("erased").setting("keep_content = \"0s\""),
        channel("orders").setting("keep_content = \"0s\""),
    ];
    let shop = Shop::start(&world, channels.map(limited).into(), "").await;
    for (channel, key, to, from) in [
        ("offers", "1", NUMBER, Some("+1 555 000 1111")),
        ("erased", "2", NUMBER, Some("+15550001111")),
        ("orders", "3", NUMBER, None),
        ("orders", "4", NUMBER, Some("+15550003333")),
        ("orders", "5", "+442079460019", Some("+15550001111")),
    ] {
        let mut message = body(channel, key);
        (message["to"], message["from"]) = (json!(to), json!(from));
        assert_eq!(shop.call("sender", "notifications", message).await.0, 202);
        world
            .wait_for_row("is sent", channel, key, |row| row.phase == Sent)
            .await;
    }
    wait_until("content is erased", async || {
        let erased =
            sqlx::query_scalar("select count(*) = 4 from entry where is_content_erased(content)");
        let is_erased: bool = erased.fetch_one(&world.database.pool).await.unwrap();
        is_erased.then_some(())
    })
    .await;

    for (id, text, categories, phase) in [
        (
            "SM1",
            "STOP",
            json!(["erased", "offers", "sms"]),
            Suppressed,
        ),
        ("SM2", "START", json!([]), Sent),
        (
            "SM3",
            "STOP",
            json!(["erased", "offers", "sms"]),
            Suppressed,
        ),
    ] {
        if id == "SM3" {
            execute(&world, "drop index entry_own_sender".to_owned()).await;
        }
        let fields = [
            ("Body", text),
            ("From", NUMBER),
            ("MessageSid", id),
            ("SmsStatus", "received"),
            ("To", "+15550001111"),
        ];
        assert_eq!(shop.post_text("SWORDFISH", &fields).await.status(), 200);
        let (_, found) = shop
            .call("preferences", "suppressions/check", json!({ "to": NUMBER }))
            .await;
        assert_eq!(found["categories"], categories, "{id}");
        assert_eq!(shop.send(&world, "offers", id, NUMBER).await, phase);
        assert_eq!(shop.send(&world, "orders", id, NUMBER).await, Sent);
    }
    shop.worker.stop().await;
}
