//! Latency from producer to provider, at 200 messages per second.

use std::time::Duration;

use anyhow::Context as _;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use crate::bench::Bench;
use crate::broker::confirmed;
use crate::message::{CHANNEL, NEIGHBOUR, body};
use crate::stub::Stub;
use crate::worker::Worker;

/// Messages per second.
pub(crate) const RATE: u32 = 200;

/// Uncounted messages that warm up connections and prepared statements.
const WARM_UP: u64 = 200;

/// Messages per second on the slow channel: 4,096 concurrent requests of 2 s.
const SLOW_RATE: u64 = 2048;

/// Times from publishing to arrival, in ms. The provider's histogram is accurate to 6 %.
#[derive(Clone, Copy)]
pub(crate) struct Delay {
    pub(crate) p50: f64,
    pub(crate) p99: f64,
}

pub(crate) async fn measure(
    bench: &Bench,
    worker: &Worker,
    stub: &Stub,
    lasting: Duration,
) -> anyhow::Result<Delay> {
    let in_flight = bench.in_flight;
    let config = bench.prepare(worker, stub, in_flight).await?;
    let mut child = worker.start(&bench.endpoints(stub, &config, in_flight))?;
    if let Some(address) = worker.http {
        while TcpStream::connect(address).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    if worker.neighbour.is_some() {
        // The worker declares the queue at startup.
        pace(bench, worker, 0..1).await?;
        stub.reached(1).await?;
        // Includes a margin, because the worker starts consuming while these are published.
        let seconds = lasting.as_secs() * 3 / 2 + 5;
        bench.producer.fill(NEIGHBOUR, seconds * SLOW_RATE).await?;
        stub.reset().await?;
    }
    pace(bench, worker, 1..WARM_UP + 1).await?;
    stub.reached(WARM_UP).await?;
    stub.reset().await?;
    let messages = lasting.as_millis() as u64 * u64::from(RATE) / 1000;
    pace(bench, worker, WARM_UP + 1..WARM_UP + 1 + messages).await?;
    stub.reached(messages).await?;
    let delays = stub.totals().await?.publish_to_arrival;
    let delays = delays.context("the provider received no publish timestamps")?;
    child.kill().await?;
    Ok(Delay {
        p50: delays.p50_us / 1000.0,
        p99: delays.p99_us / 1000.0,
    })
}

/// Publishes or posts at a steady rate, without catching up after a stall.
async fn pace(bench: &Bench, worker: &Worker, numbers: std::ops::Range<u64>) -> anyhow::Result<()> {
    let mut beat = interval(Duration::from_secs(1) / RATE);
    beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut outstanding = Vec::new();
    let client = reqwest::Client::new();
    let mut posts = JoinSet::new();
    for number in numbers {
        beat.tick().await;
        let Some(address) = worker.http else {
            outstanding.push(bench.producer.publish(CHANNEL, number).await?);
            continue;
        };
        let post = client.post(format!("http://{address}/v1/notifications"));
        let post = post.header("Content-Type", "application/json");
        posts.spawn(post.body(body(CHANNEL, number, false)).send());
    }
    while let Some(posted) = posts.join_next().await {
        posted??.error_for_status()?;
    }
    confirmed(outstanding).await
}
