//! Several workers on one outbox.

use sqlx::{Connection as _, PgConnection};

use super::figure::{Figure, Sample};
use super::run::{Run, Setup};
use crate::message::{CHANNEL, body};

const WORKERS: usize = 4;

/// Whether the workers have taken every row.
pub(super) const IS_EMPTY: &str = "select not exists (select from app.outbox)";

pub(super) async fn measure(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    install(&mut run).await?;
    let mut meter = run.begin().await?;
    // The rows appear all at once, when every worker is ready.
    let mut application = run.bench.database.connect().await?;
    let mut transaction = application.begin().await?;
    insert(&mut transaction, messages).await?;
    run.start_workers(WORKERS).await?;
    let start = run.read(&mut meter).await?;
    transaction.commit().await?;
    application.close().await?;

    run.provider.reached(messages).await?;
    meter.wait_for(IS_EMPTY).await?;
    let sample = run
        .settled(&mut meter, messages)
        .await?
        .per_message(&start, messages);
    let repeated = run.metric("nuncio_duplicates_dropped").await?;
    let sample = sample.with(Figure::RepeatedReads, 100.0 * repeated / messages as f64);
    run.finish(meter, messages, sample).await
}

/// Configures and creates an outbox in the ledger's database, so that the figures include it.
pub(super) async fn install(run: &mut Run<'_>) -> anyhow::Result<()> {
    run.config += "[outbox.app]\nurl = \"env:BENCH_DATABASE_URL\"\nschema = \"app\"\n";
    run.nuncio(&["outbox", "install", "--apply", "app"]).await
}

pub(super) async fn insert(application: &mut PgConnection, messages: u64) -> anyhow::Result<()> {
    let bodies = (0..messages).map(|number| String::from_utf8(body(CHANNEL, number, false)));
    insert_messages(application, bodies.collect::<Result<_, _>>()?).await
}

pub(super) async fn insert_messages(
    application: &mut PgConnection,
    messages: Vec<String>,
) -> anyhow::Result<()> {
    sqlx::query(
        "select count(app.send($1, body::json ->> 'key', body)) from unnest($2::text[]) body",
    )
    .bind(CHANNEL)
    .bind(messages)
    .execute(application)
    .await?;
    Ok(())
}
