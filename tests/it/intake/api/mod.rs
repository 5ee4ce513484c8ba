//! Notifications over HTTP, as applications post them.

mod cancel;
mod copies;
mod generated_client;
mod hosting;
mod listener;
mod lost_connection;
mod search;
mod wait;

use std::collections::BTreeSet;

use nuncio::domain::phase::Phase::{Cancelled, Sent};
use nuncio::domain::policy::Policy::AtMostOnce;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::harness::receipts::receipts_url;
use crate::harness::{
    Channel, Config, Cut, Flow, Proxy, Supports, Worker, World, body, openapi, wait_until,
};

struct Response {
    status: u16,
    headers: reqwest::header::HeaderMap,
    json: Value,
}

/// An application with a token.
struct Application {
    client: reqwest::Client,
    address: String,
    token: &'static str,
}

impl Application {
    async fn connect(worker: &mut Worker, token: &'static str) -> Self {
        let line = worker.wait_for_log("listening for notifications").await;
        let (_, address) = line
            .split_once("address=")
            .expect("the log has the address");
        Self {
            client: crate::harness::reqwest_client(),
            address: format!("http://{}/v1/notifications", address.trim()),
            token,
        }
    }

    fn request(&self, method: Method, suffix: &str) -> RequestBuilder {
        let request = self
            .client
            .request(method, format!("{}{suffix}", self.address));
        request.bearer_auth(self.token)
    }

    async fn post(&self, message: &Value) -> Response {
        send(with_json(self.request(Method::POST, ""), message)).await
    }
}

fn with_json(request: RequestBuilder, message: &Value) -> RequestBuilder {
    let request = request.header("Content-Type", "application/json");
    request.body(message.to_string())
}

/// Also checks that the response is as described.
async fn send(request: RequestBuilder) -> Response {
    let (client, request) = request.build_split();
    let request = request.expect("a valid request");
    let (method, url) = (request.method().clone(), request.url().clone());
    let response = client.execute(request).await.expect("a response");
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    let text = response.text().await.expect("a complete body");
    let json = serde_json::from_str(&text).expect("JSON");
    openapi::assert_response(method.as_str(), url.path(), status, &json);
    Response {
        status,
        headers,
        json,
    }
}

/// Two channels; the application `shop` may use one.
fn config(world: &World) -> Config {
    let channel = |name: &str| Channel::new(name, AtMostOnce, Supports::Nothing);
    let mut config = world
        .config()
        .channel(channel("sms"))
        .channel(channel("other"));
    let hash = hex::encode(Sha256::digest("secret"));
    config.end = format!(
        "[intake]\nlisten = \"127.0.0.1:0\"\n\
         [intake.tokens.shop]\nsha256 = \"{hash}\"\nchannels = [\"sms\"]\n"
    );
    config
}

const ROLES: &str = "worker,resolver,intake";

#[tokio::test]
async fn a_repeated_post_is_sent_once_and_gets_the_same_response() {
    let world = World::new().await;
    let config = config(&world);
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;

    let first = shop.post(&body("sms", "order-1")).await;
    assert_eq!(first.status, 202, "{}", first.json);
    assert_eq!(first.json["duplicate"], false);
    let again = shop.post(&body("sms", "order-1")).await;
    assert_eq!(
        (again.status, &again.json["duplicate"]),
        (202, &json!(true))
    );
    assert_eq!(again.headers["idempotent-replayed"], "true");
    for field in ["id", "key", "channel", "accepted_at"] {
        assert_eq!(first.json[field], again.json[field], "{field}");
    }
    assert_eq!(first.headers["location"], again.headers["location"]);

    let mut other = body("sms", "order-1");
    other["text"] = json!("something else");
    let conflict = shop.post(&other).await;
    assert_eq!(
        (conflict.status, &conflict.json["reason"]),
        (422, &json!("key_conflict"))
    );
    assert_ne!(
        conflict.json["standing_hash"],
        conflict.json["arrived_hash"]
    );
    assert!(world.quarantine().await.is_empty());

    let rows = world.wait_until_terminal(1).await;
    assert_eq!((rows[0].phase, rows[0].sends), (Sent, 1));
    let id = first.json["id"].as_str().expect("an id");
    let status = send(shop.request(Method::GET, &format!("/{id}"))).await;
    assert_eq!(
        (&status.json["phase"], &status.json["settled_by"]),
        (&json!("sent"), &json!("answer"))
    );
    assert!(status.json.get("content").is_none());
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn a_batch_is_one_commit_and_invalid_items_fail_individually() {
    let world = World::new().await;
    let config = config(&world);
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    shop.post(&body("sms", "order-0")).await;
    let mut messages: Vec<Value> = (0..10)
        .map(|n| body("sms", &format!("order-{n}")))
        .collect();
    messages[3]["to"] = json!("nobody");
    messages[4]["channel"] = json!("other");
    let posted = shop.post(&json!(messages)).await;
    let results = posted.json["results"].as_array().expect("results");
    let statuses: Vec<u64> = results
        .iter()
        .filter_map(|result| result["status"].as_u64())
        .collect();
    assert_eq!(statuses, [202, 202, 202, 422, 422, 202, 202, 202, 202, 202]);
    assert_eq!(results[0]["duplicate"], true);
    assert_eq!(
        (&results[3]["reason"], &results[3]["field"]),
        (&json!("bad_recipient"), &json!("to"))
    );
    assert_eq!(results[4]["reason"], "unknown_channel");
    // `now()` is constant within a transaction.
    let times = results.iter().filter(|result| result["duplicate"] == false);
    let times: BTreeSet<String> = times
        .map(|result| result["accepted_at"].to_string())
        .collect();
    assert_eq!(times.len(), 1, "{times:?}");
    world.wait_until_terminal(8).await;
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn malformed_and_unauthenticated_requests_are_rejected() {
    let world = World::new().await;
    let config = config(&world);
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    let mut keyless = body("sms", "order-1");
    keyless.as_object_mut().expect("an object").remove("key");
    let with_header = |key: &str, message: &Value| {
        let request = shop
            .request(Method::POST, "")
            .header("Idempotency-Key", key);
        send(with_json(request, message))
    };
    assert_eq!(shop.post(&keyless).await.json["reason"], "missing_key");
    assert_eq!(
        with_header("order-2", &body("sms", "order-1")).await.status,
        400
    );
    assert_eq!(
        with_header("\"order-1\"", &keyless).await.json["key"],
        "order-1"
    );
    assert_eq!(
        with_header("order-1", &keyless).await.json["duplicate"],
        true
    );
    let broken = shop
        .request(Method::POST, "")
        .header("Content-Type", "application/json");
    let broken = send(broken.body("{\"channel\": \"sms\"")).await;
    assert_eq!(broken.json["reason"], "not_json");
    // Only the client knows whether `+` means a plus or a space.
    let plus = send(shop.request(Method::DELETE, "?channel=sms&key=a+b")).await;
    assert_eq!(
        (plus.status, &plus.json["reason"]),
        (400, &json!("bad_key"))
    );
    let unauthorized = Application {
        token: "guessed",
        client: shop.client.clone(),
        address: shop.address.clone(),
    };
    assert_eq!(unauthorized.post(&body("sms", "order-3")).await.status, 401);
    assert_eq!(
        send(unauthorized.request(Method::GET, "?channel=sms&key=order-1"))
            .await
            .status,
        401
    );
    let rows = world.wait_until_terminal(1).await;
    assert_eq!(rows[0].key, "order-1");
    worker.stop().await;
}

#[tokio::test]
async fn posted_messages_are_sent_while_the_broker_is_unreachable() {
    let world = World::new().await;
    let proxy = Proxy::for_url(&world.broker.url).await;
    proxy.set_flow(Flow::Refuse);
    let config = config(&world).broker_via(proxy.address);
    let mut worker = world.spawn(&config, &["--role", ROLES]);
    let shop = Application::connect(&mut worker, "secret").await;
    assert_eq!(shop.post(&body("sms", "order-1")).await.status, 202);
    world
        .wait_for_row("sent without a broker", "sms", "order-1", |row| {
            row.phase == Sent
        })
        .await;
    worker.stop().await;
}

#[tokio::test]
async fn a_post_gets_503_without_the_database_and_can_be_retried() {
    let world = World::new().await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let config = config(&world).database_via(proxy.address);
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    proxy.set_flow(Flow::Refuse);
    proxy.cut();
    let refused = shop.post(&body("sms", "order-1")).await;
    assert_eq!(refused.status, 503, "{}", refused.json);
    assert!(refused.headers.contains_key("retry-after"));
    proxy.set_flow(Flow::Pass);
    let accepted = crate::harness::wait_until("the request is accepted", async || {
        let response = shop.post(&body("sms", "order-1")).await;
        (response.status == 202).then_some(response)
    });
    assert_eq!(accepted.await.json["key"], "order-1");
    let rows = world.wait_until_terminal(1).await;
    assert_eq!((rows[0].phase, rows[0].sends), (Sent, 1));
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn a_message_that_is_claimed_at_once_is_accepted_without_reading_its_status() {
    let world = World::new().await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let config = config(&world).database_via(proxy.address);
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    // On a busy machine, a message may get no send slot in time. It is then queued, and its status is read.
    let mut count = 0;
    let claimed = wait_until("a response needs no read", async || {
        count += 1;
        proxy.take_statements();
        let response = shop.post(&body("sms", &format!("order-{count}"))).await;
        let statements = proxy.take_statements().concat();
        (!statements.contains(r#"as "is_scheduled!""#)).then_some(response.json)
    });
    let claimed = claimed.await;
    let stored =
        sqlx::query_scalar("select accepted_at = $1::timestamptz from entry where key = $2")
            .bind(claimed["accepted_at"].as_str())
            .bind(claimed["key"].as_str());
    assert_eq!(
        stored.fetch_one(&world.database.pool).await.ok(),
        Some(true)
    );
    worker.stop().await;
}

#[tokio::test]
async fn a_refused_post_is_not_sent_when_its_claim_reaches_the_database_later() {
    let world = World::new().await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let config = config(&world).database_via(proxy.address);
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    assert_eq!(shop.post(&body("sms", "first")).await.status, 202);

    proxy.set_flow(Flow::Hold);
    assert_eq!(shop.post(&body("sms", "late")).await.status, 503);
    proxy.set_flow(Flow::Pass);
    // The key is locked until the first claim has ended.
    let accepted = wait_until("the request is accepted", async || {
        Some(shop.post(&body("sms", "late")).await).filter(|it| it.status == 202)
    });
    assert_eq!(accepted.await.json["duplicate"], false);
    worker.stop().await;
}

#[tokio::test]
async fn a_claim_is_sent_even_if_the_client_disconnects() {
    let world = World::new().await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let config = config(&world).database_via(proxy.address);
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    proxy.hold_after_statement("insert into entry");
    let post = with_json(shop.request(Method::POST, ""), &body("sms", "order-1"));
    let waiting = tokio::spawn(post.send());
    proxy.wait_for_trap().await;
    waiting.abort();
    assert!(
        waiting.await.is_err(),
        "the response arrived before the disconnect"
    );
    proxy.release();
    let rows = world.wait_until_terminal(1).await;
    assert_eq!(
        (rows[0].phase, rows[0].sends, rows[0].attempt),
        (Sent, 1, 1)
    );
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn rows_claimed_before_a_lost_database_connection_are_sent() {
    let world = World::new().await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let mut config = config(&world).database_via(proxy.address);
    // The poller holds up to 200 slots during its statement, and a post without a slot is queued instead of claimed.
    config.channels[0].concurrency = 256;
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    shop.post(&body("sms", "order-1")).await;
    // The second statement of a claim reads the rows that already existed.
    proxy.cut_around(Cut::Before, "as expires_in");
    let both = json!([body("sms", "order-1"), body("sms", "order-2")]);
    let posted = shop.post(&both).await;
    assert_eq!(
        posted.json["results"][1]["duplicate"], false,
        "{}",
        posted.json
    );
    let rows = world.wait_until_terminal(2).await;
    assert!(
        rows.iter().all(|row| (row.phase, row.sends) == (Sent, 1)),
        "{rows:#?}"
    );
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn a_batch_may_exceed_the_size_limit_of_one_message() {
    let world = World::new().await;
    let config = config(&world);
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    let messages = (0..250).map(|n| {
        let mut message = body("sms", &format!("order-{n}"));
        message["text"] = json!("a".repeat(1500));
        message
    });
    let messages: Vec<Value> = messages.collect();
    let posted = shop.post(&json!(messages)).await;
    let results = posted.json["results"].as_array().expect("results");
    assert!(
        results.iter().all(|result| result["status"] == 202),
        "{}",
        posted.json
    );
    world.wait_until_terminal(250).await;
    worker.stop().await;
}

#[tokio::test]
async fn a_key_cancelled_before_its_message_arrives_is_not_sent() {
    let world = World::new().await;
    let config = config(&world);
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    let cancel = |key: &str| {
        let query = format!("?channel=sms&key={key}");
        send(shop.request(Method::DELETE, &query))
    };
    assert_eq!(cancel("order-1").await.json["phase"], "cancelled");
    // The cancellation applies to the queue as well as to HTTP.
    world.publisher(&config).await.send("sms", "order-1").await;
    let posted = shop.post(&body("sms", "order-1")).await;
    assert_eq!(
        (&posted.json["duplicate"], &posted.json["phase"]),
        (&json!(true), &json!("cancelled"))
    );

    let mut later = body("sms", "order-2");
    later["send_at"] = json!("2100-01-01T00:00:00Z");
    assert_eq!(shop.post(&later).await.json["phase"], "queued");
    assert_eq!(cancel("order-2").await.json["phase"], "cancelled");
    shop.post(&body("sms", "order-3")).await;
    world
        .wait_for_row("sent", "sms", "order-3", |row| row.phase == Sent)
        .await;
    let too_late = cancel("order-3").await;
    assert_eq!(
        (too_late.status, &too_late.json["phase"]),
        (409, &json!("sent"))
    );
    let rows = world.wait_until_terminal(3).await;
    let cancelled = rows.iter().filter(|row| row.phase == Cancelled);
    assert_eq!(cancelled.count(), 2);
    assert!(world.quarantine().await.is_empty());
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn an_intake_only_process_queues_notifications_for_a_worker() {
    let world = World::new().await;
    let config = config(&world);
    let worker = world.start_with_roles(&config, "worker,resolver").await;
    let mut intake = world.start_with_roles(&config, "intake").await;
    let shop = Application::connect(&mut intake, "secret").await;
    assert_eq!(
        shop.post(&body("sms", "order-1")).await.json["phase"],
        "queued"
    );
    let rows = world.wait_until_terminal(1).await;
    assert_eq!((rows[0].phase, rows[0].sends), (Sent, 1));
    intake.stop().await;
    worker.stop().await;
    world.audit(&config).await;
}

#[tokio::test]
async fn the_api_conforms_to_its_openapi_description() {
    let world = World::new().await;
    let mut config = config(&world);
    config.end += "list = true\n";
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    let address = shop.address.trim_end_matches("/v1/notifications");
    let served = send(shop.client.get(format!("{address}/v1/openapi.json")))
        .await
        .json;
    let description = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/openapi.json");
    let committed = std::fs::read(description).expect("a file");
    assert_eq!(
        served,
        serde_json::from_slice::<Value>(&committed).expect("JSON")
    );
    // A string that matches the schema may not be a phone number, so acceptance of requests is not checked.
    let checks = "not_a_server_error,status_code_conformance,content_type_conformance,\
                  response_schema_conformance,response_headers_conformance,ignored_auth";
    let mut schemathesis = crate::harness::tools::python().await;
    schemathesis
        .args([
            "-m",
            "schemathesis.cli",
            "run",
            description,
            "--url",
            address,
        ])
        .args([
            "--header",
            "Authorization: Bearer secret",
            "--checks",
            checks,
        ])
        .args(["--max-examples", "30", "--seed", "1", "--no-color"])
        .env("HYPOTHESIS_STORAGE_DIRECTORY", env!("CARGO_TARGET_TMPDIR"))
        .current_dir(env!("CARGO_TARGET_TMPDIR"));
    let schemathesis = schemathesis.output().await.expect("python3 can be run");
    assert!(
        schemathesis.status.success(),
        "{}",
        String::from_utf8_lossy(&schemathesis.stdout)
    );
    worker.stop().await;
}

#[tokio::test]
async fn during_the_shutdown_delay_readiness_fails_and_requests_are_stored_until_a_second_signal() {
    let world = World::new().await;
    let mut config = config(&world).receipts();
    config.top = "shutdown_delay = \"1h\"".into();
    let mut worker = world.start_with_roles(&config, "intake,receipts").await;
    let shop = Application::connect(&mut worker, "secret").await;
    let receipts = receipts_url(&mut worker).await.replace("/mail", "/sms");

    worker.terminate();
    worker.wait_for_log("serving until shutdown_delay").await;
    for path in ["readyz", "readyz/intake", "readyz/listeners"] {
        let probe = format!("http://{}/{path}", worker.address().await);
        assert_eq!(reqwest::get(probe).await.unwrap().status(), 503, "{path}");
    }
    assert_eq!(shop.post(&body("sms", "late")).await.status, 202);
    let receipt = shop.client.post(receipts).bearer_auth("sandbox");
    let receipt = receipt.body(r#"{"events": []}"#).send().await;
    assert_eq!(receipt.unwrap().status(), 200);

    // A signal within a second of the first is a duplicate.
    let exit = wait_until("a second signal ends the delay", async || {
        worker.try_wait().or_else(|| {
            worker.terminate();
            None
        })
    });
    assert_eq!(exit.await.code, Some(1));
    config.top = "shutdown_delay = \"100ms\"".into();
    let mut worker = world.start_with_roles(&config, ROLES).await;
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);
    worker.wait_for_log("listening for notifications").await;
    assert_eq!(worker.stop().await.code, Some(0));

    config.top = "shutdown_delay = \"1h\"".into();
    let without_listeners = world.start(&config).await;
    assert_eq!(without_listeners.stop().await.code, Some(0));
}

#[tokio::test]
async fn batches_and_events_have_their_own_paths_and_a_token_works_as_a_password() {
    let world = World::new().await;
    let rules = "rules = [{ when = \"event.type == 'paid'\", key = 'order/{{ event.id }}', to = '+442079460018', text = 'Paid' }, \
                 { when = \"event.type == 'refunded'\", key = 'order/{{ event.id }}', cancel = true }, \
                 { when = \"event.type == 'packed'\", skip = true }]";
    let mut config = config(&world)
        .channel(Channel::new("orders", AtMostOnce, Supports::Nothing).setting(rules));
    config.end = config.end.replace(r#"["sms"]"#, r#"["sms", "orders"]"#) + "suppressions = true\n";
    let mut worker = world.start_with_roles(&config, "intake").await;
    let shop = Application::connect(&mut worker, "secret").await;
    let post =
        |suffix: &str, body: Value| send(with_json(shop.request(Method::POST, suffix), &body));

    let single = post("/batch", body("sms", "alone")).await;
    assert_eq!(
        (single.status, &single.json["reason"]),
        (400, &json!("wrong_shape"))
    );
    assert!(world.rows().await.is_empty());
    let batch = post("/batch", json!([body("sms", "alone"), {}])).await;
    assert_eq!(batch.json["results"][0]["status"], 202);
    assert_eq!(batch.json["results"][1]["status"], 422);
    for (event, status, field) in [
        (json!({ "type": "paid", "id": 1 }), 202, "id"),
        (json!({ "type": "refunded", "id": 1 }), 200, "cancel"),
        (json!({ "type": "packed" }), 200, "skipped"),
    ] {
        let response = post("/event?channel=orders", event).await;
        assert!(
            response.status == status && response.json.get(field).is_some(),
            "{}",
            response.json
        );
    }

    let url = shop.address.replace("notifications", "suppressions/add");
    let suppress = |password| {
        let request = shop.client.post(&url).basic_auth("anyone", Some(password));
        send(with_json(request, &json!({ "to": "+442079460018" })))
    };
    assert_eq!(
        suppress("secret").await.json["entries"][0]["told_by"],
        "shop"
    );
    let denied = suppress("guessed").await;
    assert_eq!(denied.status, 401);
    assert_eq!(
        Vec::from_iter(denied.headers.get_all("www-authenticate")),
        ["Bearer"]
    );
    worker.stop().await;
}
