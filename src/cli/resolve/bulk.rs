//! `nuncio resolve` without a key: shows the plan, has its size confirmed, and applies exactly that plan.

use super::bulk_outcome::BulkOutcome;
use super::{ResolveArgs, SharedArgs, copies, in_advance, quarantined};
use crate::cli::decisions;
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_config::ConfiguredNames;
use nuncio_engine::outbox::count_waiting;
use nuncio_ledger::Ledger;
use nuncio_ledger::query::filter::Filter;
use nuncio_ops::bulk::{self, BulkAction, BulkPlan, BulkRequest, ProviderLogs};
use nuncio_ops::cancel::{CancelSelection, Remaining, SKIPS_ENDED};
use nuncio_ops::keys::{self, KeyMatches};
use nuncio_ops::status::queues::BrokerConfigLoader;
use nuncio_ops::{OpsError, cancel_in_advance, names};
use nuncio_output::terminal::print_stderr;
use nuncio_output::{agree, plural};
use nuncio_provider::client::Client;

/// Exits with [`DONE`], or [`NOT_CHANGED`] unless everything in the plan was changed.
pub(super) async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    broker: BrokerConfigLoader<'_>,
    args: &ResolveArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let SharedArgs { json, dry_run, .. } = args.shared;
    let (request, mut keys) = request(ledger, names, broker, args, terminal).await?;
    let (mut plan, filter) = (bulk::plan(ledger, names, &request).await?, &request.filter);
    if args.action.cancel {
        let filter = Filter {
            keys: filter.ids.is_some().then(|| std::mem::take(&mut keys.keys)),
            ..filter.clone()
        };
        plan.quarantined = quarantined::find(ledger, names, broker, &filter).await?;
    }
    if args.in_advance {
        plan.unknown_keys = cancel_in_advance::keys_of(&keys.unmatched, keys.first_line)?;
    }
    let has_gap = !plan.unknown_keys.is_empty() && ledger.may_lack_rows().await?;
    if is_empty(&plan) {
        let (channel, provider) = (filter.channel.as_deref(), filter.provider.as_deref());
        names::require_exist(ledger, names, channel, provider).await?;
    }
    if !json {
        let preview = if args.action.cancel {
            render_cancel(ledger, &plan, filter).await?
        } else {
            plan.render()
        };
        terminal.print(&preview)?;
        if has_gap {
            terminal.print(cancel_in_advance::GAP_WARNING)?;
        }
    }
    if json && dry_run {
        Box::pin(plan.find_future_resends(ledger)).await?;
    } else {
        plan.require_complete_file()?;
    }

    let (mut decision, mut cancelled_keys) = (None, None);
    let is_applied = should_apply(&args.shared, &plan, terminal);
    if is_applied {
        if !confirm(&args.shared, &plan, terminal)? {
            terminal.print("Nothing was changed.\n")?;
            return Ok(NOT_CHANGED);
        }
        // First, because resuming an interrupted decision changes only its rows.
        copies::close_keys(ledger, args, &keys).await?;
        if !plan.unknown_keys.is_empty() {
            cancelled_keys =
                Some(in_advance::apply(ledger, names, &plan.unknown_keys, args).await?);
        }
    }
    if is_applied && plan.needs_decision() {
        let id = bulk::store(ledger, &plan).await?;
        print_stderr(&format_args!(
            "This is decision {id}. If it is interrupted, resume it with: nuncio decisions --continue {id}"
        ));
        decision = decisions::apply(ledger, names, id).await?;
    }

    let (mut closed_keys, mut remaining) = (None, None);
    if args.action.cancel {
        let closed = copies::cancel_later(ledger, args, &keys, is_applied, terminal);
        closed_keys = Some(closed.await?);
        remaining = Some(find_remaining(ledger, names, broker, args, filter, &plan).await?);
    }

    let mut outcome = BulkOutcome::read(ledger, args, &plan, decision.as_ref()).await?;
    outcome.key_warning = keys.warning;
    outcome.closed_keys = closed_keys;
    outcome.cancelled_keys = cancelled_keys;
    outcome.has_gap = has_gap;
    outcome.remaining = remaining;
    if json {
        terminal.print_json(&outcome.report())?;
    } else {
        terminal.print(&outcome.render(ledger).await?)?;
    }
    Ok(if outcome.is_complete() || dry_run {
        DONE
    } else {
        NOT_CHANGED
    })
}

/// The preview of a cancel, with the notifications that its plan leaves out.
async fn render_cancel(
    ledger: &Ledger,
    plan: &BulkPlan,
    filter: &Filter,
) -> Result<String, OpsError> {
    let mut cancelled = 0;
    for page in filter
        .ids
        .iter()
        .flat_map(|ids| ids.chunks(keys::BATCH_SIZE))
    {
        cancelled += ledger.find_cancelled(page).await?.len();
    }
    let mut text = String::new();
    if cancelled > 0 {
        let (count, are) = (
            plural(cancelled, "notification"),
            agree(cancelled, "is", "are"),
        );
        text += &format!("{count} in the file {are} already cancelled.\n");
    }
    if !is_empty(plan) {
        text += &plan.render();
    } else if cancelled > 0 {
        text += "Nothing else can be cancelled.\n";
    } else {
        text += "The ledger has no matching notification that can be cancelled.\n";
    }
    if filter.ids.is_none() {
        text += &format!("{SKIPS_ENDED}\n");
    }
    Ok(text)
}

/// Whether the filter matched nothing at all.
fn is_empty(plan: &BulkPlan) -> bool {
    !plan.has_effect() && plan.refused.is_empty() && plan.quarantined.shared.is_empty()
}

/// A plan without changes may still stop retries and resends, record opt-outs, or drop messages from the quarantine.
/// If nobody can confirm such a plan, it is skipped without an error.
fn should_apply(args: &SharedArgs, plan: &BulkPlan, terminal: &Terminal<'_>) -> bool {
    let may_confirm =
        args.expect.unwrap_or(0) == 0 && (args.yes || terminal.is_interactive(args.json));
    !args.dry_run && (!plan.changes.is_empty() || plan.has_effect() && may_confirm)
}

/// Finds the matching messages that a cancel has not stopped, in the ledger, in RabbitMQ and in outboxes.
async fn find_remaining(
    ledger: &Ledger,
    names: &ConfiguredNames,
    broker: BrokerConfigLoader<'_>,
    args: &ResolveArgs,
    filter: &Filter,
    plan: &BulkPlan,
) -> Result<Remaining, OpsError> {
    let planned = plan.changes.iter().filter(|_| args.shared.dry_run);
    let matched = plan.items().map(|it| &*it.row.channel);
    let selection = CancelSelection {
        channels: matched.chain(filter.channel.as_deref()).collect(),
        planned: planned.map(|change| change.row.id).collect(),
        is_in_advance: args.in_advance,
    };
    let flags = args.shared.filter.take_flags();
    let count_outbox = async |name: &str, channels: &[&str]| {
        let config = broker().map_err(|errors| errors.to_string())?;
        let outbox = config.outboxes.iter().find(|outbox| *outbox.name == *name);
        count_waiting(outbox.ok_or("its URL is not available here")?, channels).await
    };
    let found = Remaining::find(
        ledger,
        names,
        broker,
        count_outbox,
        filter,
        &flags,
        &selection,
    );
    found.await
}

async fn request(
    ledger: &Ledger,
    names: &ConfiguredNames,
    config: BrokerConfigLoader<'_>,
    args: &ResolveArgs,
    terminal: &mut Terminal<'_>,
) -> Result<(BulkRequest, KeyMatches), OpsError> {
    if args.provider_id.is_some() || args.attempt.is_some() || args.sends.is_some() {
        return Err(OpsError::Usage(
            "--provider-id, --attempt and --sends apply to one notification: name its key"
                .to_owned(),
        ));
    }
    // An exported key of a first copy must not resend or settle the other copies.
    let filter = (args.shared.filter).select(ledger, names, args.action.cancel, terminal);
    let (filter, keys) = filter.await?;
    let request = BulkRequest {
        filter,
        action: match &args.action.proof_file {
            Some(paths) => BulkAction::ByFile(Box::new(args.file.read(paths, terminal)?)),
            None if args.action.proof_listing => {
                let client =
                    Client::new().map_err(|error| OpsError::Unreachable(error.to_string()))?;
                BulkAction::ByFile(Box::new(args.file.listing(
                    ProviderLogs::new(&config()?, ledger, client).with_dry_run(args.shared.dry_run),
                )))
            }
            None => BulkAction::All(args.decision()),
        },
        again: args.again,
        other_providers: args.other_providers,
        suppressed_by: args.suppressed_by.clone(),
        by: args.operator.by.clone(),
        reason: args.reason.clone(),
    };
    Ok((request, keys))
}

/// The operator confirms the number of notifications, at the prompt or with `--expect`.
fn confirm(
    args: &SharedArgs,
    plan: &BulkPlan,
    terminal: &mut Terminal<'_>,
) -> Result<bool, OpsError> {
    let count = plan.changes.len();
    let (found, verb) = (
        plural(count, "notification"),
        agree(count, "matches", "match"),
    );
    match args.expect {
        Some(expected) if expected != count => Err(OpsError::Usage(format!(
            "{found} {verb}, not {expected}: nothing was changed"
        ))),
        None if args.yes && count > 0 => Err(OpsError::Usage(format!(
            "{found} {verb}: confirm that number with --expect {count}"
        ))),
        None if args.yes && !plan.unknown_keys.is_empty() => Err(OpsError::Usage(format!(
            "no waiting notification matches: to cancel {} in advance, confirm with --expect 0",
            plural(plan.unknown_keys.len(), "unknown key")
        ))),
        Some(_) | None => terminal.confirm(&Confirmation {
            yes: args.yes,
            json: args.json,
            question: &plan.question(),
            remedy: &format!("check with --dry-run, then give --yes --expect {count}"),
        }),
    }
}
