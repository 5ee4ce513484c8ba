//! A steady rate, at which batches are small, with and without receipts.

use std::ops::Range;
use std::time::Duration;

use anyhow::Context as _;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::backlog::limits;
use super::figure::{Figure, Sample};
use super::run::{Run, Setup};
use super::twilio::Twilio;
use crate::broker::confirmed;
use crate::delay::RATE;
use crate::message::{CHANNEL, recipient};
use crate::nuncio_process::channel_section;
use crate::worker::free_address;

/// Sent first and not measured.
const WARM_UP: u64 = 100;

const WEBHOOK_SECRET: &str = "whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

/// The cost of receipts is the difference between two runs.
pub(super) async fn measure(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    let send_cpu = measure_once(setup, messages, Features::None)
        .await?
        .get(Figure::PostgresCpu);
    let sample = measure_once(setup, messages, Features::Receipts).await?;
    let receipt_cpu = sample.get(Figure::PostgresCpu) - send_cpu;
    Ok(sample
        .with(Figure::SendCpu, send_cpu)
        .with(Figure::ReceiptCpu, receipt_cpu))
}

pub(super) async fn limited(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    measure_once(setup, messages, Features::All).await
}

pub(super) async fn codes(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    measure_once(setup, messages, Features::Codes).await
}

/// The settings of the channel for codes that the measured build's `init` writes, with a budget that suffices.
async fn codes_settings(run: &Run<'_>) -> anyhow::Result<String> {
    let file = run
        .nuncio_output(&["init", "--print", "--provider", "twilio"])
        .await?;
    let (_, section) = file
        .split_once("[channels.sms-codes]\n")
        .context("`init` has no channel for codes")?;
    let is_replaced = |line: &&str| {
        ["kind ", "providers ", "from ", "budget "]
            .iter()
            .any(|key| line.starts_with(key))
    };
    let lines = section.lines().take_while(|line| !line.starts_with('['));
    let lines: Vec<&str> = lines.filter(|line| !is_replaced(line)).collect();
    Ok(lines.join("\n") + "\nbudget = \"100000000/d\"")
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Features {
    None,
    Receipts,
    /// Also limits, webhook events and `keep_content`, at half the rate.
    All,
    /// The channel for login codes, with a spare and receipts, at half the rate.
    Codes,
}

async fn measure_once(
    setup: &Setup<'_>,
    messages: u64,
    features: Features,
) -> anyhow::Result<Sample> {
    let with_receipts = features != Features::None;
    let mut run = Run::new(setup).await?;
    let twilio = Twilio::start(run.provider.url(), with_receipts).await?;
    let listen = free_address()?;
    let mut settings = format!(
        "from = \"+15005550006\"\nconcurrency = {}",
        setup.args.concurrency
    );
    let (mut events, mut rate) = (String::new(), RATE);
    if features == Features::All {
        // At Twilio, a send window requires a rate. The workload stays far below it.
        settings += &format!("\nrate = \"10000/s\"\nkeep_content = \"1s\"\n{}", limits());
        events = format!(
            "[events]\nexchange = false\n[events.webhook]\nurl = \"{}\"\nsecret = \"{WEBHOOK_SECRET}\"\n",
            twilio.webhook_url
        );
        rate /= 2;
    }
    let mut channel = channel_section(CHANNEL, "sms", &["twilio"], &settings);
    if features == Features::Codes {
        channel = channel_section(CHANNEL, "sms", &["twilio", "spare"], &settings)
            .replace("policy = \"at-most-once\"", &codes_settings(&run).await?);
        channel += &format!("[providers.spare]\n{}", twilio.settings);
        rate /= 2;
    }
    run.config = format!(
        "{events}{channel}[providers.twilio]\n{}[receipts]\nlisten = \"{listen}\"\nurl = \"http://{listen}\"\n",
        twilio.settings
    );
    let total = WARM_UP + messages;

    let mut meter = run.begin().await?;
    run.start_workers(1).await?;
    let mut send = async |numbers: Range<u64>| {
        let published = publish(&run, numbers.clone(), rate).await?;
        run.settled(&mut meter, numbers.end).await?;
        twilio.flush_receipts().await?;
        anyhow::Ok((published, run.read(&mut meter).await?))
    };
    let (_, start) = send(0..WARM_UP).await?;
    let (published, end) = send(WARM_UP..total).await?;
    let mut sample = run
        .finish(meter, total, end.per_message(&start, messages))
        .await?;
    // The publisher sets the rate.
    sample.0.remove(&Figure::Rate);

    if with_receipts {
        let query = "select count(*) from notification where delivery = 'delivered'";
        let delivered = run.count(query).await?;
        anyhow::ensure!(
            delivered == total,
            "{delivered} of {total} are recorded as delivered"
        );
    }
    let arrivals = twilio.arrivals().await;
    let delay = |(number, at): (u64, Instant)| Some(*arrivals.get(&recipient(number))? - at);
    let mut delays: Vec<Duration> = published.into_iter().filter_map(delay).collect();
    delays.sort();
    let percentile = |percent: usize| delays[delays.len() * percent / 100].as_secs_f64() * 1000.0;
    Ok(sample
        .with(Figure::DelayP50, percentile(50))
        .with(Figure::DelayP99, percentile(99)))
}

/// Publishes `rate` messages per second, and returns when each message was published.
async fn publish(
    run: &Run<'_>,
    numbers: Range<u64>,
    rate: u32,
) -> anyhow::Result<Vec<(u64, Instant)>> {
    let mut ticks = interval(Duration::from_secs(1) / rate);
    // A burst after a stall would be batched, and look cheap.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let (mut confirms, mut published) = (Vec::new(), Vec::new());
    for number in numbers {
        ticks.tick().await;
        published.push((number, Instant::now()));
        confirms.push(run.bench.producer.publish(CHANNEL, number).await?);
    }
    confirmed(confirms).await?;
    Ok(published)
}
