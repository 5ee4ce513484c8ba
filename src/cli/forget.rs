//! `nuncio forget`.

use std::fmt::Write as _;

use clap::{Args, ValueEnum};
use rlibphonenumber::Region;
use serde::Serialize;

use super::find::format_erasure;
use crate::cli::OperatorArg;
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_config::ConfiguredNames;
use nuncio_import::recipients::addresses::canonical;
use nuncio_import::region::{Regions, region};
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::bulk_action::{BulkAction, BulkKind};
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::retention::erase::ErasureRequest;
use nuncio_ops::forget::{self, ErasureCounts, ErasurePlan};
use nuncio_ops::json::RowJson;
use nuncio_ops::queues::BrokerConfigLoader;
use nuncio_ops::row_table::row_table;
use nuncio_ops::unsearched::Unsearched;
use nuncio_ops::{OpsError, operator};
use nuncio_output::progress::Progress;
use nuncio_output::table::{indented, table};
use nuncio_output::{format, json, plural};

/// Open notifications listed in the plan.
const MAX_SHOWN: usize = 20;

const NOT_ERASED: &str = "
This does not erase: messages still waiting in RabbitMQ (run it again once they
have arrived), the provider's records, backups and Postgres logs, your
applications and their outboxes, and messages to others that mention the recipient.
";

/// Erase one recipient's data. Only keyed hashes remain, so that duplicates are still recognized.
#[derive(Clone, Debug, Args)]
pub struct ForgetArgs {
    /// The phone number or email address, in any spelling.
    #[arg(value_name = "TO", required = true)]
    to: Vec<String>,
    /// Region of a phone number without a country code, such as GB. [default: the channels' default_region, if they agree]
    #[arg(long, value_name = "REGION", value_parser = region)]
    region: Option<Region>,
    /// What to do with open notifications. Those that stay open keep the recipient: run the command again later.
    #[arg(long, value_name = "WHAT")]
    open: Option<OpenAction>,
    /// The reason. It is stored as plain text, so leave the address out.
    #[arg(long, value_name = "TEXT", value_parser = operator::text)]
    reason: String,
    #[command(flatten)]
    operator: OperatorArg,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Show what would be erased, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum OpenAction {
    /// Cancel them.
    Cancel,
    /// Let them be sent.
    Leave,
}

#[derive(Serialize)]
struct ForgetReport<'a> {
    /// Masked.
    to: String,
    dry_run: bool,
    found: Vec<ErasureGroup<'a>>,
    open: Vec<RowJson<'a>>,
    shown_in: usize,
    open_copies: Vec<RowJson<'a>>,
    quarantined: &'a [i64],
    quarantined_for_others: usize,
    log_records: i64,
    events: i64,
    replies: i64,
    unsearched: &'a Unsearched,
    #[serde(flatten)]
    counts: &'a ErasureCounts,
}

#[derive(Serialize)]
struct ErasureGroup<'a> {
    channel: &'a str,
    phase: &'static str,
    count: i64,
}

/// Exits with [`NOT_CHANGED`] if the operator declines, a notification could not be cancelled, or open copies for others
/// still show the recipient and the operator has not chosen to leave what is open.
///
/// # Errors
/// When the recipient is invalid, confirmation is impossible, or the ledger or the terminal fails.
pub async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    config: BrokerConfigLoader<'_>,
    args: &ForgetArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let region = Regions::select(args.region, None, names).agreed();
    // The shell splits an unquoted phone number at its spaces.
    let (_, to) = canonical(&args.to.join(" "), region)
        .map_err(|why| OpsError::Usage(format!("the recipient {why}")))?;
    let request = ErasureRequest {
        recipient: &to,
        by: &args.operator.by,
        reason: &args.reason,
    };
    // First, because messages move from the queues to the ledger.
    let unsearched = Unsearched::fetch(names, config, &to).await;
    let plan = forget::plan(ledger, request).await?;
    if !args.json {
        terminal.print(&format_plan(&plan, &to))?;
    }
    let (mut counts, mut text) = (ErasureCounts::default(), String::new());
    let mut leaves_open = args.open == Some(OpenAction::Leave);
    if !plan.is_empty() && args.dry_run {
        text += NOT_ERASED;
        if !plan.open.is_empty() && args.open.is_none() {
            text +=
                "With --yes, also give --open cancel or --open leave for the open notifications.\n";
        }
    } else if !plan.is_empty() {
        let Some(cancel_open) = confirm(args, plan.open.len(), terminal)? else {
            terminal.print("Nothing was changed.\n")?;
            return Ok(NOT_CHANGED);
        };
        leaves_open |= !cancel_open && !plan.open.is_empty();
        let progress = Progress::counter("erased");
        counts = forget::apply(ledger, request, &plan, cancel_open, |done, all| {
            progress.set_position(done, all)
        })
        .await?;
        progress.finish();
        text = format_counts(&counts, &args.operator.by);
    } else if !args.dry_run {
        forget::erase_receipts(ledger, request).await?;
        if plan.needs_record(ledger.now().await?) {
            let action = BulkAction::new(BulkKind::Forget, request.by, request.reason);
            forget::record(ledger, request, &action, &counts).await?;
            text += "Recorded the request, so that no reconciliation copies the recipient from a provider's log.\n";
        }
    }
    text += &unsearched.render(&Filter::for_recipient(&to));
    if args.json {
        let found = plan
            .notifications
            .iter()
            .map(|((channel, phase), &count)| ErasureGroup {
                channel,
                phase: phase.as_str(),
                count,
            });
        text = json::print(&ForgetReport {
            to: format::mask(&to),
            dry_run: args.dry_run,
            found: found.collect(),
            open: plan.open.iter().map(Into::into).collect(),
            shown_in: plan.shown_in,
            open_copies: plan.open_copies.iter().map(Into::into).collect(),
            quarantined: &plan.quarantined,
            quarantined_for_others: plan.quarantined_for_others,
            log_records: plan.log_records,
            events: plan.events,
            replies: plan.replies,
            unsearched: &unsearched,
            counts: &counts,
        });
    }
    terminal.print(&text)?;
    Ok(
        if counts.not_cancelled > 0 || counts.copies_left > 0 && !leaves_open {
            NOT_CHANGED
        } else {
            DONE
        },
    )
}

/// Returns whether to cancel the open notifications, or `None` if the operator declines the erasure.
fn confirm(
    args: &ForgetArgs,
    open: usize,
    terminal: &mut Terminal<'_>,
) -> Result<Option<bool>, OpsError> {
    let mut ask = |question: &str, remedy| {
        terminal.confirm(&Confirmation {
            yes: args.yes,
            json: args.json,
            question,
            remedy,
        })
    };
    let count = plural(open, "open notification");
    let cancel_open = match args.open {
        Some(action) => action == OpenAction::Cancel,
        None if open == 0 => false,
        None if args.yes => {
            return Err(OpsError::Usage(format!(
                "the recipient has {count}: give --open cancel or --open leave"
            )));
        }
        None => ask(
            &format!("\nCancel {count}?"),
            "give --open cancel or --open leave, and --yes",
        )?,
    };
    let question = format!("{NOT_ERASED}Erase this? It cannot be undone.");
    Ok(ask(&question, "check with --dry-run, then give --yes")?.then_some(cancel_open))
}

fn format_plan(plan: &ErasurePlan, to: &str) -> String {
    let to = format::name(to);
    let mut text: String = plan
        .earlier
        .iter()
        .map(|one| format_erasure(one) + "\n")
        .collect();
    if plan.is_empty() {
        return text + &format!("No data for {to} in the ledger or in quarantine.\n");
    }
    let _ = writeln!(text, "{to}:\n");
    if !plan.notifications.is_empty() {
        let mut groups = table(["CHANNEL", "PHASE", "NOTIFICATIONS"]);
        for ((channel, phase), rows) in &plan.notifications {
            groups.add_row([format::name(channel), phase.to_string(), rows.to_string()]);
        }
        text += &indented(&groups);
    }
    if let copies @ 1.. = plan.shown_in {
        let _ = writeln!(text, "\nShown in To or Cc of copies for others: {copies}.");
    }
    if let open @ 1.. = plan.open_copies.len() {
        let _ = writeln!(
            text,
            "Of these, still open and not cancelled by this command: {open}.\n"
        );
        text += &indented(&row_table(&plan.open_copies[..open.min(MAX_SHOWN)], false));
    }
    if !plan.quarantined.is_empty() {
        let _ = writeln!(text, "\nIn quarantine: {}.", plan.quarantined.len());
    }
    if let records @ 1.. = plan.log_records {
        let _ = writeln!(text, "\nRecords copied from a provider's log: {records}.");
    }
    if let replies @ 1.. = plan.replies {
        let _ = writeln!(text, "\nReplies: {replies}.");
    }
    if let events @ 1.. = plan.events {
        let _ = writeln!(text, "\nEvents waiting for your application: {events}.");
    }
    if let others @ 1.. = plan.quarantined_for_others {
        let _ = writeln!(
            text,
            "\nQuarantined messages to others that mention the recipient: {others}. These are kept."
        );
    }
    if !plan.open.is_empty() {
        let _ = writeln!(text, "\nStill open: {}.\n", plan.open.len());
        text += &indented(&row_table(
            &plan.open[..plan.open.len().min(MAX_SHOWN)],
            false,
        ));
    }
    text
}

fn format_counts(counts: &ErasureCounts, by: &str) -> String {
    let mut text = String::new();
    if let cancelled @ 1.. = counts.cancelled {
        let _ = writeln!(
            text,
            "Cancelled {}.",
            plural(cancelled, "open notification")
        );
    }
    if let skipped @ 1.. = counts.not_cancelled {
        let skipped = plural(skipped, "open notification");
        let _ = writeln!(
            text,
            "Could not cancel {skipped}: in flight, or changed in the meantime. No retry or resend will follow."
        );
    }
    let erased = plural(counts.erased, "notification");
    let _ = write!(text, "Erased {erased} by {}", format::name(by));
    if let dropped @ 1.. = counts.dropped_from_quarantine {
        let _ = write!(text, ", and dropped {dropped} from quarantine");
    }
    text += ".\n";
    if let replies @ 1.. = counts.erased_replies {
        let _ = writeln!(text, "Erased replies: {replies}.");
    }
    if let copies @ 1.. = counts.erased_from_copies {
        let _ = writeln!(
            text,
            "Erased from To and Cc of copies for others: {copies}."
        );
    }
    if let left @ 1.. = counts.left + counts.copies_left {
        let _ = writeln!(
            text,
            "Still open and not erased: {left}. Run the command again once they are final."
        );
    }
    text
}
