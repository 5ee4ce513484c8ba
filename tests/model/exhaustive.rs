//! Without mutations, every property holds in every reachable state.

use nuncio::domain::evidence::controls::AbsenceTrust::{Always, Checked, Never};
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};

use crate::check::check;
use crate::scenario::{Assumption, Deduplication, Log, LogFault, Scenario};

const POLICIES: [Policy; 2] = [AtMostOnce, AtLeastOnce];
const MEMORIES: [Deduplication; 3] = [
    Deduplication::Nothing,
    Deduplication::Replay,
    Deduplication::Tombstone,
];
const LOGS: [Log; 3] = [Log::Nothing, Log::ByReference, Log::ByRecipient];

/// The fault budget of one behaviour. `MODEL_FAULTS=3` takes minutes in an optimised build.
fn faults() -> u8 {
    let configured = std::env::var("MODEL_FAULTS").ok();
    configured.map_or(2, |text| text.parse().unwrap_or(2))
}

fn assert_all_hold(scenarios: impl IntoIterator<Item = Scenario>) {
    let mut sum = 0;
    for scenario in scenarios {
        let scenario = Scenario {
            faults: faults(),
            ..scenario
        };
        let report = check(&scenario, None);
        println!(
            "{scenario}: {} states, {} steps deep, {:.1?}",
            report.states, report.depth, report.took
        );
        if let Some((name, trace)) = report.violations.first() {
            panic!("{scenario}: violated \"{name}\":\n{trace}");
        }
        assert!(
            report.can_be_sent,
            "{scenario}: the message can never be sent"
        );
        sum += report.states;
    }
    println!("{sum} states in total");
}

fn scenarios(change: impl Fn(Scenario) -> Option<Scenario>) -> Vec<Scenario> {
    let mut all = Vec::new();
    for policy in POLICIES {
        for dedupe in MEMORIES {
            for log in LOGS {
                all.extend(change(Scenario::new(policy, dedupe, log)));
            }
        }
    }
    all
}

#[test]
fn every_property_holds_for_every_policy_and_provider() {
    assert_all_hold(scenarios(Some));
}

#[test]
fn every_property_holds_with_expiry() {
    assert_all_hold(scenarios(|scenario| {
        (scenario.dedupe != Deduplication::Tombstone).then_some(Scenario {
            may_expire: true,
            redeliveries: 0,
            ..scenario
        })
    }));
}

#[test]
fn every_property_holds_when_the_configuration_may_change() {
    assert_all_hold(scenarios(|scenario| {
        (scenario.log != Log::ByRecipient).then_some(Scenario {
            may_change: true,
            redeliveries: 0,
            ..scenario
        })
    }));
}

#[test]
fn every_property_holds_with_limited_log_retention() {
    assert_all_hold(scenarios(|scenario| {
        (scenario.log != Log::Nothing && scenario.dedupe == Deduplication::Nothing).then_some(
            Scenario {
                retention: Some(3),
                redeliveries: 0,
                ..scenario
            },
        )
    }));
}

#[test]
fn every_property_holds_when_the_log_misbehaves_or_its_scope_changes() {
    let faults = [LogFault::Blind, LogFault::Late, LogFault::Forgetful];
    for log_fault in faults.map(Some).into_iter().chain([None]) {
        assert_all_hold(scenarios(|scenario| {
            (scenario.log == Log::ByReference && scenario.dedupe != Deduplication::Tombstone)
                .then_some(Scenario {
                    log_fault,
                    may_change: log_fault.is_none(),
                    changes_scope: log_fault.is_none(),
                    redeliveries: 0,
                    ..scenario
                })
        }));
    }
}

#[test]
fn every_property_holds_in_an_incident_that_delays_the_log_and_withholds_controls() {
    assert_all_hold(scenarios(|scenario| {
        (scenario.log == Log::ByReference && scenario.dedupe != Deduplication::Tombstone).then_some(
            Scenario {
                log_fault: Some(LogFault::Incident),
                may_expire: true,
                redeliveries: 0,
                ..scenario
            },
        )
    }));
}

#[test]
fn every_property_holds_on_a_quiet_account_with_each_trust_absence() {
    for trust_absence in [Checked, Always, Never] {
        assert_all_hold(POLICIES.map(|policy| Scenario {
            trust_absence,
            may_be_quiet: true,
            reliable_evidence: trust_absence == Always,
            violated: (trust_absence == Never).then_some(Assumption::LogSettles),
            redeliveries: 0,
            ..Scenario::new(policy, Deduplication::Nothing, Log::ByReference)
        }));
    }
}

#[test]
fn every_property_holds_with_operator_decisions() {
    assert_all_hold(scenarios(|scenario| {
        (scenario.dedupe != Deduplication::Tombstone).then_some(Scenario {
            operator_actions: 1,
            redeliveries: 0,
            ..scenario
        })
    }));
}

#[test]
fn every_property_holds_when_the_duplicate_limit_is_reached_first() {
    assert_all_hold(scenarios(|scenario| {
        (scenario.policy == AtLeastOnce && scenario.dedupe != Deduplication::Tombstone).then_some(
            Scenario {
                max_possible_duplicates: 1,
                max_sends: 4,
                redeliveries: 0,
                ..scenario
            },
        )
    }));
}

#[test]
fn every_property_holds_with_unclassified_responses() {
    assert_all_hold(scenarios(|scenario| {
        Some(Scenario {
            unclassified: true,
            redeliveries: 0,
            ..scenario
        })
    }));
}

#[test]
fn every_property_holds_with_unclassified_responses_and_a_spare() {
    assert_all_hold(scenarios(|scenario| {
        (scenario.dedupe != Deduplication::Tombstone && scenario.log == Log::Nothing).then_some(
            Scenario {
                unclassified: true,
                fails_over: true,
                redeliveries: 0,
                ..scenario
            },
        )
    }));
}

#[test]
fn delivery_is_exactly_once_when_evidence_is_available() {
    assert_all_hold(scenarios(|scenario| {
        let evidence =
            scenario.dedupe != Deduplication::Nothing || scenario.log == Log::ByReference;
        (evidence && scenario.log != Log::ByRecipient).then_some(Scenario {
            window: None,
            reliable_evidence: true,
            redeliveries: 0,
            ..scenario
        })
    }));
}

#[test]
fn every_property_holds_with_logged_refusals() {
    for fails_over in [false, true] {
        assert_all_hold(scenarios(|scenario| {
            (scenario.dedupe == Deduplication::Nothing && scenario.log != Log::Nothing).then_some(
                Scenario {
                    logs_refusals: true,
                    fails_over,
                    deadline: fails_over.then_some(1),
                    redeliveries: 0,
                    ..scenario
                },
            )
        }));
    }
}

#[test]
fn every_property_holds_with_failover() {
    assert_all_hold(scenarios(|scenario| {
        (scenario.dedupe != Deduplication::Tombstone).then_some(Scenario {
            fails_over: true,
            has_limited_spare: true,
            redeliveries: 0,
            ..scenario
        })
    }));
}

#[test]
fn every_property_holds_with_a_deadline_alone_and_with_a_spare_beside_the_previous_release() {
    for fails_over in [false, true] {
        assert_all_hold(scenarios(|scenario| {
            (scenario.policy == AtLeastOnce && scenario.dedupe != Deduplication::Tombstone)
                .then_some(Scenario {
                    deadline: Some(1),
                    fails_over,
                    may_pause: !fails_over,
                    may_recover: !fails_over,
                    max_sends: 3,
                    redeliveries: 0,
                    ..scenario
                })
        }));
    }
}

#[test]
fn every_property_holds_with_a_listed_resend_and_while_the_api_is_down() {
    // The second resend is the last, the last but one, or too early to be held.
    for (held_until, max_possible_duplicates) in
        [(None, 2), (Some(5), 2), (Some(5), 3), (Some(5), 4)]
    {
        assert_all_hold(scenarios(|scenario| {
            (scenario.policy == AtLeastOnce && scenario.dedupe == Deduplication::Nothing).then_some(
                Scenario {
                    deadline: Some(1),
                    again_at: Some(2),
                    held_until,
                    max_possible_duplicates,
                    may_recover: true,
                    max_sends: 3,
                    redeliveries: 0,
                    ..scenario
                },
            )
        }));
    }
}

#[test]
fn every_property_holds_with_a_quick_resend() {
    assert_all_hold(scenarios(|scenario| {
        // Without a log, the model's first resend is immediate anyway.
        (scenario.policy == AtLeastOnce
            && scenario.dedupe == Deduplication::Nothing
            && scenario.log != Log::Nothing)
            .then_some(Scenario {
                after_error: Some(1),
                deadline: Some(2),
                max_possible_duplicates: 1,
                max_sends: 4,
                may_pause: true,
                redeliveries: 0,
                ..scenario
            })
    }));
}

#[test]
fn every_property_holds_with_operator_decisions_and_failover() {
    assert_all_hold(scenarios(|scenario| {
        (scenario.dedupe == Deduplication::Nothing).then_some(Scenario {
            fails_over: true,
            operator_actions: 1,
            redeliveries: 0,
            ..scenario
        })
    }));
}

#[test]
fn every_property_holds_when_the_channel_may_move_to_another_provider() {
    assert_all_hold(scenarios(|scenario| {
        (scenario.dedupe != Deduplication::Tombstone).then_some(Scenario {
            may_move: true,
            redeliveries: 0,
            ..scenario
        })
    }));
}

#[test]
fn every_property_holds_with_opt_outs_and_pauses() {
    assert_all_hold(scenarios(|scenario| {
        (scenario.dedupe != Deduplication::Tombstone && scenario.log != Log::ByRecipient).then_some(
            Scenario {
                may_opt_out: true,
                may_pause: true,
                redeliveries: 0,
                ..scenario
            },
        )
    }));
}

#[test]
fn every_property_holds_with_latest_only_and_a_spare() {
    let codes = |dedupe, log| Scenario {
        latest_only: true,
        fails_over: true,
        redeliveries: 0,
        ..Scenario::new(AtLeastOnce, dedupe, log)
    };
    assert_all_hold([
        Scenario {
            deadline: Some(1),
            may_expire: true,
            ..codes(Deduplication::Replay, Log::ByReference)
        },
        Scenario {
            operator_actions: 1,
            has_limited_spare: true,
            ..codes(Deduplication::Nothing, Log::Nothing)
        },
        Scenario {
            policy: AtMostOnce,
            may_restore: true,
            ..codes(Deduplication::Nothing, Log::ByReference)
        },
        Scenario {
            may_restore: true,
            ..codes(Deduplication::Nothing, Log::ByRecipient)
        },
    ]);
}

#[test]
fn every_property_holds_with_a_deadline_after_a_gap() {
    let cases = [
        (AtLeastOnce, Deduplication::Nothing, Log::ByRecipient),
        (AtLeastOnce, Deduplication::Replay, Log::ByReference),
        (AtMostOnce, Deduplication::Nothing, Log::ByReference),
    ];
    assert_all_hold(cases.map(|(policy, dedupe, log)| Scenario {
        may_restore: true,
        deadline: Some(1),
        fails_over: true,
        redeliveries: 0,
        ..Scenario::new(policy, dedupe, log)
    }));
}

#[test]
fn every_property_holds_when_the_ledger_may_be_restored() {
    assert_all_hold(scenarios(|scenario| {
        let is_extreme = matches!(
            (scenario.dedupe, scenario.log),
            (Deduplication::Nothing, Log::Nothing) | (Deduplication::Replay, Log::ByReference)
        );
        is_extreme.then_some(Scenario {
            may_restore: true,
            fails_over: true,
            may_change: true,
            may_opt_out: true,
            redeliveries: 0,
            ..scenario
        })
    }));
}

#[test]
fn every_property_holds_when_the_logs_are_listed_after_a_restore() {
    let edits: [fn(&mut Scenario); _] = [
        |_| {},
        |it| (it.log, it.may_expire) = (Log::ByRecipient, true),
        |it| it.dedupe = Deduplication::Replay,
        |it| (it.policy, it.resends_absent) = (AtMostOnce, true),
        |it| it.deadline = Some(1),
        |it| (it.deadline, it.log) = (Some(1), Log::ByRecipient),
    ];
    assert_all_hold(edits.map(Scenario::listing_gap));
}

#[test]
fn resending_what_a_listing_lacks_keeps_every_property() {
    let edits: [fn(&mut Scenario); _] = [
        |it| (it.operator_actions, it.max_sends) = (1, 2),
        |it| (it.policy, it.max_possible_duplicates) = (AtLeastOnce, 1),
        |it| (it.policy, it.max_possible_duplicates, it.is_absent_extra) = (AtLeastOnce, 1, true),
        |it| {
            (it.policy, it.is_absent_extra) = (AtLeastOnce, true);
            (it.deadline, it.again_at) = (Some(1), Some(2));
        },
        |it| (it.may_expire, it.may_opt_out, it.may_pause) = (true, true, true),
        |it| it.may_restore = true,
        |it| it.unclassified = true,
        |it| (it.may_change, it.changes_scope) = (true, true),
        |it| it.log_fault = Some(LogFault::Late),
        |it| (it.log, it.log_fault) = (Log::ByReference, Some(LogFault::Incident)),
        |it| it.dedupe = Deduplication::Replay,
    ];
    assert_all_hold(edits.map(Scenario::resending_absent));
}
