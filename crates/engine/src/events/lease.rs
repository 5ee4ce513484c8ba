//! A lease lets one process at a time send to a destination, so that a notification's events stay in order.

use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{EventDispatcher, EventSendError};
use nuncio_domain::event::Destination;
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_runtime::periodic::schedule;
use nuncio_runtime::reconnect::Reconnect;
use nuncio_telemetry::log_throttle::LogThrottle;

/// If the holder is killed, events are delayed by up to this long.
const LEASE: Duration = Duration::from_mins(1);

/// The lease time that a pass needs: up to 30 s for a publisher confirm or 40 s for webhook requests, plus database time.
const MIN_REMAINING: Duration = Duration::from_secs(45);

/// How often the holder checks for more events, until there were none for `IDLE_AFTER`.
const BUSY_INTERVAL: Duration = Duration::from_millis(250);
const IDLE_AFTER: Duration = Duration::from_secs(2);

/// An idle holder waits for the process's poll to report events, but at most this long, because it must renew the lease.
const IDLE_INTERVAL: Duration = schedule::EVENTS.period;

/// How often other processes try to acquire the lease.
const ACQUIRE_INTERVAL: Duration = Duration::from_secs(3);

/// How often a process without the lease tries to install missing triggers.
const INSTALL_INTERVAL: Duration = Duration::from_mins(1);

/// Sends events to one destination.
pub(super) trait EventSink: Send {
    /// Sends the oldest events. Returns the pause before the next pass, or `None` if there were no events.
    fn pass(&mut self) -> impl Future<Output = Result<Option<Duration>, EventSendError>> + Send;

    /// Ends what the last pass left in flight, before the lease is released.
    fn finish(&mut self) -> impl Future<Output = ()> + Send;
}

/// Sends until `stop`, whenever this process holds the lease.
pub(super) async fn run_with_lease<S: EventSink>(
    events: &EventDispatcher,
    destination: Destination,
    sink: &mut S,
    stop: &CancellationToken,
) {
    let ledger = &events.ledger;
    let has_events = events
        .wakeups
        .events
        .get(&destination)
        .cloned()
        .unwrap_or_default();
    let mut busy_at = Instant::now();
    let mut lease = SenderLease {
        ledger,
        destination,
        owner: Uuid::new_v4(),
        expires: None,
        warned: false,
        tried: None,
    };
    let mut reconnect = Reconnect::default();
    let warning = LogThrottle::<60>::default();
    while !stop.is_cancelled() {
        let done = match lease.is_held().await {
            Ok(true) => sink.pass().await.map(Some),
            Ok(false) => Ok(None),
            Err(error) => Err(error.into()),
        };
        let pause = match done {
            Ok(Some(Some(pause))) => {
                reconnect.reset();
                busy_at = Instant::now();
                pause
            }
            Ok(Some(None)) if busy_at.elapsed() < IDLE_AFTER => BUSY_INTERVAL,
            Ok(Some(None)) => {
                let woken = tokio::time::timeout(IDLE_INTERVAL, has_events.notified());
                let _ = stop.run_until_cancelled(woken).await;
                continue;
            }
            Ok(None) => ACQUIRE_INTERVAL,
            Err(error) => {
                if warning.is_due() {
                    tracing::warn!(%error, %destination, "cannot send events");
                }
                reconnect.pause(stop).await;
                continue;
            }
        };
        if !pause.is_zero() {
            let _ = stop.run_until_cancelled(tokio::time::sleep(pause)).await;
        }
    }
    sink.finish().await;
    if lease.expires.is_some() && ledger.release_event_lease(lease.owner).await.is_err() {
        tracing::info!(%destination, "cannot release the event lease; another process takes over when it expires");
    }
}

struct SenderLease<'t> {
    ledger: &'t Ledger,
    destination: Destination,
    owner: Uuid,
    /// Present while this process holds the lease.
    expires: Option<Instant>,
    /// Missing triggers were logged.
    warned: bool,
    /// The last attempt to install the triggers, which briefly locks tables.
    tried: Option<Instant>,
}

impl SenderLease<'_> {
    /// Whether this process may begin a pass.
    async fn is_held(&mut self) -> Result<bool, LedgerError> {
        if (self.expires).is_some_and(|expires| {
            expires.saturating_duration_since(Instant::now()) > MIN_REMAINING
        }) {
            return Ok(true);
        }
        let renewal = self
            .ledger
            .acquire_event_lease(self.destination, self.owner, LEASE);
        self.expires = renewal.await?;
        let is_time = self
            .tried
            .is_none_or(|tried| tried.elapsed() > INSTALL_INTERVAL);
        if self.expires.is_some() || !is_time {
            return Ok(self.expires.is_some());
        }
        self.tried = Some(Instant::now());
        if !self.ledger.enable_events(self.destination, 1).await?
            && !std::mem::replace(&mut self.warned, true)
        {
            tracing::warn!(
                destination = %self.destination,
                "events are not recorded yet: the ledger's tables are busy, or are owned by another database user, who must run `nuncio migrate` with this configuration"
            );
        }
        Ok(false)
    }
}
