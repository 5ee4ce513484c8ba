//! Decisions by the key or id of a message with copies. A cancellation covers them all, and the others need one copy's key.

use serde::Serialize;
use uuid::Uuid;

use super::{ResolveArgs, ResolveReport, SharedArgs, report};
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_config::ConfiguredNames;
use nuncio_domain::message::copies::rank;
use nuncio_domain::phase::Phase;
use nuncio_ledger::Ledger;
use nuncio_ledger::query::row::Row;
use nuncio_ops::decision::{decide, require_parked};
use nuncio_ops::keys::KeyMatches;
use nuncio_ops::resolve::{self, ResolveRequest};
use nuncio_ops::{OpsError, applications, lookup};
use nuncio_output::{format, plural};

/// The report of the first copy, with the message's phase and all copies.
#[derive(Serialize)]
struct CopiesReport<'a> {
    #[serde(flatten)]
    first: Option<ResolveReport<'a>>,
    copies: Vec<ResolveReport<'a>>,
}

/// The id and the copies of the message, if `key` is the id of a message that has copies.
pub(super) async fn find_by_id(
    ledger: &Ledger,
    key: &str,
    channel: Option<&str>,
) -> Result<Option<(Uuid, Vec<Row>)>, OpsError> {
    let Ok(id) = Uuid::try_parse(key) else {
        return Ok(None);
    };
    let id = ledger.message_named_by(id).await?;
    let mut rows = ledger.rows_with_copies(vec![id], usize::MAX).await?;
    rows.retain(|row| channel.is_none_or(|name| name == row.channel));
    Ok(rows.iter().any(|row| row.id != id).then_some((id, rows)))
}

/// Exits with [`DONE`] only if it stopped some copies, and the others were already cancelled.
pub(super) async fn cancel(
    ledger: &Ledger,
    names: &ConfiguredNames,
    request: &ResolveRequest,
    message_id: Uuid,
    rows: Vec<Row>,
    args: &SharedArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    if !terminal.confirm(&Confirmation {
        yes: args.yes || args.dry_run,
        json: args.json,
        question: &format!("Cancel all copies of the message ({})?", rows.len()),
        remedy: "give --yes, or name one copy as copy:ID:POSITION, or by its own key",
    })? {
        terminal.print("Nothing was changed.\n")?;
        return Ok(NOT_CHANGED);
    }
    if !args.dry_run {
        applications::cancel_later_copies(ledger, message_id, &rows).await?;
    }
    let mut outcomes = Vec::with_capacity(rows.len());
    // Read again, to include the copies that arrived before the mark.
    for row in ledger
        .rows_with_copies(vec![message_id], usize::MAX)
        .await?
    {
        let outcome = match args.dry_run {
            true => resolve::preview(ledger, names, request, row).await?,
            false => resolve::apply(ledger, names, request, row).await?,
        };
        if !args.json {
            report(&outcome, None, args, terminal)?;
        }
        outcomes.push(outcome);
    }
    let is_done = outcomes.iter().any(|one| one.result.is_ok())
        && (outcomes.iter()).all(|one| one.result.is_ok() || one.phase == Phase::Cancelled);
    let phases = outcomes.iter().map(|one| one.phase);
    let phase = phases.min_by_key(|phase| rank(*phase));
    let may_be_sent = phase == Some(Phase::Cancelled)
        && applications::may_lack_copies(ledger, message_id, &rows).await?;
    if args.json {
        let phase = may_be_sent.then_some(Phase::Unconfirmed).or(phase);
        terminal.print_json(&CopiesReport {
            first: outcomes.first().map(|first| ResolveReport {
                changed: is_done && !args.dry_run,
                phase: phase.unwrap_or(first.phase).as_str(),
                ..ResolveReport::of(first, args)
            }),
            copies: outcomes
                .iter()
                .map(|one| ResolveReport::of(one, args))
                .collect(),
        })?;
    } else if may_be_sent {
        terminal.print(&format!("Note: {}.\n", applications::COPIES_MAY_BE_LOST))?;
    }
    Ok(if is_done { DONE } else { NOT_CHANGED })
}

/// Makes the emails in a cancel's keys file record later recipients as cancelled.
pub(super) async fn close_keys(
    ledger: &Ledger,
    args: &ResolveArgs,
    keys: &KeyMatches,
) -> Result<(), OpsError> {
    if args.action.cancel && args.shared.filter.selects_whole_messages() {
        for &id in &keys.envelopes {
            let first = ledger.rows_with_copies(vec![id], 1).await?;
            applications::cancel_later_copies(ledger, id, &first).await?;
        }
    }
    Ok(())
}

/// After a bulk cancel, stops later recipients of the emails in its keys file. Returns the number of those emails.
pub(super) async fn cancel_later(
    ledger: &Ledger,
    args: &ResolveArgs,
    keys: &KeyMatches,
    is_confirmed: bool,
    terminal: &mut Terminal<'_>,
) -> Result<usize, OpsError> {
    let SharedArgs {
        yes,
        json,
        expect,
        dry_run,
        ..
    } = args.shared;
    if keys.envelopes.is_empty() || !args.shared.filter.selects_whole_messages() {
        return Ok(0);
    }
    let subject = format!(
        "later recipients of {}",
        plural(keys.envelopes.len(), "email")
    );
    // An empty plan was not confirmed, and is no error without a terminal.
    let may_confirm =
        !dry_run && expect.unwrap_or(0) == 0 && (yes || terminal.is_interactive(json));
    let question = &format!("Cancel {subject}?");
    let confirmation = Confirmation {
        yes,
        json,
        question,
        remedy: "give --yes",
    };
    if !(is_confirmed || may_confirm && terminal.confirm(&confirmation)?) {
        if !json {
            terminal.print(&format!("Once confirmed, this also cancels {subject}.\n"))?;
        }
        return Ok(0);
    }
    if !is_confirmed {
        close_keys(ledger, args, keys).await?;
    }
    for &id in &keys.envelopes {
        // Some may have arrived since the plan.
        for row in ledger.rows_with_copies(vec![id], usize::MAX).await? {
            applications::cancel(ledger, row, &args.operator.by, &args.reason).await?;
        }
    }
    if !json {
        terminal.print(&format!("Cancelled any {subject}.\n"))?;
    }
    Ok(keys.envelopes.len())
}

/// Names the copies that the decision applies to. Proof for one copy is none for another, so the operator chooses.
pub(super) fn ambiguous(request: &ResolveRequest, rows: &[Row]) -> OpsError {
    let applies = |row: &&Row| {
        require_parked(row, &request.decision).is_ok()
            && decide(row, &request.decision, &request.by, &request.reason).is_ok()
    };
    let choices = rows.iter().filter(applies).map(|row| {
        let (handle, to) = (lookup::handle(row), format::mask(&row.recipient));
        format!("\n  {handle}  {to}, {}", row.phase)
    });
    let remedy = match choices.collect::<String>() {
        none if none.is_empty() => "It applies to none of them: see `nuncio explain`".to_owned(),
        choices => format!("Repeat it with each key that needs it:{choices}"),
    };
    let count = rows.len();
    OpsError::Usage(format!(
        "nothing was changed: the message has {count} copies, and this decision is about one. {remedy}"
    ))
}
