//! The suppression lists: recipients who get no more messages of a kind, or of one category of it.
//!
//! Entries come from provider refusals, receipts, unsubscribe links, applications and operators. The claim statements
//! check the list for all messages through the SQL function `suppression_of`, and the send gate checks the category's.
//! The lists store keyed hashes, so only a known address can be looked up.

mod bounces;
pub mod categories;
pub(crate) mod from_receipts;
mod inbound;
pub mod key;
pub mod replies;
mod senders;
pub mod unsubscribe;

use chrono::{DateTime, Utc};
use serde::Serialize;
use uuid::Uuid;

pub use self::from_receipts::{ReceiptSuppression, RecipientReport};
use super::operator::bulk_action::BulkAction;
use super::query::row::Row;
use super::{Ledger, LedgerError};
use crate::named_query::named_query;
use nuncio_domain::gate::consent::ConsentRules;
pub use nuncio_domain::gate::consent::SuppressionReason;
use nuncio_domain::message::notification::Kind;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SuppressionList<'a> {
    pub kind: Kind,
    /// `None`: all messages of the kind.
    pub category: Option<&'a str>,
}

impl From<Kind> for SuppressionList<'_> {
    fn from(kind: Kind) -> Self {
        Self {
            kind,
            category: None,
        }
    }
}

/// The source and reason of a new entry.
#[derive(Clone, Copy, Debug)]
pub struct SuppressionCause<'a> {
    pub reason: SuppressionReason,
    /// The provider's or operator's name.
    pub told_by: &'a str,
    /// An explanation, sanitized and without the address.
    pub detail: &'a str,
}

/// A recipient to add.
#[derive(Default)]
struct NewEntry<'a> {
    hash: Vec<u8>,
    /// For the event, which otherwise has the notification's recipient.
    address: Option<&'a str>,
    notification: Option<Uuid>,
    /// When the recipient opted out. `None`: now.
    at: Option<DateTime<Utc>>,
    /// Without `at`: when the same report first arrived, if that is known.
    first_report: Option<DateTime<Utc>>,
}

/// A current or past entry of the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SuppressionEntry {
    /// `None`: it applies to all messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub category: Option<String>,
    /// See [`SuppressionReason::as_str`].
    pub reason: String,
    /// The provider or operator who added it.
    pub told_by: String,
    /// Their explanation.
    pub detail: String,
    pub since: DateTime<Utc>,
    /// When it was removed; `None` while it is in effect.
    pub until: Option<DateTime<Utc>>,
    pub removed_by: Option<String>,
    pub why_removed: Option<String>,
    /// The database's clock.
    #[serde(skip)]
    pub now: DateTime<Utc>,
}

/// When and why a notification's recipient is or was on a list.
pub struct SuppressionPeriod {
    pub notification: Uuid,
    pub reason: String,
    pub since: DateTime<Utc>,
    pub until: Option<DateTime<Utc>>,
}

/// The current entries with the same list, reason and source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SuppressionGroup {
    /// The kind of channel.
    pub kind: String,
    /// `None`: they apply to all messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub category: Option<String>,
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
    /// The rules that select the list for a provider's report.
    #[must_use]
    pub fn consent(&self) -> &ConsentRules {
        &self.consent
    }

    /// Adds canonical addresses to a list. Returns how many were new; existing entries keep their reason.
    ///
    /// Once this returns, nothing more is claimed or passes the gate for them. Requests in flight continue.
    /// Safe to retry after an error.
    pub async fn suppress<'l>(
        &self,
        list: impl Into<SuppressionList<'l>>,
        addresses: &[String],
        cause: SuppressionCause<'_>,
    ) -> Result<u64, LedgerError> {
        let list = list.into();
        let key = self.key_for_entries().await?;
        let mut entries = Vec::with_capacity(addresses.len());
        for address in addresses {
            entries.push(NewEntry {
                hash: key.hash(address),
                address: Some(address),
                ..NewEntry::default()
            });
        }
        self.add_entries(list, cause, &entries).await
    }

    /// Returns how many are new on `list`. They are also added under the other name of a [renamed category](categories).
    async fn add_entries(
        &self,
        list: SuppressionList<'_>,
        cause: SuppressionCause<'_>,
        entries: &[NewEntry<'_>],
    ) -> Result<u64, LedgerError> {
        for name in self.other_category_names(list).await? {
            let other = SuppressionList {
                kind: list.kind,
                category: Some(&name),
            };
            self.add_to_list(other, cause, entries).await?;
        }
        self.add_to_list(list, cause, entries).await
    }

    async fn add_to_list(
        &self,
        list: SuppressionList<'_>,
        cause: SuppressionCause<'_>,
        entries: &[NewEntry<'_>],
    ) -> Result<u64, LedgerError> {
        let hashes: Vec<Vec<u8>> = entries.iter().map(|one| one.hash.clone()).collect();
        let addresses: Vec<Option<&str>> = entries.iter().map(|one| one.address).collect();
        let notifications: Vec<_> = entries.iter().map(|one| one.notification).collect();
        let times: Vec<_> = entries.iter().map(|one| one.at).collect();
        let first_reports: Vec<_> = entries.iter().map(|one| one.first_report).collect();
        let query = named_query!(
            "add suppressions",
            {
                "kind": "text" = list.kind.as_str(),
                "category": "text" = list.category.unwrap_or_default(),
                "reason": "text" = cause.reason.as_str(),
                "source": "text" = cause.told_by,
                "detail": "text" = cause.detail,
                "hashes": "bytea[]" = &hashes,
                "addresses": "text[]" = &addresses as &[Option<&str>],
                "notification_ids": "uuid[]" = &notifications as &[Option<Uuid>],
                "times": "timestamptz[]" = &times as &[Option<DateTime<Utc>>],
                "first_reports": "timestamptz[]" = &first_reports as &[Option<DateTime<Utc>>],
            },
            r#"select add_suppressions(kind, category, reason, source, detail,
                hashes, addresses, notification_ids, times, first_reports) as "added!"
            from arg"#
        );
        Ok(self.fetch_one(query).await?.added.unsigned_abs())
    }

    /// Removes canonical addresses from a list, and records who did so and why. Returns how many were on it. Suppressed
    /// notifications stay suppressed; new ones are sent. Earlier opt-outs that arrive later are ignored, also for
    /// addresses that were not on the list.
    /// Safe to retry after an error.
    pub async fn unsuppress(
        &self,
        list: SuppressionList<'_>,
        addresses: &[String],
        action: &BulkAction,
    ) -> Result<u64, LedgerError> {
        let key = self.list_key().await?;
        let hashes: Vec<Vec<u8>> = addresses.iter().map(|to| key.hash(to)).collect();
        let query = sqlx::query_scalar!(
            r#"select cardinality(ids)::bigint as "lines!"
             from record_removals($1, $2, $3, $4, $5, $6) ids,
                record_bulk_lines($7, 'suppression_past', ids)"#,
            list.kind.as_str(),
            list.category.unwrap_or_default(),
            action.actor,
            action.reason,
            &hashes,
            addresses,
            action.param(),
        );
        Ok(self.fetch_one(query).await?.unsigned_abs())
    }

    /// Like [`Ledger::unsuppress`], but only if the address is on the list, and has not been added or reported again since
    /// `shown_at`. Otherwise it records nothing. Returns whether it was removed.
    pub async fn unsuppress_shown(
        &self,
        list: SuppressionList<'_>,
        address: &str,
        shown_at: DateTime<Utc>,
        action: &BulkAction,
    ) -> Result<bool, LedgerError> {
        let hash = self.list_key().await?.hash(address);
        let query = named_query!(
            "remove an opt-out that was shown",
            {
                "kind": "text" = list.kind.as_str(),
                "category": "text" = list.category.unwrap_or_default(),
                "actor": "text" = action.actor,
                "reason": "text" = action.reason,
                "hash": "bytea" = hash,
                "address": "text" = address,
                "shown_at": "timestamptz" = shown_at,
                "action": "text" = action.param(),
            },
            r#"select case when is_suppression_unchanged(kind, category, hash, shown_at) then record_bulk_lines(
                action, 'suppression_past', record_removals(kind, category, actor, reason, array[hash], array[address]))
                end as removed
            from arg"#
        );
        Ok(self.fetch_one(query).await?.removed.is_some())
    }

    /// How many of these canonical addresses are on a list.
    pub async fn count_suppressed<'l>(
        &self,
        list: impl Into<SuppressionList<'l>>,
        addresses: &[String],
    ) -> Result<u64, LedgerError> {
        let list = list.into();
        let key = self.list_key().await?;
        let hashes: Vec<Vec<u8>> = addresses.iter().map(|to| key.hash(to)).collect();
        let query = sqlx::query_scalar!(
            r#"select count(*) as "count!" from suppression_entries($1, $2, $3)"#,
            list.kind.as_str(),
            list.category.unwrap_or_default(),
            &hashes,
        );
        Ok(self.fetch_one(query).await?.unsigned_abs())
    }

    /// The number of opt-outs of each kind and category.
    pub async fn opt_outs_by_category(&self) -> Result<Vec<(String, String, i64)>, LedgerError> {
        let query = sqlx::query!(
            r#"select kind, category, count(*) as "count!" from category_suppression group by 1, 2 order by 1, 2"#
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows
            .map(|row| (row.kind, row.category, row.count))
            .collect())
    }

    /// How many of these canonical addresses have opted out of each category.
    pub async fn count_category_opt_outs(
        &self,
        kind: Kind,
        addresses: &[String],
    ) -> Result<Vec<(String, u64)>, LedgerError> {
        let key = self.list_key().await?;
        let hashes: Vec<Vec<u8>> = addresses.iter().map(|to| key.hash(to)).collect();
        let query = sqlx::query!(
            r#"select category, count(*) as "count!" from category_suppression
             where kind = $1 and recipient = any($2) group by category"#,
            kind.as_str(),
            &hashes,
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows
            .map(|row| (row.category, row.count.unsigned_abs()))
            .collect())
    }

    /// Whether the list's tables exist. The first worker or the first `suppress add` creates them.
    pub async fn has_suppression_list(&self) -> Result<bool, LedgerError> {
        let query =
            sqlx::query_scalar!(r#"select to_regclass('suppression_key') is not null as "has!""#);
        self.fetch_one(query).await
    }

    /// The entries of a canonical address: the current ones, then past ones, newest first.
    pub async fn suppression_of(
        &self,
        kind: Kind,
        address: &str,
    ) -> Result<Vec<SuppressionEntry>, LedgerError> {
        let key = self.list_key().await?;
        let query = sqlx::query!(
            r#"select reason as "reason!", told_by as "told_by!", detail as "detail!",
                since as "since!", null::timestamptz as until, null as removed_by, null as why,
                now() as "now!", null as category
             from suppression_of($1, $2, $3, $4)
             union all
             select reason, told_by, detail, since, null, null, null, now(), category
             from category_suppression
             where kind = $1 and recipient = suppression_hash($2, $3, $4)
             union all
             select reason, told_by, detail, since, until, removed_by, why, now(),
                nullif(split_part(kind, ':', 2), '')
             from suppression_past
             where split_part(kind, ':', 1) = $1 and recipient = suppression_hash($2, $3, $4)
                -- The index begins with the kind, so the kinds are found first, one probe for each.
                and kind = any(array(
                    with recursive kinds (name) as (
                        select min(kind) from suppression_past
                        union all
                        select (select min(kind) from suppression_past where kind > name)
                        from kinds where name is not null)
                    select name from kinds))
             order by until desc nulls first, category nulls first"#,
            kind.as_str(),
            address,
            key.inner(),
            key.outer(),
        );
        let rows = self.fetch_all(query).await?;
        let entries = rows.into_iter().map(|row| SuppressionEntry {
            category: row.category,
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
    }

    /// The current and past entries of these notifications' recipients, for all messages and for `category`.
    pub async fn suppression_periods(
        &self,
        rows: &[&Row],
        category: Option<&str>,
    ) -> Result<Vec<SuppressionPeriod>, LedgerError> {
        let key = self.list_key().await?;
        let ids: Vec<Uuid> = rows.iter().map(|row| row.id).collect();
        let hashes: Vec<Vec<u8>> = rows.iter().map(|row| key.hash(&row.recipient)).collect();
        let query = sqlx::query_as!(
            SuppressionPeriod,
            r#"select u.id as "notification!", e.reason as "reason!", e.since as "since!", e.until
             from unnest($1::uuid[], $2::bytea[]) u(id, hash) cross join lateral (
                select reason, since, null::timestamptz as until from suppression where recipient = hash
                union all
                select reason, since, null from category_suppression where recipient = hash and category = $3
                union all
                select reason, since, until from suppression_past
                where recipient = hash and kind in ('sms', 'email', 'sms:' || $3, 'email:' || $3)
                offset 0) e"#,
            &ids,
            &hashes,
            category,
        );
        self.fetch_all(query).await
    }

    /// Counts the current entries by list, reason and source.
    pub async fn suppressions(&self) -> Result<Vec<SuppressionGroup>, LedgerError> {
        let query = sqlx::query_as!(
            SuppressionGroup,
            r#"select kind as "kind!", category, reason as "reason!", told_by as "told_by!",
                count(*) as "people!", min(since) as "first!", max(since) as "last!", now() as "now!"
             from (
                select kind, null as category, reason, told_by, since from suppression
                union all
                select kind, category, reason, told_by, since from category_suppression) entries
             group by kind, category, reason, told_by
             order by kind, category nulls first, count(*) desc, reason, told_by"#,
        );
        self.fetch_all(query).await
    }
}
