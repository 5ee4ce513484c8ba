//! The choice of a provider, as tables.

use super::*;
use crate::send::avoidance::ROUTE_PENALTY;

const UP: ProviderCandidate = ProviderCandidate::HEALTHY;
const DOWN: ProviderCandidate = ProviderCandidate {
    availability: Availability::Unavailable,
    ..UP
};
const PROBE: ProviderCandidate = ProviderCandidate {
    availability: Availability::ProbeDue,
    ..UP
};
const AVOIDED: ProviderCandidate = ProviderCandidate { penalty: 2, ..UP };
const TRIAL: ProviderCandidate = ProviderCandidate {
    penalty: TRIAL_PENALTY,
    is_trial_due: true,
    ..UP
};
const FOREIGN: ProviderCandidate = ProviderCandidate {
    serves: false,
    ..UP
};
const REFUSED: ProviderCandidate = ProviderCandidate {
    has_refused: true,
    ..UP
};

const CRASHED: Resend = Resend {
    is_counted: true,
    is_pinned: false,
    follows_failure: false,
    is_deduplicated: false,
};
const FAILED: Resend = Resend {
    follows_failure: true,
    ..CRASHED
};
const PINNED: Resend = Resend {
    is_pinned: true,
    ..FAILED
};

fn claim(providers: &[ProviderCandidate], row: Binding, has_trial: bool) -> usize {
    let choice = Candidates(providers).for_claim(row);
    choice.alternatives(has_trial).next().unwrap_or(choice.own)
}

fn attempt(providers: &[ProviderCandidate], provider: usize, in_doubt: bool) -> Attempt {
    Attempt {
        number: 1,
        sends: 1,
        max_sends: 3,
        in_doubt,
        provider,
        another: Candidates(providers).spares(provider).first().copied(),
    }
}

fn fail(
    providers: &[ProviderCandidate],
    at: usize,
    resend: Option<Resend>,
    cause: NotSent,
) -> Change {
    Candidates(providers).after_attempt(
        attempt(providers, at, resend.is_some()),
        resend.unwrap_or_default(),
        &Outcome::not_sent(cause, String::new()),
        &Schedule::DEFAULT,
        1.0,
    )
}

#[test]
fn a_new_notification_goes_to_the_first_usable_provider_that_is_avoided_least() {
    for (providers, expected) in [
        ([UP, UP], Some(0)),
        ([PROBE, UP], Some(0)),
        ([FOREIGN, AVOIDED], Some(1)),
        ([TRIAL, UP], Some(1)),
        ([AVOIDED, TRIAL], Some(1)),
        ([AVOIDED, DOWN], Some(0)),
        ([DOWN, FOREIGN], None),
    ] {
        assert_eq!(Candidates(&providers).for_new(), expected, "{providers:?}");
    }
}

#[test]
fn a_retry_leaves_an_avoided_provider_unless_it_is_the_trial_or_the_last_resort() {
    // Without the trial, and with it.
    for (providers, turn, is_routed, expected) in [
        ([UP, UP], Some(1), false, [1, 1]),
        ([UP, DOWN], Some(1), false, [0, 0]),
        ([AVOIDED, UP], Some(0), false, [1, 1]),
        ([AVOIDED, REFUSED], Some(0), false, [0, 0]),
        ([TRIAL, UP], None, false, [1, 0]),
        ([TRIAL, UP], Some(1), false, [1, 0]),
        ([UP, TRIAL], Some(1), false, [0, 0]),
        ([UP, TRIAL], Some(1), true, [1, 1]),
        ([FOREIGN, DOWN], Some(0), false, [1, 1]),
    ] {
        let row = Binding {
            turn,
            resend: None,
            is_routed,
        };
        let chosen = [false, true].map(|has_trial| claim(&providers, row, has_trial));
        assert_eq!(chosen, expected, "{providers:?} {row:?}");
    }
}

#[test]
fn a_resend_moves_only_if_it_is_counted_and_unpinned_and_a_spare_is_better() {
    for (providers, resend, expected) in [
        (&[UP, UP][..], FAILED, 1),
        (&[UP, UP], CRASHED, 0),
        (&[DOWN, UP], CRASHED, 1),
        (&[DOWN, UP], PINNED, 0),
        (&[DOWN, UP], Resend::default(), 0),
        (&[UP, TRIAL], FAILED, 0),
        (&[TRIAL, UP], CRASHED, 1),
        (&[AVOIDED, TRIAL], FAILED, 1),
        (&[AVOIDED, TRIAL, UP], FAILED, 2),
        (&[DOWN, AVOIDED, PROBE, REFUSED, FOREIGN], FAILED, 0),
    ] {
        let row = Binding {
            turn: Some(0),
            resend: Some(resend),
            is_routed: false,
        };
        assert_eq!(
            claim(providers, row, true),
            expected,
            "{providers:?} {resend:?}"
        );
    }
}

#[test]
fn failover_uses_an_avoided_provider_only_after_a_refusal_or_if_it_passes_its_tests() {
    use NotSent::{Throttled, Unattributed, Unreachable};
    for (providers, at, resend, cause, expected) in [
        (&[UP, DOWN, UP][..], 0, None, Throttled, Some(2)),
        (&[FOREIGN, UP, UP], 2, None, Throttled, Some(1)),
        (&[AVOIDED, UP], 1, None, Unreachable, None),
        (&[AVOIDED, UP], 1, None, Unattributed, Some(0)),
        (&[TRIAL, UP], 1, None, Throttled, None),
        (&[TRIAL, UP], 1, None, Unreachable, Some(0)),
        (&[UP, UP], 0, Some(FAILED), Unreachable, Some(1)),
        (&[UP, UP], 0, Some(PINNED), Unreachable, None),
        (&[UP, AVOIDED], 0, Some(FAILED), Unreachable, None),
        (&[UP, AVOIDED], 0, Some(FAILED), Unattributed, Some(1)),
    ] {
        let change = fail(providers, at, resend, cause);
        assert_eq!(change.next_provider, expected, "{providers:?} {cause:?}");
    }
    assert!(fail(&[TRIAL, UP], 1, None, Unreachable).routed);
}

#[test]
fn a_resend_leaves_a_provider_that_certainly_fails_for_one_that_passes_its_tests() {
    use NotSent::{NotProcessed, Throttled, Unreachable};
    let deduplicated = Resend {
        is_deduplicated: true,
        ..CRASHED
    };
    // It fails at provider 1. The result is the provider of its next claim.
    for (providers, resend, cause, expected) in [
        (&[TRIAL, UP][..], CRASHED, NotProcessed, 0),
        (&[TRIAL, UP], CRASHED, Unreachable, 0),
        (&[TRIAL, UP], CRASHED, Throttled, 1),
        (&[TRIAL, UP], PINNED, NotProcessed, 1),
        (&[TRIAL, UP], Resend::default(), NotProcessed, 1),
        (&[AVOIDED, UP], CRASHED, NotProcessed, 1),
        (&[TRIAL, UP, AVOIDED], CRASHED, NotProcessed, 0),
        (&[UP, UP, TRIAL], CRASHED, NotProcessed, 0),
        (&[UP, UP], deduplicated, NotProcessed, 0),
        (&[UP, UP], deduplicated, Unreachable, 1),
        (&[UP, AVOIDED], CRASHED, NotSent::Paused, 0),
    ] {
        let change = fail(providers, 1, Some(resend), cause);
        let row = Binding {
            turn: change.next_provider.or(Some(1)),
            resend: Some(resend),
            is_routed: change.routed,
        };
        let chosen = claim(providers, row, false);
        assert_eq!(chosen, expected, "{providers:?} {resend:?} {cause:?}");
    }
}

#[test]
fn a_resend_that_fails_as_a_probe_probes_the_other_provider_and_can_return() {
    use NotSent::{Account, NotProcessed, RefusalRun, Throttled, Unattributed, Unreachable};
    let deduplicated = Resend {
        is_deduplicated: true,
        ..CRASHED
    };
    let probe = |penalty| ProviderCandidate { penalty, ..PROBE };
    // Whether it moves from the first provider to the spare, and from the spare to the first.
    for (own, other, cause, expected) in [
        (DOWN, PROBE, NotProcessed, [true, true]),
        (PROBE, PROBE, Unreachable, [true, true]),
        (DOWN, PROBE, Throttled, [true, true]),
        (DOWN, PROBE, Account, [true, true]),
        (DOWN, PROBE, RefusalRun, [false, true]),
        (DOWN, PROBE, Unattributed, [false, true]),
        (DOWN, PROBE, NotSent::Unavailable, [false, false]),
        (UP, PROBE, NotProcessed, [false, false]),
        (DOWN, DOWN, NotProcessed, [false, false]),
        (DOWN, probe(TRIAL_PENALTY), Unreachable, [true, true]),
        (DOWN, probe(2), Unreachable, [false, false]),
        (DOWN, probe(TRIAL_PENALTY), Account, [true, true]),
        (DOWN, probe(2), Account, [false, false]),
        (DOWN, probe(2), Unattributed, [false, false]),
        (DOWN, probe(ROUTE_PENALTY), Account, [false, false]),
    ] {
        let moves = |resend| {
            [([own, other], 0), ([other, own], 1)]
                .map(|(providers, at)| fail(&providers, at, Some(resend), cause))
                .map(|change| change.next_provider.is_some())
        };
        for resend in [CRASHED, deduplicated] {
            assert_eq!(moves(resend), expected, "{own:?} {other:?} {cause:?}");
        }
        for resend in [PINNED, Resend::default()] {
            assert_eq!(moves(resend), [false; 2], "{resend:?} {cause:?}");
        }
    }
}

#[test]
fn a_row_backs_off_only_while_its_channel_claims_for_providers_that_it_cannot_use() {
    for (providers, resend, expected) in [
        ([DOWN, DOWN], None, false),
        ([DOWN, FOREIGN], None, true),
        ([DOWN, UP], Some(FAILED), false),
        ([DOWN, UP], Some(PINNED), true),
        ([DOWN, DOWN], Some(PINNED), false),
    ] {
        let backs_off = Candidates(&providers).must_back_off(
            attempt(&providers, 0, resend.is_some()),
            resend.unwrap_or_default(),
            providers.iter().any(ProviderCandidate::responds),
        );
        assert_eq!(backs_off, expected, "{providers:?} {resend:?}");
    }
}

#[test]
fn a_provider_stands_in_only_for_an_earlier_one_that_could_still_send_the_message() {
    for (providers, index, expected) in [
        (&[UP, UP][..], 0, false),
        (&[AVOIDED, UP], 1, true),
        (&[DOWN, UP], 1, true),
        (&[FOREIGN, UP, UP], 1, false),
        (&[REFUSED, UP], 1, false),
        (&[REFUSED, DOWN, UP], 2, true),
    ] {
        assert_eq!(
            Candidates(providers).is_stand_in(index),
            expected,
            "{providers:?}"
        );
    }
}

#[test]
fn an_account_limit_returns_the_message_under_a_new_key_with_its_doubt_and_count() {
    use crate::change::DoubtAfter;
    let deduplicated = Resend {
        is_deduplicated: true,
        ..CRASHED
    };
    for skipped in [UP, AVOIDED, PROBE, DOWN] {
        for resend in [None, Some(FAILED), Some(deduplicated)] {
            let change = fail(&[skipped, UP], 1, resend, NotSent::AccountLimit);
            assert_eq!(change.next_provider, Some(0), "{skipped:?} {resend:?}");
            assert!(change.new_key && change.uncounted && !change.possible_duplicate);
            assert_eq!(change.doubt == DoubtAfter::Kept, resend.is_some());
        }
    }
    let pinned = fail(&[UP, UP], 1, Some(PINNED), NotSent::AccountLimit);
    assert_eq!(pinned.next_provider, None);
}

#[test]
fn a_diverted_message_takes_the_next_healthy_provider_and_is_no_trial() {
    for (providers, failed, expected) in [
        (&[UP, UP][..], 0, (1, true)),
        (&[PROBE, UP], 0, (1, true)),
        (&[UP, UP], 1, (0, false)),
        (&[UP, UP, UP], 1, (2, true)),
        (&[UP, AVOIDED, UP], 0, (2, true)),
        (&[TRIAL, UP], 0, (1, false)),
        (&[AVOIDED, UP], 1, (1, false)),
        (&[UP, AVOIDED], 0, (0, false)),
        (&[UP, DOWN], 0, (0, false)),
        (&[UP, FOREIGN], 0, (0, false)),
    ] {
        let mut choice = Candidates(providers).for_claim(Binding::default());
        Candidates(providers).divert(&mut choice, failed);
        let chosen = choice.alternatives(true).next().unwrap_or(choice.own);
        let found = (chosen, choice.is_diversion(chosen));
        assert_eq!(found, expected, "{providers:?} after {failed}");
    }
}
