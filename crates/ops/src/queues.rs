//! Queue depths in RabbitMQ. The ledger does not know these messages.

use std::sync::Arc;
use std::time::{Duration, Instant};

use lapin::Connection;

use nuncio_config::{Broker, Channel, Config, ConfigErrors};
use nuncio_domain::duration::format_duration;
use nuncio_engine::broker::connection::{BrokerError, connect};
use nuncio_engine::broker::pool::close_connection;
use nuncio_engine::broker::queue_depth::QueueDepth;
use nuncio_engine::broker::topology::{REFUSAL_TTL, TopologyClient, dead_queue};
use nuncio_output::format;

/// Short, because an operator may be asking precisely because the broker is down.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Loads the configuration including the broker's section. Called only if the broker is needed.
pub type BrokerConfigLoader<'a> = &'a dyn Fn() -> Result<Config, ConfigErrors>;

/// A channel's queue and its dead-letter queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelQueues {
    pub own: QueueDepth,
    /// `own` is missing, and nuncio does not declare it.
    pub is_missing: bool,
    /// `None` if it could not be measured.
    pub dead: Option<QueueDepth>,
    /// Until then, an optional dead-letter queue is assumed to be still missing.
    pub skip_dead_until: Option<Instant>,
    /// The default lifetime of its messages, from their creation.
    pub expires_after: Option<Duration>,
}

impl ChannelQueues {
    /// Explains when the waiting messages expire, if they do.
    pub fn describe_expiry(&self) -> Option<String> {
        let after = format_duration(self.expires_after.filter(|_| self.own.messages > 0)?);
        Some(format!(
            "Messages in queue {} expire {after} after they were created. Without a creation time (occurred_at or the \
             AMQP timestamp), the {after} start when a message leaves the queue.",
            format::name(&self.own.queue),
        ))
    }
}

/// The queues that were measured, or why the broker could not be queried.
#[derive(Clone, Debug, Default)]
pub struct QueueDepths {
    pub queues: Vec<ChannelQueues>,
    pub error: Option<String>,
}

impl From<Result<Vec<ChannelQueues>, String>> for QueueDepths {
    fn from(result: Result<Vec<ChannelQueues>, String>) -> Self {
        Self {
            error: result.as_ref().err().cloned(),
            queues: result.unwrap_or_default(),
        }
    }
}

impl QueueDepths {
    pub fn get(&self, channel: &str) -> Option<&ChannelQueues> {
        (self.queues.iter()).find(|queue| &*queue.own.channel == channel)
    }

    /// Whether the channels that were asked for are known to have no queues, because there is no broker.
    pub fn is_without_broker(&self) -> bool {
        self.queues.is_empty() && self.error.is_none()
    }

    /// The number of messages waiting for a worker, if known.
    pub fn waiting(&self, channel: &str) -> Option<u32> {
        self.get(channel).map(|queue| queue.own.messages)
    }

    /// The channels whose dead-letter queue could not be measured.
    pub fn unmeasured(&self) -> Vec<&str> {
        let unmeasured = self.queues.iter().filter(|queue| queue.dead.is_none());
        unmeasured.map(|queue| &*queue.own.channel).collect()
    }

    /// A line that names them, if there are any.
    pub fn describe_unmeasured(&self) -> Option<String> {
        let channels = self.unmeasured().join(", ");
        (!channels.is_empty()).then(|| {
            format!(
                "Dead letters are not measured on {channels}: no dead-letter queue was found.\n"
            )
        })
    }

    /// The dead-letter queues that are not empty.
    pub fn dead_letters(&self) -> impl Iterator<Item = &QueueDepth> {
        let dead = self.queues.iter().flat_map(|queue| &queue.dead);
        dead.filter(|dead| dead.messages > 0)
    }
}

/// Measures the queues of the named channels over a new connection. Without a broker there are none.
///
/// # Errors
/// The reason, if the configuration is invalid or the broker is unreachable.
#[nuncio_runtime::boxed(?Send)]
pub async fn fetch<'a>(
    config: BrokerConfigLoader<'a>,
    channels: &'a [&str],
) -> Result<Vec<ChannelQueues>, String> {
    let config = config().map_err(|errors| errors.to_string())?;
    let mut selected = config.channels;
    selected.retain(|one| channels.contains(&&*one.name));
    fetch_from(&config.broker, &selected).await
}

/// Like [`fetch`], with a loaded configuration.
pub(crate) async fn fetch_from(
    broker: &Broker,
    channels: &[Arc<Channel>],
) -> Result<Vec<ChannelQueues>, String> {
    if channels.is_empty() || !broker.is_enabled() {
        return Ok(Vec::new());
    }
    let queues = tokio::time::timeout(TIMEOUT, async {
        let connection = connect(broker, "nuncio").await?;
        let queues = measure(&connection, broker, channels, &[]).await;
        close_connection(&connection).await;
        queues
    });
    let queues = queues.await.unwrap_or(Err(BrokerError::Timeout));
    queues.map_err(|error| error.to_string())
}

/// Measures the queues of `channels` over an existing connection. `previous` is the last result for them, if any.
#[nuncio_runtime::boxed]
pub async fn measure(
    connection: &Connection,
    broker: &Broker,
    channels: &[Arc<Channel>],
    previous: &[ChannelQueues],
) -> Result<Vec<ChannelQueues>, BrokerError> {
    let (mut client, mut queues) = (TopologyClient::new(connection), Vec::new());
    for (index, channel) in channels.iter().enumerate() {
        let (name, dead_queue, now) = (&channel.name, dead_queue(channel), Instant::now());
        let own = QueueDepth::measure(&mut client, name, &channel.queue).await?;
        let skip_until = previous
            .get(index)
            .and_then(|last| last.skip_dead_until)
            .filter(|until| now < *until);
        let dead = match skip_until {
            Some(_) => None,
            None => match QueueDepth::measure(&mut client, name, &dead_queue).await {
                // No worker has declared the channel's queues yet.
                Ok(None) if own.is_none() && broker.declare => {
                    Some(QueueDepth::empty(name, &dead_queue))
                }
                Err(error) if error.code().is_some() && !broker.declare => None,
                dead => dead?,
            },
        };
        queues.push(ChannelQueues {
            is_missing: own.is_none() && !broker.declare,
            own: own.unwrap_or_else(|| QueueDepth::empty(name, &channel.queue)),
            skip_dead_until: skip_until
                .or((dead.is_none() && !broker.declare).then(|| now + REFUSAL_TTL)),
            dead,
            expires_after: channel.expires_after,
        });
    }
    client.close().await;
    Ok(queues)
}
