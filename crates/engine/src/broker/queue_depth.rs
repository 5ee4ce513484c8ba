//! Queue depths, including dead letters, which the ledger knows nothing about.

use std::sync::Arc;

use lapin::protocol::AMQPSoftError::NOTFOUND;

use super::connection::BrokerError;
use super::topology::TopologyClient;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueDepth {
    pub channel: Arc<str>,
    pub queue: String,
    /// Ready messages. Those that a worker has prefetched are not counted.
    pub messages: u32,
    /// A quorum queue also counts a cancelled consumer for as long as it holds unacknowledged messages.
    pub consumers: u32,
}

impl QueueDepth {
    pub fn empty(channel: &Arc<str>, queue: &str) -> Self {
        Self {
            channel: channel.clone(),
            queue: queue.to_owned(),
            messages: 0,
            consumers: 0,
        }
    }

    /// `None` if the queue is missing, or its node is down.
    #[nuncio_runtime::boxed]
    pub async fn measure(
        client: &mut TopologyClient<'_>,
        channel: &Arc<str>,
        queue: &str,
    ) -> Result<Option<Self>, BrokerError> {
        let found = match client.find_queue(queue).await {
            Err(error) if error.code() == Some(NOTFOUND) => return Ok(None),
            found => found?,
        };
        Ok(Some(Self {
            messages: found.message_count(),
            consumers: found.consumer_count(),
            ..Self::empty(channel, queue)
        }))
    }
}
