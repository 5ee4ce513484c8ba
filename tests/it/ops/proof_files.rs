//! `resolve --proof-file` with hundreds of rows in doubt.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use chrono::{DateTime, TimeDelta, Utc};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::claim::NewClaim;
use nuncio::ledger::transition::{DoubtAfter, Move};
use nuncio::ledger::{Ledger, LedgerSettings};
use uuid::Uuid;

use crate::harness::ledger::audit_entries;
use crate::harness::ledger::fresh::{notification, terms};
use crate::harness::wording::lines_with;
use crate::harness::{Channel, Config, Exit, Row, Supports, World, wait_until};

/// Notifications that are in doubt because of the outage.
const IN_DOUBT: usize = 799;

/// Whether the provider received notification `n`.
fn arrived(n: usize) -> bool {
    n % 5 != 2
}

struct Outage {
    world: World,
    config: Config,
    /// When the first request was made.
    start: DateTime<Utc>,
}

fn key(n: usize) -> String {
    format!("order-{n:03}")
}

impl Outage {
    /// An hour ago the provider did not respond for eight minutes. One more request was lost ten minutes ago.
    async fn new() -> Self {
        let world = World::new().await;
        let ledger =
            Ledger::open(LedgerSettings::with_pool(world.database.url.as_str(), 2)).unwrap();
        ledger.migrate().await.unwrap();
        let claims = (0..=IN_DOUBT).map(|n| {
            let mut notification = notification("sms", &key(n));
            notification.to = format!("+447700{n:06}");
            NewClaim {
                notification: Arc::new(notification),
                request_hash: [7; 32],
                redelivered: false,
                reschedule: false,
            }
        });
        let claims: Vec<NewClaim> = claims.collect();
        let claimed = ledger
            .claim(&terms("sms".into()), &claims, Uuid::new_v4())
            .await;
        assert_eq!(claimed.unwrap().len(), IN_DOUBT + 1);
        let park = |claim: &NewClaim| {
            let id = claim.notification.id;
            let parked = Move::new(id, 1, Phase::Sending, Phase::Parked).unwrap();
            parked
                .doubt(DoubtAfter::Because(Doubt::Timeout))
                .requested()
        };
        let moves: Vec<Move> = claims.iter().map(park).collect();
        assert_eq!(ledger.apply(&moves).await.unwrap().len(), IN_DOUBT + 1);
        let start = ledger.now().await.unwrap() - TimeDelta::hours(1);
        sqlx::query(
            "update entry set accepted_at = at, first_request_at = at, last_request_at = at + interval '100 ms',
                doubt_since = at + interval '100 ms', parked_at = at + interval '5 min'
             from (select id, case when n = $2 then $1 + interval '50 min' else $1 + n * interval '600 ms' end as at
                from (select id, right(key, 3)::int as n from entry) each) times
             where times.id = entry.id",
        )
        .bind(start)
        .bind(i32::try_from(IN_DOUBT).unwrap())
        .execute(&world.database.pool)
        .await
        .unwrap();
        let config = world
            .config()
            .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
        Self {
            world,
            config,
            start,
        }
    }

    /// Writes the provider's export as a German spreadsheet saves it, minus the last `truncated_lines`.
    fn file(&self, truncated_lines: usize) -> PathBuf {
        let exported_at = (self.start + TimeDelta::minutes(30)).format("%d.%m.%Y %H:%M:%S");
        let mut text = format!(
            "\u{feff}Bericht vom {exported_at} (UTC);;;;\r\n;;;;\r\nReferenz;An;Status;Gesendet;Preis\r\n"
        );
        let lines: Vec<usize> = (0..IN_DOUBT).filter(|n| arrived(*n)).collect();
        for n in &lines[..lines.len() - truncated_lines] {
            let at = self.start + TimeDelta::milliseconds(*n as i64 * 600 + 50);
            let (id, at) = (
                World::reference("sms", &key(*n)),
                at.format("%d.%m.%Y %H:%M:%S%.3f"),
            );
            text += &format!("{id};447700{n:06};Zugestellt;{at};0,0750\r\n");
        }
        let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR"))
            .join(format!("support-{}.csv", Uuid::new_v4()));
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(&path, bytes).unwrap();
        path
    }

    async fn resolve(&self, file: &Path, more: &[&str]) -> Exit {
        let line = [&self.line(file)[..], more].concat();
        self.world.nuncio(&self.config, &line).await
    }

    fn line<'f>(&self, file: &'f Path) -> [&'f str; 12] {
        let file = file.to_str().unwrap();
        [
            "resolve",
            "--channel",
            "sms",
            "--proof-file",
            file,
            "--proof-complete",
            "--rest",
            "resend",
            "--reason",
            "page 4711",
            "--by",
            "ann",
        ]
    }

    /// Asserts that `resent` rows are queued, and that the provider cannot have received any of them.
    async fn assert_only_missing_are_resent(&self, resent: usize) {
        let rows = self.world.rows().await;
        let queued: Vec<&Row> = rows
            .iter()
            .filter(|row| row.phase == Phase::Queued)
            .collect();
        for row in &queued {
            let n: usize = row.key[6..].parse().unwrap();
            assert!(!arrived(n) && n < IN_DOUBT, "{} is resent", row.key);
            assert_eq!(row.possible_duplicates, 1, "{}", row.key);
        }
        assert_eq!(queued.len(), resent);
    }
}

/// The lines of a command's output that mention `subject`, if it exited with `code`.
#[track_caller]
fn output_on(ended: &Exit, code: i32, subject: &str) -> String {
    assert_eq!(ended.code, Some(code), "{ended:?}");
    lines_with(&format!("{}{}", ended.stdout, ended.stderr), subject)
}

#[tokio::test]
async fn listed_rows_are_marked_sent_and_missing_rows_are_resent() {
    let outage = Outage::new().await;
    let file = outage.file(0);
    let preview = outage.resolve(&file, &["--dry-run"]).await;
    insta::assert_snapshot!(output_on(&preview, 0, "160"), @r"
    639 sent, 160 to resend, 1 newer than the file: untouched, 0 unmatched
    160 of these are missing from the file, although it covers their period: if it is wrong, up to 160 recipients get a duplicate.
    ");
    outage.assert_only_missing_are_resent(0).await;

    let done = outage.resolve(&file, &["--yes", "--expect", "799"]).await;
    insta::assert_snapshot!(output_on(&done, 0, "639"), @r#"
    The file has 639 message records, from TIME to TIME (UTC). Read: column 1, "Referenz" as the send key; column 2, "An" as the recipient; column 3, "Status" as the status; column 4, "Gesendet" as the time.
    639 sent, 160 to resend, 1 newer than the file: untouched, 0 unmatched
    "#);
    insta::assert_snapshot!(output_on(&done, 0, "by ann"), @"799 notifications changed by ann.");
    outage.assert_only_missing_are_resent(160).await;
    let rows = outage.world.rows().await;
    let sent = rows.iter().filter(|row| row.phase == Phase::Sent);
    assert_eq!(sent.count(), 639);
    assert_eq!(
        outage.world.row("sms", &key(IN_DOUBT)).await.phase,
        Phase::Parked
    );
    let proof = outage.world.history("sms", &key(0)).await.pop().unwrap();
    insta::assert_snapshot!(regex::Regex::new(r"\S+\.csv").unwrap().replace(&proof.detail, "FILE"), @"marked as sent. Proof: FILE, line 4: delivered. Reason: page 4711 (decision 1)");

    let audit = outage.world.nuncio(&outage.config, &["decisions"]).await;
    insta::assert_snapshot!(output_on(&audit, 0, "799"), @"1: TIME by ann, 799 of 799 changed");
    insta::assert_snapshot!(output_on(&audit, 0, "page 4711"), @"Reason: page 4711");
    // A second run has nothing left to do.
    let repeated = outage.resolve(&file, &["--yes", "--expect", "0"]).await;
    insta::assert_snapshot!(output_on(&repeated, 3, "0 sent"), @"0 sent, 0 to resend, 1 newer than the file: untouched, 0 unmatched");
}

#[tokio::test]
async fn a_truncated_file_does_not_resend_the_rows_that_were_cut_off() {
    let outage = Outage::new().await;
    let file = outage.file(320);
    let preview = outage.resolve(&file, &["--dry-run", "--json"]).await;
    let plan: serde_json::Value = serde_json::from_str(&preview.stdout).unwrap();
    // The last remaining line is for the 398th request.
    assert_eq!(
        (&plan["sent"], &plan["again"]),
        (&319.into(), &80.into()),
        "{plan}"
    );
    let expected = plan["fit"].to_string();
    let done = outage
        .resolve(&file, &["--yes", "--expect", &expected])
        .await;
    insta::assert_snapshot!(output_on(&done, 0, "319 sent"), @"319 sent, 80 to resend, 401 newer than the file: untouched, 0 unmatched");
    outage.assert_only_missing_are_resent(80).await;

    // The provider's own message count exposes the truncation.
    let refused = outage.resolve(&file, &["--proof-lines", "639"]).await;
    insta::assert_snapshot!(output_on(&refused, 64, "319"), @r#"
    The file has 319 message records, from TIME to TIME (UTC). Read: column 1, "Referenz" as the send key; column 2, "An" as the recipient; column 3, "Status" as the status; column 4, "Gesendet" as the time.
    It also lists notifications outside this decision: 319 sent.
    nuncio: nothing was changed, because the file is not sufficient evidence for the rest: it has 319 message records, and not 639
    "#);
}

#[tokio::test]
async fn a_killed_bulk_decision_resumes_without_repeating_changes() {
    let outage = Outage::new().await;
    let file = outage.file(0);
    // Lock a row of the second page, so that the first is committed and the second is blocked.
    let locked = World::reference("sms", &key(10));
    let mut session = outage.world.database.session().await;
    sqlx::query("begin").execute(&mut session).await.unwrap();
    sqlx::query("select from entry where id = $1 for update")
        .bind(locked)
        .execute(&mut session)
        .await
        .unwrap();
    let line = [&outage.line(&file)[..], &["--yes", "--expect", "799"]].concat();
    let mut process = outage.world.spawn_command(&outage.config, &line);
    process.wait_for_log("nuncio decisions --continue 1").await;
    outage
        .world
        .database
        .wait_for_blocked_session("update entry")
        .await;
    // Its statement commits without its progress being recorded. After a kill, Postgres could notice the closed socket first.
    process.suspend();
    sqlx::query("commit").execute(&mut session).await.unwrap();
    wait_until("the row is changed", async || {
        let row = outage.world.row("sms", &key(10)).await;
        (row.phase == Phase::Sent).then_some(())
    })
    .await;
    process.kill().await;

    let unfinished = outage.world.nuncio(&outage.config, &["decisions"]).await;
    insta::assert_snapshot!(output_on(&unfinished, 0, "--continue").rsplit_once(" pending").expect("a count").1, @". Resume with: nuncio decisions --continue 1");
    let done = outage
        .world
        .nuncio(&outage.config, &["decisions", "--continue", "1"])
        .await;
    insta::assert_snapshot!(output_on(&done, 0, "799 of"), @"1: TIME by ann, 799 of 799 changed");
    let entries = audit_entries(&outage.world.database.url).await;
    assert_eq!(entries, [serde_json::json!(["decision", "ann", 799])]);
    outage.assert_only_missing_are_resent(160).await;
    let lines = outage.world.history("sms", &key(10)).await;
    assert_eq!(
        lines.iter().filter(|line| line.event == "person").count(),
        1,
        "{lines:?}"
    );
}

#[tokio::test]
async fn a_file_without_ids_needs_a_time_zone_and_is_idempotent() {
    let outage = Outage::new().await;
    // International numbers without a plus sign, and times without a zone.
    let mut text = "Empfänger;Gesendet;Status\r\n".to_owned();
    for n in (0..IN_DOUBT).filter(|n| arrived(*n)) {
        let at = outage.start + TimeDelta::milliseconds(n as i64 * 600 + 50);
        let at = at.format("%d.%m.%Y %H:%M:%S%.3f");
        text += &format!("447700{n:06};{at};Zugestellt\r\n");
    }
    let path =
        PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("people-{}.csv", Uuid::new_v4()));
    std::fs::write(&path, text).unwrap();

    let refused = outage.resolve(&path, &["--dry-run"]).await;
    insta::assert_snapshot!(output_on(&refused, 64, "--proof-zone"), @r#"
    639 are unclear: a line may be about them, or about another message to the same recipient, or its error code is unreadable. If the file's times are off, use --proof-zone or --proof-tolerance; to ignore its text, subject or sender, use an option such as --proof-column text=none.
    Some lines can only be matched by recipient and time, which is not possible: column 2, "Gesendet" has times with a missing or ambiguous zone: give --proof-zone, such as UTC, +01:00 or Europe/Berlin.
    nuncio: nothing was changed, because the file is not sufficient evidence for the rest: 639 lines can only be matched by recipient and time (lines 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, …): column 2, "Gesendet" has times with a missing or ambiguous zone: give --proof-zone, such as UTC, +01:00 or Europe/Berlin
    "#);
    let line = ["--proof-zone", "UTC", "--proof-made", "30m", "--yes"];
    let done = outage
        .resolve(&path, &[&line[..], &["--expect", "799"]].concat())
        .await;
    insta::assert_snapshot!(output_on(&done, 0, "newer"), @r"
    Requests after TIME (UTC) count as newer: the provider may not have logged them yet when the file was created.
    639 sent, 160 to resend, 1 newer than the file: untouched, 0 unmatched
    ");
    // The lines now match rows that are already decided.
    let repeated = outage
        .resolve(&path, &[&line[..], &["--expect", "0"]].concat())
        .await;
    insta::assert_snapshot!(output_on(&repeated, 3, "0 sent"), @"0 sent, 0 to resend, 1 newer than the file: untouched, 0 unmatched");
    outage.assert_only_missing_are_resent(160).await;
}
