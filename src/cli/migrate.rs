//! `nuncio migrate`.

use clap::Args;

use crate::cli::exit::{COULD_NOT_RUN, DONE};
use crate::cli::terminal::Terminal;
use nuncio_config::Outline;
use nuncio_ledger::Ledger;
use nuncio_ledger::schema::MigrationProgress;
use nuncio_ledger::schema::indexes::IndexProgress;
use nuncio_ops::OpsError;
use nuncio_ops::migrate::{MigrateRequest, migrate};
use nuncio_output::progress::Progress;
use nuncio_output::terminal::print_stderr;

/// Update the database schema and build missing indexes.
///
/// Changes nothing while a process of an older release is running: stop those first. Workers of this release can keep
/// running.
///
/// On a large ledger, `nuncio run` updates the schema but skips indexes that take long to build. Safe to
/// repeat, to run twice at once, and to interrupt: Postgres then finishes the index that it is building.
#[derive(Clone, Debug, Args)]
pub struct MigrateArgs {
    /// The database URL points directly at Postgres, although the configuration has `pgbouncer = true`.
    #[arg(long)]
    direct: bool,
    /// Stop recording events for destinations that are not configured, and delete their pending events.
    ///
    /// First remove those destinations from every process's configuration.
    #[arg(long)]
    drop_unused_events: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Exits with [`COULD_NOT_RUN`] if triggers could not be changed.
///
/// # Errors
/// When an index is missing behind PgBouncer, or the ledger or the terminal fails.
pub async fn run(
    ledger: &Ledger,
    outline: &Outline,
    args: &MigrateArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let request = MigrateRequest {
        pooled: outline.database.pgbouncer && !args.direct,
        events: &outline.names.events,
        drop_unused_events: args.drop_unused_events,
    };
    let progress = Progress::spinner();
    let on_blocked = |text: &str| progress.suspend(|| print_stderr(&format!("nuncio: {text}")));
    let on_migration = |migration: &MigrationProgress| progress.set_message(migration.to_string());
    let on_build = |build: &IndexProgress| progress.set_message(describe(build));
    let report = migrate(ledger, request, on_blocked, on_migration, on_build).await;
    progress.finish();
    let report = report?;
    let mut text = match report.migrations_applied {
        0 if report.created => "Created a new ledger.\n".to_owned(),
        0 => String::new(),
        1 => "Applied 1 migration.\n".to_owned(),
        count => format!("Applied {count} migrations.\n"),
    };
    if report.built.is_empty() {
        text += "The schema is up to date, and no index is missing.\n";
    } else {
        text += &format!("Built {}.\n", report.built.join(", "));
    }
    for table in &report.sequences_advanced {
        text += &format!("Advanced the sequence of {table}.\n");
    }
    for destination in &report.events_dropped {
        text += &format!("Stopped recording events for the {destination}.\n");
    }
    terminal.report(args.json, &report, &text)?;
    if report.incomplete {
        print_stderr(
            &"nuncio: cannot change the triggers for events or statistics, because the ledger's tables are busy or belong to another database user: run this again as their owner",
        );
        return Ok(COULD_NOT_RUN);
    }
    Ok(DONE)
}

fn describe(build: &IndexProgress) -> String {
    let doing = &build.doing;
    match build.waits_for {
        Some(process) => {
            format!("{doing}: waiting for the transaction of Postgres process {process}")
        }
        None if build.all > 0 => format!("{doing}: {} %", 100 * build.done / build.all),
        None => doing.clone(),
    }
}
