//! A steady rate, at which batches are small, with and without receipts.

use std::ops::Range;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval};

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

/// The cost of receipts is the difference between two runs.
pub(super) async fn measure(setup: &Setup<'_>, messages: u64) -> anyhow::Result<Sample> {
    let send_cpu = measure_once(setup, messages, false)
        .await?
        .get(Figure::PostgresCpu);
    let sample = measure_once(setup, messages, true).await?;
    let receipt_cpu = sample.get(Figure::PostgresCpu) - send_cpu;
    Ok(sample
        .with(Figure::SendCpu, send_cpu)
        .with(Figure::ReceiptCpu, receipt_cpu))
}

async fn measure_once(
    setup: &Setup<'_>,
    messages: u64,
    with_receipts: bool,
) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    let twilio = Twilio::start(run.provider.url(), with_receipts).await?;
    let listen = free_address()?;
    let settings = format!(
        "from = \"+15005550006\"\nconcurrency = {}",
        setup.args.concurrency
    );
    run.config = format!(
        "{}[providers.twilio]\n{}[receipts]\nlisten = \"{listen}\"\nurl = \"http://{listen}\"\n",
        channel_section(CHANNEL, "sms", &["twilio"], &settings),
        twilio.settings
    );
    let total = WARM_UP + messages;

    let mut meter = run.begin().await?;
    run.start_workers(1).await?;
    let mut send = async |numbers: Range<u64>| {
        let published = publish(&run, numbers.clone()).await?;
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

/// Publishes at the steady rate, and returns when each message was published.
async fn publish(run: &Run<'_>, numbers: Range<u64>) -> anyhow::Result<Vec<(u64, Instant)>> {
    let mut ticks = interval(Duration::from_secs(1) / RATE);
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
