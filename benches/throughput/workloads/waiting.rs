//! A backlog that waits in the ledger, as after a pause, an outage or a scheduled campaign.

use sqlx::Connection as _;

use super::figure::Sample;
use super::outbox;
use super::run::{Run, Setup};
use crate::message::CHANNEL;

const FALLBACK: &str = "fallback";

/// The rows wait for the first provider, which is then paused.
pub(super) async fn failover(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    run.configure("sms", "text", &[CHANNEL, FALLBACK]);
    queue_rows(&mut run, messages).await?;
    pause(&run, "--provider").await?;
    let sample = run.measure_backlog(messages).await?;
    let query = "select count(*) from notification where provider = 'fallback'";
    let moved = run.count(query).await?;
    anyhow::ensure!(moved == messages, "{moved} of {messages} failed over");
    Ok(sample)
}

/// Compares the cost per row with that of a tenth of the rows.
pub(super) async fn long_transaction(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    let small = beside_snapshot(setup, messages / 10).await?;
    Ok(beside_snapshot(setup, messages)
        .await?
        .with_growth_from(&small))
}

/// An open snapshot, as of `pg_dump`, keeps Postgres from removing dead rows and their index entries.
async fn beside_snapshot(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    queue_rows(&mut run, messages).await?;
    let mut meter = run.begin().await?;
    let mut report = run.bench.database.connect().await?;
    sqlx::raw_sql("begin isolation level repeatable read; select 1")
        .execute(&mut report)
        .await?;
    run.start_workers(1).await?;
    let sample = run.drain(&mut meter, messages).await?;
    report.close().await?;
    run.finish(meter, messages, sample).await
}

/// Lets a worker copy messages from an outbox to the ledger while the channel is paused.
async fn queue_rows(run: &mut Run<'_>, messages: u64) -> anyhow::Result<()> {
    let without_outbox = run.config.clone();
    outbox::install(run).await?;
    pause(run, "--channel").await?;
    let mut application = run.bench.database.connect().await?;
    outbox::insert(&mut application, messages).await?;
    application.close().await?;

    let mut meter = run.begin().await?;
    run.start_workers(1).await?;
    meter.wait_for(outbox::IS_EMPTY).await?;
    meter.close().await?;
    run.stop_workers().await?;

    run.config = without_outbox;
    run.nuncio(&["resume", "--channel", CHANNEL, "--by=bench"])
        .await?;
    // Otherwise autovacuum would do this at some point during the measurement.
    run.execute("drop schema app cascade").await?;
    run.execute("vacuum analyze entry").await
}

/// Pauses the channel or its first provider, which have the same name.
async fn pause(run: &Run<'_>, flag: &str) -> anyhow::Result<()> {
    run.nuncio(&[
        "pause",
        flag,
        CHANNEL,
        "--reason=benchmark",
        "--by=bench",
        "--yes",
    ])
    .await
}
