//! The pacing of uploads against a simulated link, on simulated time.

use std::time::Duration;

use super::{FORGET_AFTER, Priority, Uplink};

const TICK: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_secs(10);
const SLOTS: usize = 64;

/// A file of 100 kB after encoding.
const INVOICE: usize = 137_000;

/// In bytes per second.
const TWO_MBIT: f64 = 250_000.0;
const GIGABIT: f64 = 125_000_000.0;

#[derive(Clone, Copy, Debug)]
struct Scenario {
    rate: f64,
    /// Bytes that a traffic shaper lets through at once.
    burst: f64,
    /// The least and the most milliseconds from the last byte to the response.
    latency: (u64, u64),
    emails: usize,
    /// Each email has one of these sizes.
    sizes: &'static [usize],
    workers: usize,
    providers: usize,
    is_paced: bool,
}

const INVOICES: Scenario = Scenario {
    rate: TWO_MBIT,
    burst: 0.0,
    latency: (100, 300),
    emails: 40,
    sizes: &[INVOICE],
    workers: 1,
    providers: 1,
    is_paced: true,
};

struct Transfer {
    worker: usize,
    id: u64,
    bytes: usize,
    unsent: f64,
    /// TCP does not share a link quite evenly.
    share: f64,
    latency: Duration,
    started: Option<Duration>,
}

#[derive(Debug, Default)]
struct Totals {
    seconds: f64,
    bytes: usize,
    timeouts: usize,
}

fn uplink(providers: usize) -> Uplink {
    let mut uplink = Uplink::default();
    for _ in 0..providers {
        uplink.add_provider(TIMEOUT);
    }
    uplink
}

fn simulate(scenario: Scenario, seed: u64) -> Totals {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut uplinks: Vec<_> = (0..scenario.workers)
        .map(|_| uplink(scenario.providers))
        .collect();
    let (mut backlog, mut burst) = (scenario.emails, scenario.burst);
    let (mut transfers, mut totals) = (Vec::<Transfer>::new(), Totals::default());
    let mut now = Duration::ZERO;
    while backlog > 0 || !transfers.is_empty() {
        for (worker, uplink) in uplinks.iter_mut().enumerate() {
            // As the poller does, each worker lets one upload wait.
            loop {
                let mut own = transfers.iter().filter(|it| it.worker == worker);
                let is_full = own.clone().count() == SLOTS;
                if backlog == 0
                    || is_full
                    || scenario.is_paced && own.any(|it| !uplink.is_admitted(it.id))
                {
                    break;
                }
                backlog -= 1;
                let bytes = scenario.sizes[random.usize(..scenario.sizes.len())];
                transfers.push(Transfer {
                    worker,
                    id: uplink.enqueue(backlog % scenario.providers, bytes, Priority::Normal, now),
                    bytes,
                    unsent: bytes as f64,
                    share: 0.8 + 0.4 * random.f64(),
                    latency: Duration::from_millis(
                        random.u64(scenario.latency.0..=scenario.latency.1),
                    ),
                    started: None,
                });
            }
        }
        for transfer in transfers.iter_mut().filter(|it| it.started.is_none()) {
            let uplink = &mut uplinks[transfer.worker];
            if !scenario.is_paced || uplink.is_admitted(transfer.id) {
                uplink.start(transfer.id, transfer.bytes, now);
                transfer.started = Some(now);
            }
        }
        now += TICK;
        let sending = transfers
            .iter()
            .filter(|it| it.started.is_some() && it.unsent > 0.0);
        let shares: f64 = sending.map(|it| it.share).sum();
        let capacity = scenario.rate * TICK.as_secs_f64() + std::mem::take(&mut burst);
        transfers.retain_mut(|transfer| {
            let Some(started) = transfer.started else {
                return true;
            };
            match transfer.unsent > 0.0 {
                true => transfer.unsent -= capacity * transfer.share / shares,
                false => transfer.latency = transfer.latency.saturating_sub(TICK),
            }
            let is_accepted = transfer.latency.is_zero();
            if !is_accepted && now - started < TIMEOUT {
                return true;
            }
            totals.bytes += transfer.bytes;
            totals.timeouts +=
                usize::from(uplinks[transfer.worker].finish(transfer.id, is_accepted, now));
            false
        });
    }
    totals.seconds = now.as_secs_f64();
    totals
}

#[test]
fn unpaced_invoices_time_each_other_out() {
    let unpaced = Scenario {
        is_paced: false,
        ..INVOICES
    };
    assert_eq!(simulate(unpaced, 0).timeouts, 40);
}

#[test]
fn uploads_use_most_of_a_slow_link_and_none_times_out() {
    for scenario in [
        INVOICES,
        Scenario {
            emails: 200,
            ..INVOICES
        },
        Scenario {
            providers: 2,
            ..INVOICES
        },
        Scenario {
            providers: 4,
            sizes: &[40_000, INVOICE, 260_000, 1_800_000],
            ..INVOICES
        },
        Scenario {
            workers: 2,
            ..INVOICES
        },
        Scenario {
            burst: TWO_MBIT,
            ..INVOICES
        },
        Scenario {
            rate: TWO_MBIT / 2.0,
            ..INVOICES
        },
        Scenario {
            latency: (800, 1200),
            ..INVOICES
        },
        Scenario {
            sizes: &[40_000, INVOICE, 700_000, 1_800_000],
            ..INVOICES
        },
    ] {
        for seed in 0..10 {
            let totals = simulate(scenario, seed);
            let utilization = totals.bytes as f64 / totals.seconds / scenario.rate;
            assert!(
                totals.timeouts == 0 && utilization >= 0.8,
                "{scenario:?}, seed {seed}: {totals:?}"
            );
        }
    }
}

#[test]
fn a_fast_link_costs_only_a_few_round_trips_however_slow_the_provider() {
    for latency in [
        (100, 300),
        (1000, 1200),
        (2500, 3500),
        (200, 5000),
        (4500, 5500),
    ] {
        let paced = Scenario {
            rate: GIGABIT,
            latency,
            emails: 600,
            ..INVOICES
        };
        let unpaced = Scenario {
            is_paced: false,
            ..paced
        };
        for seed in 0..2 {
            let lost = simulate(paced, seed).seconds - simulate(unpaced, seed).seconds;
            let round_trips = lost * 1000.0 / latency.1 as f64;
            assert!(round_trips < 7.0, "{latency:?}, seed {seed}: {round_trips}");
        }
    }
}

#[test]
fn newsletters_keep_their_throughput_on_a_fast_link() {
    for (latency, providers) in [((20, 40), 1), ((100, 300), 1), ((100, 300), 2)] {
        let seconds = |is_paced| {
            let newsletters = Scenario {
                rate: GIGABIT,
                latency,
                emails: 2000,
                sizes: &[60_000],
                providers,
                is_paced,
                ..INVOICES
            };
            simulate(newsletters, 0).seconds
        };
        let share = seconds(false) / seconds(true);
        assert!(share >= 0.9, "{latency:?}, {providers}: {share}");
    }
}

/// Starts as many invoices as are admitted, up to [`SLOTS`].
fn start_invoices(uplink: &mut Uplink, now: Duration) -> Vec<u64> {
    let ids: Vec<u64> = (0..SLOTS)
        .map(|_| uplink.enqueue(0, INVOICE, Priority::Normal, now))
        .collect();
    let (admitted, waiting): (Vec<u64>, Vec<u64>) =
        ids.into_iter().partition(|id| uplink.is_admitted(*id));
    for id in waiting {
        uplink.finish(id, false, now);
    }
    for id in &admitted {
        uplink.start(*id, INVOICE, now);
    }
    admitted
}

/// An uplink that has learned a fast link by the returned time.
fn fast_uplink() -> (Uplink, Duration) {
    let (mut uplink, mut now) = (uplink(1), Duration::ZERO);
    for _ in 0..5 {
        let ids = start_invoices(&mut uplink, now);
        now += TICK;
        for id in ids {
            uplink.finish(id, true, now);
        }
    }
    (uplink, now)
}

#[test]
fn a_learned_window_ends_with_a_long_pause_or_with_timeouts() {
    let (mut idle, now) = fast_uplink();
    assert_eq!(start_invoices(&mut idle, now + 2 * FORGET_AFTER).len(), 3);

    let (mut uplink, now) = fast_uplink();
    let ids = start_invoices(&mut uplink, now);
    assert_eq!(ids.len(), SLOTS);
    assert!(
        ids.iter()
            .all(|id| uplink.finish(*id, false, now + TIMEOUT))
    );
    assert_eq!(start_invoices(&mut uplink, now + TIMEOUT).len(), 3);
}

#[test]
fn one_lost_response_does_not_lower_the_window() {
    let (mut uplink, now) = fast_uplink();
    let lost = uplink.enqueue(0, INVOICE, Priority::Normal, now);
    uplink.start(lost, INVOICE, now);
    for id in start_invoices(&mut uplink, now + TICK) {
        uplink.finish(id, true, now + 2 * TICK);
    }
    assert!(uplink.finish(lost, false, now + TIMEOUT));
    assert_eq!(start_invoices(&mut uplink, now + TIMEOUT).len(), SLOTS);
}

#[test]
fn a_provider_that_timed_out_holds_up_no_other_until_it_accepts_an_upload() {
    let mut uplink = uplink(2);
    let lost = uplink.enqueue(1, INVOICE, Priority::Normal, Duration::ZERO);
    uplink.start(lost, INVOICE, Duration::ZERO);
    assert!(uplink.finish(lost, false, TIMEOUT));

    let ids = [(); 2].map(|()| uplink.enqueue(1, 9_000_000, Priority::Normal, TIMEOUT));
    assert_eq!(ids.map(|id| uplink.is_admitted(id)), [true, false]);
    uplink.start(ids[0], 9_000_000, TIMEOUT);
    let healthy = start_invoices(&mut uplink, TIMEOUT);
    assert_eq!(healthy.len(), 3);

    let now = 2 * TIMEOUT - TICK;
    uplink.finish(ids[0], true, now);
    assert!(!uplink.is_admitted(ids[1]));
}

#[test]
fn urgent_mail_to_another_provider_does_not_wait_for_a_full_window() {
    let (mut uplink, now) = (uplink(2), Duration::ZERO);
    start_invoices(&mut uplink, now);
    uplink.enqueue(0, INVOICE, Priority::Normal, now);
    let ids = [(); 2].map(|()| uplink.enqueue(1, 40_000, Priority::High, now));
    assert_eq!(ids.map(|id| uplink.is_admitted(id)), [true, false]);
}

#[test]
fn large_uploads_go_alone_by_priority_and_then_in_order_of_arrival() {
    let (mut uplink, now) = (uplink(2), Duration::ZERO);
    let ids = [
        (0, INVOICE, Priority::Normal),
        (1, 9_000_000, Priority::Normal),
        (0, INVOICE, Priority::Normal),
        (0, 9_000_000, Priority::High),
    ]
    .map(|(provider, bytes, priority)| uplink.enqueue(provider, bytes, priority, now));
    for expected in [0, 3, 1, 2] {
        let admitted: Vec<_> = (0..4).filter(|n| uplink.is_admitted(ids[*n])).collect();
        assert_eq!(admitted, [expected]);
        uplink.finish(ids[expected], false, now);
    }
}
