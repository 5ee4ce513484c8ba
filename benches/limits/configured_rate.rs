//! Workers that share a configured `rate`, at a provider without a limit.

use std::path::Path;

use crate::scenarios::Measurement;
use crate::setup::{
    MIN_UTILIZATION, Setup, messages, plan, sandbox_provider, seconds_until, totals,
};

const RATE: f64 = 40.0;

/// The requests that are measured: 15 seconds' worth.
const REQUESTS: u32 = 600;

/// The smallest share of the requests that each of four workers must get.
const MIN_SHARE: f64 = 0.05;

/// A killed and a frozen worker may each waste up to a second of reserved turns.
const SECONDS_LOST_TO_FAULTS: f64 = 2.0;

pub async fn shared(nuncio: &Path) -> Measurement {
    let setup = setup().await;
    let mut workers = setup.start(nuncio, 4).await;
    let publisher = setup.publisher().await;
    publisher.send_all(messages("offers", REQUESTS)).await;
    let mut result = measure(&setup, 0.0).await;
    let mut share = 1.0_f64;
    for worker in &mut workers {
        let metrics = worker.metrics().await;
        share = share.min(metrics.sum("nuncio_provider_turns_total", "") / f64::from(REQUESTS));
    }
    result.holds &= share >= MIN_SHARE;
    result.detail += &format!(", smallest share {:.0} %", 100.0 * share);
    result
}

/// One worker is killed, another is frozen and resumed, and a new one joins.
pub async fn with_faults(nuncio: &Path) -> Measurement {
    let setup = setup().await;
    let mut workers = setup.start(nuncio, 3).await;
    let publisher = setup.publisher().await;
    // The killed worker's claims are not sent during the measurement.
    publisher.send_all(messages("offers", 2 * REQUESTS)).await;
    wait_for_requests(&setup, 100).await;
    workers[0].kill().await;
    wait_for_requests(&setup, 200).await;
    workers[1].suspend();
    wait_for_requests(&setup, 300).await;
    workers.extend(setup.start(nuncio, 1).await);
    wait_for_requests(&setup, 400).await;
    workers[1].resume();
    measure(&setup, SECONDS_LOST_TO_FAULTS).await
}

async fn setup() -> Setup {
    let mut setup = Setup::new().await;
    setup.world.sandbox.plan(plan("none", "none")).await;
    let provider = sandbox_provider(&setup.world.sandbox);
    setup.add_provider("gateway", &format!("{provider}rate = \"{RATE}/s\""));
    setup.add_channel("offers", "sms", "gateway", "");
    setup
}

async fn wait_for_requests(setup: &Setup, requests: u32) {
    let received = || totals(&setup.world.sandbox, ["requests"]);
    seconds_until(60, async || received().await[0] >= f64::from(requests)).await;
}

/// Requires 90 to 105 % of the rate, and at most 150 % in any second. The lower bound ignores `seconds_lost`.
async fn measure(setup: &Setup, seconds_lost: f64) -> Measurement {
    wait_for_requests(setup, REQUESTS).await;
    let arrivals = setup.world.sandbox.arrivals().await;
    let arrivals = arrivals.get(..REQUESTS as usize).expect("enough requests");
    let (intervals, seconds) = (f64::from(REQUESTS - 1), arrivals[arrivals.len() - 1]);
    let in_second_from =
        |(index, from): (usize, &f64)| arrivals[index..].partition_point(|at| *at < from + 1.0);
    let peak = arrivals.iter().enumerate().map(in_second_from).max();
    let peak = peak.unwrap_or_default();
    let achieved = intervals / seconds;
    Measurement {
        achieved,
        allowed: RATE,
        unit: "sends/s",
        holds: intervals / (seconds - seconds_lost) >= MIN_UTILIZATION * RATE
            && achieved <= 1.05 * RATE
            && peak as f64 <= 1.5 * RATE,
        detail: format!("{peak} in the busiest second"),
    }
}
