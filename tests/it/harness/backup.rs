//! Postgres's own programs for backups.

use std::path::PathBuf;
use std::process::Output;

use tokio::process::Command;

use super::database::Database;
use super::environment;

/// A dump of a database, deleted at the end.
pub struct Backup {
    file: PathBuf,
}

impl Drop for Backup {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.file);
    }
}

impl Database {
    /// `pg_dump`, while everybody goes on.
    pub async fn dump(&self) -> Backup {
        let name = format!("{}.dump", environment::unique_name());
        let file = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
        let mut dump = Command::new(program("pg_dump"));
        dump.args(["--format", "custom", "--file"]).arg(&file);
        succeeded(dump.arg(self.url.as_str())).await;
        Backup { file }
    }

    /// `pg_restore`, in the place of what is there.
    pub async fn restore(&self, backup: &Backup) {
        // nuncio creates these on first use, which may be after the dump. They would block `--clean`.
        let drop_guards = "select format('drop trigger %I on %s', tgname, tgrelid::regclass) from pg_trigger
            where tgname in ('guard_attachments', 'guard_erased_content', 'guard_erased_text', 'queue_for_scrubbing')";
        let mut session = self.session().await;
        let statements = sqlx::query_scalar::<_, String>(drop_guards).fetch_all(&mut session);
        for statement in statements.await.expect("the catalog can be read") {
            let dropped = sqlx::raw_sql(sqlx::AssertSqlSafe(statement)).execute(&mut session);
            dropped.await.expect("the trigger can be dropped");
        }
        drop(session);
        let clean = ["--clean", "--if-exists", "--exit-on-error"];
        // Workers that write meanwhile can lock each other out with it. A person would repeat it, too.
        let mut output = self.restore_with(backup, &clean).await;
        for _ in 0..5 {
            if !String::from_utf8_lossy(&output.stderr).contains("deadlock detected") {
                break;
            }
            output = self.restore_with(backup, &clean).await;
        }
        assert!(output.status.success(), "{output:?}");
        // The test's own sessions remember types that are gone.
        let end = "select pg_terminate_backend(pid) from pg_stat_activity
            where datname = current_database() and application_name <> 'nuncio' and pid <> pg_backend_pid()";
        let ended = sqlx::query(end).execute(&mut self.session().await).await;
        ended.expect("sessions can be ended");
    }

    /// `pg_restore` with these arguments, however it ends.
    pub async fn restore_with(&self, backup: &Backup, arguments: &[&str]) -> Output {
        let mut restore = Command::new(program("pg_restore"));
        restore
            .args(arguments)
            .arg("--dbname")
            .arg(self.url.as_str());
        ran(restore.arg(&backup.file)).await
    }
}

/// The one that belongs to the server, where `scripts/test` knows it.
pub(super) fn program(name: &str) -> String {
    match std::env::var("NUNCIO_PG_BIN") {
        Ok(folder) => format!("{folder}/{name}"),
        Err(_) => name.to_owned(),
    }
}

async fn ran(command: &mut Command) -> Output {
    let output = command.kill_on_drop(true).output().await;
    output.unwrap_or_else(|error| panic!("{command:?} cannot be run: {error}"))
}

pub(super) async fn succeeded(command: &mut Command) {
    let output = ran(command).await;
    assert!(output.status.success(), "{output:?}");
}
