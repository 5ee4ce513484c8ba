//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::workloads::WorkloadArgs;

/// Compares nuncio with the floor (consume, POST, ack; no ledger) and a naive worker (one task and two statements per
/// message), on the same messages, in shuffled rounds. The options under "Workloads" run other comparisons instead.
#[derive(Parser, Debug)]
#[command(bin_name = "scripts/bench")]
pub(crate) struct Args {
    /// Messages in each run, published before it.
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u64).range(1_000..))]
    pub(crate) messages: u64,

    /// Runs of each worker; the figures are medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) rounds: u64,

    /// Maximum requests in flight.
    #[arg(long, default_value_t = 512)]
    pub(crate) in_flight: usize,

    /// Duration of each latency run, at 200 messages/s. 0s skips these runs.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = humantime::parse_duration)]
    pub(crate) delay_for: Duration,

    /// Skips the run that measures peak memory with 512 requests in flight.
    #[arg(long)]
    pub(crate) no_memory: bool,

    /// Also measures nuncio with a rate limit, `ordering = "latest"` over 10,000 streams, and a suppression list of
    /// 100,000.
    #[arg(long)]
    pub(crate) with_everything: bool,

    /// Also measures nuncio with one application event per message.
    #[arg(long)]
    pub(crate) with_events: bool,

    /// Also measures nuncio's delay while another channel of the same process has 4,096 requests of 2 s in flight.
    #[arg(long)]
    pub(crate) with_neighbour: bool,

    /// Skips the naive worker.
    #[arg(long)]
    pub(crate) no_naive: bool,

    /// Another build of nuncio to measure. Repeatable. For workloads, the first is the baseline.
    #[arg(long, value_name = "BINARY")]
    pub(crate) against: Vec<PathBuf>,

    /// Prints JSON; the table goes to standard error.
    #[arg(long)]
    pub(crate) json: bool,

    /// Passed by `cargo bench`.
    #[arg(long, hide = true)]
    bench: bool,

    #[command(flatten)]
    pub(crate) workloads: WorkloadArgs,

    #[command(subcommand)]
    pub(crate) part: Option<Role>,
}

/// The roles in which this program runs itself as a child process.
#[derive(Subcommand, Debug)]
pub(crate) enum Role {
    /// The floor.
    #[command(hide = true)]
    Floor(WorkerArgs),
    /// The naive worker.
    #[command(hide = true)]
    Naive(WorkerArgs),
}

/// A worker's queue and provider. URLs are passed in the environment, which other users cannot read.
#[derive(clap::Args, Debug, Clone)]
pub(crate) struct WorkerArgs {
    #[arg(long, env = "BENCH_AMQP_URL")]
    pub(crate) amqp: String,
    #[arg(long, env = "BENCH_DATABASE_URL")]
    pub(crate) database: String,
    #[arg(long)]
    pub(crate) queue: String,
    #[arg(long)]
    pub(crate) provider: String,
    #[arg(long)]
    pub(crate) in_flight: usize,
}
