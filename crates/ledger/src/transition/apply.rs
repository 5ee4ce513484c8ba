//! Applies [`Move`]s in batches, each as a compare-and-set. Plain acceptances, which nearly all moves are, take the
//! cheaper path in [`crate::claim::batch`].

use std::collections::HashSet;

use sqlx::Connection;
use uuid::Uuid;

use super::{Move, MoveRow};
use crate::claim::content::read_segments;
use crate::operator::bulk_action::BulkAction;
use crate::request::LockedRequests;
use crate::{Ledger, LedgerError, count};
use nuncio_domain::phase::Phase;

/// A row that [`Ledger::change`] has moved.
struct MovedRow {
    id: Uuid,
    attempt: i32,
    channel: String,
    /// The content, if it is an SMS that is now `sent`.
    sent_sms: Option<Vec<u8>>,
}

impl Ledger {
    /// Applies a batch of moves and returns the ids of those that took effect. A move whose row is no longer at its
    /// attempt and phase changes nothing: another process decided first.
    ///
    /// A plain acceptance of a first claim costs Postgres less than a third of any other move.
    ///
    /// Retrying after an error is harmless, but moves that were already committed are then reported as lost, except
    /// plain acceptances.
    pub async fn apply(&self, moves: &[Move]) -> Result<HashSet<Uuid>, LedgerError> {
        self.apply_as(moves, None).await
    }

    /// Like [`Ledger::apply`], and adds the history lines to a bulk action.
    pub async fn apply_as(
        &self,
        moves: &[Move],
        action: Option<&BulkAction>,
    ) -> Result<HashSet<Uuid>, LedgerError> {
        let cancelled = moves.iter().filter(|m| m.to() == Phase::Cancelled);
        let cancelled = Vec::from_iter(cancelled.map(|m| m.id));
        if !cancelled.is_empty() {
            // Their moves are then skipped, as for any row whose doubt a gap has changed.
            self.doubt_waiting_arrivals(&cancelled).await?;
        }
        let accepted: Vec<(Uuid, &Move)> = moves
            .iter()
            .filter_map(|m| Some((m.acceptance()?, m)))
            .collect();
        let open_batches = match accepted.is_empty() {
            true => HashSet::new(),
            false => self.accept(accepted).await?,
        };
        let is_written = |m: &&Move| {
            m.acceptance()
                .is_some_and(|token| open_batches.contains(&token))
        };
        // A response may arrive after its lease expired; the entry then decides.
        let (written, mut others): (Vec<&Move>, Vec<&Move>) = moves.iter().partition(is_written);
        let mut applied: HashSet<Uuid> = written.iter().map(|m| m.id).collect();
        others.sort_by_key(|m| m.id);
        let mut moved = Vec::new();
        // Few rows have records, so the others are spared a transaction.
        for with_records in [false, true] {
            if !others.is_empty() {
                moved.extend(self.change(&others, action, with_records).await?);
                applied.extend(moved.iter().map(|row| row.id));
                others.retain(|m| m.to() == Phase::Sent && !applied.contains(&m.id));
            }
        }
        let attempts = HashSet::<_>::from_iter(moved.iter().map(|it| (it.id, count(it.attempt))));
        if let Some(counter) = &self.segment_counter {
            let plain = written.iter().filter_map(|m| m.segments.clone());
            let others = moved.into_iter().filter_map(|row| {
                let segments = read_segments(&row.sent_sms?)?;
                Some((row.channel.into(), segments))
            });
            for (channel, segments) in plain.chain(others) {
                counter.count_segments(&channel, segments);
            }
        }
        // A batch may also have the move of an attempt that a restore has fenced out.
        let done = moves
            .iter()
            .filter(|m| is_written(m) || attempts.contains(&(m.id, m.attempt)));
        done.filter_map(|m| m.record.as_deref())
            .for_each(|record| self.finished_batches.record_outcome(record));
        Ok(applied)
    }

    /// Applies any moves in one statement, `apply.sql`. A move to `sent` that is inferred from a similar provider
    /// record is skipped if another notification already owns that record. So is one of a row with records of its
    /// requests, unless `with_records` is set.
    async fn change(
        &self,
        moves: &[&Move],
        action: Option<&BulkAction>,
        with_records: bool,
    ) -> Result<Vec<MovedRow>, LedgerError> {
        let rows: Vec<MoveRow<'_>> = moves.iter().map(|m| m.row()).collect();
        // Serializing strings and numbers cannot fail.
        let rows = serde_json::to_string(&rows).unwrap_or_default();
        let mut inferred: Vec<&str> = moves.iter().filter_map(|m| m.inferred()).collect();
        inferred.sort_unstable();
        self.run(async |connection| {
            let moved = sqlx::query_file_as!(
                MovedRow,
                "src/transition/apply.sql",
                rows,
                action.map(BulkAction::param),
                with_records,
            );
            if inferred.is_empty() && !with_records {
                return moved.fetch_all(connection).await;
            }
            let mut transaction = connection.begin().await?;
            // Two similar notifications may match the same record concurrently; the second must see the first's
            // write.
            if !inferred.is_empty() {
                sqlx::query!(
                    "select pg_advisory_xact_lock(hashtextextended(record, 0))::text from unnest($1::text[]) as record",
                    &inferred as &[&str],
                )
                .fetch_all(&mut *transaction)
                .await?;
            }
            let moved = moved.fetch_all(&mut *transaction).await?;
            if with_records && !moved.is_empty() {
                let sent: Vec<Uuid> = moved.iter().map(|row| row.id).collect();
                // Puts each acceptance on its request.
                let keys = moves.iter().filter_map(|m| Some((m.id, m.logged_key()?))).collect();
                let requests = LockedRequests::lock_proved(&mut transaction, &sent, &keys).await?;
                requests.store(&mut transaction).await?;
            }
            transaction.commit().await?;
            Ok(moved)
        })
        .await
    }
}
