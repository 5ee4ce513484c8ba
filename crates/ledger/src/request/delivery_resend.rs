//! The queries of [delivery resends](nuncio_domain::request::delivery_resend).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use sqlx::Connection;
use uuid::Uuid;

use super::LockedRequests;
use crate::claim::content::{Undecodable, read_for_sending};
use crate::receipt::uptime::MAX_UPTIME_GAP;
use crate::{Ledger, LedgerError, seconds, to_deadline, to_usize};
use nuncio_domain::message::notification::Notification;
use nuncio_domain::request::delivery_resend::ResendLease;
use nuncio_domain::request::resend_wait::MAX_WAIT;

/// Rows per statement.
pub(super) const PAGE: i64 = 1000;

/// How far back a worker that has just started looks for overdue receipts.
const LOOKBACK: Duration = Duration::from_mins(10);

/// Which delivery resends a channel makes.
#[derive(Clone, Copy, Debug)]
pub struct ResendingChannel<'a> {
    pub name: &'a str,
    pub undelivered: bool,
    pub late: bool,
    pub has_spare: bool,
}

/// Accepted messages without a final receipt.
#[derive(Debug, Default)]
pub struct OverduePage {
    /// The id, provider and recipient of each.
    pub rows: Vec<(Uuid, String, String)>,
    /// Where the next page begins. `None` if nothing was accepted since the last one.
    pub position: Option<DateTime<Utc>>,
    pub has_more: bool,
}

/// A sent notification, read for its resend.
pub struct SentNotification {
    pub notification: Notification,
    /// If set, no request may be built from it.
    pub undecodable: Option<Undecodable>,
    pub expires: Option<Instant>,
}

impl Ledger {
    /// Records the settings of these channels, and keeps the time of those that were already on.
    pub async fn set_resending_channels(
        &self,
        channels: &[ResendingChannel<'_>],
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into resending_channel as c (channel, undelivered_since, late_since, has_spare)
             select channel, case when undelivered then now() end, case when late then now() end, w.has_spare
             from unnest($1::text[], $2::bool[], $3::bool[], $4::bool[]) w(channel, undelivered, late, has_spare)
             left join resending_channel stored using (channel)
             where (undelivered or late or stored.channel is not null) and (undelivered, late, w.has_spare)
                is distinct from (undelivered_since is not null, late_since is not null, stored.has_spare)
             order by channel
             on conflict (channel) do update set
                undelivered_since = case when excluded.undelivered_since is not null then coalesce(c.undelivered_since, now()) end,
                late_since = case when excluded.late_since is not null then coalesce(c.late_since, now()) end,
                has_spare = excluded.has_spare",
            &channels.iter().map(|it| it.name).collect::<Vec<_>>() as &[&str],
            &channels.iter().map(|it| it.undelivered).collect::<Vec<_>>(),
            &channels.iter().map(|it| it.late).collect::<Vec<_>>(),
            &channels.iter().map(|it| it.has_spare).collect::<Vec<_>>(),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Whether this channel, or any, makes delivery resends.
    pub async fn has_resending_channel(&self, channel: Option<&str>) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select exists (select from resending_channel
                where coalesce(channel = $1, true) and coalesce(undelivered_since, late_since) is not null) as "found!""#,
            channel,
        );
        self.fetch_one(query).await
    }

    /// For each provider whose receipts nuncio can take now: since when it could without an interruption.
    pub async fn receipt_uptimes(&self) -> Result<HashMap<String, DateTime<Utc>>, LedgerError> {
        let query = sqlx::query!(
            "select provider, since from receipt_uptime where until > now() - make_interval(secs => $1)",
            seconds(MAX_UPTIME_GAP),
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows.map(|row| (row.provider, row.since)).collect())
    }

    /// The messages of these channels that were accepted after `position`, and have had no final receipt for `wait`
    /// although nuncio could take one all the time. Reads each acceptance once, and writes nothing.
    pub async fn overdue_receipts(
        &self,
        channels: &[&str],
        wait: Duration,
        position: Option<DateTime<Utc>>,
    ) -> Result<OverduePage, LedgerError> {
        let query = sqlx::query!(
            r#"with uptime as materialized (
                select provider, since, until - make_interval(secs => $2) as until
                from receipt_uptime where until > now() - make_interval(secs => $6)
             ), page as materialized (
                select min(at) as first, max(at) as last, count(*) = $5 as has_more from (
                    select at from provider_message
                    where at > greatest($3, now() - make_interval(secs => $2 + $4))
                        and at <= (select min(until) from uptime)
                    order by at limit $5) next
             )
             select last, has_more as "has_more!", id as "id?", provider as "provider?", recipient as "recipient?"
             from page left join lateral (
                select e.id, e.provider, e.recipient
                from provider_message m, lateral (
                    select id, channel, provider, provider_id, recipient, delivery, first_request_at, accepted_at
                    from entry where id = m.notification_id offset 0) e
                where m.at between first and last and e.channel = any($1)
                    and coalesce(e.provider_id = m.provider_id, true)
                    and coalesce(e.delivery in ('accepted', 'forwarded'), true)
                    -- Not `m.at`: a lookup may find the id long after its receipt was missed.
                    and coalesce(e.first_request_at, e.accepted_at) >= (select since from uptime where provider = e.provider)
                offset 0) overdue on true"#,
            channels as &[&str],     // $1
            seconds(wait),           // $2
            position,                // $3
            seconds(LOOKBACK),       // $4
            PAGE,                    // $5
            seconds(MAX_UPTIME_GAP), // $6
        );
        let mut page = OverduePage::default();
        for row in self.fetch_all(query).await? {
            (page.position, page.has_more) = (row.last, row.has_more);
            if let (Some(id), Some(provider), Some(recipient)) =
                (row.id, row.provider, row.recipient)
            {
                page.rows.push((id, provider, recipient));
            }
        }
        Ok(page)
    }

    /// The resends that are due, up to a limit for each channel, with the index of their channel.
    pub async fn due_resends(
        &self,
        limits: &[(&str, usize)],
        except: &[Uuid],
    ) -> Result<Vec<(usize, Uuid)>, LedgerError> {
        let (names, limits): (Vec<&str>, Vec<i64>) = limits
            .iter()
            .map(|(name, limit)| (*name, i64::try_from(*limit).unwrap_or(PAGE)))
            .unzip();
        let query = sqlx::query!(
            r#"select number - 1 as "index!", notification_id
             from unnest((select $1::text[]), (select $2::bigint[])) with ordinality c(name, capacity, number), lateral (
                select notification_id from provider_request
                where channel = c.name and due_at <= now() and notification_id <> all($3)
                    and (select true from entry where id = notification_id)
                order by due_at limit c.capacity) due"#,
            &names as &[&str],
            &limits,
            except,
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows
            .map(|row| (to_usize(row.index), row.notification_id))
            .collect())
    }

    /// Due resends that no worker will take: their channel has stopped resending, or has had no worker for a day.
    pub async fn abandoned_resends(&self) -> Result<Vec<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select notification_id from provider_request r
             where due_at <= now() and (select true from entry where id = notification_id)
                and (due_at < now() - make_interval(secs => $1) or not exists (select from resending_channel c
                    where c.channel = r.channel and coalesce(undelivered_since, late_since) is not null))
             limit $2",
            seconds(MAX_WAIT),
            PAGE,
        );
        self.fetch_all(query).await
    }

    /// Reads a notification for its resend.
    pub async fn sent_notification(
        &self,
        channel: &Arc<str>,
        id: Uuid,
    ) -> Result<SentNotification, LedgerError> {
        let started = Instant::now();
        let query = sqlx::query!(
            "select key, recipient, content, stream, seq, send_at, expires_at,
                extract(epoch from expires_at - now())::float8 as expires_in
             from entry where id = $1",
            id,
        );
        let row = self.fetch_one(query).await?;
        let (content, undecodable) = read_for_sending(&row.content);
        Ok(SentNotification {
            notification: Notification {
                id,
                channel: channel.clone(),
                key: row.key,
                to: row.recipient,
                content,
                send_at: row.send_at,
                expires_at: row.expires_at,
                occurred_at: None,
                stream: row.stream,
                seq: row.seq,
            },
            undecodable,
            expires: to_deadline(started, row.expires_in),
        })
    }

    /// Commits the claim of a leased resend, unless the ledger may have a gap that is not recorded yet. No request may
    /// be made on `false` or an error.
    pub async fn claim_resend(
        &self,
        id: Uuid,
        lease: &ResendLease,
        provider: &str,
        expects_receipt: bool,
    ) -> Result<bool, LedgerError> {
        let known = self.verified().await?;
        self.run(async |connection| {
            let mut transaction = connection.begin().await?;
            let is_known =
                sqlx::query_scalar!("select require_ledger($1)", known.heartbeat.identity);
            let is_known = is_known.fetch_one(&mut *transaction).await? == Some(true);
            let mut locked = LockedRequests::lock(&mut transaction, &[id]).await?;
            let requests = locked.edited.get_mut(&id).filter(|_| is_known);
            let is_claimed = requests
                .is_some_and(|requests| requests.claim_resend(lease, provider, expects_receipt));
            locked.store(&mut transaction).await?;
            transaction.commit().await?;
            Ok(is_claimed)
        })
        .await
    }

    /// Prevents any further claim of a resend for these notifications. Returns the sent ones that could have had one.
    pub(crate) async fn pin_delivery_resends(
        &self,
        ids: &[Uuid],
    ) -> Result<Vec<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"with open as (
                select id from entry e
                where id = any((select $1::uuid[])::uuid[]) and coalesce(delivery in ('accepted', 'forwarded'), true)
                    and (select true from resending_channel
                        where channel = e.channel and coalesce(undelivered_since, late_since) is not null limit 1)
                    and (select n.phase = 'sent' from notification n where n.id = e.id)
                -- The lock orders this with a claim.
                order by id for update
             ), pinned as (
                update entry set is_pinned = true where id = any(array(select id from open)) and is_pinned is null
             )
             select id as "id!" from open"#,
            ids,
        );
        self.fetch_all(query).await
    }
}
