//! Session settings, for Postgres or for PgBouncer in transaction mode.
//!
//! PgBouncer gives a client a different server session for each transaction. Session state is lost with it: settings,
//! locks and, before version 1.21, prepared statements.
//!
//! # Cached plans
//!
//! Postgres plans a statement again at every execution if the plan for its arguments looks cheaper than the generic one,
//! which assumes ten elements per array. For one or two rows, planning then costs several times as much as executing.
//! Frequent statements that are affected read their arrays as `(select $1)`, which hides the length.
//! `plan_cache_mode` is no alternative: lists need a plan for their filters.

use secrecy::{ExposeSecret, SecretString};
use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection, PgConnection};
use tokio::time::timeout;

use crate::error::is_closed_before_handshake;
use crate::{ACQUIRE_TIMEOUT, Ledger, LedgerError, with_timeout};
use nuncio_settings::url::connect_options;

/// What every session needs, spelled as `current_setting` returns it. Behind PgBouncer, the user's role must have them.
pub(super) const SETTINGS: [(&str, &str); 7] = [
    ("statement_timeout", "9s"),
    ("idle_in_transaction_session_timeout", "10s"),
    // A prepared statement keeps the sequential scan that it planned while the table was empty: at 31,000 rows,
    // settling 40 took 9.2 ms instead of 0.7. These settings force index scans from the start.
    ("enable_seqscan", "off"),
    ("enable_hashjoin", "off"),
    ("enable_mergejoin", "off"),
    // Disabled plan types get a huge cost, which triggers JIT compilation and parallel plans: 200 ms for a
    // statement on an empty table without an index.
    ("jit", "off"),
    ("max_parallel_workers_per_gather", "0"),
];

/// The connection options.
pub(crate) fn options(
    url: &SecretString,
    pgbouncer: bool,
) -> Result<PgConnectOptions, sqlx::Error> {
    let options = connect_options(url.expose_secret())?.application_name("nuncio");
    if pgbouncer {
        // PgBouncer rejects unknown startup parameters.
        return Ok(options.extra_float_digits(None));
    }
    Ok(options.options(SETTINGS))
}

/// The lowest `synchronous_commit` with which a claim survives a crash, or a failover that is declared lossless.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommitLevel {
    pub name: &'static str,
    pub weaker: &'static [&'static str],
}

impl CommitLevel {
    pub fn required(synchronous_replication: bool) -> Self {
        let (name, weaker): (_, &[_]) = match synchronous_replication {
            true => ("on", &["off", "local"]),
            false => ("local", &["off"]),
        };
        Self { name, weaker }
    }

    /// Raises the session's level. A sufficient one is set too, so that reloading the server's configuration cannot
    /// lower it.
    pub async fn enforce(self, session: &mut PgConnection) -> sqlx::Result<()> {
        sqlx::query!(
            "select set_config('synchronous_commit', case when level = any($1) then $2 else level end, false)
             from current_setting('synchronous_commit') as level",
            self.weaker as &[&str],
            self.name,
        )
        .fetch_one(session)
        .await?;
        Ok(())
    }
}

impl Ledger {
    /// Connects outside the pool, which would retry until its timeout. Behind PgBouncer, also checks that it supports
    /// prepared statements.
    pub async fn connect(&self) -> Result<(), LedgerError> {
        // The second client reuses the first one's session and prepares under the same name. If other clients come
        // between them, the same error appears later.
        let clients = if self.pgbouncer { 2 } else { 1 };
        for _ in 0..clients {
            with_timeout(async {
                let mut session = self.pool.connect_unpooled(|options| options).await?;
                sqlx::query("select 1").execute(&mut session).await?;
                session.close().await
            })
            .await?;
        }
        Ok(())
    }

    /// Checks that a server listens at the database's address, and otherwise names the address and cause. For
    /// commands: the pool would retry a refused connection until its timeout.
    pub async fn check_reachable(&self) -> Result<(), String> {
        let options = self.pool.connect_options();
        let at = match options.get_socket() {
            Some(socket) => socket.display().to_string(),
            None => format!("{}:{}", options.get_host(), options.get_port()),
        };
        match timeout(ACQUIRE_TIMEOUT, PgConnection::connect_with(options)).await {
            Ok(Ok(session)) => {
                let _ = session.close().await;
                Ok(())
            }
            Ok(Err(error)) if is_closed_before_handshake(&error) => {
                Err(format!("{at}: {}", LedgerError::from(error)))
            }
            Ok(Err(sqlx::Error::Io(error))) => {
                Err(format!("the database at {at} cannot be reached: {error}"))
            }
            // The server responds. The first query will report this error.
            Ok(Err(_)) => Ok(()),
            Err(_) => {
                let limit = ACQUIRE_TIMEOUT.as_secs();
                Err(format!(
                    "the database at {at} did not respond within {limit} s"
                ))
            }
        }
    }
}
