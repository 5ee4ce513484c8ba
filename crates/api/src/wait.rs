//! `Prefer: wait=N` (RFC 7240): holds a response until its notification is final.
//!
//! Any process may settle it, so the ledger is polled, with one statement for all waiting requests.
//!
//! A request that waits for its outcome holds no database connection or lock.

use std::collections::HashMap;
use std::time::Duration;

use axum::http::HeaderMap;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use nuncio_ledger::Ledger;
use nuncio_ledger::claim::submission::SubmissionStatus;

/// Well below the 30 s after which common proxies give up.
const MAX_WAIT_SECONDS: u64 = 10;

/// The pause before each statement. It bounds both the added latency and the load on the database.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The requests that are waiting.
pub(super) struct Waiters {
    permits: Semaphore,
    reads: mpsc::UnboundedSender<StatusRead>,
    stop: CancellationToken,
}

/// One request's part of the next statement. It is dropped if that fails.
struct StatusRead {
    ids: Vec<Uuid>,
    reply: oneshot::Sender<Vec<SubmissionStatus>>,
}

impl Waiters {
    /// For a listener with this many connections. The polling task ends with the result.
    pub(super) fn start(ledger: Ledger, connections: usize, stop: CancellationToken) -> Self {
        let (waiters, reads) = Self::new(connections, stop);
        tokio::spawn(poll(ledger, reads));
        waiters
    }

    fn new(
        connections: usize,
        stop: CancellationToken,
    ) -> (Self, mpsc::UnboundedReceiver<StatusRead>) {
        let (reads, receiver) = mpsc::unbounded_channel();
        // A waiting connection cannot be evicted, so a slow provider must leave room for other requests.
        let permits = Semaphore::new(connections.div_ceil(4));
        (
            Self {
                permits,
                reads,
                stop,
            },
            receiver,
        )
    }

    /// Updates the statuses of a message's copies until each is final or scheduled. Ends earlier at the deadline, after
    /// a failed read or at shutdown, and at once if too many are waiting.
    pub(super) async fn wait(&self, statuses: &mut Vec<SubmissionStatus>, deadline: Instant) {
        let Ok(_permit) = self.permits.try_acquire() else {
            return;
        };
        let update = async {
            while statuses
                .iter()
                .any(|it| !it.phase.is_final() && !it.is_scheduled)
            {
                let ids = statuses.iter().map(|it| it.id).collect();
                let (reply, response) = oneshot::channel();
                self.reads.send(StatusRead { ids, reply }).ok()?;
                *statuses = response.await.ok()?;
            }
            Some(())
        };
        let _ = timeout_at(deadline, self.stop.run_until_cancelled(update)).await;
    }
}

async fn poll(ledger: Ledger, mut reads: mpsc::UnboundedReceiver<StatusRead>) {
    while let Some(first) = reads.recv().await {
        sleep(POLL_INTERVAL).await;
        let mut batch = vec![first];
        while let Ok(next) = reads.try_recv() {
            batch.push(next);
        }
        let ids: Vec<Uuid> = batch.iter().flat_map(|read| read.ids.clone()).collect();
        let Ok(statuses) = ledger.submission_statuses(&ids).await else {
            continue;
        };
        let by_id: HashMap<Uuid, SubmissionStatus> =
            statuses.into_iter().map(|it| (it.id, it)).collect();
        for StatusRead { ids, reply } in batch {
            // The request may have ended meanwhile.
            let _ = reply.send(ids.iter().filter_map(|id| by_id.get(id).cloned()).collect());
        }
    }
}

/// How long the client prefers to wait. As the RFC requires, only the first `wait` counts, and an invalid one is ignored.
pub(super) fn preferred(headers: &HeaderMap) -> Option<Duration> {
    let values = headers.get_all("prefer").into_iter();
    let (_, seconds) = values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .filter_map(|preference| preference.split(';').next()?.split_once('='))
        .find(|(name, _)| name.trim().eq_ignore_ascii_case("wait"))?;
    let seconds = seconds.trim().trim_matches('"');
    if seconds.is_empty() || !seconds.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let seconds = seconds.parse().unwrap_or(u64::MAX);
    Some(Duration::from_secs(seconds.min(MAX_WAIT_SECONDS)))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;
    use nuncio_domain::phase::Phase;

    fn seconds(values: &[&str]) -> Option<u64> {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append("prefer", value.parse().unwrap());
        }
        preferred(&headers).map(|wait| wait.as_secs())
    }

    #[test]
    fn the_first_wait_counts_up_to_ten_seconds() {
        for (values, expected) in [
            (&["wait=5"][..], Some(5)),
            (&["respond-async, Wait = \"3\"; note=x"], Some(3)),
            (&["return=minimal", "wait=2, wait=7"], Some(2)),
            (&["wait=0"], Some(0)),
            (&["wait=11"], Some(10)),
            (&["wait=99999999999999999999999"], Some(10)),
            (&["wait=1.5"], None),
            (&["wait=-1"], None),
            (&["wait="], None),
            (&["handling=strict; wait=5"], None),
            (&[], None),
        ] {
            assert_eq!(seconds(values), expected, "{values:?}");
        }
    }

    #[test]
    fn no_header_makes_a_request_wait_longer_than_the_limit() {
        let parts = ["wait", "wait=", "=", ",", ";", " ", "\"", "9", "0", "-"];
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..2000 {
            let value: String = (0..6).filter_map(|_| random.choice(parts)).collect();
            assert!(seconds(&[&value]) <= Some(MAX_WAIT_SECONDS), "{value}");
        }
    }

    fn status(phase: Phase) -> SubmissionStatus {
        SubmissionStatus {
            id: Uuid::nil(),
            phase,
            accepted_at: chrono::DateTime::UNIX_EPOCH,
            is_scheduled: false,
            reason: None,
            error_code: None,
            cause: None,
        }
    }

    fn in_an_hour() -> Instant {
        Instant::now() + Duration::from_hours(1)
    }

    /// The phases with which a wait ends.
    async fn wait(
        waiters: &Waiters,
        mut statuses: Vec<SubmissionStatus>,
        deadline: Instant,
    ) -> Vec<Phase> {
        waiters.wait(&mut statuses, deadline).await;
        statuses.iter().map(|it| it.phase).collect()
    }

    #[tokio::test]
    async fn a_request_waits_until_every_copy_is_final() {
        let (waiters, mut reads) = Waiters::new(4, CancellationToken::new());
        let mut waiting = pin!(wait(&waiters, vec![status(Phase::Queued); 2], in_an_hour()));
        for second in [Phase::Sending, Phase::Parked, Phase::Failed] {
            assert_eq!(waiting.as_mut().now_or_never(), None);
            let reply = reads.try_recv().unwrap().reply;
            reply
                .send(vec![status(Phase::Sent), status(second)])
                .unwrap();
        }
        assert_eq!(
            waiting.now_or_never(),
            Some(vec![Phase::Sent, Phase::Failed])
        );
    }

    #[tokio::test]
    async fn a_scheduled_message_and_more_than_a_quarter_of_the_connections_do_not_wait() {
        let (waiters, _reads) = Waiters::new(8, CancellationToken::new());
        let start = |status| Box::pin(wait(&waiters, vec![status], in_an_hour()));
        let scheduled = SubmissionStatus {
            is_scheduled: true,
            ..status(Phase::Queued)
        };
        assert!(start(scheduled).now_or_never().is_some());
        let mut all = [(); 3].map(|()| start(status(Phase::Sending)));
        let ended = all.each_mut().map(|one| one.now_or_never().is_some());
        assert_eq!(ended, [false, false, true]);
        drop(all);
        assert_eq!(start(status(Phase::Sending)).now_or_never(), None);
    }

    #[tokio::test]
    async fn the_deadline_a_failed_read_or_shutdown_ends_the_wait_with_the_last_status() {
        let stop = CancellationToken::new();
        let (waiters, mut reads) = Waiters::new(4, stop.clone());
        let start = |deadline| Box::pin(wait(&waiters, vec![status(Phase::Sending)], deadline));

        let mut waiting = start(in_an_hour());
        assert_eq!(waiting.as_mut().now_or_never(), None);
        drop(reads.try_recv().unwrap());
        assert_eq!(waiting.now_or_never(), Some(vec![Phase::Sending]));

        assert_eq!(start(Instant::now()).await, [Phase::Sending]);

        let mut waiting = start(in_an_hour());
        assert_eq!(waiting.as_mut().now_or_never(), None);
        stop.cancel();
        assert_eq!(waiting.now_or_never(), Some(vec![Phase::Sending]));
    }
}
