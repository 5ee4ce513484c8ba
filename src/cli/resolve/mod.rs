//! `nuncio resolve`: an operator's decision about one notification, or with `bulk` about all that match a filter.

mod bulk;
mod bulk_outcome;
mod copies;
mod in_advance;
mod proof_file;
mod quarantined;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use uuid::Uuid;

pub(crate) use self::proof_file::ExportFormatArgs;
use self::proof_file::ProofFileArgs;
use super::explain::{not_found, render_details};
use super::filter::NotificationFilterArgs;
use crate::cli::OperatorArg;
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::{Confirmation, Terminal};
use nuncio_config::ConfiguredNames;
use nuncio_domain::message::identity::notification_id;
use nuncio_health::explain;
use nuncio_health::explain::timeline::details;
use nuncio_ledger::Ledger;
use nuncio_ledger::operator::decisions::Action;
use nuncio_ledger::query::filter::Filter;
use nuncio_ledger::query::row::Row;
use nuncio_ops::cancel::OtherCopies;
use nuncio_ops::decision::{Decision, Declined, Remedy};
use nuncio_ops::queues::{self, BrokerConfigLoader};
use nuncio_ops::requests::RequestList;
use nuncio_ops::resolve::{self, ResolveOutcome, ResolveRequest};
use nuncio_ops::unsearched::Unsearched;
use nuncio_ops::{OpsError, lookup, names, operator, resend};
use nuncio_output::format;

/// The arguments that `-h` shows, by id.
const COMMON_ARGS: [&str; 13] = [
    "key",
    "sent",
    "resend",
    "close",
    "proof_listing",
    "proof_file",
    "proof",
    "reason",
    "dry_run",
    "channel",
    "provider",
    "incident",
    "rest",
];

const EXAMPLES: &str = "\
Examples:
  Decide what is in doubt from the provider's log, and resend what it lacks:
    nuncio resolve --channel sms --proof-listing --rest resend --reason TEXT
  Resend what failed during an incident:
    nuncio resolve --incident ID --resend --reason TEXT
  Close one notification without sending it again:
    nuncio resolve KEY --channel sms --close --reason TEXT

Each shows a preview and asks first. `nuncio resolve --help` lists every option.";

fn hide_if_rare(arg: clap::Arg) -> clap::Arg {
    let is_common = COMMON_ARGS.contains(&arg.get_id().as_str());
    arg.hide_short_help(!is_common)
}

/// Mark notifications as sent, send them again, close or cancel them.
#[derive(Clone, Debug, Default, Args)]
#[command(mut_arg("channel", |channel| channel.required_unless_present("incident")))]
#[command(mut_args(hide_if_rare), after_help = EXAMPLES, after_long_help = "")]
pub struct ResolveArgs {
    /// The notification's key, or one of its send keys. Without it, the decision applies to every notification of the
    /// channel that matches the filters, after you confirm their number.
    #[arg(conflicts_with_all = flags_instead_of_key())]
    key: Option<String>,
    #[command(flatten)]
    action: ActionArgs,
    /// The proof that it was sent, for --sent.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["resend", "close", "cancel", "proof_file"], value_parser = operator::text)]
    proof: Option<String>,
    /// The provider's own id for the message, for --sent.
    #[arg(long, value_name = "ID", conflicts_with_all = ["resend", "close", "cancel", "proof_file"], value_parser = operator::text)]
    provider_id: Option<String>,
    /// The reason for the decision.
    #[arg(long, value_name = "TEXT", value_parser = operator::text)]
    reason: String,
    #[command(flatten)]
    operator: OperatorArg,
    /// The attempt that `nuncio explain` showed. If it has changed, nothing is done. Replaces the confirmation prompt.
    #[arg(long, value_name = "N")]
    attempt: Option<u32>,
    /// The sends that `nuncio explain` showed. Like --attempt, but not changed by the resolver's checks.
    #[arg(long, value_name = "N")]
    sends: Option<u32>,
    /// With --resend or --rest resend: include notifications that may already have been sent more than once.
    #[arg(long, conflicts_with = "key", help_heading = "Without a key")]
    again: bool,
    /// With --resend for the incident of a route: include what other providers failed to deliver to that destination in the
    /// same period.
    #[arg(
        long,
        requires = "incident",
        conflicts_with = "key",
        help_heading = "Without a key"
    )]
    other_providers: bool,
    /// With --resend: select the suppressed notifications with this cause, such as bounced or over_recipient_limit.
    /// With --phase suppressed instead, the plan lists the causes.
    #[arg(long, value_name = "CAUSE", value_parser = resend::parse_cause, help_heading = "Without a key")]
    #[arg(conflicts_with_all = ["key", "sent", "close", "cancel", "proof_file", "lift_bounces"])]
    suppressed_by: Option<String>,
    #[command(flatten)]
    shared: SharedArgs,
    #[command(flatten)]
    file: ProofFileArgs,
    /// Only `nuncio cancel` has this flag.
    #[arg(skip)]
    in_advance: bool,
}

/// Cancel notifications that are waiting to be sent: one, or all that match the filters, such as a campaign. Matching
/// messages in quarantine are dropped. If the channel is paused, a filter also takes its matches out of RabbitMQ.
///
/// With filters, it exits with 0 only if no match can still be sent. It exits with 3 if a match may remain in the ledger,
/// in RabbitMQ or in an outbox, or if nothing matches. The output says what to do.
#[derive(Clone, Debug, Args)]
pub struct CancelArgs {
    /// The notification's key, or one of its send keys. A message's key or id cancels all its copies. Without it, all that
    /// match the filters are cancelled, after you confirm their number.
    #[arg(conflicts_with_all = flags_instead_of_key())]
    key: Option<String>,
    /// The reason, which is stored with each notification.
    #[arg(long, value_name = "TEXT", value_parser = operator::text, default_value = "none given")]
    reason: String,
    /// Also cancel keys that the ledger does not know, so that their messages are not sent when they arrive. Needs
    /// --channel, and a key or --keys.
    #[arg(long)]
    in_advance: bool,
    #[command(flatten)]
    operator: OperatorArg,
    #[command(flatten)]
    shared: SharedArgs,
}

#[derive(Clone, Debug, Default, Args)]
struct SharedArgs {
    /// Do not ask for confirmation. Without a key, this needs --expect.
    #[arg(long)]
    yes: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// With --yes: the number of notifications you expect. If it differs, nothing is done.
    #[arg(
        long,
        value_name = "N",
        conflicts_with = "key",
        help_heading = "Without a key"
    )]
    expect: Option<usize>,
    /// Show the plan without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    filter: NotificationFilterArgs,
}

#[derive(Clone, Debug, Default, Args)]
#[group(required = true, multiple = false)]
struct ActionArgs {
    /// Mark it as sent; needs --proof.
    #[arg(long, requires = "proof", conflicts_with_all = flags_of::<ProofFileArgs>())]
    sent: bool,
    /// Send it again, even if that makes a duplicate. It must be parked, failed, suppressed or reported as not
    /// delivered. What the send gate would stop is left as it is. With --incident, resends what failed on all its channels.
    #[arg(long, conflicts_with_all = flags_of::<ProofFileArgs>())]
    resend: bool,
    /// Close it without sending it again, whether or not it was sent. You can still use --sent later.
    #[arg(long, conflicts_with_all = flags_of::<ProofFileArgs>())]
    close: bool,
    /// Stop it from being sent, or sent again.
    #[arg(long, conflicts_with_all = flags_of::<ProofFileArgs>())]
    cancel: bool,
    /// Lift the suppressions that the bounces of the matching notifications caused. Opt-outs and other entries stay.
    #[arg(long, conflicts_with_all = ["key", "proof"], conflicts_with_all = flags_of::<ProofFileArgs>())]
    lift_bounces: bool,
    /// Mark as sent the notifications in this provider export (CSV or xlsx), or in the files of a Postfix log; - reads
    /// standard input. --rest decides about the others.
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with = "key")]
    proof_file: Option<Vec<PathBuf>>,
    /// Like --proof-file, with the log that the provider's API lists. Needs the provider's secrets.
    #[arg(long, conflicts_with_all = ["key", "proof", "provider_id", "suppressed_by"])]
    #[arg(conflicts_with_all = flags_of::<ExportFormatArgs>())]
    proof_listing: bool,
}

/// The ids of a struct's arguments. Their `requires = "proof_file"` does not exclude the other actions, because clap waives
/// it for an argument that another excludes.
fn flags_of<T: Args>() -> Vec<clap::Id> {
    let command = T::augment_args(clap::Command::default());
    command
        .get_arguments()
        .map(|arg| arg.get_id().clone())
        .collect()
}

/// A key may still need its channel.
fn flags_instead_of_key() -> impl Iterator<Item = &'static str> {
    NotificationFilterArgs::ids().filter(|id| *id != "channel")
}

impl ResolveArgs {
    /// Whether it needs a configuration with the providers' secrets.
    pub(super) const fn calls_provider(&self) -> bool {
        self.action.proof_listing
    }

    fn decision(&self) -> Decision {
        let action = match self.action {
            ActionArgs { resend: true, .. } => Action::Resend,
            ActionArgs { close: true, .. } => Action::Close,
            ActionArgs { cancel: true, .. } => Action::Cancel,
            ActionArgs {
                lift_bounces: true, ..
            } => Action::LiftBounces,
            ActionArgs { .. } => Action::Sent,
        };
        Decision::new(action, self.proof.clone(), self.provider_id.clone())
    }
}

/// Runs `nuncio cancel`, which is short for `nuncio resolve --cancel` and can span channels.
pub async fn cancel(
    ledger: &Ledger,
    names: &ConfiguredNames,
    broker: BrokerConfigLoader<'_>,
    args: &CancelArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    if args.in_advance {
        in_advance::check_args(names, args)?;
    }
    if args.key.is_none() && args.shared.filter.is_empty() {
        return Err(OpsError::Usage(
            "this would cancel every waiting notification on all channels: add a filter, at least --channel NAME".to_owned(),
        ));
    }
    let CancelArgs {
        key,
        reason,
        in_advance,
        operator,
        shared,
    } = args.clone();
    let mut args = ResolveArgs {
        key,
        reason,
        operator,
        shared,
        in_advance,
        ..ResolveArgs::default()
    };
    args.action.cancel = true;
    run(ledger, names, broker, &args, terminal).await
}

/// Runs `nuncio resolve`. Exits with [`DONE`], 1 for an unknown key, or [`NOT_CHANGED`] if the decision does not apply.
pub async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    broker: BrokerConfigLoader<'_>,
    args: &ResolveArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    nuncio_ops::restored::require_recorded(ledger).await?;
    let Some(key) = &args.key else {
        return bulk::run(ledger, names, broker, args, terminal).await;
    };
    let channel = args.shared.filter.channel.as_deref();
    let request = ResolveRequest {
        decision: args.decision(),
        by: args.operator.by.clone(),
        reason: args.reason.clone(),
        attempt: args.attempt,
        sends: args.sends,
        phase: None,
    };
    let cancels_message = args.action.cancel && !request.is_fenced();
    if cancels_message && let Some((id, rows)) = copies::find_by_id(ledger, key, channel).await? {
        return copies::cancel(ledger, names, &request, id, rows, &args.shared, terminal).await;
    }
    let rows = explain::rows(ledger, names, key, channel).await?;
    let found = BTreeSet::from_iter(rows.iter().map(|row| format::name(&row.channel)));
    if found.len() > 1 {
        let found = Vec::from_iter(found).join(", ");
        return Err(OpsError::Usage(format!(
            "nothing was changed: several channels have this key ({found}). Add --channel NAME"
        )));
    }
    let Some(row) = rows.first().cloned() else {
        names::require_exist(ledger, names, channel, None).await?;
        let configured = names.channels.keys().map(String::as_str);
        let channels = channel.map_or(configured.collect(), |name| vec![name]);
        let mut message = not_found(key, &channels);
        if args.action.cancel {
            let mut filter = Filter {
                channel: channel.map(str::to_owned),
                keys: Some([key.clone()].into()),
                ..Filter::default()
            };
            let held = quarantined::find(ledger, names, broker, &filter).await?;
            if args.in_advance {
                return in_advance::cancel_key(ledger, names, key, &held.ids, args, terminal).await;
            }
            if !held.ids.is_empty() {
                return quarantined::cancel(ledger, &held.ids, args, terminal).await;
            }
            message += "If its message has yet to arrive, run `nuncio cancel KEY --channel NAME --in-advance`.\n";
            filter.key_prefix = Some(key.clone());
            let depths = queues::fetch(broker, &channels).await.into();
            message += &Unsearched::on(&depths, &channels).render(&filter);
        } else {
            message += "It may be in quarantine, or not have been consumed yet: `nuncio explain` shows where it can be.\n";
        }
        return terminal.not_found(args.shared.json, &message);
    };
    let id = notification_id(&row.channel, key);
    let is_send_key = lookup::typed_id(key) == Some(row.id);
    if !is_send_key && (rows.len() > 1 || row.id != id) {
        if cancels_message {
            return copies::cancel(ledger, names, &request, id, rows, &args.shared, terminal).await;
        }
        if rows.len() > 1 {
            return Err(copies::ambiguous(&request, &rows));
        }
    }
    let outcome = decide_one(ledger, names, &request, row, &args.shared, terminal).await?;
    let others = match args.action.cancel {
        true => OtherCopies::find(ledger, &outcome.row).await?,
        false => None,
    };
    report(&outcome, others, &args.shared, terminal)
}

/// Has the decision confirmed, and applies it.
async fn decide_one(
    ledger: &Ledger,
    names: &ConfiguredNames,
    request: &ResolveRequest,
    row: Row,
    args: &SharedArgs,
    terminal: &mut Terminal<'_>,
) -> Result<ResolveOutcome, OpsError> {
    let SharedArgs { yes, json, .. } = *args;
    if args.dry_run {
        return resolve::preview(ledger, names, request, row).await;
    }
    let mut is_confirmed = yes || request.is_fenced() || request.cancels_ended(&row);
    if !is_confirmed && request.cancels_in_flight(&row) && terminal.is_interactive(json) {
        is_confirmed = terminal.confirm(&Confirmation {
            yes,
            json,
            question: "It is too late to stop its request. Stop any retry or resend?",
            remedy: "give --yes",
        })?;
    }
    if !is_confirmed {
        let change = match resolve::plan(ledger, names, request, &row).await? {
            Ok(planned) => planned,
            Err(why) => return Ok(ResolveOutcome::unchanged(row, why)),
        };
        if terminal.is_interactive(json) {
            let history = ledger.history(row.id).await?;
            let requests = RequestList::read(ledger, &row).await?;
            let details = details(&row, &requests, &history);
            terminal.print(&render_details(&row, &requests, details, &history, None))?;
            for warning in &change.warnings {
                terminal.print(&format!("\n{warning}\n"))?;
            }
        }
        if !terminal.confirm(&Confirmation {
            yes,
            json,
            question: &format!("\nChange it from {} to {}?", row.phase, change.to),
            remedy: "give --attempt N or --sends N as `nuncio explain` shows it, or --yes",
        })? {
            let why = Declined::new("Not confirmed.", &[]);
            return Ok(ResolveOutcome::unchanged(row, why));
        }
    }
    resolve::apply(ledger, names, request, row).await
}

#[derive(Serialize)]
struct ResolveReport<'a> {
    id: Uuid,
    channel: &'a str,
    key: &'a str,
    attempt: u32,
    sends: u32,
    phase: &'a str,
    changed: bool,
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    other_copies: Option<OtherCopies>,
}

impl<'a> ResolveReport<'a> {
    fn of(outcome: &'a ResolveOutcome, args: &SharedArgs) -> Self {
        let row = &outcome.row;
        Self {
            id: row.id,
            channel: &row.channel,
            key: &row.key,
            attempt: row.attempt,
            sends: row.sends,
            phase: outcome.phase.as_str(),
            changed: outcome.result.is_ok() && !args.dry_run,
            message: outcome.message(Remedy::flag),
            other_copies: None,
        }
    }
}

fn report(
    outcome: &ResolveOutcome,
    other_copies: Option<OtherCopies>,
    args: &SharedArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let (row, changed) = (&outcome.row, outcome.result.is_ok());
    if args.json {
        terminal.print_json(&ResolveReport {
            other_copies,
            ..ResolveReport::of(outcome, args)
        })?;
    } else {
        let (key, channel) = (format::key(&row.key), format::name(&row.channel));
        let message = outcome.message(Remedy::flag);
        let others = other_copies.map(|it| it.render()).unwrap_or_default();
        terminal.print(&format!("{key} on {channel}: {message}\n{others}"))?;
    }
    Ok(if changed { DONE } else { NOT_CHANGED })
}
