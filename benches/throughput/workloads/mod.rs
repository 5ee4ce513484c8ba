//! Production workloads: what each costs with this build, compared with a baseline build, Celery and Node, or Postfix.

mod backlog;
mod catalog;
mod client;
mod commands;
mod figure;
mod http;
mod idle;
mod mail;
mod meter;
mod outbox;
mod peers;
mod report;
mod run;
mod smtp;
mod steady;
mod twilio;
mod varied;
mod waiting;

use std::path::PathBuf;

use anyhow::Context as _;
use clap::ValueEnum as _;
use tokio::time::Instant;

use crate::args::Args;
use crate::bench::{Bench, shuffled};
use crate::machine::Machine;
use catalog::Workload;
use peers::Peer;
use report::{Comparison, Report};

#[derive(clap::Args, Debug)]
#[command(next_help_heading = "Workloads")]
#[command(group(clap::ArgGroup::new("comparison").args(["workloads", "peers", "smtp", "commands"])))]
pub(crate) struct WorkloadArgs {
    /// Measure production workloads, and compare with a baseline if --against names one.
    #[arg(long)]
    workloads: bool,

    /// Compare this build with Celery and Node on backlog, backlog-100ms and orders-100ms, and with Node on http-*.
    #[arg(long)]
    peers: bool,

    /// Compare this build's rate of durable acceptance over SMTP with Postfix's.
    #[arg(long)]
    smtp: bool,

    /// Time each intake and the operator's commands once at two sizes, while login codes flow.
    #[arg(long, conflicts_with = "only")]
    commands: bool,

    /// Run only these workloads. [default: all except full-ledger]
    #[arg(
        long,
        value_name = "NAME",
        value_delimiter = ',',
        requires = "comparison"
    )]
    only: Vec<Workload>,

    /// Multiply each workload's size by this factor, from 0.01 to 100.
    #[arg(long, value_name = "FACTOR", default_value = "1", value_parser = parse_scale, requires = "comparison")]
    scale: f64,

    /// The rows in the ledger of full-ledger. Each million takes 600 MB. --scale does not apply.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 10_000_000,
        requires = "comparison"
    )]
    ledger_rows: u64,

    /// Requests in flight per channel and worker. The default is nuncio's.
    #[arg(long, value_name = "N", default_value_t = 64, requires = "comparison",
          value_parser = clap::value_parser!(u16).range(2..=4096))]
    concurrency: u16,

    /// The build to measure, which also serves as the provider. [default: this checkout's]
    #[arg(long, value_name = "BINARY", requires = "comparison")]
    nuncio: Option<PathBuf>,
}

impl WorkloadArgs {
    pub(crate) fn is_selected(&self) -> bool {
        self.workloads || self.peers || self.smtp || self.commands
    }

    fn nuncio(&self) -> PathBuf {
        let built = || env!("CARGO_BIN_EXE_nuncio").into();
        self.nuncio.clone().unwrap_or_else(built)
    }

    fn selection(&self) -> anyhow::Result<Vec<Workload>> {
        let applies = |workload: &Workload| {
            self.smtp == workload.is_smtp() && (!self.peers || workload.has_peers())
        };
        if let Some(other) = self.only.iter().find(|workload| !applies(workload)) {
            anyhow::bail!(
                "{other} does not apply: --peers runs backlog, backlog-100ms, orders-100ms and http-*, --smtp runs smtp-1 and smtp-20, and --workloads all but the last two"
            );
        }
        let is_wanted = |workload: &Workload| match self.only.is_empty() {
            true => applies(workload) && *workload != Workload::FullLedger,
            false => self.only.contains(workload),
        };
        let all = Workload::value_variants().iter().copied();
        Ok(all.filter(is_wanted).collect())
    }
}

fn parse_scale(text: &str) -> Result<f64, &'static str> {
    let scale = text.parse().ok();
    scale
        .filter(|scale| (0.01..=100.0).contains(scale))
        .ok_or("expected a number from 0.01 to 100")
}

/// A program that is measured.
#[derive(Clone)]
enum Subject {
    Nuncio(PathBuf),
    Peer(Peer),
    Postfix,
}

pub(crate) async fn run(args: &Args) -> anyhow::Result<()> {
    let workloads = args.workloads.selection()?;
    let subjects = subjects(args)?;
    let bench = Bench::open(args).await?;
    anyhow::ensure!(
        bench.postgres.is_some(),
        "cannot find the Postgres process: run the benchmark on the server's machine, as root or as its user"
    );
    let machine = Machine::detect(bench.database.version().await?);
    if args.workloads.commands {
        let result = commands::run(&bench, args, &subjects, machine).await;
        return result.and(bench.close().await);
    }
    let mut report = Report {
        machine,
        scale: args.workloads.scale,
        concurrency: args.workloads.concurrency,
        rounds: args.rounds,
        comparisons: Vec::new(),
    };
    // A failed workload does not discard the results of the others.
    let mut failed = Vec::new();
    for workload in workloads {
        match compare(&bench, args, workload, &subjects).await {
            Ok(comparison) => report.comparisons.push(comparison),
            Err(error) => {
                eprintln!("{workload} failed: {error:#}");
                failed.push(workload.to_string());
            }
        }
    }
    report.print(args.json)?;
    bench.close().await?;
    anyhow::ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}

/// The named subjects, starting with this build.
fn subjects(args: &Args) -> anyhow::Result<Vec<(String, Subject)>> {
    let nuncio = args.workloads.nuncio();
    for binary in args.against.iter().chain([&nuncio]) {
        anyhow::ensure!(binary.is_file(), "{} is not a file", binary.display());
    }
    let mut subjects = vec![("nuncio".to_owned(), Subject::Nuncio(nuncio))];
    for (index, binary) in args.against.iter().enumerate() {
        let name = match index {
            0 => "baseline".to_owned(),
            _ => binary.display().to_string(),
        };
        subjects.push((name, Subject::Nuncio(binary.clone())));
    }
    if args.workloads.peers {
        subjects.extend(
            [Peer::Celery, Peer::Node].map(|peer| (format!("{peer:?}"), Subject::Peer(peer))),
        );
    }
    if args.workloads.smtp {
        subjects.push(("Postfix".to_owned(), Subject::Postfix));
    }
    Ok(subjects)
}

/// Runs one workload with every subject that supports it, in shuffled order in each round.
async fn compare(
    bench: &Bench,
    args: &Args,
    workload: Workload,
    subjects: &[(String, Subject)],
) -> anyhow::Result<Comparison> {
    let mut subjects = subjects.to_vec();
    subjects.retain(|(_, subject)| workload.runs_on(subject));
    let mut samples = vec![Vec::new(); subjects.len()];
    for round in 1..=args.rounds {
        for index in shuffled(subjects.len()) {
            let (name, subject) = &subjects[index];
            eprintln!("{workload}, round {round} of {}: {name}", args.rounds);
            let start = Instant::now();
            let sample = workload.measure(bench, &args.workloads, subject).await;
            let sample = sample.with_context(|| name.clone())?;
            eprintln!("  {sample} (took {} s)", start.elapsed().as_secs());
            samples[index].push(sample);
        }
    }
    Ok(Comparison::new(workload, &subjects, &samples))
}
