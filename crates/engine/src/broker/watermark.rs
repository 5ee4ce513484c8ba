//! Advances a channel's [watermark](crate::worker::watermark) by comparing a subscription's progress with the depth of
//! its queue.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use lapin::Connection;
use tokio::time::sleep;

use super::connection::{BrokerError, with_timeout};
use super::topology::find_queue;
use crate::worker::lane::{Lane, Route};

/// Also the time allowed for a delivery that is on its way to this process.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The time allowed for other workers to store their unacknowledged deliveries, which AMQP does not report. A worker
/// that is waiting for send slots may take longer, unless it [needs prompt intake](Lane::needs_prompt_intake) too.
const PEER_GRACE: Duration = Duration::from_secs(2);

/// The highest delivery tags of one AMQP channel. Tags count from 1.
#[derive(Default)]
pub(crate) struct DeliveryProgress {
    pub delivered: AtomicU64,
    pub acked: AtomicU64,
}

impl DeliveryProgress {
    /// Runs beside a session. The broker is polled only after a stall, and on strictly ordered channels.
    pub async fn track(&self, connection: Arc<Connection>, lane: &Lane) -> Infallible {
        let watermark = &lane.watermark;
        let mut inspector = Inspector {
            connection,
            amqp: None,
        };
        let mut has_failed = false;
        loop {
            let is_needed = has_failed || watermark.is_catching_up() || lane.is_strict();
            if is_needed && !matches!(lane.route(), Route::Unavailable(_)) {
                let began = Instant::now();
                let result = self
                    .wait_for_backlog(&mut inspector, &lane.channel.queue)
                    .await;
                if result.is_err() != has_failed {
                    has_failed = result.is_err();
                    watermark.set_broker_reachable(!has_failed);
                }
                match result {
                    Ok(()) => watermark.advance(began),
                    Err(error) => {
                        tracing::debug!(channel = %lane.channel.name, %error, "cannot read the queue's depth")
                    }
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the messages that are in the queue now are in the ledger.
    async fn wait_for_backlog(
        &self,
        inspector: &mut Inspector,
        name: &str,
    ) -> Result<(), BrokerError> {
        let mut queue = inspector.inspect(name).await?;
        // A busy queue may never be empty.
        let last_tag = self.delivered.load(Relaxed) + u64::from(queue.message_count());
        while queue.message_count() > 0 && self.delivered.load(Relaxed) < last_tag {
            sleep(POLL_INTERVAL).await;
            queue = inspector.inspect(name).await?;
        }
        let has_peers = queue.consumer_count() > 1;
        sleep(if has_peers { PEER_GRACE } else { POLL_INTERVAL }).await;
        let delivered = self.delivered.load(Relaxed);
        while self.acked.load(Relaxed) < delivered {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

/// Uses its own AMQP channel: an error closes the channel, which must not cost the subscription its deliveries.
struct Inspector {
    connection: Arc<Connection>,
    amqp: Option<lapin::Channel>,
}

impl Inspector {
    async fn inspect(&mut self, name: &str) -> Result<lapin::Queue, BrokerError> {
        with_timeout(async {
            let amqp = match self.amqp.take() {
                Some(amqp) => amqp,
                None => self.connection.create_channel().await?,
            };
            let queue = find_queue(&amqp, name).await?;
            self.amqp = Some(amqp);
            Ok(queue)
        })
        .await
    }
}
