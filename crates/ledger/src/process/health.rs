//! Queries for the metrics and the readiness check.

use crate::{Ledger, LedgerError, with_timeout};

/// Streams are counted up to this number, because the count runs continuously.
pub const MAX_STREAMS: i64 = 10_000;

/// Counts of the open rows, by the database's clock.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OpenRows {
    /// Rows in `queued`.
    pub queued: i64,
    /// Rows in `sending`.
    pub sending: i64,
    /// Streams in which a notification waits for its turn, up to [`MAX_STREAMS`].
    pub streams_waiting: i64,
    /// Rows in `sending` past their lease: on the stuck list.
    pub stale: i64,
    /// Age of the oldest row in `sending`, in seconds since its last claim or check.
    pub oldest_sending_seconds: f64,
    /// Age of the oldest doubt, in seconds.
    pub oldest_doubt_seconds: f64,
    /// Gaps noticed within the last hour, except those confirmed to have lost nothing.
    pub recent_gaps: i64,
    /// Rows in doubt by channel, phase and cause.
    pub in_doubt: Vec<InDoubt>,
}

/// Rows of one channel that are in doubt for one cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InDoubt {
    pub channel: String,
    /// `sending` or `parked`.
    pub phase: String,
    pub cause: String,
    pub rows: i64,
}

impl Ledger {
    /// Whether the database accepts writes.
    pub async fn writable(&self) -> Result<bool, LedgerError> {
        let mut connection = self.acquire().await?;
        let probe = with_timeout(async {
            sqlx::query_scalar!(
                r#"select (current_setting('transaction_read_only') = 'on') as "read_only!""#
            )
            .fetch_one(&mut *connection)
            .await
        })
        .await;
        match probe {
            Ok(false) => connection.release(),
            // A session stays read-only even after a promotion or failover.
            Ok(true) | Err(_) => connection.discard(),
        }
        probe.map(|read_only| !read_only)
    }

    /// Counts the open rows. Reads no final rows.
    pub async fn open_rows(&self) -> Result<OpenRows, LedgerError> {
        self.run(async |connection| {
            let total = sqlx::query!(
                // There may be millions that were never attempted: they are counted without being read.
                r#"select
                    (select count(*) from entry where due_at is not null)
                        - count(*) filter (where phase = 'sending' and due_at is not null) as "queued!",
                    count(*) filter (where phase = 'sending') as "sending!",
                    (select count(*) from (
                        select from stream where look_at is not null limit $1) s) as "streams!",
                    (select count(*) from gap
                        where noticed_at > now() - interval '1 hour' and released is distinct from 'all') as "gaps!",
                    count(*) filter (where phase = 'sending' and look_at <= now()) as "stale!",
                    coalesce(extract(epoch from now() - min(first_request_at)
                        filter (where phase = 'sending')), 0)::float8 as "oldest_sending!"
                   from open_notification where attempt > 0"#,
                MAX_STREAMS,
            )
            .fetch_one(&mut *connection)
            .await?;
            let in_doubt = sqlx::query!(
                r#"select channel as "channel!", phase::text as "phase!", doubt_cause as "cause!",
                          count(*) as "rows!",
                          extract(epoch from now() - min(doubt_since))::float8 as "oldest!"
                   from open_notification where attempt > 0 and doubt_since is not null
                   group by 1, 2, 3 order by 1, 2, 3"#
            )
            .fetch_all(connection)
            .await?;
            Ok(OpenRows {
                queued: total.queued,
                sending: total.sending,
                streams_waiting: total.streams,
                stale: total.stale,
                recent_gaps: total.gaps,
                oldest_sending_seconds: total.oldest_sending,
                oldest_doubt_seconds: in_doubt.iter().map(|row| row.oldest).fold(0.0, f64::max),
                in_doubt: in_doubt
                    .into_iter()
                    .map(|row| InDoubt {
                        channel: row.channel,
                        phase: row.phase,
                        cause: row.cause,
                        rows: row.rows,
                    })
                    .collect(),
            })
        })
        .await
    }
}
