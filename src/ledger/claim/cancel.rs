//! Cancellations that outlast a request in flight: every one by a rule, and any other that cannot end its row yet.
//!
//! The record is a history line with the event `cancel`. The due claim, the resolver's takeover and the gate read it.

use uuid::Uuid;

use super::ClaimTerms;
use crate::domain::message::identity::notification_id;
use crate::domain::phase::Phase;
use crate::ledger::transition::{DoubtAfter, Move};
use crate::ledger::{Ledger, LedgerError, count};

/// A key that an event cancels.
#[derive(Clone, Copy, Debug)]
pub struct Cancellation<'a> {
    pub key: &'a str,
    /// The location of the rule.
    pub rule: &'a str,
}

impl Ledger {
    /// Stops every copy under these keys, and whatever arrives under them later. A request in flight may still send
    /// its message, but no other follows. Safe to retry.
    pub async fn cancel_keys(
        &self,
        terms: &ClaimTerms,
        cancellations: &[Cancellation<'_>],
    ) -> Result<(), LedgerError> {
        // A restore must be detected before a row is assumed to be unsent.
        let may_be_lost = self.may_lack_rows().await?;
        let (keys, rules): (Vec<&str>, Vec<&str>) =
            cancellations.iter().map(|it| (it.key, it.rule)).unzip();
        let id = |key: &&str| notification_id(&terms.channel, key);
        let ids: Vec<Uuid> = keys.iter().map(id).collect();
        // From here on every key has its rows, so a concurrent claim cannot add one that the next statement misses.
        self.cancel_ahead_by_id(&ids, &terms.channel, &keys, &terms.provider, may_be_lost)
            .await?;
        let (messages, copies): (Vec<Uuid>, Vec<Uuid>) =
            self.copies_of(&ids, usize::MAX).await?.into_iter().unzip();
        let query = sqlx::query!(
            r#"with found as (
                select e.*, ($4::text[])[array_position($3::uuid[], u.message_id)] as rule
                from unnest($1::uuid[], $2::uuid[]) as u(message_id, id), lateral (
                    select id, attempt, phase, doubt_since, stream from entry where id = u.id offset 0) e
             ), recorded as (
                insert into history (notification_id, attempt, actor, event, detail)
                select distinct on (id) id, attempt, 'ledger', 'cancel', $5::text || ': ' || rule from found
                -- A sent row may still be resent through a spare, and a failed or suppressed one by an operator.
                where phase not in ('expired', 'superseded')
                    and (select true from history where notification_id = found.id and event = 'cancel' limit 1) is null
             )
             select distinct id as "id!", attempt as "attempt!", phase as "phase!: Phase",
                doubt_since is not null as "in_doubt!", stream is not null as "has_stream!"
             from found where phase in ('queued', 'parked')"#,
            &messages,
            &copies,
            &ids,
            &rules as &[&str],
            "a rule has cancelled its key",
        );
        let waiting = self.fetch_all(query).await?;
        let moves = waiting.iter().filter_map(|row| {
            let (to, note) = if row.in_doubt {
                (Phase::Unconfirmed, "not sent again, closed while in doubt")
            } else {
                (Phase::Cancelled, "cancelled before it was sent")
            };
            let change = Move::new(row.id, count(row.attempt), row.phase, to).ok()?;
            let change = change.doubt(DoubtAfter::Kept);
            Some(change.note("ledger", "decision", note.to_owned()))
        });
        let moves: Vec<Move> = moves.collect();
        // A row that has changed since is stopped by its record.
        self.apply(&moves).await?;
        for row in &waiting {
            if row.has_stream {
                self.wake_stream(row.id).await?;
            }
        }
        Ok(())
    }

    /// Records the cancellation of notifications that a request may still send. Safe to retry.
    pub(crate) async fn cancel_in_flight(
        &self,
        ids: &[Uuid],
        by: &str,
        reason: &str,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into history (notification_id, attempt, actor, event, detail)
             select e.id, e.attempt, $2::text, 'cancel', 'cancelled in flight, so no further request starts. Reason: ' || $3::text
             from unnest($1::uuid[]) as u(id), lateral (select id, attempt, phase from entry where id = u.id offset 0) e
             -- The request may have ended since the row was read.
             where e.phase in ('queued', 'sending', 'parked', 'sent')
                and (select true from history where notification_id = e.id and event = 'cancel' limit 1) is null",
            ids,
            by,
            reason,
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Those of these notifications that have a recorded cancellation.
    pub(crate) async fn find_cancelled(&self, ids: &[Uuid]) -> Result<Vec<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select u.id as "id!" from unnest($1::uuid[]) as u(id)
               where (select true from history where notification_id = u.id and event = 'cancel' limit 1)"#,
            ids,
        );
        self.fetch_all(query).await
    }
}
