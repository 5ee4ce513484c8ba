//! Receipts that match no notification yet.
//!
//! nuncio finds a receipt's notification by the send key, or by the provider's id for the message. A receipt can arrive
//! before the worker has recorded that id, so nuncio keeps it and matches it later. If it still matches nothing after a
//! day, nuncio assumes that another application sent the message. Such a receipt stays in the table `receipt` for a
//! week.

use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::IncomingReceipt;
use crate::named_query::named_query;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::evidence::receipt::{Delivery, FailureCause, Receipt, ReceiptScope};
use nuncio_domain::message::identity::notification_of;

impl Ledger {
    /// Stores unmatched receipts, except those that identify no message. A retry may store duplicates, which is harmless.
    pub async fn store_unmatched_receipts(
        &self,
        unknown: &[&IncomingReceipt],
    ) -> Result<(), LedgerError> {
        let names_one = |of: &&&IncomingReceipt| {
            let receipt = &of.receipt;
            receipt.reference.is_some() || receipt.provider_id.is_some()
        };
        let each = || unknown.iter().filter(names_one);
        let ids: Vec<Option<Uuid>> = each()
            .map(|of| of.receipt.reference.map(notification_of))
            .collect();
        let providers: Vec<&str> = each().map(|of| &*of.provider).collect();
        let provider_ids: Vec<Option<&str>> =
            each().map(|of| of.receipt.provider_id.as_deref()).collect();
        let deliveries: Vec<Delivery> = each().map(|of| of.receipt.delivery).collect();
        let opted_out: Vec<bool> = each().map(|of| of.receipt.opted_out).collect();
        let timestamps: Vec<Option<DateTime<Utc>>> = each().map(|of| of.receipt.at).collect();
        let texts: Vec<&str> = each().map(|of| &*of.receipt.text).collect();
        let codes: Vec<Option<&str>> = each().map(|of| of.receipt.error_code.as_deref()).collect();
        let causes: Vec<Option<&str>> = each()
            .map(|of| {
                let is_undelivered = of.receipt.delivery == Delivery::Undelivered;
                let cause = of.receipt.cause.filter(|_| is_undelivered);
                cause.map(FailureCause::as_str)
            })
            .collect();
        let blames_account: Vec<bool> = each()
            .map(|of| of.receipt.beyond == ReceiptScope::Account)
            .collect();
        let query = named_query!(
            "store unmatched receipts",
            {
                "ids": "uuid[]" = &ids as &[Option<Uuid>],
                "providers": "text[]" = &providers as &[&str],
                "provider_ids": "text[]" = &provider_ids as &[Option<&str>],
                "deliveries": "delivery[]" = &deliveries as &[Delivery],
                "opted_out": "bool[]" = &opted_out,
                "timestamps": "timestamptz[]" = &timestamps as &[Option<DateTime<Utc>>],
                "texts": "text[]" = &texts as &[&str],
                "codes": "text[]" = &codes as &[Option<&str>],
                "causes": "text[]" = &causes as &[Option<&str>],
                "account_faults": "bool[]" = &blames_account,
            },
            "
            insert into receipt (
                notification_id, provider, provider_id, delivery, opted_out, at, said, error_code, cause, blames_account)
            select u.* from arg, unnest(arg.ids, arg.providers, arg.provider_ids, arg.deliveries, arg.opted_out,
                arg.timestamps, arg.texts, arg.codes, arg.causes, arg.account_faults) u"
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Takes up to `limit` unmatched receipts that are due for a retry, with their ids. The next retry is scheduled after
    /// the receipt's age, at least a second, until it is `max_age` old. Then its text, which may quote content that no
    /// erasure could find, is removed.
    pub async fn take_due_unmatched_receipts(
        &self,
        limit: u32,
        max_age: Duration,
    ) -> Result<Vec<(i64, IncomingReceipt)>, LedgerError> {
        let query = sqlx::query!(
            r#"
            with ready as (
                select id, said from receipt where look_at <= now() order by look_at limit $1
                for update skip locked
            )
            update receipt r set look_at = case
                when r.received_at > now() - make_interval(secs => $2)
                then now() + greatest(now() - r.received_at, interval '1 second') end,
                said = case when r.received_at > now() - make_interval(secs => $2) then r.said else '' end
            from ready where r.id = ready.id
            returning r.id, r.notification_id, r.provider, r.provider_id,
                r.delivery as "delivery: Delivery", r.opted_out, r.at, ready.said as "said!", r.error_code,
                r.blames_account, (
                    -- If any receipt for the message forbids a resend, all do. Those causes sort first.
                    select min(cause) from receipt other
                    where coalesce(other.notification_id::text, other.provider_id)
                            = coalesce(r.notification_id::text, r.provider_id)
                        and other.provider = r.provider and other.cause is not null) as "cause: FailureCause"
            "#,
            i64::from(limit),
            seconds(max_age),
        );
        let rows = self.fetch_all(query).await?;
        let receipts = rows.into_iter().map(|row| {
            let receipt = Receipt {
                reference: row.notification_id,
                provider_id: row.provider_id,
                delivery: row.delivery,
                opted_out: row.opted_out,
                at: row.at,
                text: row.said,
                error_code: row.error_code,
                cause: FailureCause::of(row.delivery, row.cause),
                beyond: if row.blames_account {
                    ReceiptScope::Account
                } else {
                    ReceiptScope::Nothing
                },
            };
            let provider = Arc::from(row.provider);
            (row.id, IncomingReceipt { provider, receipt })
        });
        Ok(receipts.collect())
    }

    /// The highest status among a provider's unmatched receipts that have this notification id or provider id, and
    /// arrived within `age`. With its error code.
    pub async fn find_unmatched_receipt(
        &self,
        provider: &str,
        id: Option<Uuid>,
        provider_id: Option<&str>,
        age: Duration,
    ) -> Result<Option<(Delivery, Option<String>)>, LedgerError> {
        let query = sqlx::query!(
            r#"select delivery as "delivery: Delivery", error_code as code from receipt
               where provider = $1 and (notification_id = $2 or provider_id = $3)
                   and received_at > now() - make_interval(secs => $4)"#,
            provider,
            id,
            provider_id,
            seconds(age),
        );
        let rows = self.fetch_all(query).await?;
        Ok(rows.into_iter().map(|row| (row.delivery, row.code)).max())
    }

    /// Deletes receipts that have now been matched.
    pub async fn delete_unmatched_receipts(&self, numbers: &[i64]) -> Result<(), LedgerError> {
        let query = sqlx::query!("delete from receipt where id = any($1)", numbers);
        self.execute(query).await?;
        Ok(())
    }

    /// Deletes up to `limit` unmatched receipts older than `age`.
    pub async fn prune_unmatched_receipts(
        &self,
        age: Duration,
        limit: u32,
    ) -> Result<u64, LedgerError> {
        let query = sqlx::query!(
            "delete from receipt where id in (
                select id from receipt where received_at < now() - make_interval(secs => $1)
                limit $2 for update skip locked)",
            seconds(age),
            i64::from(limit),
        );
        self.execute(query).await
    }

    /// Counts the unmatched receipts older than `age`.
    pub async fn count_unmatched_receipts(&self, age: Duration) -> Result<u64, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select count(*) as "rows!" from receipt
               where received_at < now() - make_interval(secs => $1)"#,
            seconds(age),
        );
        let rows = self.fetch_one(query).await?;
        Ok(u64::try_from(rows).unwrap_or(0))
    }
}
