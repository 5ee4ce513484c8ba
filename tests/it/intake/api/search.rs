//! `POST /v1/notifications/search`.

use super::*;

const ANN: &str = "+442079460018";

/// `shop` may search its channel, and `sender` may use every channel but not search.
fn with_search(world: &World) -> Config {
    let mut config = config(world);
    let hash = hex::encode(Sha256::digest("sender"));
    config.end += &format!("list = true\n[intake.tokens.sender]\nsha256 = \"{hash}\"\n");
    config
}

fn search(application: &Application, filter: &Value) -> impl Future<Output = Response> + use<> {
    send(with_json(
        application.request(Method::POST, "/search"),
        filter,
    ))
}

fn keys(page: &Response) -> Vec<String> {
    let found = page.json["notifications"]
        .as_array()
        .expect("a page")
        .iter();
    found
        .map(|one| one["key"].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test]
async fn a_search_pages_through_the_tokens_channels_without_content_or_addresses() {
    let world = World::new().await;
    let config = with_search(&world);
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    let sender = Application::connect(&mut worker, "sender").await;
    let message = |channel: &str, key: &str, to: &str, order: u32| json!({ "channel": channel, "key": key, "to": to, "text": "Private", "metadata": { "order": order } });
    sender
        .post(&message("sms", "code/1", "+442079460019", 1))
        .await;
    // One commit, so that a page ends among equal times.
    let batch = json!([
        message("sms", "order/1", ANN, 1),
        message("sms", "order/2", ANN, 2),
        message("sms", "order/3", ANN, 3),
        message("other", "order/4", ANN, 1),
    ]);
    sender.post(&batch).await;
    world.wait_until_terminal(5).await;

    let mut filter = json!({ "to": "+44 20 7946 0018", "limit": 2 });
    let first = search(&shop, &filter).await;
    filter["cursor"] = first.json["next_cursor"].clone();
    let second = search(&shop, &filter).await;
    let mut found = [keys(&first), keys(&second)].concat();
    found.sort();
    assert_eq!(found, ["order/1", "order/2", "order/3"]);
    assert_eq!(second.json["next_cursor"], Value::Null);
    let text = first.json.to_string();
    assert!(!text.contains("Private") && !text.contains(ANN), "{text}");

    let by_order = search(
        &shop,
        &json!({ "metadata": { "order": 1 }, "phase": "sent" }),
    )
    .await;
    assert_eq!(keys(&by_order), ["order/1", "code/1"]);
    assert_eq!(
        by_order.json["notifications"][0]["metadata"],
        json!({ "order": "1" })
    );
    for (filter, expected) in [
        (json!({ "channel": "sms", "key_prefix": "code/" }), 1),
        (json!({ "phase": ["failed", "sending"] }), 0),
        (json!({ "delivery": ["delivered"] }), 0),
        (json!({ "until": "1h" }), 0),
    ] {
        assert_eq!(
            keys(&search(&shop, &filter).await).len(),
            expected,
            "{filter}"
        );
    }
    for (application, filter, status, reason) in [
        (&sender, json!({}), 403, "unauthorized"),
        (&shop, json!({ "channel": "other" }), 422, "unknown_channel"),
        (&shop, json!({ "recipient": ANN }), 422, "wrong_shape"),
        (&shop, json!({ "key_prefix": "\0" }), 422, "bad_field"),
        (&shop, json!({ "limit": 501 }), 422, "bad_field"),
    ] {
        let response = search(application, &filter).await;
        assert_eq!(
            (response.status, &response.json["reason"]),
            (status, &json!(reason))
        );
    }
    assert!(!worker.log().contains("7946"));
    worker.stop().await;
}

#[tokio::test]
async fn a_slow_search_delays_no_post_and_its_timeout_names_the_missing_index() {
    let world = World::new().await;
    let config = with_search(&world).pool(1);
    let mut worker = world.start_with_roles(&config, "intake").await;
    let shop = Application::connect(&mut worker, "secret").await;
    let mut session = world.database.session().await;
    // Lists read this table, and intake does not.
    let lock = "create index entry_key on entry (key); commit; begin; lock resending_channel";
    sqlx::raw_sql(lock).execute(&mut session).await.unwrap();

    let searching = tokio::spawn(search(&shop, &json!({ "to": ANN, "key_prefix": "order/" })));
    world
        .database
        .wait_for_blocked_session("the search is blocked")
        .await;
    assert_eq!(shop.post(&body("sms", "order/1")).await.status, 202);
    let response = searching.await.unwrap();
    assert_eq!(
        (response.status, &response.json["reason"]),
        (503, &json!("search_timeout"))
    );
    let detail = response.json["detail"].as_str().unwrap();
    assert!(
        detail.contains("entry_recipient") && !detail.contains("entry_key"),
        "{detail}"
    );

    drop(session);
    assert_eq!(keys(&search(&shop, &json!({})).await), ["order/1"]);
    worker.stop().await;
}

#[tokio::test]
async fn the_first_search_after_lost_connections_succeeds() {
    let world = World::new().await;
    let proxy = Proxy::for_url(&world.database.url).await;
    let config = with_search(&world).database_via(proxy.address);
    let mut worker = world.start_with_roles(&config, "intake").await;
    let shop = Application::connect(&mut worker, "secret").await;
    let filter = json!({ "to": ANN });
    assert_eq!(search(&shop, &filter).await.status, 200);
    proxy.cut();
    assert_eq!(search(&shop, &filter).await.status, 200);
    worker.stop().await;
}
