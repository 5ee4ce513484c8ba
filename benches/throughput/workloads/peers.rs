//! Runs the Celery and Node workers of `benches/peers` on a backlog, and starts the Node handler.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Context as _;
use lapin::BasicProperties;
use lapin::types::{AMQPValue, FieldTable};
use tokio::net::TcpStream;
use tokio::process::Command;
use uuid::Uuid;

use super::figure::Sample;
use super::meter::wait_until;
use super::run::{Run, Setup};
use crate::broker::QUEUE;
use crate::message::{CHANNEL, body};
use crate::naive;

/// Python runs one thread at a time, so Celery needs a process per core.
const CELERY_PROCESSES: u16 = 2;

/// Celery would otherwise take minutes for the largest backlog.
const MAX_CELERY_MESSAGES: u64 = 10_000;

const CELERY_WORKER: &str = "-m celery --app celery_worker worker --loglevel error --without-gossip --without-mingle --without-heartbeat";

#[derive(Clone, Copy, Debug)]
pub(super) enum Peer {
    Celery,
    Node,
}

pub(super) async fn measure(
    setup: &Setup<'_>,
    peer: Peer,
    mut messages: u64,
) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    run.execute(naive::TABLE).await?;
    let producer = &setup.bench.producer;
    let (program, args, processes) = match peer {
        Peer::Celery => {
            messages = messages.min(MAX_CELERY_MESSAGES);
            producer.use_classic_queue().await?;
            producer
                .fill_with(CHANNEL, (0..messages).map(celery_task))
                .await?;
            ("python3", CELERY_WORKER, CELERY_PROCESSES)
        }
        Peer::Node => {
            producer.fill(CHANNEL, messages).await?;
            ("node", "node-worker.js", 1)
        }
    };
    let mut meter = run.begin().await?;
    for _ in 0..processes {
        let mut worker = command(&run, program, args, setup.args.concurrency / processes)?;
        run.spawn(&mut worker)?;
    }
    let sample = run.drain(&mut meter, messages).await?;
    run.finish(meter, messages, sample).await
}

/// Starts the Node handler, and waits until it listens.
pub(super) async fn start_handler(
    run: &mut Run<'_>,
    listen: SocketAddr,
    concurrency: u16,
) -> anyhow::Result<()> {
    run.execute(naive::TABLE).await?;
    let mut handler = command(run, "node", "node-handler.js", concurrency)?;
    run.spawn(handler.env("BENCH_PORT", listen.port().to_string()))?;
    wait_until("the Node handler to listen", async || {
        Ok(TcpStream::connect(listen).await.is_ok())
    })
    .await
}

fn command(run: &Run<'_>, program: &str, args: &str, concurrency: u16) -> anyhow::Result<Command> {
    let directory = std::env::var_os("NUNCIO_BENCH_PEERS")
        .context("NUNCIO_BENCH_PEERS is not set: use scripts/bench, which installs the peers")?;
    let mut command = run.command(Path::new(program));
    command
        .args(args.split(' '))
        .current_dir(directory)
        .env("PYTHONPATH", "python")
        .env("PYTHONWARNINGS", "ignore")
        .env("BENCH_QUEUE", QUEUE)
        .env("BENCH_PROVIDER_URL", run.provider.url())
        .env("BENCH_CONCURRENCY", concurrency.to_string());
    Ok(command)
}

/// What `send.delay(message)` publishes, in version 2 of Celery's protocol.
fn celery_task(number: u64) -> (Vec<u8>, BasicProperties) {
    let id = Uuid::new_v4().to_string();
    let mut headers = FieldTable::default();
    for (name, value) in [("lang", "py"), ("task", "send"), ("id", &id)] {
        headers.insert(name.into(), AMQPValue::LongString(value.into()));
    }
    let properties = BasicProperties::default()
        .with_content_type("application/json".into())
        .with_content_encoding("utf-8".into())
        .with_correlation_id(id.into())
        .with_headers(headers);
    let message = body(CHANNEL, number, false);
    ([b"[[", &message[..], b"],{},{}]"].concat(), properties)
}
