//! Extends callers' timeouts while a channel commits the slices of a batch.
//!
//! The timeouts exist to detect a stalled database. A sliced batch is slow without one, because it shares the CPU and the
//! connections with the sends of its earlier slices.

use std::time::Duration;

use tokio::time::Instant;

use super::submit::MAX_WAIT;
use nuncio_runtime::lock::Mutex;

/// Bounds the wait under overload. Below the 60 s after which most proxies give up.
const MAX_EXTENDED_TIMEOUT: Duration = Duration::from_secs(50);

/// Between [`MAX_WAIT`] and the time after which the HTTP API refuses a request.
const CLAIM_TIMEOUT: Duration = Duration::from_millis(10_800);

/// The first and the latest commit of a slice since the channel last went `MAX_WAIT` without one.
#[derive(Default)]
pub struct SliceProgress(Mutex<Option<(Instant, Instant)>>);

impl SliceProgress {
    pub(super) fn record_commit(&self, at: Instant) {
        let mut commits = self.0.lock();
        let continued = commits.filter(|(_, latest)| at < *latest + MAX_WAIT);
        *commits = Some((continued.map_or(at, |(first, _)| first), at));
    }

    /// The end of a `timeout` that began at `start`. Each commit restarts it, unless it has already expired.
    pub fn deadline(&self, start: Instant, timeout: Duration) -> Instant {
        let commits = self.0.lock().filter(|(first, _)| *first < start + timeout);
        let restarted = commits.map_or(start, |(_, latest)| latest.max(start));
        (restarted + timeout).min(start + MAX_EXTENDED_TIMEOUT)
    }
}

/// The callers of a batch, as the one that has waited longest.
#[derive(Clone, Copy)]
pub struct WaitingCaller<'a> {
    pub(super) progress: &'a SliceProgress,
    /// `None` if nobody refuses them while their claim is in progress.
    pub(super) since: Option<Instant>,
}

impl WaitingCaller<'_> {
    /// When it is too late to store their messages.
    pub(super) fn deadline(self) -> Option<std::time::Instant> {
        Some(
            self.progress
                .deadline(self.since?, CLAIM_TIMEOUT)
                .into_std(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_slice_restarts_a_running_timeout_up_to_a_limit() {
        let origin = Instant::now();
        let at = |seconds: u64| origin + Duration::from_secs(seconds);
        for (commits, expected) in [
            (&[][..], 20),
            (&[5], 20),
            (&[5, 12], 22),
            (&[19, 28], 38),
            (&[21], 20),
            (&[12, 30], 20),
            (&[19, 28, 37, 46, 55], 60),
        ] {
            let progress = SliceProgress::default();
            for commit in commits {
                progress.record_commit(at(*commit));
            }
            assert_eq!(
                progress.deadline(at(10), MAX_WAIT),
                at(expected),
                "{commits:?}"
            );
        }
    }
}
