//! Reading the ids of a large backlog of due rows ahead of their claims.
//!
//! While a backup or another long transaction is open, Postgres keeps the index entries of rows that were claimed since
//! it began, and each search for the oldest due rows passes all of them. A cursor on `due_at` would not help, because
//! the rows of a campaign share one. So a backlog is searched once for many claims, which find their rows by id.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use uuid::Uuid;

use super::due_uploads::MIN_UPLOAD_ROW_BYTES;
use nuncio_ledger::transition::due::DuePage;
use nuncio_ledger::{Ledger, LedgerError};

/// Reading ahead begins after this many rows in full claims, and ends when fewer are due.
const MIN_BACKLOG: usize = 1000;

/// Ids per search.
const MAX_IDS: usize = 10_000;

/// Ids per claim. More than it takes, because other workers claim the same rows.
const MAX_CANDIDATES: usize = 1000;

/// Bounds how long a row that was skipped, because it was locked or its provider was unavailable, loses its position.
const MAX_AGE: Duration = Duration::from_secs(5);

/// The backlog of one channel.
#[derive(Default)]
pub(super) struct ReadAhead {
    /// Due rows, oldest first, up to the first that needs a share of the uplink. Empty unless there is a backlog.
    ids: Vec<Uuid>,
    /// The index of the first id that no claim has passed.
    next: usize,
    read_at: Option<Instant>,
    /// Rows taken from `ids`, or without them, in consecutive full claims.
    taken: usize,
}

impl ReadAhead {
    /// The rows for the next claim to try. `None`: it has to search for them.
    pub async fn candidates(
        &mut self,
        ledger: &Ledger,
        channel: &str,
        unavailable: &[&str],
    ) -> Result<Option<Vec<Uuid>>, LedgerError> {
        let has_backlog = match self.read_at {
            None => self.taken >= MIN_BACKLOG,
            Some(at) if self.next < self.ids.len() && at.elapsed() < MAX_AGE => false,
            Some(_) => {
                // Rows that cannot be claimed must not be read again without a pause.
                let used = std::mem::take(self);
                used.taken > 0 && used.ids.len() >= MIN_BACKLOG
            }
        };
        if has_backlog {
            let rows = ledger
                .due_sizes(channel, unavailable, MAX_IDS, None)
                .await?;
            let small = rows
                .iter()
                .take_while(|row| row.bytes < MIN_UPLOAD_ROW_BYTES);
            *self = Self {
                ids: small.map(|row| row.id).collect(),
                read_at: Some(Instant::now()),
                ..Self::default()
            };
        }
        Ok(Some(self.window().to_vec()).filter(|ids| !ids.is_empty()))
    }

    /// Records the result of the claim that followed [`ReadAhead::candidates`], and whether it reached its limit.
    pub fn advance(&mut self, page: &DuePage, is_full: bool) {
        let taken = page.claimed.len() + page.finalized.len();
        let window = self.window();
        if window.is_empty() {
            self.taken = if is_full { self.taken + taken } else { 0 };
            return;
        }
        let claimed: HashSet<Uuid> = page.claimed.iter().map(|row| row.claim.id).collect();
        let last = window.iter().rposition(|id| claimed.contains(id));
        self.next += match is_full {
            true => last.map_or(0, |last| last + 1).max(taken),
            false => window.len(),
        };
        self.taken += taken;
    }

    fn window(&self) -> &[Uuid] {
        let rest = self.ids.get(self.next..).unwrap_or_default();
        &rest[..rest.len().min(MAX_CANDIDATES)]
    }
}
