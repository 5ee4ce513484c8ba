//! Retries and backoff for calls to the database and the broker.
//!
//! The only file that uses the crate `backoff`, which is no longer maintained (RUSTSEC-2025-0012).

use std::time::Duration;

use backoff::ExponentialBackoff;
use backoff::backoff::Backoff as _;
use tokio_util::sync::CancellationToken;

const MAX_INTERVAL: Duration = Duration::from_secs(2);

/// Repeats `call`, with backoff, until it succeeds or `should_retry` returns `false` for its error. `should_retry` is
/// also the place to log. Returns `None` if `stop` ends a pause; a call in progress is never cancelled.
///
/// Pass a boxed future, so that its type does not multiply the code of this loop and of its callers.
pub async fn retry<T, E, F: Future<Output = Result<T, E>> + Unpin>(
    stop: &CancellationToken,
    call: impl Fn() -> F,
    should_retry: impl Fn(&E) -> bool,
) -> Option<Result<T, E>> {
    let mut reconnect = Reconnect::default();
    loop {
        match call().await {
            Err(error) if should_retry(&error) => {}
            result => return Some(result),
        }
        if !reconnect.pause(stop).await {
            return None;
        }
    }
}

/// Unlimited exponential backoff from 200 ms to 2 s, with 50 % jitter. A recovered server is retried within 3 s, before
/// resolvers take over a worker's unwritten outcomes, and not by all workers at once.
#[derive(Debug)]
pub struct Reconnect {
    pauses: ExponentialBackoff,
}

impl Default for Reconnect {
    fn default() -> Self {
        Self {
            pauses: ExponentialBackoff {
                current_interval: Duration::from_millis(200),
                initial_interval: Duration::from_millis(200),
                max_interval: MAX_INTERVAL,
                max_elapsed_time: None,
                ..ExponentialBackoff::default()
            },
        }
    }
}

impl Reconnect {
    /// Starts again from the shortest pause.
    pub fn reset(&mut self) {
        self.pauses.reset();
    }

    /// Sleeps for the next interval. Returns `false` if `stop` came first.
    pub async fn pause(&mut self, stop: &CancellationToken) -> bool {
        let pause = self.pauses.next_backoff().unwrap_or(MAX_INTERVAL);
        let pause = tokio::time::sleep(pause);
        stop.run_until_cancelled(pause).await.is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use futures_util::FutureExt;

    use super::*;

    /// Retries a call that fails with 0, 1 and 2, and then succeeds.
    async fn run(stop: &CancellationToken, retried: fn(&u32) -> bool) -> Option<Result<(), u32>> {
        let calls = AtomicU32::new(0);
        let call = || async {
            match calls.fetch_add(1, Ordering::Relaxed) {
                3 => Ok(()),
                number => Err(number),
            }
        };
        retry(stop, || call().boxed(), retried).await
    }

    #[tokio::test]
    async fn a_call_is_retried_until_success_a_final_error_or_shutdown() {
        let stop = CancellationToken::new();
        assert_eq!(run(&stop, |_| true).await, Some(Ok(())));
        assert_eq!(run(&stop, |error| *error < 2).await, Some(Err(2)));
        stop.cancel();
        assert_eq!(run(&stop, |_| true).await, None);
        assert_eq!(run(&stop, |_| false).await, Some(Err(0)));
    }
}
