//! A histogram of durations that can be added to and subtracted from.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Serialize, Serializer};

/// Buckets per doubling of milliseconds, which puts a percentile within 9 % of the true value. Stored histograms
/// depend on it.
const BUCKETS_PER_DOUBLING: f64 = 4.0;

/// A stored bucket: its index, and its count as four big-endian bytes.
const ENTRY_LEN: usize = 5;

/// Counts by logarithmic bucket. Serializes as percentiles in seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram(BTreeMap<u8, i64>);

impl Histogram {
    /// Records a duration `count` times. A negative count removes it.
    pub fn record(&mut self, duration: Duration, count: i64) {
        let millis = (duration.as_secs_f64() * 1000.0).max(1.0);
        // The cast saturates.
        self.add((millis.log2() * BUCKETS_PER_DOUBLING) as u8, count);
    }

    /// Adds `other`.
    pub fn merge(&mut self, other: &Self) {
        for (bucket, count) in &other.0 {
            self.add(*bucket, *count);
        }
    }

    /// Removes `other`.
    pub fn subtract(&mut self, other: &Self) {
        for (bucket, count) in &other.0 {
            self.add(*bucket, -count);
        }
    }

    /// The duration that `share` of all, from 0 to 1, did not exceed. `None` if nothing is recorded.
    #[must_use]
    pub fn percentile(&self, share: f64) -> Option<Duration> {
        let rank = (self.0.values().sum::<i64>() as f64 * share).max(1.0);
        let mut seen = 0;
        let (bucket, _) = self.0.iter().find(|(_, count)| {
            seen += **count;
            seen as f64 >= rank
        })?;
        let millis = ((f64::from(*bucket) + 0.5) / BUCKETS_PER_DOUBLING).exp2();
        Some(Duration::from_millis(millis.round() as u64))
    }

    /// The percentiles that JSON and metrics report, by name and in seconds.
    #[must_use]
    pub fn percentile_seconds(&self) -> [(&'static str, Option<f64>); 3] {
        [("p50", 0.5), ("p95", 0.95), ("p99", 0.99)].map(|(name, share)| {
            let millis = self.percentile(share).map(|time| time.as_millis() as f64);
            (name, millis.map(|millis| millis / 1000.0))
        })
    }

    /// The stored form.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let entries = self.0.iter().flat_map(|(bucket, count)| {
            let [a, b, c, d] = i32::try_from(*count).unwrap_or(i32::MAX).to_be_bytes();
            [*bucket, a, b, c, d]
        });
        entries.collect()
    }

    /// Decodes any concatenation of stored histograms as their sum, so Postgres can merge them without decoding.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Self {
        let mut counts = [0; 256];
        for &[bucket, a, b, c, d] in bytes.as_chunks::<ENTRY_LEN>().0 {
            counts[usize::from(bucket)] += i64::from(i32::from_be_bytes([a, b, c, d]));
        }
        let buckets = (0..=u8::MAX).zip(counts);
        Self(buckets.filter(|(_, count)| *count != 0).collect())
    }

    fn add(&mut self, bucket: u8, count: i64) {
        let sum = self.0.entry(bucket).or_default();
        *sum += count;
        if *sum == 0 {
            self.0.remove(&bucket);
        }
    }
}

impl Serialize for Histogram {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.percentile_seconds())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_of_concatenated_histograms_are_within_a_tenth_of_the_true_ones() {
        let mut random = fastrand::Rng::with_seed(28);
        let mut all = Vec::new();
        let mut stored = Vec::new();
        for scale in [100, 10_000, 100_000_000] {
            let mut part = Histogram::default();
            for _ in 0..1000 {
                let duration = Duration::from_millis(random.u64(50..scale));
                part.record(duration, 1);
                all.push(duration);
            }
            stored.extend(part.encode());
        }
        all.sort();
        let merged = Histogram::decode(&stored);
        for percent in [1, 25, 50, 95, 100] {
            let estimate = merged.percentile(percent as f64 / 100.0).unwrap();
            let ratio = estimate.div_duration_f64(all[percent * 30 - 1]);
            assert!((0.9..=1.1).contains(&ratio), "p{percent}: {ratio}");
        }
    }

    #[test]
    fn removing_a_duration_leaves_no_trace() {
        let mut histogram = Histogram::default();
        for duration in [Duration::ZERO, Duration::MAX] {
            histogram.record(duration, 1);
            assert!(histogram.percentile(0.5).is_some());
            histogram.record(duration, -1);
            assert_eq!(histogram, Histogram::default());
        }
        assert_eq!(histogram.percentile(0.5), None);
    }
}
