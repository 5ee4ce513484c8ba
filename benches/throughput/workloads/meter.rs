//! Reads the counters of Postgres and the CPU time of processes.

use std::time::Duration;

use anyhow::Context as _;
use sqlx::{Connection as _, PgConnection};
use tokio::time::{Instant, sleep};

use super::figure::{Figure, Sample};
use crate::bench::Bench;
use crate::database::NAME;
use crate::process::cpu_times;

/// Polling faster would take CPU time from the workers.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A run that waits longer for one condition has failed.
pub(super) const TIMEOUT: Duration = Duration::from_mins(2);

/// Counters at one instant. CPU times are in µs, and NaN if unknown.
pub(super) struct Reading {
    pub(super) at: Instant,
    pub(super) postgres_us: f64,
    pub(super) worker_us: f64,
    broker_us: f64,
    /// Only transactions that write take an id. The counter is server-wide, like the WAL position.
    transaction_id: f64,
    wal_bytes: f64,
}

impl Reading {
    /// The cost per message since `start`.
    pub(super) fn per_message(&self, start: &Self, messages: u64) -> Sample {
        let messages = messages as f64;
        let each = |counter: fn(&Self) -> f64| (counter(self) - counter(start)) / messages;
        Sample::default()
            .with(Figure::Rate, messages / (self.at - start.at).as_secs_f64())
            .with(Figure::PostgresCpu, each(|r| r.postgres_us))
            .with(Figure::WorkerCpu, each(|r| r.worker_us))
            .with(
                Figure::TotalCpu,
                each(|r| r.postgres_us + r.worker_us + r.broker_us),
            )
            .with(Figure::Commits, each(|r| r.transaction_id))
            .with(Figure::WalBytes, each(|r| r.wal_bytes))
    }
}

/// The benchmark's own connection to the ledger. Its work is excluded from the figures: its CPU time is subtracted, and
/// all its statements run in one transaction, which holds no snapshot between them.
pub(super) struct Meter {
    connection: PgConnection,
    /// Postgres, this connection's backend, and RabbitMQ.
    server_pids: [Option<u32>; 3],
}

impl Meter {
    pub(super) async fn open(bench: &Bench) -> anyhow::Result<Self> {
        let mut connection = bench.database.connect().await?;
        sqlx::raw_sql("set enable_seqscan = off; set jit = off; begin read only")
            .execute(&mut connection)
            .await?;
        let backend: i32 = sqlx::query_scalar("select pg_backend_pid()")
            .fetch_one(&mut connection)
            .await?;
        Ok(Self {
            connection,
            server_pids: [bench.postgres, Some(backend.try_into()?), bench.rabbitmq],
        })
    }

    pub(super) async fn read(&mut self, workers: &[Option<u32>]) -> anyhow::Result<Reading> {
        let (transaction_id, wal_bytes) = sqlx::query_as(
            "select pg_snapshot_xmax(pg_current_snapshot())::text::float8, (pg_current_wal_insert_lsn() - '0/0')::float8",
        )
        .fetch_one(&mut self.connection)
        .await?;
        let at = Instant::now();
        let times = cpu_times(&[&self.server_pids[..], workers].concat());
        let micros = |time: Option<Duration>| time.map_or(f64::NAN, |time| time.as_micros() as f64);
        let times: Vec<f64> = times.into_iter().map(micros).collect();
        Ok(Reading {
            at,
            postgres_us: times[0] - times[1],
            broker_us: times[2],
            worker_us: times[3..].iter().sum(),
            transaction_id,
            wal_bytes,
        })
    }

    /// Waits until a query that returns one boolean returns true.
    pub(super) async fn wait_for(&mut self, query: &'static str) -> anyhow::Result<()> {
        wait_until(query, async || {
            let holds = sqlx::query_scalar(query).fetch_one(&mut self.connection);
            Ok(holds.await?)
        })
        .await
    }

    pub(super) async fn close(self) -> sqlx::Result<()> {
        self.connection.close().await
    }
}

/// The transactions in the benchmark's database so far. They stand in for statements, which Postgres counts only with
/// an extension. A connection reports its count at most once a second, and when it closes.
pub(super) async fn statements(bench: &Bench) -> anyhow::Result<f64> {
    let query =
        "select (xact_commit + xact_rollback)::float8 from pg_stat_database where datname = $1";
    let mut admin = bench.database.connect_admin().await?;
    Ok(sqlx::query_scalar(query)
        .bind(NAME)
        .fetch_one(&mut admin)
        .await?)
}

/// As [`statements`], but exact: first waits until every client has disconnected.
pub(super) async fn final_statements(bench: &Bench) -> anyhow::Result<f64> {
    let query = "select not exists (select from pg_stat_activity where datname = $1 and backend_type = 'client backend')";
    let mut admin = bench.database.connect_admin().await?;
    wait_until("all clients to disconnect", async || {
        let is_unused = sqlx::query_scalar(query).bind(NAME).fetch_one(&mut admin);
        Ok(is_unused.await?)
    })
    .await?;
    statements(bench).await
}

pub(super) async fn wait_until(
    condition: &str,
    mut holds: impl AsyncFnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let poll = async {
        while !holds().await? {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    let result = tokio::time::timeout(TIMEOUT, poll).await;
    result.with_context(|| format!("timed out waiting for {condition}"))?
}
