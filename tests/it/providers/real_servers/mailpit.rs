//! An SMTP relay with a search: Mailpit, with `examples/mailpit.toml`.

use std::time::Duration;

use nuncio::domain::phase::Phase::{Parked, Sent};
use serde_json::{Value, json};

use super::scenario::{CHANNEL, MESSAGES, Protocol::Smtp, Scenario, channel, message};
use crate::harness::{Loss, Mailpit, Proxy, Row, World, wait_until};

const EXAMPLE: &str = include_str!("../../../../examples/mailpit.toml");

async fn start(settle: &str) -> (Mailpit, String) {
    let mailpit = Mailpit::start_with(&["--disable-version-check", "--max", "0"]).await;
    let (_, provider) = EXAMPLE.split_once("[providers.mailpit]").expect("a table");
    let provider = provider
        .replace("providers.mailpit", &format!("providers.{CHANNEL}"))
        .replace("127.0.0.1:1025", "{address}")
        .replace("127.0.0.1:8026", &mailpit.http.to_string())
        .replace("settle = \"1m\"", &format!("settle = {settle:?}"));
    (mailpit, provider)
}

/// It has the application's Message-ID if its key begins with "own".
fn email(key: &str) -> Value {
    let mut email = message(Smtp, key);
    if key.starts_with("own") {
        email["headers"] = json!({"Message-ID": format!("<{key}@shop.example>")});
    }
    email
}

#[tokio::test(flavor = "multi_thread")]
async fn everybody_gets_one_email_despite_lost_requests_lost_replies_and_a_killed_worker() {
    let (mailpit, provider) = start("1s").await;
    let scenario = Scenario::new(Smtp, mailpit.smtp, &provider).await;
    scenario.run().await;
    let arrivals = async || mailpit.stored_recipients().await;
    let rows = scenario.judge(arrivals).await;
    // The lost requests were proved absent, and sent again.
    assert_eq!(
        rows.iter().filter(|row| row.phase == Sent).count(),
        MESSAGES
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_email_with_its_own_message_id_is_neither_proved_absent_nor_a_control_even_when_erased()
{
    let (mailpit, provider) = start("10m").await;
    let (world, proxy) = tokio::join!(World::new(), Proxy::for_address(mailpit.smtp));
    let channel = channel(Smtp, &provider).provider_at(proxy.address);
    let config = world
        .config()
        .channel(channel.setting("keep_content = \"0s\""));
    proxy.lose("\r\n.\r\n", |request| match request {
        0 => Some(Loss::Response),
        1 => Some(Loss::Request),
        _ => None,
    });
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    let keys = ["own-lost", "lost", "own-1", "own-2", "own-3", "control"];
    for key in keys {
        publisher.json(CHANNEL, &email(key)).await;
        let has_outcome = |row: &Row| row.phase == Sent || row.doubt_since.is_some();
        (world.wait_for_row("has an outcome", CHANNEL, key, has_outcome)).await;
    }
    wait_until("the sent emails are erased", async || {
        let query = sqlx::query("select from entry where is_content_erased(content)");
        let erased = query.fetch_all(&world.database.pool).await;
        (erased.unwrap().len() == 4).then_some(())
    })
    .await;
    worker.stop().await;
    world.advance_time(Duration::from_secs(601)).await;
    let worker = world.start(&config).await;
    world.wait_until_terminal(keys.len()).await;
    worker.stop().await;

    assert_eq!(mailpit.stored_recipients().await.len(), keys.len());
    assert_eq!(world.row(CHANNEL, "lost").await.phase, Sent);
    assert_eq!(world.row(CHANNEL, "own-lost").await.phase, Parked);
    let history = world.history(CHANNEL, "own-lost").await;
    let names_cause = history.iter().any(|it| it.detail.contains("Message-ID"));
    assert!(names_cause, "{history:#?}");
}

#[tokio::test]
async fn an_email_with_its_own_message_id_is_still_missed_in_a_log_file() {
    let ((mailpit, provider), world) = tokio::join!(start("1s"), World::new());
    let channel = channel(Smtp, &provider).provider_at(mailpit.smtp);
    let config = world.config().channel(channel);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for key in ["logged", "own"] {
        publisher.json(CHANNEL, &email(key)).await;
    }
    world.wait_until_terminal(2).await;
    worker.stop().await;
    let age =
        "update entry set accepted_at = accepted_at - $1, first_request_at = first_request_at - $1,
        last_request_at = least(last_request_at, now()) - $1";
    let age = sqlx::query(age).bind(Duration::from_mins(20));
    age.execute(&world.database.pool).await.unwrap();

    let row = world.row(CHANNEL, "logged").await;
    let at = row.last_request_at.unwrap().to_rfc3339();
    let line = format!("{},{},{at}", row.provider_id.unwrap(), row.recipient);
    let path = world.file(&config).with_extension("csv");
    std::fs::write(&path, format!("Id,To,SentDate\n{line}\n")).unwrap();
    let file = ["--file", path.to_str().unwrap(), "--proof-complete"];
    let arguments = [&["--full", "--since", "1h", "--json"][..], &file].concat();
    let ended = world.reconcile(&config, &arguments).await;
    let report: Value = serde_json::from_str(&ended.stdout).expect(&ended.stderr);
    assert_eq!(report["providers"][0]["counts"]["missing"], 1, "{report}");
}
