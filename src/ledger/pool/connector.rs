//! Opens the pool's connections, and remembers why that failed.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection as _, PgConnection};
use tokio::time::timeout;

use crate::config::UrlFile;
use crate::ledger::LedgerSettings;
use crate::ledger::error::has_sqlstate;
use crate::ledger::restore::switchover::mark_session;
use crate::ledger::schema::session::{self, CommitLevel};

/// Limits an attempt, including the session's setup. An attempt that hangs delays recovery by up to this long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);

/// The pause after a refused attempt doubles between these limits. Each attempt costs Postgres a process.
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Where a pool connects, and how it sets up a session.
pub(crate) struct Connector {
    options: PgConnectOptions,
    url_file: Option<Arc<UrlFile>>,
    commit_level: Option<CommitLevel>,
    marks_sessions: bool,
}

impl Connector {
    /// For sessions that need no setup.
    pub fn new(options: PgConnectOptions, url_file: Option<Arc<UrlFile>>) -> Self {
        Self {
            options,
            url_file,
            commit_level: None,
            marks_sessions: false,
        }
    }

    /// Fails if the URL is invalid.
    pub fn for_ledger(settings: &LedgerSettings) -> sqlx::Result<Self> {
        let commit_level = CommitLevel::required(settings.synchronous_replication);
        Ok(Self {
            options: session::options(&settings.url, settings.pgbouncer)?,
            url_file: settings.url_file.clone(),
            // Behind PgBouncer, this would reach one server session, and hide the level of the others.
            commit_level: (!settings.pgbouncer).then_some(commit_level),
            marks_sessions: settings.marks_sessions,
        })
    }

    pub(super) fn current_options(&self) -> PgConnectOptions {
        match &self.url_file {
            Some(file) => file.with_current_password(self.options.clone()),
            None => self.options.clone(),
        }
    }

    pub(super) async fn connect(&self) -> sqlx::Result<PgConnection> {
        let connect = async {
            let mut connection = PgConnection::connect_with(&self.current_options()).await?;
            if let Some(level) = self.commit_level {
                level.enforce(&mut connection).await?;
            }
            if self.marks_sessions {
                mark_session(&mut connection).await?;
            }
            Ok(connection)
        };
        timeout(CONNECT_TIMEOUT, connect).await.unwrap_or_else(|_| {
            Err(io::Error::new(ErrorKind::TimedOut, "the server did not respond").into())
        })
    }
}

/// Omits the options, which contain the password.
impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connector").finish_non_exhaustive()
    }
}

/// What failed attempts have left for the callers that wait.
#[derive(Debug, Default)]
pub(super) struct ConnectFailures {
    /// The reason for the latest failure, and when it occurred.
    reason: Option<(String, Instant)>,
    /// An error that is not worth waiting out, such as a wrong password, and when its attempt began.
    error: Option<(sqlx::Error, Instant)>,
    pause: Duration,
}

impl ConnectFailures {
    pub fn record_success(&mut self) {
        (self.error, self.pause) = (None, Duration::ZERO);
    }

    /// Records the error of an attempt that started at `began`, and returns the pause before the next.
    pub fn record(&mut self, error: sqlx::Error, began: Instant) -> Duration {
        let (reason, is_temporary) = if let sqlx::Error::Io(error) = &error {
            let kinds = [ErrorKind::ConnectionRefused, ErrorKind::TimedOut];
            (error.to_string(), kinds.contains(&error.kind()))
        } else if let Some(refusal) = error.as_database_error() {
            // too_many_connections, cannot_connect_now
            (
                refusal.message().to_owned(),
                has_sqlstate(&error, &["53300", "57P03"]),
            )
        } else {
            (error.to_string(), false)
        };
        self.reason = Some((reason, Instant::now()));
        if !is_temporary {
            self.error = Some((error, began));
            return Duration::ZERO;
        }
        self.pause = (self.pause * 2).clamp(MIN_PAUSE, MAX_PAUSE);
        self.pause
    }

    /// Fails a caller that has waited since `began` with the error of an attempt made in that time.
    pub fn take_error_since(&mut self, began: Instant) -> sqlx::Result<()> {
        match self.error.take() {
            Some((error, at)) if at >= began => Err(error),
            Some(_) | None => Ok(()),
        }
    }

    /// The error for a caller that has waited in vain since `began`.
    pub fn timeout_since(&self, began: Instant) -> sqlx::Error {
        let suffix = match &self.reason {
            Some((reason, at)) if *at >= began => format!(": {reason}"),
            Some(_) | None => String::new(),
        };
        io::Error::new(ErrorKind::TimedOut, AcquireTimeout { suffix }).into()
    }
}

/// No connection became available in time.
#[derive(Debug, thiserror::Error)]
#[error("timed out waiting for a database connection{suffix}")]
pub(crate) struct AcquireTimeout {
    /// A colon and the reason why no further connection could be opened, or empty.
    pub suffix: String,
}

impl AcquireTimeout {
    pub fn find_in(error: &sqlx::Error) -> Option<&Self> {
        let sqlx::Error::Io(error) = error else {
            return None;
        };
        error.get_ref()?.downcast_ref()
    }
}
