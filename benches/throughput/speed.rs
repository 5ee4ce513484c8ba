//! Throughput: how fast a worker drains a full queue.

use std::time::Duration;

use anyhow::Context as _;
use tokio::time::{Instant, sleep};

use crate::bench::Bench;
use crate::database;
use crate::message::CHANNEL;
use crate::process::{cpu_times, peak_memory};
use crate::stub::Stub;
use crate::worker::Worker;

/// Timing starts when this fraction (1/N) of the messages has arrived, by which time connections are open.
const WARM_UP: u64 = 20;

/// The result of one run.
pub(crate) struct Speed {
    /// Messages per second.
    pub(crate) rate: f64,
    /// CPU time per message, in µs: worker, Postgres, RabbitMQ, provider.
    pub(crate) cpu_us: [Option<f64>; 4],
    /// The worker's peak, in MB.
    pub(crate) memory: Option<f64>,
}

/// Fills the queue, starts the worker, and waits until the last message has arrived and, where
/// there is a ledger, is settled in it.
pub(crate) async fn measure(
    bench: &Bench,
    worker: &Worker,
    stub: &Stub,
    in_flight: usize,
    messages: u64,
) -> anyhow::Result<Speed> {
    let config = bench.prepare(worker, stub, in_flight).await?;
    bench.producer.fill(CHANNEL, messages).await?;
    let mut child = worker.start(&bench.endpoints(stub, &config, in_flight))?;
    let pid = child.id().context("the worker exited immediately")?;
    let pids = [Some(pid), bench.postgres, bench.rabbitmq, stub.pid()];
    let warm = messages / WARM_UP;
    let (first, began) = stub.reached(warm).await?;
    let before = cpu_times(&pids);
    let mut ledger = bench.database.connect().await?;
    stub.reached(messages).await?;
    while !database::is_drained(&mut ledger, worker.kind).await? {
        anyhow::ensure!(began.elapsed() < Duration::from_mins(5), "not all settled");
        sleep(Duration::from_millis(2)).await;
    }
    let ended = Instant::now();
    let after = cpu_times(&pids);
    let memory = peak_memory(pid);
    child.kill().await?;
    if let Some(sent) = database::sent(&mut ledger, worker.kind).await? {
        anyhow::ensure!(
            u64::try_from(sent)? == messages,
            "{sent} of {messages} are sent"
        );
    }

    let counted = (messages - first) as f64;
    let cpu_us = std::array::from_fn(|i| {
        let used = after[i]?.checked_sub(before[i]?)?;
        Some(used.as_secs_f64() * 1e6 / counted)
    });
    Ok(Speed {
        rate: counted / (ended - began).as_secs_f64(),
        cpu_us,
        memory,
    })
}
