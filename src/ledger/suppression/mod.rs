//! The suppression list: recipients who get no more messages, per kind of channel.
//!
//! Entries come from provider refusals, receipts and operators. The claim statements check the list through the SQL
//! function `suppression_of`. It stores keyed hashes, so only a known address can be looked up.

pub(crate) mod from_receipts;
pub(crate) mod key;

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use serde::Serialize;
use uuid::Uuid;

use super::control::bulk_action::BulkAction;
use super::{Ledger, LedgerError};
use crate::domain::notification::Kind;

/// Why a recipient is on the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SuppressionReason {
    /// The recipient opted out, according to a provider's refusal or receipt.
    OptedOut,
    /// The recipient reported a message as spam.
    Complained,
    /// The address does not exist, or permanently rejects messages.
    Bounced,
    /// An operator added it.
    ByHand,
}

impl SuppressionReason {
    /// The name used in the ledger.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::OptedOut => "opted_out",
            Self::Complained => "complained",
            Self::Bounced => "bounced",
            Self::ByHand => "by_hand",
        }
    }
}

/// The source and reason of a new entry.
#[derive(Clone, Copy, Debug)]
pub struct SuppressionCause<'a> {
    /// Why.
    pub reason: SuppressionReason,
    /// The provider's or operator's name.
    pub told_by: &'a str,
    /// An explanation, sanitized and without the address.
    pub detail: &'a str,
}

/// A notification whose recipient a receipt suppresses.
#[derive(Clone, Copy, Debug)]
pub struct ReceiptSuppression<'a> {
    /// Its row.
    pub notification: Uuid,
    /// Why.
    pub reason: SuppressionReason,
    /// The provider that sent the receipt.
    pub provider: &'a str,
    /// When it happened, by the provider's clock.
    pub at: Option<DateTime<Utc>>,
}

/// A current or past entry of the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SuppressionEntry {
    /// See [`SuppressionReason::as_str`].
    pub reason: String,
    /// The provider or operator who added it.
    pub told_by: String,
    /// Their explanation.
    pub detail: String,
    /// When it was added.
    pub since: DateTime<Utc>,
    /// When it was removed; `None` while it is in effect.
    pub until: Option<DateTime<Utc>>,
    /// Who removed it.
    pub removed_by: Option<String>,
    /// Their explanation.
    pub why_removed: Option<String>,
    /// The database's clock.
    #[serde(skip)]
    pub now: DateTime<Utc>,
}

/// The current entries with the same kind, reason and source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SuppressionGroup {
    /// The kind of channel.
    pub kind: String,
    /// See [`SuppressionReason::as_str`].
    pub reason: String,
    /// The provider or operator who added them.
    pub told_by: String,
    /// The number of entries.
    pub people: i64,
    /// When the first was added.
    pub first: DateTime<Utc>,
    /// When the last was added.
    pub last: DateTime<Utc>,
    /// The database's clock.
    #[serde(skip)]
    pub now: DateTime<Utc>,
}

impl Ledger {
    /// Adds canonical addresses for every channel of a kind. Returns how many were new; existing entries keep their
    /// reason.
    ///
    /// Once this returns, nothing more is claimed for them. Requests in flight continue.
    /// Safe to retry after an error.
    pub async fn suppress(
        &self,
        kind: Kind,
        addresses: &[String],
        cause: SuppressionCause<'_>,
    ) -> Result<u64, LedgerError> {
        let key = self.key_for_entries().await?;
        self.run(async |connection| {
            // Sorted, so that overlapping batches cannot deadlock.
            let added = sqlx::query!(
                "insert into suppression (kind, recipient, reason, told_by, detail)
                 select $1, suppression_hash(address, $3, $4) as hash, $5, $6, $7
                 from unnest($2::text[]) as address
                 order by hash
                 on conflict do nothing",
                kind.as_str(),
                addresses,
                key.inner(),
                key.outer(),
                cause.reason.as_str(),
                cause.told_by,
                cause.detail,
            )
            .execute(connection)
            .await?;
            Ok(added.rows_affected())
        })
        .await
    }

    /// Adds the recipients of notifications, as receipts demand.
    ///
    /// Receipts can be redelivered, so a recipient who was removed after the receipt's time (or else after the
    /// notification's first delivery report) is not added again.
    /// Safe to retry after an error.
    pub async fn suppress_recipients(
        &self,
        barred: &[ReceiptSuppression<'_>],
    ) -> Result<(), LedgerError> {
        let key = self.key_for_entries().await?;
        let ids: Vec<Uuid> = barred.iter().map(|one| one.notification).collect();
        let reasons: Vec<&str> = barred.iter().map(|one| one.reason.as_str()).collect();
        let providers: Vec<&str> = barred.iter().map(|one| one.provider).collect();
        let ats: Vec<Option<DateTime<Utc>>> = barred.iter().map(|one| one.at).collect();
        self.run(async |connection| {
            sqlx::query!(
                "insert into suppression (kind, recipient, reason, told_by, detail)
                 select a.kind, a.hash, u.reason, u.provider, 'said in a receipt'
                 from unnest($1::uuid[], $2::text[], $3::text[], $4::timestamptz[])
                    as u(id, reason, provider, at)
                 join entry n on n.id = u.id
                 cross join lateral (
                    select case when n.recipient like '%@%' then 'email' else 'sms' end as kind,
                        suppression_hash(n.recipient, $5, $6) as hash
                    where n.recipient <> ''
                    union all
                    -- Their data was erased, and the hash is the one that the list has.
                    select mark->>'kind', decode(mark->>'erased', 'hex')
                    from (select convert_from(n.content, 'UTF8')::json as mark where n.recipient = '') m
                    where mark->>'erased' is not null) a
                 where not exists (select from suppression_past p
                    where p.kind = a.kind and p.recipient = a.hash and p.until > coalesce(u.at, n.delivery_at))
                 order by a.kind, a.hash
                 on conflict do nothing",
                &ids,
                &reasons as &[&str],
                &providers as &[&str],
                &ats as &[Option<DateTime<Utc>>],
                key.inner(),
                key.outer(),
            )
            .execute(connection)
            .await?;
            Ok(())
        })
        .await
    }

    /// Removes canonical addresses, and records who did so and why. Returns how many were on the list. Suppressed
    /// notifications stay suppressed; new ones are sent.
    /// Safe to retry after an error.
    pub async fn unsuppress(
        &self,
        kind: Kind,
        addresses: &[String],
        action: &BulkAction,
    ) -> Result<u64, LedgerError> {
        let key = self.list_key().await?;
        self.run(async |connection| {
            let removed = sqlx::query_scalar!(
                r#"with asked as (
                    select suppression_hash(address, $3, $4) as hash
                    from unnest($2::text[]) as address
                 ), gone as (
                    delete from suppression s using asked
                    where s.kind = $1 and s.recipient = asked.hash
                    returning s.*
                 ), noted as (
                    insert into suppression_past
                        (kind, recipient, reason, told_by, detail, since, removed_by, why)
                    select kind, recipient, reason, told_by, detail, since, $5, $6 from gone
                    returning id
                 )
                 select count(*) as "lines!"
                 from noted, record_bulk_lines($7, 'suppression_past', array(select id from noted))"#,
                kind.as_str(),
                addresses,
                key.inner(),
                key.outer(),
                action.actor,
                action.reason,
                action.param(),
            )
            .fetch_one(connection)
            .await?;
            Ok(removed.unsigned_abs())
        })
        .await
    }

    /// How many of these canonical addresses are on the list, as a claim would find them.
    pub async fn count_suppressed(
        &self,
        kind: Kind,
        addresses: &[String],
    ) -> Result<u64, LedgerError> {
        let key = self.list_key().await?;
        let hashes: BTreeSet<Vec<u8>> = addresses.iter().map(|to| key.hash(to)).collect();
        let hashes: Vec<Vec<u8>> = hashes.into_iter().collect();
        let count = self.run(async |connection| {
            sqlx::query_scalar!(
                r#"select count(*) as "count!" from suppression where kind = $1 and recipient = any($2)"#,
                kind.as_str(),
                &hashes,
            )
            .fetch_one(connection)
            .await
        });
        Ok(count.await?.unsigned_abs())
    }

    /// Whether the list's tables exist. The first worker or the first `suppress add` creates them.
    pub async fn has_suppression_list(&self) -> Result<bool, LedgerError> {
        self.run(async |connection| {
            sqlx::query_scalar!(r#"select to_regclass('suppression_key') is not null as "has!""#)
                .fetch_one(connection)
                .await
        })
        .await
    }

    /// The entries of a canonical address: the current one, if any, then past ones, newest first.
    pub async fn suppression_of(
        &self,
        kind: Kind,
        address: &str,
    ) -> Result<Vec<SuppressionEntry>, LedgerError> {
        let key = self.list_key().await?;
        self.run(async |connection| {
            let rows = sqlx::query!(
                r#"select reason as "reason!", told_by as "told_by!", detail as "detail!",
                    since as "since!", null::timestamptz as until, null as removed_by, null as why,
                    now() as "now!"
                 from suppression_of($1, $2, $3, $4)
                 union all
                 select reason, told_by, detail, since, until, removed_by, why, now()
                 from suppression_past
                 where kind = $1 and recipient = suppression_hash($2, $3, $4)
                 order by until desc nulls first"#,
                kind.as_str(),
                address,
                key.inner(),
                key.outer(),
            )
            .fetch_all(connection)
            .await?;
            let entries = rows.into_iter().map(|row| SuppressionEntry {
                reason: row.reason,
                told_by: row.told_by,
                detail: row.detail,
                since: row.since,
                until: row.until,
                removed_by: row.removed_by,
                why_removed: row.why,
                now: row.now,
            });
            Ok(entries.collect())
        })
        .await
    }

    /// Counts the current entries by kind, reason and source.
    pub async fn suppressions(&self) -> Result<Vec<SuppressionGroup>, LedgerError> {
        self.run(async |connection| {
            sqlx::query_as!(
                SuppressionGroup,
                r#"select kind, reason, told_by, count(*) as "people!", min(since) as "first!",
                    max(since) as "last!", now() as "now!"
                 from suppression group by kind, reason, told_by
                 order by kind, count(*) desc, reason, told_by"#,
            )
            .fetch_all(connection)
            .await
        })
        .await
    }
}
