//! The [`schedule`] and the loop of periodic tasks, and shorter intervals for tests.

pub mod schedule;

use std::sync::LazyLock;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::sleep;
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
    let passes = async move {
        sleep(interval(delay)).await;
        loop {
            let pause = pass(&mut state).await;
            sleep(interval(pause)).await;
        }
    };
    until(stop, Box::pin(passes))
}

/// Makes a debug build shorten every [`interval`]. Release builds ignore it.
pub const SHORT_INTERVALS_VARIABLE: &str = "NUNCIO_TEST_SHORT_INTERVALS";

/// A fixed interval that tests may shorten to a fifth, but not below a second, where polling would load the machine.
///
/// Not for leases and timeouts: a busy machine needs all of their time.
#[must_use]
pub fn interval(normal: Duration) -> Duration {
    static IS_SHORT: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os(SHORT_INTERVALS_VARIABLE).is_some());
    if cfg!(debug_assertions) && *IS_SHORT {
        (normal / 5).max(Duration::from_secs(1)).min(normal)
    } else {
        normal
    }
}

/// Not generic, so that it is compiled once.
fn until(stop: CancellationToken, task: BoxFuture<'_, ()>) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        stop.run_until_cancelled(task).await;
    })
}
