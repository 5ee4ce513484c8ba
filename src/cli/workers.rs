//! `nuncio workers`.

use clap::Args;

use crate::cli::exit::DONE;
use crate::cli::terminal::Terminal;
use nuncio_health::workers::{WorkerReport, current, starts_on_host};
use nuncio_ledger::Ledger;
use nuncio_ops::OpsError;
use nuncio_output::format;
use nuncio_output::table::{indented, table};

/// The default of `nuncio run --role`, shown as "all".
const ALL_ROLES: &str = "worker,resolver,receipts,intake,outbox,events,console";

/// List the running processes, and report any that are crash-looping.
///
/// STARTS counts process starts on the same host within the last hour. LOST counts claims whose result the process
/// never recorded: they are in doubt until the resolver settles them.
#[derive(Clone, Debug, Args)]
pub struct WorkersArgs {
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

pub(super) async fn run(
    ledger: &Ledger,
    args: &WorkersArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let processes = ledger.processes().await?;
    let report = WorkerReport::new(&processes);
    if args.json {
        terminal.print_json(&report)?;
        return Ok(DONE);
    }
    let mut table = table([
        "HOST",
        "PROCESS",
        "SINCE (UTC)",
        "SEEN",
        "STARTS",
        "LOST",
        "VERSION",
        "ROLES",
    ]);
    for one in current(&processes) {
        let died = if one.died { "died " } else { "" };
        table.add_row([
            format::name(&one.host),
            one.pid.to_string(),
            format::since(one.started_at, one.now),
            format!("{died}{} ago", format::span(one.now - one.seen_at)),
            starts_on_host(&one.host, &processes).to_string(),
            one.lost_claims.to_string(),
            format::name(&one.version),
            format::name(if one.roles == ALL_ROLES {
                "all"
            } else {
                &one.roles
            }),
        ]);
    }
    if !table.is_empty() {
        terminal.print(&format!("{}\n", indented(&table)))?;
    }
    for host in &report.restarting {
        terminal.print(&format!("{host}\n\n"))?;
    }
    terminal.print(
        &match processes.iter().filter(|one| one.is_running()).count() {
            0 => "No process is running.\n".to_owned(),
            1 => "1 process is running.\n".to_owned(),
            several => format!("{several} processes are running.\n"),
        },
    )?;
    Ok(DONE)
}
