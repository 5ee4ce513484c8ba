//! Ledger errors and their classification.

use std::borrow::Cow;
use std::io::ErrorKind;
use std::sync::Arc;

use sqlx::migrate::MigrateError;
use thiserror::Error;

use super::STATEMENT_TIMEOUT;
use super::pool::AcquireTimeout;
use super::process::processes::HEARTBEAT_TIMEOUT;
use super::schema::sequences::is_collision;

/// Why a ledger operation failed.
#[derive(Debug, Error)]
pub enum LedgerError {
    /// The database returned an error, or the connection failed.
    #[error("{}", describe(.0))]
    Database(#[from] sqlx::Error),
    /// The statement timed out. It may have been committed.
    #[error("the database did not respond within {} s", STATEMENT_TIMEOUT.as_secs())]
    Timeout,
    /// The suppression list's key cannot be unsealed.
    #[error(
        "the suppression list's key is sealed with another secret than suppression.key: configure the original secret, or suppressed recipients would receive messages again"
    )]
    WrongSuppressionSecret,
    /// The suppression list has entries, but its key matches none of them.
    #[error(
        "the suppression list does not match its key, so suppressed recipients would receive messages again: one was restored or replaced without the other; see \"restore a backup\" or \"the suppression list's secret is lost\" in runbook.md"
    )]
    SuppressionKeyMismatch,
    /// A newer, incompatible version migrated the schema.
    #[error(
        "the database schema is newer than this program (unknown migration {0}): upgrade nuncio. If that row of _sqlx_migrations is another application's, move its migrations to a table of their own"
    )]
    SchemaTooNew(i64),
    /// A migration changed nothing, because it would exclude these live processes.
    #[error(
        "the ledger was not migrated, because an older release of nuncio is running: {}. Stop it first; a process that was killed counts for {} more seconds. See docs/operations/upgrading.md",
        .0.join(", "), HEARTBEAT_TIMEOUT.as_secs()
    )]
    OlderProcesses(Vec<String>),
    /// The ledger has the migration records of two releases.
    #[error(
        "a dump of an older release was restored over this ledger, which is now incomplete: restore the dump into an empty database, and run `nuncio migrate` there. See \"restore a backup\" in runbook.md"
    )]
    RestoredOver,
    /// The ledger lacks what a restore creates last.
    #[error(
        "the ledger has no foreign keys, so a restore is still running or has failed: wait for it, or restore the dump into an empty database"
    )]
    RestoreUnfinished,
    /// The schema has no ledger, but sqlx's migration table.
    #[error(
        "the table _sqlx_migrations belongs to another application: give nuncio a schema of its own, see \"The database\" in docs/reference/configuration.md"
    )]
    ForeignMigrations,
    /// A migration failed.
    #[error("schema migration failed: {0}")]
    Schema(#[from] MigrateError),
    /// A migration did not get a lock in time, and changed nothing.
    #[error(
        "the schema cannot be updated while a backup or another long transaction uses the ledger's tables"
    )]
    MigrationBlocked,
    /// A migration is pending that this user may not apply.
    #[error(
        "this database user is not permitted to create or update the schema: run `nuncio migrate` as the schema's owner, see docs/reference/configuration.md ({0})"
    )]
    NotOwner(String),
    /// The privileges that this user lacks.
    #[error("this database user lacks privileges, see docs/reference/configuration.md: {0}")]
    MissingPrivileges(String),
    /// The database's encoding is not UTF-8.
    #[error(
        "the database's encoding is {0}, which cannot store all of Unicode: create one with \"create database NAME encoding 'UTF8' template template0\""
    )]
    Encoding(String),
    /// Claims fail for lack of disk space, though small writes may succeed.
    #[error("the database's disk is full")]
    DiskFull,
    /// A concurrent index build was interrupted.
    #[error(
        "the index {0} was not built: {1}; workers continue without it; run `nuncio migrate` to retry"
    )]
    IndexBuild(&'static str, sqlx::Error),
    /// A search timed out, and would have used one of these indexes.
    #[error("the search timed out: shorten its period, or build the optional index {}: see docs/operations/scaling.md", .indexes.join(" or "))]
    SearchTimeout {
        error: Box<LedgerError>,
        indexes: Vec<&'static str>,
    },
    /// The error of a statement that served several callers.
    #[error(transparent)]
    Batch(Arc<LedgerError>),
}

impl LedgerError {
    /// Whether the error is transient, so that a retry may succeed.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        // 08: connection; 25: read-only; 40: rolled back; 53: out of resources; 55: lock not available;
        // 57: shutting down; NU: the ledger was replaced, which the retry handles first
        const TRANSIENT: [&str; 7] = ["08", "25", "40", "53", "55", "57", "NU"];
        let Some(error) = self.cause() else {
            // The list and its key match again once a restore has finished.
            return matches!(
                self.original(),
                Self::Timeout
                    | Self::SuppressionKeyMismatch
                    | Self::DiskFull
                    | Self::MigrationBlocked
                    | Self::RestoreUnfinished
            );
        };
        pgbouncer_problem(error).is_none()
            && (error.as_database_error().is_none() || has_sqlstate(error, &TRANSIENT))
    }

    /// Whether this program must never use the ledger again.
    #[must_use]
    pub fn excludes_program(&self) -> bool {
        matches!(self.original(), Self::SchemaTooNew(_) | Self::RestoredOver)
    }

    /// Whether a statement ran out of time, here or at the server.
    pub fn is_timeout(&self) -> bool {
        // 57014: `statement_timeout`
        matches!(self.original(), Self::Timeout) || self.sqlstate().as_deref() == Some("57014")
    }

    /// Whether no server could be reached, so that any other statement would have failed too.
    #[must_use]
    pub fn is_connection_failure(&self) -> bool {
        matches!(self.original(), Self::Timeout)
            || self.cause().is_some_and(|error| {
                error.as_database_error().is_none() || has_sqlstate(error, &["08", "57P"])
            })
    }

    /// Whether the schema is missing or too old for this version.
    #[must_use]
    pub fn is_schema_missing(&self) -> bool {
        matches!(self.original(), Self::Database(error) if lacks_schema(error))
    }

    /// Whether the data is at fault, so that a retry cannot succeed.
    #[must_use]
    pub fn is_data_error(&self) -> bool {
        // 22: data exception; 23: integrity constraint violation; 54000: too large
        matches!(self.original(), Self::Database(error)
            if has_sqlstate(error, &["22", "23", "54000"]) && !is_collision(error))
    }

    /// The error code that Postgres returned.
    pub fn sqlstate(&self) -> Option<Cow<'_, str>> {
        self.cause()?.as_database_error()?.code()
    }

    /// Whether the ledger was replaced (NU001), or its server was lost and may come back with an earlier state.
    pub(super) fn may_be_another_ledger(&self) -> bool {
        matches!(self, Self::Timeout)
            || matches!(self, Self::Database(error)
                if matches!(error, sqlx::Error::Io(_)) || has_sqlstate(error, &["57P", "NU001"]))
    }

    fn original(&self) -> &Self {
        if let Self::SearchTimeout { error, .. } = self {
            return error;
        }
        if let Self::Batch(error) = self {
            return error;
        }
        self
    }

    fn cause(&self) -> Option<&sqlx::Error> {
        if let Self::Database(error)
        | Self::IndexBuild(_, error)
        | Self::Schema(
            MigrateError::Execute(error) | MigrateError::ExecuteMigration(error, _),
        ) = self.original()
        {
            return Some(error);
        }
        None
    }
}

/// Whether the error's SQLSTATE starts with one of `prefixes`.
pub(super) fn has_sqlstate(error: &sqlx::Error, prefixes: &[&str]) -> bool {
    let code = error.as_database_error().and_then(|error| error.code());
    code.is_some_and(|code| prefixes.iter().any(|prefix| code.starts_with(prefix)))
}

fn lacks_schema(error: &sqlx::Error) -> bool {
    // undefined column, object, table, function; no key for `on conflict`, as during a restore
    matches!(error, sqlx::Error::TypeNotFound { .. })
        || has_sqlstate(error, &["42703", "42704", "42P01", "42883", "42P10"])
}

/// Explains an error that is caused by an incompatible PgBouncer setup.
fn pgbouncer_problem(error: &sqlx::Error) -> Option<&'static str> {
    // duplicate_prepared_statement, invalid_sql_statement_name
    if has_sqlstate(error, &["42P05", "26000"]) {
        return Some(
            "PgBouncer mixes up its clients' prepared statements: nuncio needs version 1.21 or later, with \
             max_prepared_statements above 0",
        );
    }
    let message = error.as_database_error()?.message();
    message.contains("unsupported startup parameter").then_some(
        "PgBouncer rejected a startup parameter: set `pgbouncer = true` in the section [database], and remove \
         `options` from the URL",
    )
}

/// sqlx adds a message to every later end of the stream.
pub(crate) fn is_closed_before_handshake(error: &sqlx::Error) -> bool {
    matches!(error, sqlx::Error::Io(error) if error.kind() == ErrorKind::UnexpectedEof && error.get_ref().is_none())
}

fn describe(error: &sqlx::Error) -> String {
    if let Some(timeout) = AcquireTimeout::find_in(error) {
        timeout.to_string()
    } else if is_closed_before_handshake(error) {
        "the database closed the connection without a response, as a proxy does while there is no primary".into()
    } else if let Some(problem) = pgbouncer_problem(error) {
        format!("{problem} ({error})")
    } else if is_collision(error) {
        format!(
            "a sequence is behind its table, as after a move by logical replication: run `nuncio migrate` as the schema's owner ({error})"
        )
    } else if lacks_schema(error) {
        format!(
            "the ledger is not set up for this version of nuncio yet: `nuncio migrate` creates it, and for an existing ledger `nuncio check` says what to do ({error})"
        )
    } else {
        format!("database error: {error}")
    }
}

#[cfg(test)]
mod tests {
    use sqlx::{Connection as _, PgConnection};
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    use super::LedgerError;

    #[test]
    fn a_server_that_stopped_responding_may_return_as_another_ledger() {
        assert!(LedgerError::Timeout.may_be_another_ledger());
        assert!(!LedgerError::from(sqlx::Error::RowNotFound).may_be_another_ledger());
    }

    #[tokio::test]
    async fn a_proxy_without_a_primary_is_not_reported_as_a_tls_problem() {
        let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("postgres://{}?sslmode=prefer", proxy.local_addr().unwrap());
        let close = async {
            let (mut client, _) = proxy.accept().await.unwrap();
            let mut ssl_request = [0; 8];
            client.read_exact(&mut ssl_request).await.unwrap();
        };
        let (connection, ()) = tokio::join!(PgConnection::connect(&url), close);
        let error = LedgerError::from(connection.unwrap_err());
        assert!(error.is_transient());
        insta::assert_snapshot!(error, @"the database closed the connection without a response, as a proxy does while there is no primary");
    }
}
