//! Bulk decisions.

use std::io::{BufRead, Cursor, Read};

use nuncio::cli::terminal::Terminal;
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ops::OpsError;
use uuid::Uuid;

use crate::harness::ledger::audit_entries;
use crate::harness::ledger::fresh::{Harness, non_interactive, on_a_fresh_ledger};
use crate::harness::wording::lines_with;

/// More than one page.
const MANY: usize = 230;

async fn parked(h: &Harness, count: usize, cause: Doubt) -> Vec<Uuid> {
    let mut ids = Vec::with_capacity(count);
    for n in 0..count {
        ids.push(h.parked(&format!("{cause}-{n}"), cause).await);
    }
    ids
}

async fn phases(h: &Harness, ids: &[Uuid]) -> Vec<Phase> {
    let mut phases = Vec::new();
    for id in ids {
        phases.push(h.row(*id).await.phase);
    }
    phases
}

/// An operator who confirms after something has changed.
struct SlowOperator<F: FnMut()> {
    meanwhile: F,
    yes: Cursor<&'static [u8]>,
}

impl<F: FnMut()> Read for SlowOperator<F> {
    fn read(&mut self, to: &mut [u8]) -> std::io::Result<usize> {
        self.yes.read(to)
    }
}

impl<F: FnMut()> BufRead for SlowOperator<F> {
    fn fill_buf(&mut self) -> std::io::Result<&[u8]> {
        if self.yes.position() == 0 {
            (self.meanwhile)();
        }
        self.yes.fill_buf()
    }

    fn consume(&mut self, bytes: usize) {
        self.yes.consume(bytes);
    }
}

#[test]
fn a_bulk_resend_skips_rows_that_changed_after_the_preview() {
    on_a_fresh_ledger(async |h| {
        let ids = parked(&h, MANY, Doubt::Timeout).await;
        let other = h.parked("other", Doubt::WorkerLost).await;
        let moved = ids[7];
        let url = h.url.clone();
        let meanwhile = || {
            // Another operator decides one row while the prompt is open.
            let url = url.clone();
            let decided = std::thread::spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread()
                    .enable_all()
                    .build();
                runtime.unwrap().block_on(async {
                    let ledger = nuncio::ledger::Ledger::open(url.as_str()).unwrap();
                    let close = nuncio::ledger::transition::Move::new(
                        moved,
                        1,
                        Phase::Parked,
                        Phase::Unconfirmed,
                    );
                    let close = close
                        .unwrap()
                        .doubt(nuncio::ledger::transition::DoubtAfter::Kept);
                    assert_eq!(ledger.apply(&[close]).await.unwrap().len(), 1);
                });
            });
            decided.join().unwrap();
        };
        let mut input = SlowOperator {
            meanwhile,
            yes: Cursor::new(b"y\n"),
        };
        let mut out = Vec::new();
        let mut terminal = Terminal {
            out: &mut out,
            input: Some(&mut input),
            piped: None,
        };
        let line = ["--cause", "timeout", "--resend"];
        let code = h.try_resolve(&line, &mut terminal).await.unwrap();
        let output = String::from_utf8(out).unwrap();
        assert_eq!(code, 3, "{output}");
        insta::assert_snapshot!(lines_with(&output, "230 recipients"), @"These may have been sent: up to 230 recipients get a duplicate.");
        insta::assert_snapshot!(lines_with(&output, "changed"), @r"
        Send 230 notifications again? [y/N] 229 notifications changed by anna.
        1 skipped, changed in the meantime:
        ");
        assert!(
            output.contains("  timeout-7: it is now unconfirmed\n"),
            "{output}"
        );
        let phases = phases(&h, &ids).await;
        assert_eq!(
            phases
                .iter()
                .filter(|phase| **phase == Phase::Queued)
                .count(),
            229
        );
        assert_eq!(phases[7], Phase::Unconfirmed);
        assert_eq!(h.row(other).await.phase, Phase::Parked);
        let (by, _, detail) = h.last_history_entry(ids[0]).await;
        assert_eq!(by, "anna");
        // Earlier releases match on the end of this line.
        insta::assert_snapshot!(detail, @"sent again while in doubt: a possible duplicate. Reason: ticket 7 (decision 1)");
        assert_eq!(
            audit_entries(&h.url).await,
            [serde_json::json!(["decision", "anna", 229])]
        );
    });
}

#[test]
fn without_a_terminal_the_count_must_be_confirmed() {
    on_a_fresh_ledger(async |h| {
        let ids = parked(&h, 3, Doubt::Timeout).await;
        let mut errors = Vec::new();
        for line in [
            &["--close", "--yes"][..],
            &["--close", "--yes", "--expect", "4"],
            &["--close"],
            &["--close", "--attempt", "1"],
        ] {
            let mut out = Vec::new();
            match h.try_resolve(line, &mut non_interactive(&mut out)).await {
                Err(OpsError::Usage(error)) => errors.push(error),
                other => panic!("{line:?}: {other:?}"),
            }
        }
        insta::assert_snapshot!(errors.join("\n"), @r"
        3 notifications match: confirm that number with --expect 3
        3 notifications match, not 4: nothing was changed
        cannot ask for confirmation here: check with --dry-run, then give --yes --expect 3
        --provider-id, --attempt and --sends apply to one notification: name its key
        ");
        let (code, output) = h.resolve(&["--close", "--dry-run"]).await;
        assert_eq!(code, 0, "{output}");
        assert_eq!(phases(&h, &ids).await, [Phase::Parked; 3]);
        let (code, output) = h
            .resolve(&["--close", "--yes", "--expect", "3", "--json"])
            .await;
        let output: serde_json::Value = serde_json::from_str(&output).unwrap();
        assert_eq!((code, &output["changed"]), (0, &serde_json::json!(3)));
        assert_eq!(phases(&h, &ids).await, [Phase::Unconfirmed; 3]);
    });
}

#[test]
fn a_bulk_cancel_is_recorded_for_a_row_in_flight_and_keeps_its_phase() {
    on_a_fresh_ledger(async |h| {
        let mut waiting = Vec::new();
        for n in 0..3 {
            let mut later =
                crate::harness::ledger::fresh::notification("sms", &format!("later-{n}"));
            later.send_at = Some(chrono::Utc::now() + chrono::TimeDelta::hours(1));
            waiting.push(h.accept(later).await);
        }
        let sending = h.sending("now").await;
        let (code, output) = h.resolve(&["--cancel", "--yes", "--expect", "3"]).await;
        assert_eq!(code, 3, "{output}");
        assert!(
            output.contains("Not stopped: 1 on sms that matches"),
            "{output}"
        );
        assert_eq!(phases(&h, &waiting).await, [Phase::Cancelled; 3]);
        let history = h.ledger.history(sending).await.unwrap();
        assert!(history.iter().any(|line| line.event == "cancel"));
        assert_eq!(h.row(sending).await.phase, Phase::Sending);
    });
}

#[test]
fn previously_resent_rows_are_skipped_without_the_again_flag() {
    on_a_fresh_ledger(async |h| {
        let ids = parked(&h, 2, Doubt::Timeout).await;
        h.set(ids[0], "possible_duplicates = 1").await;
        let line = ["--resend", "--yes", "--expect", "1"];
        let (code, output) = h.resolve(&line).await;
        assert_eq!(code, 0, "{output}");
        insta::assert_snapshot!(lines_with(&output, "--again"), @"Skipping 1: They may have been sent more than once already. To include them, use --again.");
        assert_eq!(phases(&h, &ids).await, [Phase::Parked, Phase::Queued]);
        let (code, output) = h.resolve(&[&line[..], &["--again"]].concat()).await;
        assert_eq!(code, 0, "{output}");
        assert_eq!(phases(&h, &ids).await, [Phase::Queued; 2]);
    });
}
