//! How far a channel's queue has been read.
//!
//! While nuncio does not read the queue (a pause, a provider outage, no running worker), a `reschedule`, a newer code or
//! the missing message of a stream may be waiting in it. Decisions that such a message would change wait for the
//! watermark, which the queue's consumer advances. A backlog in an outbox has the same effect on scheduled rows.
//!
//! If a due notification has had no request yet, and has a `send_at` or has expired, all due notifications of its
//! channel wait. On a channel with `latest_only`, codes that are more than 3 s old wait up to 5 s, except for a probe.
//! Nothing waits in normal operation, or for a queue or outbox that is unreachable.

use std::time::Instant;

use nuncio_runtime::lock::Mutex;

/// The watermark of one channel in this process.
pub struct Watermark(Mutex<WatermarkState>);

struct WatermarkState {
    read_until: Option<Instant>,
    /// The last moment at which the queue was not being read.
    stalled_at: Instant,
    broker_reachable: bool,
    /// Outboxes that are working through a backlog.
    outbox_backlogs: usize,
    /// Scheduled rows are waiting for the catch-up.
    awaited: bool,
}

impl WatermarkState {
    fn is_catching_up(&self) -> bool {
        self.outbox_backlogs > 0 || self.broker_reachable && self.read_until < Some(self.stalled_at)
    }
}

impl Default for Watermark {
    fn default() -> Self {
        Self(Mutex::new(WatermarkState {
            read_until: None,
            stalled_at: Instant::now(),
            broker_reachable: true,
            outbox_backlogs: 0,
            awaited: false,
        }))
    }
}

impl Watermark {
    /// Every message that was published before this moment is in the ledger.
    #[must_use]
    pub fn read_until(&self) -> Option<Instant> {
        self.0.lock().read_until
    }

    /// Whether messages from the last stall may still be unread. An unreachable broker or outbox does not count:
    /// scheduled notifications do not depend on it.
    #[must_use]
    pub fn is_catching_up(&self) -> bool {
        self.0.lock().is_catching_up()
    }

    /// Whether scheduled rows are waiting for the catch-up.
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        let state = self.0.lock();
        state.awaited && state.is_catching_up()
    }

    /// See [`Watermark::is_awaited`].
    pub fn set_awaited(&self, awaited: bool) {
        self.0.lock().awaited = awaited;
    }

    /// Records that the queue has been read up to a moment.
    pub fn advance(&self, to: Instant) {
        self.0.lock().read_until = Some(to);
    }

    /// Records that the queue is not being read now.
    pub fn stall(&self) {
        self.0.lock().stalled_at = Instant::now();
    }

    /// Records the result of an attempt to reach the queue, which was not being read until now.
    pub fn set_broker_reachable(&self, reachable: bool) {
        self.stall();
        self.0.lock().broker_reachable = reachable;
    }

    /// Records that an outbox's backlog has begun, or ended.
    pub fn count_outbox_backlog(&self, begins: bool) {
        let mut state = self.0.lock();
        match begins {
            true => state.outbox_backlogs += 1,
            false => state.outbox_backlogs -= 1,
        }
    }
}
