//! Runs the throughput and latency measurements in shuffled rounds, and prints the report.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use url::Url;

use crate::args::Args;
use crate::broker::Producer;
use crate::database::Database;
use crate::machine::Machine;
use crate::process::listening_on;
use crate::report::{Memory, Report, WorkerRuns};
use crate::stub::Stub;
use crate::worker::{Endpoints, Worker};
use crate::{delay, nuncio_process, speed};

/// Requests in flight during the memory run.
const MEMORY_RUN_IN_FLIGHT: usize = 512;

/// Provider latency during the memory run, long enough to keep that many requests in flight.
const MEMORY_RUN_LATENCY: Duration = Duration::from_millis(200);

/// Provider latency for the slow neighbouring channel.
const NEIGHBOUR_LATENCY: Duration = Duration::from_secs(2);

/// What every run needs.
pub(crate) struct Bench {
    pub(crate) producer: Producer,
    pub(crate) database: Database,
    /// The servers' processes, where they run on this machine.
    pub(crate) postgres: Option<u32>,
    pub(crate) rabbitmq: Option<u32>,
    pub(crate) in_flight: usize,
    pub(crate) amqp: String,
    pub(crate) folder: Folder,
}

pub(crate) async fn run(args: &Args) -> anyhow::Result<()> {
    let bench = Bench::open(args).await?;
    let machine = Machine::detect(bench.database.version().await?);
    let mut workers = vec![Worker::floor()?, Worker::nuncio()];
    if !args.no_naive {
        workers.push(Worker::naive()?);
    }
    if args.with_everything {
        workers.push(Worker::with_everything());
    }
    if !args.delay_for.is_zero() {
        workers.push(Worker::over_http()?);
    }
    if args.with_events {
        workers.push(Worker::with_events());
    }
    let slow = match args.with_neighbour {
        true => Some(Stub::start(NEIGHBOUR_LATENCY).await?),
        false => None,
    };
    workers.extend(slow.iter().map(|slow| Worker::with_neighbour(slow.url())));
    workers.extend(args.against.iter().map(|program| Worker::other(program)));
    let mut lines: Vec<WorkerRuns> = workers.into_iter().map(WorkerRuns::new).collect();

    let stub = Stub::start(Duration::ZERO).await?;
    for round in 1..=args.rounds {
        for i in shuffled(lines.len()) {
            let worker = &lines[i].worker;
            if !worker.has_speed() {
                continue;
            }
            let seen = speed::measure(&bench, worker, &stub, args.in_flight, args.messages).await?;
            eprintln!(
                "round {round} of {}: {:8} {:7.0} messages/s",
                args.rounds, worker.name, seen.rate
            );
            lines[i].speeds.push(seen);
        }
    }
    if !args.delay_for.is_zero() {
        for round in 1..=args.rounds {
            for i in shuffled(lines.len()) {
                let worker = &lines[i].worker;
                let seen = delay::measure(&bench, worker, &stub, args.delay_for).await?;
                eprintln!(
                    "round {round} of {}: {:8} {:7.2} ms at {} messages/s",
                    args.rounds,
                    worker.name,
                    seen.p50,
                    delay::RATE
                );
                lines[i].delays.push(seen);
            }
        }
    }
    let memory = match args.no_memory {
        true => None,
        false => Some(many_in_flight(&bench).await?),
    };
    bench.close().await?;
    let report = Report {
        machine,
        messages: args.messages,
        in_flight: args.in_flight,
        lines,
        memory,
    };
    report.print(args.json)
}

/// Measures nuncio's memory with 512 requests in flight, a number confirmed by throughput times latency.
async fn many_in_flight(bench: &Bench) -> anyhow::Result<Memory> {
    let stub = Stub::start(MEMORY_RUN_LATENCY).await?;
    let seen = speed::measure(
        bench,
        &Worker::nuncio(),
        &stub,
        MEMORY_RUN_IN_FLIGHT,
        15_000,
    )
    .await?;
    let memory = Memory {
        mean_in_flight: seen.rate * MEMORY_RUN_LATENCY.as_secs_f64(),
        peak_mb: seen.memory,
    };
    eprintln!(
        "{:.0} in flight: {:.1} MB",
        memory.mean_in_flight,
        memory.peak_mb.unwrap_or(f64::NAN)
    );
    Ok(memory)
}

impl Bench {
    pub(crate) async fn open(args: &Args) -> anyhow::Result<Self> {
        let variable = |name: &str| {
            std::env::var(name)
                .with_context(|| format!("{name} is not set: use scripts/bench, which sets it"))
        };
        let amqp = variable("NUNCIO_AMQP_URL")?;
        let database = Database::new(variable("NUNCIO_DATABASE_URL")?)?;
        let folder = Folder::new()?;
        // Only the queue names matter here.
        let unused_url = "http://127.0.0.1:1/send";
        let file = nuncio_process::write(&folder.0, unused_url, args.in_flight, false, "")?;
        let config = nuncio_process::read(&file, &amqp, &database.url)?;
        let port = amqp.parse::<Url>()?.port().unwrap_or(5672);
        Ok(Self {
            producer: Producer::open(&amqp, config, args.with_everything).await?,
            postgres: listening_on(database.port),
            rabbitmq: listening_on(port),
            in_flight: args.in_flight,
            database,
            amqp,
            folder,
        })
    }

    /// Resets the queue, database and provider, and writes the worker's configuration.
    pub(crate) async fn prepare(
        &self,
        worker: &Worker,
        stub: &Stub,
        in_flight: usize,
    ) -> anyhow::Result<PathBuf> {
        self.producer.empty_queue().await?;
        self.database.renew().await?;
        if worker.everything {
            self.database.fill_suppression_list().await?;
        }
        stub.reset().await?;
        let (folder, everything) = (&self.folder.0, worker.everything);
        nuncio_process::write(
            folder,
            &stub.url(),
            in_flight,
            everything,
            &worker.sections(),
        )
    }

    pub(crate) fn endpoints<'a>(
        &'a self,
        stub: &Stub,
        config: &'a Path,
        in_flight: usize,
    ) -> Endpoints<'a> {
        Endpoints {
            amqp: &self.amqp,
            database: &self.database.url,
            provider: stub.url(),
            config,
            in_flight,
        }
    }

    /// Deletes the queues and the database.
    pub(crate) async fn close(&self) -> anyhow::Result<()> {
        self.producer.delete_all().await?;
        self.database.drop().await?;
        Ok(())
    }
}

pub(crate) fn shuffled(count: usize) -> Vec<usize> {
    let mut order: Vec<usize> = (0..count).collect();
    fastrand::shuffle(&mut order);
    order
}

/// A temporary directory.
pub(crate) struct Folder(pub(crate) PathBuf);

impl Folder {
    fn new() -> std::io::Result<Self> {
        let folder = std::env::temp_dir().join(format!("nuncio-bench-{}", std::process::id()));
        std::fs::create_dir_all(&folder)?;
        Ok(Self(folder))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
