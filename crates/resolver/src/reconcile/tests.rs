//! The pure steps, from a page to its report.

mod absence;
mod gaps;
mod proof;
mod refusals;
mod requests;
mod verdicts;

use chrono::{DateTime, TimeDelta, Utc};

use super::assign::{Basis, assign};
use super::judge::{Judgement, judge};
use super::scope::Scope;
use super::tally::{MAX_FINDINGS, Tally};
use nuncio_domain::evidence::matching::DueTimes;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::evidence::reconciliation::LimitationReason as Reason;
use nuncio_domain::evidence::reconciliation::{Reconciliation, ReconciliationStatus};
use nuncio_domain::message::identity::{notification_id, of_generation};
use nuncio_domain::phase::Phase;
use nuncio_ledger::reconcile::pages::{ComparedRow, StagedPage, StagedRecord};

const TO: &str = "+33612345678";

fn minute(minute: i64) -> DateTime<Utc> {
    DateTime::UNIX_EPOCH + TimeDelta::days(20_000) + TimeDelta::minutes(minute)
}

/// The first hour, completely listed.
fn scope() -> Scope {
    Scope {
        provider: "p".into(),
        period: minute(0)..minute(60),
        covered: (minute(-9), minute(69)),
        tolerance: (TimeDelta::minutes(1), TimeDelta::minutes(1)),
        settled_before: minute(100),
        ..Scope::default()
    }
}

/// Requested at minute 30. If it is sent, its provider id is its key.
fn row(key: &str, phase: Phase) -> ComparedRow {
    ComparedRow {
        id: notification_id("sms", key),
        channel: "sms".into(),
        key: key.into(),
        recipient: TO.into(),
        sender: "shop".into(),
        text: Some("Your code".into()),
        segments: 1,
        content_erased: false,
        phase,
        attempt: 1,
        sends: 1,
        generation: 1,
        first_generation: 1,
        possible_duplicates: 0,
        resent_on_absence: false,
        provider: "p".into(),
        provider_id: (phase == Phase::Sent).then(|| key.into()),
        earlier_ids: Vec::new(),
        requests: Vec::new(),
        due: DueTimes::default(),
        delivery: None,
        is_in_doubt: matches!(phase, Phase::Parked | Phase::Unconfirmed),
        gap_providers: Vec::new(),
        is_held: false,
        is_answered: phase == Phase::Sent,
        accepted_at: minute(30),
        first_request_at: Some(minute(30)),
        last_request_at: Some(minute(30)),
    }
}

/// A delivered message without a reference.
fn record(id: &str) -> StagedRecord {
    StagedRecord {
        provider_id: Some(id.into()),
        recipient: Some(TO.into()),
        content: Some("Your code".into()),
        at: minute(30),
        delivery: Some(Delivery::Delivered),
        delivery_at: minute(30),
        ..StagedRecord::default()
    }
}

fn referenced(id: &str, key: &str, generation: u32) -> StagedRecord {
    StagedRecord {
        reference: Some(of_generation(notification_id("sms", key), generation)),
        ..record(id)
    }
}

fn page(rows: &[ComparedRow], records: &[StagedRecord]) -> StagedPage {
    StagedPage {
        rows: rows.to_vec(),
        records: records.to_vec(),
        ..StagedPage::default()
    }
}

fn judgements(page: &StagedPage) -> Vec<Judgement<'_>> {
    judge(&scope(), page).rows
}

fn report(scope: &Scope, rows: &[ComparedRow], records: &[StagedRecord]) -> Reconciliation {
    let (page, mut tally) = (page(rows, records), Tally::new(scope));
    let judged = judge(scope, &page);
    for row in &judged.rows {
        tally.add_row(row);
    }
    for (record, excuse) in judged.unassigned {
        tally.add_record(record, excuse);
    }
    let mut report = Reconciliation::default();
    tally.finish(&mut report);
    report
}

/// The non-zero counts and the limitations.
fn summary(scope: &Scope, rows: &[ComparedRow], records: &[StagedRecord]) -> String {
    let report = report(scope, rows, records);
    let counts = serde_json::to_value(report.counts).expect("JSON");
    let counts = counts.as_object().expect("an object").iter();
    let counts = counts.filter(|(name, count)| **count != 0 && !name.ends_with("_messages"));
    let mut parts: Vec<String> = counts.map(|(name, n)| format!("{name} {n}")).collect();
    parts.sort();
    let limitations = report.not_compared.iter();
    parts.extend(limitations.map(|it| format!("{:?} {}", it.reason, it.messages)));
    parts.join(", ")
}

#[test]
fn each_phase_is_compared_as_a_receipt_would_be() {
    for (phase, present, absent) in [
        (Phase::Sent, "deliveries 1, matched 1", "missing 1"),
        (
            Phase::Parked,
            "deliveries 1, matched 1, settled 1",
            "in_doubt 1",
        ),
        (
            Phase::Unconfirmed,
            "deliveries 1, matched 1, settled 1",
            "in_doubt 1",
        ),
        (Phase::Queued, "contradicted 1, deliveries 1, settled 1", ""),
        (Phase::Failed, "contradicted 1, deliveries 1", ""),
        (Phase::Cancelled, "contradicted 1, deliveries 1", ""),
    ] {
        let rows = [row("a", phase)];
        assert_eq!(
            summary(&scope(), &rows, &[referenced("a", "a", 1)]),
            present
        );
        assert_eq!(summary(&scope(), &rows, &[]), absent, "{phase}");
    }
}

#[test]
fn a_held_claim_is_left_alone() {
    let mut held = row("a", Phase::Sending);
    held.is_held = true;
    assert_eq!(summary(&scope(), &[held.clone()], &[]), "SettleTime 1");
    assert_eq!(
        summary(&scope(), &[held], &[referenced("x", "a", 1)]),
        "other_attempts 1"
    );
}

#[test]
fn a_record_that_matches_two_notifications_settles_neither() {
    let rows = [row("a", Phase::Parked), row("b", Phase::Parked)];
    let found = summary(&scope(), &rows, &[record("x")]);
    assert_eq!(found, "in_doubt 2, Ambiguous 1");
    let found = summary(&scope(), &rows[..1], &[record("x"), record("y")]);
    assert_eq!(found, "in_doubt 1, Ambiguous 2");
    let mut rows = [row("a", Phase::Parked), row("b", Phase::Sent)];
    assert_eq!(
        summary(&scope(), &rows, &[record("b")]),
        "deliveries 1, in_doubt 1, matched 1"
    );
    rows[1].possible_duplicates = 1;
    let found = summary(&scope(), &rows, &[record("b"), record("x")]);
    assert_eq!(found, "deliveries 1, in_doubt 1, matched 1, Ambiguous 1");
}

#[test]
fn interchangeable_messages_prove_presence_but_no_delivery_state() {
    let rows = [row("a", Phase::Parked), row("b", Phase::Parked)];
    let page = page(&rows, &[record("x"), record("y")]);
    for judged in judgements(&page) {
        assert_eq!(
            judged.proof.map(|it| it.basis),
            Some(Basis::Interchangeable)
        );
        assert_eq!(judged.receipt, None);
    }
}

#[test]
fn only_copies_that_the_ledger_did_not_count_are_discrepancies() {
    let mut sent = row("a", Phase::Sent);
    for copy in [referenced("x", "a", 1), record("x")] {
        let records = [record("a"), copy];
        sent.possible_duplicates = 0;
        let found = summary(&scope(), &[sent.clone()], &records);
        assert_eq!(
            found,
            "deliveries 1, extra_copies 1, matched 1, uncounted_copies 1"
        );
        sent.possible_duplicates = 1;
        let found = summary(&scope(), &[sent.clone()], &records);
        assert_eq!(found, "deliveries 1, extra_copies 1, matched 1");
    }
}

#[test]
fn a_message_that_an_operator_has_resent_is_no_evidence() {
    for phase in [
        Phase::Queued,
        Phase::Cancelled,
        Phase::Expired,
        Phase::Suppressed,
    ] {
        let mut unsent = row("a", phase);
        (unsent.generation, unsent.first_generation) = (2, 2);
        for old in [referenced("x", "a", 1), record("x")] {
            assert_eq!(
                summary(&scope(), &[unsent.clone()], &[old]),
                "other_attempts 1"
            );
        }
    }
    let mut sent = row("a", Phase::Sent);
    (sent.generation, sent.first_generation) = (2, 2);
    let records = [referenced("x", "a", 1), referenced("a", "a", 2)];
    assert_eq!(
        summary(&scope(), &[sent.clone()], &records[..1]),
        "missing 1, other_attempts 1"
    );
    let found = summary(&scope(), &[sent], &records);
    assert_eq!(found, "deliveries 1, extra_copies 1, matched 1");
}

#[test]
fn a_shared_account_is_distinguished_from_a_duplicate_after_failover() {
    let mut other = row("a", Phase::Sent);
    other.provider = "q".into();
    let rows = [other];
    assert_eq!(summary(&scope(), &rows, &[]), "");
    assert_eq!(summary(&scope(), &rows, &[record("a")]), "other_provider 1");
    let found = summary(&scope(), &rows, &[referenced("x", "a", 1)]);
    assert_eq!(found, "extra_copies 1, uncounted_copies 1");
}

/// Parked at the provider `q`, after a gap in which `p` may have sent it too.
fn row_of_gap() -> ComparedRow {
    ComparedRow {
        provider: "q".into(),
        gap_providers: vec!["q".into(), "p".into()],
        ..row("a", Phase::Parked)
    }
}

#[test]
fn after_a_restore_the_provider_whose_log_has_any_send_key_is_the_sender() {
    for generation in [1, 2] {
        let records = [referenced("x", "a", generation)];
        let found = summary(&scope(), &[row_of_gap()], &records);
        assert_eq!(found, "deliveries 1, matched 1, settled 1");
        let without_gap = ComparedRow {
            gap_providers: Vec::new(),
            ..row_of_gap()
        };
        let found = summary(&scope(), &[without_gap], &records);
        assert_eq!(found, "deliveries 1, other_attempts 1, settled 1");
    }
}

#[test]
fn in_a_gap_only_the_exact_text_after_the_row_was_due_is_a_match() {
    let with_text = |text: Option<&str>| StagedRecord {
        content: text.map(Into::into),
        ..record("x")
    };
    let scheduled = ComparedRow {
        due: DueTimes {
            send_at: Some(minute(90)),
            after_gap: None,
        },
        ..row_of_gap()
    };
    for (row, records, expected) in [
        (row_of_gap(), vec![record("x")], 1),
        (row_of_gap(), vec![record("x"), record("y")], 1),
        (row_of_gap(), vec![with_text(None)], 0),
        (row_of_gap(), vec![with_text(Some("Shop: Your code"))], 0),
        (scheduled, vec![record("x")], 0),
    ] {
        let settled = report(&scope(), &[row], &records).counts.settled;
        assert_eq!(settled, expected, "{records:?}");
    }
    let without_gap = report(&scope(), &[row("a", Phase::Parked)], &[with_text(None)]);
    assert_eq!(without_gap.counts.settled, 1);
}

#[test]
fn a_rejected_record_applies_only_to_the_row_that_has_its_id() {
    let mut rejected = record("a");
    (rejected.is_rejected, rejected.delivery) = (true, Some(Delivery::Undelivered));
    for (phase, expected) in [
        (Phase::Sent, "deliveries 1, matched 1"),
        (Phase::Parked, "in_doubt 1"),
        (Phase::Failed, ""),
    ] {
        assert_eq!(
            summary(&scope(), &[row("a", phase)], &[rejected.clone()]),
            expected
        );
    }
}

#[test]
fn an_erased_row_matches_only_by_id_or_reference() {
    let mut erased = row("a", Phase::Sent);
    (erased.recipient, erased.text) = (String::new(), None);
    let found = summary(&scope(), &[erased.clone()], &[record("a")]);
    assert_eq!(found, "deliveries 1, matched 1");
    erased.provider_id = None;
    let found = summary(&scope(), &[erased], &[record("a")]);
    assert_eq!(found, "only_in_log 1, Ambiguous 1");
}

#[test]
fn a_row_without_content_is_not_settled_by_recipient_and_time() {
    let mut erased = row("a", Phase::Unconfirmed);
    erased.text = None;
    let found = |row: &ComparedRow| summary(&scope(), std::slice::from_ref(row), &[record("a")]);
    assert!(found(&erased).contains("settled 1"));
    erased.content_erased = true;
    assert!(!found(&erased).contains("settled"));
}

#[test]
fn a_listing_settles_doubt_only_on_the_exact_text_and_if_every_record_was_read() {
    let rows = [row("a", Phase::Parked)];
    let settles = |scope: &Scope, text: &str| {
        let mut record = record("a");
        record.content = Some(text.into());
        summary(scope, &rows, &[record]).contains("settled 1")
    };
    assert!(settles(&scope(), "Your code"));
    assert!(!settles(&scope(), "Your code for another shop"));
    let mut damaged = scope();
    damaged.unreadable = 1;
    assert!(!settles(&damaged, "Your code"));
}

#[test]
fn a_request_whose_lease_outlasts_the_period_makes_it_incomplete() {
    let mut held = row("a", Phase::Sending);
    (held.is_held, held.last_request_at) = (true, Some(scope().period.end));
    assert_eq!(summary(&scope(), &[held], &[]), "SettleTime 1");
}

#[test]
fn an_absence_with_an_excuse_is_incomplete_and_no_discrepancy() {
    type Change = fn(&mut Scope);
    let cases: [(Change, Reason, bool); 7] = [
        (
            |it| it.failure = Some("HTTP 401".into()),
            Reason::ListingFailed,
            true,
        ),
        (|it| it.truncated = true, Reason::Truncated, true),
        (
            |it| it.retained_from = Some(minute(40)),
            Reason::LogRetention,
            true,
        ),
        (
            |it| it.settled_before = minute(29),
            Reason::SettleTime,
            true,
        ),
        (|it| it.covered.1 = minute(29), Reason::NotCovered, true),
        (
            |it| it.pruned_before = Some(minute(40)),
            Reason::LedgerRetention,
            false,
        ),
        (
            |it| it.gaps = vec![(minute(20), minute(40))],
            Reason::LedgerGap,
            false,
        ),
    ];
    for (change, reason, is_in_ledger) in cases {
        let mut scope = scope();
        change(&mut scope);
        let report = match is_in_ledger {
            true => report(&scope, &[row("a", Phase::Sent)], &[]),
            false => report(&scope, &[], &[record("x")]),
        };
        assert_eq!(
            report.status,
            ReconciliationStatus::Incomplete,
            "{reason:?}"
        );
        let limitation = &report.not_compared[0];
        assert_eq!((limitation.reason, limitation.messages), (reason, 1));
    }
}

#[test]
fn a_message_at_the_edge_counts_on_both_sides_or_on_neither() {
    for (requested, logged, expected) in [(0, -1, 1), (-1, 0, 0), (59, 60, 1), (60, 59, 0)] {
        let (mut row, mut record) = (row("a", Phase::Sent), record("a"));
        (row.last_request_at, record.at) = (Some(minute(requested)), minute(logged));
        let report = report(&scope(), &[row], &[record]);
        let counts = (report.counts.ledger_messages, report.counts.log_messages);
        assert_eq!(counts, (expected, expected));
        assert_eq!(report.status, ReconciliationStatus::Matches);
    }
}

#[test]
fn findings_are_bounded_and_counts_are_not() {
    let rows = (0..MAX_FINDINGS + 3).map(|n| row(&n.to_string(), Phase::Sent));
    let report = report(&scope(), &rows.collect::<Vec<_>>(), &[]);
    assert_eq!(report.counts.missing, MAX_FINDINGS as u64 + 3);
    assert_eq!(report.findings_omitted, 3);
}

fn sent_by(sender: &str, id: &str) -> StagedRecord {
    StagedRecord {
        sender: Some(sender.into()),
        ..record(id)
    }
}

#[test]
fn a_message_that_may_be_a_copy_of_an_erased_one_is_never_foreign() {
    let erased = |phase| ComparedRow {
        text: None,
        content_erased: true,
        ..row("a", phase)
    };
    let (sent, failed) = ([erased(Phase::Sent)], [erased(Phase::Failed)]);
    let found = summary(&scope(), &sent, &[record("a"), record("x")]);
    assert_eq!(found, "deliveries 1, matched 1, Ambiguous 1");
    // No message on the page shows which of the two senders is ours.
    let mut later = sent_by("Other", "y");
    later.at = minute(40);
    let records = [sent_by("Shop", "x"), later];
    let found = summary(&scope(), &failed, &records);
    assert_eq!(found, "only_in_log 1, Ambiguous 1");
    let detail = &report(&scope(), &failed, &records).not_compared[0].detail;
    assert!(detail.ends_with(": x."), "{detail}");
}

#[test]
fn a_redacted_record_proves_a_send_only_if_its_sender_is_ours_without_inference() {
    let mut scope = scope();
    scope.matched_senders.insert("pool".into());
    let inferred = ComparedRow {
        is_answered: false,
        ..row("a", Phase::Sent)
    };
    let mut other = row("b", Phase::Parked);
    other.recipient = "+33612345679".into();
    let redacted = StagedRecord {
        recipient: Some(other.recipient.clone()),
        content: None,
        ..sent_by("Pool", "b")
    };
    let records = [sent_by("Pool", "a"), redacted];
    for (first, scope, is_proof) in [
        (row("a", Phase::Sent), &scope, true),
        // The text matches in this listing, or has matched in an earlier one.
        (row("a", Phase::Parked), &self::scope(), false),
        (inferred, &scope, false),
    ] {
        let page = page(&[first, other.clone()], &records);
        let rows = assign(scope, &page).rows;
        assert_eq!(rows[0].links.len(), 1);
        let found = (rows[1].links.len(), rows[1].is_ambiguous);
        assert_eq!(found, (usize::from(is_proof), !is_proof));
    }
}

#[test]
fn a_redacted_record_of_a_listings_only_sender_is_no_proof() {
    let without_sender = ComparedRow {
        sender: String::new(),
        ..row("a", Phase::Parked)
    };
    let redacted = StagedRecord {
        content: None,
        ..sent_by("Pool", "a")
    };
    let page = page(&[without_sender], &[redacted]);
    for (is_lookup, from_file, is_proof) in [
        (false, false, false),
        (true, false, true),
        (false, true, true),
    ] {
        let scope = Scope {
            from_file,
            is_lookup,
            ..scope()
        };
        let rows = assign(&scope, &page).rows;
        let found = (rows[0].links.len(), rows[0].is_ambiguous);
        assert_eq!(found, (usize::from(is_proof), !is_proof), "{scope:?}");
    }
}

#[test]
fn other_senders_are_counted_but_hide_no_copy_of_ours() {
    let mut scope = scope();
    scope.other_senders = vec!["+15005550006".into(), "Billing@example.com".into()];
    let senders = ["15005550006", "Shop <billing@example.com>", "Thief"];
    let found = summary(&scope, &[], &senders.map(|it| sent_by(it, it)));
    assert_eq!(found, "only_in_log 1, other_senders 2");
    let mut rows = [row("a", Phase::Sent)];
    let shared = ["a", "x"].map(|id| sent_by("+15005550006", id));
    assert!(summary(&scope, &rows, &shared).contains("uncounted_copies 1"));
    (rows[0].text, rows[0].content_erased) = (None, true);
    assert!(summary(&scope, &rows, &shared).contains("Ambiguous 1"));
    let found = summary(&scope, &rows, &[sent_by("Shop", "a"), shared[1].clone()]);
    assert_eq!(found, "deliveries 1, matched 1, other_senders 1");
}

#[test]
fn differing_segments_are_totalled_and_only_more_are_a_discrepancy() {
    for (logged, resends, over, under) in [
        (None, 0, 0, 0),
        (Some(2), 0, 0, 0),
        (Some(4), 0, 2, 0),
        (Some(4), 1, 0, 0),
        (Some(1), 0, 0, 1),
    ] {
        let (mut row, mut record) = (row("a", Phase::Sent), record("a"));
        (row.segments, row.possible_duplicates, record.segments) = (2, resends, logged);
        let report = report(&scope(), &[row], &[record]);
        let total = &report.totals[0];
        assert_eq!((total.segments_over, total.segments_under), (over, under));
        assert_eq!(report.status == ReconciliationStatus::Matches, over == 0);
    }
}

#[test]
fn a_late_copy_is_cleared_only_by_a_run_that_covers_its_time_too() {
    let mut copy = referenced("x", "a", 1);
    copy.at = minute(55);
    let report = report(&scope(), &[row("a", Phase::Sent)], &[record("a"), copy]);
    assert_eq!(report.discrepancy_period, Some((minute(30), minute(55))));
}

/// A record of a relay's log without a send key has the application's Message-ID as its text.
#[test]
fn a_relayed_email_needs_recipient_and_time_besides_its_queue_id_or_message_id() {
    let scope = Scope {
        is_relay_log: true,
        ..scope()
    };
    let changed = |id: &str, change: fn(&mut StagedRecord)| {
        let mut record = record(id);
        change(&mut record);
        vec![record]
    };
    let (sent, parked) = (row("a", Phase::Sent), row("b", Phase::Parked));
    let other_id: fn(&mut StagedRecord) = |it| it.content = Some("your code".into());
    let other_recipient: fn(&mut StagedRecord) = |it| it.recipient = Some("bob@example.org".into());
    let earlier: fn(&mut StagedRecord) = |it| it.at = minute(20);
    let no_message_id: fn(&mut StagedRecord) = |it| it.content = None;
    let no_recipient: fn(&mut StagedRecord) = |it| it.recipient = None;
    let unproven: fn(&mut StagedRecord) = |it| it.is_rejected = true;
    let both = vec![sent.clone(), parked.clone()];
    let twins = vec![row("c", Phase::Parked), parked.clone()];
    let (sent, parked) = (vec![sent], vec![parked]);
    // Matched, settled, other senders' and uncounted copies.
    let table = [
        (&sent, vec![record("a")], [1, 0, 0, 0]),
        (&sent, vec![record("a"), record("a")], [1, 0, 0, 0]),
        (&sent, vec![record("a"), record("x")], [1, 0, 0, 1]),
        (&sent, changed("a", no_message_id), [1, 0, 0, 0]),
        (&sent, changed("a", no_recipient), [1, 0, 0, 0]),
        (&sent, changed("a", unproven), [1, 0, 0, 0]),
        (&sent, changed("a", other_id), [0, 0, 1, 0]),
        (&sent, changed("a", other_recipient), [0, 0, 1, 0]),
        // At another time it is no match, and no other sender's either: the relay's clock may be wrong.
        (&sent, changed("a", earlier), [0, 0, 0, 0]),
        (&parked, vec![record("x")], [1, 1, 0, 0]),
        (&parked, changed("x", other_id), [0, 0, 1, 0]),
        (&parked, changed("x", earlier), [0, 0, 0, 0]),
        (&parked, changed("x", no_message_id), [0, 0, 0, 0]),
        (&parked, changed("x", no_recipient), [0, 0, 0, 0]),
        (&parked, changed("x", unproven), [0, 0, 0, 0]),
        (&both, vec![record("a")], [1, 0, 0, 0]),
        (&both, vec![record("a"), record("x")], [2, 1, 0, 0]),
        (&twins, vec![record("x")], [0, 0, 0, 0]),
    ];
    for (index, (rows, records, expected)) in table.into_iter().enumerate() {
        let counts = report(&scope, rows, &records).counts;
        let (others, copies) = (counts.other_senders, counts.uncounted_copies);
        let found = [counts.matched, counts.settled, others, copies];
        assert_eq!((found, counts.only_in_log), (expected, 0), "case {index}");
    }
}

/// A report on a relay's log, whose emails are given by queue id, send key and recipient.
fn relay_report(rows: &[ComparedRow], emails: &[(&str, uuid::Uuid, &str)]) -> Reconciliation {
    let scope = Scope {
        is_relay_log: true,
        ..scope()
    };
    let records = emails.iter().map(|&(id, key, to)| StagedRecord {
        reference: Some(key),
        recipient: Some(to.into()),
        ..record(id)
    });
    let mut page = page(rows, &Vec::from_iter(records));
    super::relay::correct_records(&mut page, &scope);
    report(&scope, rows, &page.records)
}

#[test]
fn a_relayed_email_to_another_recipient_is_no_copy() {
    for (provider, emails, expected) in [
        ("p", &[("a", TO), ("b", "bob")][..], [1, 0, 1]),
        ("p", &[("a", "archive"), ("a", TO)], [1, 0, 0]),
        ("p", &[("b", "bob"), ("a", TO), ("c", TO)], [1, 1, 1]),
        ("p", &[("a", "rewritten"), ("b", "rewritten")], [1, 1, 0]),
        ("spare", &[("b", "bob")], [0, 0, 1]),
    ] {
        let row = ComparedRow {
            provider: provider.into(),
            ..row("a", Phase::Sent)
        };
        let emails = Vec::from_iter(emails.iter().map(|&(id, to)| (id, row.id, to)));
        let counts = relay_report(&[row], &emails).counts;
        let found = [counts.matched, counts.extra_copies, counts.other_senders];
        assert_eq!(found, expected, "{emails:?}");
    }
}

#[test]
fn a_relayed_key_needs_a_row_or_a_small_generation() {
    for (key, generation, expected) in [
        ("a", 900, [1, 0, 0]),
        ("b", 2, [0, 1, 0]),
        ("b", 900, [0, 0, 1]),
    ] {
        let key = of_generation(notification_id("sms", key), generation);
        let counts = relay_report(&[row("a", Phase::Parked)], &[("id", key, "ann")]).counts;
        let found = [counts.matched, counts.only_in_log, counts.other_senders];
        assert_eq!(found, expected, "{key}");
    }
}

#[test]
fn nothing_is_missing_from_a_relay_log_with_an_unreadable_line() {
    for (unreadable, expected) in [
        (0, ReconciliationStatus::Discrepancies),
        (1, ReconciliationStatus::Incomplete),
    ] {
        let scope = Scope {
            is_relay_log: true,
            unreadable,
            ..scope()
        };
        assert_eq!(
            report(&scope, &[row("a", Phase::Sent)], &[]).status,
            expected
        );
    }
}

#[test]
fn a_message_id_that_is_cut_off_may_be_that_of_any_notification_to_its_recipient() {
    let scope = Scope {
        is_relay_log: true,
        ..scope()
    };
    for (id, to, expected) in [
        ("<a@x", Some(TO), true),
        ("<a@x", None, true),
        ("<a@x", Some("bob"), false),
        ("<a@x>", Some(TO), false),
    ] {
        let email = StagedRecord {
            content: Some(id.into()),
            recipient: to.map(str::to_owned),
            ..record("id")
        };
        let page = page(&[row("a", Phase::Parked)], &[email]);
        assert_eq!(
            assign(&scope, &page).rows[0].is_ambiguous,
            expected,
            "{id} {to:?}"
        );
    }
}
