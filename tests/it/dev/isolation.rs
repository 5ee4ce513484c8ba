//! A production file runs without its secrets, and reaches only what the flags name.

use std::io::ErrorKind;

use axum::Router;
use axum::routing::post;
use lapin::options::{BasicPublishOptions, ExchangeDeclareOptions};
use lapin::types::FieldTable;
use lapin::{BasicProperties, ExchangeKind};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::provider::SERVICES;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use sqlx::{Connection as _, PgConnection};

use super::{Dev, text};
use crate::harness::{Channel, SmtpClient, Supports, World, wait_until};

/// Every address in it is that of the test's listener.
const PRODUCTION: &str = r#"
shutdown_delay = "1h"
database.url = "postgres://TRAP/ledger"
broker.url = "amqp://TRAP"
outbox.shop.url = "postgres://TRAP/shop"
suppression.key = "env:UNSET_KEY"
http.listen = "TRAP"
receipts.url = "https://TRAP"
alerts = { url = "http://TRAP/chat", format = "slack" }
events.webhook = { url = "http://TRAP/events", secret = "whsec_c2VjcmV0" }
events.webhooks.crm = { url = "http://TRAP/crm", secret = "env:UNSET_SECRET" }
console = { listen = "0.0.0.0:1", tokens.ann = { sha256 = "env:UNSET_HASH", role = "act" } }
intake.listen = "env:UNSET_PORT"
intake.smtp = { listen = "0.0.0.0:2", tls = { certificate = "/unset/chain.pem", key = "/unset/key.pem" } }
intake.tokens.shop = { sha256 = "TOKEN_HASH", channels = ["sms"] }

[channels.sms]
kind = "sms"
policy = "at-least-once"
providers = ["twilio", "gateway"]
from = "Shop"
resend.undelivered = true

[channels.news]
kind = "email"
policy = "at-most-once"
providers = ["relay"]
from = "env:UNSET_SENDER"
category = "marketing"
one_click_unsubscribe = true

[providers.twilio]
kind = "twilio"
account_sid = "AC0"
secret = "file:FOLDER/token"
test_url = "http://TRAP"
reconcile_every = "1s"

[providers.gateway]
kind = "http"
auth.oauth = { token_url = "http://TRAP/token", client_id = "id", client_secret = "secret" }
send = { url = "http://TRAP/send", json = { to = "{{ to }}" }, answers = [{ id = "$.id", means = "accepted" }] }

[providers.relay]
kind = "smtp"
url = "smtp://TRAP"
plain = true
"#;

fn email(key: &str) -> Value {
    json!({"key": key, "to": "ann@example.org", "subject": "Hello", "text": "Hello"})
}

/// A listener that nothing may connect to.
fn trap() -> (std::net::TcpListener, String) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("a socket");
    let address = listener.local_addr().expect("an address").to_string();
    (listener, address)
}

fn assert_untouched(trap: &std::net::TcpListener) {
    assert_eq!(
        trap.accept().map_err(|it| it.kind()).err(),
        Some(ErrorKind::WouldBlock)
    );
}

#[tokio::test]
async fn nothing_that_the_file_or_the_environment_names_is_contacted() {
    let (trap, address) = trap();
    let mut dev = Dev::new();
    let file = PRODUCTION
        .replace("TRAP", &address)
        .replace("TOKEN_HASH", &hex::encode(Sha256::digest("shop-token")))
        .replace("FOLDER", &dev.folder.to_string_lossy());
    dev.write("nuncio.toml", &file);
    dev.write("token", "first");
    let [database, broker] = ["postgres", "amqp"].map(|scheme| format!("{scheme}://{address}"));
    dev.start(
        &[],
        &[
            ("NUNCIO_DATABASE_URL", &database),
            ("NUNCIO_AMQP_URL", &broker),
        ],
    )
    .await;
    dev.write("token", "rotated");
    let overrides = dev.summary["overrides"].to_string();
    for name in ["gateway, relay, twilio", "outbox.shop", "UNSET_SENDER"] {
        assert!(overrides.contains(name), "{name}");
    }

    let token = [("authorization", "Bearer shop-token")];
    for (fault, expected) in [
        ("lose_response", json!([["twilio", true]])),
        ("none", json!([["twilio", true]])),
        ("undelivered", json!([["gateway", true], ["twilio", false]])),
        ("fail", json!([["gateway", true]])),
    ] {
        dev.set_fault("twilio", fault).await;
        assert_eq!(dev.post("sms", text(fault), &token).await, 202);
        let copies = dev
            .wait_for_copies(fault, expected.as_array().expect("a list").len())
            .await;
        assert_eq!(
            Value::from_iter(
                copies
                    .iter()
                    .map(|it| json!([it["provider"], it["delivered"]]))
            ),
            expected
        );
    }

    for (header, status) in [
        (token[0], 422),
        (("host", "shop.example"), 403),
        (("x-forwarded-for", "192.0.2.1"), 403),
        (("authorization", "Bearer unknown"), 202),
    ] {
        assert_eq!(
            dev.post("news", email("news/1"), &[header]).await,
            status,
            "{header:?}"
        );
    }
    let headers = dev.wait_for_copies("news/1", 1).await[0]["headers"].to_string();
    let link = headers
        .split(['<', '>'])
        .nth(1)
        .expect("an unsubscribe link");
    assert!(link.starts_with(dev.printed("api")), "{link}");
    assert_eq!(dev.http.get(link).await.status, 200);

    let smtp = SmtpClient::connect(dev.printed("smtp").parse().expect("an address")).await;
    let mut smtp = smtp.expect("a session");
    let submitted =
        "From: shop@example.com\r\nTo: bob@example.org\r\nSubject: By SMTP\r\n\r\nHello\r\n";
    let reply = smtp
        .send("shop@example.com", &["bob@example.org"], submitted)
        .await;
    assert_eq!(reply.expect("a reply").code, 250);
    drop(smtp);
    wait_until("the email arrives", async || {
        (dev.inbox("?to=bob@example.org").await["messages"][0]["subject"] == "By SMTP")
            .then_some(())
    })
    .await;

    dev.stop().await;
    assert_untouched(&trap);
}

#[tokio::test]
async fn every_kind_of_provider_sends_to_the_inbox_without_its_secrets() {
    let (trap, address) = trap();
    let mut dev = Dev::new();
    let tables = SERVICES.iter().map(|(name, service)| {
        let (kind, settings) = (service.carries[0], service.facts.example);
        let from = if kind.as_str() == "sms" { "+15005550006" } else { "shop@example.com" };
        format!(
            "[channels.{name}]\nkind = '{kind}'\npolicy = 'at-most-once'\nproviders = ['{name}']\nfrom = '{from}'\n\
             [providers.{name}]\nkind = '{name}'{settings}"
        )
    });
    dev.write("nuncio.toml", &String::from_iter(tables));
    dev.start(&[], &[("HTTPS_PROXY", &format!("http://{address}"))])
        .await;
    for (name, service) in SERVICES {
        let message = if service.carries[0].as_str() == "sms" {
            text(name)
        } else {
            email(name)
        };
        assert_eq!(dev.post(name, message, &[]).await, 202, "{name}");
        assert_eq!(dev.wait_for_copies(name, 1).await[0]["provider"], *name);
    }
    let mut two_replies = email("replies");
    two_replies["reply_to"] = json!(["bob@example.org", "cy@example.org"]);
    assert_eq!(
        dev.post("brevo", two_replies, &[]).await,
        422,
        "as in production"
    );
    dev.stop().await;
    assert_untouched(&trap);
}

#[tokio::test]
async fn flags_name_the_servers_and_only_what_was_created_on_them_is_removed() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    let publisher = world.publisher(&config).await;
    publisher.send("sms", "before").await;

    let (events, mut received) = tokio::sync::mpsc::unbounded_channel();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let webhook = format!(
        "--webhook=http://{}/",
        listener.local_addr().expect("an address")
    );
    let application =
        Router::new().route("/", post(async move |body: String| drop(events.send(body))));
    tokio::spawn(async { axum::serve(listener, application).await });

    let mut dev = Dev::new();
    dev.write("nuncio.toml", &config.toml());
    let mut server = world.database.url.clone();
    server
        .query_pairs_mut()
        .append_pair("dbname", &world.database.url.path()[1..]);
    let servers = [
        format!("--database-url={server}"),
        format!("--amqp-url={}", world.broker.url),
    ];
    dev.start(
        &[&servers[0], &servers[1], &webhook],
        &[("NUNCIO_POSTGRES_BIN", "/unset")],
    )
    .await;
    publisher.send("sms", "during").await;
    assert_eq!(dev.wait_for_copies("during", 1).await[0]["id"], 1);
    wait_until("the receipt becomes an event", async || {
        let event: Value = serde_json::from_str(&received.try_recv().ok()?).ok()?;
        event["type"]
            .as_str()?
            .ends_with(".delivered")
            .then_some(())
    })
    .await;

    let new_exchange = format!("{}-new", config.exchange());
    let quoted = |name: &str| format!("exchange = {name:?}");
    dev.write(
        "nuncio.toml",
        &config
            .toml()
            .replace(&quoted(&config.exchange()), &quoted(&new_exchange)),
    );
    dev.wait_for_start(2).await;
    publisher.send("sms", "unbound").await;
    let (connection, amqp) = world.broker.channel().await;
    let (options, body) = (BasicPublishOptions::default(), text("new").to_string());
    let publishing = amqp.basic_publish(
        new_exchange.as_str().into(),
        "sms".into(),
        options,
        body.as_bytes(),
        BasicProperties::default(),
    );
    publishing.await.expect("published");
    dev.wait_for_copies("new", 1).await;
    let status = format!(
        "{}/v1/notifications?channel=sms&key=unbound",
        dev.printed("api")
    );
    assert_eq!(dev.http.get(&status).await.status, 404);

    let mut ledger = world.database.url.clone();
    ledger.set_path(
        url::Url::parse(dev.printed("database"))
            .expect("a URL")
            .path(),
    );
    let own = ledger.path()[1..].replace('_', "-");
    let list_existing = async || {
        let mut exist = vec![PgConnection::connect(ledger.as_str()).await.is_ok()];
        let passive = ExchangeDeclareOptions {
            passive: true,
            ..Default::default()
        };
        for name in [own.clone(), new_exchange.clone(), config.exchange()] {
            let amqp = connection.create_channel().await.expect("a channel");
            let found = amqp.exchange_declare(
                name.into(),
                ExchangeKind::Direct,
                passive,
                FieldTable::default(),
            );
            exist.push(found.await.is_ok());
        }
        let amqp = connection.create_channel().await.expect("a channel");
        exist.push(
            amqp.queue_purge(format!("{own}.sms").into(), Default::default())
                .await
                .is_ok(),
        );
        exist
    };
    assert_eq!(list_existing().await, [true; 5]);
    dev.stop().await;
    assert_eq!(list_existing().await, [false, false, false, true, false]);
    assert_eq!(world.broker.ready(&config.queue("sms")).await, (3, 0));
    let rows =
        sqlx::query_scalar::<_, i64>("select count(*) from entry").fetch_one(&world.database.pool);
    assert_eq!(
        rows.await.expect("a count"),
        0,
        "the named database is not the ledger"
    );
}

#[tokio::test]
async fn an_exchange_that_the_application_declares_is_not_created() {
    let world = World::new().await;
    let mut config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    config.declare = false;
    let mut dev = Dev::new();
    dev.write("nuncio.toml", &config.toml());
    dev.start(&[&format!("--amqp-url={}", world.broker.url)], &[])
        .await;

    let (_connection, amqp) = world.broker.channel().await;
    let declared = amqp.exchange_declare(
        config.exchange().into(),
        ExchangeKind::Topic,
        ExchangeDeclareOptions::default(),
        FieldTable::default(),
    );
    declared.await.expect("the application chooses the type");
    dev.stop().await;
}
