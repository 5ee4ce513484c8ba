//! Single decisions of the rate controller.

use std::time::Duration;

use super::{RateControl, SYNC_EVERY, Sample};

fn next(control: RateControl, served: u32, throttled: u32, seconds: u64) -> Option<RateControl> {
    let sample = Sample {
        requests: served + throttled,
        throttled,
        served,
    };
    control.next(sample, Duration::from_secs(seconds), Duration::ZERO, None)
}

fn learned(rate: u32, tested_rate: Option<f64>) -> RateControl {
    RateControl {
        rate: Some(rate.into()),
        peak: 60.0,
        tested_rate,
        ..RateControl::default()
    }
}

/// The state after one rejection while `rate` is used fully.
fn after_rejection(rate: u32, tested_rate: Option<f64>) -> RateControl {
    next(learned(rate, tested_rate), rate - 1, 1, 1).expect("a whole sample")
}

#[test]
fn a_first_burst_across_two_windows_does_not_double_the_estimate() {
    let next = |control: RateControl, requests, throttled, served| {
        let sample = Sample {
            requests,
            throttled,
            served,
        };
        let next = control.next(sample, Duration::from_millis(750), SYNC_EVERY, None);
        next.expect("a pause ends the sample")
    };
    let control = next(next(RateControl::default(), 0, 0, 60), 65, 35, 30);
    assert_eq!(control.rate.map(f64::round), Some(29.0));
}

#[test]
fn rejections_lower_a_rate_only_if_the_requests_kept_to_it() {
    let slow_start = RateControl {
        rate: Some(2.0),
        step: 1.0,
        congested: true,
        ..RateControl::default()
    };
    let after = |served, throttled, seconds| {
        let next = next(slow_start, served, throttled, seconds).expect("a whole sample");
        (next.rate.is_some_and(|rate| rate < 2.0), next.step < 1.0)
    };
    assert_eq!(after(8, 4, 1), (false, false), "a late worker's burst");
    assert_eq!(
        after(0, 40, 1),
        (false, false),
        "a burst that is rejected whole"
    );
    assert_eq!(
        after(3, 3, 3),
        (true, true),
        "half of the rate gets through"
    );
    assert_eq!(
        after(3, 3, 2),
        (true, true),
        "a late report adds two requests"
    );
}

#[test]
fn a_few_bunched_requests_do_not_cut_a_low_rate_to_a_quarter() {
    let rate_after = |rate, served, throttled, seconds| {
        let control = RateControl {
            congested: true,
            ..learned(rate, None)
        };
        next(control, served, throttled, seconds).and_then(|it| it.rate)
    };
    assert_eq!(rate_after(1, 1, 3, 1), Some(1.0), "bunched");
    assert_eq!(rate_after(1, 0, 3, 1), Some(1.0), "bunched, none served");
    assert_eq!(rate_after(1, 0, 4, 4), Some(0.25), "evenly spaced");
    assert_eq!(rate_after(40, 2, 38, 1), Some(10.0), "a full sample");
}

#[test]
fn a_low_rate_rises_after_a_few_requests_only_while_its_limit_is_roughly_known() {
    let requests_until_increase = |step| {
        let control = RateControl {
            step,
            ..learned(1, None)
        };
        (1..).find(|&served| next(control, served, 0, served.into()).is_some())
    };
    assert_eq!(
        [1.0, 0.125, 0.05, 0.01].map(requests_until_increase),
        [2, 3, 5, 15].map(Some)
    );
}

#[test]
fn a_sample_with_a_few_rejections_continues_until_it_is_significant() {
    let rate_after = |requests, throttled, seconds| {
        let sample = Sample {
            requests,
            throttled,
            served: requests - throttled,
        };
        let elapsed = Duration::from_secs(seconds);
        let next = RateControl::default().next(sample, elapsed, Duration::ZERO, None);
        next.map(|next| next.rate)
    };
    assert_eq!(rate_after(22, 2, 2), None);
    assert_eq!(rate_after(33, 3, 3), Some(Some(10.0)));
    assert_eq!(rate_after(62, 2, 6), Some(None));
}

#[test]
fn a_new_rate_is_put_on_trial_although_it_has_not_sunk() {
    let mut control = RateControl {
        peak: 0.1,
        ..RateControl::default()
    };
    let rates = [5, 5, 1, 0, 1].map(|throttled| {
        let sample = Sample {
            requests: 22 + throttled,
            throttled,
            served: 22,
        };
        let next = control.next(sample, Duration::from_secs(1), Duration::ZERO, None);
        control = next.expect("a whole sample");
        control.rate.map(f64::round)
    });
    assert_eq!(rates, [None, Some(22.0), Some(21.0), Some(22.0), None]);
    assert!(control.is_on_trial());
}

#[test]
fn a_rate_is_restored_after_its_trial_unless_more_got_through() {
    let trial = after_rejection(22, None);
    assert_eq!((trial.rate, trial.tested_rate), (None, Some(22.0)));
    let rate_after =
        |served, throttled, seconds| next(trial, served, throttled, seconds).map(|it| it.rate);
    assert_eq!(rate_after(30, 0, 1), None, "too early");
    assert_eq!(rate_after(120, 2, 4), Some(None));
    assert_eq!(rate_after(90, 2, 4), Some(Some(22.0)));
    assert_eq!(rate_after(0, 0, 4), Some(Some(22.0)));
    assert_eq!(rate_after(30, 10, 1), Some(Some(22.0)));

    let is_repeated = |served| {
        let restored = next(next(trial, served, 0, 4)?, 22, 0, 1)?;
        Some(next(restored, 21, 1, 1)?.is_on_trial())
    };
    assert_eq!(is_repeated(90), Some(false));
    assert_eq!(is_repeated(10), Some(true), "too little traffic to tell");
}

#[test]
fn a_rate_limit_does_not_pass_a_trial_by_requests_in_flight_or_with_rejections() {
    for (requests, throttled, served) in [(140, 2, 123), (140, 5, 135)] {
        let sample = Sample {
            requests,
            throttled,
            served,
        };
        let next =
            after_rejection(30, None).next(sample, Duration::from_secs(4), Duration::ZERO, None);
        assert_eq!(next.map(|it| it.rate), Some(Some(30.0)), "{sample:?}");
    }
}

#[test]
fn a_rate_that_had_overshot_gets_another_trial_only_far_from_what_was_served() {
    let restored = next(after_rejection(38, None), 120, 4, 4).expect("a whole trial");
    assert_eq!(restored.rate, Some(38.0));
    let trials =
        [24, 30, 38, 70].map(|rate| after_rejection(rate, restored.tested_rate).is_on_trial());
    assert_eq!(trials, [true, false, false, true]);
}

#[test]
fn a_rate_that_is_far_too_high_is_lowered_instead_of_put_on_trial() {
    for throttled in [6, 24] {
        let rate = next(learned(54, None), 30, throttled, 1).and_then(|it| it.rate);
        assert_eq!(rate.map(f64::round), Some(52.0));
    }
}

#[test]
fn a_trial_with_both_a_gain_and_rejections_confirms_nothing() {
    let restored = next(after_rejection(22, None), 120, 3, 4).expect("a whole trial");
    assert_eq!((restored.rate, restored.tested_rate), (Some(22.0), None));
}

#[test]
fn failed_requests_count_towards_the_gain_of_a_trial_but_retry_after_cancels_it() {
    let sample = Sample {
        requests: 120,
        throttled: 1,
        served: 70,
    };
    let rates = [Duration::ZERO, SYNC_EVERY].map(|pause| {
        let next = after_rejection(22, None).next(sample, Duration::from_secs(4), pause, None);
        next.expect("a whole trial").rate
    });
    assert_eq!(rates, [None, Some(22.0)]);
}

#[test]
fn a_rate_just_below_the_configured_one_gets_no_trial() {
    let sample = Sample {
        requests: 30,
        throttled: 1,
        served: 29,
    };
    let trials = [31.0, 40.0].map(|ceiling| {
        let next = learned(30, None).next(
            sample,
            Duration::from_secs(1),
            Duration::ZERO,
            Some(ceiling),
        );
        next.expect("a whole sample").is_on_trial()
    });
    assert_eq!(trials, [false, true]);
}

#[test]
fn a_rate_that_was_learned_from_retry_after_needs_no_trial() {
    let sample = Sample {
        requests: 40,
        throttled: 10,
        served: 30,
    };
    let control = RateControl::default().next(sample, Duration::from_secs(1), SYNC_EVERY, None);
    let tested_rate = control.expect("a pause ends the sample").tested_rate;
    assert!(!after_rejection(30, tested_rate).is_on_trial());
}
