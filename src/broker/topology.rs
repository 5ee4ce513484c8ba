//! Exchanges and queues are declared if missing, verified if present, and never changed.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use lapin::options::{ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::protocol::AMQPErrorKind;
use lapin::protocol::AMQPSoftError::{self, ACCESSREFUSED, NOTFOUND};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{Channel as AmqpChannel, Connection, ExchangeKind};
use tokio::sync::Mutex;

use super::connection::{BrokerError, connect, with_timeout};
use super::pool::close_connection;
use crate::config::{Broker, Channel};
use crate::worker::lane::Lane;

/// Appended to the names of dead-letter exchanges and queues.
const DEAD_SUFFIX: &str = ".dead";

/// Each channel takes four round trips, and there may be a thousand channels.
const MAX_CONCURRENT: usize = 16;

/// The remedy for a queue that exists with different arguments.
pub const ARGUMENT_MISMATCH_HELP: &str = "\
The arguments of an existing queue cannot be changed. If another program declares it, as many client libraries do, \
let that program only publish, to nuncio's exchange with the channel's name as routing key. Then empty and delete the \
queue, so that a worker declares it again; or set `queue` to a new name and move the messages there with a shovel.";

const PASSIVE_DECLARE_HELP: &str = "\
nuncio only checked that it exists. RabbitMQ 4.2.6 and 4.3.0 require the `configure` permission for that, and later \
versions any permission: grant it, or upgrade RabbitMQ";

/// The name of a channel's dead-letter queue.
#[must_use]
pub fn dead_queue(channel: &Channel) -> String {
    format!("{}{DEAD_SUFFIX}", channel.queue)
}

/// Declares every channel's topology, and returns for each whether it is available. An unavailable queue does not block
/// the others: its consumer declares it again.
///
/// # Errors
/// If the broker is unreachable, or a queue or exchange has different arguments.
pub async fn verify(broker: &Broker, lanes: &[Arc<Lane>]) -> Result<Vec<bool>, BrokerError> {
    let mut connection = connect(broker, "nuncio topology").await?;
    let spare = Mutex::default();
    let declared = stream::iter(lanes).map(async |lane| {
        let declared = with_timeout(async {
            match declare_pooled(&connection, &spare, broker, &lane.channel).await {
                Err(refused) if has_code(&refused, ACCESSREFUSED) => {
                    Ok(declare(&connection, broker, &lane.channel).await?)
                }
                declared => Ok(declared?),
            }
        });
        (lane, declared.await)
    });
    let declared: Vec<_> = declared.buffered(MAX_CONCURRENT).collect().await;
    let mut available = Vec::with_capacity(lanes.len());
    for (lane, mut declared) in declared {
        // One failure may have closed the connection for the others, so each is retried on a new one.
        if declared.as_ref().is_err_and(|error| !error.is_mismatch()) {
            close_connection(&connection).await;
            connection = connect(broker, "nuncio topology").await?;
            let again =
                with_timeout(async { Ok(declare(&connection, broker, &lane.channel).await?) });
            declared = again.await;
        }
        available.push(declared.is_ok());
        match declared {
            Ok(()) => {}
            Err(error) if error.is_mismatch() => return Err(error),
            Err(error) => {
                tracing::warn!(channel = %lane.channel.name, %error, "the queue is not available");
            }
        }
    }
    close_connection(&connection).await;
    Ok(available)
}

/// Declares a channel's topology: the producers' exchange, the queue bound with the channel's name as routing key, and
/// the dead-letter exchange and queue.
///
/// An existing queue or exchange with different arguments is an error. Without the configure permission, this only
/// checks that everything exists.
pub async fn declare(
    connection: &Connection,
    broker: &Broker,
    channel: &Channel,
) -> lapin::Result<()> {
    match declare_all(connection, broker, channel).await {
        Err(refused) if has_code(&refused, ACCESSREFUSED) => {
            let found = declare_passive(connection, broker, channel).await;
            found.inspect_err(|_| {
                tracing::warn!(channel = %channel.name, %refused, "cannot declare what is missing");
            })
        }
        declared => declared,
    }
}

/// Declares a topic exchange or, without the configure permission, checks that it exists.
pub async fn declare_topic(connection: &Connection, name: &str) -> Result<(), BrokerError> {
    let declare = async |passive| {
        let amqp = connection.create_channel().await?;
        declare_exchange(&amqp, name, ExchangeKind::Topic, passive).await?;
        amqp.close(200, "done".into()).await
    };
    with_timeout(async {
        match declare(false).await {
            Err(refused) if has_code(&refused, ACCESSREFUSED) => Ok(declare(true).await?),
            declared => Ok(declared?),
        }
    })
    .await
}

/// Verifies the arguments of a channel's queue without creating it. A missing queue passes, and so does one that
/// this user may inspect but not declare.
pub async fn verify_queue(
    connection: &Connection,
    broker: &Broker,
    channel: &Channel,
) -> Result<(), BrokerError> {
    let verified = async {
        let amqp = connection.create_channel().await?;
        find_queue(&amqp, &channel.queue).await?;
        declare_queue(&amqp, &channel.queue, arguments(broker, channel)).await?;
        amqp.close(200, "done".into()).await
    };
    with_timeout(async {
        match verified.await {
            Err(error) if has_code(&error, NOTFOUND) || has_code(&error, ACCESSREFUSED) => Ok(()),
            verified => Ok(verified?),
        }
    })
    .await
}

/// Inspects an existing queue with a passive declare.
pub(crate) async fn find_queue(amqp: &AmqpChannel, name: &str) -> lapin::Result<lapin::Queue> {
    let passive = QueueDeclareOptions {
        passive: true,
        ..QueueDeclareOptions::default()
    };
    amqp.queue_declare(name.into(), passive, FieldTable::default())
        .await
        .map_err(explain_passive_refusal)
}

/// Adds the remedy to a refused passive declare. The result has no AMQP code, since there is nothing to fall back to.
fn explain_passive_refusal(error: lapin::Error) -> lapin::Error {
    match has_code(&error, ACCESSREFUSED) {
        true => std::io::Error::other(format!("{error}. {PASSIVE_DECLARE_HELP}")).into(),
        false => error,
    }
}

pub(crate) fn has_code(error: &lapin::Error, code: AMQPSoftError) -> bool {
    matches!(error.kind(), lapin::ErrorKind::ProtocolError(refusal)
        if *refusal.kind() == AMQPErrorKind::Soft(code))
}

async fn declare_all(
    connection: &Connection,
    broker: &Broker,
    channel: &Channel,
) -> lapin::Result<()> {
    let amqp = connection.create_channel().await?;
    declare_exchanges(&amqp, broker).await?;
    declare_queues(&amqp, broker, channel).await?;
    amqp.close(200, "done".into()).await
}

/// Like [`declare_all`], but reuses AMQP channels. One that fails is dropped, since the broker closes it.
async fn declare_pooled(
    connection: &Connection,
    spare: &Mutex<Vec<AmqpChannel>>,
    broker: &Broker,
    channel: &Channel,
) -> lapin::Result<()> {
    let before = spare.lock().await.pop();
    let amqp = match before {
        Some(amqp) => amqp,
        None => {
            let amqp = connection.create_channel().await?;
            declare_exchanges(&amqp, broker).await?;
            amqp
        }
    };
    declare_queues(&amqp, broker, channel).await?;
    spare.lock().await.push(amqp);
    Ok(())
}

async fn declare_exchanges(amqp: &AmqpChannel, broker: &Broker) -> lapin::Result<()> {
    for exchange in [&broker.exchange, &dead_exchange(broker)] {
        declare_exchange(amqp, exchange, ExchangeKind::Direct, false).await?;
    }
    Ok(())
}

/// The dead-letter queue comes first, so that no dead letter is lost.
async fn declare_queues(
    amqp: &AmqpChannel,
    broker: &Broker,
    channel: &Channel,
) -> lapin::Result<()> {
    let dead_queue = dead_queue(channel);
    declare_queue(amqp, &dead_queue, queue_type(channel)).await?;
    bind(amqp, &dead_queue, &dead_exchange(broker), &channel.queue).await?;
    declare_queue(amqp, &channel.queue, arguments(broker, channel)).await?;
    bind(amqp, &channel.queue, &broker.exchange, &channel.name).await
}

async fn declare_passive(
    connection: &Connection,
    broker: &Broker,
    channel: &Channel,
) -> lapin::Result<()> {
    let amqp = connection.create_channel().await?;
    for exchange in [&broker.exchange, &dead_exchange(broker)] {
        declare_exchange(&amqp, exchange, ExchangeKind::Direct, true).await?;
    }
    for queue in [&channel.queue, &dead_queue(channel)] {
        find_queue(&amqp, queue).await?;
    }
    amqp.close(200, "done".into()).await?;
    // Binding needs no configure permission, but may be refused too. AMQP has no way to check a binding.
    let bound = async {
        let amqp = connection.create_channel().await?;
        bind(
            &amqp,
            &dead_queue(channel),
            &dead_exchange(broker),
            &channel.queue,
        )
        .await?;
        bind(&amqp, &channel.queue, &broker.exchange, &channel.name).await?;
        amqp.close(200, "done".into()).await
    };
    match bound.await {
        Err(refused) if has_code(&refused, ACCESSREFUSED) => {
            tracing::warn!(channel = %channel.name, "cannot verify the queue bindings; no messages arrive without them");
            Ok(())
        }
        bound => bound,
    }
}

fn arguments(broker: &Broker, channel: &Channel) -> FieldTable {
    let mut arguments = queue_type(channel);
    arguments.insert(
        "x-dead-letter-exchange".into(),
        text(&dead_exchange(broker)),
    );
    arguments.insert("x-dead-letter-routing-key".into(), text(&channel.queue));
    if let Some(limit) = channel.delivery_limit {
        arguments.insert(
            "x-delivery-limit".into(),
            AMQPValue::LongLongInt(limit.into()),
        );
    }
    arguments
}

pub(crate) fn dead_exchange(broker: &Broker) -> String {
    format!("{}{DEAD_SUFFIX}", broker.exchange)
}

fn queue_type(channel: &Channel) -> FieldTable {
    let mut arguments = FieldTable::default();
    let queue_type = if channel.quorum { "quorum" } else { "classic" };
    arguments.insert("x-queue-type".into(), text(queue_type));
    arguments
}

fn text(value: &str) -> AMQPValue {
    AMQPValue::LongString(value.into())
}

async fn declare_exchange(
    amqp: &AmqpChannel,
    name: &str,
    kind: ExchangeKind,
    passive: bool,
) -> lapin::Result<()> {
    let durable = ExchangeDeclareOptions {
        durable: true,
        passive,
        ..ExchangeDeclareOptions::default()
    };
    let arguments = FieldTable::default();
    let declared = amqp.exchange_declare(name.into(), kind, durable, arguments);
    match passive {
        true => declared.await.map_err(explain_passive_refusal),
        false => declared.await,
    }
}

async fn declare_queue(amqp: &AmqpChannel, name: &str, arguments: FieldTable) -> lapin::Result<()> {
    amqp.queue_declare(name.into(), QueueDeclareOptions::durable(), arguments)
        .await?;
    Ok(())
}

async fn bind(
    amqp: &AmqpChannel,
    queue: &str,
    exchange: &str,
    routing_key: &str,
) -> lapin::Result<()> {
    amqp.queue_bind(
        queue.into(),
        exchange.into(),
        routing_key.into(),
        QueueBindOptions::default(),
        FieldTable::default(),
    )
    .await
}
