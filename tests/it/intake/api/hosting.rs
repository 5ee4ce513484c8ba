//! One port for three listeners, and listeners behind nginx.

use nuncio::domain::policy::Policy::AtMostOnce;
use reqwest::{Method, RequestBuilder};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::{Application, config, with_json};
use crate::harness::{
    Channel, HttpClient, HttpResponse, Nginx, Supports, Worker, World, body, reserve_port,
};

async fn logged_address(worker: &mut Worker, text: &str) -> String {
    let line = worker.wait_for_log(text).await;
    let (_, address) = line.split_once("address=").expect("an address");
    address.trim().to_owned()
}

async fn fetch(request: RequestBuilder) -> HttpResponse {
    let response = request.send().await.expect("a response");
    HttpResponse {
        status: response.status().as_u16(),
        text: response.text().await.expect("a body"),
    }
}

#[tokio::test]
async fn one_address_serves_the_api_and_receipts_and_hides_metrics_and_names() {
    let world = World::new().await;
    let mut config = config(&world).receipts();
    let hash = hex::encode(Sha256::digest("secret"));
    let text = config
        .toml()
        .replace("127.0.0.1:0", "env:LISTEN")
        .replace(&hash, "env:HASH");
    config.whole = Some(text.replace("https://hooks.example.com", "env:PUBLIC_URL"));
    for shares_probes in [true, false] {
        let (_reserved, address) = reserve_port();
        if !shares_probes {
            config.whole = config
                .whole
                .map(|text| text.replacen("env:LISTEN", "127.0.0.1:0", 1));
        }
        let variables = [
            ("LISTEN", address.to_string()),
            ("HASH", hash.clone()),
            ("PUBLIC_URL", "https://example.com/v1/:hooks/".to_owned()),
        ];
        let mut worker = world.spawn_with(&config, &[], &variables);
        worker.ready().await;
        let shop = Application::connect(&mut worker, "secret").await;
        assert_eq!(shop.address, format!("http://{address}/v1/notifications"));
        let key = format!("order-{shares_probes}");
        assert_eq!(shop.post(&body("sms", &key)).await.status, 202);

        let http = HttpClient::new();
        let get = async |path: &str| http.get(&format!("http://{address}{path}")).await;
        assert_eq!(get("/v1/notifications?channel=sms&key=k").await.status, 401);
        assert_eq!(get("/metrics").await.status, 404);
        if shares_probes {
            assert_eq!(
                get("/readyz").await.json(),
                json!({"ledger": true, "ready": true})
            );
        } else {
            assert_eq!(get("/readyz").await.status, 404);
            assert!(worker.metrics().await.has("nuncio_http_connections"));
        }
        for base in ["", "/v1/:hooks"] {
            let url = format!("http://{address}{base}/receipts/sms");
            let receipt = |body: String| {
                shop.client
                    .post(&url)
                    .bearer_auth("sandbox")
                    .body(body)
                    .send()
            };
            let empty = receipt(json!({"events": []}).to_string()).await;
            assert_eq!(empty.expect("a response").status(), 200, "{url}");
            let too_large = receipt(" ".repeat((1 << 20) + 1)).await;
            assert_eq!(too_large.expect("a response").status(), 413, "{url}");
            let link = get(&format!("{base}/unsubscribe/x")).await;
            assert!(link.text.contains("This link is not valid"), "{link:?}");
        }
        let exit = worker.stop().await;
        assert!(!exit.stderr.contains("shutdown_grace is over"));
        assert_eq!(exit.code, Some(0), "{}", exit.stderr);
    }
    // An operator's command needs none of the variables.
    assert_eq!(world.nuncio(&config, &["workers"]).await.code, Some(0));
}

#[tokio::test]
async fn behind_nginx_listeners_without_tokens_refuse_every_request() {
    let world = World::new().await;
    let hash = hex::encode(Sha256::digest("secret"));
    let tokens =
        format!("intake.tokens.shop.sha256 = '{hash}'\nconsole.tokens.ann.sha256 = '{hash}'");
    // The statuses of the console and the API, through the proxy.
    for (settings, expected) in [(String::new(), [403, 403]), (tokens, [200, 202])] {
        let mut config = world
            .config()
            .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
        config.top =
            format!("intake.listen = '127.0.0.1:0'\nconsole.listen = '127.0.0.1:0'\n{settings}");
        let mut worker = world
            .start_with_roles(&config, "worker,intake,console")
            .await;
        let console = logged_address(&mut worker, "console listening").await;
        let api = logged_address(&mut worker, "listening for notifications").await;
        let mut shop = Application::connect(&mut worker, "secret").await;
        assert_eq!(shop.post(&body("sms", "order-1")).await.status, 202);
        let client = shop.client.clone();
        let open_console = |url: String| fetch(client.get(url).bearer_auth("secret"));
        assert_eq!(
            open_console(format!("http://{console}/workers.json"))
                .await
                .status,
            200
        );

        let modern = "proxy_http_version 1.1; proxy_set_header X-Forwarded-For $remote_addr;";
        let locations = [("default", ""), ("modern", modern)].map(|(name, more)| {
            format!(
                "location /{name}/ {{ proxy_pass http://{console}/; {more} }}\n\
                 location /{name}/v1/ {{ proxy_pass http://{api}/v1/; {more} }}\n"
            )
        });
        let nginx = Nginx::start(&locations.concat()).await;
        for name in ["default", "modern"] {
            let base = format!("http://{}/{name}", nginx.address);
            let page = open_console(format!("{base}/workers.json")).await;
            shop.address = format!("{base}/v1/notifications");
            let post = fetch(with_json(
                shop.request(Method::POST, ""),
                &body("sms", "order-1"),
            ))
            .await;
            assert_eq!([page.status, post.status], expected, "{name} {settings}");
            for refused in [page, post].iter().filter(|it| it.status == 403) {
                assert!(refused.text.contains("nuncio token NAME"));
            }
        }
        worker.stop().await;
    }
}
