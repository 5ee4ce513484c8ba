//! Sends one notification through each intake and awaits its status event. Runs last, with a provider without faults.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use futures_util::StreamExt as _;
use lapin::options::{
    BasicConsumeOptions, ExchangeDeclareOptions, ExchangeDeleteOptions, QueueBindOptions,
    QueueDeclareOptions,
};
use lapin::types::FieldTable;
use lapin::{Channel as AmqpChannel, Consumer, ExchangeKind};
use serde::Serialize;
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::setup::{Servers, Setup, delete_topology};
use crate::app::{self, Role};
use nuncio_config as config;
use nuncio_config::outbox::SCHEMA;
use nuncio_engine::broker::connection::connect;
use nuncio_engine::broker::publisher::Publisher;
use nuncio_engine::broker::topology;
use nuncio_engine::outbox;
use nuncio_sandbox::{Settings, serve};

/// The channel's name, and its provider's.
const CHANNEL: &str = "hello";

/// Far longer than it takes on a busy machine.
const LIMIT: Duration = Duration::from_mins(1);

/// How often the HTTP listener is tried while it starts.
const TRY_EVERY: Duration = Duration::from_millis(20);

/// The result of one notification through one intake.
#[derive(Serialize)]
pub(super) struct IntakeResult {
    #[serde(rename = "way")]
    pub(super) name: &'static str,
    /// The event's routing key, such as `hello.sent`.
    pub(super) event: String,
    /// From the application's call to the event.
    pub(super) milliseconds: u128,
}

/// Sends one notification through each intake.
pub(super) async fn show(
    name: &str,
    servers: &Servers,
    setup: &Setup,
) -> anyhow::Result<Vec<IntakeResult>> {
    let stop = CancellationToken::new();
    // Ends the provider and the worker, whatever goes wrong.
    let _stopped = stop.clone().drop_guard();
    let provider = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let listen = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await?
        .local_addr()?;
    let text = text(name, servers, provider.local_addr()?, listen);
    let config = || config::parse("nuncio demo", &text, &|_| None);
    tokio::spawn(serve(provider, Settings::default(), stop.clone()));
    sqlx::raw_sql(AssertSqlSafe(outbox::sql(
        SCHEMA,
        nuncio_engine::intake::decode::MAX_BODY_BYTES,
    )))
    .execute(&setup.pool)
    .await?;
    let own = config()?;
    let connection = connect(&own.broker, "nuncio demo").await?;
    topology::declare(&connection, &own.broker, &own.channels[0]).await?;
    let amqp = connection.create_channel().await?;
    let events = format!("{name}.events");
    let mut consumer = subscribe(&amqp, &events).await?;
    let roles = [Role::Worker, Role::Intake, Role::Outbox, Role::Events];
    let worker = app::run(config()?, &roles, stop.clone());
    let sending = tokio::time::timeout(LIMIT, async {
        let mut ways = Vec::new();
        let publisher = Publisher::on_connection(&connection, &own.broker.exchange).await?;
        let began = Instant::now();
        publisher.publish(CHANNEL, &message("queue"), None).await?;
        ways.push(await_event(&mut consumer, "RabbitMQ", began).await?);
        let began = post(listen).await?;
        ways.push(await_event(&mut consumer, "HTTP", began).await?);
        let began = Instant::now();
        let send = format!("select {SCHEMA}.send($1, $2, $3)");
        let send = sqlx::query(AssertSqlSafe(send))
            .bind(CHANNEL)
            .bind("outbox");
        let message = String::from_utf8_lossy(&message("outbox")).into_owned();
        send.bind(message).execute(&setup.pool).await?;
        ways.push(await_event(&mut consumer, "your own database", began).await?);
        anyhow::Ok(ways)
    });
    let sending = async {
        let sent = sending.await;
        stop.cancel();
        sent
    };
    let (worked, sent) = tokio::join!(worker, sending);
    worked?;
    delete_topology(&amqp, &own).await?;
    amqp.exchange_delete(events.into(), ExchangeDeleteOptions::default())
        .await?;
    let _ = connection.close(200, "done".into()).await;
    sent.context("no status event was received")?
}

fn text(name: &str, servers: &Servers, provider: SocketAddr, listen: SocketAddr) -> String {
    let database = Value::from(servers.database_of(name));
    let broker = Value::from(&*servers.broker);
    format!(
        r#"
[database]
url = {database}
[broker]
url = {broker}
exchange = "{name}.hello"
[http]
listen = "127.0.0.1:0"
[intake]
listen = "{listen}"
[outbox.shop]
url = {database}
[events]
exchange = "{name}.events"
[channels.{CHANNEL}]
kind = "sms"
policy = "at-most-once"
providers = ["{CHANNEL}"]
queue = "{name}.{CHANNEL}"
[providers.{CHANNEL}]
kind = "http"
[providers.{CHANNEL}.send]
url = "http://{provider}/send"
json = {{ to = "{{{{ to }}}}", text = "{{{{ text }}}}", reference = "{{{{ send_key }}}}" }}
[[providers.{CHANNEL}.send.answers]]
json = {{ "$.status" = "accepted" }}
id = "$.id"
means = "accepted"
"#
    )
}

/// The number is from a range reserved for fiction.
fn message(key: &str) -> Vec<u8> {
    let message = json!({ "channel": CHANNEL, "key": key, "to": "+447700900123", "text": "Hello" });
    message.to_string().into_bytes()
}

/// Posts a notification, and returns when the successful request began.
async fn post(listen: SocketAddr) -> anyhow::Result<Instant> {
    let client = reqwest::Client::new();
    loop {
        let post = client.post(format!("http://{listen}/v1/notifications"));
        let post = post.header("Content-Type", "application/json");
        let began = Instant::now();
        match post.body(message("http")).send().await {
            Ok(response) if response.status().is_success() => return Ok(began),
            Ok(response) => bail!("the HTTP intake responded with {}", response.status()),
            Err(error) if error.is_connect() => tokio::time::sleep(TRY_EVERY).await,
            Err(error) => return Err(error.into()),
        }
    }
}

async fn subscribe(amqp: &AmqpChannel, events: &str) -> lapin::Result<Consumer> {
    let durable = ExchangeDeclareOptions {
        durable: true,
        ..ExchangeDeclareOptions::default()
    };
    let none = FieldTable::default;
    amqp.exchange_declare(events.into(), ExchangeKind::Topic, durable, none())
        .await?;
    let own = QueueDeclareOptions {
        exclusive: true,
        ..QueueDeclareOptions::default()
    };
    let queue = amqp.queue_declare("".into(), own, none()).await?;
    let queue = queue.name().as_str();
    let bind = QueueBindOptions::default();
    amqp.queue_bind(queue.into(), events.into(), "#".into(), bind, none())
        .await?;
    let no_ack = BasicConsumeOptions {
        no_ack: true,
        ..BasicConsumeOptions::default()
    };
    amqp.basic_consume(queue.into(), "".into(), no_ack, none())
        .await
}

async fn await_event(
    consumer: &mut Consumer,
    name: &'static str,
    began: Instant,
) -> anyhow::Result<IntakeResult> {
    let event = consumer
        .next()
        .await
        .context("the subscription to the events ended")??;
    Ok(IntakeResult {
        name,
        event: event.routing_key.to_string(),
        milliseconds: began.elapsed().as_millis(),
    })
}
