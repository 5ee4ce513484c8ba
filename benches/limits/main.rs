//! How close nuncio gets to what a slow, throttling provider allows. Run it with `scripts/bench --limits`.
//!
//! Each scenario runs real processes with default settings on a database and queues of its own.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "benchmarks report by printing"
)]
#![expect(
    clippy::expect_used,
    reason = "a panic fails one scenario, with a message"
)]

mod campaign;
mod configured_rate;
mod outage;
mod reconciling;
mod scenarios;
mod sending;
mod setup;
mod short_faults;
mod uplink;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use futures_util::{StreamExt as _, stream};
use nuncio_harness as harness;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use scenarios::{Measurement, Scenario};

harness::register_paths!();

/// Measure sending and reconciliation against providers with limits. Exits with 1 if a requirement is missed.
#[derive(Parser)]
#[command(bin_name = "scripts/bench --limits")]
struct Args {
    /// Run only these scenarios. A trailing * matches any suffix.
    #[arg(long, value_name = "NAME", value_delimiter = ',', default_value = "*")]
    only: Vec<String>,
    /// Scenarios to run concurrently. Some always run alone.
    #[arg(long, value_name = "N", default_value = "4")]
    jobs: NonZeroUsize,
    /// The nuncio binary to measure.
    #[arg(long, value_name = "PATH", default_value = env!("CARGO_BIN_EXE_nuncio"))]
    nuncio: PathBuf,
    /// Instead, measure what gets through a provider's faults.
    #[arg(long, value_name = "WHICH", num_args = 0..=1, require_equals = true, default_missing_value = "all")]
    #[arg(conflicts_with_all = ["only", "jobs"], requires_ifs = [("all", "against"), ("long", "against")])]
    outage: Option<Outages>,
    /// The baseline for long outages.
    #[arg(long, value_name = "BINARY", requires = "outage")]
    against: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// Passed by `cargo bench`.
    #[arg(long = "bench", hide = true)]
    _bench: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Outages {
    /// Short faults of the only provider, compared with a plain sender.
    Short,
    /// Outages of 150 s with and without a spare, compared with the baseline.
    Long,
    All,
}

/// The result of one kind of [`Outages`].
struct Report {
    holds: bool,
    text: String,
    json: Value,
}

#[tokio::main]
async fn main() -> ExitCode {
    let args = Args::parse();
    if let Some(outages) = args.outage {
        return compare(&args, outages).await;
    }
    let mut scenarios = scenarios::all();
    let names: Vec<&str> = scenarios.iter().map(|(name, _)| &**name).collect();
    let is_unknown = |pattern: &&String| !names.iter().any(|name| matches(pattern, name));
    if let Some(unknown) = args.only.iter().find(is_unknown) {
        eprintln!(
            "no scenario matches {unknown:?}; choose from:\n{}",
            names.join("\n")
        );
        return ExitCode::from(2);
    }
    scenarios.retain(|(name, _)| args.only.iter().any(|pattern| matches(pattern, name)));
    eprintln!(
        "scenarios to run: {}; most take about a minute",
        scenarios.len()
    );

    let (alone, together): (Vec<_>, Vec<_>) = scenarios
        .into_iter()
        .partition(|(_, scenario)| scenario.runs_alone());
    let mut results = Vec::new();
    for (group, jobs) in [(together, args.jobs.get()), (alone, 1)] {
        let runs =
            stream::iter(group).map(|(name, scenario)| run(name, scenario, args.nuncio.clone()));
        results.extend(runs.buffer_unordered(jobs).collect::<Vec<_>>().await);
    }
    results.sort_by(|a, b| a.0.cmp(&b.0));
    print(&results, args.json);
    ExitCode::from(u8::from(results.iter().any(|(_, result)| !result.holds)))
}

async fn compare(args: &Args, outages: Outages) -> ExitCode {
    let mut reports = Vec::new();
    if outages != Outages::Long {
        reports.push(("short", short_faults::compare(&args.nuncio).await));
    }
    if outages != Outages::Short {
        let baseline = args.against.as_ref().expect("clap requires it");
        reports.push(("long", outage::compare(&args.nuncio, baseline).await));
    }
    if args.json {
        let entries = reports
            .iter()
            .map(|(name, report)| (*name, report.json.clone()));
        println!("{:#}", entries.collect::<Value>());
    } else {
        for (_, report) in &reports {
            println!("{}", report.text);
        }
    }
    ExitCode::from(u8::from(reports.iter().any(|(_, report)| !report.holds)))
}

fn matches(pattern: &str, name: &str) -> bool {
    let prefix = pattern.strip_suffix('*');
    prefix.map_or(name == pattern, |prefix| name.starts_with(prefix))
}

/// Uses a thread per scenario, because the harness blocks while it cleans up.
async fn run(name: String, scenario: Scenario, nuncio: PathBuf) -> (String, Measurement) {
    let task =
        tokio::task::spawn_blocking(move || Handle::current().block_on(scenario.run(&nuncio)));
    let result = task.await.unwrap_or_else(|_| Measurement {
        detail: "could not run; see the error above".to_owned(),
        ..Measurement::default()
    });
    eprintln!("{}", row(&name, &result).join("  "));
    (name, result)
}

fn row(name: &str, result: &Measurement) -> [String; 4] {
    [
        name.to_owned(),
        format!(
            "{:.1} / {:.1} {}",
            result.achieved, result.allowed, result.unit
        ),
        if result.holds { "yes" } else { "NO" }.to_owned(),
        result.detail.clone(),
    ]
}

fn print(results: &[(String, Measurement)], json: bool) {
    if json {
        let entries = results.iter().map(|(name, result)| (name, json!(result)));
        println!("{:#}", entries.collect::<Value>());
    } else {
        let mut table =
            nuncio::output::table::table(["scenario", "achieved / allowed", "holds", "detail"]);
        table.add_rows(results.iter().map(|(name, result)| row(name, result)));
        println!("{}", nuncio::output::table::indented(&table));
    }
}
