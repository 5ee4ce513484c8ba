//! Chooses the due rows that the uplink and the memory budget have capacity for.
//!
//! A row that waited for either after its claim would use up its lease, so it waits in the ledger. Small rows pass the
//! uploads that wait.

use std::time::Instant;

use uuid::Uuid;

use super::due::{MAX_CLAIM, POLL_INTERVAL};
use super::lane::Lane;
use super::limiter::Upload;
use nuncio_domain::limit::MIN_UPLOAD_BYTES;
use nuncio_domain::send::choice::Candidates;
use nuncio_ledger::attachments::DueSize;
use nuncio_ledger::{Ledger, LedgerError};

/// The stored size from which a row's request is paced. Base64 adds a third.
pub(super) const MIN_UPLOAD_ROW_BYTES: usize = MIN_UPLOAD_BYTES / 4 * 3;

/// What one pass of the poller claims.
#[derive(Default)]
pub(super) struct DueSelection {
    pub(super) count: usize,
    pub(super) has_more: bool,
    /// The rows, unless they are the oldest.
    pub(super) only: Option<Vec<Uuid>>,
    /// The admitted uploads among them.
    pub(super) uploads: Vec<Upload>,
    /// The position of the oldest upload that was not admitted.
    pub(super) waiting: Option<Upload>,
}

impl DueSelection {
    /// The oldest `count` rows, whatever their size.
    pub(super) fn oldest(count: usize) -> Self {
        Self {
            count,
            has_more: count == MAX_CLAIM,
            ..Self::default()
        }
    }

    /// Selects up to `max` rows. `position` is the previous selection's `waiting`.
    pub(super) async fn by_size(
        lane: &Lane,
        ledger: &Ledger,
        unavailable: &[&str],
        max: usize,
        position: Option<Upload>,
        searched_at: &mut Option<Instant>,
    ) -> Result<Self, LedgerError> {
        // Rows beyond the slots would only keep the uplink from other channels.
        let (channel, limit) = (&lane.channel.name, max.min(lane.channel.concurrency));
        let rows = ledger.due_sizes(channel, unavailable, limit, None).await?;
        // A probe is one row, however many are due.
        let has_backlog = rows.len() == limit && max == MAX_CLAIM;
        let mut selection = Self::default();
        let mut selected = selection.reserve_uploads(lane, &rows, position);
        // The search reads thousands of rows, so it runs at most twice per poll.
        let may_search = searched_at.is_none_or(|at| at.elapsed() >= POLL_INTERVAL / 2);
        let mut small = Vec::new();
        if selection.waiting.is_some() && has_backlog && may_search {
            let search = ledger.due_sizes(channel, unavailable, limit, Some(MIN_UPLOAD_ROW_BYTES));
            small = search.await?;
            small.retain(|row| rows.iter().all(|oldest| oldest.id != row.id));
            *searched_at = Some(Instant::now());
        }
        // First, because uploads could take all free slots.
        selected.splice(..0, &small);
        selected.truncate(limit);
        let sizes: Vec<usize> = selected.iter().map(|row| row.attachment_bytes).collect();
        selection.count = lane.attachments.wait_for_capacity(&sizes).await;
        selection.has_more = has_backlog || selection.count < rows.len();
        let ids = selected.iter().take(selection.count).map(|row| row.id);
        let skips_rows = ids.clone().zip(&rows).any(|(id, row)| id != row.id);
        selection.only = skips_rows.then(|| ids.collect());
        Ok(selection)
    }

    /// Returns the rows that are small or whose uploads were admitted.
    fn reserve_uploads<'a>(
        &mut self,
        lane: &Lane,
        rows: &'a [DueSize],
        mut position: Option<Upload>,
    ) -> Vec<&'a DueSize> {
        let (channel, candidates) = (&lane.channel, lane.candidates(None));
        let mut selected = Vec::new();
        for row in rows {
            if row.bytes >= MIN_UPLOAD_ROW_BYTES {
                if self.waiting.is_some() {
                    continue;
                }
                let turn = channel
                    .providers
                    .iter()
                    .position(|it| *it.name == *row.provider);
                let limiter =
                    &lane.limiters[Candidates(&candidates).preferred_from(turn).unwrap_or(0)];
                let upload = limiter.upload(row.bytes / 3 * 4, channel.priority, position.take());
                if !upload.as_ref().is_none_or(Upload::is_admitted) {
                    self.waiting = upload;
                    continue;
                }
                self.uploads.extend(upload);
            }
            selected.push(row);
        }
        selected
    }
}
