//! Signal handling for graceful shutdown.

use std::task::Poll;
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Signals this soon after the first are duplicates: a terminal signals its whole process group, and a wrapper script
/// also forwards the signal.
const DUPLICATE_WINDOW: Duration = Duration::from_secs(1);

/// Returns a token that SIGTERM, SIGINT, SIGQUIT or SIGHUP cancels. A second signal exits at once, unless it is SIGHUP,
/// which shells and service managers send along with others. The handlers are installed before this returns.
#[must_use]
pub fn stop_on_signal() -> CancellationToken {
    let stop = CancellationToken::new();
    let mut signals = StopSignals::listen();
    let token = stop.clone();
    tokio::spawn(async move {
        signals.next().await;
        token.cancel();
        let first = Instant::now();
        loop {
            let kind = signals.next().await;
            if kind != SignalKind::hangup() && first.elapsed() >= DUPLICATE_WINDOW {
                tracing::warn!("second stop signal: exiting immediately");
                std::process::exit(1);
            }
        }
    });
    stop
}

/// The signals that ask a process to stop.
pub struct StopSignals(Vec<(SignalKind, Signal)>);

impl StopSignals {
    /// Installs the handlers. SIGHUP stays ignored if it was at startup, as under `nohup`.
    pub fn listen() -> Self {
        let mut kinds = vec![
            SignalKind::terminate(),
            SignalKind::interrupt(),
            SignalKind::quit(),
        ];
        // Checked first, since installing a handler clears the ignore flag.
        if !ignores(SignalKind::hangup()) {
            kinds.push(SignalKind::hangup());
        }
        let handlers = kinds.into_iter().filter_map(|kind| {
            let signal = signal(kind);
            let handlers = signal
                .inspect_err(|error| tracing::warn!(%error, ?kind, "cannot listen for a signal"));
            Some((kind, handlers.ok()?))
        });
        Self(handlers.collect())
    }

    /// Waits for the next one.
    pub async fn next(&mut self) -> SignalKind {
        std::future::poll_fn(|context| {
            for (kind, signal) in &mut self.0 {
                if signal.poll_recv(context).is_ready() {
                    return Poll::Ready(*kind);
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Whether this process ignores a signal. Always false outside Linux.
fn ignores(kind: SignalKind) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    mask(&status, "SigIgn:").is_some_and(|mask| mask >> (kind.as_raw_value() - 1) & 1 == 1)
}

/// A set of signals in `/proc/PID/status`: signal 1 is the lowest bit.
fn mask(status: &str, field: &str) -> Option<u64> {
    let mask = status.lines().find_map(|line| line.strip_prefix(field))?;
    u64::from_str_radix(mask.trim(), 16).ok()
}
