//! `nuncio check`: arguments and output.

use std::process::ExitCode;

use super::check_account::{self, AccountArgs};
use super::on_terminal;
use crate::check;
use nuncio_config::Config;
use nuncio_output::json;
use nuncio_output::terminal::print_result;

/// Validate the configuration, and test the connections to the database, the broker and the providers.
///
/// If the file is invalid, every error is printed with its line number and the exit code is 64. Otherwise the
/// channels' sample events are rendered in every language, and the connections are tested, including each provider's
/// credentials and log. No message is sent, and anything that cannot be tested without sending one is listed. Warnings
/// and failures are printed last. The exit code is 1 if a test fails.
///
/// With --send-to, each assumption about a provider is reported as confirmed, contradicted or not tested. The exit code
/// is 1 for a contradiction, and 2 if one that workers rely on could not be tested. Ctrl-C ends the wait and reports
/// what is known. The JSON has no secrets or recipients. See docs/guides/verify-account.md.
#[derive(clap::Args, Debug)]
pub(super) struct CheckArgs {
    /// Validate the file and render its samples; do not connect to anything.
    #[arg(long)]
    offline: bool,
    /// With --offline: list the secrets that are not available as not tested, instead of failing.
    #[arg(long, requires = "offline")]
    pub(super) without_secrets: bool,
    /// Also post a test message to the webhook of `alerts.url`.
    #[arg(long, conflicts_with_all = ["offline", "send_to"])]
    send_alert: bool,
    #[command(flatten)]
    account: AccountArgs,
    /// Also print each channel's worst case and effective settings, how each provider settles doubt, and the version of the time zone data.
    #[arg(long, conflicts_with = "send_to")]
    verbose: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(config: &Config, args: &CheckArgs) -> ExitCode {
    if let Some(to) = &args.account.send_to {
        return on_terminal(async |terminal| {
            check_account::run(config, to, &args.account, args.json, terminal).await
        })
        .await;
    }
    let mut report = check::run(config, args.offline).await;
    if !args.offline {
        check::test_alerts(config, args.send_alert, &mut report).await;
    }
    let output = if args.json {
        json::compact(&report)
    } else {
        check::text::render(config, &report, args.verbose)
    };
    print_result(&output, u8::from(!report.ok))
}
