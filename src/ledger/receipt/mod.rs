//! Recording delivery receipts on notifications.

pub mod unmatched;

use std::collections::HashMap;
use std::sync::Arc;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::{Ledger, LedgerError, count};
use crate::domain::evidence::receipt::{Delivery, Receipt};
use crate::domain::phase::Phase;
use crate::domain::stored_text::ERASED_DETAIL;

/// A receipt and its provider.
#[derive(Clone, Debug)]
pub struct IncomingReceipt {
    /// The provider's name in the configuration.
    pub provider: Arc<str>,
    pub receipt: Receipt,
}

/// A receipt's update to one row.
#[derive(Clone, Debug)]
pub struct DeliveryUpdate<'r> {
    pub id: Uuid,
    /// The reporting provider.
    pub provider: &'r str,
    /// The generation of the send key that it names, if it names one.
    pub generation: Option<u32>,
    /// The provider's message id, stored if the row has none.
    pub provider_id: Option<&'r str>,
    /// Stored only if it outranks the current status.
    pub delivery: Delivery,
    /// The provider's timestamp. Defaults to now.
    pub at: Option<DateTime<Utc>>,
    /// The provider's error code. Stored with a failure or deferral that outranks the current status.
    pub error_code: Option<&'r str>,
    /// The provider's message, stored likewise.
    pub text: &'r str,
}

/// A row's state after a receipt was recorded.
#[derive(Clone, Debug)]
pub struct ReceiptTarget {
    pub channel: String,
    pub recipient: String,
    /// The fencing token for a resulting transition.
    pub attempt: u32,
    pub phase: Phase,
    /// The receipt was not recorded, because it reports that an earlier provider did not deliver its copy.
    pub is_ignored: bool,
    /// An attempt's outcome is unknown.
    pub in_doubt: bool,
    /// A worker holds the claim, and its request may be in flight.
    pub held: bool,
    /// The provider of the last attempt.
    pub provider: String,
    /// That provider's message id.
    pub provider_id: Option<String>,
}

/// A receipt that belongs in a row's history.
#[derive(Clone, Debug)]
pub struct ReceiptHistoryEntry<'r> {
    pub id: Uuid,
    pub incoming: &'r IncomingReceipt,
    /// Its effect, as a metric label.
    pub result: &'static str,
    /// The provider's message id, if the row has another.
    pub second_id: Option<&'r str>,
    /// The line. `None` if a [`Move`](super::transition::Move) writes it.
    pub detail: Option<String>,
}

impl Ledger {
    /// Finds rows by provider message id. The result is keyed by (provider, message id).
    pub async fn find_by_provider_ids(
        &self,
        provider_ids: &[&str],
    ) -> Result<HashMap<(String, String), Uuid>, LedgerError> {
        let query = sqlx::query!(
            "select e.id, e.provider, m.provider_id
             from provider_message m join entry e on e.id = m.notification_id
             where m.provider_id = any((select $1::text[])::text[])",
            provider_ids as &[&str],
        );
        let rows = self.fetch_all(query).await?;
        let known = rows.into_iter();
        Ok(known
            .map(|row| ((row.provider, row.provider_id), row.id))
            .collect())
    }

    /// Applies at most one update per row in one idempotent statement, without changing phases. Returns the state of
    /// the rows that exist.
    ///
    /// A resend may have moved a row. The first receipt from an earlier provider then makes that the row's provider, if
    /// the row is in doubt. Its `undelivered` counts only if no other copy is sent or on its way.
    pub async fn record_deliveries(
        &self,
        updates: &[DeliveryUpdate<'_>],
    ) -> Result<HashMap<Uuid, ReceiptTarget>, LedgerError> {
        // Every batch locks rows in id order.
        let mut sorted: Vec<&DeliveryUpdate<'_>> = updates.iter().collect();
        sorted.sort_by_key(|update| update.id);
        let each = || sorted.iter();
        let ids: Vec<Uuid> = each().map(|t| t.id).collect();
        let providers: Vec<&str> = each().map(|t| t.provider).collect();
        let provider_ids: Vec<Option<&str>> = each().map(|t| t.provider_id).collect();
        let generations: Vec<_> = each().map(|t| t.generation.map(i64::from)).collect();
        let deliveries: Vec<Delivery> = each().map(|t| t.delivery).collect();
        let timestamps: Vec<Option<DateTime<Utc>>> = each().map(|t| t.at).collect();
        let codes: Vec<Option<&str>> = each().map(|t| t.error_code).collect();
        let texts = each().map(|t| {
            let is_deferral = t.delivery == Delivery::Forwarded && t.error_code.is_some();
            (t.delivery.is_failure() || is_deferral).then_some(t.text)
        });
        let failures: Vec<Option<&str>> = texts.collect();
        let query = sqlx::query!(
            r#"
            with u as (
                -- Subqueries keep the plan cached: see `schema::session`.
                select * from unnest(
                    (select $1::uuid[]), (select $2::text[]), (select $3::text[]), (select $4::delivery[]),
                    (select $5::timestamptz[]), (select $7::text[]), (select $8::text[]), (select $9::bigint[]))
                    as u(id, provider, provider_id, delivery, at, code, failure, generation)
            ), named as (
                -- Claims the record in the provider's log, in case no response names it.
                insert into provider_message (provider_id, notification_id, at)
                select u.provider_id, u.id, now() from u join notification n on n.id = u.id
                where u.provider_id is not null
                    and n.provider_id is null and n.provider = u.provider
            ), updated as (
                update entry n set
                    (delivery, delivery_at, last_text, provider, provider_id) = (
                        select case when is_new then u.delivery else n.delivery end,
                            case when is_new then coalesce(u.at, now()) else n.delivery_at end,
                            case when not is_new or n.recipient = no_recipient() then n.last_text
                                when f.failure is not null or n.delivery = 'undelivered'
                                    or n.delivery = 'forwarded' and f.can_defer then nullif(f.failure, '')
                                else n.last_text end,
                            sender,
                            coalesce(o.provider_id, n.provider_id, case when sender = u.provider then u.provider_id end)
                        from (select (n.possible_duplicates > 0 and u.generation < n.generation
                                -- Its first receipt has put it on the row, and the spare has yet to respond.
                                and (n.provider <> u.provider or n.phase = 'sending' and n.delivery is not null)
                            ) is true as is_earlier) a,
                            -- The type has another order.
                            lateral (select (array_position($6, u.delivery) <= array_position($6, n.delivery)) is not true
                                and not (is_earlier and u.delivery = 'undelivered'
                                    and n.phase not in ('parked', 'unconfirmed')) as is_new) b,
                            lateral (select case when is_earlier and is_new and n.delivery is null
                                and n.doubt_since is not null then u.provider else n.provider end as sender) c)
                from u join notification o on o.id = u.id
                -- Only an email can be deferred.
                cross join lateral (
                    select can_defer, case when u.delivery <> 'forwarded' or can_defer then u.failure end as failure
                    from (select strpos(o.recipient, '@') > 0
                        and o.phase not in ('failed', 'suppressed') as can_defer) kind) f
                where n.id = u.id
                returning n.id, n.channel, n.recipient, n.attempt, n.provider, n.provider_id, n.delivery, n.delivery_at, u.code,
                    f.failure is not null and n.delivery = u.delivery and n.delivery_at = coalesce(u.at, now())
                        and o.delivery is distinct from u.delivery as has_failed,
                    case when is_batch_claim(n.phase, n.due_at) and exists (
                            select from acceptance a where a.token = n.owner and n.id = any(a.ids))
                        then 'sent' else n.phase end as phase,
                    n.doubt_since is not null as in_doubt,
                    coalesce(n.phase = 'sending' and n.last_request_at > now()
                        and is_request_lease(n.due_at, n.last_request_at), false) as held
            ), explained as (
                insert into error_detail (notification_id, attempt, status, at, reason, code)
                select id, attempt, delivery, delivery_at,
                    case when delivery = 'forwarded' then 'deferred' else delivery::text end,
                    case when delivery <> 'forwarded' or code <> 'deferred' then code end
                from updated where has_failed
            )
            select id as "id!", channel as "channel!", recipient as "recipient!",
                attempt as "attempt!", provider as "provider!", provider_id, delivery is null as "is_ignored!",
                phase as "phase!: Phase", in_doubt as "in_doubt!", held as "held!"
            from updated
            "#,
            &ids,
            &providers as &[&str],
            &provider_ids as &[Option<&str>],
            &deliveries as &[Delivery],
            &timestamps as &[Option<DateTime<Utc>>],
            &Delivery::ALL as &[Delivery],
            &codes as &[Option<&str>],
            &failures as &[Option<&str>],
            &generations as &[Option<i64>],
        );
        let rows = self.fetch_all(query).await?;
        let targets = rows.into_iter().map(|row| {
            let target = ReceiptTarget {
                channel: row.channel,
                recipient: row.recipient,
                attempt: count(row.attempt),
                phase: row.phase,
                is_ignored: row.is_ignored,
                in_doubt: row.in_doubt,
                held: row.held,
                provider: row.provider,
                provider_id: row.provider_id,
            };
            (row.id, target)
        });
        Ok(targets.collect())
    }

    /// Up to `limit` parked notifications that a receipt proves sent, with their attempts for fencing.
    pub async fn parked_with_receipts(&self, limit: u32) -> Result<Vec<(Uuid, u32)>, LedgerError> {
        let query = sqlx::query!(
            "select id, attempt from entry
             where parked_at is not null and delivery is not null limit $1",
            i64::from(limit),
        );
        let rows = self.fetch_all(query).await?;
        let rows = rows.into_iter();
        Ok(rows.map(|row| (row.id, count(row.attempt))).collect())
    }

    /// Records the entries' codes, and adds the lines of those that are not repeats. A repeat has the same codes, and
    /// the history already quotes its provider's text and id. Earlier releases wrote no codes, so a line with the same
    /// text counts too.
    pub async fn add_receipt_history(
        &self,
        entries: &[ReceiptHistoryEntry<'_>],
    ) -> Result<(), LedgerError> {
        let receipts = || entries.iter().map(|entry| &entry.incoming.receipt);
        let ids: Vec<Uuid> = entries.iter().map(|entry| entry.id).collect();
        let providers: Vec<&str> = entries.iter().map(|e| &*e.incoming.provider).collect();
        let deliveries: Vec<Delivery> = receipts().map(|receipt| receipt.delivery).collect();
        let opted_out: Vec<bool> = receipts().map(|receipt| receipt.opted_out).collect();
        let results: Vec<&str> = entries.iter().map(|entry| entry.result).collect();
        let texts: Vec<&str> = receipts().map(|receipt| &*receipt.text).collect();
        let second_ids: Vec<Option<&str>> = entries.iter().map(|e| e.second_id).collect();
        let details: Vec<Option<&str>> = entries.iter().map(|e| e.detail.as_deref()).collect();
        let query = sqlx::query!(
            "with received as (
                select distinct u.*, n.attempt,
                    -- A provider's text may name the recipient, or quote the content.
                    case when n.recipient = no_recipient() then $9
                        when is_content_erased(n.content) then without_provider_text('receipt', u.detail)
                        else u.detail end as line,
                    exists (select from receipt_code c where c.notification_id = u.id
                        and (c.provider, c.delivery, c.opted_out, c.result)
                            = (u.provider, u.delivery::text, u.opted_out, u.result)) as is_known
                from unnest($1::uuid[], $2::text[], $3::delivery[], $4::bool[], $5::text[], $6::text[],
                            $7::text[], $8::text[])
                    as u(id, provider, delivery, opted_out, result, text, second_id, detail)
                join entry n on n.id = u.id
             ), coded as (
                insert into receipt_code (notification_id, provider, delivery, opted_out, result)
                select distinct id, provider, delivery::text, opted_out, result from received where not is_known
             )
             insert into history (notification_id, attempt, actor, event, detail)
             select distinct id, attempt, 'receipts', 'receipt', line from received r
             where r.detail is not null and not exists (
                select from history h where h.notification_id = r.id and h.event = 'receipt' and (h.detail = line
                    or is_known and (text = '' or strpos(h.detail, '(' || text || ')') > 0)
                        and strpos(h.detail, coalesce(second_id, '')) > 0))",
            &ids,
            &providers as &[&str],
            &deliveries as &[Delivery],
            &opted_out,
            &results as &[&str],
            &texts as &[&str],
            &second_ids as &[Option<&str>],
            &details as &[Option<&str>],
            ERASED_DETAIL,
        );
        self.execute(query).await?;
        Ok(())
    }
}
