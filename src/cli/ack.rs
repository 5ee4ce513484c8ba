//! `nuncio ack`.

use clap::Args;
use serde_json::json;
use uuid::Uuid;

use crate::cli::OperatorArg;
use crate::cli::exit::{DONE, NOT_CHANGED};
use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::acknowledgement::Acknowledgement;
use nuncio_domain::sanitize::sanitize;
use nuncio_health::ack::{AckRequest, acknowledge_incident};
use nuncio_health::findings::HealthFinding;
use nuncio_ledger::Ledger;
use nuncio_ledger::query::offers::OFFER_CODE;
use nuncio_ops::{OpsError, names, offers, operator};

/// Acknowledge a finding that you have handled, which ends it and its alert.
///
/// From then on it counts only newer messages, and `silent` rests until the channel has sent again. A finding about a
/// present state, such as `parked`, cannot be acknowledged, except `account_restricted`, `category_renamed` and `foreign_consumers`.
/// `ledger_gap` ends only once the gap's messages are decided too. Exits with 3 if no current finding matches.
#[derive(Clone, Debug, Args)]
pub struct AckArgs {
    /// The finding's code, such as bounces, or offered for a channel's failed messages that you will not resend. `nuncio status` shows the whole command.
    #[arg(required_unless_present = "incident")]
    code: Option<String>,
    /// In place of a finding: an incident that has ended, whose failed messages you will not resend.
    #[arg(long, value_name = "ID", conflicts_with_all = ["code", "channel", "provider"])]
    incident: Option<Uuid>,
    /// The finding's channel.
    #[arg(long, value_name = "NAME")]
    channel: Option<String>,
    /// The finding's provider.
    #[arg(long, value_name = "NAME")]
    provider: Option<String>,
    /// What was done about it, for other operators and the audit log.
    #[arg(long, value_name = "TEXT", value_parser = operator::text)]
    reason: String,
    #[command(flatten)]
    operator: OperatorArg,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(
    ledger: &Ledger,
    names: &ConfiguredNames,
    args: &AckArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    if let Some(id) = args.incident {
        let is_done =
            acknowledge_incident(ledger, names, id, None, &args.operator.by, &args.reason).await?;
        let (text, code) = if is_done {
            (
                "Acknowledged. `nuncio findings` still shows how to resend its messages.\n",
                DONE,
            )
        } else {
            (
                "No ended incident with this id awaits a resend: it is still open, has nothing left to resend, or is already acknowledged.\n",
                NOT_CHANGED,
            )
        };
        let report = json!({ "acknowledged": [], "incident": is_done.then_some(id) });
        terminal.report(args.json, &report, text)?;
        return Ok(code);
    }
    if args.code.as_deref() == Some(OFFER_CODE) {
        return acknowledge_offer(ledger, names, args, terminal).await;
    }
    let request = AckRequest {
        code: args.code.as_deref().unwrap_or_default(),
        channel: args.channel.as_deref(),
        provider: args.provider.as_deref(),
        shown_at: None,
        by: &args.operator.by,
        reason: &args.reason,
    };
    let acknowledged = request.apply(ledger, names).await?;
    if args.json {
        terminal.print_json(&json!({ "acknowledged": acknowledged }))?;
    } else if acknowledged.is_empty() {
        terminal.print("No current finding matches: it has ended, is already acknowledged, or takes other flags. \
            `nuncio status` shows the command for each.\n")?;
    } else {
        terminal.print(&String::from_iter(acknowledged.iter().map(render)))?;
    }
    Ok(if acknowledged.is_empty() {
        NOT_CHANGED
    } else {
        DONE
    })
}

async fn acknowledge_offer(
    ledger: &Ledger,
    names: &ConfiguredNames,
    args: &AckArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let (Some(channel), None) = (&args.channel, &args.provider) else {
        let problem = format!("{OFFER_CODE} needs --channel, and takes no --provider");
        return Err(OpsError::Usage(problem));
    };
    names::require_exist(ledger, names, Some(channel), None).await?;
    let offer = offers::acknowledge(
        ledger,
        names,
        channel,
        None,
        &args.operator.by,
        &args.reason,
    )
    .await?;
    let (text, code) = if offer.is_some() {
        (
            "Acknowledged. `nuncio resolve --phase failed` can still resend them.\n",
            DONE,
        )
    } else {
        (
            "This channel offers no failed messages to resend.\n",
            NOT_CHANGED,
        )
    };
    let report = json!({ "acknowledged": [], "resend_offer": offer });
    terminal.report(args.json, &report, text)?;
    Ok(code)
}

pub(super) fn render(ack: &Acknowledgement) -> String {
    let [headline, by, reason] =
        [&ack.headline, &ack.by, &ack.reason].map(|text| sanitize(text, usize::MAX));
    let at = ack.at.format("%F %R UTC");
    format!("Acknowledged: {headline}\n  By {by} at {at}, for messages until then: {reason}\n")
}

/// The line that shows how to acknowledge a finding, if that is possible.
pub(super) fn hint(finding: &HealthFinding) -> Option<String> {
    let code = finding.code;
    let flags: String = [
        ("channel", &finding.channel),
        ("provider", &finding.provider),
    ]
    .into_iter()
    .filter_map(|(flag, name)| Some(format!(" --{flag} {}", name.as_ref()?)))
    .collect();
    finding
        .is_acknowledgeable()
        .then(|| format!("  Once handled: nuncio ack {code}{flags} --reason TEXT\n"))
}
