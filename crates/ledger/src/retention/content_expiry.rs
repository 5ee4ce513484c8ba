//! Erases the content of final notifications after their channel's `keep_content`.
//!
//! The send path does nothing for this, and `settled_at` has no index. Two cursors follow `accepted_at` instead, and add
//! each notification to a table in which it waits until it has been final for long enough.

use std::time::Duration;

use uuid::Uuid;

use super::tombstone::ErasedContent;
use crate::advisory_locks;
use crate::claim::content::{hash, hash_with_ids, read_content};
use crate::transition::{DoubtAfter, Move};
use crate::{Ledger, LedgerError, count, seconds};
use nuncio_domain::phase::Phase;

/// Rows of all channels that one scan passes.
const SCAN: i64 = 5000;

/// Contents in memory at once. Each may have 256 KiB.
const PAGE: i64 = 100;

/// Nearly every row is committed this soon after its `accepted_at`.
const SCAN_LAG: Duration = Duration::from_secs(1);

/// No commit was seen to take nearly this long.
const SWEEP_LAG: Duration = Duration::from_mins(5);

impl Ledger {
    /// Closes a page of these channels' parked notifications that have expired. They can no longer be resent, and would
    /// keep their content for ever. Returns whether there may be more.
    pub async fn close_expired_parked(&self, channels: &[String]) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "select id, attempt from entry
             -- One with a receipt is about to be marked as sent.
             where parked_at is not null and channel = any($1) and expires_at <= now() and delivery is null
             order by parked_at limit $2",
            channels,
            PAGE,
        );
        let rows = self.fetch_all(query).await?.into_iter();
        let detail = "expired while parked, closed so that keep_content can erase it";
        let moves: Vec<Move> = rows
            .flat_map(|row| {
                Move::new(
                    row.id,
                    count(row.attempt),
                    Phase::Parked,
                    Phase::Unconfirmed,
                )
            })
            .map(|close| close.doubt(DoubtAfter::Kept))
            .map(|close| close.note("worker", "decision", detail.to_owned()))
            .collect();
        Ok(!self.apply(&moves).await?.is_empty())
    }

    /// Erases the bodies that last arrived in a queue's quarantine at least `age` ago. Examines up to `limit`, and returns
    /// their number. The messages stay held, so their finding lasts until an operator has seen it.
    ///
    /// A body with its own `send_at` or `expires_at` may be valid for longer, and is spared for good. It may be
    /// malformed, so it is searched instead of parsed.
    pub async fn erase_quarantined_bodies(
        &self,
        queue: &str,
        age: Duration,
        limit: u32,
    ) -> Result<u64, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with due as (
                select id, encode(body, 'escape') !~ '"(send|expires)_at"\s*:\s*"' as has_expired
                from quarantine
                where queue = $1 and is_erasable and octet_length(body) > 0
                    and last_at < now() - make_interval(secs => $2)
                limit $3 for update skip locked
             ), erased as (
                update quarantine set body = '', routing_key = null, attributes = null, headers = null, recipients = null
                where id = any(array(select id from due where has_expired))
             ), spared as (
                update quarantine set is_erasable = false where id = any(array(select id from due where not has_expired))
             )
             select count(*) as "examined!" from due"#,
            queue,
            seconds(age),
            i64::from(limit),
        );
        Ok(self.fetch_one(query).await?.unsigned_abs())
    }

    /// Whether [`Ledger::erase_expired_content`] has anything to do for each channel, in the given order.
    pub async fn has_expired_content(
        &self,
        channels: &[(&str, Duration)],
    ) -> Result<Vec<bool>, LedgerError> {
        let names: Vec<&str> = channels.iter().map(|(name, _)| *name).collect();
        let keeps: Vec<f64> = channels.iter().map(|(_, keep)| seconds(*keep)).collect();
        let query = sqlx::query_scalar!(
            r#"select coalesce(
                (select min(check_from) from content_expiry where channel = c.name) <= now() - make_interval(secs => c.keep)
                or (select min(accepted_at) from entry where accepted_at > coalesce(
                        (select position from content_cursor where channel = c.name and not is_sweep),
                        now() - make_interval(secs => c.keep + $4)))
                    < now() - make_interval(secs => c.keep + $3)
                or (select min(accepted_at) from entry where accepted_at > coalesce(
                        (select position from content_cursor where channel = c.name and is_sweep), '-infinity'))
                    < now() - make_interval(secs => c.keep + $4), false) as "has_work!"
             from unnest($1::text[], $2::float8[]) with ordinality c(name, keep, number)
             order by c.number"#,
            &names as &[&str],
            &keeps,
            seconds(SCAN_LAG),
            seconds(SWEEP_LAG),
        );
        self.fetch_all(query).await
    }

    /// Erases a page of a channel's notifications that have been final for `keep`. Returns whether there may be more.
    /// Any number of processes may call it at once.
    pub async fn erase_expired_content(
        &self,
        channel: &str,
        keep: Duration,
    ) -> Result<bool, LedgerError> {
        let mut is_behind = self.scan_for_content(channel, keep, false).await?;
        let has_more = self.erase_page(channel, keep).await?;
        // The sweep also covers a ledger's older rows, which must not all queue up before recent ones.
        if !has_more {
            is_behind |= self.scan_for_content(channel, keep, true).await?;
        }
        Ok(has_more || is_behind)
    }

    /// Advances a cursor. Returns whether the page was full, or the sweep added rows. Other new rows do not count:
    /// under steady traffic there are always some, and each erasure has a high fixed cost.
    async fn scan_for_content(
        &self,
        channel: &str,
        keep: Duration,
        is_sweep: bool,
    ) -> Result<bool, LedgerError> {
        let lag = keep + if is_sweep { SWEEP_LAG } else { SCAN_LAG };
        let query = sqlx::query_scalar!(
            r#"
            with start as (
                select coalesce(
                    (select position from content_cursor where channel = $1 and is_sweep = $2),
                    case when $2 then '-infinity' else now() - make_interval(secs => $4) end) as position
                where pg_try_advisory_xact_lock($6, hashtext($1))
            ), page as (
                -- The cursor stops at a row, so that it stays put while a backup is restored into an empty ledger.
                select max(accepted_at) as last, count(*) as rows from (
                    select accepted_at from entry
                    where accepted_at > (select position from start)
                        and accepted_at < now() - make_interval(secs => $3)
                    order by accepted_at limit $5) next
            ), added as (
                insert into content_expiry (notification_id, channel, check_from)
                select id, channel, accepted_at from entry
                where accepted_at > (select position from start) and accepted_at <= (select last from page)
                    and channel = $1 and recipient <> no_recipient() and not is_content_erased(content)
                on conflict do nothing
                returning 1
            ), advanced as (
                insert into content_cursor as c (channel, is_sweep, position)
                select $1, $2, last from page where last is not null
                on conflict (channel, is_sweep) do update set position = greatest(c.position, excluded.position)
            )
            select rows = $5 or $2 and exists (select from added) as "has_more!" from page"#,
            channel,
            is_sweep,
            seconds(lag),
            seconds(keep + SWEEP_LAG),
            SCAN,
            advisory_locks::CONTENT_CURSOR,
        );
        self.fetch_one(query).await
    }

    async fn erase_page(&self, channel: &str, keep: Duration) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            r#"
            with page as (
                select notification_id from content_expiry
                where channel = $1 and check_from <= now() - make_interval(secs => $2)
                order by check_from limit $3 for update skip locked
            ), checked as (
                select notification_id as id, n.attempt, n.recipient, n.content, n.accepted_at, n.settled_at,
                    coalesce(n.recipient = no_recipient() or is_content_erased(n.content), true) as is_done,
                    n.settled_at <= now() - make_interval(secs => $2) as is_due
                from page left join lateral (select * from notification where id = notification_id offset 0) n on true
            ), done as (
                delete from content_expiry x using checked c where x.notification_id = c.id and c.is_done
            ), postponed as (
                update content_expiry x set check_from = case
                    -- A lease, in case this process dies.
                    when c.is_due then now() - make_interval(secs => $2) + interval '30 seconds'
                    -- An open one is checked less often the longer it waits.
                    else coalesce(c.settled_at, greatest(now(), now() - make_interval(secs => $2)
                        + least(greatest((now() - c.accepted_at) / 10, interval '1 second'), interval '1 hour'))) end
                from checked c where x.notification_id = c.id and not c.is_done
            )
            select id as "id!", attempt as "attempt?", recipient as "recipient?",
                case when is_due and not is_done then content end as "content?"
            from checked"#,
            channel,
            seconds(keep),
            PAGE,
        );
        let rows = self.fetch_all(query).await?;
        let is_full = i64::try_from(rows.len()) == Ok(PAGE);
        let due = rows.into_iter();
        let due = due.filter_map(|row| Some((row.id, row.attempt?, row.recipient?, row.content?)));
        let due: Vec<_> = due.collect();
        if due.is_empty() {
            return Ok(is_full);
        }
        self.guard_erased_text().await?;
        let key = self.list_key().await?;
        let (ids, attempts): (Vec<Uuid>, Vec<i32>) = due.iter().map(|row| (row.0, row.1)).unzip();
        let mut text_hashes: Vec<Vec<u8>> = Vec::new();
        let erased = due.iter().map(|(_, _, to, stored)| {
            // Undecodable content is erased too. A repeat of its message is then a key conflict.
            let content = read_content(stored).unwrap_or_default();
            text_hashes.push(hash(to, &content).into());
            text_hashes.extend(hash_with_ids(to, &content).map(Vec::from));
            ErasedContent::of(&key, to, content).stored()
        });
        let erased: Vec<Vec<u8>> = erased.collect();
        self.run(async |connection| {
            sqlx::query!(
                "with erased as (
                    update entry e set content = u.content, request_hash = erased_request_hash(), last_text = null
                    from unnest($1::uuid[], $2::int[], $3::bytea[]) as u(id, attempt, content)
                    -- An operator may have resent it since it was read.
                    where e.id = any($1) and e.id = u.id and e.attempt = u.attempt and e.recipient <> no_recipient()
                        and e.due_at is null and e.phase not in ('queued', 'parked')
                    returning e.id
                 ), done as (
                    delete from content_expiry x using erased where x.notification_id = erased.id
                 )
                 select release_attachments(array(select id from erased)),
                    scrub_erased(array(select id from erased), $4, $5, $6)::text",
                &ids,
                &attempts,
                &erased,
                &text_hashes,
                key.inner(),
                key.outer(),
            )
            .fetch_one(connection)
            .await
        })
        .await?;
        Ok(is_full)
    }
}
