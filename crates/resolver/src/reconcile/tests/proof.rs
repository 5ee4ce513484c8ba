//! The verdicts on the files of operators' decisions.

use chrono::TimeDelta;
use uuid::Uuid;

use crate::reconcile::{LogVerdict, ProofVerdicts, judge_samples};
use nuncio_domain::evidence::absence_hold::HoldReason;
use nuncio_domain::evidence::gap::{Gap, GapSignal};
use nuncio_domain::message::identity::send_key;
use nuncio_domain::phase::Phase;
use nuncio_import::proof::samples::{compared, row, rows};
use nuncio_import::proof::{
    LedgerContext, ProofFile, ProofOptions, RequestedNotification, request_period,
};
use nuncio_ledger::query::row::Row;
use nuncio_ledger::restore::report::RecordedGap;

const UNCLEAR_BY_LINE_2: LogVerdict<u64> = LogVerdict::Unclear {
    reason: HoldReason::SimilarRecord,
    record: Some(2),
};

fn key(n: u32) -> Uuid {
    send_key("sms", &format!("order/{n}"), 2)
}

fn read(text: &str, hints: &ProofOptions) -> Result<ProofFile, String> {
    ProofFile::read(vec![Box::new(text.as_bytes())], hints, &rows(20))
        .map_err(|error| error.to_string())
}

/// A confirmed notification to the recipient of row 3, seven seconds after it.
fn control() -> Row {
    Row {
        id: Uuid::nil(),
        phase: Phase::Sent,
        recipient: row(3).recipient,
        ..row(10)
    }
}

/// A ledger that has these controls.
fn context(controls: &[Row]) -> LedgerContext {
    let requested = |row: &Row| RequestedNotification {
        id: row.id,
        to: row.recipient.clone(),
        between: request_period(row),
        is_control: true,
    };
    LedgerContext {
        provider: row(0).provider,
        sent: controls.iter().map(requested).collect(),
        ..LedgerContext::default()
    }
}

fn verdicts(file: &ProofFile, rows: &[Row], context: &LedgerContext) -> ProofVerdicts {
    let mut ledger = Vec::from_iter(rows.iter().map(compared));
    ledger.push(compared(&control()));
    judge_samples(file, context, rows, &ledger)
}

/// Which of the rows a file proves to be sent, by their numbers.
fn sent(file: &ProofFile, others: &LedgerContext) -> Vec<usize> {
    let rows = rows(20);
    let found = verdicts(file, &rows, others);
    assert_eq!(found.unmatched, [0u64; 0]);
    let is_sent = |row: &Row| matches!(found.by_row[&row.id], LogVerdict::Sent { .. });
    (0..20).filter(|n| is_sent(&rows[*n])).collect()
}

#[test]
fn the_same_messages_are_found_however_a_file_was_saved() {
    let with_keys = format!(
        "Reference,Status\n{},delivered\n{},sent\n{},failed\n",
        key(0),
        key(1),
        key(2)
    );
    let utf16: Vec<u8> = format!("\u{feff}{}", with_keys.replace(',', "\t"))
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for file in [
        with_keys.as_bytes(),
        &utf16,
        with_keys.replace(',', ";").as_bytes(),
        // Titles, both senders and recipients, prices with commas, a total.
        b"Export of 24.12.2026 04:40 (UTC);;;;;\nMessage ID;From;To;Sent;Status;Price\n\
          SM00000001;+442079460000;+447700900000;24.12.2026 04:10:00;Delivered;0,05\n\
          SM00000002;+442079460000;447700900001;24.12.2026 04:10:01;Sent;0,05\n\
          SM00000003;+442079460000;07700 900002;24.12.2026 04:10:02;Undelivered;0,05\nTotal;3;;;;\n",
        b"To,Date (UTC),Time\n+447700900000,12/24/2026,4:10:00 AM\n+447700900001,12/24/2026,4:10:01 AM\n",
        b"\"to\",\"sent_at\"\n\"+447700900000\",\"2026-12-24T05:10:00+01:00\"\n\"+447700900001\",\"2026-12-24T05:10:01+01:00\"\n",
    ] {
        let file = ProofFile::read(vec![Box::new(file)], &ProofOptions::default(), &rows(20)).expect("understood");
        assert_eq!(sent(&file, &context(&[])), [0, 1], "{:?}", file.read);
    }
}

#[test]
fn two_messages_to_one_recipient_are_distinguished_or_left_unclear() {
    let text = "To,Sent\n+447700900003,2026-12-24T04:10:03Z\n";
    let file = read(text, &ProofOptions::default()).expect("understood");
    assert_eq!(sent(&file, &context(&[])), [3]);
    // Another one was sent to the same person for certain, and the line may be about that.
    let others = context(&[control()]);
    let found = verdicts(&file, &rows(20), &others);
    assert_eq!(found.by_row[&row(3).id], UNCLEAR_BY_LINE_2);
    // With a line for each, both were.
    let file = read(
        &format!("{text}+447700900003,2026-12-24T04:10:10Z\n"),
        &ProofOptions::default(),
    );
    assert_eq!(sent(&file.expect("understood"), &others), [3]);
    // At another time: no proof, but the notification is not absent either.
    let file = read(
        "To,Sent\n+447700900003,2026-12-24T06:10:03Z\n",
        &ProofOptions::default(),
    );
    let found = verdicts(&file.expect("understood"), &rows(20), &context(&[]));
    assert_eq!(found.unmatched, [2]);
    let mut listed = found.by_row;
    listed.retain(|_, verdict| *verdict != LogVerdict::Absent);
    assert_eq!(Vec::from_iter(listed), [(row(3).id, UNCLEAR_BY_LINE_2)]);
}

#[test]
fn a_provider_id_that_the_ledger_knows_names_its_notification() {
    let text = "Message ID,Status\nSM00000001,queued\nSM00000001,delivered\nSM00000002,delivered\n";
    let file = read(text, &ProofOptions::default()).expect("understood");
    let ids = [
        ("SM00000001".to_owned(), row(7).id),
        ("SM00000002".to_owned(), Uuid::nil()),
    ];
    let others = LedgerContext {
        by_provider_id: ids.into(),
        ..context(&[])
    };
    assert_eq!(sent(&file, &others), [7]);
    assert_eq!(verdicts(&file, &rows(20), &others).others.len(), 1);
}

#[test]
fn a_line_about_an_earlier_message_is_no_evidence_for_the_one_in_doubt() {
    // It did not arrive, and was sent again under its next key.
    let row = Row {
        generation: 2,
        ..row(3)
    };
    let key = |generation| send_key("sms", "order/3", generation);
    for (lines, is_sent) in [
        (
            format!("{},SM1,undelivered\n{},SM2,sent\n", key(1), key(2)),
            true,
        ),
        (
            format!("{},SM2,sent\n{},SM1,undelivered\n", key(2), key(1)),
            true,
        ),
        (format!("{},SM1,sent\n{},SM9,sent\n", key(1), key(1)), false),
    ] {
        let file = read(
            &format!("Reference,SMS ID,Status\n{lines}"),
            &ProofOptions::default(),
        );
        let rows = std::slice::from_ref(&row);
        let found = verdicts(&file.expect("understood"), rows, &context(&[]));
        let verdict = found.by_row[&row.id];
        assert_eq!(
            matches!(verdict, LogVerdict::Sent { .. }),
            is_sent,
            "{lines}"
        );
        assert!(
            is_sent || verdict == LogVerdict::Absent,
            "{lines}{verdict:?}"
        );
    }
}

#[test]
fn no_header_or_unknown_word_turns_a_failure_into_proof() {
    let mut random = fastrand::Rng::with_seed(26);
    for _ in 0..200 {
        let mut word = || {
            (0..8)
                .filter_map(|_| random.choice(['a', 'x', '@', '_', '.', '1', '6', ' ']))
                .collect::<String>()
        };
        let mut text = format!("{},{}\n{},dropped\n", word(), word(), key(0));
        let statuses = [word(), "delivered".to_owned(), String::new()];
        for n in 1..random.u32(1..8) {
            text += &format!("{},{}\n", key(n), statuses[random.usize(..3)]);
        }
        if let Ok(file) = read(&text, &ProofOptions::default()) {
            let found = verdicts(&file, &rows(20), &context(&[]));
            assert_eq!(
                found.by_row.get(&row(0).id),
                Some(&LogVerdict::Failed {
                    record: 2,
                    is_exclusive: true
                }),
                "{text}"
            );
        }
    }
}

#[test]
fn a_file_of_several_pages_has_the_verdicts_of_one() {
    let mut text = "To,Sent\n".to_owned();
    for n in (0..20).step_by(2) {
        text += &format!("{},{}\n", row(n).recipient, row(n).accepted_at.to_rfc3339());
    }
    for n in 0..25_000 {
        text += &format!("+1500555{n:05},2026-12-24T04:10:00Z\n");
    }
    let file = read(&text, &ProofOptions::default()).expect("understood");
    assert!(file.pages(&context(&[]), &rows(20)).len() > 1);
    let found = verdicts(&file, &rows(20), &context(&[]));
    assert_eq!(found.unmatched.len(), 25_000);
    for n in 0..20 {
        let verdict = found.by_row[&row(n).id];
        let is_sent = matches!(verdict, LogVerdict::Sent { .. });
        assert_eq!(
            (is_sent, verdict == LogVerdict::Absent),
            (n % 2 == 0, n % 2 == 1),
            "{n}"
        );
    }
}

#[test]
fn a_damaged_file_proves_a_send_only_by_its_key_or_id() {
    let text = format!(
        "Reference,To,Sent\n,{},2026-12-24T04:10:00Z\n{},{},2026-12-24T04:10:01Z\n,+15005550006,2026-12-24T04:10:02Z\n",
        row(0).recipient,
        key(1),
        row(1).recipient
    );
    for (broken, expected) in [(vec![], [true, true]), (vec![4], [false, true])] {
        let mut file = read(&text, &ProofOptions::default()).expect("understood");
        file.broken = broken;
        let found = verdicts(&file, &rows(2), &context(&[]));
        let is_sent = |n| matches!(found.by_row[&row(n).id], LogVerdict::Sent { .. });
        assert_eq!([0, 1].map(is_sent), expected);
    }
}

#[test]
fn a_key_that_was_used_for_another_recipient_in_a_gap_proves_nothing() {
    let at = row(0).accepted_at - TimeDelta::minutes(10);
    let gap = RecordedGap {
        gap: Gap {
            since: at,
            until: at,
            sends_end: at,
            covers_scheduled: false,
        },
        sign: GapSignal::Restored,
        noticed_at: at,
        doubted: 0,
        nothing_lost: false,
        is_acknowledged: false,
    };
    for (to, has_gap, expected) in [(0, true, true), (1, false, true), (1, true, false)] {
        let text = format!(
            "Reference,To,Sent\n{},{},{}\n",
            key(0),
            row(to).recipient,
            at.to_rfc3339()
        );
        let file = read(&text, &ProofOptions::default()).expect("understood");
        let context = LedgerContext {
            gaps: Vec::from_iter(has_gap.then(|| gap.clone())),
            ..context(&[])
        };
        let verdict = verdicts(&file, &rows(1), &context).by_row[&row(0).id];
        assert_eq!(
            matches!(verdict, LogVerdict::Sent { .. }),
            expected,
            "{to} {has_gap}"
        );
    }
}
