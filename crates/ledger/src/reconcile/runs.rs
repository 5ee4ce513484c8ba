//! Starting, resuming and finishing a run. Every write is fenced by the owner's token.

use std::time::Duration;

use chrono::{DateTime, Utc};
use sqlx::Connection as _;
use uuid::Uuid;

use crate::advisory_locks;
use crate::named_query::named_query;
use crate::{Ledger, LedgerError, seconds};
use nuncio_domain::evidence::reconciliation::{Finding, Reconciliation};

/// How long a run belongs to its process after the last renewal.
pub const RUN_LEASE: Duration = Duration::from_secs(30);

/// How long an interrupted run can be resumed. A daily job must not continue yesterday's period.
const RESUMABLE_FOR: Duration = Duration::from_hours(6);

/// Working rows deleted per statement.
const DELETE_BATCH: i64 = 20_000;

/// A run to start.
#[derive(Clone, Copy, Debug)]
pub struct NewRun<'a> {
    pub provider: &'a str,
    /// A provider has at most one run with each name. Never empty: that marks a run that is over.
    pub name: &'a str,
    /// Whether to take the name over from a process that still holds its lease.
    pub preempts: bool,
    /// Whether to continue an interrupted run of that name.
    pub resumes: bool,
    /// Start only if the last continuous run finished at least this long ago.
    pub every: Option<Duration>,
    /// The initial state, as JSON.
    pub checkpoint: &'a str,
}

/// A process's claim on a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunClaim {
    pub(super) id: Uuid,
    pub(super) owner: Uuid,
}

/// A result to store.
#[derive(Clone, Copy, Debug)]
pub struct RunResult<'a> {
    pub report: &'a Reconciliation,
    /// Its findings, in order.
    pub findings: &'a [Finding],
    /// Whether `nuncio run` started it.
    pub is_continuous: bool,
    /// See [`super::results::PreviousRun::scan_from`].
    pub scan_from: Option<DateTime<Utc>>,
}

impl Ledger {
    /// Claims a run, and returns the checkpoint if it resumes one. `None` if it is not due, or another process has it.
    pub async fn claim_run(
        &self,
        new: NewRun<'_>,
    ) -> Result<Option<(RunClaim, Option<String>)>, LedgerError> {
        self.run(async |connection| {
            let mut transaction = connection.begin().await?;
            sqlx::query!(
                "select pg_advisory_xact_lock(hashtextextended($1, 0))::text",
                advisory_locks::reconciliation(new.provider),
            )
            .fetch_one(&mut *transaction)
            .await?;
            let claimed = sqlx::query!(
                r#"
                with may as (
                    select where ($3 or not exists (
                            select from reconcile_run where provider = $1 and name = $2 and lease_ends > now()))
                        and not exists (select from reconciliation where provider = $1 and is_continuous
                            and finished_at > now() - make_interval(secs => $5))
                ), earlier as (
                    update reconcile_run set
                        name = case when $4 and lease_ends > now() - make_interval(secs => $8) then name else '' end,
                        owner = gen_random_uuid(),
                        lease_ends = now() + make_interval(secs => $7)
                    from may where provider = $1 and name = $2
                    returning id, owner, name, checkpoint::text
                ), started as (
                    insert into reconcile_run (id, provider, name, owner, lease_ends, checkpoint)
                    select gen_random_uuid(), $1, $2, gen_random_uuid(), now() + make_interval(secs => $7), $6::text::json
                    from may where not exists (select from earlier where name <> '')
                    returning id, owner
                )
                select id as "id!", owner as "owner!", checkpoint as "checkpoint?" from earlier where name <> ''
                union all select id, owner, null from started
                "#,
                new.provider,
                new.name,
                new.preempts,
                new.resumes,
                new.every.map(seconds),
                new.checkpoint,
                seconds(RUN_LEASE),
                seconds(RESUMABLE_FOR),
            )
            .fetch_optional(&mut *transaction)
            .await?;
            transaction.commit().await?;
            Ok(claimed.map(|row| {
                let (id, owner) = (row.id, row.owner);
                (RunClaim { id, owner }, row.checkpoint)
            }))
        })
        .await
    }

    /// Renews the lease, and stores a checkpoint if one is given. Returns whether the claim is still valid.
    pub async fn renew_run(
        &self,
        claim: RunClaim,
        checkpoint: Option<&str>,
    ) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "update reconcile_run set lease_ends = now() + make_interval(secs => $3),
                checkpoint = coalesce($4::text::json, checkpoint)
             where id = $1 and owner = $2",
            claim.id,
            claim.owner,
            seconds(RUN_LEASE),
            checkpoint,
        );
        Ok(self.execute(query).await? > 0)
    }

    /// Gives the claim up, and keeps the run for any process to resume.
    pub async fn suspend_run(&self, claim: RunClaim) -> Result<bool, LedgerError> {
        let query = sqlx::query!(
            "update reconcile_run set lease_ends = now(), owner = gen_random_uuid() where id = $1 and owner = $2",
            claim.id,
            claim.owner,
        );
        Ok(self.execute(query).await? > 0)
    }

    /// Ends a run, and stores its result if one is given. Returns whether the claim was still valid.
    pub async fn finish_run(
        &self,
        claim: RunClaim,
        result: Option<RunResult<'_>>,
    ) -> Result<bool, LedgerError> {
        // Serializing strings and numbers cannot fail.
        let report = result.map(|it| serde_json::to_string(it.report).unwrap_or_default());
        let findings = result.map(|it| serde_json::to_string(it.findings).unwrap_or_default());
        let discrepancies = result.and_then(|it| it.report.discrepancy_period);
        let complete = result.filter(|it| it.report.limitation().is_none());
        let query = named_query!(
            "finish a reconciliation",
            {
                "run_id": "uuid" = claim.id,
                "run_owner": "uuid" = claim.owner,
                "new_report": "text" = report.as_deref(),
                "new_findings": "text" = findings.as_deref(),
                "continuous": "bool" = result.is_some_and(|it| it.is_continuous),
                "next_scan_from": "timestamptz" = result.and_then(|it| it.scan_from),
                "found_from": "timestamptz" = discrepancies.map(|(from, _)| from),
                "found_until": "timestamptz" = discrepancies.map(|(_, until)| until),
                "checked_from": "timestamptz" = complete.map(|it| it.report.since),
                "checked_until": "timestamptz" = complete.map(|it| it.report.until),
                "checked_segments": "bool" =
                    complete.is_some_and(|it| it.report.totals.iter().any(|it| it.log_segments.is_some())),
            },
            r#",
            -- Release the claim. Every later step runs only if the claim was still valid.
            ended as (
                update reconcile_run set name = '' from arg where id = arg.run_id and owner = arg.run_owner returning provider
            ),
            -- Read the provider's earlier results. A result's discrepancies are unresolved for a day, unless this run has
            -- checked their whole period.
            earlier as (
                select r.*, (report->'counts'->>'contradicted')::bigint > 0 as is_contradicted,
                    discrepancies_from is not null and finished_at > now() - interval '1 day'
                        and (discrepancies_from >= arg.checked_from and discrepancies_until <= arg.checked_until
                            and (arg.checked_segments or coalesce(report->'counts'->>'extra_segments', '0') = '0')) is not true
                        as is_unresolved,
                    is_continuous and arg.continuous and arg.found_from is not null as is_taken_over
                from arg, reconciliation r join ended using (provider) where arg.new_report is not null
            ),
            -- A continuous run with discrepancies takes over the previous one's period, so that results do not pile up. Other
            -- unresolved results are kept.
            taken_over as (
                select min(greatest(discrepancies_from, (arg.new_report::json->>'since')::timestamptz - interval '1 day')) as since,
                    max(discrepancies_until) as until
                from arg, earlier where is_unresolved and is_taken_over
            ), kept as (
                select id from earlier where is_unresolved and not is_taken_over
            ),
            -- `repeated` has a row if the last run with broken guarantees had already found each of this run's.
            last_contradicted as (
                select id, report from earlier where is_contradicted order by finished_at desc limit 1
            ), repeated as (
                select max(coalesce(report->>'contradicted_since', report->>'finished_at')) as since
                from last_contradicted e join reconciliation_finding f on f.reconciliation_id = e.id
                where f.kind = 'contradicted' and f.notification_id in (
                    select (found->>'notification_id')::uuid from arg, jsonb_array_elements(arg.new_findings::jsonb) found
                    where found->>'kind' = 'contradicted')
                having count(distinct f.notification_id)
                    = (select nullif(arg.new_report::json->'counts'->>'contradicted', '0')::bigint from arg)
            ),
            -- Store the result and its findings.
            stored as (
                insert into reconciliation (
                    id, provider, is_continuous, scan_from, report, discrepancies_from, discrepancies_until)
                select arg.run_id, provider, arg.continuous, arg.next_scan_from,
                    coalesce(
                        (select arg.new_report::jsonb || jsonb_build_object('contradicted_since', r.since) from repeated r)::json,
                        arg.new_report::json),
                    least(arg.found_from, since), greatest(arg.found_until, until)
                from arg, ended, taken_over where arg.new_report is not null
                returning provider
            ), listed as (
                insert into reconciliation_finding (reconciliation_id, number, kind, notification_id, finding)
                select arg.run_id, number, finding->>'kind', (finding->>'notification_id')::uuid, (finding - 'key')::json
                from arg, stored, jsonb_array_elements(arg.new_findings::jsonb) with ordinality as f(finding, number)
            ),
            -- Delete the earlier findings. The last broken guarantees stay until a run finds others.
            outdated as (
                delete from reconciliation_finding using arg where reconciliation_id = any(array(select id from earlier))
                    and not (kind = 'contradicted' and reconciliation_id in (select id from last_contradicted)
                        and arg.new_report::json->'counts'->>'contradicted' = '0')
            ),
            -- Delete the earlier results of the same kind, and mark the remaining ones as resolved. Both skip those kept.
            replaced as (
                delete from reconciliation where id = any(array(
                    select id from arg, earlier
                    where is_continuous = arg.continuous and id is distinct from (select id from last_contradicted)
                    except select id from kept))
                returning id
            ), resolved as (
                update reconciliation set discrepancies_from = null, discrepancies_until = null
                where id = any(array(select id from earlier except select id from kept except select id from replaced))
            )
            select exists (select from ended) as "is_valid!""#
        );
        Ok(self.fetch_one(query).await?.is_valid)
    }

    /// Deletes some of the working state of runs that are over, or too old to resume. Returns whether there may be
    /// more.
    pub async fn prune_runs(&self) -> Result<bool, LedgerError> {
        let query = sqlx::query_scalar!(
            r#"
            with over as (
                select id from reconcile_run where name = '' or lease_ends < now() - make_interval(secs => $1)
                limit 1 for update skip locked
            ), of_ledger as (
                delete from reconcile_row where ctid = any(array(
                    select ctid from reconcile_row where run = (select id from over) order by position limit $2))
                returning 1
            ), of_log as (
                delete from reconcile_record where ctid = any(array(
                    select ctid from reconcile_record where run = (select id from over) order by position limit $2))
                returning 1
            ), emptied as (
                delete from reconcile_run where id = (select id from over)
                    and (select count(*) from of_ledger) < $2 and (select count(*) from of_log) < $2
            )
            select exists (select from over) as "more!"
            "#,
            seconds(RESUMABLE_FOR),
            DELETE_BATCH,
        );
        self.fetch_one(query).await
    }

    /// Deletes results and test messages that are older than `age`, and the working state of runs that are over.
    pub async fn prune_reconciliations(&self, age: Duration) -> Result<(), LedgerError> {
        while self.prune_runs().await? {}
        let query = sqlx::query!(
            "with old as (
                delete from reconciliation where finished_at < now() - make_interval(secs => $1) returning id
             ), tests as (
                delete from test_message where sent_at < now() - make_interval(secs => $1)
             )
             delete from reconciliation_finding where reconciliation_id = any(array(select id from old))",
            seconds(age),
        );
        self.execute(query).await?;
        Ok(())
    }
}
