//! Fills the working tables of a run. Every statement is idempotent, so that a resumed run can repeat it.
//!
//! A notification has one position in a run, which its records share. The position is derived from the recipient, so
//! one that has been erased keeps the position at which it was already staged: see
//! `migrations/long/reconcile_row_notification.sql`.

use std::collections::HashMap;
use std::ops::Range;

use chrono::{DateTime, Utc};
use serde::Serialize;
use uuid::Uuid;

use super::pages::END_POSITION;
use super::runs::RunClaim;
use crate::{Ledger, LedgerError, to_usize};
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::stored_text::LINE_IDENTITY;

/// Entries scanned per statement.
const SCAN_PAGE: i64 = 10_000;

/// The statements among which [`Ledger::stage_new_owners`] divides a run, so that millions of records cause no timeout.
const OWNER_PAGES: i64 = 16;

/// The notifications to compare with a provider's log.
#[derive(Clone, Copy, Debug)]
pub struct RowSelection<'a> {
    pub provider: &'a str,
    /// Channels whose notifications may be in its log although they name another provider.
    pub channels: &'a [String],
    /// The period of their requests.
    pub period: &'a Range<DateTime<Utc>>,
    /// The end of the scan. After the period, it finds only what was published again after a gap.
    pub accepted_by: DateTime<Utc>,
}

/// The result of scanning a page of entries.
#[derive(Clone, Copy, Debug)]
pub struct ScannedPage {
    /// Where the next page starts. `None` after the last.
    pub next: Option<DateTime<Utc>>,
    /// The earliest acceptance of a notification that was requested in the period or later, or still can be.
    pub earliest: Option<DateTime<Utc>>,
}

/// A record to stage. No string may contain a NUL.
#[derive(Clone, Debug, Serialize)]
pub struct NewRecord {
    /// The provider's id, or a substitute. If several messages can have one id, a second line tells them apart.
    pub identity: String,
    /// Whether `identity` starts with the provider's id.
    pub has_id: bool,
    /// It is from a relay's log, where an id does not identify a notification. Its recipient and text are kept, and the id
    /// only places a record that has no recipient.
    pub is_relayed: bool,
    /// See [`nuncio_domain::evidence::log_record::LogRecord::rejected`].
    pub is_rejected: bool,
    /// The send key.
    pub reference: Option<Uuid>,
    /// The notification that the send key names.
    pub named: Option<Uuid>,
    /// In lower case.
    pub recipient: Option<String>,
    /// The text or subject.
    pub content: Option<String>,
    pub sender: Option<String>,
    pub at: DateTime<Utc>,
    /// See [`Delivery::as_str`].
    pub delivery: Option<&'static str>,
    pub error_code: Option<String>,
    /// See [`nuncio_domain::evidence::receipt::FailureCause`].
    pub cause: Option<&'static str>,
    /// The recipient has opted out.
    pub opted_out: bool,
    /// SMS segments.
    pub segments: Option<u16>,
    /// The price, in millionths.
    pub cost_micros: Option<i64>,
    pub currency: Option<String>,
}

impl Ledger {
    /// Stages the selected notifications among the next page of those accepted after `after`.
    ///
    /// Request times have no index, and a scheduled notification may have been accepted long before its request.
    pub async fn stage_rows(
        &self,
        claim: RunClaim,
        selection: RowSelection<'_>,
        after: DateTime<Utc>,
    ) -> Result<ScannedPage, LedgerError> {
        let query = sqlx::query_as!(
            ScannedPage,
            r#"
            with bound as (
                select (select accepted_at from entry where accepted_at > $7 and accepted_at <= $9
                    order by accepted_at offset $8 limit 1) as at
            ), page as (
                select id, recipient, channel, provider, provider_id, accepted_at,
                    -- One that is due may be sent while the log is listed.
                    last_request_at >= $5 or due_at <= $6 as is_requested
                from notification
                where accepted_at > $7 and accepted_at <= coalesce((select at from bound), $9)
                    and (accepted_at <= $6 or first_request_at <= $6)
                    and (last_request_at >= $5 or due_at is not null or waits_since is not null)
            ), staged as (
                insert into reconcile_row (run, notification_id, position, provider_id)
                select $1, id, reconcile_position(recipient, id::text), case when provider = $3 then provider_id end
                from page
                where is_requested and (provider = $3 or channel = any($4))
                    and (recipient <> no_recipient() or (
                        select position from reconcile_row
                        where uuid_send(notification_id) = uuid_send(page.id) and (run = $1) is true
                            and ctid is not null limit 1) is null)
                    and exists (select from reconcile_run where id = $1 and owner = $2)
                on conflict do nothing
            )
            select (select at from bound) as "next?", (select min(accepted_at) from page) as "earliest?"
            "#,
            claim.id,
            claim.owner,
            selection.provider,
            selection.channels,
            selection.period.start,
            selection.period.end,
            after,
            SCAN_PAGE,
            selection.accepted_by,
        );
        self.fetch_one(query).await
    }

    /// Gives the staged records whose send key named no notification to those that have arrived since, and stages them.
    pub async fn stage_new_owners(&self, claim: RunClaim) -> Result<(), LedgerError> {
        let width = END_POSITION / OWNER_PAGES;
        for page in 0..OWNER_PAGES {
            let query = sqlx::query!(
                "with named as (
                    update reconcile_record r set owner = e.id, recipient = null, content = null,
                        position = reconcile_position(e.recipient, e.id::text)
                    from entry e
                    where r.run = $1 and r.position >= $2 and r.position < $3 and r.owner is null
                        and e.id = send_key(r.reference, 1) and e.recipient <> no_recipient()
                        and not is_reused_key(e.recipient, e.accepted_at, e.doubt_generation, r.recipient, r.at)
                    returning r.owner, r.position
                 )
                 insert into reconcile_row (run, notification_id, position)
                 select $1, owner, position from named on conflict do nothing",
                claim.id,
                page * width,
                (page + 1) * width,
            );
            self.execute(query).await?;
        }
        Ok(())
    }

    /// Stages the notifications with a delivery resend in the period. Their own request may be a day older.
    pub async fn stage_delivery_resends(
        &self,
        claim: RunClaim,
        selection: RowSelection<'_>,
    ) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "insert into reconcile_row (run, notification_id, position)
             select $1, e.id, reconcile_position(e.recipient, e.id::text)
             from provider_request r join entry e on e.id = r.notification_id
             where r.recorded_at between $4::timestamptz - interval '2 days' and $5
                and r.resend_reason is not null and r.provider = $3 and r.ended_at >= $4
                and e.last_request_at < $4 and e.recipient <> no_recipient()
                and exists (select from reconcile_run where id = $1 and owner = $2)
             on conflict do nothing",
            claim.id,               // $1
            claim.owner,            // $2
            selection.provider,     // $3
            selection.period.start, // $4
            selection.period.end,   // $5
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Stages records with distinct identities, and the notifications that they name. A record is merged with an
    /// earlier one of the same identity.
    ///
    /// Returns the records that it has staged without their recipient and text, because `forget` has erased those: for
    /// each its identity in the run, and its index.
    pub async fn stage_records(
        &self,
        claim: RunClaim,
        provider: &str,
        records: &[NewRecord],
    ) -> Result<Vec<(String, usize)>, LedgerError> {
        let erasures = self.erasures_covering(records).await?;
        let (erased, erased_until): (Vec<_>, Vec<_>) = erasures.clone().into_iter().unzip();
        let key = if erased.is_empty() {
            None
        } else {
            Some(self.list_key().await?)
        };
        // Serializing strings and numbers cannot fail.
        let json = serde_json::to_string(records).unwrap_or_default();
        let query = sqlx::query!(
            r#"
            with linked as (
                select u.*, o.id as owner, erased.until is not null as is_withheld,
                    -- Without an id or a reference, it is a hash of recipient and text.
                    case when erased.until is not null and not (u.has_id or u.reference is not null or starts_with(u.identity, $10))
                        then encode(suppression_hash(u.identity, $6, $7), 'hex') else u.identity end as staged_identity,
                    coalesce(
                        (select position from reconcile_row
                         where o.is_erased and uuid_send(notification_id) = uuid_send(o.id) and (run = $1) is true
                            and ctid is not null limit 1),
                        o.position, reconcile_position(u.recipient, u.identity)) as position
                from rows from (json_to_recordset($4::text::json) as (
                    identity text, has_id bool, is_rejected bool, reference uuid, named uuid, recipient text,
                    content text, sender text, at timestamptz, delivery text, error_code text, opted_out bool,
                    segments int, cost_micros bigint, currency text, is_relayed bool, cause text)) with ordinality u
                cross join lateral (select u.has_id and (not u.is_relayed or u.recipient is null) as by_id) search
                left join lateral (
                    select id, reconcile_position(recipient, id::text) as position,
                        recipient = no_recipient() as is_erased
                    from entry where id = u.named
                        and not is_reused_key(recipient, accepted_at, doubt_generation, u.recipient, u.at)
                    union all
                    -- "is true" keeps the planner from using the primary key, which would read the whole run.
                    select notification_id, position, false from reconcile_row
                    where by_id and provider_id = split_part(u.identity, chr(10), 1) and (run = $1) is true
                    union all
                    select e.id, reconcile_position(e.recipient, e.id::text), e.recipient = no_recipient()
                    from message_owners($3, split_part(u.identity, chr(10), 1), u.recipient) e where by_id
                    limit 1
                ) o on true
                cross join lateral (
                    select case when o.id is null or u.is_relayed then suppression_hash(u.recipient, $6, $7) end as hash
                    offset 0) stored
                left join unnest($8::bytea[], $9::timestamptz[]) erased(recipient, until)
                    on erased.recipient = stored.hash and u.at <= erased.until
                where exists (select from reconcile_run where id = $1 and owner = $2)
            ), named as (
                insert into reconcile_row (run, notification_id, position)
                select $1, owner, position from linked where owner is not null
                on conflict do nothing
            ), staged as (
                insert into reconcile_record as r (run, identity, position, has_id, is_rejected, reference, owner,
                    recipient, content, sender, at, delivery, delivery_at, error_code, opted_out_at, segments,
                    cost_micros, currency, cause)
                select $1, staged_identity, position, has_id, is_rejected, reference, owner,
                    case when not is_withheld and (owner is null or is_relayed) then recipient end,
                    case when not is_withheld and (owner is null and recipient is not null or is_relayed) then content end,
                    sender, at, delivery, at, error_code, case when opted_out then at end, segments, cost_micros, currency,
                    case when delivery = 'undelivered' then cause end
                from linked
                on conflict (identity, run) do update set
                    position = case when r.owner is null and (excluded.owner is not null
                            or r.recipient is null and excluded.position <> reconcile_position(null, r.identity))
                        then excluded.position else r.position end,
                    is_rejected = r.is_rejected and excluded.is_rejected,
                    reference = coalesce(r.reference, excluded.reference),
                    owner = coalesce(r.owner, excluded.owner),
                    recipient = case when coalesce(r.owner, excluded.owner) is null
                        then coalesce(r.recipient, excluded.recipient) end,
                    content = case when coalesce(r.owner, excluded.owner) is null
                        then coalesce(r.content, excluded.content) end,
                    sender = coalesce(r.sender, excluded.sender),
                    at = least(r.at, excluded.at),
                    -- The highest status, and its latest event. The type has another order.
                    (delivery, delivery_at, error_code) = (
                        select * from (values
                            (r.delivery, r.delivery_at, r.error_code),
                            (excluded.delivery, excluded.delivery_at, excluded.error_code)) as v(delivery, at, code)
                        order by array_position($5, v.delivery::delivery) desc nulls last, v.at desc limit 1),
                    opted_out_at = greatest(r.opted_out_at, excluded.opted_out_at),
                    segments = coalesce(excluded.segments, r.segments),
                    cost_micros = coalesce(excluded.cost_micros, r.cost_micros),
                    currency = coalesce(excluded.currency, r.currency),
                    -- The causes that forbid a resend sort first.
                    cause = least(r.cause, excluded.cause)
            )
            select staged_identity as "identity!", ordinality - 1 as "index!" from linked where is_withheld
            "#,
            claim.id,                          // $1
            claim.owner,                       // $2
            provider,                          // $3
            json,                              // $4
            &Delivery::ALL as &[Delivery],     // $5
            key.as_ref().map(|it| it.inner()), // $6
            key.as_ref().map(|it| it.outer()), // $7
            &erased,                           // $8
            &erased_until,                     // $9
            LINE_IDENTITY,                     // $10
        );
        let withheld = query.map(|row| (row.identity, to_usize(row.index)));
        let withheld = self.fetch_all(withheld).await?;
        // A `forget` during the insert has not seen these records.
        let mut latest = self.erasures_covering(records).await?;
        latest.retain(|hash, _| !erasures.contains_key(hash));
        if !latest.is_empty() {
            let key = self.list_key().await?;
            for to in records.iter().filter_map(|it| it.recipient.as_deref()) {
                if latest.remove(&key.hash(to)).is_some() {
                    self.staged_records_of(to, true).await?;
                }
            }
        }
        Ok(withheld)
    }

    /// The hashes of the forgotten recipients whose records can be among these, each with the time of its last possible
    /// record. That is a day after the erasure, because a record may be dated when it left the provider's queue.
    async fn erasures_covering(
        &self,
        records: &[NewRecord],
    ) -> Result<HashMap<Vec<u8>, DateTime<Utc>>, LedgerError> {
        let query = sqlx::query!(
            r#"select recipient, max(at) + interval '1 day' as "until!" from erasure
               where at + interval '1 day' >= $1 group by 1"#,
            records.iter().map(|it| it.at).min(),
        );
        let erasures = self.fetch_all(query.map(|row| (row.recipient, row.until)));
        Ok(HashMap::from_iter(erasures.await?))
    }

    /// Counts a recipient's records in the working state of all runs, and optionally erases their recipient and text.
    pub async fn staged_records_of(
        &self,
        recipient: &str,
        erase: bool,
    ) -> Result<i64, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"
            with found as (
                select identity, run from reconcile_record
                where run = any(array(select id from reconcile_run))
                    and position between reconcile_position($1, '') & ~4294967295
                        and reconcile_position($1, '') | 4294967295
                    and recipient = lower($1 collate "C")
            ), erased as (
                update reconcile_record r set recipient = null, content = null,
                    -- Without an id or a reference, it is a hash of recipient and text.
                    identity = case when r.has_id or r.reference is not null or starts_with(r.identity, $3)
                        then r.identity else gen_random_uuid()::text end
                from found where $2 and r.identity = found.identity and r.run = found.run
            )
            select count(*) as "count!" from found
            "#,
            recipient,
            erase,
            LINE_IDENTITY,
        );
        self.fetch_one(query).await
    }

    /// The earliest acceptance of an open notification that was requested since this time.
    pub async fn earliest_open_request(
        &self,
        since: DateTime<Utc>,
    ) -> Result<Option<DateTime<Utc>>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select min(accepted_at) from open_notification where attempt > 0 and last_request_at >= $1",
            since,
        );
        self.fetch_one(query).await
    }

    /// The time before which notifications may have been pruned.
    pub async fn pruned_before(&self) -> Result<Option<DateTime<Utc>>, LedgerError> {
        let query = sqlx::query_scalar!("select max(before) from forgotten");
        self.fetch_one(query).await
    }
}
