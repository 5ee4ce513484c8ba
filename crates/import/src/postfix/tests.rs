//! Formats, files and limits. `tests/it/resolver/reconcile/postfix` reads the logs of a real Postfix.

use std::fmt::Write as _;
use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;

use super::syslog::SyslogLine;
use super::*;
use crate::proof::zone;

const SENT: &str =
    "to=<ann@example.org>, relay=mx[192.0.2.1]:25, delay=0, dsn=2.0.0, status=sent (250 Ok)";
const DEFERRED: &str =
    "to=<ann@example.org>, relay=none, delay=0, dsn=4.4.1, status=deferred (timed out)";
const QUEUED: &str = "from=<shop@example.com>, size=318, nrcpt=1 (queue active)";

fn utc(text: &str) -> DateTime<Utc> {
    text.parse().expect("a time")
}

fn now() -> DateTime<Utc> {
    utc("2027-01-01T00:10:00Z")
}

/// Lines of one queue id, each given by its daemon and text.
fn lines(stamp: &str, id: &str, lines: &[(&str, &str)]) -> String {
    let line = |(daemon, text): &(&str, &str)| {
        format!("{stamp} relay postfix/{daemon}[7]: {id}: {text}\n")
    };
    lines.iter().map(line).collect()
}

fn arrival(stamp: &str, id: &str, message_id: &str) -> String {
    let message_id = format!("message-id=<{message_id}@example.com>");
    lines(stamp, id, &[("cleanup", &message_id), ("qmgr", QUEUED)])
}

fn open<'a>(files: &[&'a [u8]]) -> io::Result<Box<PostfixLog<'a>>> {
    let files = files
        .iter()
        .map(|file| Box::new(*file) as Box<dyn BufRead + 'a>);
    match detect(files.collect(), None, Some(Zone::UTC), now())? {
        Detected::Postfix(log) => Ok(log),
        Detected::Other(_) => Err(io::Error::other("another format")),
    }
}

/// The queue id and status of each record.
fn results(files: &[&[u8]]) -> io::Result<Vec<(String, Option<Delivery>)>> {
    let (mut log, mut results) = (open(files)?, Vec::new());
    while let Some(page) = log.next_page()? {
        let records = page.into_iter().map(|it| it.record);
        results.extend(records.map(|it| (it.provider_id.expect("an id"), it.delivery)));
    }
    Ok(results)
}

#[test]
fn timestamps_are_read_in_every_format_across_new_year_and_a_change_of_clocks() {
    let mut clock = Clock::new(zone("Europe/Berlin").ok(), now());
    for (stamp, expected) in [
        ("Oct 25 02:30:00", Some("2026-10-25T00:30:00Z")),
        ("Oct 25 02:59:59", Some("2026-10-25T00:59:59Z")),
        ("Oct 25 02:59:58", Some("2026-10-25T00:59:58Z")),
        ("Oct 25 02:00:01", Some("2026-10-25T01:00:01Z")),
        ("Oct 25 02:30:00", Some("2026-10-25T01:30:00Z")),
        ("Dec 31 23:59:59", Some("2026-12-31T22:59:59Z")),
        ("Jan  1 01:05:00", Some("2027-01-01T00:05:00Z")),
        ("Jan 01 01:05:00.250000", Some("2027-01-01T00:05:00.25Z")),
        (
            "2026-12-24T05:10:00.5+01:00",
            Some("2026-12-24T04:10:00.5Z"),
        ),
        ("2026-12-24T05:10:00+0100", Some("2026-12-24T04:10:00Z")),
        ("Thu 2026-12-24 05:10:00 CET", Some("2026-12-24T04:10:00Z")),
        ("2026-12-24T05:10:00", None),
        ("Feb 29 12:00:00", None),
        ("Dez 24 12:00:00", None),
    ] {
        let line = format!("{stamp} relay postfix/qmgr[7]: 4F3A2B: removed");
        let at = SyslogLine::parse(&line).and_then(|line| clock.read(line.stamp));
        assert_eq!(at, expected.map(utc), "{stamp}");
    }
}

#[test]
fn an_email_is_followed_through_rotated_files_in_any_order() {
    let old = arrival("Dec 31 23:59:58", "4F3A2B", "a");
    let mut gzipped = GzEncoder::new(Vec::new(), Compression::fast());
    gzipped.write_all(old.as_bytes()).expect("in memory");
    let old = gzipped.finish().expect("in memory");
    let new = "-- Boot 5f1c --\nJan  1 00:00:01 relay CRON[9]: (root) CMD (true)\n".to_owned()
        + &lines("Jan  1 00:00:02", "4F3A2B", &[("smtp", SENT)]);
    let expected = [("4F3A2B".to_owned(), Some(Delivery::Delivered))];
    assert_eq!(
        results(&[b"", new.as_bytes(), &old]).expect("a log"),
        expected
    );
    assert!(results(&[new.as_bytes(), &old[..old.len() - 9]]).is_err());
}

#[test]
fn other_files_are_not_taken_for_a_postfix_log() {
    let log = arrival("Dec 31 23:59:58", "4F3A2B", "a");
    let export = format!("Id,Text\n1,\"Alert:\n{log}\"\n2,Fine\n");
    let cron = "Jan  1 00:00:01 relay CRON[9]: (root) CMD (true)\n";
    for (files, expected) in [
        (&[export.as_bytes()][..], "another format"),
        (&[log.as_bytes(), export.as_bytes()], "file 2 is not"),
        (&[log.as_bytes(), b"BZh91"], "file 2: is compressed"),
        (&[b"[{}]"], "is JSON"),
        (&[cron.as_bytes()], "has no lines of Postfix"),
    ] {
        let error = results(files).expect_err("refused").to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn a_reused_queue_id_does_not_prove_the_email_that_had_it_before() {
    let stamp = "Dec 31 12:00:00";
    let aborted = lines(
        stamp,
        "4F3A2B",
        &[("cleanup", "message-id=<a@example.com>")],
    );
    let other_host = lines(stamp, "4F3A2B", &[("qmgr", QUEUED)]).replace("relay", "backup");
    let log = aborted + &other_host + &arrival(stamp, "4F3A2B", "b");
    let statuses = results(&[log.as_bytes()]).expect("a log").into_iter();
    let statuses: Vec<_> = statuses.map(|(_, status)| status).collect();
    assert_eq!(statuses, [None, Some(Delivery::Accepted)]);
}

#[test]
fn a_requeued_email_and_one_filtered_before_the_log_begins_are_one_copy() {
    let stamp = "Dec 31 12:00:00";
    let returned = arrival(stamp, "BBBBBB", "a") + &lines(stamp, "BBBBBB", &[("smtp", SENT)]);
    let pickup = ("pickup", "uid=101 from=<shop@example.com> orig_id=AAAAAA");
    let requeued = arrival(stamp, "AAAAAA", "a")
        + &lines(stamp, "AAAAAA", &[("smtp", DEFERRED)])
        + &lines(stamp, "BBBBBB", &[pickup])
        + &returned;
    let to_filter = SENT.replace("Ok", "Ok: queued as BBBBBB");
    let filtered = returned + &lines(stamp, "AAAAAA", &[("smtp", &to_filter)]);
    for log in [requeued, filtered] {
        let expected = [("AAAAAA".to_owned(), Some(Delivery::Delivered))];
        assert_eq!(results(&[log.as_bytes()]).expect("a log"), expected);
    }
}

#[test]
fn damaged_and_lost_lines_are_counted_as_unreadable() {
    let stamp = "Dec 31 12:00:00";
    let log = arrival(stamp, "4F3A2B", "a")
        + &lines(stamp, "4F3A2B", &[("smtp", &SENT[..50])])
        + "Dec 31 12:00:01 relay systemd-journald[1]: Suppressed 90 messages from postfix@-.service\n"
        + "1 12:00:02 relay postfix/qmgr[7]: 4F3A2B: removed\n";
    let (_, summary) = read_all(log.as_bytes(), now()).expect("a log");
    assert_eq!(summary.unreadable_lines, [3, 4, 5]);
}

#[test]
fn a_backlog_beyond_the_limit_is_reported_early_and_loses_no_email() {
    let (stamp, emails) = ("Dec 31 12:00:00", 40_000);
    let mut log = String::new();
    for number in 0..emails {
        let _ = writeln!(
            log,
            "{stamp} relay postfix/smtp[7]: {number:06}: {DEFERRED}"
        );
    }
    let mut log = open(&[log.as_bytes()]).expect("a log");
    let pages = std::iter::from_fn(|| log.next_page().expect("readable"));
    let sizes: Vec<usize> = pages.map(|page| page.len()).collect();
    assert_eq!(sizes.iter().sum::<usize>(), emails);
    assert!(sizes.last() <= Some(&30_000), "{sizes:?}");
}

#[test]
fn an_address_has_recovered_only_if_a_delivery_follows_its_last_bounce() {
    let gone = "to=<Ann@example.org>, relay=mx[192.0.2.1]:25, delay=7200, dsn=5.1.1, status=bounced (unknown user)";
    let to_bob = SENT.replace("ann", "bob");
    for (attempts, expected) in [
        (&[gone, SENT][..], true),
        // The email that bounced had arrived first.
        (&[SENT, gone], false),
        (&[gone, SENT, gone], false),
        (&[gone, DEFERRED, &to_bob], false),
    ] {
        let line = |(text, n): (&&str, u8)| {
            lines(
                &format!("Dec 31 12:0{n}:00"),
                &format!("AAAAA{n}"),
                &[("smtp", text)],
            )
        };
        let log: String = attempts.iter().zip(0..).map(line).collect();
        let (_, summary) = read_all(log.as_bytes(), now()).expect("a log");
        assert_eq!(
            summary.recovered.contains("ann@example.org"),
            expected,
            "{log}"
        );
    }
}

#[test]
fn a_message_id_without_the_variant_bits_is_no_send_key() {
    for (variant, expected) in [('8', true), ('b', true), ('7', false), ('c', false)] {
        let id = format!("1445da01-3fe1-86b4-{variant}a97-707d52970001");
        let log = arrival("Dec 31 12:00:00", "4F3A2B", &id);
        let (records, _) = read_all(log.as_bytes(), now()).expect("a log");
        assert_eq!(records[0].record.reference.is_some(), expected, "{id}");
    }
}
