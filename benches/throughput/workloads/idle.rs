//! Many channels, and nothing to send.

use std::time::Duration;

use tokio::time::sleep;

use super::figure::{Figure, Sample};
use super::meter::statements;
use super::run::{Run, Setup};
use crate::message::CHANNEL;
use crate::nuncio_process::channel_section;

const CHANNELS: usize = 200;

/// Lets Postgres count the statements of the worker's start before the measurement begins.
const WARM_UP: Duration = Duration::from_secs(3);

pub(super) async fn measure(setup: &Setup<'_>, seconds: u64) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    let others: Vec<String> = (1..CHANNELS)
        .map(|number| format!("idle-{number}"))
        .collect();
    for name in &others {
        // Classic queues are created and deleted faster. Postgres sees no difference.
        run.config += &channel_section(name, "sms", &[CHANNEL], "queue_type = \"classic\"");
    }
    let sample = observe(&mut run, seconds).await;
    drop(run);
    setup.bench.producer.delete_queues_of(&others).await?;
    sample
}

async fn observe(run: &mut Run<'_>, seconds: u64) -> anyhow::Result<Sample> {
    let mut meter = run.begin().await?;
    run.start_workers(1).await?;
    sleep(WARM_UP).await;
    let (statements_before, start) = (statements(run.bench).await?, run.read(&mut meter).await?);
    sleep(Duration::from_secs(seconds)).await;
    let (end, statements_after) = (run.read(&mut meter).await?, statements(run.bench).await?);

    let seconds = (end.at - start.at).as_secs_f64();
    let sample = Sample::default()
        .with(
            Figure::StatementRate,
            (statements_after - statements_before) / seconds,
        )
        .with(
            Figure::PostgresLoad,
            (end.postgres_us - start.postgres_us) / 1000.0 / seconds,
        )
        .with(
            Figure::WorkerLoad,
            (end.worker_us - start.worker_us) / 1000.0 / seconds,
        );
    run.finish(meter, 0, sample).await
}
