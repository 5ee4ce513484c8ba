//! The judge reports each violation, and accepts each documented exception.

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase::{
    self, Cancelled, Failed, Parked, Sent, Superseded, Suppressed, Unconfirmed,
};

use super::case::Case;
use super::history::CaseHistory;
use super::journal::{DAY, Fact, Millis, Timeline};
use super::outcome::{Outcome, RecordedRequest, RowState};
use super::workload::Message;
use crate::harness::World;
use crate::saved::History;

const COPY: Fact = request(true, false);
const NO_COPY: Fact = request(false, false);
const PAUSED: Fact = Fact::Paused { provider: None };

const fn request(sent: bool, is_new_scope: bool) -> Fact {
    Fact::Request {
        provider: 0,
        generation: 1,
        sent,
        is_new_scope,
    }
}

const fn resend(provider: usize) -> Fact {
    Fact::Request {
        provider,
        generation: 65_535,
        sent: true,
        is_new_scope: false,
    }
}

fn outcome(phase: Phase, facts: &[(Millis, Fact)]) -> Outcome {
    Outcome {
        message: Message::default(),
        ledger_history: Vec::new(),
        timeline: Timeline([facts, &[(9000, Fact::Reported(phase))][..]].concat()),
        row: RowState {
            phase: Some(phase),
            ..RowState::default()
        },
    }
}

/// One stream of messages with the same text, in a round that starts at midnight.
fn history(levels: &[&str], mut stream: Vec<Outcome>) -> CaseHistory {
    for (seq, outcome) in stream.iter_mut().enumerate() {
        outcome.message.seq = seq;
    }
    CaseHistory {
        channel: "c0".into(),
        case: Case::with(levels),
        start: 0,
        outcomes: stream,
    }
}

/// The rules that a stream violates. It passes through JSON, so every rule is also tested on a saved round.
fn judge_outcomes(levels: &[&str], stream: Vec<Outcome>) -> String {
    let json = serde_json::to_string(&history(levels, stream)).expect("JSON");
    let saved: CaseHistory = serde_json::from_str(&json).expect("a history");
    Vec::from_iter(saved.violations().into_iter().map(|it| it.rule)).join(", ")
}

fn judge(levels: &[&str], stream: &[(Phase, &[(Millis, Fact)])]) -> String {
    let outcomes = stream.iter().map(|(phase, facts)| outcome(*phase, facts));
    judge_outcomes(levels, outcomes.collect())
}

fn judge_sent(facts: &[(Millis, Fact)]) -> String {
    judge(&["at-least-once"], &[(Sent, facts)])
}

#[test]
fn a_second_copy_needs_a_count_or_a_resend() {
    assert_eq!(judge_sent(&[(0, COPY), (2, COPY)]), "uncounted duplicate");
    assert_eq!(
        judge_sent(&[(0, COPY), (1, Fact::Resending), (2, COPY)]),
        ""
    );
    let counted = [(0, COPY), (1, COPY), (2, Fact::LostCount(1))];
    assert_eq!(judge_sent(&counted), "");
    assert_eq!(
        judge(&["at-most-once"], &[(Sent, &counted)]),
        "uncounted duplicate"
    );
}

#[test]
fn a_move_in_doubt_needs_a_new_key_and_a_count_or_an_operator() {
    let uncounted = "uncounted move to another provider";
    let same_key = "send key in doubt used at another provider";
    let doubt = [NO_COPY, Fact::LeftInDoubt];
    let resent = [NO_COPY, Fact::LeftInDoubt, Fact::Resending];
    for (level, before, generation, counted, expected) in [
        ("at-most-once", &[NO_COPY][..], 1, 0, ""),
        ("replay", &doubt, 2, 1, uncounted),
        ("resend-absent", &doubt, 2, 1, ""),
        ("at-most-once", &resent, 2, 1, ""),
        ("log", &doubt, 1, 0, ""),
        ("at-least-once", &doubt, 2, 0, uncounted),
        ("at-least-once", &doubt, 2, 1, ""),
        ("at-least-once", &doubt, 1, 1, same_key),
        ("at-least-once", &[COPY], 1, 1, same_key),
    ] {
        let moved = Fact::Request {
            provider: 1,
            generation,
            sent: true,
            is_new_scope: false,
        };
        let facts: Vec<_> = (0..).zip([before, &[moved]].concat()).collect();
        let mut own = outcome(Sent, &facts);
        own.row.possible_duplicates = counted;
        assert_eq!(
            judge_outcomes(&[level], vec![own]),
            expected,
            "{level} {facts:?}"
        );
    }
}

#[test]
fn a_first_resend_waits_for_minutes_only_without_a_deadline() {
    let facts = [(0, NO_COPY), (1, Fact::AwaitsEvidence), (2, COPY)];
    assert_eq!(judge_sent(&facts), "");
    assert_eq!(
        judge(&["at-least-once", "deadline"], &[(Sent, &facts)]),
        "resend.within ignored"
    );
}

#[test]
fn one_message_more_than_per_recipient_allows_must_be_suppressed() {
    let sent = (Sent, &[(0, COPY)][..]);
    let suppressed = (Suppressed, &[][..]);
    let judge = |stream: &[_]| judge(&["per-recipient"], stream);
    assert_eq!(judge(&[sent, sent, sent, suppressed]), "");
    assert!(judge(&[sent; 4]).starts_with("over per_recipient"));
    assert_eq!(judge(&[sent, sent, suppressed]), "dropped without a rule");
}

#[test]
fn a_second_message_within_the_period_exceeds_per_stream() {
    for (second, expected) in [(2999, "over per_stream"), (3000, "")] {
        let stream = [(Sent, &[(0, COPY)][..]), (Sent, &[(second, COPY)][..])];
        assert_eq!(judge(&["latest", "per-stream"], &stream), expected);
    }
}

#[test]
fn a_stop_holds_unless_a_restore_lost_it() {
    for (stop, rule) in [
        (Fact::OptedOut, "request after opt-out"),
        (PAUSED, "request during pause"),
        (Fact::Stopped, "request after cancel"),
        (Fact::CancelRecorded(Phase::Sending), "request after cancel"),
        (Fact::CampaignStopped, "request after bulk cancel"),
        (Fact::Reported(Cancelled), "event or response says not sent"),
    ] {
        for (backup, expected) in [(5, ""), (15, rule)] {
            let facts = [
                (0, Fact::Submitted),
                (10, stop.clone()),
                (20, Fact::Restored { backup }),
                (4000, COPY),
            ];
            assert_eq!(judge_sent(&facts), expected);
        }
    }
}

#[test]
fn a_cancel_needs_a_record_which_also_forbids_an_operators_resend() {
    let forbidden = "request after cancel";
    for (cancel, resent_at, expected) in [
        (Fact::CancelRecorded(Failed), 30, forbidden),
        (Fact::CancelRecorded(Sent), 4000, forbidden),
        (Fact::CancelRecorded(Phase::Sending), 30, ""),
        (Fact::CancelUnrecorded, 30, "cancel not recorded"),
        // Only the record forbids an operator's resend.
        (Fact::CampaignStopped, 4000, ""),
    ] {
        let facts = [
            (0, NO_COPY),
            (10, cancel),
            (20, Fact::Reopening),
            (resent_at, COPY),
        ];
        assert_eq!(judge_sent(&facts), expected, "{facts:?}");
    }
}

#[test]
fn a_copy_that_was_cancelled_ahead_needs_a_cancel_but_no_event() {
    for (facts, expected) in [
        (vec![(0, Fact::MayEnd(Cancelled))], ""),
        (vec![], "dropped without a rule"),
        (
            vec![(0, Fact::MayEnd(Cancelled)), (1, COPY)],
            "phase says not sent",
        ),
    ] {
        let mut copy = outcome(Cancelled, &[]);
        (copy.timeline, copy.row.is_cancelled_ahead) = (Timeline(facts), true);
        assert_eq!(judge_outcomes(&[], vec![copy]), expected);
    }
}

#[test]
fn a_stall_extends_the_grace_period_by_its_length() {
    for (at, expected) in [(4000, ""), (4001, "request after opt-out")] {
        let facts = [
            (0, Fact::OptedOut),
            (800, Fact::Stalled { since: 300 }),
            (1000, Fact::Stalled { since: 0 }),
            (at, COPY),
        ];
        assert_eq!(judge_sent(&facts), expected);
    }
}

#[test]
fn a_request_may_follow_a_stop_by_one_statement_that_was_already_running() {
    let late = "request after opt-out";
    for (statements, request, expected) in [
        (&[(90, 5000)][..], 5100, ""),
        (&[], 5100, late),
        (&[(110, 5000)], 5100, late),
        (&[(90, 5000)], 8001, late),
        (&[(90, 2000), (2000, 5000)], 5100, late),
    ] {
        let mut facts = vec![(100, Fact::OptedOut)];
        facts.extend(
            statements
                .iter()
                .map(|&(since, end)| (end, Fact::SlowStatement { since })),
        );
        facts.push((request, COPY));
        assert_eq!(judge_sent(&facts), expected, "{facts:?}");
    }
}

#[test]
fn a_restore_excuses_no_discrepancy_but_a_lost_count() {
    for (kind, expected) in [
        ("uncounted_copies", ""),
        ("missing", "false discrepancy"),
        ("contradicted", "false discrepancy"),
    ] {
        let facts = [
            (0, COPY),
            (1, Fact::Restored { backup: 0 }),
            (2, Fact::Discrepancy(kind.into())),
        ];
        assert_eq!(judge_sent(&facts), expected);
    }
}

#[tokio::test]
async fn a_failed_round_is_saved_with_its_logs_and_ledger_and_gets_the_same_verdict_again() {
    let (world, mut round) = (World::new().await, History::default());
    std::fs::write(world.folder().join("1-run.log"), "ready").unwrap();
    round
        .cases
        .push(history(&[], vec![outcome(Sent, &[(0, COPY)])]));
    assert_eq!(round.save_if_failed("example", &world, "").await, None);

    round.cases.push(history(&[], vec![outcome(Sent, &[])]));
    round.record_panic(&"a worker exited");
    let directory = round
        .save_if_failed("example", &world, "a fact")
        .await
        .unwrap();
    drop(world);
    let saved = History::load(&directory);
    let [report, journal, log, dump] = [
        "violations.txt",
        "journal.txt",
        "logs/1-run.log",
        "ledger.dump",
    ]
    .map(|name| std::fs::read(directory.join(name)).unwrap());
    std::fs::remove_dir_all(directory).unwrap();
    let rules = Vec::from_iter(saved.violations().into_iter().map(|it| it.rule));
    assert_eq!(rules, ["phase says sent", "round aborted"]);
    assert_eq!(saved.report().unwrap().as_bytes(), report);
    assert_eq!(journal, b"a fact");
    assert_eq!(log, b"ready");
    assert!(dump.starts_with(b"PGDMP"));
}

#[test]
fn a_reschedule_holds_from_when_the_ledger_has_it() {
    for (source, stored, expected) in [
        ("queue", Some(4900), "reschedule ignored"),
        ("queue", Some(5100), ""),
        ("outbox", Some(5100), ""),
        ("queue", None, "reschedule ignored"),
        ("http", Some(5100), "reschedule ignored"),
    ] {
        let mut facts = vec![(0, Fact::Rescheduled { to: 15_000 })];
        facts.extend(stored.map(|at| (at, Fact::RescheduleStored)));
        facts.push((5200, COPY));
        let mut sent = outcome(Sent, &facts);
        sent.message.send_at = Some(5000);
        assert_eq!(
            judge_outcomes(&[source], vec![sent]),
            expected,
            "{source} {stored:?}"
        );
    }
}

#[test]
fn a_bulk_cancel_that_reports_nothing_left_covers_the_outbox() {
    let facts = [
        (0, Fact::Submitted),
        (5200, Fact::CampaignStopped),
        (5300, Fact::Stored),
        (8900, COPY),
    ];
    assert_eq!(
        judge(&["outbox"], &[(Sent, &facts)]),
        "request after bulk cancel"
    );
}

#[test]
fn a_final_phase_must_be_true_and_have_a_reason() {
    assert_eq!(judge_sent(&[]), "phase says sent");
    let cancelled = [(0, COPY), (1, Fact::MayEnd(Cancelled))];
    assert_eq!(
        judge(&[], &[(Cancelled, &cancelled)]),
        "event or response says not sent, phase says not sent"
    );
    for phase in [Cancelled, Parked, Superseded, Unconfirmed] {
        assert_eq!(judge(&[], &[(phase, &[])]), "dropped without a rule");
    }
}

#[test]
fn only_lasting_doubt_under_at_most_once_excuses_a_repeat_of_an_unsent_text() {
    let dropped = "dropped without a rule";
    for (policy, end, expected) in [
        ("at-most-once", Unconfirmed, ""),
        ("at-most-once", Failed, dropped),
        ("at-most-once", Superseded, dropped),
        ("at-least-once", Unconfirmed, dropped),
        ("at-least-once", Superseded, dropped),
    ] {
        let mut original = outcome(end, &[(0, NO_COPY), (1, Fact::MayEnd(end))]);
        original.row.was_in_doubt = true;
        let mut newer = outcome(Sent, &[(1, COPY)]);
        newer.message.text = "Another text".into();
        newer.message.occurred_at = 3000;
        let stream = vec![original, outcome(Suppressed, &[]), newer];
        let found = judge_outcomes(&[policy, "same-text", "login-codes"], stream);
        assert_eq!(found, expected, "{policy} {end}");
    }
}

#[test]
fn messages_of_a_stream_are_judged_together() {
    let reversed: [(Phase, &[_]); 2] = [(Sent, &[(4000, COPY)]), (Sent, &[(0, COPY)])];
    assert_eq!(judge(&[], &reversed), "");
    assert_eq!(judge(&["latest"], &reversed), "sent after a newer message");
    assert_eq!(judge(&["same-text"], &reversed), "same text sent twice");
}

#[test]
fn strict_ordering_skips_only_a_message_that_was_late() {
    let newer = [(0, Fact::Submitting), (7000, COPY)];
    for (at, expected) in [(6000, ""), (500, "dropped without a rule")] {
        let older = [(0, Fact::Submitted), (at, Fact::Stored)];
        assert_eq!(
            judge(&["strict"], &[(Superseded, &older), (Sent, &newer)]),
            expected
        );
    }
}

#[test]
fn only_a_strict_at_least_once_stream_is_sent_again_from_where_a_restore_left_it() {
    let out_of_order = "sent after a newer message";
    for (levels, backup, expected) in [
        (["strict", "at-least-once"], 5, ""),
        (["strict", "at-least-once"], 15, out_of_order),
        (["strict", "at-most-once"], 5, out_of_order),
        (["latest", "at-least-once"], 5, out_of_order),
    ] {
        let older = [(20, Fact::Restored { backup }), (4000, COPY)];
        assert_eq!(
            judge(&levels, &[(Sent, &older), (Sent, &[(10, COPY)])]),
            expected
        );
    }
}

#[test]
fn per_recipient_suppresses_only_for_messages_that_may_have_been_sent() {
    for (was_in_doubt, expected) in [(true, ""), (false, "dropped without a rule")] {
        let mut rejected = outcome(Cancelled, &[(0, NO_COPY), (1, Fact::MayEnd(Cancelled))]);
        rejected.row.was_in_doubt = was_in_doubt;
        let sent = || outcome(Sent, &[(0, COPY)]);
        let stream = vec![sent(), sent(), rejected, outcome(Suppressed, &[])];
        assert_eq!(judge_outcomes(&["per-recipient"], stream), expected);
    }
    let (sent, sent_later) = ((Sent, &[(0, COPY)][..]), (Sent, &[(9500, COPY)][..]));
    assert_eq!(
        judge(
            &["per-recipient"],
            &[sent, sent, sent_later, (Suppressed, &[])]
        ),
        "dropped without a rule"
    );
}

#[test]
fn a_copy_beyond_the_budget_needs_a_new_period_a_higher_budget_or_a_restore() {
    let early = (Sent, &[(0, COPY)][..]);
    for (level, limit, late, expected) in [
        ("budget", 6, &[(1999, COPY)][..], "over budget"),
        ("budget", 6, &[(2000, COPY)], ""),
        (
            "budget",
            6,
            &[(1, Fact::BudgetRaised), (2, COPY)],
            "over budget",
        ),
        ("daily-budget", 12, &[(8000, COPY)], "over budget"),
        (
            "daily-budget",
            12,
            &[(1, Fact::BudgetRaised), (2, COPY)],
            "",
        ),
        (
            "daily-budget",
            12,
            &[(1, Fact::Restored { backup: 0 }), (2, COPY)],
            "",
        ),
    ] {
        let stream = [vec![early; limit], vec![(Sent, late)]].concat();
        assert_eq!(judge(&[level], &stream), expected, "{level} {late:?}");
    }
}

#[test]
fn a_channels_rate_bounds_its_requests() {
    for (at, expected) in [(100, "over the channel's rate"), (1000, "")] {
        let (early, late) = ([(0, COPY)], [(at, COPY)]);
        let mut stream = vec![(Sent, &early[..]); 4];
        stream.push((Sent, &late[..]));
        assert_eq!(judge(&["channel-rate"], &stream), expected);
    }
}

#[test]
fn forget_must_erase_a_final_row_and_erasure_must_leave_no_trace() {
    for (is_erased, traces, expected) in [
        (true, vec![], ""),
        (false, vec![], "not erased by forget"),
        (
            true,
            vec!["history".to_owned()],
            "erased, but still in the ledger",
        ),
    ] {
        let mut forgotten = outcome(Sent, &[(0, COPY), (1, Fact::Forgotten)]);
        (forgotten.row.is_erased, forgotten.row.traces) = (is_erased, traces);
        assert_eq!(judge_outcomes(&[], vec![forgotten]), expected);
    }
}

#[test]
fn start_ends_an_opt_out_in_both_directions() {
    let consent = [
        (0, Fact::MayEnd(Suppressed)),
        (1, Fact::OptedOut),
        (5000, Fact::OptingIn),
        (5001, Fact::OptedIn),
    ];
    for (phase, next, expected) in [
        (Sent, (6000, COPY), ""),
        (Sent, (4000, COPY), "request after opt-out"),
        (Suppressed, (4000, Fact::Submitting), ""),
        (
            Suppressed,
            (6000, Fact::Submitting),
            "dropped without a rule",
        ),
    ] {
        let facts = [&consent[..], &[next]].concat();
        assert_eq!(judge(&[], &[(phase, &facts)]), expected);
    }
}

#[test]
fn a_resend_of_a_failure_allows_one_copy_and_is_not_proved_by_the_old_one() {
    let failed = [
        (0, NO_COPY),
        (0, Fact::MayEnd(Failed)),
        (1, Fact::Reported(Failed)),
    ];
    let undelivered = [(0, COPY), (0, Fact::Undelivered), (1, Fact::Reported(Sent))];
    for before in [failed, undelivered] {
        for (after, expected) in [
            (&[(3, COPY)][..], ""),
            (&[(3, COPY), (4, COPY)], "uncounted duplicate"),
            (&[(3, NO_COPY)], "phase says sent"),
        ] {
            let facts = [&before[..], &[(2, Fact::Reopening)], after].concat();
            assert_eq!(judge_sent(&facts), expected, "{facts:?}");
        }
    }
    assert_eq!(judge(&[], &[(Failed, &[])]), "dropped without a rule");
}

#[test]
fn a_resend_that_is_the_first_request_is_proved_by_its_undelivered_copy() {
    let facts = [(2, Fact::Reopening), (3, COPY), (3, Fact::Undelivered)];
    assert_eq!(judge_sent(&facts), "");
}

#[test]
fn a_hidden_copy_is_excused_only_without_a_control_that_would_reveal_the_log() {
    let duplicate = "uncounted duplicate";
    let (before, after) = (0, 3000);
    for (level, at, is_new_scope, expected) in [
        ("blind-log", before, true, duplicate),
        ("late-log", before, false, duplicate),
        ("forgetful-log", before, true, ""),
        ("forgetful-log", before, false, duplicate),
        ("forgetful-log", after, false, ""),
    ] {
        let mut control = outcome(Sent, &[(at, request(true, is_new_scope))]);
        control.row.accepted_at = Some(at + 10);
        let own = [
            (0, Fact::Restored { backup: 0 }),
            (1000, Fact::Submitting),
            (1000, COPY),
            (5000, Fact::Hidden),
            (7000, COPY),
        ];
        let stream = vec![control, outcome(Sent, &own)];
        assert_eq!(judge_outcomes(&[level], stream), expected, "{level} {at}");
    }
}

#[test]
fn a_copy_that_an_incident_hides_is_not_excused() {
    let facts = [
        (0, Fact::Submitted),
        (1000, COPY),
        (5000, Fact::Hidden),
        (7000, COPY),
    ];
    assert_eq!(
        judge(&["incident"], &[(Sent, &facts)]),
        "uncounted duplicate"
    );
}

#[test]
fn each_copy_needs_a_record_and_each_accepted_record_a_copy() {
    for (accepted, expected) in [
        (&[][..], "copy without a record"),
        (&[false, true], ""),
        (&[true, true], "record of an acceptance that did not happen"),
    ] {
        let mut own = outcome(Sent, &[(0, COPY)]);
        let record = |is_accepted: &bool| RecordedRequest {
            is_at_spare: false,
            send_key: uuid::Uuid::from_u128(1),
            is_accepted: *is_accepted,
        };
        own.row.requests = Some(accepted.iter().map(record).collect());
        assert_eq!(judge_outcomes(&[], vec![own]), expected);
    }
}

#[test]
fn a_delivery_resend_is_single_at_a_spare_and_follows_no_delivery_or_restore() {
    for (before, provider, is_allowed) in [
        (Fact::Undelivered, 1, true),
        (Fact::Undelivered, 0, false),
        (resend(1), 1, false),
        (Fact::Concluded, 1, false),
        (Fact::ReportedUndelivered, 1, false),
        (Fact::Restored { backup: 1 }, 1, false),
    ] {
        let facts = [
            (0, COPY),
            (0, Fact::LostCount(2)),
            (2, before),
            (5000, resend(provider)),
        ];
        assert_eq!(
            judge_sent(&facts),
            if is_allowed {
                ""
            } else {
                "forbidden delivery resend"
            }
        );
    }
}

#[test]
fn only_a_log_that_misbehaves_may_be_blamed() {
    for (fact, rule) in [
        (Fact::LogDistrusted, "honest log reported as unreliable"),
        (Fact::Discrepancy("missing".into()), "false discrepancy"),
    ] {
        let facts = [(0, COPY), (1, fact)];
        assert_eq!(judge(&[], &[(Sent, &facts)]), rule);
        assert_eq!(judge(&["blind-log"], &[(Sent, &facts)]), "");
    }
}

#[test]
fn a_message_for_tomorrow_is_not_settled_today() {
    for (phase, expected) in [(Phase::Queued, ""), (Sent, "sent a day early")] {
        let mut reminder = outcome(phase, &[]);
        reminder.message.send_at = Some(DAY);
        assert_eq!(judge_outcomes(&[], vec![reminder]), expected);
    }
}

#[test]
fn a_limited_spare_may_not_end_a_message() {
    assert_eq!(
        judge(&["limited-spare"], &[(Failed, &[(0, Fact::AccountLimit)])]),
        "dropped without a rule"
    );
}

#[test]
fn a_newer_code_stops_an_older_one_even_if_it_ends_unsent() {
    let (late, early) = (&[(5000, COPY)][..], &[(2000, COPY)][..]);
    for (old, asked_at, newer, expected) in [
        ((Sent, late), 3000, Sent, "latest_only ignored"),
        ((Sent, early), 3000, Sent, ""),
        ((Sent, late), 2999, Sent, ""),
        ((Sent, late), 3000, Cancelled, "latest_only ignored"),
        ((Sent, late), 3000, Failed, "latest_only ignored"),
        ((Superseded, &[]), 3000, Sent, ""),
        ((Superseded, &[]), 2999, Sent, "dropped without a rule"),
    ] {
        let end = if newer == Sent {
            COPY
        } else {
            Fact::MayEnd(newer)
        };
        let mut newer = outcome(newer, &[(0, Fact::Stored), (1, end)]);
        newer.message.occurred_at = asked_at;
        newer.row.requests = Some(Vec::new());
        let found = judge_outcomes(&["login-codes"], vec![outcome(old.0, old.1), newer]);
        // The newer one's copy is not on record here.
        let found = found.replace("copy without a record", "");
        assert_eq!(
            found.trim_matches([',', ' ']),
            expected,
            "{old:?} {asked_at}"
        );
    }
}

#[test]
fn a_diversion_needs_an_earlier_request_and_no_refusal_or_category() {
    let refused = [
        (0, NO_COPY),
        (0, Fact::MayEnd(Failed)),
        (1, Fact::Reported(Failed)),
    ];
    let cancelled = [(0, Fact::MayEnd(Cancelled))];
    let doubt = [(0, NO_COPY), (0, Fact::MayEnd(Unconfirmed))];
    for (level, (phase, facts), expected) in [
        ("queue", (Unconfirmed, &doubt[..]), ""),
        (
            "category-opt-out",
            (Unconfirmed, &doubt),
            "forbidden diversion",
        ),
        ("queue", (Cancelled, &cancelled), "forbidden diversion"),
        ("queue", (Failed, &refused), "forbidden diversion"),
    ] {
        let mut earlier = outcome(phase, facts);
        earlier.row.requests = Some(Vec::new());
        let mut diverted = outcome(Sent, &[(2, Fact::Submitting), (3, COPY)]);
        diverted.row.is_diverted = true;
        let found = judge_outcomes(&["login-codes", level], vec![earlier, diverted]);
        assert_eq!(found, expected, "{level} {phase}");
    }
}

#[test]
fn a_resend_uses_a_blamed_account_only_after_a_later_delivery_or_as_a_probe() {
    let forbidden = "forbidden delivery resend";
    for (before, resends, expected) in [
        (&[Fact::AccountBlamed, Fact::AccountRecovered][..], 2, ""),
        (&[Fact::AccountBlamed, Fact::Probing], 1, ""),
        (&[Fact::AccountBlamed, Fact::Probing], 2, forbidden),
        (&[Fact::AccountBlamed], 1, forbidden),
        (&[Fact::AccountRecovered], 1, forbidden),
    ] {
        let resent = |at: Millis| {
            let mut facts = vec![(0, COPY), (0, Fact::LostCount(1))];
            facts.extend(before.iter().map(|fact| (1, fact.clone())));
            facts.push((10 + at, resend(0)));
            outcome(Sent, &facts)
        };
        let stream = (0..resends).map(resent).collect();
        assert_eq!(
            judge_outcomes(&["at-least-once"], stream),
            expected,
            "{before:?}"
        );
    }
}

#[test]
fn a_failure_without_a_resend_must_be_reported_and_may_not_blame_the_account() {
    let lost = "failure neither resent nor reported";
    let undelivered = Some(Delivery::Undelivered);
    for (before, delivery, expected) in [
        (&[][..], undelivered, ""),
        (&[], Some(Delivery::Accepted), lost),
        (&[Fact::AccountBlamed], undelivered, lost),
        (
            &[Fact::AccountBlamed, Fact::MayEnd(Cancelled)],
            undelivered,
            "",
        ),
    ] {
        let facts: Vec<_> = (0..)
            .zip([&[COPY], before, &[Fact::FailureStored]].concat())
            .collect();
        let mut own = outcome(Sent, &facts);
        own.row.delivery = delivery;
        assert_eq!(
            judge_outcomes(&["dead-spare"], vec![own]),
            expected,
            "{facts:?}"
        );
    }
}

#[test]
fn what_is_sent_while_the_timer_rests_is_never_resent() {
    for (sent_at, expected) in [(5, ""), (15, "resend while the timer rests"), (25, "")] {
        let facts = [
            (0, Fact::LostCount(1)),
            (10, Fact::TimerResting),
            (20, Fact::ReceiptsResuming),
            (sent_at, COPY),
            (30, resend(1)),
        ];
        assert_eq!(judge_sent(&facts), expected);
    }
}

/// Requests that are lost at these times, among other facts.
fn after_lost_requests(
    times: &[Millis],
    others: &[(Millis, Fact)],
    phase: Phase,
    counted: i32,
) -> Vec<Outcome> {
    let lost = times
        .iter()
        .flat_map(|at| [(*at, NO_COPY), (*at, Fact::LeftInDoubt)]);
    let mut facts = Vec::from_iter(lost.chain(others.to_vec()));
    facts.sort_by_key(|(at, _)| *at);
    let mut own = outcome(phase, &facts);
    (own.row.possible_duplicates, own.row.is_on_stuck_list) = (counted, true);
    vec![own]
}

#[test]
fn at_most_once_resends_on_absence_once_with_a_count_and_never_after_a_gap() {
    let forbidden = "forbidden resend in doubt";
    let restore = [(5, Fact::Restored { backup: 1 })];
    for (level, times, others, counted, expected) in [
        ("resend-absent", &[0, 5000][..], &[][..], 1, ""),
        ("queue", &[0, 5000], &[], 1, forbidden),
        ("queue", &[0, 5000], &[(1, Fact::Resending)], 1, ""),
        ("resend-absent", &[0, 5000], &[], 0, forbidden),
        ("resend-absent", &[0, 5000, 6000], &[], 2, forbidden),
        ("resend-absent", &[0, 5000], &restore, 1, forbidden),
        (
            "resend-absent",
            &[],
            &[(0, COPY), (1, COPY)],
            1,
            "uncounted duplicate",
        ),
    ] {
        let stream = after_lost_requests(times, others, Parked, counted);
        assert_eq!(
            judge_outcomes(&[level], stream),
            expected,
            "{level} {times:?} {others:?}"
        );
    }
}

#[test]
fn no_resend_on_absence_follows_a_newer_message() {
    let forbidden = "resend on absence after a newer message";
    for (occurred_at, sent_at, other, expected) in [
        (1, 1000, Fact::Submitted, forbidden),
        (-1, 1000, Fact::Submitted, ""),
        (1, 4000, Fact::Submitted, ""),
        (1, 1000, Fact::Resending, ""),
        (1, 1000, Fact::TimeSkipped, ""),
    ] {
        let facts = [(0, Fact::Stored), (1, other)];
        let mut stream = after_lost_requests(&[0, 5000], &facts, Parked, 1);
        let sent = [Fact::Submitting, COPY, Fact::Reported(Sent)].map(|fact| (sent_at, fact));
        stream.push(outcome(Sent, &sent));
        stream[1].message.occurred_at = occurred_at;
        assert_eq!(
            judge_outcomes(&["resend-absent"], stream),
            expected,
            "{occurred_at} {sent_at} {facts:?}"
        );
    }
}

#[test]
fn listed_resends_are_all_made_one_by_one_and_held_while_the_api_is_down() {
    let (wrong, early) = ("wrong number of resends", "resend before its time");
    let all = [0, 100, 3000, 6000, 8000];
    let outage = |end| [(0, Fact::ApiDown), (end, Fact::ApiReturning)];
    for (times, others, counted, expected) in [
        (&all[..], &[][..], 4, ""),
        (&all[..4], &[], 3, wrong),
        (&all, &[], 5, wrong),
        (&[0, 100, 3000, 6000, 7000, 8000], &[], 4, wrong),
        (&[0, 100, 3000, 3100, 8000], &[], 4, early),
        (&all, &outage(5900), 4, ""),
        (&all, &outage(6100), 4, early),
    ] {
        let stream = after_lost_requests(times, others, Parked, counted);
        assert_eq!(
            judge_outcomes(&["at-least-once", "resend-times"], stream),
            expected,
            "{times:?} {others:?}"
        );
    }
}

#[test]
fn resend_absent_adds_one_resend_to_the_list() {
    for (counted, expected) in [(5, ""), (6, "wrong number of resends")] {
        let stream = after_lost_requests(&[0, 100, 3000, 6000, 7000, 8000], &[], Parked, counted);
        let levels = ["at-least-once", "resend-times", "resend-absent"];
        assert_eq!(judge_outcomes(&levels, stream), expected);
    }
}

#[test]
fn only_the_first_resend_of_the_list_may_follow_a_resend_on_absence_before_the_deadline() {
    let early = "resend before its time";
    let soon = [0, 2000, 2768, 5000, 8000, 11_000];
    for (is_absence_first, level, times, expected) in [
        (true, "queue", soon, ""),
        (false, "queue", soon, early),
        (true, "fuzzy-log", soon, early),
        (true, "queue", [0, 2000, 2100, 5000, 8000, 11_000], early),
        (true, "queue", [0, 2000, 3000, 3768, 8000, 11_000], early),
    ] {
        let mut stream = after_lost_requests(&times, &[], Parked, 5);
        stream[0].row.was_first_resent_on_absence = is_absence_first;
        let levels = ["at-least-once", "resend-times", "resend-absent", level];
        assert_eq!(judge_outcomes(&levels, stream), expected, "{times:?}");
    }
}

#[test]
fn a_logged_refusal_is_neither_a_send_nor_resent() {
    let refusal = [(0, Fact::MayEnd(Unconfirmed)), (0, Fact::RefusalLogged)];
    for (times, phase, expected) in [
        (&[0][..], Unconfirmed, ""),
        (&[0], Sent, "phase says sent"),
        (&[0, 2000], Unconfirmed, "request after a logged refusal"),
    ] {
        let stream = after_lost_requests(times, &refusal, phase, 1);
        assert_eq!(judge_outcomes(&["at-least-once", "log"], stream), expected);
    }
}
