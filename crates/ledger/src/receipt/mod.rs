//! Recording delivery receipts on notifications.

mod delivery;
mod success;
pub mod unmatched;
pub mod uptime;

use std::collections::HashMap;
use std::sync::Arc;

use uuid::Uuid;

pub(super) use self::delivery::write_deliveries;
pub use self::delivery::{DeliveryUpdate, ReceiptTarget, RecordedReceipts};
use super::{Ledger, LedgerError, count};
use nuncio_domain::evidence::receipt::{Delivery, Receipt};
use nuncio_domain::stored_text::{ERASED_DETAIL, receipt_quote};
use nuncio_settings::ledger::ChannelReceiptRules;

/// A receipt and its provider.
#[derive(Clone, Debug)]
pub struct IncomingReceipt {
    /// The provider's name in the configuration.
    pub provider: Arc<str>,
    pub receipt: Receipt,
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

/// What decided which of its channel's providers a notification could use.
pub struct MessageRouting {
    pub id: Uuid,
    pub channel: String,
    pub recipient: String,
    /// The providers that have refused this message rather than the account.
    pub refused_by: Vec<String>,
}

impl Ledger {
    /// The rules of each channel of the configuration that opened this handle.
    #[must_use]
    pub fn receipt_rules(&self) -> &[ChannelReceiptRules] {
        &self.receipt_rules
    }

    /// The routing of those of these notifications that exist.
    pub async fn message_routing(&self, ids: &[Uuid]) -> Result<Vec<MessageRouting>, LedgerError> {
        let query = sqlx::query_as!(
            MessageRouting,
            r#"select id as "id!", channel as "channel!", recipient as "recipient!",
                array(select r.provider from refusal r where notification_id = e.id
                    and (not names_account or strikes > 0)) as "refused_by!"
             from entry e where id = any((select $1::uuid[])::uuid[])"#,
            ids,
        );
        self.fetch_all(query).await
    }

    /// Finds rows by provider message id. The result is keyed by (provider, message id).
    pub async fn find_by_provider_ids(
        &self,
        provider_ids: &[&str],
    ) -> Result<HashMap<(String, String), Uuid>, LedgerError> {
        let query = sqlx::query!(
            r#"select e.id as "id!", e.provider as "provider!", m.provider_id as "provider_id!"
             -- A join that was planned on empty tables would scan all provider ids for each notification.
             from provider_message m cross join lateral (
                select id, provider from entry where id = m.notification_id offset 0) e
             where m.provider_id = any((select $1::text[])::text[])
             union all
             select notification_id, provider, provider_id from provider_request
             where provider_id = any((select $1::text[])::text[])"#,
            provider_ids as &[&str],
        );
        let rows = self.fetch_all(query).await?;
        let known = rows.into_iter();
        Ok(known
            .map(|row| ((row.provider, row.provider_id), row.id))
            .collect())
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
    /// the history already quotes its provider's text and id. An identical line is never added twice, which covers
    /// erased histories.
    ///
    /// A repeat that reaches another process at the same moment may add a second line. No decision counts these lines,
    /// so that is cheaper than a lock on every batch.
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
        let texts: Vec<String> = receipts().map(|one| receipt_quote(&one.text)).collect();
        let second_ids: Vec<Option<&str>> = entries.iter().map(|e| e.second_id).collect();
        let details: Vec<Option<&str>> = entries.iter().map(|e| e.detail.as_deref()).collect();
        let query = sqlx::query!(
            "with received as (
                select distinct u.*, n.attempt, n.first_request_at,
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
             ), redated as (
                -- An operator's resend has failed in the same way, and searches by time must find that.
                update receipt_code c set at = now() from received r
                where c.notification_id = any(array(select id from received where is_known))
                    and (c.notification_id, c.provider, c.delivery, c.opted_out, c.result)
                        = (r.id, r.provider, r.delivery::text, r.opted_out, r.result)
                    and c.at < r.first_request_at
             ), coded as (
                insert into receipt_code (notification_id, provider, delivery, opted_out, result)
                select distinct id, provider, delivery::text, opted_out, result from received where not is_known
                order by 1, 2, 3, 4, 5 on conflict (notification_id, provider, delivery, opted_out, result) do nothing
             )
             insert into history (notification_id, attempt, actor, event, detail)
             select distinct id, attempt, 'receipts', 'receipt', line from received r
             where r.detail is not null and not exists (
                select from history h where h.notification_id = r.id and h.event = 'receipt' and (h.detail = line
                    or is_known and strpos(h.detail, text) > 0 and strpos(h.detail, coalesce(second_id, '')) > 0))",
            &ids,
            &providers as &[&str],
            &deliveries as &[Delivery],
            &opted_out,
            &results as &[&str],
            &texts,
            &second_ids as &[Option<&str>],
            &details as &[Option<&str>],
            ERASED_DETAIL,
        );
        self.execute(query).await?;
        Ok(())
    }
}
