//! The SQL for an outbox table in an application's database.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, Utc};
use secrecy::{ExposeSecret as _, SecretString};
use sqlx::postgres::{PgArguments, PgConnectOptions, PgRow};
use sqlx::query::Query;
use sqlx::{AssertSqlSafe, Connection as _, FromRow, PgConnection, Postgres};

use crate::intake::decode::Rejection;
use nuncio_config::outbox::Outbox;
use nuncio_ledger::ConnectionTest;
use nuncio_ledger::pool::{AcquireTimeout, Connector, Pool, PoolShare};
use nuncio_settings::url::connect_options;

/// The table may be locked, or the server may disappear silently.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(10);

const MAX_BATCH_BYTES: i64 = 4 << 20;

/// The rows to relay for the channels in `$1`, including rows set aside while their channel was unknown.
pub(super) const IS_PENDING: &str =
    "channel = any($1) and coalesce(reason = 'unknown_channel', true)";

const IS_LATE: &str = "at < now() - interval '1 s'";

/// A committed notification. Text is read as bytes, so that invalid UTF-8 in one row cannot block the others.
#[derive(FromRow)]
pub(super) struct OutboxRow {
    pub(super) id: i64,
    pub(super) channel: String,
    pub(super) key: Vec<u8>,
    pub(super) message: Vec<u8>,
    pub(super) at: DateTime<Utc>,
    /// Written more than a second ago.
    pub(super) is_late: bool,
}

/// An outbox table. Connects on first use.
pub struct OutboxTable {
    pool: Arc<Pool>,
    /// Schema-qualified and quoted.
    pub(super) name: String,
    /// Its name in the configuration.
    outbox: Arc<str>,
}

/// The SQL that installs an outbox in `schema`, for messages of up to `max_bytes`.
#[must_use]
pub fn sql(schema: &str, max_bytes: usize) -> String {
    let sql = include_str!("install.sql").replace("MAX_BYTES", &max_bytes.to_string());
    sql.replace("SCHEMA", &quote_if_needed(schema))
}

/// Installs the outbox in its database. Idempotent.
#[nuncio_runtime::boxed]
pub async fn install(config: &Outbox, max_bytes: usize) -> Result<(), sqlx::Error> {
    let mut connection = PgConnection::connect_with(&options(&config.url)?).await?;
    let statements = sqlx::raw_sql(AssertSqlSafe(sql(&config.schema, max_bytes)));
    statements.execute(&mut connection).await?;
    connection.close().await
}

fn options(url: &SecretString) -> sqlx::Result<PgConnectOptions> {
    Ok(connect_options(url.expose_secret())?
        .application_name("nuncio outbox")
        // PgBouncer rejects this parameter, and no floats are used.
        .extra_float_digits(None))
}

/// Quotes an SQL identifier unless it is plain lower case.
#[must_use]
pub fn quote_if_needed(name: &str) -> String {
    match name.chars().all(|c| c.is_ascii_lowercase() || c == '_') {
        true => name.to_owned(),
        false => quoted(name),
    }
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

impl OutboxTable {
    /// Fails if the configured URL is invalid.
    pub fn new(config: &Outbox) -> Result<Self, sqlx::Error> {
        let connector = Connector::new(&config.url, config.url_file.clone(), options)?;
        Ok(Self {
            pool: Pool::new(connector, 2, ConnectionTest::Always, Arc::default()),
            name: format!("{}.outbox", quoted(&config.schema)),
            outbox: config.name.clone(),
        })
    }

    /// Describes an error, with the remedy if it is known.
    pub(super) fn describe_error(&self, error: &sqlx::Error) -> String {
        if let Some(AcquireTimeout { suffix }) = AcquireTimeout::find_in(error) {
            let options = self.pool.connect_options();
            let (host, port) = (options.get_host(), options.get_port());
            return format!("the database at {host}:{port} accepts no connection{suffix}");
        }
        let Some(error) = error.as_database_error() else {
            return error.to_string();
        };
        // sqlx would append the line in Postgres's source code.
        let (code, error) = (error.code(), error.message());
        let (outbox, table) = (&self.outbox, &self.name);
        match code.as_deref() {
            // Undefined table or schema.
            Some("42P01" | "3F000") => {
                format!("{error}: run `nuncio outbox install --apply {outbox}`")
            }
            // Insufficient privilege.
            Some("42501") => format!(
                "{error}: the user needs usage on the schema, and select, update and delete on {table}"
            ),
            _ => error.to_string(),
        }
    }

    /// Runs one statement with a timeout. The connection is discarded on failure.
    pub(super) async fn run(
        &self,
        query: Query<'_, Postgres, PgArguments>,
    ) -> Result<Vec<PgRow>, sqlx::Error> {
        let mut connection = self.pool.acquire(PoolShare::Whole, drop).await?;
        let done = tokio::time::timeout(STATEMENT_TIMEOUT, query.fetch_all(&mut *connection)).await;
        let done = done.unwrap_or_else(|_| {
            let cause = "a statement timed out; the table may be locked";
            Err(io::Error::new(ErrorKind::TimedOut, cause).into())
        });
        match done {
            Ok(_) => connection.release(),
            Err(_) => connection.discard(),
        }
        done
    }

    /// Checks that the table exists and that the user has all privileges the relay needs.
    pub(super) async fn check_access(&self) -> Result<(), sqlx::Error> {
        self.oldest(&[], 1).await?;
        // Ids start at 1, so these only test privileges.
        let query = format!("update {} set reason = reason where id < 0", self.name);
        self.run(sqlx::query(AssertSqlSafe(query))).await?;
        self.delete(&[-1]).await
    }

    /// The oldest pending rows of these channels.
    pub(super) async fn oldest(
        &self,
        channels: &[&str],
        limit: usize,
    ) -> Result<Vec<OutboxRow>, sqlx::Error> {
        let query = format!(
            "select id, channel, textsend(key) as key, textsend(message) as message, at,
                {IS_LATE} as is_late
            from (
                select *, sum(octet_length(message)) over (order by id) - octet_length(message) as before
                from (
                    select * from {} where {IS_PENDING}
                    order by id limit $2) oldest
            ) counted where before < $3 order by id",
            self.name
        );
        let query = sqlx::query(AssertSqlSafe(query))
            .bind(channels)
            .bind(i64::try_from(limit).unwrap_or(i64::MAX))
            .bind(MAX_BATCH_BYTES);
        self.run(query)
            .await?
            .iter()
            .map(OutboxRow::from_row)
            .collect()
    }

    /// Whether [`Self::oldest`] stopped at one of its limits, so that more rows may be waiting.
    pub(super) fn is_full_batch(rows: &[OutboxRow], limit: usize) -> bool {
        let bytes: usize = rows.iter().map(|row| row.message.len()).sum();
        rows.len() >= limit || i64::try_from(bytes).unwrap_or(i64::MAX) >= MAX_BATCH_BYTES
    }

    /// The id of the oldest pending row of these channels, and whether it is [late](OutboxRow::is_late).
    pub(super) async fn peek(&self, channels: &[&str]) -> Result<Option<(i64, bool)>, sqlx::Error> {
        let query = format!(
            "select id, {IS_LATE} from {} where {IS_PENDING} order by id limit 1",
            self.name
        );
        let query = sqlx::query(AssertSqlSafe(query)).bind(channels);
        let rows = self.run(query).await?;
        rows.first().map(<(i64, bool)>::from_row).transpose()
    }

    /// The id of the newest row.
    pub(super) async fn last_id(&self) -> Result<Option<i64>, sqlx::Error> {
        let query = format!("select id from {} order by id desc limit 1", self.name);
        let rows = self.run(sqlx::query(AssertSqlSafe(query))).await?;
        rows.first()
            .map(|row| sqlx::Row::try_get(row, 0))
            .transpose()
    }

    pub(super) async fn delete(&self, ids: &[i64]) -> Result<(), sqlx::Error> {
        if ids.is_empty() {
            return Ok(());
        }
        let query = format!("delete from {} where id = any($1)", self.name);
        self.run(sqlx::query(AssertSqlSafe(query)).bind(ids))
            .await?;
        Ok(())
    }

    /// Marks rejected rows with the reason.
    pub(super) async fn set_aside(
        &self,
        rows: &[(OutboxRow, Rejection)],
    ) -> Result<(), sqlx::Error> {
        let ids: Vec<i64> = rows.iter().map(|(row, _)| row.id).collect();
        let reasons: Vec<&str> = rows.iter().map(|(_, why)| why.reason).collect();
        let details: Vec<&str> = rows.iter().map(|(_, why)| &*why.detail).collect();
        let query = format!(
            "update {} o set reason = u.reason, detail = u.detail, set_aside_at = now()
            from unnest($1::bigint[], $2::text[], $3::text[]) as u(id, reason, detail)
            where o.id = u.id",
            self.name
        );
        let query = sqlx::query(AssertSqlSafe(query));
        self.run(query.bind(ids).bind(reasons).bind(details))
            .await?;
        Ok(())
    }

    /// Sets aside rows of unknown channels and returns their number. Deletes rows set aside over 30 days ago.
    pub(super) async fn clean_up(&self, channels: &[&str]) -> Result<usize, sqlx::Error> {
        let query = format!(
            "with forgotten as (
                delete from {table} where set_aside_at < now() - interval '30 days'
            )
            update {table} set reason = 'unknown_channel', set_aside_at = now(),
                detail = 'this channel is not in nuncio''s configuration; the row will be sent once it is added'
            where reason is null and channel <> all($1)
            returning id",
            table = self.name
        );
        let query = sqlx::query(AssertSqlSafe(query)).bind(channels);
        Ok(self.run(query).await?.len())
    }
}
