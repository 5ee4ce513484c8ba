//! The judge reports each violation, and accepts each documented exception.

use nuncio::domain::phase::Phase::{self, Cancelled, Parked, Sent, Superseded, Unconfirmed};

use super::case::Case;
use super::journal::{Fact, Millis, Timeline};
use super::judge::{Judge, Outcome};
use super::workload::Message;

const COPY: Fact = Fact::Request {
    provider: 0,
    generation: 1,
    sent: true,
};
const PAUSED: Fact = Fact::Paused { provider: None };

/// The violations in one stream of messages with the same text.
fn judge(levels: &[&str], stream: &[(Phase, &[(Millis, Fact)])]) -> String {
    let outcomes = stream
        .iter()
        .enumerate()
        .map(|(seq, (phase, facts))| Outcome {
            message: Message {
                seq,
                ..Message::default()
            },
            timeline: Timeline([facts, &[(9000, Fact::Reported(*phase))][..]].concat()),
            phase: Some(*phase),
            possible_duplicates: 0,
            is_on_stuck_list: false,
        });
    let (case, all) = (&Case::with(levels), &outcomes.collect::<Vec<_>>());
    let found = all
        .iter()
        .flat_map(|own| Judge { case, all, own }.violations());
    found.collect::<Vec<_>>().join(", ")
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
fn one_message_more_than_per_recipient_allows_must_be_suppressed() {
    let sent = (Sent, &[(0, COPY)][..]);
    let suppressed = (Phase::Suppressed, &[][..]);
    let judge = |stream: &[_]| judge(&["per-recipient"], stream);
    assert_eq!(judge(&[sent, sent, sent, suppressed]), "");
    assert!(judge(&[sent; 4]).starts_with("over per_recipient"));
    assert_eq!(judge(&[sent, sent, suppressed]), "dropped without a rule");
}

#[test]
fn a_stop_holds_unless_a_restore_lost_it() {
    for (stop, rule) in [
        (Fact::OptedOut, "request after opt-out"),
        (PAUSED, "request during pause"),
        (Fact::Stopped, "request after cancel"),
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
fn a_stall_extends_the_grace_period_by_its_length() {
    for (at, expected) in [(4000, ""), (4001, "request after opt-out")] {
        let facts = [
            (0, Fact::OptedOut),
            (1000, Fact::Stalled { since: 0 }),
            (at, COPY),
        ];
        assert_eq!(judge_sent(&facts), expected);
    }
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
        let older = [(at, Fact::Submitted)];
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
