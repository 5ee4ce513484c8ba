//! `nuncio providers` and `nuncio providers try`.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Serialize;

use crate::cli::exit::{DONE, NOT_CHANGED, NOT_FOUND};
use crate::cli::terminal::Terminal;
use nuncio_config::ConfiguredNames;
use nuncio_ledger::Ledger;
use nuncio_ops::OpsError;
use nuncio_ops::outages::ProviderOutage;
use nuncio_ops::providers::{self, ProviderTest};

/// How long a worker may take to start the probe. It polls once a second, and may first have to connect to the broker.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// List the supported SMS and email services and their guarantees, or test an unavailable provider.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct ProvidersArgs {
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(subcommand)]
    pub command: Option<ProvidersCommand>,
}

#[derive(Clone, Debug, Subcommand)]
pub enum ProvidersCommand {
    /// Test an unavailable provider now, with one message, and stop avoiding it.
    Try(TryArgs),
}

/// Test an unavailable provider now, with one message, instead of up to a minute later, and stop avoiding it.
///
/// Use it after fixing credentials, the account or the network. If a secret has changed, restart the workers first: they
/// test with the secret they have loaded. If resends wait for the account, one of them may be the test.
///
/// Exit codes: 0 available; 1 still unavailable; 3 not tested, and the output says why.
#[derive(Clone, Debug, Args)]
pub struct TryArgs {
    /// The provider's name in the configuration.
    #[arg(value_name = "PROVIDER")]
    pub name: String,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Serialize)]
struct TryJson<'a> {
    provider: &'a str,
    result: &'static str,
    told: String,
    closed: Option<ProviderOutage<'a>>,
}

pub(super) async fn try_now(
    ledger: &Ledger,
    names: &ConfiguredNames,
    args: &TryArgs,
    terminal: &mut Terminal<'_>,
) -> Result<u8, OpsError> {
    let test = providers::test(ledger, names, &args.name, START_TIMEOUT).await?;
    let (result, code, closed) = match &test {
        ProviderTest::Available | ProviderTest::Restored | ProviderTest::Released => {
            ("open", DONE, None)
        }
        ProviderTest::Accepted(provider) => ("accepted", DONE, Some(provider.into())),
        ProviderTest::Failed(provider) => ("closed", NOT_FOUND, Some(provider.into())),
        ProviderTest::Untested(_) => ("untested", NOT_CHANGED, None),
    };
    let output = TryJson {
        provider: &args.name,
        result,
        told: test.describe(&args.name).to_string(),
        closed,
    };
    terminal.report(args.json, &output, &format!("{}\n", output.told))?;
    Ok(code)
}
