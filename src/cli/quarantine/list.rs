//! `nuncio quarantine list`.

use clap::Args;
use serde::Serialize;

use super::QuarantineContext;
use crate::cli::exit::DONE;
use crate::cli::filter::FilterArgs;
use crate::cli::terminal::Terminal;
use nuncio_ledger::quarantine::review::QuarantinedRow;
use nuncio_ops::OpsError;
use nuncio_ops::filter::QUARANTINE;
use nuncio_ops::quarantine::{QuarantineSummary, messages};
use nuncio_output::format;
use nuncio_output::json::WithWarnings;
use nuncio_output::table::{indented, table};

#[derive(Clone, Debug, Args)]
pub(super) struct QuarantineListArgs {
    #[command(flatten)]
    filter: FilterArgs<QUARANTINE>,
    /// Include released and dropped messages.
    #[arg(long)]
    decided: bool,
    /// Show at most this many.
    #[arg(long, value_name = "ROWS", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    limit: u32,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct QuarantineListing<'a> {
    rows: Vec<QuarantineSummary<'a>>,
    more: bool,
}

pub(super) async fn run(
    context: &QuarantineContext<'_>,
    args: &QuarantineListArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let (held, limit) = (!args.decided, Some(args.limit + 1));
    let rows = context.find(&args.filter, held, limit, args.json, terminal);
    let (mut rows, warnings) = rows.await?;
    let more = rows.len() > args.limit as usize;
    rows.truncate(args.limit as usize);
    if args.json {
        let rows = rows.iter().map(Into::into).collect();
        let report = QuarantineListing { rows, more };
        terminal.print_json(&WithWarnings { report, warnings })?;
    } else if rows.is_empty() {
        terminal.print("Nothing is in quarantine.\n")?;
    } else {
        let count = match more {
            true => format!("The first {}; --limit shows more", messages(rows.len())),
            false => messages(rows.len()),
        };
        let table = render(&rows);
        terminal.print(&format!(
            "{table}\n{count}.\nFor details: nuncio quarantine show ID\n"
        ))?;
    }
    Ok(DONE)
}

fn render(rows: &[QuarantinedRow]) -> String {
    let mut table = table([
        "ID",
        "QUEUE",
        "REASON",
        "STATE",
        "BYTES",
        "SEEN",
        "FIRST (UTC)",
        "LAST (UTC)",
        "DETAIL",
    ]);
    for row in rows {
        table.add_row([
            row.id.to_string(),
            format::name(&row.queue),
            format::name(&row.reason),
            row.state.clone(),
            row.body_size.to_string(),
            row.seen.to_string(),
            format::time(row.first_at, row.now),
            format::since(row.last_at, row.now),
            format::text(&row.detail, ""),
        ]);
    }
    indented(&table)
}
