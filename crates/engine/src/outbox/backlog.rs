//! Holds scheduled notifications back while an outbox's backlog is read, since it may contain a `reschedule` for them.

use std::sync::Arc;

use super::table::OutboxTable;
use crate::worker::lane::Lane;

/// Tracks one relay's backlog, and reports it to the [watermarks](crate::worker::watermark) of its channels.
pub(super) struct OutboxBacklog {
    lanes: Vec<Arc<Lane>>,
    /// The last row to wait for. Later rows do not count, because a busy outbox may never be empty.
    last_id: Option<i64>,
    /// Whether the previous batch was late. A relay that is always late holds notifications back only once.
    was_late: bool,
}

impl OutboxBacklog {
    pub(super) fn new(lanes: Vec<Arc<Lane>>) -> Self {
        let mut backlog = Self {
            lanes,
            last_id: None,
            was_late: false,
        };
        backlog.restart();
        backlog
    }

    /// Assumes a backlog until the next batch has been read.
    pub(super) fn restart(&mut self) {
        self.wait_for(Some(i64::MAX));
    }

    /// Call before a batch is relayed, with whether it has a late row.
    pub(super) async fn begin_batch(
        &mut self,
        is_late: bool,
        table: &OutboxTable,
    ) -> Result<(), sqlx::Error> {
        let was_late = std::mem::replace(&mut self.was_late, is_late);
        if self.last_id == Some(i64::MAX) || is_late && !was_late {
            self.wait_for(table.last_id().await?);
        }
        Ok(())
    }

    /// Call after a batch was relayed, with its last row. An empty batch ends the backlog.
    pub(super) fn end_batch(&mut self, last_id: Option<i64>) {
        if last_id.is_none() || last_id >= self.last_id {
            self.wait_for(None);
        }
    }

    /// Stops waiting: scheduled notifications do not depend on an outbox that cannot be relayed.
    pub(super) fn abandon(&mut self) {
        self.wait_for(None);
        self.was_late = false;
    }

    fn wait_for(&mut self, last_id: Option<i64>) {
        let was_waiting = std::mem::replace(&mut self.last_id, last_id).is_some();
        if was_waiting != last_id.is_some() {
            for lane in &self.lanes {
                lane.watermark.count_outbox_backlog(last_id.is_some());
            }
        }
    }
}
