//! The shared state of a sandbox, its clock, and the gate at which hanging requests wait.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, SecondsFormat, Utc};
use tokio::sync::Notify;

use super::args::Settings;
use super::counters::{Counters, Histogram};
use super::delivery::DeliveryFault;
use super::embedded::{SendObserver, SentCopy};
use super::fault::Fault;
use super::foreign::{ForeignMessages, ForeignSeries};
use super::keys::Keys;
use super::log::LogRecord;
use super::message::SendBody;
use super::plan::{ActivePlan, FaultPlan};
use super::receipts::ReceiptQueue;
use super::store::{PhysicalSend, RecordKey, Store};
use nuncio_runtime::lock::Mutex;

/// The state shared by all connections.
#[derive(Debug)]
pub(super) struct Sandbox {
    pub(super) settings: Settings,
    pub(super) clock: Clock,
    pub(super) store: Store,
    pub(super) foreign: Mutex<Vec<ForeignSeries>>,
    pub(super) receipts: ReceiptQueue,
    pub(super) keys: Arc<Keys>,
    pub(super) tally: Counters,
    /// From publishing to arrival here, for messages that say when they were published.
    pub(super) delays: Histogram,
    pub(super) gate: HangGate,
    observer: Option<SendObserver>,
    plan: RwLock<Arc<ActivePlan>>,
    next: AtomicU64,
}

impl Sandbox {
    pub(super) fn new(
        settings: Settings,
        receipts: ReceiptQueue,
        observer: Option<SendObserver>,
    ) -> Result<Self, String> {
        let plan = ActivePlan::check(settings.clone())?;
        let foreign = ForeignMessages {
            count: settings.foreign,
            over: Some(Duration::from_hours(1)),
            ..ForeignMessages::default()
        };
        let sandbox = Sandbox {
            settings,
            clock: Clock::start(),
            store: Store::new(),
            foreign: Mutex::default(),
            receipts,
            keys: Arc::new(Keys::new()),
            tally: Counters::default(),
            delays: Histogram::new(),
            gate: HangGate::default(),
            observer,
            plan: RwLock::new(Arc::new(plan)),
            next: AtomicU64::new(1),
        };
        ForeignSeries::add(&sandbox, foreign)?;
        Ok(sandbox)
    }

    pub(super) fn plan(&self) -> Arc<ActivePlan> {
        self.plan
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub(super) fn put_plan(&self, plan: FaultPlan) -> Result<(), String> {
        let settings = self.settings.clone();
        let plan = Arc::new(ActivePlan::check(Settings { plan, ..settings })?);
        *self.plan.write().unwrap_or_else(PoisonError::into_inner) = plan;
        Ok(())
    }

    /// Forgets all records and keys. The plan stays, including the position in its scripts.
    pub(super) fn reset(&self) {
        self.store.clear();
        self.foreign.lock().clear();
        self.keys.clear();
        self.tally.clear();
        self.delays.clear();
    }

    /// A unique number.
    pub(super) fn next(&self) -> u64 {
        self.reserve(1)
    }

    /// The first of `count` consecutive unique numbers.
    pub(super) fn reserve(&self, count: u64) -> u64 {
        self.next.fetch_add(count, Ordering::Relaxed)
    }

    /// A message id; two runs give different ones.
    pub(super) fn message_id(&self, number: u64) -> String {
        format!("sbx-{:x}-{number:08x}", self.clock.started_us())
    }

    /// Records a physical send, queues its receipt, and returns its number.
    pub(super) fn accept(
        &self,
        plan: &ActivePlan,
        name: &RecordKey,
        message: &SendBody,
        body: &[u8],
        fault: Fault,
    ) -> u64 {
        let id = self.next();
        self.tally.sent.add();
        if self.settings.forget {
            return id;
        }
        let reference = &message.reference;
        let sent = PhysicalSend {
            failure: if fault == Fault::Bounce {
                Some(DeliveryFault::unknown_recipient(&message.to).into())
            } else {
                plan.delivery_fault(reference, &message.to)
            },
            ..PhysicalSend::new(id, self.clock.now_us(), message)
        };
        if let Some(SendObserver(observe)) = &self.observer {
            observe(SentCopy {
                at: datetime(sent.at_us),
                is_delivered: sent.failure.is_none(),
                body,
            });
        }
        let receipt_lag = if fault == Fault::CutAfterAccept {
            plan.settings.receipt_lag_after_cut
        } else {
            Duration::ZERO
        };
        let receipt = self
            .receipts
            .is_enabled()
            .then(|| LogRecord::new(self, Some(reference.clone()), &sent));
        self.tally.sent_again(self.store.accept(name, sent));
        if let Some(receipt) = receipt
            && (plan.drops_receipt(reference) || !self.receipts.push(receipt, receipt_lag))
        {
            self.tally.receipts_dropped.add();
        }
        id
    }
}

/// The gate behind which `hang` and `hang_before` wait.
#[derive(Debug, Default)]
pub(super) struct HangGate {
    openings: AtomicU64,
    opened: Notify,
    holding: AtomicU64,
}

/// The gate's generation when a request arrived. Any later opening releases the request, even one before it waits.
#[derive(Debug, Clone, Copy)]
pub(super) struct GateEpoch(u64);

impl HangGate {
    pub(super) fn arrive(&self) -> GateEpoch {
        GateEpoch(self.openings.load(Ordering::Acquire))
    }

    /// Waits for the first opening after `arrived`.
    pub(super) async fn wait(&self, arrived: GateEpoch) {
        self.holding.fetch_add(1, Ordering::Relaxed);
        let _held = HoldGuard(&self.holding);
        loop {
            let opened = self.opened.notified();
            tokio::pin!(opened);
            opened.as_mut().enable();
            if self.arrive().0 != arrived.0 {
                return;
            }
            opened.await;
        }
    }

    /// Releases all requests that have arrived, and returns how many were waiting.
    pub(super) fn open(&self) -> u64 {
        self.openings.fetch_add(1, Ordering::Release);
        self.opened.notify_waiters();
        self.holding()
    }

    pub(super) fn holding(&self) -> u64 {
        self.holding.load(Ordering::Relaxed)
    }
}

struct HoldGuard<'a>(&'a AtomicU64);

impl Drop for HoldGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A wall clock that is read once and then driven by a monotonic one, so that stamps never go back.
#[derive(Debug)]
pub(super) struct Clock {
    wall: Duration,
    started: Instant,
}

impl Clock {
    pub(super) fn start() -> Self {
        Clock {
            wall: wall(),
            started: Instant::now(),
        }
    }

    /// Now, in microseconds since 1970.
    pub(super) fn now_us(&self) -> u64 {
        micros(self.wall + self.started.elapsed())
    }

    /// Start-up, in microseconds since 1970: tells the ids of two runs apart.
    pub(super) fn started_us(&self) -> u64 {
        micros(self.wall)
    }
}

/// The machine's clock, in microseconds since 1970: the one a publisher in another process reads.
pub(super) fn wall_us() -> u64 {
    micros(wall())
}

pub(super) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// RFC 3339 in UTC with microseconds.
pub(super) fn rfc3339(us: u64) -> String {
    datetime(us).to_rfc3339_opts(SecondsFormat::Micros, true)
}

/// An HTTP date, such as "Sun, 06 Nov 1994 08:49:37 GMT".
pub(super) fn http_date(us: u64) -> String {
    datetime(us).format("%a, %d %b %Y %H:%M:%S GMT").to_string()
}

fn datetime(us: u64) -> DateTime<Utc> {
    let us = i64::try_from(us).ok();
    us.and_then(DateTime::from_timestamp_micros)
        .unwrap_or_default()
}

fn wall() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
}
