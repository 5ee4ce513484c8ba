//! Runs beside a relay: inspects its table, reports to the ledger, and learns there whether this process is the reader.
//!
//! One process at a time reads an outbox. Another takes over within 1 s if the reader shuts down or gets an error,
//! within 2 s if it crashes, and within 6 s if it hangs in a statement.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use sha2::{Digest as _, Sha256};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::inspect::Inspection;
use super::table::OutboxTable;
use nuncio_config::outbox::Outbox;
use nuncio_domain::health::outbox::RelayReport;
use nuncio_domain::sanitize::sanitize;
use nuncio_ledger::Ledger;
use nuncio_ledger::process::outboxes::REPORT_INTERVAL;
use nuncio_runtime::lock::Mutex;
use nuncio_telemetry::log_throttle::LogThrottle;
use nuncio_telemetry::metrics::{ByOutbox, Metrics};

/// Inspections pause this many times as long as they take, within these bounds.
const INSPECTION_PAUSE_FACTOR: u32 = 50;
const MIN_INSPECTION_PAUSE: Duration = Duration::from_secs(1);
const MAX_INSPECTION_PAUSE: Duration = Duration::from_secs(5);

/// A relay that has spent this long on one batch lets another take over.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// Relays that start together do not see each other's first report, so a new reader confirms after this pause.
const CONFIRMATION_PAUSE: Duration = Duration::from_millis(50);

/// An unreachable ledger must not delay shutdown.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

const MAX_ERROR_CHARS: usize = 500;

/// What a relay does in its next pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RelayMode {
    Read,
    /// Another process reads.
    StandBy,
    /// Row-level security prevents relaying.
    Blocked,
}

/// The state of one relay.
pub struct OutboxMonitor {
    config: Outbox,
    ledger: Ledger,
    metrics: Arc<Metrics>,
    is_ready: Arc<AtomicBool>,
    state: Mutex<MonitorState>,
    inspected: Notify,
    /// Notified when this process becomes the reader.
    pub(super) elected: Notify,
}

#[derive(Default)]
struct MonitorState {
    inspection: Option<Inspection>,
    inspection_error: Option<String>,
    relay_error: Option<String>,
    /// When the current pass began.
    busy_since: Option<Instant>,
    is_reader: bool,
    warning: LogThrottle<60>,
}

impl MonitorState {
    fn error(&self) -> Option<&str> {
        (self.inspection_error.as_deref()).or(self.relay_error.as_deref())
    }
}

impl OutboxMonitor {
    /// `is_ready` is kept true while the outbox can be relayed.
    #[must_use]
    pub fn new(
        config: &Outbox,
        ledger: Ledger,
        metrics: Arc<Metrics>,
        is_ready: Arc<AtomicBool>,
    ) -> Self {
        let monitor = Self {
            config: config.clone(),
            ledger,
            metrics,
            is_ready,
            state: Mutex::default(),
            inspected: Notify::new(),
            elected: Notify::new(),
        };
        // Prometheus sees no increase in a series that starts at its first event.
        monitor.count_rows(0);
        drop((monitor.metrics.outbox_errors).get_or_create(&monitor.label()));
        monitor
    }

    /// Inspects and reports until dropped.
    pub(super) async fn run(&self, table: &OutboxTable, channels: &[&str]) -> Infallible {
        tokio::select! {
            never = self.keep_inspecting(table, channels) => never,
            never = self.keep_reporting(channels) => never,
        }
    }

    /// Hands the outbox over to another relay. If this fails, they take over after a timeout.
    pub(super) async fn leave(&self) {
        let _ = timeout(LEAVE_TIMEOUT, self.ledger.leave_outbox(&self.config.name)).await;
    }

    pub(super) fn begin_pass(&self) -> RelayMode {
        let mut state = self.state.lock();
        state.busy_since = Some(Instant::now());
        match &state.inspection {
            Some(inspection) if inspection.is_hidden => RelayMode::Blocked,
            // Only a pass that relays can show that an error is over.
            _ if state.is_reader || state.relay_error.is_some() => RelayMode::Read,
            _ => RelayMode::StandBy,
        }
    }

    /// Records the end of a pass, with the error of the application's database if there was one.
    pub(super) fn end_pass(&self, error: Option<String>) {
        self.record(error, |state, error| {
            state.busy_since = None;
            state.relay_error = error;
        });
    }

    pub(super) fn count_rows(&self, rows: usize) {
        let counter = self.metrics.outbox_rows_read.get_or_create(&self.label());
        counter.inc_by(rows as u64);
    }

    async fn keep_inspecting(&self, table: &OutboxTable, channels: &[&str]) -> Infallible {
        loop {
            let began = Instant::now();
            let result = table.inspect(channels).await;
            let error = match &result {
                Ok(found) => {
                    (found.is_hidden).then(|| found.describe_row_security(&self.config.schema))
                }
                Err(error) => Some(table.describe_error(error)),
            };
            self.record(error, |state, error| {
                state.inspection = result.ok();
                state.inspection_error = error;
            });
            self.inspected.notify_one();
            let pause = began.elapsed() * INSPECTION_PAUSE_FACTOR;
            sleep(pause.clamp(MIN_INSPECTION_PAUSE, MAX_INSPECTION_PAUSE)).await;
        }
    }

    async fn keep_reporting(&self, channels: &[&str]) -> Infallible {
        self.inspected.notified().await;
        let (outbox, mut was_chosen) = (&*self.config.name, false);
        loop {
            let (scope, is_eligible, report) = self.report(channels);
            let chosen = (self.ledger).report_outbox(outbox, &scope, is_eligible, &report);
            // Without an election every relay reads. Readiness reports the ledger.
            let is_chosen = chosen.await.unwrap_or(true);
            if !std::mem::replace(&mut was_chosen, is_chosen) && is_chosen {
                sleep(CONFIRMATION_PAUSE).await;
                continue;
            }
            let was_reader = std::mem::replace(&mut self.state.lock().is_reader, is_chosen);
            match (was_reader, is_chosen) {
                (false, true) => {
                    tracing::info!(outbox, "relaying the outbox");
                    self.elected.notify_one();
                }
                (true, false) => tracing::info!(outbox, "another process relays the outbox"),
                _ => {}
            }
            sleep(REPORT_INTERVAL).await;
        }
    }

    /// This relay's scope, whether it is eligible as the reader, and its report.
    fn report(&self, channels: &[&str]) -> (String, bool, RelayReport) {
        let state = self.state.lock();
        let inspection = state.inspection.as_ref();
        let identity = inspection.map(|found| &found.identity);
        let scope = hex::encode(&Sha256::digest(format!("{identity:?} {channels:?}"))[..8]);
        let is_stuck = state
            .busy_since
            .is_some_and(|at| at.elapsed() > STUCK_AFTER);
        let visible = inspection.filter(|found| !found.is_hidden);
        let report = RelayReport {
            poll_interval: self.config.every,
            waiting: visible.map(Inspection::waiting),
            is_restricted: visible.is_some_and(|found| found.is_restricted),
            error: state.error().map(|error| sanitize(error, MAX_ERROR_CHARS)),
        };
        (scope, report.error.is_none() && !is_stuck, report)
    }

    /// Applies the result of a pass or an inspection to the state, the metrics, readiness and the log.
    fn record(&self, error: Option<String>, apply: impl FnOnce(&mut MonitorState, Option<String>)) {
        if error.is_some() {
            self.metrics
                .outbox_errors
                .get_or_create(&self.label())
                .inc();
        }
        let (mut state, outbox) = (self.state.lock(), &*self.config.name);
        apply(&mut state, error);
        let is_ready = state.inspection.is_some() && state.error().is_none();
        self.is_ready.store(is_ready, Relaxed);
        match state.error() {
            Some(error) if state.warning.is_due() => {
                tracing::warn!(outbox, error, "cannot read the outbox");
            }
            None if state.warning.reset() => tracing::info!(outbox, "the outbox can be read again"),
            _ => {}
        }
    }

    fn label(&self) -> ByOutbox {
        let outbox = (&self.config.name).into();
        ByOutbox { outbox }
    }
}
