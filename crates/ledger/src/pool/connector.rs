//! Opens the pool's connections, and remembers why that failed.
//!
//! A new login from a URL's file is tested in the background, and connections use the previous one until it has passed.
//! No caller should wait for that test: PgBouncer admits a user that Postgres refuses, and then leaves it waiting.
//!
//! The test is repeated every 5 s, and two failures raise the warning `login_failing`. A new RabbitMQ login is instead
//! tried for each new connection.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use secrecy::SecretString;
use sqlx::postgres::PgConnectOptions;
use sqlx::{Connection as _, Executor as _, PgConnection};
use tokio::time::timeout;

use crate::LedgerSettings;
use crate::error::has_sqlstate;
use crate::restore::switchover::mark_session;
use crate::schema::login::LoginReport;
use crate::schema::session::{self, CommitLevel};
use nuncio_settings::url_file::{Login, UrlFile};

/// Limits an attempt, including the session's setup. An attempt that hangs delays recovery by up to this long.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);

/// The pause after a refused attempt doubles between these limits. Each attempt costs Postgres a process.
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Turns a URL into the options of a connection.
type OptionsBuilder = Box<dyn Fn(&SecretString) -> sqlx::Result<PgConnectOptions> + Send + Sync>;

/// Adapts those options to one use.
pub(crate) type AdjustOptions = fn(PgConnectOptions) -> PgConnectOptions;

/// Where a pool connects, and how it sets up a session.
pub struct Connector {
    /// Those of the URL at startup.
    pub(super) options: PgConnectOptions,
    build_options: OptionsBuilder,
    url_file: Option<Arc<UrlFile>>,
    /// Otherwise a new login only has to reach the server.
    is_for_ledger: bool,
    commit_level: Option<CommitLevel>,
    marks_sessions: bool,
}

impl Connector {
    /// For sessions that need no setup. Fails if the URL is invalid.
    pub fn new(
        url: &SecretString,
        url_file: Option<Arc<UrlFile>>,
        build_options: impl Fn(&SecretString) -> sqlx::Result<PgConnectOptions> + Send + Sync + 'static,
    ) -> sqlx::Result<Self> {
        Ok(Self {
            options: build_options(url)?,
            build_options: Box::new(build_options),
            url_file,
            is_for_ledger: false,
            commit_level: None,
            marks_sessions: false,
        })
    }

    /// Fails if the URL is invalid.
    pub fn for_ledger(settings: &LedgerSettings) -> sqlx::Result<Self> {
        let commit_level = CommitLevel::required(settings.synchronous_replication);
        let pgbouncer = settings.pgbouncer;
        let plain = Self::new(&settings.url, settings.url_file.clone(), move |url| {
            session::options(url, pgbouncer)
        })?;
        Ok(Self {
            is_for_ledger: true,
            // Behind PgBouncer, this would reach one server session, and hide the level of the others.
            commit_level: (!pgbouncer).then_some(commit_level),
            marks_sessions: settings.marks_sessions,
            ..plain
        })
    }

    /// Opens and sets up a session. Also returns its user, if the URL is in a file.
    pub(super) async fn connect(self: &Arc<Self>) -> sqlx::Result<(PgConnection, Option<String>)> {
        let connect = async {
            let (mut connection, user) = self.log_in(|options| options).await?;
            if let Some(level) = self.commit_level {
                level.enforce(&mut connection).await?;
            }
            if self.marks_sessions {
                mark_session(&mut connection).await?;
            }
            Ok((connection, user))
        };
        with_connect_timeout(connect).await
    }

    /// Like [`Self::connect`], without the setup and the timeout.
    pub(super) async fn log_in(
        self: &Arc<Self>,
        adjust: AdjustOptions,
    ) -> sqlx::Result<(PgConnection, Option<String>)> {
        let Some(file) = &self.url_file else {
            // Setting the mode clears sqlx's cache of certificates, so that renewed files are read.
            let options = adjust(self.options.clone().ssl_mode(self.options.get_ssl_mode()));
            return Ok((PgConnection::connect_with(&options).await?, None));
        };
        let logins = file.reload_logins().await;
        self.start_due_test(file);
        let result = self.log_in_as(&logins[0], file, adjust).boxed().await;
        if result.as_ref().is_err_and(is_refusal) {
            // The accepted login was revoked first, as when only the password changes.
            for login in logins[1..].iter().rev() {
                if self.test_login(login, file).boxed().await.is_ok() {
                    return self.log_in_as(login, file, adjust).boxed().await;
                }
            }
        }
        result
    }

    async fn log_in_as(
        &self,
        login: &Login,
        file: &UrlFile,
        adjust: AdjustOptions,
    ) -> sqlx::Result<(PgConnection, Option<String>)> {
        let options = adjust((self.build_options)(&login.url)?);
        let mut connection = PgConnection::connect_with(&options).await?;
        if self.is_for_ledger && file.first_schema.get().is_none() {
            let schema = LoginReport::read(&mut connection).await?.schema;
            file.first_schema
                .get_or_init(|| (login.user.clone(), schema));
        }
        Ok((connection, Some(login.user.clone())))
    }

    /// Whether a login of another user has been accepted since [`Self::connect`] returned this one. Also starts the test
    /// of a new login, because a busy pool may not connect for half an hour.
    pub(super) fn has_replaced(self: &Arc<Self>, user: Option<&str>) -> bool {
        let Some((file, user)) = self.url_file.as_ref().zip(user) else {
            return false;
        };
        self.start_due_test(file);
        !file.is_accepted_user(user)
    }

    fn start_due_test(self: &Arc<Self>, file: &Arc<UrlFile>) {
        let Some(login) = file.begin_test(CONNECT_TIMEOUT) else {
            return;
        };
        let (this, file) = (self.clone(), file.clone());
        tokio::spawn(async move {
            if let Err(error) = with_connect_timeout(this.test_login(&login, &file).boxed()).await {
                file.record_failed_test(&login, &error);
            }
        });
    }

    /// Accepts a new login, unless it fails or is [rejected](LoginReport::rejection).
    async fn test_login(&self, login: &Arc<Login>, file: &UrlFile) -> sqlx::Result<()> {
        let (mut connection, _) = self.log_in_as(login, file, |options| options).await?;
        // Only a statement makes PgBouncer log in at Postgres.
        let report = if self.is_for_ledger {
            LoginReport::read(&mut connection).await?
        } else {
            connection.execute("select 1").await?;
            LoginReport::default()
        };
        let _ = connection.close().await;
        // The first user is never rejected, at startup or with a new password. Nor is the current one.
        if let Some((first_user, schema)) = file.first_schema.get()
            && *first_user != login.user
            && !file.is_accepted_user(&login.user)
            && let Some(why) = report.rejection(schema.as_deref())
        {
            return Err(sqlx::Error::Configuration(why.into()));
        }
        file.accept(login);
        tracing::info!(section = file.section, "the new login has passed its test");
        for warning in report.warnings(true) {
            tracing::warn!(section = file.section, %warning, "the new login is used, but needs a repair");
        }
        Ok(())
    }
}

async fn with_connect_timeout<T>(
    attempt: impl Future<Output = sqlx::Result<T>>,
) -> sqlx::Result<T> {
    timeout(CONNECT_TIMEOUT, attempt).await.unwrap_or_else(|_| {
        Err(io::Error::new(ErrorKind::TimedOut, "the server did not respond").into())
    })
}

/// Whether another login could succeed. PgBouncer's refusals have no code of their own.
fn is_refusal(error: &sqlx::Error) -> bool {
    matches!(error, sqlx::Error::Database(_))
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
pub struct AcquireTimeout {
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
