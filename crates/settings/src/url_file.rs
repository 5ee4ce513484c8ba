//! Database and broker URLs in files, whose user and password can be rotated without a restart.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use percent_encoding::percent_decode_str;
use secrecy::{ExposeSecret as _, SecretString};
use url::Url;

use super::url::{parse_url, split_hosts};
use nuncio_runtime::lock::Mutex;
use nuncio_runtime::periodic::interval;
use nuncio_toml::secret_reload::Reloadable;
use nuncio_toml::{Section, secret_file};

/// A file system that hangs must not prevent connections.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The file's login, the one before it, and the last that a server accepted.
const MAX_LOGINS: usize = 3;

/// Every connection meets the same refusal, so it is logged once in this time.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// The pause after a failed test of a new login. Each test costs Postgres a process.
const TEST_PAUSE: Duration = Duration::from_secs(5);

/// After this many failed tests, a new login is reported. A single failure may be a restart of the server.
const REPORTED_FAILURES: u32 = 2;

/// The file that holds a server's URL.
pub struct UrlFile {
    /// Names it in the log and in findings.
    pub section: String,
    pub path: String,
    /// The URL at startup.
    url: SecretString,
    changes: Reloadable<()>,
    /// Oldest first, and never empty. The first is the accepted one: that of the startup, until a later one has worked.
    logins: Mutex<Vec<Arc<Login>>>,
    warned_at: Mutex<Option<Instant>>,
    /// For the ledger: the first user who connected, and the schema that they resolved.
    pub first_schema: OnceLock<(String, Option<String>)>,
}

/// One version of the file.
pub struct Login {
    /// The URL, with only the first of its hosts.
    pub url: SecretString,
    /// Empty if the URL names none.
    pub user: String,
    tests: Mutex<LoginTests>,
}

#[derive(Default)]
struct LoginTests {
    /// `None` before the first test.
    next_at: Option<Instant>,
    failures: u32,
}

impl UrlFile {
    /// The file that the section's `url` names, if any. Call this before the key is consumed.
    pub fn read(section: &Section<'_, '_>, name: &str) -> Option<Arc<Self>> {
        let path = secret_file::path(section.peek("url")?.as_str()?)?.to_owned();
        let url = section.context.files.read(&path).ok()?;
        let (_, login) = split_login(url.expose_secret())?;
        Some(Arc::new(Self {
            section: name.to_owned(),
            changes: Reloadable::new([(path.clone(), url.clone())].into(), ()),
            logins: Mutex::new(vec![Arc::new(login)]),
            warned_at: Mutex::default(),
            first_schema: OnceLock::new(),
            path,
            url,
        }))
    }

    /// Reads the file again, and connects with its login. If that fails with an error that `is_refusal`, tries the
    /// earlier logins, back to the last that worked. Returns the first error if all fail.
    pub async fn connect<T, E: fmt::Display, F: Future<Output = Result<T, E>>>(
        self: &Arc<Self>,
        attempt: impl Fn(Arc<Login>) -> F,
        is_refusal: fn(&E) -> bool,
    ) -> Result<T, E> {
        let mut earlier = self.reload_logins().await;
        let newest = earlier.remove(earlier.len() - 1);
        let error = match attempt(newest.clone()).await {
            Ok(connection) => {
                self.accept(&newest);
                return Ok(connection);
            }
            Err(error) => error,
        };
        if is_refusal(&error) {
            while let Some(login) = earlier.pop() {
                if let Ok(connection) = attempt(login.clone()).await {
                    self.accept(&login);
                    self.warn_of_refusal(&error);
                    return Ok(connection);
                }
            }
        }
        Err(error)
    }

    /// Reads the file again. Returns the accepted login, followed by any newer ones.
    pub async fn reload_logins(self: &Arc<Self>) -> Vec<Arc<Login>> {
        let file = self.clone();
        let reload = tokio::task::spawn_blocking(move || file.reload());
        let _ = tokio::time::timeout(READ_TIMEOUT, reload).await;
        self.logins.lock().clone()
    }

    /// Whether the accepted login has this user.
    pub fn is_accepted_user(&self, user: &str) -> bool {
        self.logins.lock()[0].user == user
    }

    /// The file's login, if it is not accepted yet and its next test is due. No other test starts within `timeout`.
    pub fn begin_test(&self, timeout: Duration) -> Option<Arc<Login>> {
        let login = self.pending_login()?;
        let (mut tests, now) = (login.tests.lock(), Instant::now());
        if tests.next_at.is_some_and(|at| now < at) {
            return None;
        }
        tests.next_at = Some(now + timeout + TEST_PAUSE);
        Some(login.clone())
    }

    pub fn record_failed_test(&self, login: &Login, error: &dyn fmt::Display) {
        let mut tests = login.tests.lock();
        tests.next_at = Some(Instant::now() + interval(TEST_PAUSE));
        tests.failures = tests.failures.saturating_add(1);
        if tests.failures >= REPORTED_FAILURES {
            self.warn_of_refusal(error);
        }
    }

    /// Whether the file's login keeps failing its test.
    pub fn has_failing_login(&self) -> bool {
        let login = self.pending_login();
        login.is_some_and(|it| it.tests.lock().failures >= REPORTED_FAILURES)
    }

    /// The file's login, unless it is the accepted one.
    fn pending_login(&self) -> Option<Arc<Login>> {
        self.logins.lock()[1..].last().cloned()
    }

    /// Reads the file again.
    pub fn reload(&self) {
        self.changes.reload(&self.section, |files| {
            let path = &self.path;
            let login = rotated_login(self.url.expose_secret(), files[path].expose_secret())
                .map_err(|problem| format!("the URL in {path} {problem}"))?;
            let mut logins = self.logins.lock();
            // Concurrent connections may notice the same change.
            if logins
                .last()
                .is_none_or(|last| last.url.expose_secret() != login.url.expose_secret())
            {
                logins.push(Arc::new(login));
                *self.warned_at.lock() = None;
            }
            if logins.len() > MAX_LOGINS {
                logins.remove(1);
            }
            Ok(())
        });
    }

    /// Forgets the logins before one that has worked.
    pub fn accept(&self, accepted: &Arc<Login>) {
        let mut logins = self.logins.lock();
        let index = logins.iter().position(|it| Arc::ptr_eq(it, accepted));
        logins.drain(..index.unwrap_or(0));
    }

    fn warn_of_refusal(&self, error: &dyn fmt::Display) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(section = self.section, path = self.path, %error, "the new login is refused: keeping the previous one");
        }
    }
}

impl fmt::Debug for UrlFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path)
    }
}

/// The login of `new`, if it reaches the same database or virtual host as `old`, in the same way.
fn rotated_login(old: &str, new: &str) -> Result<Login, &'static str> {
    let ((servers, old), (new_servers, new)) = split_login(old)
        .zip(split_login(new))
        .ok_or("is invalid: percent-encode special characters in its password")?;
    if servers != new_servers {
        return Err("differs in more than its user and password: restart to use it");
    }
    // Postgres then takes the user's name for the database's.
    let lacks_database = |url: &Url| {
        url.scheme().starts_with("postgres")
            && url.path().trim_start_matches('/').is_empty()
            && !url.query_pairs().any(|(name, _)| name == "dbname")
    };
    if old.user != new.user && servers.iter().any(lacks_database) {
        return Err("has another user and names no database: add the database, and restart");
    }
    Ok(new)
}

/// Each host's URL without user and password, and the login. As in sqlx, parameters override the part before the host.
fn split_login(text: &str) -> Option<(Vec<Url>, Login)> {
    let urls = split_hosts(text).ok()?;
    let (mut servers, mut user) = (Vec::new(), String::new());
    for url in &urls {
        let mut url = parse_url(url).ok()?;
        let mut pairs = Vec::from_iter(url.query_pairs().into_owned());
        user = match pairs.iter().rfind(|(name, _)| name == "user") {
            Some((_, user)) => user.clone(),
            None => percent_decode_str(url.username())
                .decode_utf8_lossy()
                .into_owned(),
        };
        pairs.retain(|(name, _)| name != "user" && name != "password");
        // These fail only without a host, where there is no such part.
        let _ = url.set_password(None);
        let _ = url.set_username("");
        url.query_pairs_mut().clear().extend_pairs(pairs);
        servers.push(url);
    }
    let url = urls.into_iter().next()?.into();
    let tests = Mutex::default();
    Some((servers, Login { url, user, tests }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_is_taken_only_if_nothing_else_has_changed() {
        let database = "postgres://ann:old@db/shop?sslmode=require";
        let socket = "postgresql://ann:old@/shop?host=/cloudsql/p:r:i";
        let broker = "amqps://ann:old@mq1,mq2:5673/shop";
        #[rustfmt::skip]
        let table = [
            (database, "postgres://ann:n%2Fw@db/shop?sslmode=require", Some("ann")),
            (database, "postgres://b%40b:new@db/shop?sslmode=require", Some("b@b")),
            (database, "postgres://ann@db/shop?password=new&sslmode=require&user=bob", Some("bob")),
            (database, "postgres://ann:new@db:6432/shop?sslmode=require", None),
            (database, "postgres://ann:new@db/other?sslmode=require", None),
            (database, "postgres://ann:new@db/shop", None),
            (database, "postgres://ann:n/w@db/shop?sslmode=require", None),
            (database, "postgres://ann:ne", None),
            (socket, "postgresql://bob:new@/shop?host=/cloudsql/p:r:i", Some("bob")),
            ("postgres://ann:old@db", "postgres://ann:new@db", Some("ann")),
            ("postgres://ann:old@db", "postgres://bob:new@db", None),
            ("postgres://ann@db?dbname=shop", "postgres://bob@db?dbname=shop", Some("bob")),
            (broker, "amqps://bob:new@mq1,mq2:5673/shop", Some("bob")),
            (broker, "amqps://ann:new@mq1,mq3:5673/shop", None),
            (broker, "amqps://ann:new@mq1,mq2:5673/other", None),
            (broker, "amqp://ann:new@mq1,mq2:5673/shop", None),
            ("amqp://ann:old@mq", "amqp://bob:new@mq", Some("bob")),
        ];
        for (old, new, expected) in table {
            let user = rotated_login(old, new).ok().map(|login| login.user);
            assert_eq!(user.as_deref(), expected, "{new}");
        }
    }
}
