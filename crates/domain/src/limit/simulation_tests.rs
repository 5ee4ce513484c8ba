//! Both control laws against simulated providers.

use std::ops::Range;
use std::time::Duration;

use super::simulator::{Limit, SLOTS, Scenario, TICK};
use super::{FORGET_AFTER, Feedback, Window};

/// Asserts at least 90 % of `allowed` over `seconds`, and under 10 % rejected after the first 15 of them.
fn assert_converges(scenario: Scenario, allowed: f64, seconds: Range<u64>) {
    let requests = scenario.run(seconds.end);
    let rejected = requests.share_rejected(seconds.start + 15..seconds.end);
    let served = requests.served(seconds);
    assert!(
        served >= 0.9 * allowed && rejected < 0.1,
        "{served}/s, {rejected} rejected: {scenario:?}"
    );
}

#[test]
fn an_unknown_rate_limit_is_reached_within_the_first_minute() {
    for (limit, allowed) in [
        (Limit::Bucket(30.0, 30.0), 30.0),
        (Limit::Bucket(30.0, 3.0), 30.0),
        (Limit::Bucket(10.0, 10.0), 10.0),
        (Limit::Fixed(30, 1), 30.0),
        (Limit::Fixed(2, 1), 2.0),
        (Limit::Fixed(200, 1), 200.0),
    ] {
        Scenario::variants(limit).for_each(|scenario| assert_converges(scenario, allowed, 0..60));
    }
}

#[test]
fn a_concurrency_limit_is_reached_within_the_first_minute() {
    for max in [1, 3, 20] {
        for scenario in Scenario::variants(Limit::Concurrency(max)).filter(|it| it.workers == 1) {
            assert_converges(scenario, 5.0 * max as f64, 0..60);
        }
    }
}

#[test]
fn several_workers_reach_a_concurrency_limit_instead_of_learning_a_rate() {
    for (max, workers) in [(3, 2), (6, 2), (6, 4), (20, 4)] {
        for scenario in Scenario::variants(Limit::Concurrency(max)) {
            assert_converges(
                Scenario {
                    workers,
                    ..scenario
                },
                5.0 * max as f64,
                0..60,
            );
        }
    }
}

#[test]
fn a_lowered_concurrency_limit_is_not_mistaken_for_a_rate() {
    for scenario in Scenario::variants(Limit::Concurrency(20)) {
        let later = Some(Limit::Concurrency(6));
        assert_converges(Scenario { later, ..scenario }, 30.0, 90..150);
    }
}

#[test]
fn a_concurrency_limit_is_reached_although_stalls_bunch_requests() {
    for scenario in Scenario::variants(Limit::Concurrency(6)).filter(|it| it.jitter > 0) {
        for seed in 0..40 {
            let stall = 40;
            let scenario = Scenario {
                stall,
                seed,
                ..scenario
            };
            let served = scenario.run(60).served(0..60);
            assert!(served >= 0.9 * 30.0, "{served}/s: {scenario:?}");
        }
    }
}

#[test]
fn workers_that_start_one_after_another_rarely_miss_a_concurrency_limit() {
    for max in [6, 20] {
        let variants = Scenario::variants(Limit::Concurrency(max));
        for scenario in variants.filter(|it| it.workers > 1 && it.jitter > 0) {
            let is_missed = |&seed: &u64| {
                let scenario = Scenario {
                    stall: 40,
                    startup: 800,
                    seed,
                    ..scenario
                };
                scenario.run(60).served(0..60) < 0.9 * 5.0 * max as f64
            };
            let missed: Vec<u64> = (0..40).filter(is_missed).collect();
            assert!(missed.len() <= 1, "seeds {missed:?}: {scenario:?}");
        }
    }
}

#[test]
fn a_limit_of_one_request_per_second_is_reached_although_stalls_bunch_requests() {
    let variants = Scenario::variants(Limit::Fixed(1, 1));
    for scenario in variants.filter(|it| it.workers > 1 && it.jitter > 0) {
        for seed in 0..100 {
            let scenario = Scenario {
                stall: 200,
                startup: 2000,
                seed,
                ..scenario
            };
            let served = scenario.run(60).served(0..60);
            assert!(served >= 0.8, "{served}/s: {scenario:?}");
        }
    }
}

#[test]
fn a_limit_that_is_forgotten_during_a_request_is_learned_again() {
    let (mut window, throttled) = (Window::default(), Feedback::Throttled { retry_after: None });
    let [rejected, served @ ..] = [(); 4].map(|()| window.start(Duration::ZERO));
    window.finish(rejected, throttled, Duration::ZERO);
    for ticket in served {
        window.finish(ticket, Feedback::Served, TICK);
    }
    let [rejected, ..] = [(); 4].map(|()| window.start(FORGET_AFTER - TICK));
    window.finish(rejected, throttled, FORGET_AFTER);
    assert_eq!(window.limit(FORGET_AFTER), Some(3));
}

#[test]
fn a_request_that_is_served_beside_cooldowns_does_not_raise_the_limit() {
    let (mut window, throttled) = (Window::default(), Feedback::Throttled { retry_after: None });
    let now = Duration::from_secs(1);
    for (at, feedback) in [
        (Duration::ZERO, throttled),
        (now, throttled),
        (now, Feedback::Served),
    ] {
        assert_eq!(window.blocked_until(at), None);
        let ticket = window.start(at);
        window.finish(ticket, feedback, at);
    }
    assert_eq!(window.limit(now), Some(1));
}

#[test]
fn a_rate_that_overshoots_a_large_burst_allowance_settles_with_few_rejections() {
    for scenario in Scenario::variants(Limit::Bucket(30.0, 300.0)).filter(|it| it.jitter > 0) {
        for seed in 0..40 {
            let scenario = Scenario {
                stall: 40,
                startup: 800,
                claim_time: 20,
                seed,
                ..scenario
            };
            let rejected = scenario.run(60).share_rejected(20..60);
            assert!(rejected < 0.1, "{rejected} rejected: {scenario:?}");
        }
    }
}

#[test]
fn a_true_rate_limit_is_not_put_on_trial_repeatedly() {
    for limit in [
        Limit::Fixed(30, 1),
        Limit::Bucket(30.0, 30.0),
        Limit::Bucket(30.0, 300.0),
    ] {
        for scenario in Scenario::variants(limit) {
            let rejected = scenario.run(200).share_rejected(60..200);
            assert!(rejected < 0.025, "{rejected} rejected: {scenario:?}");
        }
    }
}

#[test]
fn slow_workers_with_one_slot_each_still_learn_a_rate_limit() {
    for seed in 0..10 {
        let scenario = Scenario {
            limit: Limit::Concurrency(1),
            later: Some(Limit::Bucket(10.0, 10.0)),
            retry_after: None,
            ceiling: None,
            workers: 2,
            latency: 100,
            jitter: 0,
            claim_time: 120,
            stall: 0,
            startup: 0,
            seed,
        };
        assert_converges(scenario, 10.0, 60..105);
    }
}

#[test]
fn slow_workers_use_most_of_a_low_concurrency_limit() {
    for scenario in Scenario::variants(Limit::Concurrency(3)) {
        let scenario = Scenario {
            claim_time: 120,
            ..scenario
        };
        let served = scenario.run(105).served(60..105);
        assert!(served >= 0.6 * 15.0, "{served}/s: {scenario:?}");
    }
}

#[test]
fn workers_share_the_connections_of_a_relay_with_under_two_refusals_per_message() {
    for scenario in Scenario::variants(Limit::Connections(3)) {
        let requests = scenario.run(20);
        let (served, refused) = (requests.served(0..20), requests.per_second(0..20, false));
        assert!(
            served >= 0.9 * 15.0 && refused < 2.0 * served,
            "{served}/s, {refused}/s refused: {scenario:?}"
        );
    }
}

#[test]
fn only_a_worker_without_any_connection_is_locked_out_until_its_next_try() {
    let (mut window, now) = (Window::default(), Duration::ZERO);
    let [first, second] = [(); 2].map(|()| window.start(now));
    window.finish(first, Feedback::TooManyConnections, now);
    assert!(!window.is_locked_out(now));
    window.finish(second, Feedback::TooManyConnections, now);
    assert!(window.is_locked_out(now));
    let next_try = now + window.paused_for(now);
    assert_eq!(window.blocked_until(now), Some(next_try));
    assert!(!window.is_locked_out(next_try));
    assert_eq!(window.blocked_until(next_try), None);
}

#[test]
fn a_configured_rate_that_is_too_high_is_corrected_and_never_exceeded() {
    for scenario in Scenario::variants(Limit::Fixed(25, 1)) {
        let scenario = Scenario {
            ceiling: Some(30.0),
            later: Some(Limit::Random(0.0)),
            ..scenario
        };
        assert_converges(scenario, 25.0, 0..60);
        let served = scenario.run(100).served(80..100);
        assert!((29.5..=30.1).contains(&served), "{served}/s: {scenario:?}");
    }
}

#[test]
fn retry_after_is_provoked_so_rarely_that_it_costs_under_a_tenth() {
    for limit in [Limit::Bucket(10.0, 10.0), Limit::Fixed(10, 1)] {
        for scenario in Scenario::variants(limit) {
            let retry_after = Some(Duration::from_secs(1));
            for seconds in [0..60, 60..200] {
                assert_converges(
                    Scenario {
                        retry_after,
                        ..scenario
                    },
                    10.0,
                    seconds,
                );
            }
        }
    }
}

#[test]
fn a_known_limit_with_retry_after_is_tested_about_once_a_minute() {
    for scenario in Scenario::variants(Limit::Fixed(30, 1)) {
        let retry_after = Some(Duration::from_secs(1));
        let requests = Scenario {
            retry_after,
            ..scenario
        }
        .run(200);
        let is_paused = |second: &u64| requests.per_second(*second..second + 1, false) > 0.0;
        let pauses = (20..200).filter(is_paused).count();
        assert!((2..=4).contains(&pauses), "{pauses} pauses: {scenario:?}");
    }
}

#[test]
fn a_limit_that_rises_falls_or_returns_is_followed() {
    for (before, after) in [(30, 200), (200, 30), (0, 30)] {
        for scenario in Scenario::variants(Limit::Fixed(before, 1)) {
            let later = Some(Limit::Fixed(after, 1));
            assert_converges(Scenario { later, ..scenario }, after.into(), 80..110);
        }
    }
}

#[test]
fn stray_rejections_do_not_slow_sending_down() {
    for scenario in Scenario::variants(Limit::Random(0.01)) {
        assert_converges(scenario, (5 * SLOTS * scenario.workers) as f64, 0..30);
    }
}

#[test]
fn a_provider_that_rejects_everything_gets_under_one_request_per_second_and_worker() {
    for scenario in Scenario::variants(Limit::Random(1.0)) {
        let rejected = scenario.run(30).per_second(5..30, false);
        assert!(
            rejected > 0.0 && rejected < scenario.workers as f64,
            "{rejected}/s: {scenario:?}"
        );
    }
}
