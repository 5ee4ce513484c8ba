//! The benchmark's database, recreated for every run.

use anyhow::Context as _;
use nuncio::ledger::Ledger;
use sqlx::{Connection as _, PgConnection};
use url::Url;

use crate::worker::Kind;

pub(crate) const NAME: &str = "nuncio_bench";

pub(crate) struct Database {
    admin: String,
    /// Where the workers connect.
    pub(crate) url: String,
    /// Where it listens, if that is known.
    pub(crate) port: u16,
}

impl Database {
    pub(crate) fn new(admin: String) -> anyhow::Result<Self> {
        let mut url: Url = admin.parse().context("NUNCIO_DATABASE_URL")?;
        let port = url.port().unwrap_or(5432);
        url.set_path(NAME);
        let url = url.into();
        Ok(Self { admin, url, port })
    }

    /// An empty database, and a checkpoint, so that no run pays for the writes of the one before.
    pub(crate) async fn renew(&self) -> anyhow::Result<()> {
        let mut admin = self.drop().await?;
        sqlx::raw_sql(sqlx::AssertSqlSafe(format!("create database {NAME}")))
            .execute(&mut admin)
            .await?;
        // Needs a superuser; without one the first pages written cost a little more.
        let _ = sqlx::raw_sql("checkpoint").execute(&mut admin).await;
        Ok(admin.close().await?)
    }

    /// Adds 100,000 addresses, none of them a recipient, to a new ledger's suppression list.
    pub(crate) async fn fill_suppression_list(&self) -> anyhow::Result<()> {
        let ledger = Ledger::open(self.url.as_str())?;
        ledger.migrate().await?;
        ledger.close().await;
        let mut connection = self.connect().await?;
        sqlx::raw_sql(
            "insert into suppression (kind, recipient, reason, told_by, detail)
             select 'sms', sha256(n::text::bytea), 'by_hand', 'benchmark', ''
             from generate_series(1, 100000) n;
             analyze suppression",
        )
        .execute(&mut connection)
        .await?;
        Ok(connection.close().await?)
    }

    pub(crate) async fn drop(&self) -> anyhow::Result<PgConnection> {
        let mut admin = self.connect_admin().await?;
        sqlx::raw_sql(sqlx::AssertSqlSafe(format!(
            "drop database if exists {NAME} with (force)"
        )))
        .execute(&mut admin)
        .await?;
        Ok(admin)
    }

    pub(crate) async fn connect(&self) -> anyhow::Result<PgConnection> {
        Ok(PgConnection::connect(&self.url).await?)
    }

    /// Connects to the server's maintenance database, whose statements do not count as the benchmark's.
    pub(crate) async fn connect_admin(&self) -> anyhow::Result<PgConnection> {
        PgConnection::connect(&self.admin).await.context("Postgres")
    }

    pub(crate) async fn version(&self) -> anyhow::Result<String> {
        let mut admin = self.connect_admin().await?;
        let version: String = sqlx::query_scalar("show server_version")
            .fetch_one(&mut admin)
            .await?;
        Ok(version)
    }
}

/// Whether the worker has recorded every outcome. This must be cheap, because it is polled during the measurement.
pub(crate) async fn is_drained(connection: &mut PgConnection, kind: Kind) -> sqlx::Result<bool> {
    let open = match kind {
        Kind::Floor => return Ok(true),
        Kind::Naive => "select exists (select from naive where state <> 'sent')",
        Kind::Nuncio => "select exists (select from open_notification)",
    };
    let open: bool = sqlx::query_scalar(open).fetch_one(connection).await?;
    Ok(!open)
}

/// The number of messages that a worker's ledger records as sent.
pub(crate) async fn sent(connection: &mut PgConnection, kind: Kind) -> sqlx::Result<Option<i64>> {
    let sent = match kind {
        Kind::Floor => return Ok(None),
        Kind::Naive => "select count(*) from naive where state = 'sent'",
        Kind::Nuncio => "select count(*) from notification where phase = 'sent'",
    };
    sqlx::query_scalar(sent)
        .fetch_one(connection)
        .await
        .map(Some)
}
