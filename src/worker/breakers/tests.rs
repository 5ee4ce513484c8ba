//! When a provider becomes available again.

use super::*;
use crate::domain::send::breaker::RECEIPT_WAIT;

#[test]
fn an_accepted_probe_is_not_enough_for_a_provider_that_refuses_the_account_in_receipts() {
    let now = Instant::now();
    let trip = Trip {
        cause: TripCause::Account,
        times: 1,
        until: now,
        probed_until: now,
        reported: true,
    };
    let mut state = BreakerState {
        trip: Some(trip),
        ..BreakerState::default()
    };
    let permit = BreakerPermit {
        issued: now,
        epoch: 0,
        probe_ends: Some(now + Duration::from_secs(60)),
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
        probe_ends: None,
    };
    let change = state.record(permit, &accepted, &Schedule::DEFAULT);
    assert!(matches!(
        change,
        Some(BreakerTransition::Recovered { times: 2 })
    ));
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
