//! Queue depths, including dead letters, which the ledger knows nothing about.

use std::sync::Arc;

use lapin::Connection;
use lapin::protocol::AMQPSoftError::NOTFOUND;

use super::connection::{BrokerError, with_timeout};
use super::topology::{find_queue, has_code};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueDepth {
    pub channel: Arc<str>,
    pub queue: String,
    /// Ready messages. Those that a worker has prefetched are not counted.
    pub messages: u32,
    /// A quorum queue also counts a cancelled consumer for as long as it holds unacknowledged messages.
    pub consumers: u32,
}

/// Gets the depth of each (channel, queue) pair. A missing queue counts as empty.
pub async fn depths(
    connection: &Connection,
    queues: impl Iterator<Item = (Arc<str>, String)>,
) -> Result<Vec<QueueDepth>, BrokerError> {
    let mut found = Vec::new();
    let mut amqp = with_timeout(async { Ok(connection.create_channel().await?) }).await?;
    for (channel, queue) in queues {
        let counts = with_timeout(async {
            match find_queue(&amqp, &queue).await {
                Err(error) if has_code(&error, NOTFOUND) => {
                    // The error has closed the AMQP channel.
                    amqp = connection.create_channel().await?;
                    Ok((0, 0))
                }
                found => Ok(found.map(|it| (it.message_count(), it.consumer_count()))?),
            }
        });
        let (messages, consumers) = counts.await?;
        found.push(QueueDepth {
            messages,
            consumers,
            channel,
            queue,
        });
    }
    with_timeout(async { Ok(amqp.close(200, "done".into()).await?) }).await?;
    Ok(found)
}
