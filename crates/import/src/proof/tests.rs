use chrono::TimeDelta;

use super::coverage::{Coverage, Covers};
use super::samples::{row, rows, utc};
use super::*;
use nuncio_domain::message::identity::send_key;

fn key(n: u32) -> Uuid {
    send_key("sms", &format!("order/{n}"), 2)
}

fn read(text: &str, hints: &ProofOptions) -> Result<ProofFile, String> {
    ProofFile::read(vec![Box::new(text.as_bytes())], hints, &rows(20))
        .map_err(|error| error.to_string())
}

#[test]
fn an_ambiguous_file_is_refused_with_a_remedy() {
    let refused = |text: &str| {
        read(text, &ProofOptions::default())
            .err()
            .unwrap_or_default()
    };
    for (text, expected) in [
        (
            "Message ID,Status\n8.16E+17,delivered\n8.16E+17,delivered\n",
            "rounded by a spreadsheet",
        ),
        (
            "Message ID,Status\n816000000000000000,delivered\n817000000000000000,sent\n",
            "rounded by a spreadsheet",
        ),
        (
            "To;Status\n4,4770E+11;delivered\n",
            "rounded by a spreadsheet",
        ),
        (
            "Message ID,Status\nSM00000001,delivered\nSM00000002,mystery\n",
            "\"mystery\" (1)",
        ),
        ("Name,Text\nAnn,hello there\n", "unknown format"),
        ("Id,Status\nSM00000001,sent\nSM00000002,\n", "(empty)=sent"),
        (
            "Id,Fate\nSM00000001,good\nSM00000002,bad\n",
            "--proof-column status=2",
        ),
        (
            "Id,ErrorCode\nSM00000001,0\nSM00000002,30003\n",
            "--proof-column status=2",
        ),
        (
            "Id,Note\nSM00000001,Your payment failed\n",
            "--proof-column status=2",
        ),
        ("Id,Direction\nSM00000001,up\n", "direction=none"),
        ("", "no lines"),
    ] {
        assert!(
            refused(text).contains(expected),
            "{text}: {}",
            refused(text)
        );
    }
    assert_eq!(
        refused("Message ID,Status\n816000000000000123,sent\n817000000000000000,sent\n"),
        ""
    );
    let problem = |text: &str| {
        read(text, &ProofOptions::default())
            .map(|file| file.without_times.unwrap_or_default().to_string())
    };
    let to = "To,Sent\n+447700900000,";
    for (time, expected) in [
        ("2026-12-24 04:10:00", "--proof-zone"),
        ("2026-12-24", "no column has both a date and a time"),
        ("2026-12-24T04:10:00Z", ""),
    ] {
        let problem = problem(&format!("{to}{time}\n")).expect("understood");
        assert!(
            problem.contains(expected) && problem.is_empty() == expected.is_empty(),
            "{time}: {problem}"
        );
    }
}

/// What a file with these lines says of the rows that it does not have: covered or not.
fn covered(lines: impl Iterator<Item = u32>, made: &str) -> Result<Vec<u32>, String> {
    let lines =
        lines.map(|n| format!("{},{},delivered\n", key(n), row(n).accepted_at.to_rfc3339()));
    let text = format!("Reference,Sent,Status\n{}", lines.collect::<String>());
    let hints = ProofOptions {
        made_at: Some(utc(made)),
        ..ProofOptions::default()
    };
    let file = read(&text, &hints)?;
    let extent = Coverage::of(&file, &hints, TimeDelta::minutes(5), false)
        .map_err(|error| error.to_string())?;
    Ok((0..20)
        .filter(|n| extent.covers(&row(*n)) == Covers::Yes)
        .collect())
}

#[test]
fn a_partial_file_proves_nothing_outside_its_period() {
    let all: Vec<u32> = (0..20).collect();
    let late = "2026-12-24T04:30:00Z";
    assert_eq!(covered((0..20).step_by(2), late), Ok(all[..17].to_vec()));
    assert_eq!(covered((0..10).step_by(2), late), Ok(all[..7].to_vec()));
    // The newest first.
    assert_eq!(
        covered((10..20).rev().step_by(2), late),
        Ok(all[12..].to_vec())
    );
    // Made before the provider's log was complete.
    assert_eq!(
        covered((0..20).step_by(2), "2026-12-24T04:14:00Z"),
        Ok(vec![])
    );
    // In no order at all, nobody can tell.
    let mixed = covered([7, 2, 9, 4, 0, 8, 1, 11, 3, 10, 5].into_iter(), late);
    assert!(mixed.expect_err("refused").contains("--proof-lines"));
}

#[test]
fn the_export_time_comes_from_the_operator_or_a_title() {
    let made = |title: &str, expected: Option<&str>| {
        let text = format!(
            "{title};;\n;;\nReference;Sent;Status\n{};2026-12-24T04:10:03Z;sent\n",
            key(3)
        );
        let hints = ProofOptions {
            made_at: expected.map(utc),
            ..ProofOptions::default()
        };
        let file = read(&text, &hints).expect("understood");
        let extent = Coverage::of(&file, &hints, TimeDelta::minutes(5), false).expect("an extent");
        (0..2).map(|n| extent.covers(&row(n))).collect::<Vec<_>>()
    };
    let (old, new) = (vec![Covers::Yes; 2], vec![Covers::Newer; 2]);
    assert_eq!(made("Report of 24.12.2026 04:30 (UTC)", None), old);
    assert_eq!(
        made(
            "Report of 24.12.2026 04:30 (UTC)",
            Some("2026-12-24T04:12:00Z")
        ),
        new
    );
    // A period is not when it was made, nor is the future.
    assert_eq!(
        made("Period 24.12.2026 00:00 - 24.12.2026 04:59 UTC", None),
        new
    );
    assert_eq!(made("Report until 24.12.2026 23:59 UTC", None), new);
}

#[test]
fn a_truncated_export_is_not_taken_as_complete() {
    let lines = (0..10).map(|n| format!("{},{}\n", key(n), row(n).accepted_at.to_rfc3339()));
    let hints = ProofOptions {
        made_at: Some(utc("2026-12-24T04:55:00Z")),
        ..ProofOptions::default()
    };
    let file = read(
        &format!("Reference,Sent\n{}", lines.collect::<String>()),
        &hints,
    );
    let extent = Coverage::of(
        &file.expect("understood"),
        &hints,
        TimeDelta::minutes(5),
        true,
    );
    let extent = extent.expect("an extent");
    for n in 10..20 {
        assert_eq!(extent.covers(&row(n)), Covers::Newer, "{n}");
    }
}

#[test]
fn a_failure_in_a_listing_is_never_conclusive() {
    let row = row(0);
    let log = ListedLog {
        period: request_period(&row),
        settle: TimeDelta::zero(),
        has_references: false,
        is_whole: true,
        problem: None,
    };
    assert!(!ProofFile::of_listing(Vec::new(), log, row.now).is_failure_conclusive(&row));
}

#[test]
fn later_pages_may_fill_a_column_or_show_the_date_order() {
    let mut text = "Reference,To,Sent,Status,Severity\n".to_owned();
    text += &",+15005550006,12/11/2026 04:10:00Z,delivered,\n".repeat(table::PAGE_ROWS);
    text += &format!(
        "{},+447700900000,12/24/2026 04:10:00Z,failed,temporary\n",
        key(0)
    );
    let file = read(&text, &ProofOptions::default()).expect("understood");
    let last = &file.lines[table::PAGE_ROWS];
    assert_eq!(
        (last.key, last.status),
        (Some(key(0)), ExportStatus::Accepted)
    );
    assert_eq!(file.lines[0].at, Some(utc("2026-12-11T04:10:00Z")));

    let error = read(&text.replace("delivered", ""), &ProofOptions::default()).err();
    assert!(error.expect("refused").contains("status=4"));
    let hints = ProofOptions {
        max_memory: Some(text.len()),
        ..ProofOptions::default()
    };
    assert!(
        read(&text, &hints)
            .err()
            .expect("refused")
            .contains("too large")
    );
}

#[test]
fn a_stray_nul_changes_nothing_and_a_zeroed_block_is_damage() {
    let text = "Sid,To,Body,Status\nSM00000001,+447700900000,Hello there,sent\n";
    let with_nuls = |at, count| {
        let text = [&text[..at], &"\0".repeat(count), &text[at..]].concat();
        let file = read(&text, &ProofOptions::default()).expect("understood");
        (file.lines, file.broken)
    };
    for at in 20..text.len() {
        assert_eq!(with_nuls(at, 1), with_nuls(0, 0), "{at}");
        assert_eq!(with_nuls(at, 512).1, [2], "{at}");
    }
}
