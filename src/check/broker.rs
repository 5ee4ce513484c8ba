//! Broker checks. Nothing is declared.

use std::time::Duration;

use futures_util::future::join_all;
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::{BasicProperties, Confirmation, Connection};
use tokio::time::timeout;
use uuid::Uuid;

use super::CheckReport;
use crate::broker::connection::{BrokerError, connect};
use crate::broker::host::BrokerHost;
use crate::broker::pool::close_connection;
use crate::broker::publisher::{PublishError, Publisher};
use crate::broker::topology::{ARGUMENT_MISMATCH_HELP, verify_queue};
use crate::config::Config;
use crate::intake::decode::MAX_BODY_BYTES;

/// The timeout for all checks together. lapin has none.
const TIMEOUT: Duration = Duration::from_secs(15);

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
    let probe = async {
        // Check the queues first: a broker that blocks a publisher stops reading from its connection.
        let unusable = unusable_queues(config, &connection).await;
        (unusable, publishing(&connection).await)
    };
    match timeout(TIMEOUT, probe).await {
        Ok((unusable, publishing)) => {
            let publishes = publishing.is_ok();
            report.record("the broker", publishing);
            for (what, error) in unusable {
                report.record(what, Err(error));
            }
            if publishes {
                let warning = size_warning(&connection, config.max_body_bytes()).await;
                report.warnings.extend(warning);
            }
        }
        Err(_) => {
            let limit = TIMEOUT.as_secs();
            let error = format!("it accepts connections, but did not respond within {limit} s");
            report.record("the broker", Err(error));
        }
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

async fn unusable_queues(config: &Config, connection: &Connection) -> Vec<(String, String)> {
    let mut unusable = Vec::new();
    for channel in &config.channels {
        let problem = match verify_queue(connection, &config.broker, channel).await {
            Ok(()) => continue,
            Err(error) if error.is_mismatch() => format!("{error}\n{ARGUMENT_MISMATCH_HELP}"),
            Err(error) => error.to_string(),
        };
        unusable.push((format!("the queue of channel {}", channel.name), problem));
    }
    unusable
}

/// Checks that publishing is not blocked, which the broker only tells publishers. The message is unroutable.
async fn publishing(connection: &Connection) -> Result<(), String> {
    let unroutable = format!("nuncio check {}", Uuid::new_v4());
    let published = async {
        let publisher = Publisher::on_connection(connection, "").await?;
        publisher.publish(&unroutable, b"", None).await
    };
    match published.await {
        Err(error @ (PublishError::Blocked | PublishError::Timeout)) => Err(error.to_string()),
        // Unroutable is the expected result. Workers do not need permission to publish here.
        Ok(())
        | Err(PublishError::Unroutable(_) | PublishError::Refused(_) | PublishError::Broker(_)) => {
            Ok(())
        }
    }
}

/// Warns if the broker's size limit is far above ours, or too low for attachments.
async fn size_warning(connection: &Connection, max_body_bytes: usize) -> Option<String> {
    if max_body_bytes <= MAX_BODY_BYTES {
        let accepts = accepts(connection, OVERSIZED_BYTES).await?;
        return accepts.then(oversized_warning);
    }
    let accepts = accepts(connection, max_body_bytes).await?;
    (!accepts).then(|| format!(
        "the broker refuses messages that `max_attachments` allows: set `max_message_size = {max_body_bytes}` in rabbitmq.conf"
    ))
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
