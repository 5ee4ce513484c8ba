//! Measures nuncio against a worker without a ledger, an earlier release, Celery and Node, or Postfix.
//!
//! Every program runs in its own process, on real RabbitMQ and Postgres. Run it with `scripts/bench`;
//! `benches/README.md` describes the method.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "benchmarks report by printing"
)]

#[path = "throughput/args.rs"]
mod args;
#[path = "throughput/bench.rs"]
mod bench;
#[path = "throughput/broker.rs"]
mod broker;
#[path = "throughput/database.rs"]
mod database;
#[path = "throughput/delay.rs"]
mod delay;
#[path = "throughput/figures.rs"]
mod figures;
#[path = "throughput/floor.rs"]
mod floor;
#[path = "throughput/machine.rs"]
mod machine;
#[path = "throughput/message.rs"]
mod message;
#[path = "throughput/naive.rs"]
mod naive;
#[path = "throughput/nuncio.rs"]
mod nuncio_process;
#[path = "throughput/process.rs"]
mod process;
#[path = "throughput/report.rs"]
mod report;
#[path = "throughput/speed.rs"]
mod speed;
#[path = "throughput/stub.rs"]
mod stub;
#[path = "throughput/worker.rs"]
mod worker;
#[path = "throughput/workloads/mod.rs"]
mod workloads;

use std::process::ExitCode;

use clap::Parser as _;

use args::{Args, Role};

/// The same allocator as nuncio, for a fair comparison.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    match run(Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("throughput: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: Args) -> anyhow::Result<()> {
    // One thread per core, like nuncio.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    match args.part {
        Some(Role::Floor(args)) => runtime.block_on(floor::run(args)),
        Some(Role::Naive(args)) => runtime.block_on(naive::run(args)),
        None if args.workloads.is_selected() => runtime.block_on(workloads::run(&args)),
        None => runtime.block_on(bench::run(&args)),
    }
}
