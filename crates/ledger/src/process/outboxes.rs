//! The registry of outbox relays: what each reports, and which of them reads.
//!
//! The election only saves work. Two readers at once are safe, because the ledger drops their duplicates.

use std::time::Duration;

use super::processes::PROCESS_RETENTION;
use crate::named_query::named_query;
use crate::{Ledger, LedgerError, age, seconds};
use nuncio_domain::health::outbox::{OutboxStatus, RelayReport, WaitingRows};

/// How often a relay reports.
pub const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// A reader that has missed three reports is replaced. Shorter would replace a busy one; longer would delay codes.
const READER_TIMEOUT: Duration = Duration::from_millis(1500);

/// Older reports are not part of the status.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

impl Ledger {
    /// Records this process's report about an outbox. Returns whether it should read: it should unless another relay
    /// with the same `scope` has been eligible for longer.
    pub async fn report_outbox(
        &self,
        outbox: &str,
        scope: &str,
        is_eligible: bool,
        report: &RelayReport,
    ) -> Result<bool, LedgerError> {
        let waiting = report.waiting;
        let query = named_query!(
            "report an outbox",
            {
                "own_outbox": "text" = outbox,
                "own_process": "text" = self.process.text(),
                "own_scope": "text" = scope,
                "is_eligible": "bool" = is_eligible,
                "poll_interval": "float8" = seconds(report.poll_interval),
                "waiting_rows": "bigint" = waiting.map(|rows| rows.count.cast_signed()),
                "oldest_age": "float8" = waiting.map(|rows| seconds(rows.oldest)),
                "is_restricted": "bool" = report.is_restricted,
                "error": "text" = report.error.as_deref(),
                "reader_timeout": "float8" = seconds(READER_TIMEOUT),
                "retention": "float8" = seconds(PROCESS_RETENTION),
            },
            r#",
            -- Delete the old reports of other processes.
            deleted as (
                delete from outbox_relay where (outbox, process) in (
                    select outbox, process from arg, outbox_relay r
                    where seen_at < now() - make_interval(secs => arg.retention) and process <> arg.own_process
                    for update of r skip locked)
            ),
            -- Record this process's report.
            seen as (
                insert into outbox_relay as r (outbox, process, scope, eligible_since, seen_at, poll_seconds, waiting,
                    oldest_seconds, is_restricted, error, failing_since)
                select arg.own_outbox, arg.own_process, arg.own_scope, case when arg.is_eligible then now() end, now(),
                    arg.poll_interval, arg.waiting_rows, arg.oldest_age, arg.is_restricted, arg.error,
                    case when arg.error is not null then now() end
                from arg
                on conflict (outbox, process) do update set
                    -- A relay that was replaced does not displace its successor.
                    eligible_since = case when excluded.eligible_since is null then null
                        when r.seen_at < now() - make_interval(secs => (select reader_timeout from arg)) then now()
                        else coalesce(r.eligible_since, now()) end,
                    failing_since = case when excluded.error is not null then coalesce(r.failing_since, now()) end,
                    scope = excluded.scope, seen_at = now(), waiting = excluded.waiting,
                    oldest_seconds = excluded.oldest_seconds, is_restricted = excluded.is_restricted, error = excluded.error
                returning eligible_since
            )
            -- This process reads unless a running relay has been eligible for longer.
            select not exists (
                select from arg, outbox_relay
                where outbox = arg.own_outbox and scope = arg.own_scope and process <> arg.own_process
                    and eligible_since is not null
                    -- Also in the future, if the clock was set back.
                    and abs(extract(epoch from now() - seen_at)) <= arg.reader_timeout
                    and (eligible_since, process)
                        < (coalesce((select eligible_since from seen), 'infinity'), arg.own_process)
            ) as "is_reader!"
            -- A report is not worth a wait for the disk or a standby.
            from set_config('synchronous_commit', 'off', true)"#
        );
        Ok(self.fetch_one(query).await?.is_reader)
    }

    /// Removes this process's report, so that another relay takes over at once.
    pub async fn leave_outbox(&self, outbox: &str) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "delete from outbox_relay where outbox = $1 and process = $2",
            outbox,
            self.process.text(),
        );
        self.execute(query).await?;
        Ok(())
    }

    /// The status of each of these outboxes.
    pub async fn outbox_statuses(
        &self,
        names: &[String],
    ) -> Result<Vec<OutboxStatus>, LedgerError> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let query = sqlx::query!(
            r#"select name as "name!", poll_seconds as "poll_seconds?", waiting, oldest_seconds,
                is_restricted as "is_restricted?", error, failing_since
             from unnest($1::text[]) name
             left join outbox_relay on outbox = name and abs(extract(epoch from now() - seen_at)) <= $2::float8
             order by name, failing_since"#,
            names,
            seconds(REPORT_TIMEOUT),
        );
        let rows = self.fetch_all(query).await?;
        let statuses = rows.chunk_by(|a, b| a.name == b.name).map(|relays| {
            let reports = relays.iter().filter_map(|row| {
                Some(RelayReport {
                    poll_interval: age(row.poll_seconds?),
                    waiting: row.waiting.map(|count| WaitingRows {
                        count: count.unsigned_abs(),
                        oldest: age(row.oldest_seconds.unwrap_or_default()),
                    }),
                    is_restricted: row.is_restricted?,
                    error: row.error.clone(),
                })
            });
            OutboxStatus {
                name: relays[0].name.clone(),
                reports: reports.collect(),
                failing_since: relays[0].failing_since,
            }
        });
        Ok(statuses.collect())
    }
}
