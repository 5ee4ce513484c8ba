//! When a provider becomes available again.

use super::*;
use nuncio_domain::send::breaker::RECEIPT_WAIT;
use nuncio_domain::stored_text::RECEIPT_DETAIL;
use nuncio_ledger::availability::breakers::UnavailableProvider;

#[test]
fn an_accepted_probe_is_not_enough_for_a_provider_that_refuses_the_account_in_receipts() {
    let now = Instant::now();
    let trip = Trip {
        cause: TripCause::Account,
        times: 1,
        until: now,
        probed_until: now,
        reported: true,
        early_probe: None,
    };
    let mut state = BreakerState {
        trip: Some(trip),
        ..BreakerState::default()
    };
    let permit = BreakerPermit {
        issued: now,
        epoch: 0,
        is_early: false,
        probe_ends: Some(now + Duration::from_mins(1)),
    };
    let accepted = Outcome::Accepted {
        provider_id: None,
        already: false,
    };
    let change = state.record(permit, &accepted, &Schedule::DEFAULT);
    let Some(BreakerTransition::Tripped { trip, pause }) = change else {
        panic!("the provider became available");
    };
    assert_eq!((trip.times, pause), (2, RECEIPT_WAIT));
    assert_eq!(state.availability().0, Availability::Unavailable);
    // It then becomes available without another probe, and the next message clears the trip.
    assert!(!trip.cause.needs_probe());
    let permit = BreakerPermit {
        issued: now,
        epoch: 1,
        is_early: false,
        probe_ends: None,
    };
    let change = state.record(permit, &accepted, &Schedule::DEFAULT);
    assert!(matches!(
        change,
        Some(BreakerTransition::Recovered { times: 2 })
    ));
}

#[test]
fn a_late_acceptance_ends_only_a_trip_for_failures() {
    let accepted = Outcome::Accepted {
        provider_id: None,
        already: false,
    };
    for cause in TripCause::ALL {
        let mut state = BreakerState::default();
        state.change(Some(stored_trip(cause, "timeout")));
        let permit = state.late_permit(Instant::now());
        state.record(permit, &accepted, &Schedule::DEFAULT);
        assert_eq!(state.trip.is_none(), cause == TripCause::Failing, "{cause}");
    }
}

#[test]
fn the_stored_detail_depends_on_the_cause_and_never_quotes_the_provider() {
    for (cause, text, stored) in [
        (NotSent::RefusalRun, "HTTP 400: no", "repeated refusals"),
        (NotSent::Account, "repeated refusals", "account_refused"),
        (NotSent::Account, "HTTP 401: bad key", "HTTP 401"),
        (NotSent::Account, "SMTP login of ann: no", "account_refused"),
        (NotSent::Throttled, "HTTP 429: slow down", "throttled"),
    ] {
        let outcome = Outcome::NotSent {
            cause,
            retry_after: None,
            text: text.into(),
        };
        assert_eq!(detail(&outcome), stored, "{text}");
    }
}

fn stored_trip(cause: TripCause, detail: &str) -> Trip {
    let since = chrono::DateTime::UNIX_EPOCH;
    let row = UnavailableProvider {
        provider: "sms".into(),
        cause,
        detail: detail.into(),
        since,
        times: 7,
        pause_left: Duration::from_mins(1),
        probe_left: Duration::ZERO,
        probed_at: None,
        now: since,
    };
    Trip::read(&row, Instant::now())
}

#[test]
fn throttling_allows_no_early_probe() {
    for (cause, detail, expected) in [
        (TripCause::Failing, "timeout", true),
        (TripCause::Account, "HTTP 401", true),
        (TripCause::Account, RECEIPT_DETAIL, true),
        (TripCause::Throttled, "accepted", true),
        (TripCause::Throttled, "throttled", false),
    ] {
        assert_eq!(
            stored_trip(cause, detail).early_probe.is_some(),
            expected,
            "{detail}"
        );
    }
}

#[test]
fn an_early_probe_ends_a_pause_unless_receipts_caused_it_and_only_retry_after_prolongs_one() {
    let accepted = Outcome::Accepted {
        provider_id: None,
        already: false,
    };
    let failed = |cause| Outcome::NotSent {
        cause,
        retry_after: Some(Duration::from_secs(90)),
        text: String::new(),
    };
    for (cause, detail, outcome, trips) in [
        (TripCause::Failing, "timeout", &accepted, None),
        (TripCause::Account, RECEIPT_DETAIL, &accepted, Some(7)),
        (TripCause::Throttled, label(&accepted), &accepted, Some(7)),
        (
            TripCause::Failing,
            "timeout",
            &failed(NotSent::Unreachable),
            Some(7),
        ),
        (
            TripCause::Account,
            "HTTP 401",
            &failed(NotSent::Account),
            Some(7),
        ),
        (
            TripCause::Failing,
            "timeout",
            &failed(NotSent::Throttled),
            Some(8),
        ),
    ] {
        let mut state = BreakerState {
            trip: Some(stored_trip(cause, detail)),
            ..BreakerState::default()
        };
        let permit = BreakerPermit {
            issued: Instant::now(),
            epoch: 0,
            probe_ends: None,
            is_early: true,
        };
        for _ in 0..30 {
            state.record(permit, outcome, &Schedule::DEFAULT);
        }
        assert_eq!(state.trip.map(|it| it.times), trips, "{detail} {outcome:?}");
    }
}
