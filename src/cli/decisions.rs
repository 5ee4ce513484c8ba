//! `nuncio decisions`: lists bulk decisions and resumes interrupted ones.

use clap::Args;

use crate::cli::exit::{DONE, NOT_CHANGED, NOT_FOUND};
use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::decisions::{BulkDecision, ItemResult};
use nuncio_ops::cancel::CancelScope;
use nuncio_ops::{OpsError, bulk};
use nuncio_output::format;
use nuncio_output::progress::Progress;
use nuncio_output::terminal::print_stderr;

/// Skipped notifications that are listed by key.
const MAX_LISTED: u32 = 20;

/// List bulk decisions with their operator, reason and result, or resume an interrupted one.
#[derive(Clone, Debug, Args)]
pub struct DecisionsArgs {
    /// Show only this decision, with the notifications that it skipped.
    #[arg(value_name = "NUMBER")]
    number: Option<i64>,
    /// Resume an interrupted decision. Completed changes are not repeated.
    #[arg(long = "continue", value_name = "NUMBER", conflicts_with = "number")]
    resume: Option<i64>,
    /// Show at most this many, newest first.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Exits with [`DONE`], [`NOT_FOUND`], or [`NOT_CHANGED`] if a resumed decision skipped notifications, or is a cancel
/// that may have left matches.
pub async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    args: &DecisionsArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let number = args.number.or(args.resume);
    let mut found = ledger.decisions(number, args.limit).await?;
    // An unconfirmed plan is not a decision.
    found.retain(|decision| decision.confirmed_at.is_some());
    if let (Some(number), true) = (number, found.is_empty()) {
        let text = format!("There is no decision {number}.\n");
        return terminal
            .report(args.json, &found, &text)
            .map(|()| NOT_FOUND);
    }
    let mut code = DONE;
    if let Some(number) = args.resume {
        found = apply(ledger, names, number, None)
            .await?
            .into_iter()
            .collect();
        let is_complete = found
            .iter()
            .all(|it| it.done == it.total && it.not_stopped.as_ref().is_none_or(String::is_empty));
        code = if is_complete { DONE } else { NOT_CHANGED };
    }
    if args.json {
        terminal.print_json(&found)?;
        return Ok(code);
    }
    if found.is_empty() {
        terminal.print("No bulk decisions.\n")?;
    }
    for (index, decision) in found.iter().enumerate() {
        let separator = if index > 0 { "\n" } else { "" };
        terminal.print(&format!("{separator}{}", render(decision)))?;
    }
    if let (Some(_), [decision]) = (number, &found[..]) {
        terminal.print(&render_outcome(ledger, decision).await?)?;
        terminal.print(decision.not_stopped.as_deref().unwrap_or_default())?;
    }
    Ok(code)
}

/// Applies a decision that was just stored. A cancel has a `scope`.
pub(super) async fn start(
    ledger: &Ledger,
    names: &ConfiguredNames,
    id: i64,
    scope: Option<&mut CancelScope<'_>>,
) -> Result<Option<BulkDecision>, OpsError> {
    let remedy = remedy(id, scope.is_some());
    print_stderr(&format_args!(
        "This is decision {id}. If it is interrupted, {remedy}"
    ));
    Box::pin(apply(ledger, names, id, scope)).await
}

/// Only the cancel itself reads RabbitMQ: by the time that a decision is resumed, it may hold the corrected campaign.
fn remedy(id: i64, is_cancel: bool) -> String {
    if is_cancel {
        "repeat this command.".to_owned()
    } else {
        format!("resume it with: nuncio decisions --continue {id}")
    }
}

/// Applies a stored decision, with a progress bar for each step.
async fn apply(
    ledger: &Ledger,
    names: &ConfiguredNames,
    id: i64,
    scope: Option<&mut CancelScope<'_>>,
) -> Result<Option<BulkDecision>, OpsError> {
    let remedy = remedy(id, scope.is_some());
    let mut current = ("changed", Progress::counter("changed"));
    let step = &mut current;
    let mut show = move |label: &'static str, done, all| {
        if label != step.0 {
            step.1.finish();
            *step = (label, Progress::counter(label));
        }
        step.1.set_position(done, all);
    };
    let decision = match scope {
        Some(scope) => scope.apply(id, &mut show).await,
        None => {
            bulk::apply(ledger, names, id, &mut |done, all| {
                show("changed", done, all)
            })
            .await
        }
    };
    current.1.finish();
    if decision.is_err() {
        print_stderr(&format_args!(
            "Completed changes are kept. For the rest, {remedy}"
        ));
    }
    decision
}

fn render(decision: &BulkDecision) -> String {
    let (id, total, done, left) = (decision.id, decision.total, decision.done, decision.left());
    let (at, by) = (
        format::time(decision.at, decision.now),
        format::name(&decision.by),
    );
    let mut text = format!("{id}: {at} by {by}, {done} of {total} changed");
    if let taken @ 1.. = decision.taken_from_queue {
        text += &format!(", {taken} taken out of RabbitMQ");
    }
    let skipped = decision.moved + decision.refused;
    if skipped > 0 {
        text += &format!(", {skipped} skipped");
    }
    text += &format!("\n  {}\n  Reason: {}\n", decision.about, decision.reason);
    if left > 0 {
        text += &format!("  {left} pending. Resume with: nuncio decisions --continue {id}\n");
    } else if decision.resend_search.is_some() {
        text += &format!(
            "  Its search for resends is pending. Resume with: nuncio decisions --continue {id}\n"
        );
    }
    text
}

/// How many notifications were changed, and which were skipped.
pub(super) async fn render_outcome(
    ledger: &Ledger,
    decision: &BulkDecision,
) -> Result<String, OpsError> {
    let (done, moved, refused) = (decision.done, decision.moved, decision.refused);
    let (plural, by) = (if done == 1 { "" } else { "s" }, format::name(&decision.by));
    let mut text = format!("{done} notification{plural} changed by {by}.\n");
    if let planned @ 1.. = decision.quarantine_ids.len() {
        let dropped = decision.dropped_from_quarantine;
        text += &format!("{dropped} of {planned} dropped from quarantine.\n");
    }
    if let taken @ 1.. = decision.taken_from_queue {
        text += &format!("{taken} taken out of RabbitMQ and cancelled.\n");
    }
    if let ended @ 1.. = decision.found_ended {
        text += &format!("{ended} had already ended, and cannot be resent.\n");
    }
    for (result, count, cause) in [
        (ItemResult::Moved, moved, "changed in the meantime"),
        (ItemResult::Refused, refused, "action no longer allowed"),
    ] {
        if count == 0 {
            continue;
        }
        text += &format!("{count} skipped, {cause}:\n");
        let items = ledger
            .skipped_items(decision.id, result, MAX_LISTED)
            .await?;
        for item in &items {
            let key = format::handle(item.key.as_deref().unwrap_or_default(), item.id);
            text += &format!("  {key}: {}\n", item.why);
        }
        if let more @ 1.. = (count as usize).saturating_sub(items.len()) {
            text += &format!("  and {more} more\n");
        }
    }
    Ok(text)
}
