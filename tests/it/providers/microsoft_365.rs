//! The recipes of `docs/guides/microsoft-365.md`, against a fake of Graph and its message trace.

use std::time::Duration;

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase::{Failed, Parked, Sent};
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};

use super::smtp::Relay;
use crate::harness::fake::{Fake, FakeRequest, Reply, ServiceState};
use crate::harness::manual::{blocks, page};
use crate::harness::{Channel, Config, Row, Supports, World};

const CHANNEL: &str = "email";

/// Each token is valid only for its scope.
const GRAPH_TOKEN: &str = "graph";

/// The recipient's local part selects a fault, and the status in the trace.
fn microsoft(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    let error = |status, code| Reply::json(status, json!({ "error": { "code": code } }));
    if request.path == "/TENANT/oauth2/v2.0/token" {
        let form = Value::from_iter(request.form());
        assert_eq!(form["grant_type"], "client_credentials");
        assert_eq!(form["client_secret"], "hush");
        let token = match form["scope"].as_str() {
            Some("https://graph.microsoft.com/.default") => GRAPH_TOKEN,
            Some("https://outlook.office365.com/.default") => "valid-for-smtp",
            _ => return error(400, "invalid_scope"),
        };
        return Reply::json(200, json!({ "access_token": token, "expires_in": 3599 }));
    }
    if request.header("authorization") != format!("Bearer {GRAPH_TOKEN}") {
        return error(401, "InvalidAuthenticationToken");
    }
    if request.path == "/v1.0/admin/exchange/tracing/messageTraces" {
        let filter = request.query_param("$filter");
        let emails = state.log().iter();
        let emails = emails.filter(|it| filter == format!("messageId eq '{}'", it.reference));
        let records = emails.map(|it| {
            let status = it.to.split_once('.').map_or("", |(status, _)| status);
            let status = Some(status).filter(|it| !it.contains('@'));
            json!({ "id": it.id, "messageId": it.reference, "status": status.unwrap_or("delivered") })
        });
        return Reply::json(200, json!({ "value": Value::from_iter(records) }));
    }
    assert_eq!(request.path, "/v1.0/users/billing@example.com/sendMail");
    let message = request.json()["message"].take();
    let text = |pointer| message.pointer(pointer).and_then(Value::as_str).unwrap();
    let to = text("/toRecipients/0/emailAddress/address");
    if to.starts_with("invalid@") {
        return error(400, "ErrorInvalidRecipients");
    }
    if to.starts_with("throttled@") && state.busy.insert(to.to_owned()) {
        return error(429, "ApplicationThrottled").header("retry-after", 1);
    }
    if !to.starts_with("unsent@") {
        state.accept(text("/internetMessageId"), to, message.clone());
    }
    if to.contains("lost@") || to.starts_with("unsent@") {
        return error(504, "UnknownError");
    }
    Reply::text(202, "").header("request-id", uuid::Uuid::new_v4())
}

/// A recipe with the lookup, on an at-most-once channel.
fn recipe(world: &World, index: usize, fake: &Fake, relay_port: u16) -> Config {
    let blocks = blocks(page("docs/guides/microsoft-365.md"), "toml");
    let whole = [blocks[index], blocks[2]].concat();
    let (_, provider) = whole.split_once("[providers.microsoft]").expect("a table");
    let relay = format!("127.0.0.1:{relay_port}\"\nplain = true");
    let provider = provider
        .replace("providers.microsoft", &format!("providers.{CHANNEL}"))
        .replace("https://login.microsoftonline.com/", fake.url.as_str())
        .replace(
            "https://graph.microsoft.com/v1.0",
            &format!("{}v1.0", fake.url),
        )
        .replace("smtp.office365.com:587\"", &relay)
        .replace("env:MICROSOFT_CLIENT_SECRET", "hush")
        .replace("/m\"", "/s\"");
    let mut channel = Channel::new(CHANNEL, AtMostOnce, Supports::Lookup)
        .setting("from = \"billing@example.com\"");
    (channel.kind, channel.service) = ("email", Some(provider));
    world.config().channel(channel)
}

/// Its key is the recipient's local part.
fn email(key: &str) -> Value {
    json!({ "key": key, "to": format!("{key}@example.org"), "subject": "Invoice", "text": "It is \"due\"." })
}

#[tokio::test]
async fn the_graph_recipe_settles_lost_responses_and_never_trusts_absence() {
    let (world, fake) = tokio::join!(World::new(), Fake::serve(microsoft));
    let config = recipe(&world, 1, &fake, 0);
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    let expected = [
        ("unsent", Parked, None),
        ("plain", Sent, None),
        ("lost", Sent, None),
        ("html", Sent, None),
        ("pending.lost", Sent, None),
        ("throttled", Sent, None),
        ("failed.lost", Sent, Some(Delivery::Undelivered)),
        ("invalid", Failed, None),
        ("control", Sent, None),
    ];
    for (key, phase, _) in expected {
        let mut message = email(key);
        if key == "html" {
            message["html"] = "<p>Due</p>".into();
        }
        publisher.json(CHANNEL, &message).await;
        let is_done =
            |row: &Row| row.phase == phase || phase == Parked && row.doubt_since.is_some();
        world
            .wait_for_row("has its outcome", CHANNEL, key, is_done)
            .await;
    }
    worker.stop().await;
    world.advance_time(Duration::from_hours(1)).await;
    let worker = world.start(&config).await;
    world.wait_until_terminal(expected.len()).await;
    worker.stop().await;

    for (key, phase, delivery) in expected {
        let row = world.row(CHANNEL, key).await;
        assert_eq!((row.phase, row.delivery), (phase, delivery), "{key}");
    }
    assert_eq!(world.row(CHANNEL, "unsent").await.sends, 1);
    let accepted = &fake.state().accepted;
    assert_eq!(accepted.len(), 7, "{accepted:#?}");
    assert_eq!(
        accepted[0].request,
        json!({
            "internetMessageId": format!("<{}@example.com>", World::reference(CHANNEL, "plain")),
            "toRecipients": [{ "emailAddress": { "address": "plain@example.org" } }],
            "subject": "Invoice",
            "body": { "contentType": "Text", "content": "It is \"due\"." },
        })
    );
    let html = json!({ "contentType": "HTML", "content": "<p>Due</p>" });
    assert_eq!(accepted[2].request["body"], html);
}

#[tokio::test]
async fn the_smtp_recipe_settles_a_lost_reply_with_the_status_in_the_trace() {
    let (world, fake, mut relay) = tokio::join!(
        World::new(),
        Fake::serve(microsoft),
        Relay::start(&["oauth"])
    );
    let config = recipe(&world, 0, &fake, relay.port);
    let publisher = world.publisher(&config).await;
    let worker = world.start(&config).await;
    publisher.json(CHANNEL, &email("cut")).await;
    let mail = relay.mail().await;
    let mut lines = mail["mail"].as_str().unwrap().lines();
    let id = lines.find_map(|line| line.strip_prefix("Message-ID: "));
    fake.state().accept(
        id.expect("a Message-ID"),
        "failed.cut@example.org",
        Value::Null,
    );
    world.wait_until_terminal(1).await;
    // The delivery state is written after the phase.
    worker.stop().await;
    let row = world.row(CHANNEL, "cut").await;
    assert_eq!(
        (row.phase, row.sends, row.delivery),
        (Sent, 1, Some(Delivery::Undelivered))
    );
}
