//! The [`schedule`] and the loop of periodic tasks, which tests can shorten and trigger.

pub mod schedule;

use std::sync::LazyLock;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// One pass of a periodic task over its state. Returns the pause before the next pass.
///
/// Not an async closure: the compiler cannot prove that the future of one that borrows is `Send`.
pub type Pass<S> = fn(&mut S) -> BoxFuture<'_, Duration>;

/// Runs `pass` after `delay`, and again after each pause that it returns. `stop` also cancels a pass in progress.
pub fn repeat<'a, S: Send + 'a>(
    stop: CancellationToken,
    delay: Duration,
    mut state: S,
    pass: Pass<S>,
) -> BoxFuture<'a, ()> {
    let mut timer = Timer::new();
    let passes = async move {
        timer.wait(delay).await;
        loop {
            let pause = pass(&mut state).await;
            timer.wait(pause).await;
        }
    };
    until(stop, Box::pin(passes))
}

/// Times the pauses of one task.
struct Timer {
    /// It remembers a signal that arrives during a pass.
    trigger: Option<Signal>,
}

impl Timer {
    fn new() -> Self {
        let trigger = has_short_intervals().then(|| signal(SignalKind::user_defined1()).ok());
        Self {
            trigger: trigger.flatten(),
        }
    }

    async fn wait(&mut self, pause: Duration) {
        match &mut self.trigger {
            Some(trigger) => drop(timeout(interval(pause), trigger.recv()).await),
            None => sleep(pause).await,
        }
    }
}

/// Makes a debug build shorten every [`interval`], and end the pauses of [`repeat`] on SIGUSR1. Release builds ignore it.
pub const SHORT_INTERVALS_VARIABLE: &str = "NUNCIO_TEST_SHORT_INTERVALS";

/// A fixed interval that tests may shorten to a fifth, but not below a second, where polling would load the machine.
///
/// Not for leases and timeouts: a busy machine needs all of their time.
#[must_use]
pub fn interval(normal: Duration) -> Duration {
    if has_short_intervals() {
        (normal / 5).max(Duration::from_secs(1)).min(normal)
    } else {
        normal
    }
}

fn has_short_intervals() -> bool {
    static IS_SET: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os(SHORT_INTERVALS_VARIABLE).is_some());
    cfg!(debug_assertions) && *IS_SET
}

/// Not generic, so that it is compiled once.
fn until(stop: CancellationToken, task: BoxFuture<'_, ()>) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        stop.run_until_cancelled(task).await;
    })
}
