//! Backups with `pg_dump` and `pg_restore`.

use std::path::{Path, PathBuf};
use std::process::Output;

use tokio::process::Command;

use super::database::Database;
use super::{environment, paths};

/// A database dump, deleted when dropped.
pub struct Backup {
    file: PathBuf,
}

impl Backup {
    pub fn path(&self) -> &Path {
        &self.file
    }
}

impl Drop for Backup {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.file);
    }
}

impl Database {
    /// Runs `pg_dump` without stopping the workers.
    pub async fn dump(&self) -> Backup {
        let name = format!("{}.dump", environment::unique_name());
        let file = paths::temporary().join(name);
        let mut dump = Command::new(program("pg_dump"));
        dump.args(["--format", "custom", "--file"]).arg(&file);
        succeeded(dump.arg(self.url.as_str())).await;
        Backup { file }
    }

    /// Replaces the database's contents with `pg_restore`.
    pub async fn restore(&self, backup: &Backup) {
        // nuncio creates these on first use, which may be after the dump. They would block `--clean`.
        let drop_guards =
            "select format('drop trigger %I on %s', tgname, tgrelid::regclass) from pg_trigger
            where tgname = 'guard_erased_text'";
        let mut session = self.session().await;
        let statements = sqlx::query_scalar::<_, String>(drop_guards).fetch_all(&mut session);
        for statement in statements.await.expect("the catalog can be read") {
            let dropped = sqlx::raw_sql(sqlx::AssertSqlSafe(statement)).execute(&mut session);
            dropped.await.expect("the trigger can be dropped");
        }
        drop(session);
        let clean = ["--clean", "--if-exists", "--exit-on-error"];
        let output = self.restore_with(backup, &clean).await;
        assert!(output.status.success(), "{output:?}");
        // The test's own sessions have cached types that no longer exist.
        let end = "select pg_terminate_backend(pid) from pg_stat_activity
            where datname = current_database() and application_name <> 'nuncio' and pid <> pg_backend_pid()";
        let ended = sqlx::query(end).execute(&mut self.session().await).await;
        ended.expect("sessions can be ended");
    }

    /// Runs `pg_restore` with these arguments, without checking its exit status.
    pub async fn restore_with(&self, backup: &Backup, arguments: &[&str]) -> Output {
        let mut restore = Command::new(program("pg_restore"));
        // In a deadlock, the worker's statement must fail and not the restore. Workers resume before a restore has
        // finished, so repeating it would lose what they have resent and counted since.
        restore
            .env("PGOPTIONS", "-c deadlock_timeout=10min")
            .args(arguments)
            .arg("--dbname")
            .arg(self.url.as_str());
        capture_output(restore.arg(&backup.file)).await
    }
}

/// The path of a Postgres program: the server's own version, if `scripts/test` provides it.
pub(super) fn program(name: &str) -> String {
    match std::env::var("NUNCIO_PG_BIN") {
        Ok(folder) => format!("{folder}/{name}"),
        Err(_) => name.to_owned(),
    }
}

async fn capture_output(command: &mut Command) -> Output {
    let output = command.kill_on_drop(true).output().await;
    output.unwrap_or_else(|error| panic!("{command:?} cannot be run: {error}"))
}

pub(super) async fn succeeded(command: &mut Command) {
    let output = capture_output(command).await;
    assert!(output.status.success(), "{output:?}");
}
