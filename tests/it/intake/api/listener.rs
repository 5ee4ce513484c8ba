//! The API's listener: stalled clients, encodings in URLs and headers, and request metrics.

use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use url::Url;

use super::*;
use crate::harness::wait_until;

#[tokio::test]
async fn stalled_clients_stop_neither_sending_nor_probes() {
    let world = World::new().await;
    let config = config(&world);
    let limited = ["sh", "-c", "ulimit -n 128 && exec \"$0\" \"$@\""];
    let mut worker = world.start_via(&limited, &config).await;
    let shop = Application::connect(&mut worker, "secret").await;
    let api = Url::parse(&shop.address)
        .unwrap()
        .socket_addrs(|| None)
        .unwrap()[0];
    let probes = worker.address().await;
    let half_body = "POST /v1/notifications HTTP/1.1\r\nAuthorization: Bearer secret\r\nContent-Length: 2\r\n\r\n{";
    let mut stalled = Vec::new();
    for (address, sent) in [(api, "POST /v1"), (api, half_body), (probes, "GET /li")] {
        for _ in 0..50 {
            let mut stream = TcpStream::connect(address).await.unwrap();
            // It may have been evicted already.
            let _ = stream.write_all(sent.as_bytes()).await;
            stalled.push(stream);
        }
    }

    assert_eq!(shop.post(&body("sms", "posted")).await.status, 202);
    world
        .publisher(&config)
        .await
        .send("sms", "published")
        .await;
    let rows = world.wait_until_terminal(2).await;
    assert!(
        rows.iter().all(|row| (row.phase, row.sends) == (Sent, 1)),
        "{rows:#?}"
    );
    let alive = shop.client.get(format!("http://{probes}/livez")).send();
    assert_eq!(alive.await.unwrap().status(), 200);
    let metrics = worker.metrics().await;
    for (listener, capacity) in [("intake", 28.0), ("probes", 3.0)] {
        let label = format!("listener=\"{listener}\"");
        assert!(metrics.sum("nuncio_http_connections", &label) <= capacity);
        let evicted = format!("{label},reason=\"limit\"");
        assert!(metrics.sum("nuncio_http_connections_closed_total", &evicted) > 0.0);
    }
    assert_eq!(world.count_log_lines("Too many open files"), 0);
    drop(stalled);
    worker.stop().await;
}

#[tokio::test]
async fn a_plus_in_a_key_matches_the_only_spelling_in_the_ledger() {
    let world = World::new().await;
    let mut worker = world.start_with_roles(&config(&world), "intake").await;
    let shop = Application::connect(&mut worker, "secret").await;
    for key in ["a space", "a+plus", "in both", "in+both", "mixed +1"] {
        assert_eq!(shop.post(&body("sms", key)).await.status, 202);
    }
    for method in [Method::GET, Method::DELETE] {
        for (written, expected) in [
            ("a+space", Some("a space")),
            ("a+plus", Some("a+plus")),
            ("mixed+%2B1", Some("mixed +1")),
            ("mixed%20+1", Some("mixed +1")),
            ("in%2Bboth&note=a+b", Some("in+both")),
            ("in+both", None),
            ("in+neither", None),
        ] {
            let query = format!("?channel=sms&key={written}");
            let response = send(shop.request(method.clone(), &query)).await;
            let (status, field, value) = match expected {
                Some(key) => (200, "key", key),
                None => (400, "reason", "bad_key"),
            };
            assert_eq!(
                (response.status, &response.json[field]),
                (status, &json!(value)),
                "{method} {written}"
            );
        }
    }
    let rows = world.rows().await;
    let kept = rows.iter().filter(|row| row.phase != Cancelled);
    let kept: Vec<&str> = kept.map(|row| &*row.key).collect();
    assert_eq!((rows.len(), kept), (5, vec!["in both"]));
    worker.stop().await;
}

#[tokio::test]
async fn an_event_has_one_key_in_both_modes_unless_it_is_stored_under_its_encoded_id() {
    let world = World::new().await;
    let data = json!({"to": "+442079460018", "text": "On its way"});
    let off = "decode_ce_headers = false\n";
    for (setting, order, key, is_duplicate) in [
        (off, 41, "/shop order%2041%E2%82%AC", false),
        ("", 41, "/shop order%2041%E2%82%AC", true),
        ("", 42, "/shop order 42€", true),
    ] {
        let id = format!("order {order}€");
        let event = json!({"specversion": "1.0", "source": "/shop", "id": id, "data": data});
        let mut config = config(&world);
        config.top += setting;
        let mut worker = world.start_with_roles(&config, "intake").await;
        let shop = Application::connect(&mut worker, "secret").await;
        let post = || shop.request(Method::POST, "");
        let structured = post().header("Content-Type", "application/cloudevents+json");
        assert_eq!(send(structured.body(event.to_string())).await.status, 202);
        let binary = post()
            .header("ce-source", "/shop")
            .header("ce-id", format!("order%20{order}%E2%82%AC"));
        let binary = send(with_json(binary, &data)).await.json;
        assert_eq!(
            (&binary["key"], &binary["duplicate"]),
            (&json!(key), &json!(is_duplicate))
        );
        worker.stop().await;
    }
}

#[tokio::test]
async fn requests_are_counted_under_labels_that_clients_cannot_choose() {
    let world = World::new().await;
    let mut worker = world.start_with_roles(&config(&world), "intake").await;
    let shop = Application::connect(&mut worker, "secret").await;
    shop.post(&body("sms", "order-1")).await;
    let too_many = shop.post(&json!(vec![0; 501])).await;
    assert_eq!(too_many.json["reason"], "wrong_shape");
    let invented = Method::from_bytes(b"INVENTED").unwrap();
    for (method, path) in [
        (Method::GET, "/chosen"),
        (Method::GET, "/a/b"),
        (invented, ""),
    ] {
        shop.request(method, path).send().await.unwrap();
    }
    let metrics = worker.metrics().await;
    for (route, method, status) in [
        ("/v1/notifications", "POST", 202),
        ("/v1/notifications", "POST", 400),
        ("/v1/notifications", "other", 405),
        ("/v1/notifications/{id}", "GET", 404),
        ("other", "GET", 404),
    ] {
        let labels = format!("route=\"{route}\",method=\"{method}\",status=\"{status}\"");
        assert_eq!(
            metrics.sum("nuncio_intake_requests_total", &labels),
            1.0,
            "{labels}"
        );
    }
    assert_eq!(metrics.sum("nuncio_intake_requests_total", ""), 5.0);
    assert_eq!(
        metrics.sum("nuncio_intake_request_seconds_count", "POST"),
        2.0
    );
    worker.stop().await;
}

#[tokio::test]
async fn a_request_whose_client_disconnects_is_counted_as_499() {
    let world = World::new().await;
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let config = config(&world).database_via(proxy.address);
    let mut worker = world.start_with_roles(&config, "intake").await;
    let shop = Application::connect(&mut worker, "secret").await;
    proxy.hold_after_statement("insert into entry");
    let post = with_json(shop.request(Method::POST, ""), &body("sms", "order-1"));
    let waiting = tokio::spawn(post.send());
    proxy.wait_for_trap().await;
    waiting.abort();
    wait_until("the request is counted", async || {
        let metrics = worker.metrics().await;
        (metrics.sum("nuncio_intake_requests_total", "status=\"499\"") == 1.0).then_some(())
    })
    .await;
    proxy.release();
    worker.stop().await;
}
