//! `nuncio reconcile --full`: compares providers' whole logs with the ledger.

mod export;
mod export_summary;
mod text;

use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde::Serialize;

use crate::cli::exit::{COULD_NOT_RUN, DONE, USAGE};
use crate::cli::resolve::ExportFormatArgs;
use nuncio_config::Config;
use nuncio_domain::evidence::reconciliation::{Finding, Reconciliation, ReconciliationStatus};
use nuncio_ledger::Ledger;
use nuncio_ledger::query::filter::{Filter, Moment};
use nuncio_ops::restored::require_recorded;
use nuncio_ops::{OpsError, time};
use nuncio_output::progress::Progress;
use nuncio_output::terminal::{print_result, print_stderr};
use nuncio_output::{format, json};
use nuncio_provider::Provider;
use nuncio_resolver::Resolver;
use nuncio_resolver::reconcile::{
    ExportPages, ReconcileError, ReconcileProgress, ReconcileRequest, Reconciler, RecordSource,
    listable_from,
};
use nuncio_runtime::signals::stop_on_signal;

/// The default of `--since`.
const DEFAULT_PERIOD: Duration = Duration::from_hours(24);

/// The notifications by which an export's recipients and dates are recognized.
const SAMPLE_ROWS: u32 = 5000;

/// The exit code for discrepancies.
const DISCREPANCIES: u8 = 1;

#[derive(clap::Args)]
#[command(next_help_heading = "With --full")]
pub(super) struct FullArgs {
    /// The start of the period: an age (24h), or a time in UTC. [default: 24h, or as much as the log keeps]
    #[arg(long, value_name = "WHEN", requires = "full", value_parser = time::parse_past)]
    since: Option<Moment>,
    /// The end of the period. [default: now]
    #[arg(long, value_name = "WHEN", requires = "full", value_parser = time::parse_past)]
    until: Option<Moment>,
    /// Compare only this provider. [default: all]
    #[arg(long, value_name = "NAME", requires = "full")]
    provider: Option<String>,
    /// Also write the findings to a new CSV file.
    #[arg(long, value_name = "FILE", requires = "full")]
    csv: Option<PathBuf>,
    /// Also write the findings to a new .xlsx file. All cells are text, so no digits are lost.
    #[arg(long, value_name = "FILE", requires = "full")]
    xlsx: Option<PathBuf>,
    /// Read the provider's export (CSV or xlsx), or the files of a Postfix log, instead of its API.
    #[arg(long = "file", value_name = "EXPORT", num_args = 1.., requires = "full")]
    proof_file: Option<Vec<PathBuf>>,
    /// Confirm that the export covers the whole period, also before its first line and after its last.
    #[arg(long, requires = "proof_file")]
    proof_complete: bool,
    #[command(flatten)]
    format: ExportFormatArgs,
}

/// The output of `--json`.
#[derive(Serialize)]
struct FullReport {
    /// The worst of the providers'.
    status: ReconciliationStatus,
    providers: Vec<ProviderReport>,
}

#[derive(Serialize)]
struct ProviderReport {
    #[serde(flatten)]
    report: Reconciliation,
    findings: Vec<Finding>,
}

/// An exit code and its message.
type Failure = (u8, String);

pub(super) async fn run(
    config: &Config,
    resolver: &Resolver,
    args: &FullArgs,
    dry_run: bool,
    as_json: bool,
) -> ExitCode {
    let (stop, progress) = (stop_on_signal(), Progress::spinner());
    let compared = compare(config, resolver, args, dry_run, &progress);
    let compared = stop.run_until_cancelled(compared).await;
    progress.finish();
    let interrupted = "interrupted. Run the same command again to resume";
    let report = match compared.unwrap_or_else(|| Err((COULD_NOT_RUN, interrupted.to_owned()))) {
        Ok(report) => report,
        Err((code, message)) => {
            print_stderr(&format_args!("reconcile: {message}"));
            return ExitCode::from(code);
        }
    };
    let mut code = match report.status {
        ReconciliationStatus::Matches => DONE,
        ReconciliationStatus::Discrepancies => DISCREPANCIES,
        ReconciliationStatus::Incomplete => COULD_NOT_RUN,
    };
    if let Err(message) = export::write(&report, args.csv.as_deref(), args.xlsx.as_deref()) {
        print_stderr(&format_args!("reconcile: {message}"));
        code = COULD_NOT_RUN;
    }
    let output = match as_json {
        true => json::print(&report),
        false => text::render(&report),
    };
    print_result(&output.trim_end(), code)
}

async fn compare(
    config: &Config,
    resolver: &Resolver,
    args: &FullArgs,
    dry_run: bool,
    progress: &Progress,
) -> Result<FullReport, Failure> {
    let providers = select(config, args).map_err(|message| (USAGE, message))?;
    let mut exports = args.csv.iter().chain(&args.xlsx);
    if let Some(path) = exports.find(|path| path.exists()) {
        let message = format!(
            "{} already exists: choose another file name",
            path.display()
        );
        return Err((USAGE, message));
    }
    let ledger = &resolver.ledger;
    let failed = |error| (COULD_NOT_RUN, format!("{error}"));
    ledger.migrate().await.map_err(failed)?;
    if let Err(error) = require_recorded(ledger).await {
        let is_usage = matches!(error, OpsError::Usage(_));
        let code = if is_usage { USAGE } else { COULD_NOT_RUN };
        return Err((code, error.to_string()));
    }
    let now = ledger.now().await.map_err(failed)?;
    let since = args.since.unwrap_or(Moment::Ago(DEFAULT_PERIOD));
    let period = since.at(now)..args.until.map_or(now, |until| until.at(now).min(now));
    if period.is_empty() {
        let message = "--until must be after --since, which is 24h by default";
        return Err((USAGE, message.to_owned()));
    }
    let name = format!("{:?}", (since, args.until, &args.proof_file, dry_run));
    let reconciler = Reconciler::new(
        ledger.clone(),
        resolver.client.clone(),
        resolver.limiters.clone(),
        resolver.metrics.clone(),
        &config.channels,
    );
    let mut reports = Vec::new();
    for provider in providers {
        let show = |step| progress.set_message(describe(&provider.name, step));
        let (mut period, listable) = (period.clone(), listable_from(provider, now));
        if args.since.is_none() && args.proof_file.is_none() && period.contains(&listable) {
            period.start = listable;
            print_stderr(&format_args!(
                "{}: the period starts later, because its log does not keep more (`retention`).",
                provider.name
            ));
        }
        let source = open(config, ledger, provider, &period, args).await?;
        let request = ReconcileRequest::manual(period, dry_run).named(name.clone());
        match reconciler.run(provider, request, source, &show).await {
            Ok(result) => {
                reports.extend(result.map(|(report, findings)| ProviderReport { report, findings }))
            }
            Err(ReconcileError::File(why)) => return Err(file_failure(args, &why)),
            Err(error) => {
                let name = &provider.name;
                let message = format!("{name}: {error}. Run the same command again to resume");
                return Err((COULD_NOT_RUN, message));
            }
        }
    }
    let statuses = reports.iter().map(|it| it.report.status);
    Ok(FullReport {
        status: statuses.max().unwrap_or_default(),
        providers: reports,
    })
}

fn select<'c>(config: &'c Config, args: &FullArgs) -> Result<Vec<&'c Provider>, String> {
    let all = || config.providers.iter();
    let is_selected = |it: &&Provider| {
        args.provider
            .as_deref()
            .is_none_or(|name| *name == *it.name)
    };
    let selected: Vec<&Provider> = all().filter(is_selected).collect();
    let names = all().map(|it| &*it.name).collect::<Vec<_>>().join(", ");
    match (selected.len(), &args.provider) {
        (0, Some(name)) => Err(format!(
            "no provider is named {}. The providers are: {names}",
            format::name(name)
        )),
        (2.., _) if args.proof_file.is_some() => Err(format!(
            "--file needs --provider to say whose export it is: {names}"
        )),
        _ => Ok(selected),
    }
}

async fn open(
    config: &Config,
    ledger: &Ledger,
    provider: &Provider,
    period: &Range<DateTime<Utc>>,
    args: &FullArgs,
) -> Result<RecordSource, Failure> {
    let Some(paths) = &args.proof_file else {
        return Ok(RecordSource::Listing);
    };
    let channels = config.channels.iter();
    let channels = channels.filter(|it| it.providers.iter().any(|it| it.name == provider.name));
    let mut regions: Vec<_> = channels.filter_map(|it| it.default_region).collect();
    regions.dedup();
    let mut options = args.format.options();
    options.is_complete = args.proof_complete;
    options.region = options.region.or(regions
        .pop()
        .filter(|_| regions.is_empty())
        .and_then(|it| it.national()));
    let filter = Filter {
        provider: Some(provider.name.to_string()),
        since: Some(Moment::At(period.start)),
        until: Some(Moment::At(period.end)),
        ..Filter::default()
    };
    // A sample only helps to detect the format. The run itself reports an unreachable database.
    let requested = ledger.rows(&filter, SAMPLE_ROWS).await.unwrap_or_default();
    let file = ExportPages::open(paths.clone(), options, provider, requested).await;
    let file = file.map_err(|why| file_failure(args, &why))?;
    print_stderr(&format_args!("Reading {}.", file.format.columns.join(", ")));
    Ok(RecordSource::Export(file))
}

fn file_failure(args: &FullArgs, why: &str) -> Failure {
    let paths = args.proof_file.iter().flatten();
    let paths: Vec<_> = paths.map(|path| path.display().to_string()).collect();
    (USAGE, format!("{}: {why}", paths.join(" + ")))
}

fn describe(provider: &str, step: ReconcileProgress) -> String {
    match step {
        ReconcileProgress::Scanning => format!("{provider}: reading the ledger"),
        ReconcileProgress::Listed(records) => {
            format!("{provider}: {} records read", format::number(records))
        }
        ReconcileProgress::Compared(percent) => format!("{provider}: {percent} % compared"),
    }
}
