//! Polling for conditions instead of sleeping.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// The timeout for a condition. It is far longer than anything takes on a busy machine, so only a failing test reaches
/// it.
pub const WAIT_TIMEOUT: Duration = Duration::from_mins(2);

/// A poll often costs a query or a connection, so the pause grows to a tenth of the time waited, within these bounds.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A poll that runs a program would otherwise occupy a core. It pauses twice as long as it took, up to this.
const MAX_SLOW_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The most time that one poll can deduct from the timeout. If the machine is suspended, so is whatever the test is
/// waiting for.
const MAX_POLL_TIME: Duration = Duration::from_secs(5);

/// What is left of [`WAIT_TIMEOUT`].
pub struct Deadline {
    left: Duration,
    looked: Instant,
}

impl Default for Deadline {
    fn default() -> Self {
        Self::new()
    }
}

impl Deadline {
    pub fn new() -> Self {
        Self {
            left: WAIT_TIMEOUT,
            looked: Instant::now(),
        }
    }

    /// Deducts the time since the last call, and returns whether the timeout has expired.
    pub fn has_expired(&mut self) -> bool {
        self.spend(self.looked.elapsed());
        self.looked = Instant::now();
        self.left.is_zero()
    }

    fn spend(&mut self, time: Duration) {
        self.left = self.left.saturating_sub(time.min(MAX_POLL_TIME));
    }
}

/// Polls until `poll` returns a value. `what` describes the condition in the timeout message.
pub async fn wait_until<T>(
    what: &(impl Display + ?Sized),
    mut poll: impl AsyncFnMut() -> Option<T>,
) -> T {
    let (mut patience, began) = (Deadline::new(), Instant::now());
    loop {
        let polled = Instant::now();
        if let Some(found) = poll().await {
            return found;
        }
        assert!(
            !patience.has_expired(),
            "timed out after {} s waiting until: {what}",
            WAIT_TIMEOUT.as_secs()
        );
        let pause = (began.elapsed() / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL);
        let after_slow_poll = (polled.elapsed() * 2).min(MAX_SLOW_POLL_INTERVAL);
        tokio::time::sleep(pause.max(after_slow_poll)).await;
    }
}

/// Runs a future to completion from synchronous code such as `drop`. `None` if it failed.
pub(super) fn block_on_thread<T: Send + 'static, E>(
    work: impl Future<Output = Result<T, E>> + Send + 'static,
) -> Option<T> {
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .ok()?;
        runtime.block_on(work).ok()
    })
    .join()
    .ok()?
}

#[test]
fn a_suspended_machine_does_not_use_up_the_timeout() {
    let mut patience = Deadline::new();
    patience.spend(10 * WAIT_TIMEOUT);
    assert!(!patience.has_expired());
    for _ in 0..WAIT_TIMEOUT.as_secs() {
        patience.spend(Duration::from_secs(1));
    }
    assert!(patience.has_expired());
}
