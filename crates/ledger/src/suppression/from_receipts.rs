//! Suppression changes that providers report. They are ordered by when they happened, not by when they arrive.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::{NewEntry, SuppressionCause, SuppressionList, SuppressionReason};
use crate::claim::submission::NO_RECIPIENT;
use crate::{Ledger, LedgerError};
use nuncio_domain::gate::consent::ReportOrigin;
use nuncio_domain::message::notification::Kind;

const IN_A_RECEIPT: &str = "said in a receipt";

/// A notification whose recipient a receipt suppresses.
#[derive(Clone, Copy, Debug)]
pub struct ReceiptSuppression<'a> {
    /// Its row.
    pub notification: Uuid,
    pub reason: SuppressionReason,
    /// The provider that sent the receipt.
    pub provider: &'a str,
    /// When it happened, by the provider's clock.
    pub at: Option<DateTime<Utc>>,
}

/// A report that names a recipient but no message.
#[derive(Clone, Copy, Debug)]
pub struct RecipientReport<'a> {
    pub origin: ReportOrigin<'a>,
    /// In canonical form.
    pub address: &'a str,
    /// When it happened, by the provider's clock. `None`: now.
    pub at: Option<DateTime<Utc>>,
    /// An explanation, without the address.
    pub detail: &'a str,
}

impl Ledger {
    /// Adds the recipients of notifications, each to the list that its channel's settings select.
    ///
    /// Receipts can be late or redelivered, so a recipient who was removed or opted in after the receipt's time is not
    /// added again. A receipt without a time has that of the delivery state that it sets. An unsubscribe has no such
    /// state and can happen again, so it counts from its arrival.
    /// Returns how many are new. Safe to retry after an error.
    pub async fn suppress_recipients(
        &self,
        reports: &[ReceiptSuppression<'_>],
    ) -> Result<u64, LedgerError> {
        let key = self.key_for_entries().await?;
        let ids: Vec<Uuid> = reports.iter().map(|one| one.notification).collect();
        let query = sqlx::query!(
            r#"select id, channel, recipient, delivery_at,
                delivery is not distinct from 'undelivered' as "is_undelivered!",
                coalesce(mark->>'kind' = 'email', recipient like '%@%') as "is_email!",
                decode(mark->>'erased', 'hex') as erased_hash
             from entry, lateral (
                select case when recipient = no_recipient() then convert_from(content, 'UTF8')::json end as mark) m
             where id = any($1)"#,
            &ids,
        );
        let rows = self.fetch_all(query).await?;
        let rows: HashMap<Uuid, _> = rows.iter().map(|row| (row.id, row)).collect();
        let mut groups: BTreeMap<_, Vec<NewEntry<'_>>> = BTreeMap::new();
        for report in reports {
            let Some(row) = rows.get(&report.notification) else {
                continue;
            };
            let hash = (row.recipient != NO_RECIPIENT).then(|| key.hash(&row.recipient));
            let Some(hash) = hash.or_else(|| row.erased_hash.clone()) else {
                continue;
            };
            let list = SuppressionList {
                kind: if row.is_email { Kind::Email } else { Kind::Sms },
                category: self.consent.scope(&row.channel, report.reason),
            };
            let is_delivery_state = report.reason != SuppressionReason::OptedOut
                || (row.is_undelivered && !row.is_email);
            let group = groups.entry((list, report.reason, report.provider));
            group.or_default().push(NewEntry {
                hash,
                address: None,
                notification: Some(report.notification),
                at: report.at,
                first_report: row.delivery_at.filter(|_| is_delivery_state),
            });
        }
        let mut added = 0;
        for ((list, reason, told_by), entries) in groups {
            let cause = SuppressionCause {
                reason,
                told_by,
                detail: IN_A_RECEIPT,
            };
            added += self.add_entries(list, cause, &entries).await?;
        }
        Ok(added)
    }

    /// Adds a recipient, unless they were removed or opted in since. Safe to retry after an error.
    pub async fn suppress_reported(
        &self,
        report: RecipientReport<'_>,
        reason: SuppressionReason,
    ) -> Result<(), LedgerError> {
        let scopes = self.consent.opt_out_scopes(report.origin, reason);
        self.suppress_in(scopes, report, reason).await
    }

    /// [`Self::suppress_reported`] on the lists of these categories. `None` is the list for all messages.
    pub async fn suppress_in(
        &self,
        scopes: BTreeSet<Option<&str>>,
        report: RecipientReport<'_>,
        reason: SuppressionReason,
    ) -> Result<(), LedgerError> {
        let entries = [NewEntry {
            hash: self.key_for_entries().await?.hash(report.address),
            address: Some(report.address),
            at: report.at,
            ..NewEntry::default()
        }];
        let cause = SuppressionCause {
            reason,
            told_by: report.origin.provider,
            detail: report.detail,
        };
        for category in scopes {
            let list = SuppressionList {
                kind: report.origin.kind,
                category,
            };
            self.add_entries(list, cause, &entries).await?;
        }
        Ok(())
    }

    /// Records an opt-in, which lifts what the same provider reported before it. An entry stays while it has another
    /// cause. Safe to retry after an error.
    pub async fn unsuppress_reported(
        &self,
        report: RecipientReport<'_>,
    ) -> Result<(), LedgerError> {
        let scopes = self.consent.opt_in_scopes(report.origin);
        self.unsuppress_in(scopes, report).await
    }

    /// [`Self::unsuppress_reported`] on the lists of these categories.
    pub async fn unsuppress_in(
        &self,
        scopes: BTreeSet<Option<&str>>,
        report: RecipientReport<'_>,
    ) -> Result<(), LedgerError> {
        let hash = self.key_for_entries().await?.hash(report.address);
        for category in scopes {
            self.run(async |connection| {
                sqlx::query_scalar!(
                    "select record_opt_in($1, $2, $3, $4, $5, $6, $7)",
                    report.origin.kind.as_str(),
                    category.unwrap_or_default(),
                    report.origin.provider,
                    report.detail,
                    &hash[..],
                    report.address,
                    report.at,
                )
                .fetch_one(connection)
                .await
            })
            .await?;
        }
        Ok(())
    }
}
