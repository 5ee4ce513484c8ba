//! Lets channels with high priority overtake an outbox's backlog.
//!
//! While there is a backlog, the reader also takes up to 500 rows of the channels with high priority, at most once a
//! second. It stores each batch in the ledger before it reads the next.

use std::time::{Duration, Instant};

use super::table::{OutboxRow, OutboxTable};
use crate::intake::submit::MAX_BATCH;

/// No index has the channel, so each read scans the whole backlog in the application's database.
const MIN_PAUSE: Duration = Duration::from_secs(1);

/// The pause is at least this many times as long as the read, so that even a huge backlog drains under 10 % slower.
const PAUSE_FACTOR: u32 = 12;

/// Reads the rows of channels with high priority, wherever they are in the outbox.
pub(super) struct PriorityReader<'a> {
    channels: Vec<&'a str>,
    due_at: Instant,
}

impl<'a> PriorityReader<'a> {
    pub(super) fn new(channels: Vec<&'a str>) -> Self {
        Self {
            channels,
            due_at: Instant::now(),
        }
    }

    /// Whether these rows, read for the channels in `group`, may have kept rows with high priority out of their batch.
    pub(super) fn is_delayed_by(&self, group: &[&str], rows: &[OutboxRow]) -> bool {
        let is_high = |channel: &str| self.channels.contains(&channel);
        OutboxTable::is_full_batch(rows, MAX_BATCH)
            && group.iter().any(|channel| is_high(channel))
            && rows.iter().any(|row| !is_high(&row.channel))
    }

    /// The oldest rows of its channels, so each channel keeps its order. Empty if the last read was too recent.
    pub(super) async fn read_if_due(
        &mut self,
        table: &OutboxTable,
    ) -> Result<Vec<OutboxRow>, sqlx::Error> {
        let began = Instant::now();
        if began < self.due_at {
            return Ok(Vec::new());
        }
        let rows = table.oldest(&self.channels, MAX_BATCH).await;
        self.due_at = Instant::now() + MIN_PAUSE.max(began.elapsed() * PAUSE_FACTOR);
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_full_batch_that_is_shared_with_other_channels_delays_high_priority() {
        let reader = PriorityReader::new(vec!["codes"]);
        let shared = &["codes", "news"][..];
        for (group, channel, count, bytes, expected) in [
            (shared, "news", MAX_BATCH, 1, true),
            (shared, "news", MAX_BATCH - 1, 1, false),
            (shared, "news", 64, 64 << 10, true),
            (shared, "codes", MAX_BATCH, 1, false),
            (&["news"][..], "news", MAX_BATCH, 1, false),
        ] {
            let rows = Vec::from_iter((0..count).map(|_| OutboxRow {
                id: 1,
                channel: channel.into(),
                key: Vec::new(),
                message: vec![0; bytes],
                at: chrono::DateTime::UNIX_EPOCH,
                is_late: false,
            }));
            assert_eq!(
                reader.is_delayed_by(group, &rows),
                expected,
                "{count} of {channel} in {group:?}"
            );
        }
    }
}
