//! `hide_content`.

use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::rows::{Parked, park};
use super::{ConsoleClient, config, token_config};
use crate::harness::console::address;
use crate::harness::{Channel, Config, Supports, World, wait_until};

const CODE: &str = "918273";
const TO: &str = "+442079460018";
const ANN: (&str, &str) = ("authorization", "Bearer annann");
const JSON: (&str, &str) = ("accept", "application/json");

/// `sms` hides its content, and `orders` does not.
fn two_channels(world: &World) -> Config {
    let mut config = config(world, &token_config("ann", "act"));
    config.channels[0].more += "hide_content = true\n";
    config.channel(Channel::new("orders", AtMostOnce, Supports::Nothing))
}

#[tokio::test(flavor = "multi_thread")]
async fn no_page_or_download_has_a_hidden_text_or_a_providers_quote_of_it() {
    let world = World::new().await;
    let config = two_channels(&world);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start_with_roles(&config, "worker,console").await;
    let console = ConsoleClient::new(address(&mut worker).await);
    let order = json!({ "key": "order-1", "to": TO, "text": "It has shipped" });
    publisher.json("orders", &order).await;
    let order = world.wait_until_terminal(1).await.remove(0);
    assert_eq!(order.phase, Phase::Sent);
    let id = park(&world, "timeout", &[Parked::new("login-1")]).await[0];
    let quote = "with quoted as (update entry set last_text = 'blocked 918273' where id = $1)
        insert into history (notification_id, attempt, actor, event, detail)
        values ($1, 1, 'worker', 'receipt', 'sms reports undelivered (blocked 918273)')";
    let quote = sqlx::query(quote).bind(id);
    quote.execute(&world.database.pool).await.unwrap();

    let path = format!("/notifications/{id}");
    for headers in [&[ANN][..], &[ANN, JSON]] {
        let refused = console.post(&format!("{path}/content"), headers, &[]).await;
        assert_eq!(refused.status, 403, "{}", refused.text);
        let found = console.post("/find/content", headers, &[("to", TO)]).await;
        assert!(found.text.contains("It has shipped"), "{}", found.text);
        let all = [("phase", "any")];
        for page in [
            found,
            console.get(&path, headers).await,
            console.get("/list?phase=any", headers).await,
            console.post("/list.csv", headers, &all).await,
        ] {
            let has_only_key = page.text.contains("login-1") && !page.text.contains(CODE);
            assert!(has_only_key, "{}", page.text);
        }
    }
    let page = console.get(&path, &[ANN]).await.text;
    assert!(page.contains("hide_content") && !page.contains("Show recipient"));
    let page = console.get(&path, &[ANN, JSON]).await.json();
    assert_eq!(page["content_hidden"], true);
    let history = world.history("sms", "login-1").await;
    assert!(history.iter().all(|line| line.actor != "ann"));

    let explain = ["explain", "login-1", "--content", "--by", "ann"];
    let shown = world.nuncio(&config, &explain).await;
    for expected in ["Your code is 918273", "blocked 918273"] {
        assert!(shown.stdout.contains(expected), "{shown:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quarantine_shows_neither_the_body_nor_a_hash_of_a_hidden_message() {
    let world = World::new().await;
    let config = two_channels(&world);
    let publisher = world.publisher(&config).await;
    let mut worker = world.start_with_roles(&config, "worker,console").await;
    let console = ConsoleClient::new(address(&mut worker).await);
    let message = |text| json!({ "key": "login-1", "to": TO, "text": text });
    publisher.json("sms", &message("Your code is 1")).await;
    let original = world.wait_until_terminal(1).await[0].id;
    let misrouted = json!({ "channel": "sms", "key": "login-2", "to": TO, "text": CODE });
    let bodies = [
        ("sms", message(CODE).to_string(), true),
        ("orders", misrouted.to_string(), true),
        ("orders", format!("not JSON {CODE}"), false),
    ];
    for (count, (channel, body, is_hidden)) in (1..).zip(bodies) {
        publisher.raw(channel, body.as_bytes(), None).await;
        let list = wait_until("it is quarantined", async || {
            let list = console.get("/quarantine", &[ANN, JSON]).await;
            // The page reads its count and its rows separately.
            let rows = list.json()["rows"].as_array()?.len();
            (rows == count).then_some(list)
        })
        .await;
        let path = format!("/quarantine/{}", list.json()["rows"][0]["id"]);
        let hash = hex::encode(Sha256::digest(&body));
        let pages = [
            list,
            console.get(&path, &[ANN]).await,
            console.get(&path, &[ANN, JSON]).await,
        ];
        for page in pages {
            assert_eq!(page.text.contains(&hash), !is_hidden, "{}", page.text);
            assert!(!page.text.contains("stored hash"), "{}", page.text);
        }
        for path in ["/".to_owned(), format!("/notifications/{original}")] {
            let page = console.get(&path, &[ANN, JSON]).await;
            assert!(
                page.status == 200 && !page.text.contains("stored hash"),
                "{}",
                page.text
            );
        }
        let shown = console.post(&format!("{path}/content"), &[ANN], &[]).await;
        assert_eq!(shown.status, if is_hidden { 403 } else { 200 });
        assert_eq!(shown.text.contains(CODE), !is_hidden);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_cannot_tell_a_right_guess_from_a_wrong_one() {
    let world = World::new().await;
    let visible = config(&world, &token_config("ann", "act"));
    for (config, expected) in [(two_channels(&world), [0, 0]), (visible, [1, 0])] {
        let mut worker = world.start_with_roles(&config, "console").await;
        let console = ConsoleClient::new(address(&mut worker).await);
        if world.rows().await.is_empty() {
            park(&world, "timeout", &[Parked::new("login-1")]).await;
        }
        let at = (chrono::Utc::now() - chrono::TimeDelta::seconds(90)).to_rfc3339();
        let mut plans = Vec::new();
        for guess in [CODE, "000000"] {
            let file = format!("To,Sent,Status,Text\n{TO},{at},delivered,Your code is {guess}\n");
            let fields = [
                ("decision", "proof_file"),
                ("channel", "sms"),
                ("reason", "export"),
                ("proof_tolerance", "1h"),
                ("file\"; filename=\"a.csv", &file),
            ];
            let parts = fields.map(|(name, value)| {
                format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
            });
            let request = console
                .client
                .post(format!("http://{}/decisions.json", console.address))
                .header(ANN.0, ANN.1)
                .header("content-type", "multipart/form-data; boundary=b")
                .body(parts.concat() + "--b--\r\n");
            let text = request.send().await.unwrap().text().await.unwrap();
            plans.push(serde_json::from_str::<serde_json::Value>(&text).unwrap());
        }
        let counts = [0, 1].map(|index| plans[index]["count"].as_i64());
        assert_eq!(counts, expected.map(Some), "{plans:#?}");
        if expected[0] == 0 {
            assert_eq!(plans[0]["file"], plans[1]["file"]);
        }
        worker.stop().await;
    }
}
