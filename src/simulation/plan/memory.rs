//! How large a dedup memory must be to catch the redeliveries a system really has.

use std::time::Duration;

use serde::Serialize;

use super::text::{bytes, grouped, table, wrap};
use nuncio_domain::duration::compact;
use nuncio_domain::evidence::notation::{all_as_text, as_text};

/// A way in which a message comes again, and how late it can come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RedeliveryAge {
    /// Its name: retry, lag, redrive or replay.
    pub name: String,
    /// The greatest age of a message that comes again this way.
    #[serde(serialize_with = "as_text")]
    pub age: Duration,
}

/// What a dedup memory is sized from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemoryInputs {
    /// Messages per second.
    pub rate: u32,
    /// Bytes per remembered key, index included.
    pub entry_bytes: u32,
    /// How many copies are kept (primary and standby: 2).
    pub copies: u32,
    /// How messages come again.
    pub ages: Vec<RedeliveryAge>,
    /// The windows to compare.
    #[serde(serialize_with = "all_as_text")]
    pub windows: Vec<Duration>,
    /// For a table of the last sequence number per producer and partition: producers.
    pub producers: u32,
    /// Partitions each of them writes to.
    pub partitions: u32,
    /// Bytes per row of that table.
    pub sequence_row_bytes: u32,
}

impl Default for MemoryInputs {
    /// An example.
    fn default() -> Self {
        const HOUR: u64 = 3_600;
        const DAY: u64 = 24 * HOUR;
        // The tenth retry of a backoff of 1, 2, … 512 s comes 1 + 2 + … + 512 = 1,023 s after the first try.
        let ages = [
            ("retry", 1_023),
            ("lag", 6 * HOUR),
            ("redrive", 2 * DAY),
            ("replay", 3 * DAY),
        ];
        Self {
            rate: 2_000,
            entry_bytes: 100,
            copies: 2,
            ages: ages
                .map(|(name, age)| RedeliveryAge {
                    name: name.to_owned(),
                    age: Duration::from_secs(age),
                })
                .to_vec(),
            windows: [300, HOUR, DAY, 7 * DAY].map(Duration::from_secs).to_vec(),
            producers: 400,
            partitions: 48,
            sequence_row_bytes: 32,
        }
    }
}

/// What one window costs and catches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WindowRow {
    /// How long a key is remembered.
    #[serde(serialize_with = "as_text")]
    pub window: Duration,
    /// Keys held once the window is full.
    pub keys: u64,
    /// Bytes for them, all copies.
    pub bytes: u64,
    /// The names of the redeliveries that are never older than the window.
    pub catches: Vec<String>,
}

/// The sizes of every window, and of the table that needs none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemoryPlan {
    /// What it was computed from.
    pub inputs: MemoryInputs,
    /// One row per window.
    pub windows: Vec<WindowRow>,
    /// Rows of a per-producer sequence table, whatever the window.
    pub sequence_rows: u64,
    /// Its bytes, one copy.
    pub sequence_bytes: u64,
}

/// Sizes the memory. Windows are counted in whole seconds; sums too large for 64 bits saturate.
#[must_use]
pub fn size_memory(inputs: MemoryInputs) -> MemoryPlan {
    let per_key = u64::from(inputs.entry_bytes) * u64::from(inputs.copies);
    let row = |window: Duration| {
        let keys = window.as_secs().saturating_mul(u64::from(inputs.rate));
        let caught = inputs
            .ages
            .iter()
            .filter(|redelivery| redelivery.age <= window);
        WindowRow {
            window,
            keys,
            bytes: keys.saturating_mul(per_key),
            catches: caught.map(|redelivery| redelivery.name.clone()).collect(),
        }
    };
    let sequence_rows = u64::from(inputs.producers) * u64::from(inputs.partitions);
    MemoryPlan {
        windows: inputs.windows.iter().map(|window| row(*window)).collect(),
        sequence_rows,
        sequence_bytes: sequence_rows.saturating_mul(u64::from(inputs.sequence_row_bytes)),
        inputs,
    }
}

impl MemoryPlan {
    /// For a terminal.
    pub(super) fn text(&self) -> String {
        let inputs = &self.inputs;
        let rows = self.windows.iter().map(|row| {
            let catches = if row.catches.is_empty() {
                "none".to_owned()
            } else {
                row.catches.join(", ")
            };
            [
                compact(row.window),
                grouped(row.keys),
                bytes(row.bytes),
                catches,
            ]
        });
        let ages = inputs.ages.iter();
        let ages: Vec<_> = ages
            .map(|way| format!("{} {}", way.name, compact(way.age)))
            .collect();
        let setting = format!(
            "Dedup memory at {} messages/s, {} B an entry, {} copies; a message can come again after: {}.",
            grouped(inputs.rate),
            inputs.entry_bytes,
            inputs.copies,
            ages.join(", ")
        );
        let sequence = format!(
            "A table of the last sequence number per producer ({} producers × {} partitions × {} B) is \
             {} rows, {}, whatever the window.",
            inputs.producers,
            inputs.partitions,
            inputs.sequence_row_bytes,
            grouped(self.sequence_rows),
            bytes(self.sequence_bytes)
        );
        format!(
            "{}\n{}\n{}",
            wrap("", &setting),
            table(["window", "keys", "size", "catches"], rows),
            wrap("", &sequence)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_has_the_expected_sizes() {
        let plan = size_memory(MemoryInputs::default());
        let rows: Vec<_> = plan
            .windows
            .iter()
            .map(|row| {
                (
                    row.window.as_secs(),
                    row.keys,
                    row.bytes,
                    row.catches.join(" "),
                )
            })
            .collect();
        let row = |window, keys, bytes, catches: &str| (window, keys, bytes, catches.to_owned());
        assert_eq!(
            rows,
            [
                row(300, 600_000, 120_000_000, ""),
                row(3_600, 7_200_000, 1_440_000_000, "retry"),
                row(86_400, 172_800_000, 34_560_000_000, "retry lag"),
                row(
                    604_800,
                    1_209_600_000,
                    241_920_000_000,
                    "retry lag redrive replay"
                ),
            ]
        );
        assert_eq!((plan.sequence_rows, plan.sequence_bytes), (19_200, 614_400));
    }

    #[test]
    fn a_window_as_long_as_the_redelivery_age_catches_the_duplicate() {
        let age = RedeliveryAge {
            name: "retry".into(),
            age: Duration::from_mins(1),
        };
        let windows = vec![Duration::from_secs(59), Duration::from_mins(1)];
        let plan = size_memory(MemoryInputs {
            ages: vec![age],
            windows,
            ..MemoryInputs::default()
        });
        assert!(plan.windows[0].catches.is_empty());
        assert_eq!(plan.windows[1].catches, ["retry"]);
    }

    #[test]
    fn the_retry_age_is_the_sum_of_the_backoffs() {
        let waits: u64 = (0..10).map(|exponent| 1 << exponent).sum();
        assert_eq!(
            MemoryInputs::default().ages[0].age,
            Duration::from_secs(waits)
        );
    }
}
