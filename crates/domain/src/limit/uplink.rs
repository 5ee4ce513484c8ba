//! Admits the large requests of one process to the link that all its providers share.
//!
//! An upload starts when it, and every upload in flight, would still end in time: see [`UploadWindow`]. Times are
//! offsets from any fixed instant.
//!
//! A process assumes a link of 40 kB/s when it starts, and again after five idle minutes, and then measures the speed.
//! After an upload times out, its provider is paced separately until it accepts an upload.

use std::time::Duration;

use super::Priority;
use super::upload_window::{UploadSample, UploadWindow};

/// Smaller requests are never paced, so that a login code does not wait for invoices.
pub const MIN_UPLOAD_BYTES: usize = 32 << 10;

/// The uploads that wait or are in flight, and the window of each provider.
#[derive(Debug, Default)]
pub struct Uplink {
    windows: Vec<UploadWindow>,
    /// In order of arrival.
    uploads: Vec<UploadEntry>,
    last_id: u64,
    /// The sum of the time that each upload has been in flight, as of `updated_at`.
    busy: Duration,
    updated_at: Duration,
}

#[derive(Debug)]
struct UploadEntry {
    id: u64,
    provider: usize,
    bytes: usize,
    priority: Priority,
    is_admitted: bool,
    /// When its request began, and [`Uplink::busy`] at that time.
    started: Option<(Duration, Duration)>,
}

impl Uplink {
    /// Adds a provider with this request timeout, and returns its index.
    pub fn add_provider(&mut self, timeout: Duration) -> usize {
        self.windows.push(UploadWindow::new(timeout));
        self.windows.len() - 1
    }

    /// Queues an upload, and returns its id. Every upload must be passed to [`Uplink::finish`].
    pub fn enqueue(
        &mut self,
        provider: usize,
        bytes: usize,
        priority: Priority,
        now: Duration,
    ) -> u64 {
        self.windows[provider].forget_if_idle(now);
        self.last_id += 1;
        self.uploads.push(UploadEntry {
            id: self.last_id,
            provider,
            bytes,
            priority,
            is_admitted: false,
            started: None,
        });
        self.admit();
        self.last_id
    }

    #[must_use]
    pub fn is_admitted(&self, id: u64) -> bool {
        self.uploads.iter().any(|it| it.id == id && it.is_admitted)
    }

    /// Records that the request of an admitted upload begins, and its exact size.
    pub fn start(&mut self, id: u64, bytes: usize, now: Duration) {
        self.advance(now);
        if let Some(upload) = self.uploads.iter_mut().find(|it| it.id == id) {
            (upload.bytes, upload.started) = (bytes, Some((now, self.busy)));
        }
    }

    /// Removes an upload, started or not, and admits the next. Returns whether it timed out.
    pub fn finish(&mut self, id: u64, is_accepted: bool, now: Duration) -> bool {
        self.advance(now);
        let Some(upload) = self.uploads.extract_if(.., |it| it.id == id).next() else {
            return false;
        };
        let mut timed_out = false;
        if let Some((started, busy)) = upload.started {
            let sample = UploadSample {
                bytes: upload.bytes,
                concurrency: (self.busy - busy).div_duration_f64(now - started).max(1.0),
                started,
                finished: now,
            };
            let window = &mut self.windows[upload.provider];
            match is_accepted {
                true => window.record_accepted(sample),
                false => timed_out = window.record_failed(sample),
            }
        }
        self.admit();
        timed_out
    }

    fn admit(&mut self) {
        for provider in 0..self.windows.len() {
            while let Some(index) = self.next_to_admit(self.queue_of(provider)) {
                self.uploads[index].is_admitted = true;
            }
        }
    }

    /// All providers share the queue `None`. A stalled one has its own, or each of its requests would hold up the
    /// others for a whole timeout.
    fn queue_of(&self, provider: usize) -> Option<usize> {
        self.windows[provider].is_stalled.then_some(provider)
    }

    /// First come, first served within a priority, so that smaller uploads cannot starve a large one.
    fn next_to_admit(&self, queue: Option<usize>) -> Option<usize> {
        let uploads = self.uploads.iter().enumerate();
        let uploads = uploads.filter(|(_, it)| self.queue_of(it.provider) == queue);
        let waiting = uploads.clone().filter(|(_, it)| !it.is_admitted);
        let (index, next) = waiting.min_by_key(|(_, it)| it.priority != Priority::High)?;
        let admitted = uploads.map(|(_, it)| it).filter(|it| it.is_admitted);
        // A provider's only upload may exceed the windows, because the others may be stalled and not have timed out yet.
        let others = match admitted.clone().any(|it| it.provider == next.provider) {
            true => admitted.clone().count(),
            false => admitted.clone().count().min(1),
        };
        let ends_in_time = |it: &UploadEntry| self.windows[it.provider].allows(it.bytes, others);
        admitted.chain([next]).all(ends_in_time).then_some(index)
    }

    fn advance(&mut self, now: Duration) {
        let in_flight = self.uploads.iter().filter_map(|it| it.started);
        self.busy += in_flight.map(|_| now - self.updated_at).sum::<Duration>();
        self.updated_at = now;
    }
}
