//! The loop of periodic tasks.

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
        sleep(delay).await;
        loop {
            let pause = pass(&mut state).await;
            sleep(pause).await;
        }
    };
    until(stop, Box::pin(passes))
}

/// Not generic, so that it is compiled once.
fn until(stop: CancellationToken, task: BoxFuture<'_, ()>) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        stop.run_until_cancelled(task).await;
    })
}
