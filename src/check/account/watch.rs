//! Polls a source of evidence until it shows the test message, and reports progress meanwhile.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use nuncio_output::format;
use nuncio_output::progress::Progress;

/// The bounds of the pause between polls. Between them it is a quarter of the message's age, which is then the
/// precision of the measured delay.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const MAX_INTERVAL: Duration = Duration::from_mins(1);

/// Consecutive failures after which a source counts as unreadable.
const MAX_FAILURES: u32 = 5;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// What one poll returns: the source's entries for the message, such as ids. None means that it is missing.
pub(super) type Polled = Result<Vec<String>, String>;

/// What a source showed. Times are ages of the message.
#[derive(Debug, Default)]
pub(super) struct Observation {
    /// How late the message may appear, according to the configuration.
    pub limit: Duration,
    /// The start of the last poll that did not find it.
    pub missing_at: Option<Duration>,
    /// The end of the poll that found it.
    pub found_at: Option<Duration>,
    /// What that poll returned.
    pub entries: Vec<String>,
    /// The last error, if the source is unreadable.
    pub error: Option<String>,
}

/// The waits of one run.
pub(super) struct Watcher {
    /// `--wait`.
    wait: Option<Duration>,
    pub stop: CancellationToken,
    /// What is awaited, each with a remark.
    pending: RefCell<BTreeMap<String, &'static str>>,
}

impl Watcher {
    pub(super) fn new(wait: Option<Duration>, stop: CancellationToken) -> Self {
        Self {
            wait,
            stop,
            pending: RefCell::default(),
        }
    }

    /// Polls until the message is found, and beyond `limit`, to tell a late source from a blind one.
    pub(super) async fn watch(
        &self,
        name: String,
        sent: Instant,
        limit: Duration,
        poll: impl AsyncFn() -> Polled,
    ) -> Observation {
        let wait = self.wait.unwrap_or(limit.saturating_mul(2));
        let mut seen = Observation {
            limit,
            ..Observation::default()
        };
        let polling = async {
            let mut failures = 0;
            loop {
                let began = sent.elapsed();
                match poll().await {
                    Ok(entries) if !entries.is_empty() => {
                        (seen.found_at, seen.entries) = (Some(sent.elapsed()), entries);
                        return;
                    }
                    Ok(_) => (seen.missing_at, failures) = (Some(began), 0),
                    Err(_) if failures + 1 < MAX_FAILURES => failures += 1,
                    Err(error) => return seen.error = Some(error),
                }
                if began >= wait && failures == 0 {
                    return;
                }
                if seen.missing_at >= Some(limit) {
                    self.pending.borrow_mut().insert(name.clone(), " (overdue)");
                }
                let age = sent.elapsed();
                let deadlines = [limit, wait].into_iter().filter(|at| *at > began);
                let pauses = deadlines.map(|at| at.saturating_sub(age));
                sleep(pauses.fold((age / 4).clamp(MIN_INTERVAL, MAX_INTERVAL), Duration::min))
                    .await;
            }
        };
        self.show_while(&name, polling).await;
        seen
    }

    /// Waits until a message has this age. `false` if `--wait` is shorter, or the run is interrupted.
    pub(super) async fn wait_for_age(&self, name: &str, sent: Instant, age: Duration) -> bool {
        let pause = sleep(age.saturating_sub(sent.elapsed()));
        self.wait.is_none_or(|wait| wait >= age) && self.show_while(name, pause).await
    }

    /// Whether `work` ended before an interruption.
    async fn show_while(&self, name: &str, work: impl Future<Output = ()>) -> bool {
        self.pending.borrow_mut().insert(name.to_owned(), "");
        let ended = self.stop.run_until_cancelled(work).await;
        self.pending.borrow_mut().remove(name);
        ended.is_some()
    }

    /// Shows what is awaited, until `done`.
    pub(super) async fn show_progress(&self, done: &CancellationToken) {
        let (progress, began) = (Progress::spinner(), Instant::now());
        while (done.run_until_cancelled(sleep(PROGRESS_INTERVAL)).await).is_some() {
            let pending = self.pending.borrow();
            let pending = pending
                .iter()
                .map(|(name, remark)| format!("{name}{remark}"));
            let pending = pending.collect::<Vec<_>>().join(", ");
            let elapsed = format::duration(began.elapsed());
            progress.set_message(match pending.is_empty() {
                true => format!("{elapsed}: sending"),
                false => format!("{elapsed}: waiting for {pending}"),
            });
        }
        progress.finish();
    }
}
