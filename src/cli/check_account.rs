//! `nuncio check --send-to`: arguments, confirmation and output.

use std::fmt::Write as _;
use std::time::Duration;

use super::exit::{CONTRADICTED, COULD_NOT_RUN, DONE, NOT_CHANGED};
use super::terminal::{Confirmation, Terminal};
use crate::check::account::{self, AccountReport, AssumptionVerdict, TestMessage};
use nuncio_config::Config;
use nuncio_domain::duration;
use nuncio_ledger::Ledger;
use nuncio_ops::OpsError;
use nuncio_output::terminal::{print_stderr, sanitize_lines};
use nuncio_provider::client::Client;
use nuncio_runtime::signals::stop_on_signal;

const SIDE_EFFECTS: &str = "The provider may charge for test messages.";

// A doc comment here would become the command's help text.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub(super) struct AccountArgs {
    /// Instead, send a real message to this phone number or email address through each provider, and test its log,
    /// deduplication and receipts.
    #[arg(long, value_name = "ADDRESS", conflicts_with = "offline")]
    pub send_to: Option<String>,
    /// Send only through this provider.
    #[arg(long, value_name = "NAME", requires = "send_to")]
    provider: Option<String>,
    /// How long to wait for evidence. [default: twice the time that the configuration allows]
    #[arg(long, value_name = "TIME", requires = "send_to", value_parser = duration::parse)]
    wait: Option<Duration>,
    /// Do not ask for confirmation.
    #[arg(long, requires = "send_to")]
    yes: bool,
}

pub(super) async fn run(
    config: &Config,
    to: &str,
    args: &AccountArgs,
    json: bool,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let ledger = Ledger::open(config)?;
    ledger
        .check_reachable()
        .await
        .map_err(OpsError::Unreachable)?;
    let client = Client::new().map_err(|error| OpsError::Unreachable(error.to_string()))?;
    let messages = TestMessage::prepare_all(config, &ledger, to, args.provider.as_deref()).await?;
    if messages.iter().any(|message| message.blocked.is_none()) {
        print_stderr(&describe_plan(&messages));
        let confirmed = terminal.confirm(&Confirmation {
            yes: args.yes,
            json,
            question: &sanitize_lines(&format!("Send to {to}?")),
            remedy: "give --yes to send real messages",
        })?;
        if !confirmed {
            terminal.print("Nothing was sent.\n")?;
            return Ok(NOT_CHANGED);
        }
    }
    let stop = stop_on_signal();
    let report = account::run(config, (&ledger, &client), &messages, args.wait, stop).await;
    if json {
        // Only the text quotes the provider, and reading it should not cost another message.
        print_stderr(&render(&report).trim_end());
        terminal.print_json(&report)?;
    } else {
        terminal.print(&sanitize_lines(&render(&report)))?;
    }
    let mut all = report.providers.iter().flat_map(|it| &it.assumptions);
    Ok(
        match all.any(|it| it.result == AssumptionVerdict::Contradicted) {
            true => CONTRADICTED,
            false if report.ok => DONE,
            false => COULD_NOT_RUN,
        },
    )
}

fn describe_plan(messages: &[TestMessage<'_>]) -> String {
    let mut text = String::new();
    for message in messages {
        let (provider, channel) = (&message.provider.name, &message.channel.name);
        let dedupe = message.provider.adapter.capability().dedupe;
        let plan = match (&message.blocked, dedupe.window()) {
            (Some(_), _) => "may not send to this address",
            (None, Some(_)) => "sends one real message, or two if it does not deduplicate",
            (None, None) => "sends one real message",
        };
        let _ = writeln!(text, "{provider} (channel {channel}) {plan}.");
    }
    text + SIDE_EFFECTS
}

fn render(report: &AccountReport) -> String {
    let mut text = String::new();
    for provider in &report.providers {
        let _ = writeln!(text, "provider {} ({})", provider.name, provider.kind);
        for it in &provider.assumptions {
            let result = match it.result {
                AssumptionVerdict::Confirmed => "confirmed",
                AssumptionVerdict::Contradicted => "contradicted",
                AssumptionVerdict::Inconclusive | AssumptionVerdict::NotApplicable => "not tested",
            };
            let _ = writeln!(
                text,
                "  {result:14}{}: {}",
                it.assumption.statement(),
                it.detail
            );
            if !it.quote.is_empty() {
                let _ = writeln!(text, "{:16}error: {}", "", it.quote);
            }
            if it.result == AssumptionVerdict::Contradicted {
                let remedy = match it.settings.is_empty() {
                    true => {
                        "no setting changes this: the adapter is wrong. Please report it".into()
                    }
                    false => format!("change: {}", it.settings.join(" or ")),
                };
                let _ = writeln!(text, "{:16}{remedy}", "");
            }
        }
    }
    text
}
