//! Disrupts Postgres and RabbitMQ, and restores them.

use std::process::{Command, Stdio};

use tokio::sync::RwLock;

use crate::harness::World;

/// A round that disrupts a server takes the write lock; other rounds take the read lock.
pub static SERVERS: RwLock<()> = RwLock::const_new(());

/// RabbitMQ's default memory watermark, above which it blocks publishers.
pub const WATERMARK: &str = "0.4";
/// RabbitMQ's default ack timeout: 30 minutes.
const ACK_TIMEOUT: &str = "1800000";
/// The default interval at which a RabbitMQ channel checks its deliveries.
const CHANNEL_TICK: &str = "60000";

/// Restores both servers when dropped, so that a failing test leaves them healthy.
pub struct Servers {
    pg_ctl: Vec<String>,
    pg_data: String,
    rabbitmqctl: Vec<String>,
    /// Postgres may be down.
    restarted: bool,
    /// The rabbitmqctl commands that restore the broker. Each call starts an Erlang VM.
    undo: Vec<Vec<String>>,
}

impl Servers {
    /// The private servers that `scripts/test` starts. No others are ever disrupted.
    pub fn private() -> Self {
        let words = |name: &str| -> Vec<String> {
            let value = std::env::var(name).unwrap_or_else(|_| {
                panic!(
                    "{name} is not set: this test restarts servers, and so needs the private \
                     ones of scripts/test, which sets it"
                )
            });
            value.split_whitespace().map(str::to_owned).collect()
        };
        Self {
            pg_ctl: words("NUNCIO_PG_CTL"),
            pg_data: words("NUNCIO_PGDATA").concat(),
            rabbitmqctl: words("NUNCIO_RABBITMQCTL"),
            restarted: false,
            undo: Vec::new(),
        }
    }

    /// `mode` is pg_ctl's: fast, or immediate.
    pub async fn restart_postgres(&mut self, mode: &'static str) {
        self.restarted = true;
        let mut command = self.pg_ctl(&["restart", "-m", mode]);
        off_thread(move || succeed(&mut command)).await;
    }

    /// Copies the server into a standby that receives no further changes.
    pub async fn make_standby(&mut self) {
        let script = r#"
            rm -rf "$data.standby" &&
            "$bin/pg_basebackup" -h 127.0.0.1 -p "$(sed -n 4p "$data/postmaster.pid")" -U postgres \
                -D "$data.standby" -X stream -c fast &&
            touch "$data.standby/standby.signal""#;
        let mut command = self.as_postgres(script);
        off_thread(move || succeed(&mut command)).await;
    }

    /// Crashes the primary and promotes its standby.
    pub async fn promote_standby(&mut self) {
        self.restarted = true;
        let script = r#"
            "$bin/pg_ctl" -D "$data" -m immediate -w stop &&
            rm -rf "$data.lost" && mv "$data" "$data.lost" && mv "$data.standby" "$data""#;
        let mut commands = [
            self.as_postgres(script),
            self.pg_ctl(&["start"]),
            self.pg_ctl(&["promote"]),
            self.as_postgres(r#"rm -rf "$data.lost""#),
        ];
        off_thread(move || commands.iter_mut().for_each(succeed)).await;
    }

    /// Runs a script as the Postgres user, with `$bin` and `$data` set.
    fn as_postgres(&self, script: &str) -> Command {
        let is_pg_ctl = |word: &String| word.ends_with("/pg_ctl");
        let index = self.pg_ctl.iter().position(is_pg_ctl);
        let index = index.expect("pg_ctl is named with its folder");
        let bin = self.pg_ctl[index].trim_end_matches("/pg_ctl");
        let script = format!("bin='{bin}' data='{}'; {script}", self.pg_data);
        let mut words = self.pg_ctl[..index].to_vec();
        words.extend(["sh".to_owned(), "-c".to_owned(), script]);
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).current_dir("/");
        command
    }

    /// Stops the broker's application, and starts it.
    pub async fn restart_rabbitmq(&mut self) {
        self.register_undo(&["start_app"]);
        self.rabbitmqctl(&["stop_app"]).await;
        self.rabbitmqctl(&["start_app"]).await;
    }

    /// Closes every connection to a virtual host.
    pub async fn close_connections(&self, vhost: &str) {
        self.rabbitmqctl(&["close_all_connections", "-p", vhost, "by the test"])
            .await;
    }

    /// Sets the memory watermark above which the broker blocks publishers.
    pub async fn watermark(&mut self, share: &str) {
        self.register_undo(&["set_vm_memory_high_watermark", WATERMARK]);
        self.rabbitmqctl(&["set_vm_memory_high_watermark", share])
            .await;
    }

    /// Sets the ack timeout for new channels.
    pub async fn ack_timeout(&mut self, milliseconds: u128) {
        self.register_undo(&["eval", &ack_timeout(ACK_TIMEOUT, CHANNEL_TICK)]);
        self.rabbitmqctl(&["eval", &ack_timeout(&milliseconds.to_string(), "300")])
            .await;
    }

    fn register_undo(&mut self, arguments: &[&str]) {
        let undo: Vec<String> = arguments.iter().map(|word| (*word).to_owned()).collect();
        if !self.undo.contains(&undo) {
            self.undo.push(undo);
        }
    }

    async fn rabbitmqctl(&self, arguments: &[&str]) {
        let mut command = self.ctl(arguments);
        off_thread(move || succeed(&mut command)).await;
    }

    /// Makes a world's database read-only, or writable again.
    pub async fn read_only(world: &World, read_only: bool) {
        let name = world.database.url.path().trim_start_matches('/').to_owned();
        let value = if read_only { "on" } else { "off" };
        let mut session = world.database.session().await;
        // This session may itself be read-only by default.
        let alter = format!(
            "begin read write;
             alter database {name} set default_transaction_read_only = {value};
             commit"
        );
        sqlx::raw_sql(sqlx::AssertSqlSafe(alter))
            .execute(&mut session)
            .await
            .expect("the database can be altered");
        if read_only {
            sqlx::query(
                "select pg_terminate_backend(pid) from pg_stat_activity
                 where datname = current_database() and pid <> pg_backend_pid()",
            )
            .execute(&mut session)
            .await
            .expect("sessions can be ended");
        }
    }

    /// Undoes all changes.
    pub async fn reset(&mut self) {
        let mut commands = self.undo_commands();
        off_thread(move || commands.iter_mut().for_each(succeed)).await;
        self.restarted = false;
        self.undo.clear();
    }

    fn undo_commands(&self) -> Vec<Command> {
        let undo = self.undo.iter();
        undo.map(|words| self.ctl(&words.iter().map(String::as_str).collect::<Vec<_>>()))
            .collect()
    }

    fn pg_ctl(&self, arguments: &[&str]) -> Command {
        let log = format!("{}/../log", self.pg_data);
        let mut command = Command::new(&self.pg_ctl[0]);
        command
            .args(&self.pg_ctl[1..])
            .args(arguments)
            .args(["-w", "-t", "60", "-l", &log])
            // The Postgres user may not have access to our working directory.
            .current_dir("/");
        command
    }

    fn ctl(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.rabbitmqctl[0]);
        command
            .args(&self.rabbitmqctl[1..])
            .arg("-q")
            .args(arguments);
        command
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        let mut commands = self.undo_commands();
        if self.restarted {
            // Starting a running server fails harmlessly.
            commands.push(self.pg_ctl(&["start"]));
        }
        for command in &mut commands {
            let _ = quiet(command).status();
        }
    }
}

/// The Erlang expression that sets the ack timeout and its check interval.
fn ack_timeout(limit: &str, tick: &str) -> String {
    format!(
        "application:set_env(rabbit, consumer_timeout, {limit}), \
         application:set_env(rabbit, channel_tick_interval, {tick})."
    )
}

/// A started server inherits the command's output, so waiting for a pipe to close would hang.
fn quiet(command: &mut Command) -> &mut Command {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
}

fn succeed(command: &mut Command) {
    let status = quiet(command)
        .status()
        .unwrap_or_else(|error| panic!("{command:?} cannot be run: {error}"));
    assert!(status.success(), "{command:?}: {status}");
}

async fn off_thread(work: impl FnOnce() + Send + 'static) {
    if let Err(failed) = tokio::task::spawn_blocking(work).await {
        std::panic::resume_unwind(failed.into_panic());
    }
}
