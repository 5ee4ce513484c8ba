//! The record of a cancel, which is the same for rules, applications and operators, and in every phase.
//!
//! It is a history line with the event `cancel`. The due claim, the resolver's takeover and the gate read it, so no
//! request starts afterwards, whoever queues the row again.

use std::collections::{BTreeMap, HashMap};

use uuid::Uuid;

use crate::operator::bulk_action::BulkAction;
use crate::transition::{DoubtAfter, Move};
use crate::{Ledger, LedgerError, count};
use nuncio_domain::message::identity::notification_id;
use nuncio_domain::phase::Phase;
use nuncio_domain::request::Requests;

/// A key that an event or an operator cancels.
#[derive(Clone, Copy, Debug)]
pub struct Cancellation<'a> {
    pub key: &'a str,
    /// The location of the rule, or the operator's reason.
    pub reason: &'a str,
}

/// Where a cancel comes from, which decides how the audit log shows it.
#[derive(Clone, Copy)]
pub enum CancelSource<'a> {
    /// It is not audited.
    Rule,
    /// An operator or an application, by name.
    Single(&'a str),
    /// The action is its audit entry.
    Bulk(&'a BulkAction),
    /// Like `Bulk`, for ended notifications that an operator could have resent. The action counts each of them.
    BulkEnded(&'a BulkAction),
}

impl Ledger {
    /// Records that these notifications must get no further request, and drops their waiting delivery resends. Changes no
    /// phase. Returns those that could have had a delivery resend. Safe to retry.
    pub async fn record_cancel(
        &self,
        ids: &[Uuid],
        source: CancelSource<'_>,
        reason: &str,
    ) -> Result<Vec<Uuid>, LedgerError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let (operator, action) = match source {
            CancelSource::Rule => (None, None),
            CancelSource::Single(name) => (Some(name), None),
            CancelSource::Bulk(action) | CancelSource::BulkEnded(action) => {
                (Some(&*action.actor), Some(action.param()))
            }
        };
        let pinned = self.pin_delivery_resends(ids).await?;
        let audited = if matches!(source, CancelSource::BulkEnded(_)) {
            ids
        } else {
            &pinned[..]
        };
        let query = sqlx::query!(
            "with unrecorded as (
                select distinct n.* from unnest($1::uuid[]) as u(id), lateral (
                    select id, attempt, phase, delivery from notification where id = u.id offset 0) n
                where (select true from history where notification_id = n.id and event = 'cancel' limit 1) is null
             ), lines as (
                select id, attempt, 'cancel' as event, 'no further request starts' as effect from unrecorded
                union all
                -- The audit entry, if the row could still be sent. A cancel that has ended its row already has one.
                select id, attempt, 'person', 'cancelled when it was already ' || phase from unrecorded
                where $2::text is not null and (id = any($4::uuid[]) or $5::text is null and (
                    phase in ('queued', 'sending', 'parked', 'failed', 'suppressed')
                    or phase = 'sent' and delivery in ('undelivered', 'bounced')))
             ), written as (
                insert into history (notification_id, attempt, actor, event, detail)
                select id, attempt, coalesce($2, 'ledger'), event, effect || '. Reason: ' || $3::text
                -- The foreign key locks the rows, which everyone does in the order of their ids.
                from lines order by id, event desc
                returning id, event
             )
             select from record_bulk_lines($5, 'history', array(select id from written where event = 'person'))",
            ids,      // $1
            operator, // $2
            reason,   // $3
            audited,  // $4
            action,   // $5
        );
        self.execute(query).await?;
        if !pinned.is_empty() {
            self.edit_requests(&pinned, &mut Requests::close_needless_resend)
                .await?;
        }
        Ok(pinned)
    }

    /// Stops every copy under these keys, and whatever arrives under them later. A request in flight may still send
    /// its message, but no other follows. Safe to retry.
    pub async fn cancel_keys(
        &self,
        channel: &str,
        provider: &str,
        cancellations: &[Cancellation<'_>],
        source: CancelSource<'_>,
    ) -> Result<(), LedgerError> {
        // A restore must be detected before a row is assumed to be unsent.
        let may_be_lost = self.may_lack_rows().await?;
        let (keys, reasons): (Vec<&str>, Vec<&str>) =
            cancellations.iter().map(|it| (it.key, it.reason)).unzip();
        let id = |key: &&str| notification_id(channel, key);
        let ids: Vec<Uuid> = keys.iter().map(id).collect();
        // From here on every key has its rows, so a concurrent claim cannot add one that the next statement misses.
        self.cancel_ahead_by_id(&ids, channel, &keys, provider, may_be_lost)
            .await?;
        let reason_of: HashMap<Uuid, &str> = ids.iter().copied().zip(reasons).collect();
        let (mut copies, mut by_reason) = (Vec::new(), BTreeMap::<&str, Vec<Uuid>>::new());
        for (message, copy) in self.copies_of(&ids, usize::MAX).await? {
            by_reason.entry(reason_of[&message]).or_default().push(copy);
            copies.push(copy);
        }
        for (reason, copies) in by_reason {
            let reason = if matches!(source, CancelSource::Rule) {
                format!("a rule has cancelled its key: {reason}")
            } else {
                reason.to_owned()
            };
            self.record_cancel(&copies, source, &reason).await?;
        }
        if may_be_lost {
            self.doubt_waiting_arrivals(&copies).await?;
        }
        let query = sqlx::query!(
            r#"select distinct e.id as "id!", attempt as "attempt!", phase as "phase!: Phase",
                doubt_since is not null as "in_doubt!", stream is not null as "has_stream!"
             from unnest($1::uuid[]) as u(id), lateral (
                select id, attempt, phase, doubt_since, stream from entry where id = u.id offset 0) e
             where phase in ('queued', 'parked')"#,
            &copies,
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

    /// Those of these notifications that have a recorded cancellation.
    pub async fn find_cancelled(&self, ids: &[Uuid]) -> Result<Vec<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select u.id as "id!" from unnest($1::uuid[]) as u(id)
               where (select true from history where notification_id = u.id and event = 'cancel' limit 1)"#,
            ids,
        );
        self.fetch_all(query).await
    }
}
