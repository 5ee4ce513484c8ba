//! The isolated environment of one test.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use nuncio::broker::publisher::Publisher as Confirmed;
use nuncio::broker::topology;
use nuncio::domain::message::identity;
use nuncio::ledger::Ledger;
use nuncio::periodic::SHORT_INTERVALS_VARIABLE;
use nuncio::simulation::sandbox::Settings;
use uuid::Uuid;

use super::broker::Broker;
use super::config::Config;
use super::database::Database;
use super::environment;
use super::output::Outputs;
use super::paths;
use super::process::{self, Exit, Worker};
use super::publisher::{Published, Publisher};
use super::rows::{self, Line, Quarantined, Row};
use super::sandbox::Sandbox;
use super::tls::CertificateAuthority;
use super::wait::wait_until;

/// A database, a broker namespace, a sandbox and a directory. All are removed on drop, and a failed test prints its
/// programs' logs.
pub struct World {
    /// The ledger's database.
    pub database: Database,
    pub broker: Broker,
    pub sandbox: Sandbox,
    pub(super) outputs: Outputs,
    pub(super) published: Published,
    folder: PathBuf,
    configs: AtomicU32,
    has_short_intervals: bool,
}

impl World {
    /// A world whose sandbox injects no faults.
    pub async fn new() -> Self {
        Self::with_sandbox(Settings::default()).await
    }

    /// A world with custom sandbox settings.
    pub async fn with_sandbox(settings: Settings) -> Self {
        let name = environment::unique_name();
        let folder = paths::temporary().join(&name);
        std::fs::create_dir_all(&folder).expect("a folder can be made");
        std::fs::write(
            folder.join(process::TRUST_STORE),
            CertificateAuthority::new().pem,
        )
        .expect("a file can be made in the test's folder");
        let (database, broker, sandbox) = tokio::join!(
            Database::create(&name),
            Broker::create(&name),
            Sandbox::serve(settings)
        );
        Self {
            database,
            broker,
            sandbox,
            outputs: Outputs::in_folder(&folder),
            published: Published::default(),
            folder,
            configs: AtomicU32::new(1),
            has_short_intervals: true,
        }
    }

    /// Makes workers keep the [intervals](nuncio::periodic::interval) of production, which they otherwise shorten.
    pub fn with_real_intervals(mut self) -> Self {
        self.has_short_intervals = false;
        self
    }

    /// A configuration for this world, without channels yet.
    pub fn config(&self) -> Config {
        Config::new(&self.database.url, &self.broker, self.sandbox.address)
    }

    /// The directory with the logs and configuration files of its programs.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Writes a configuration file and returns its path.
    pub fn file(&self, config: &Config) -> PathBuf {
        self.broker.declares(config);
        let number = self.configs.fetch_add(1, Ordering::Relaxed);
        let path = self.folder.join(format!("{number}.toml"));
        std::fs::write(&path, config.file_text()).expect("a file can be made in the test's folder");
        path
    }

    /// Starts `nuncio run`, and waits until it is ready.
    pub async fn start(&self, config: &Config) -> Worker {
        self.start_with_roles(config, "worker,resolver").await
    }

    /// Starts `nuncio run --role ROLES`, and waits until it is ready and has marked the rows of any gap.
    pub async fn start_with_roles(&self, config: &Config, roles: &str) -> Worker {
        let mut worker = self.spawn(config, &["--role", roles]);
        worker.ready().await;
        wait_until("no gap is being marked", async || {
            let open = sqlx::query("select from gap where not done");
            // Some tests keep the ledger in another schema or database.
            let open = open.fetch_optional(&self.database.pool).await;
            (!matches!(open, Ok(Some(_)))).then_some(())
        })
        .await;
        worker
    }

    /// Starts `nuncio run` without waiting for anything.
    pub fn spawn(&self, config: &Config, arguments: &[&str]) -> Worker {
        self.spawn_with(config, arguments, &[])
    }

    /// Like [`World::spawn`], with extra environment variables.
    pub fn spawn_with(
        &self,
        config: &Config,
        arguments: &[&str],
        environment: &[(&str, String)],
    ) -> Worker {
        let mut environment = environment.to_vec();
        if self.has_short_intervals {
            environment.push((SHORT_INTERVALS_VARIABLE, "1".into()));
        }
        Worker::spawn_with(&self.outputs, &self.file(config), arguments, &environment)
    }

    /// Starts `nuncio run` through a launcher that execs it, and waits until it is ready.
    pub async fn start_via(&self, launcher: &[&str], config: &Config) -> Worker {
        let mut worker = Worker::spawn_by(launcher, &self.outputs, &self.file(config));
        worker.ready().await;
        worker
    }

    /// Starts `run` of the given nuncio binary, and waits until it is ready.
    pub async fn start_binary(
        &self,
        nuncio: &Path,
        config: &Config,
        environment: &[(&str, String)],
    ) -> Worker {
        let (program, file) = (tokio::process::Command::new(nuncio), self.file(config));
        let mut worker =
            Worker::spawn_program(program, &self.outputs, &file, &["run"], environment);
        worker.ready().await;
        worker
    }

    /// How many lines of all logs have this text.
    pub fn count_log_lines(&self, text: &str) -> u64 {
        let all = self.outputs.all();
        let lines = all.iter().flat_map(|(_, log)| log.lines());
        lines.filter(|line| line.contains(text)).count() as u64
    }

    /// Bytes that programs have logged so far.
    pub fn log_bytes(&self) -> u64 {
        let all = self.outputs.all();
        all.iter().map(|(_, log)| log.len() as u64).sum()
    }

    /// Runs `reconcile` to completion.
    pub async fn reconcile(&self, config: &Config, arguments: &[&str]) -> Exit {
        self.job("reconcile", config, arguments).await
    }

    /// Runs `prune` to completion.
    pub async fn prune(&self, config: &Config, arguments: &[&str]) -> Exit {
        self.job("prune", config, arguments).await
    }

    async fn job(&self, program: &str, config: &Config, arguments: &[&str]) -> Exit {
        let file = self.file(config);
        let file = file.to_str().expect("the path is UTF-8");
        process::run(
            &self.outputs,
            program,
            &[&["--config", file], arguments].concat(),
            &[],
        )
        .await
    }

    /// Runs a `nuncio` command to completion.
    pub async fn nuncio(&self, config: &Config, arguments: &[&str]) -> Exit {
        self.nuncio_with(config, arguments, &[]).await
    }

    /// Like [`World::nuncio`], with extra environment variables.
    pub async fn nuncio_with(
        &self,
        config: &Config,
        arguments: &[&str],
        environment: &[(&str, String)],
    ) -> Exit {
        let file = self.file(config);
        let file = file.to_str().expect("the path is UTF-8");
        process::run(
            &self.outputs,
            "nuncio",
            &[arguments, &["--config", file]].concat(),
            environment,
        )
        .await
    }

    /// Spawns a `nuncio` command, which a test can kill midway.
    pub fn spawn_command(&self, config: &Config, arguments: &[&str]) -> Worker {
        Worker::spawn_command(&self.outputs, &self.file(config), arguments, &[])
    }

    /// A producer on a connection of its own. Declares the queues, so that it may publish before
    /// the first worker runs.
    pub async fn publisher(&self, config: &Config) -> Publisher {
        let (connection, channel) = self.broker.channel().await;
        let file = self.file(config);
        let checked = nuncio::config::load(&file, &|_| None)
            .unwrap_or_else(|errors| panic!("{errors}\n{}", config.toml()));
        for lane in &checked.channels {
            topology::declare(&connection, &checked.broker, lane)
                .await
                .expect("the queues can be declared");
        }
        let confirmed = Confirmed::new(channel, &config.exchange())
            .await
            .expect("the broker confirms");
        Publisher::new(confirmed, connection, self.published.clone())
    }

    /// Registers a message that a test published directly, so that the audit checks it.
    pub fn record_published(&self, channel: &str, body: &[u8]) {
        let message = super::publisher::Message {
            channel: channel.to_owned(),
            body: body.to_vec(),
            message_id: None,
        };
        let mut published = self.published.lock().expect("the lock is not poisoned");
        published.push(message);
    }

    /// The reference under which the provider knows a notification's first send key.
    pub fn reference(channel: &str, key: &str) -> Uuid {
        identity::notification_id(channel, key)
    }

    /// Every row, by channel and key.
    pub async fn rows(&self) -> Vec<Row> {
        rows::all(&self.database.pool).await
    }

    /// A row that must exist.
    pub async fn row(&self, channel: &str, key: &str) -> Row {
        self.find(channel, key)
            .await
            .unwrap_or_else(|| panic!("no row for {key} on {channel}"))
    }

    /// A row, if it is there.
    pub async fn find(&self, channel: &str, key: &str) -> Option<Row> {
        rows::one(&self.database.pool, channel, key).await
    }

    /// Waits until a row satisfies `condition`.
    pub async fn wait_for_row(
        &self,
        what: &str,
        channel: &str,
        key: &str,
        condition: impl Fn(&Row) -> bool,
    ) -> Row {
        wait_until(&format!("{key} on {channel}: {what}"), async || {
            self.find(channel, key).await.filter(&condition)
        })
        .await
    }

    /// What was tried and decided about a notification.
    pub async fn history(&self, channel: &str, key: &str) -> Vec<Line> {
        rows::history(&self.database.pool, Self::reference(channel, key)).await
    }

    /// The quarantine.
    pub async fn quarantine(&self) -> Vec<Quarantined> {
        rows::quarantine(&self.database.pool).await
    }

    /// Every column of every row and of all history, as text.
    pub async fn snapshot(&self) -> Vec<String> {
        rows::snapshot(&self.database.pool).await
    }

    /// Waits until this many rows exist and none is queued or sending.
    pub async fn wait_until_terminal(&self, rows: usize) -> Vec<Row> {
        use nuncio::domain::phase::Phase;
        // In the message, because a CI log may keep nothing else of the failure.
        let last_seen = std::sync::Mutex::new(String::new());
        let what = std::fmt::from_fn(|f| {
            let last_seen = last_seen.lock().expect("the lock is not poisoned");
            write!(f, "{rows} rows are final or parked; {last_seen}")
        });
        wait_until(&what, async || {
            let found = self.rows().await;
            let is_open = |row: &&Row| matches!(row.phase, Phase::Queued | Phase::Sending);
            let open = Vec::from_iter(found.iter().filter(is_open));
            let first = open.first().map(|row| {
                (
                    &row.key,
                    row.phase,
                    row.attempt,
                    &row.doubt_cause,
                    &row.last_text,
                )
            });
            *last_seen.lock().expect("the lock is not poisoned") = format!(
                "found {}, of which {} are open, first {first:?}",
                found.len(),
                open.len()
            );
            (found.len() == rows && open.is_empty()).then_some(found)
        })
        .await
    }

    /// Simulates elapsed time for every `sending` row, and the grace period of the leases that expire. Use it only while
    /// no live worker holds a claim, because a worker's own clock cannot be moved.
    pub async fn advance_time(&self, time: Duration) {
        self.age_leases(time).await;
        self.skip_worker_grace().await;
    }

    /// Ends the time that a resolver would give the holders of expired leases to write their outcomes.
    pub async fn skip_worker_grace(&self) {
        let channels =
            sqlx::query_scalar("select distinct channel from entry").fetch_all(&self.database.pool);
        let channels: Vec<String> = channels.await.expect("the ledger can be read");
        let channels: Vec<_> = channels.into_iter().map(|name| (name, None)).collect();
        let ledger = Ledger::open(self.database.url.as_str()).expect("the URL is valid");
        let granted = ledger.grant_lease_grace(&channels, Duration::ZERO).await;
        granted.expect("the ledger can be written");
        ledger.close().await;
    }

    /// Like [`World::advance_time`], but leaves it to nuncio to notice the expired leases.
    pub async fn age_leases(&self, time: Duration) {
        sqlx::query(
            "update entry e set
                accepted_at = e.accepted_at - $1, due_at = e.due_at - $1,
                first_request_at = e.first_request_at - $1, last_request_at = e.last_request_at - $1,
                doubt_since = e.doubt_since - $1
             from notification n where n.id = e.id and n.phase = 'sending'",
        )
        .bind(time)
        .execute(&self.database.pool)
        .await
        .expect("the ledger can be written");
        sqlx::query("update claim_batch set lease_ends = lease_ends - $1")
            .bind(time)
            .execute(&self.database.pool)
            .await
            .expect("the ledger can be written");
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.outputs.show();
            self.database.show();
        } else {
            let _ = std::fs::remove_dir_all(&self.folder);
        }
    }
}
