//! The last result of each provider, and its findings.

use chrono::{DateTime, Utc};
use serde::de::DeserializeOwned;

use crate::{Ledger, LedgerError};
use nuncio_domain::evidence::reconciliation::{Finding, FindingKind, Reconciliation};

/// Where the last continuous run left off.
#[derive(Clone, Copy, Debug)]
pub struct PreviousRun {
    /// The start of its period.
    pub since: DateTime<Utc>,
    /// The end of its period.
    pub until: DateTime<Utc>,
    /// Notifications accepted earlier were final before its period.
    pub scan_from: Option<DateTime<Utc>>,
}

impl Ledger {
    /// The last result of each provider, sorted by provider. Dry runs are not stored.
    pub async fn last_reconciliations(&self) -> Result<Vec<Reconciliation>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select distinct on (provider) report::text as "report!" from reconciliation
               order by provider, finished_at desc"#
        );
        let reports = self.fetch_all(query).await?;
        reports.iter().map(|report| Ok(decode(report)?)).collect()
    }

    /// The last continuous result of each provider.
    pub async fn last_continuous_reconciliations(
        &self,
    ) -> Result<Vec<Reconciliation>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select distinct on (provider) report::text as "report!" from reconciliation
               where is_continuous order by provider, finished_at desc"#
        );
        let reports = self.fetch_all(query).await?;
        reports.iter().map(|report| Ok(decode(report)?)).collect()
    }

    /// Each provider's last result with a broken guarantee, if it is less than a day old. Later runs may cover other
    /// periods, and must not hide it.
    pub async fn recent_contradictions(&self) -> Result<Vec<Reconciliation>, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"select distinct on (provider) report::text as "report!" from reconciliation
               where finished_at > now() - interval '1 day' and (report->'counts'->>'contradicted')::bigint > 0
               order by provider, finished_at desc"#
        );
        let reports = self.fetch_all(query).await?;
        reports.iter().map(|report| Ok(decode(report)?)).collect()
    }

    /// Each provider's last result with other discrepancies that no later run has covered, if it is less than a day old.
    /// Its period is extended back to the oldest of all such discrepancies, so that one run can clear them.
    pub async fn unresolved_reconciliations(&self) -> Result<Vec<Reconciliation>, LedgerError> {
        let query = sqlx::query!(
            r#"select distinct on (provider) report::text as "report!",
                    min(discrepancies_from) over (partition by provider) as "oldest!",
                    max(discrepancies_until) over (partition by provider) as "newest!"
               from reconciliation
               where finished_at > now() - interval '1 day' and discrepancies_from is not null
               order by provider, finished_at desc"#
        );
        let mut reports = Vec::new();
        for row in self.fetch_all(query).await? {
            let mut report: Reconciliation = decode(&row.report)?;
            report.since = report.since.min(row.oldest);
            report.discrepancy_period = Some((row.oldest, row.newest));
            reports.push(report);
        }
        Ok(reports)
    }

    /// A page of the findings of a provider's last result, sorted by kind and time.
    pub async fn reconciliation_findings(
        &self,
        provider: &str,
        kind: Option<FindingKind>,
        offset: u32,
        limit: u32,
    ) -> Result<Vec<Finding>, LedgerError> {
        let query = sqlx::query!(
            r#"select finding::text as "finding!",
                    (select key from entry where id = page.notification_id) as key
               from (
                    select * from reconciliation_finding
                    where reconciliation_id = (
                        select id from reconciliation where provider = $1 order by finished_at desc limit 1)
                        and ($2::text is null or kind = $2)
                    order by number offset $3 limit $4
               ) page order by number"#,
            provider,
            kind.map(FindingKind::as_str),
            i64::from(offset),
            i64::from(limit),
        );
        let rows = self.fetch_all(query).await?;
        let mut findings = Vec::new();
        for row in rows {
            findings.push(Finding {
                key: row.key,
                ..decode(&row.finding)?
            });
        }
        Ok(findings)
    }

    /// The time of the ledger's first request, or an earlier one: request times have no index, so only the oldest rows
    /// are read.
    pub async fn first_request(&self) -> Result<Option<DateTime<Utc>>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select least(
                min(case when sends = 1 then coalesce(first_request_at, accepted_at) when sends > 1 then accepted_at end),
                case when count(*) = 100 then max(accepted_at) end)
             from (select sends, accepted_at, first_request_at from entry order by accepted_at limit 100) oldest"
        );
        self.fetch_one(query).await
    }

    /// The provider's last continuous run.
    pub async fn previous_reconciliation(
        &self,
        provider: &str,
    ) -> Result<Option<PreviousRun>, LedgerError> {
        let query = sqlx::query_as!(
            PreviousRun,
            r#"select (report->>'since')::timestamptz as "since!", (report->>'until')::timestamptz as "until!", scan_from
               from reconciliation where provider = $1 and is_continuous order by finished_at desc limit 1"#,
            provider,
        );
        self.fetch_optional(query).await
    }
}

fn decode<T: DeserializeOwned>(json: &str) -> Result<T, sqlx::Error> {
    serde_json::from_str(json).map_err(|error| sqlx::Error::Decode(error.into()))
}
