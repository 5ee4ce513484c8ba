//! Broker checks. Nothing is created, consumed or deleted.

use std::time::Duration;

use futures_util::future::join_all;
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::{BasicProperties, Confirmation, Connection};
use tokio::time::timeout;
use uuid::Uuid;

use super::{CheckReport, topology};
use nuncio_config::Config;
use nuncio_engine::broker::alarm::{is_key_refused, probe};
use nuncio_engine::broker::connection::{BrokerError, OPEN_TIMEOUT, connect};
use nuncio_engine::broker::host::BrokerHost;
use nuncio_engine::broker::pool::close_connection;
use nuncio_engine::broker::publisher::PublishError;
use nuncio_engine::intake::decode::MAX_BODY_BYTES;

/// Far above the body limit, yet small enough to publish once.
const OVERSIZED_BYTES: usize = 16 * MAX_BODY_BYTES;

/// The timeout for publishing it. On a slower link the check is skipped.
const OVERSIZED_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn test(config: &Config, report: &mut CheckReport) {
    if !config.broker.is_enabled() {
        return report.skip("the broker", "none is configured");
    }
    test_hosts(config, report).await;
    let connection = match connect(&config.broker, "nuncio check").await {
        Ok(connection) => connection,
        Err(error) => return report.record("the broker", Err(error.to_string())),
    };
    // The queues come first: a broker that blocks a publisher stops reading from its connection.
    let alarm = match topology::test(config, &connection, report).await {
        Ok(()) => probe(&connection, &config.broker.exchange).await,
        Err(error) => Err(error),
    };
    let result = match alarm {
        Ok(Some(alarm)) => Err(PublishError::Blocked(alarm).to_string()),
        Err(BrokerError::Timeout) => Err(format!(
            "it accepts connections, but did not respond within {} s",
            OPEN_TIMEOUT.as_secs()
        )),
        Err(error) if error.code().is_none() => Err(error.to_string()),
        // Workers need no permission to publish there.
        Ok(None) | Err(_) => Ok(()),
    };
    let publishes = result.is_ok();
    report.record("the broker", result);
    if publishes {
        test_events(config, &connection, report).await;
        test_size(&connection, config.max_body_bytes(), report).await;
    }
    close_connection(&connection).await;
}

/// Connects to each of several hosts: failover would hide a wrong one until it is needed.
async fn test_hosts(config: &Config, report: &mut CheckReport) {
    // The caller reports an error that all hosts share.
    let hosts = BrokerHost::all(&config.broker).unwrap_or_default();
    if hosts.len() < 2 {
        return;
    }
    let results = join_all(hosts.iter().map(async |host| {
        close_connection(&host.connect("nuncio check").await?).await;
        Ok::<_, BrokerError>(())
    }));
    for (host, result) in hosts.iter().zip(results.await) {
        let what = format!("the broker host {}", host.address());
        report.record(what, result.map_err(|error| error.to_string()));
    }
}

async fn test_events(config: &Config, connection: &Connection, report: &mut CheckReport) {
    let Some(events) = config.events.as_ref().filter(|events| events.publishes()) else {
        return;
    };
    let (what, exchange) = ("publishing events", &events.exchange);
    match probe(connection, exchange).await {
        Err(error) if is_key_refused(&error) => {
            report.skip(what, "topic permissions depend on each event's routing key");
        }
        Err(error) if !(error.is_missing() && config.broker.declare) => {
            let remedy = "It must exist, and the user needs `write` on it.";
            let error = error.explain(&format!("publish to the exchange {exchange}"), remedy);
            report.record(what, Err(error.to_string()));
        }
        Ok(_) | Err(_) => {}
    }
}

/// Warns if the broker's size limit is far above ours, or too low for attachments.
async fn test_size(connection: &Connection, max_body_bytes: usize, report: &mut CheckReport) {
    if max_body_bytes <= MAX_BODY_BYTES {
        if accepts(connection, OVERSIZED_BYTES).await == Some(true) {
            report.warnings.push(oversized_warning());
        }
        return;
    }
    match accepts(connection, max_body_bytes).await {
        Some(true) => {}
        Some(false) => report.warnings.push(format!(
            "the broker refuses messages that `max_attachments` allows: set `max_message_size = {max_body_bytes}` in rabbitmq.conf"
        )),
        None => report.skip(
            "the broker's size limit for attachments",
            "the user lacks `write` on `amq.default`, or the test message took too long",
        ),
    }
}

/// Whether the broker accepts a message of this size, if that can be determined. It does not report its limit, so this
/// publishes an unroutable one, which is dropped.
async fn accepts(connection: &Connection, bytes: usize) -> Option<bool> {
    let published = async {
        let amqp = connection.create_channel().await?;
        amqp.confirm_select(ConfirmSelectOptions::default()).await?;
        let unroutable = format!("nuncio check {}", Uuid::new_v4());
        let body = vec![b' '; bytes];
        // `mandatory` would return the whole body.
        let (options, properties) = (BasicPublishOptions::default(), BasicProperties::default());
        let publish = amqp.basic_publish("".into(), unroutable.into(), options, &body, properties);
        publish.await?.await
    };
    match timeout(OVERSIZED_TIMEOUT, published).await.ok()? {
        Ok(confirmation) => matches!(confirmation, Confirmation::Ack(_)).then_some(true),
        Err(error) => error.to_string().contains("message size").then_some(false),
    }
}

fn oversized_warning() -> String {
    let (taken, read) = (OVERSIZED_BYTES / 1024 / 1024, MAX_BODY_BYTES / 1024);
    format!(
        "the broker accepts messages of {taken} MiB, but nuncio keeps only the size and hash of a message over {read} KiB. Unless \
         other programs need larger ones, set `max_message_size = {MAX_BODY_BYTES}` in rabbitmq.conf, so that the publisher gets an error"
    )
}
