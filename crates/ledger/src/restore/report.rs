//! Gap reports, acknowledgements and manually declared gaps, for `nuncio restored` and the finding `ledger_gap`.

use std::collections::HashSet;

use chrono::{DateTime, TimeDelta, Utc};
use sqlx::{Connection, PgConnection};
use uuid::Uuid;

use super::gaps::ByChannel;
use super::heartbeat::{heartbeats, record_gap, reset_heartbeat};
use crate::traffic::channel_stats::MAX_COUNTED;
use crate::{Ledger, LedgerError, age, to_usize};
use nuncio_domain::evidence::gap::{Gap, GapSignal, RestoreCheck, detect};

/// What the stored heartbeats show, without a previous heartbeat to compare with.
#[derive(Clone, Debug)]
pub struct HeartbeatReport {
    /// Whether there is a gap, and since when.
    pub finding: RestoreCheck,
    /// The database's current time.
    pub now: DateTime<Utc>,
    here: String,
    /// The longest lease in any heartbeat, in seconds.
    lease: f64,
}

/// A gap that an operator declares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeclaredGap {
    /// When the backup was made.
    pub since: DateTime<Utc>,
    /// When the last worker stopped, or the gap was noticed.
    pub until: DateTime<Utc>,
    /// The evidence for it.
    pub sign: GapSignal,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedGap {
    pub gap: Gap,
    /// The evidence for it.
    pub sign: GapSignal,
    pub noticed_at: DateTime<Utc>,
    /// How many existing rows were marked as in doubt.
    pub doubted: i64,
    /// An operator has confirmed that it lost nothing.
    pub nothing_lost: bool,
    /// An operator has acknowledged it, and it has not grown since.
    pub is_acknowledged: bool,
}

impl Ledger {
    /// The recorded gaps, most recently noticed first.
    pub async fn gaps(&self) -> Result<Vec<RecordedGap>, LedgerError> {
        let query = sqlx::query!(
            "select since, until, sends_end, sign, noticed_at, doubted, released, acknowledged_until from gap
             order by noticed_at desc, until desc"
        );
        let rows = self.fetch_all(query).await?;
        let recorded = rows.into_iter().map(|row| RecordedGap {
            gap: Gap {
                since: row.since,
                until: row.until,
                sends_end: row.sends_end,
                covers_scheduled: row.released.is_none(),
            },
            sign: GapSignal::from_name(&row.sign).unwrap_or(GapSignal::Manual),
            noticed_at: row.noticed_at,
            doubted: row.doubted,
            nothing_lost: row.released.as_deref() == Some("all"),
            is_acknowledged: row.acknowledged_until >= Some(row.until),
        });
        Ok(recorded.collect())
    }

    /// Acknowledges the gaps that had ended by `until`.
    pub async fn acknowledge_gaps(&self, until: DateTime<Utc>) -> Result<(), LedgerError> {
        let query = sqlx::query!(
            "update gap set acknowledged_until = until where until <= $1",
            until
        );
        self.execute(query).await?;
        Ok(())
    }

    /// Counts, by channel, the rows that may have been sent in a gap ending at `until`.
    pub async fn count_gap_candidates(
        &self,
        until: DateTime<Utc>,
    ) -> Result<ByChannel, LedgerError> {
        let query = sqlx::query!(
            r#"select channel as "channel!", count(*) as "rows!" from gap_candidates($1) group by channel"#,
            until,
        );
        let rows = self.fetch_all(query).await?;
        let counts = rows
            .into_iter()
            .map(|row| (row.channel, to_usize(row.rows)));
        Ok(counts.collect())
    }

    /// Counts, by channel, the rows of a gap that are neither settled nor resent since.
    ///
    /// There can be millions, so it reads only [`MAX_COUNTED`] of each kind.
    pub async fn count_held_by_gaps(&self, channels: &[String]) -> Result<ByChannel, LedgerError> {
        let query = sqlx::query!(
            r#"select e.channel as "channel!", count(*) as "rows!"
             from (
                (select notification_id as id from gap_row order by 1 limit $2)
                union
                select id from unnest($1::text[]) name cross join lateral (
                    (select id, doubt_generation from entry where channel = name and due_at > now() order by due_at limit $2)
                    union all
                    (select id, doubt_generation from entry where channel = name and due_at is not null and attempt > 0
                        order by due_at limit $2)) next
                where doubt_generation = gap_generation()
                union
                select id from (select id, doubt_generation from entry where parked_at is not null
                    order by parked_at desc limit $2) parked
                where doubt_generation = gap_generation()) sample
             cross join lateral (
                select channel, phase, sends, settled_at, last_request_at, doubt_generation, possible_duplicates
                from entry where id = sample.id offset 0) e
             where e.channel = any($1) and e.settled_at is null and e.doubt_generation = gap_generation()
                and case when e.phase = 'queued' then e.sends = 0 and e.possible_duplicates = 0
                    else e.possible_duplicates = 0
                        or e.last_request_at <= (select max(sends_end) from gap where released is distinct from 'all') end
                and exists (select from gap where released is distinct from 'all')
             group by 1"#,
            channels,
            MAX_COUNTED,
        );
        let rows = self.fetch_all(query).await?.into_iter();
        Ok(rows.map(|row| (row.channel, to_usize(row.rows))).collect())
    }

    /// Which of these notifications may have been sent in a gap, whatever their cause of doubt.
    pub async fn in_gap(&self, ids: &[Uuid]) -> Result<HashSet<Uuid>, LedgerError> {
        let query = sqlx::query_scalar!(
            "select id from entry where id = any($1) and doubt_generation = gap_generation()",
            ids
        );
        Ok(self.fetch_all(query).await?.into_iter().collect())
    }

    /// Inspects the heartbeats without writing one.
    pub async fn inspect_heartbeats(&self) -> Result<HeartbeatReport, LedgerError> {
        self.run(async |connection| read_report(connection).await)
            .await
    }

    /// Records a gap, marks the rows that may have been sent in it as in doubt, and returns their counts. After an
    /// error, the next process to start finishes the marking.
    pub async fn declare_gap(&self, missing: DeclaredGap) -> Result<ByChannel, LedgerError> {
        let DeclaredGap { since, until, sign } = missing;
        self.run(async |connection| {
            let mut transaction = connection.begin().await?;
            sqlx::query("lock table heartbeat in share row exclusive mode")
                .execute(&mut *transaction)
                .await?;
            let report = read_report(&mut transaction).await?;
            let lease = TimeDelta::from_std(age(report.lease)).unwrap_or(TimeDelta::MAX);
            record_gap(&mut transaction, since, until, until + lease, sign).await?;
            reset_heartbeat(&mut transaction, &report.here, report.now, report.lease).await?;
            transaction.commit().await
        })
        .await?;
        self.mark_gaps().await
    }
}

async fn read_report(connection: &mut PgConnection) -> Result<HeartbeatReport, sqlx::Error> {
    let state = sqlx::query!(
        r#"select coalesce(ledger_identity(), ledger_has_changed()) as "identity!", clock_timestamp() as "now!",
            (select extract(epoch from max(longest_lease)) from heartbeat)::float8 as lease"#
    )
    .fetch_one(&mut *connection)
    .await?;
    let found = heartbeats(connection).await?;
    Ok(HeartbeatReport {
        finding: detect(&found, &state.identity, None),
        now: state.now,
        here: state.identity,
        lease: state.lease.unwrap_or_default(),
    })
}
