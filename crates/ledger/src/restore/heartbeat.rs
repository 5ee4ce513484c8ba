//! Compares heartbeats and records gaps, in one transaction so that only one process records each gap.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use sqlx::{Connection, PgConnection};

use super::switchover;
use crate::{age, seconds};
use nuncio_domain::evidence::gap::{
    GapSignal, HEARTBEAT_SLACK, Heartbeat, RestoreCheck, StoredHeartbeat, detect, end, survived,
};

/// What a process knows about the server that it last wrote to.
pub(crate) struct Witness {
    pub last: Option<Heartbeat>,
    /// That heartbeat's [session marker](switchover), if the server announced its shutdown afterwards.
    pub shut_down: Option<String>,
    /// `database.synchronous_replication`.
    pub synchronous: bool,
}

impl Witness {
    /// Whether the promoted server on which this heartbeat was `found` has every write of the old primary.
    async fn lost_nothing(
        &self,
        connection: &mut PgConnection,
        found: &Heartbeat,
    ) -> Result<bool, sqlx::Error> {
        match (&self.last, &self.shut_down) {
            (None, _) => Ok(false),
            (Some(last), _) if !survived(found, last) => Ok(false),
            (Some(_), Some(marker)) if !self.synchronous => {
                switchover::sessions_ended(connection, marker).await
            }
            (Some(_), _) => Ok(self.synchronous),
        }
    }
}

/// Compares the heartbeats and records any gap or switchover, unless another process already has.
pub(crate) async fn detect_gap(
    connection: &mut PgConnection,
    witness: &Witness,
    lease: Duration,
) -> Result<(), sqlx::Error> {
    let mut transaction = connection.begin().await?;
    sqlx::query("lock table heartbeat in share row exclusive mode")
        .execute(&mut *transaction)
        .await?;
    let here = sqlx::query!(
        r#"select coalesce(ledger_identity(), ledger_has_changed()) as "identity!",
            clock_timestamp() as "now!",
            greatest($1::float8, (select extract(epoch from max(longest_lease)) from heartbeat)::float8) as "lease!""#,
        seconds(lease),
    )
    .fetch_one(&mut *transaction)
    .await?;
    let found = heartbeats(&mut transaction).await?;
    let lease = TimeDelta::from_std(age(here.lease)).unwrap_or(TimeDelta::MAX);
    let last = witness.last.as_ref();
    let newest = found.first().map(|found| &found.heartbeat);
    let gap = match (detect(&found, &here.identity, last), newest) {
        (RestoreCheck::Same, _) => {
            if let Some(last) = last.filter(|last| last.identity != here.identity) {
                review(&mut transaction, last, here.now, lease).await?;
            }
            return transaction.commit().await;
        }
        (RestoreCheck::New, _) => None,
        (
            RestoreCheck::Gap {
                sign: GapSignal::Promoted,
                ..
            },
            Some(found),
        ) if witness.lost_nothing(&mut transaction, found).await? => {
            tracing::info!("database switchover completed without data loss");
            None
        }
        (RestoreCheck::Gap { since, sign }, _) => Some((since, sign)),
    };
    let mut first = here.now;
    if let Some((since, sign)) = gap {
        let since = match since {
            // A clock that was ahead for a moment would put the gap into the future.
            Some(since) => since.min(here.now + HEARTBEAT_SLACK),
            None => last_write_time(&mut transaction, None).await?,
        };
        let until = end(since, here.now, last);
        record_gap(&mut transaction, since, until, until + lease, sign).await?;
    } else if let Some(found) = newest {
        switchover::record(&mut transaction, found).await?;
        // If this server's clock is behind, other workers must not conclude that the ledger went back.
        first = first.max(found.at);
    }
    reset_heartbeat(&mut transaction, &here.identity, first, here.lease).await?;
    transaction.commit().await
}

/// Another process reached this ledger first. Extends its gap, or records one, if it did not account for `last`.
async fn review(
    connection: &mut PgConnection,
    last: &Heartbeat,
    now: DateTime<Utc>,
    lease: TimeDelta,
) -> Result<(), sqlx::Error> {
    let recorded = sqlx::query!(
        // The margin allows for a new server whose clock is behind.
        "select (select max(heartbeat_at) from switchover where identity = $1) as switched_at,
            (select max(noticed_at) from gap where noticed_at >= $2::timestamptz - interval '1 minute') as gap_at",
        last.identity,
        last.at,
    )
    .fetch_one(&mut *connection)
    .await?;
    let until = end(last.at, now, Some(last));
    let (since, sign) = match (recorded.switched_at, recorded.gap_at) {
        (Some(at), _) if at >= last.at => return Ok(()),
        (Some(at), _) => (at, GapSignal::Promoted),
        (None, None) => (
            last_write_time(connection, Some(last.at)).await?,
            GapSignal::WentBack,
        ),
        (None, Some(noticed_at)) => {
            sqlx::query!(
                "update gap set until = $1, sends_end = $2, done = false,
                    last_accepted_at = (select coalesce(max(accepted_at), '-infinity') from entry)
                 where until < $1 and since <= $3 and noticed_at = $4",
                until,
                until + lease,
                last.at,
                noticed_at,
            )
            .execute(connection)
            .await?;
            return Ok(());
        }
    };
    record_gap(connection, since, until, until + lease, sign).await
}

pub(crate) async fn heartbeats(
    connection: &mut PgConnection,
) -> Result<Vec<StoredHeartbeat>, sqlx::Error> {
    let rows = sqlx::query!(
        r#"select identity, at, xmin::text <> written_by as "copied!" from heartbeat"#
    )
    .fetch_all(connection)
    .await?;
    let found = rows.into_iter().map(|row| StoredHeartbeat {
        heartbeat: Heartbeat {
            identity: row.identity,
            at: row.at,
        },
        copied: row.copied,
    });
    Ok(found.collect())
}

/// Replaces all heartbeats with a new one.
pub(crate) async fn reset_heartbeat(
    connection: &mut PgConnection,
    identity: &str,
    now: DateTime<Utc>,
    lease: f64,
) -> Result<(), sqlx::Error> {
    sqlx::query!(
        "with deleted as (delete from heartbeat)
         insert into heartbeat (identity, at, longest_lease) values ($1, $2, make_interval(secs => $3))",
        identity,
        now,
        lease,
    )
    .execute(connection)
    .await?;
    Ok(())
}

pub(crate) async fn record_gap(
    connection: &mut PgConnection,
    since: DateTime<Utc>,
    until: DateTime<Utc>,
    sends_end: DateTime<Utc>,
    sign: GapSignal,
) -> Result<(), sqlx::Error> {
    sqlx::query!(
        "insert into gap (since, until, sends_end, sign, last_accepted_at)
         values ($1, $2, $3, $4, (select coalesce(max(accepted_at), '-infinity') from entry))",
        since,
        until,
        sends_end,
        sign.as_str(),
    )
    .execute(connection)
    .await?;
    Ok(())
}

/// When a ledger without a usable heartbeat last recorded something, up to `before`.
async fn last_write_time(
    connection: &mut PgConnection,
    before: Option<DateTime<Utc>>,
) -> Result<DateTime<Utc>, sqlx::Error> {
    sqlx::query_scalar!(
        r#"select coalesce(greatest(
            (select max(accepted_at) from entry where accepted_at <= coalesce($1::timestamptz, 'infinity')),
            (select max(at) from acceptance where at <= coalesce($1, 'infinity'))), $1, now()) as "at!""#,
        before,
    )
    .fetch_one(connection)
    .await
}
