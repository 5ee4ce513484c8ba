//! Each intake and the operator's commands, at two sizes, and how much they delay login codes.

mod report;
mod timer;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use lapin::BasicProperties;
use sqlx::Connection as _;

use super::backlog::{LedgerRows, fill_ledger};
use super::client::Client;
use super::run::{Latency, Run, Setup};
use super::{Subject, outbox, smtp, varied};
use crate::args::Args;
use crate::bench::Bench;
use crate::machine::Machine;
use crate::message::CHANNEL;
use crate::nuncio_process::{channel_section, provider_section};
use crate::stub::Stub;
use crate::worker::free_address;
use report::{Report, SubjectTimings};
use timer::{CODES, Timer, Timing};

/// The final rows in the ledger, at the usual size.
const LEDGER_ROWS: f64 = 100_000.0;

/// The messages of each intake and of each bulk command, at the usual size.
const MESSAGES: f64 = 4_000.0;

/// A bulk command refuses more notifications.
const MAX_BULK_MESSAGES: u64 = 100_000;

/// How long codes flow without any action, for comparison.
const QUIET_TIME: Duration = Duration::from_secs(2);

const SMTP_CONNECTIONS: u64 = 20;

const MAIL: &str = "mail";

/// The channels of `scripts/full-ledger.sql`. The bulk commands act on the first, which has seven tenths of the rows.
const LEDGER_CHANNELS: [&str; 2] = ["sms", "sms-otp"];

/// Parks every row in doubt, so that the resolver does not change their number. No request matches their made-up hash.
const PARK_ROWS_IN_DOUBT: &str = "
    update entry set phase = 'parked', due_at = null, parked_at = doubt_since, request_hash = null
    where doubt_since is not null and settled_at is null";

const COUNT_SCHEDULED: &str =
    "select count(*) from entry where channel = 'sms' and phase = 'queued'";

const COUNT_PARKED: &str =
    "select count(*) from entry where channel = 'sms' and parked_at is not null";

/// Only the messages that the run has sent have an id from the sandbox.
const COUNT_SENT: &str = "
    select count(*) from notification
    where accepted_at > now() - interval '1 day' and phase = 'sent' and provider_id like 'sbx-%' and channel <> 'codes'";

/// `cancel` exits with this code on a channel that is not paused, because a worker may have prefetched a match.
const EXIT_MAY_REMAIN: i32 = 3;

pub(super) async fn run(
    bench: &Bench,
    args: &Args,
    subjects: &[(String, Subject)],
    machine: Machine,
) -> anyhow::Result<()> {
    let usual = Size::at(args.workloads.scale);
    let tenfold = Size::at(args.workloads.scale * 10.0);
    let mut results = Vec::new();
    for (name, subject) in subjects {
        let setup = Setup {
            bench,
            args: &args.workloads,
            subject,
            latency: Latency::None,
        };
        results.push(SubjectTimings {
            name: name.clone(),
            usual: measure(&setup, name, usual).await?,
            tenfold: measure(&setup, name, tenfold).await?,
        });
    }
    let report = Report {
        machine,
        usual,
        tenfold,
        subjects: results,
    };
    report.print(args.json)
}

#[derive(Clone, Copy, serde::Serialize)]
struct Size {
    ledger_rows: u64,
    messages: u64,
}

impl Size {
    fn at(scale: f64) -> Self {
        Self {
            ledger_rows: (LEDGER_ROWS * scale).ceil() as u64,
            messages: (MESSAGES * scale).ceil() as u64,
        }
    }
}

async fn measure(setup: &Setup<'_>, name: &str, size: Size) -> anyhow::Result<Vec<Timing>> {
    eprintln!("{name}, with {} messages for each action", size.messages);
    let timings = time_actions(setup, size).await;
    let channels = [CODES, MAIL, LEDGER_CHANNELS[0], LEDGER_CHANNELS[1]];
    setup.bench.producer.delete_queues_of(&channels).await?;
    timings.with_context(|| name.to_owned())
}

async fn time_actions(setup: &Setup<'_>, size: Size) -> anyhow::Result<Vec<Timing>> {
    let mut run = Run::new(setup).await?;
    let code_provider = Stub::start_with(&setup.args.nuncio(), &[]).await?;
    let (api, smtp_server) = (run.enable_api()?, free_address()?);
    run.config += &smtp::intake_section(smtp_server, MAIL);
    run.config += &other_channels(&run.provider, &code_provider);
    outbox::install(&mut run).await?;
    let open_rows = size.messages.min(MAX_BULK_MESSAGES) / 7 * 10;
    let rows = LedgerRows {
        settled: size.ledger_rows,
        scheduled: open_rows,
        in_doubt: open_rows,
    };
    fill_ledger(&run, rows).await?;
    run.execute(PARK_ROWS_IN_DOUBT).await?;
    run.start_workers(1).await?;

    let mut timer = Timer::new(api, &run.provider, &code_provider);
    let quiet = async {
        tokio::time::sleep(QUIET_TIME).await;
        Ok(())
    };
    timer.time("no action", 0, quiet).await?;
    time_intakes(&run, &mut timer, api, smtp_server, size.messages).await?;
    time_commands(&run, &mut timer).await?;

    let (messages, timings) = (timer.messages, timer.timings);
    run.stop_workers().await?;
    run.check_sent_once(messages, COUNT_SENT).await?;
    Ok(timings)
}

fn other_channels(provider: &Stub, code_provider: &Stub) -> String {
    let codes = channel_section(CODES, "sms", &[CODES], "ignores_suppression = true")
        .replace("policy = \"at-most-once\"", "purpose = \"codes\"");
    let [first, second] =
        LEDGER_CHANNELS.map(|name| channel_section(name, "sms", &["gateway"], ""));
    [
        codes,
        first,
        second,
        channel_section(MAIL, "email", &[MAIL], ""),
        provider_section(CODES, &code_provider.url(), "text", ""),
        provider_section("gateway", &provider.url(), "text", ""),
        provider_section(MAIL, &provider.url(), "text", ""),
    ]
    .concat()
}

async fn time_intakes(
    run: &Run<'_>,
    timer: &mut Timer<'_>,
    api: SocketAddr,
    smtp_server: SocketAddr,
    messages: u64,
) -> anyhow::Result<()> {
    let next_messages = |sent: u64| varied::messages(sent..sent + messages);
    for (name, client) in [
        ("HTTP, 32 connections", Client::PARALLEL),
        ("HTTP batches", Client::BATCHED),
    ] {
        let posts = client.prepare(api, &next_messages(timer.messages));
        timer.time(name, messages, posts.send()).await?;
    }

    let deliveries = next_messages(timer.messages)
        .into_iter()
        .map(|message| (message.into_bytes(), BasicProperties::default()));
    let publish = run.bench.producer.fill_with(CHANNEL, deliveries);
    timer.time("RabbitMQ", messages, publish).await?;

    let mut application = run.bench.database.connect().await?;
    let insert = outbox::insert_messages(&mut application, next_messages(timer.messages));
    timer.time("outbox", messages, insert).await?;
    application.close().await?;

    let submit = smtp::submit_to_many(smtp_server, SMTP_CONNECTIONS, messages);
    timer.time("SMTP, 20 connections", messages, submit).await
}

async fn time_commands(run: &Run<'_>, timer: &mut Timer<'_>) -> anyhow::Result<()> {
    let query = "select min(substr(recipient, 2)::bigint) from entry where key = 's-500'";
    let recipient = format!("+{}", run.count(query).await?);
    timer.time("status", 0, run.nuncio(&["status"])).await?;
    timer.time("list", 0, run.nuncio(&["list"])).await?;
    let find = ["find", recipient.as_str(), "--by=bench"];
    timer.time("find", 0, run.nuncio(&find)).await?;

    let scheduled = run.count(COUNT_SCHEDULED).await?;
    let cancel = decide(run, &["cancel", "--phase=queued"], scheduled);
    timer.time("bulk cancel", 0, cancel).await?;
    let left = run.count(COUNT_SCHEDULED).await?;
    anyhow::ensure!(left == 0, "{left} of {scheduled} were not cancelled");

    let parked = run.count(COUNT_PARKED).await?;
    let resend = decide(run, &["resolve", "--phase=parked", "--resend"], parked);
    timer.time("bulk resend", parked, resend).await
}

/// Runs a bulk command. The caller checks its effect.
async fn decide(run: &Run<'_>, command: &[&str], matches: u64) -> anyhow::Result<()> {
    let options = format!("--channel=sms --reason=benchmark --by=bench --yes --expect={matches}");
    let args: Vec<&str> = command.iter().copied().chain(options.split(' ')).collect();
    run.nuncio_allowing(&args, &[0, EXIT_MAY_REMAIN]).await?;
    Ok(())
}
