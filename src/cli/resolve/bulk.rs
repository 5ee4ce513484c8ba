//! `nuncio resolve` without a key: shows the plan, has its size confirmed, and applies exactly that plan.

use super::bulk_outcome::BulkOutcome;
use super::{ResolveArgs, SharedArgs, copies, in_advance};
use crate::cli::decisions;
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_config::ConfiguredNames;
use nuncio_ledger::Ledger;
use nuncio_ledger::query::filter::Filter;
use nuncio_ops::bulk::{self, BulkAction, BulkPlan, BulkRequest, ProviderLogs};
use nuncio_ops::cancel::{
    CancelScope, CancelSelection, MessageSources, QuarantinedMatches, SKIPS_ENDED,
};
use nuncio_ops::keys::{self, KeyMatches};
use nuncio_ops::queues::BrokerConfigLoader;
use nuncio_ops::{OpsError, cancel_in_advance, names};
use nuncio_output::{agree, plural};
use nuncio_provider::client::Client;

/// Exits with [`DONE`], or [`NOT_CHANGED`] unless everything in the plan was changed, or if a match of a cancel may remain.
pub(super) async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    broker: BrokerConfigLoader<'_>,
    args: &ResolveArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let SharedArgs { json, dry_run, .. } = args.shared;
    let (mut request, mut keys) = request(ledger, names, broker, args, terminal).await?;
    let load = || {
        broker()
            .map(|it| MessageSources::from(&it))
            .map_err(|it| it.to_string())
    };
    let sources = args.action.cancel.then(load);
    let (mut scope, mut quarantined) = (None, QuarantinedMatches::default());
    if let Some(sources) = &sources {
        let sources = sources.as_ref().map_err(String::as_str);
        let mut filter = request.filter.clone();
        filter.keys = filter.ids.is_some().then(|| std::mem::take(&mut keys.keys));
        let channels = sources.map_or(&[][..], |it| &it.channels);
        quarantined = QuarantinedMatches::find(ledger, names, channels, &filter).await?;
        // If the ledger has or gets every key, whatever else arrives under them is a duplicate.
        if args.in_advance || keys.warning.is_none() && filter.channel.is_some() {
            filter.keys = None;
        }
        let measured = Box::pin(CancelScope::measure(ledger, names, sources, filter)).await?;
        request.in_broker = measured.readable();
        scope = Some(measured);
    }
    let (mut plan, filter) = (bulk::plan(ledger, names, &request).await?, &request.filter);
    plan.quarantined = quarantined;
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
        decision = decisions::start(ledger, names, id, scope.as_mut()).await?;
    }

    let (mut closed_keys, mut remaining) = (None, None);
    if let Some(mut scope) = scope {
        let closed = copies::cancel_later(ledger, args, &keys, is_applied, terminal);
        closed_keys = Some(closed.await?);
        if dry_run {
            scope.assume_read();
        }
        let planned = plan.changes.iter().filter(|_| dry_run);
        let selection = CancelSelection {
            about: &plan.about,
            has_matches: dry_run
                || !plan.changes.is_empty()
                || !plan.quarantined.ids.is_empty()
                || !plan.unknown_keys.is_empty(),
            channels: plan.items().map(|it| &*it.row.channel).collect(),
            planned: planned.map(|change| change.row.id).collect(),
        };
        let id = decision.as_ref().map(|it| it.id);
        remaining = Some(Box::pin(scope.finish(id, &selection)).await?);
    }

    let mut outcome = BulkOutcome::read(ledger, args, &plan, decision.as_ref()).await?;
    outcome.key_warning = keys.warning;
    outcome.has_open_keys = closed_keys == Some(0)
        && !keys.envelopes.is_empty()
        && args.shared.filter.selects_whole_messages();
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
    if filter.ids.is_none() && !bulk::covers_ended(filter) {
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
        in_broker: 0,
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
        None if args.yes && plan.in_broker > 0 => Err(OpsError::Usage(
            "no waiting notification in the ledger matches: to cancel the matches in RabbitMQ, confirm with --expect 0"
                .to_owned(),
        )),
        Some(_) | None => terminal.confirm(&Confirmation {
            yes: args.yes,
            json: args.json,
            question: &plan.question(),
            remedy: &format!("check with --dry-run, then give --yes --expect {count}"),
        }),
    }
}
