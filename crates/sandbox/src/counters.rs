//! Counters, and a histogram of the latency from publishing to arrival.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;

use super::fault::{Fault, KINDS};

/// Counters of one sandbox since its start or its last reset.
#[derive(Debug, Default, Serialize)]
pub(super) struct Counters {
    pub(super) requests: AtomicCounter,
    /// Bodies that are not valid messages.
    pub(super) malformed: AtomicCounter,
    /// Requests over the send limit.
    pub(super) throttled: AtomicCounter,
    /// Lookups, pages of listings, and those of both that were over the limit.
    pub(super) lookups: AtomicCounter,
    pub(super) listings: AtomicCounter,
    pub(super) lookups_throttled: AtomicCounter,
    pub(super) sent: AtomicCounter,
    /// Receipts that the webhook accepted, and those that it never will.
    pub(super) receipts_posted: AtomicCounter,
    pub(super) receipts_dropped: AtomicCounter,
    /// References sent at least once; and those sent more than once.
    #[serde(skip)]
    pub(super) references: AtomicCounter,
    #[serde(skip)]
    pub(super) repeated: AtomicCounter,
    pub(super) replays: AtomicCounter,
    pub(super) mismatches: AtomicCounter,
    pub(super) in_progress: AtomicCounter,
    /// Requests that followed a redirect, which no client should.
    pub(super) redirects_followed: AtomicCounter,
    #[serde(skip)]
    faults: [AtomicCounter; KINDS],
}

#[derive(Debug, Default, Serialize)]
pub(super) struct AtomicCounter(AtomicU64);

impl AtomicCounter {
    pub(super) fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn clear(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

impl Counters {
    pub(super) fn fault(&self, fault: Fault) {
        if fault != Fault::Ok {
            self.faults[fault.kind()].add();
        }
    }

    /// The number of injected faults, for each kind that occurred.
    pub(super) fn faults(&self) -> BTreeMap<&'static str, u64> {
        let kinds = self.faults.iter().enumerate();
        let injected = kinds.filter(|(_, count)| count.get() > 0);
        injected
            .map(|(kind, count)| (Fault::kind_name(kind), count.get()))
            .collect()
    }

    /// A physical send, the `nth` of its reference.
    pub(super) fn sent_again(&self, nth: usize) {
        match nth {
            1 => self.references.add(),
            2 => self.repeated.add(),
            _ => {}
        }
    }

    pub(super) fn clear(&self) {
        let totals = [
            &self.requests,
            &self.malformed,
            &self.throttled,
            &self.lookups,
            &self.lookups_throttled,
            &self.listings,
            &self.sent,
            &self.receipts_posted,
            &self.receipts_dropped,
            &self.references,
            &self.repeated,
            &self.replays,
            &self.mismatches,
            &self.in_progress,
            &self.redirects_followed,
        ];
        totals
            .into_iter()
            .chain(&self.faults)
            .for_each(AtomicCounter::clear);
    }
}

/// 16 buckets for each power of two.
const STEPS: usize = 16;
const BUCKETS: usize = 61 * STEPS;

/// A histogram of microseconds: fixed memory, about 6 % wide buckets, no locks.
#[derive(Debug)]
pub(super) struct Histogram {
    buckets: Vec<AtomicU64>,
    max: AtomicU64,
}

#[derive(Debug, Serialize)]
pub(super) struct Percentiles {
    count: u64,
    p50_us: u64,
    p99_us: u64,
    max_us: u64,
}

impl Histogram {
    pub(super) fn new() -> Self {
        Histogram {
            buckets: (0..BUCKETS).map(|_| AtomicU64::new(0)).collect(),
            max: 0.into(),
        }
    }

    pub(super) fn record(&self, us: u64) {
        self.buckets[bucket(us)].fetch_add(1, Ordering::Relaxed);
        self.max.fetch_max(us, Ordering::Relaxed);
    }

    pub(super) fn clear(&self) {
        self.buckets
            .iter()
            .for_each(|bucket| bucket.store(0, Ordering::Relaxed));
        self.max.store(0, Ordering::Relaxed);
    }

    /// `None` if nothing was recorded.
    pub(super) fn summary(&self) -> Option<Percentiles> {
        let counts: Vec<u64> = self
            .buckets
            .iter()
            .map(|b| b.load(Ordering::Relaxed))
            .collect();
        let count: u64 = counts.iter().sum();
        if count == 0 {
            return None;
        }
        let max = self.max.load(Ordering::Relaxed);
        let below = |percent: u64| {
            let rank = (count * percent).div_ceil(100);
            let reached = counts.iter().scan(0, |sum, n| {
                *sum += n;
                Some(*sum)
            });
            let at = reached.take_while(|sum| *sum < rank).count();
            upper(at).min(max)
        };
        Some(Percentiles {
            count,
            p50_us: below(50),
            p99_us: below(99),
            max_us: max,
        })
    }
}

fn bucket(us: u64) -> usize {
    if us < STEPS as u64 {
        return usize::try_from(us).unwrap_or(0);
    }
    let power = us.ilog2();
    let step = (us >> (power - 4)) & 15;
    (power as usize - 3) * STEPS + usize::try_from(step).unwrap_or(0)
}

/// The largest value that falls into a bucket.
fn upper(bucket: usize) -> u64 {
    if bucket < STEPS {
        return bucket as u64;
    }
    let (power, step) = (bucket / STEPS + 3, (bucket % STEPS) as u64);
    let next = u128::from(step + 17) << (power - 4);
    u64::try_from(next - 1).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_lies_in_a_bucket_at_most_a_sixteenth_wide() {
        for us in (0..64)
            .map(|power| 1_u64 << power)
            .flat_map(|us| [us - 1, us, us + us / 3])
        {
            let upper = upper(bucket(us));
            assert!(upper >= us && upper - us <= us / 16, "{us}: {upper}");
        }
        assert_eq!(upper(bucket(u64::MAX)), u64::MAX);
    }

    #[test]
    fn percentiles_name_the_bucket_that_holds_them() {
        let histogram = Histogram::new();
        (1..=1000).for_each(|us| histogram.record(us));
        let summary = histogram.summary().expect("values were recorded");
        assert_eq!((summary.count, summary.max_us), (1000, 1000));
        assert_eq!((summary.p50_us, summary.p99_us), (511, 991));
    }
}
