//! A full queue, on an empty or a full ledger.

use std::path::PathBuf;

use anyhow::Context as _;
use chrono::{Timelike as _, Utc};

use super::figure::{Figure, Sample};
use super::run::{Run, Setup};
use crate::message::CHANNEL;

const FILL_SCRIPT: &str = include_str!("../../../scripts/full-ledger.sql");

const RULE: &str = r#"
[[channels.bench.rules]]
when = "event.version == 1"
key = "paid/{{ event.key }}"
occurred_at = "{{ event.metadata.published_us | time }}"
to = "{{ event.to }}"
text = "Order {{ event.metadata.order }}: {{ event.text }}"
metadata.published_us = "{{ event.metadata.published_us }}"
"#;

/// A ledger in use has its statistics. Otherwise the worker would compute a month of them during the measurement.
const SKIP_STATS_BACKFILL: &str = "
    do $$ begin
        if to_regclass('stats_state') is not null then
            insert into stats_state (trigger_oid, counted_from)
            select oid, now() - interval '31 days' from pg_trigger where tgname = 'stats_change';
        end if;
    end $$";

pub(super) async fn measure(
    setup: &Setup<'_>,
    messages: u64,
    ledger_rows: u64,
) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    if ledger_rows > 0 {
        let rows = LedgerRows {
            settled: ledger_rows,
            scheduled: 0,
            in_doubt: 0,
        };
        fill_ledger(&run, rows).await?;
    }
    run.bench.producer.fill(CHANNEL, messages).await?;
    run.measure_backlog(messages).await
}

/// A channel whose purpose sets its policy and its resends.
pub(super) async fn orders(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    let policy = "policy = \"at-most-once\"";
    anyhow::ensure!(
        run.config.contains(policy),
        "the channel has no {policy} to replace"
    );
    run.config = run.config.replace(policy, "purpose = \"transactional\"");
    run.bench.producer.fill(CHANNEL, messages).await?;
    run.measure_backlog(messages).await
}

/// A channel with all limits, compared with one that has none.
pub(super) async fn limited(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    compare_with_plain(setup, messages, |config| {
        config.replacen("concurrency", &(limits() + "concurrency"), 1)
    })
    .await
}

/// A channel that renders its messages.
pub(super) async fn with_rule(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    compare_with_plain(setup, messages, |config| config + RULE).await
}

async fn compare_with_plain(
    setup: &Setup<'_>,
    messages: u64,
    configure: impl FnOnce(String) -> String,
) -> anyhow::Result<Sample> {
    let plain = measure(setup, messages, 0).await?;
    let mut run = Run::new(setup).await?;
    run.config = configure(std::mem::take(&mut run.config));
    run.bench.producer.fill(CHANNEL, messages).await?;
    let sample = run.measure_backlog(messages).await?;
    let share = sample.get(Figure::Rate) / plain.get(Figure::Rate);
    Ok(sample.with(Figure::RateShare, share))
}

/// The settings of `sms-marketing`, with a budget and a window that hold nothing back.
pub(super) fn limits() -> String {
    let hour = Utc::now().hour();
    let (opens, closes) = ((hour + 23) % 24, (hour + 11) % 24);
    format!(
        "category = \"marketing\"\nper_recipient = \"3/d\"\nbudget = \"100000000/d\"\n\
         send_window = {{ hours = \"{opens:02}:30-{closes:02}:30\", time_zone = \"UTC\" }}\n"
    )
}

pub(super) async fn full_ledger(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    let empty = measure(setup, messages, 0).await?;
    let full = measure(setup, messages, setup.args.ledger_rows).await?;
    Ok(full.with_growth_from(&empty))
}

/// The parameters of `scripts/full-ledger.sql`.
pub(super) struct LedgerRows {
    pub(super) settled: u64,
    pub(super) scheduled: u64,
    pub(super) in_doubt: u64,
}

/// Adds the rows, and ends with a checkpoint: the first change of each page then writes the whole page to the WAL.
pub(super) async fn fill_ledger(run: &Run<'_>, rows: LedgerRows) -> anyhow::Result<()> {
    eprintln!("  filling the ledger with {} final rows", rows.settled);
    let script = run.bench.folder.0.join("full-ledger.sql");
    std::fs::write(&script, FILL_SCRIPT)?;
    let psql = PathBuf::from(std::env::var_os("NUNCIO_PG_BIN").unwrap_or_default()).join("psql");
    let mut command = run.command(&psql);
    command
        .arg(format!("--set=settled={}", rows.settled))
        .arg(format!("--set=scheduled={}", rows.scheduled))
        .arg(format!("--set=in_doubt={}", rows.in_doubt))
        .args(["-Xq", &run.bench.database.url, "-f"])
        .arg(script);
    let status = command.status().await.context("cannot start psql")?;
    anyhow::ensure!(status.success(), "psql ended with {status}");
    run.execute(SKIP_STATS_BACKFILL).await?;
    run.execute("checkpoint").await
}
