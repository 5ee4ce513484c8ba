//! `nuncio suppress`.

use nuncio::cli::suppress::{self, SuppressArgs};
use nuncio::cli::terminal::Terminal;
use nuncio::config::ConfiguredNames;
use nuncio::domain::message::notification::Kind;
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::suppression::{SuppressionCause, SuppressionList, SuppressionReason};
use nuncio::ops::OpsError;
use serde_json::{Value, json};

use crate::harness::ledger::audit_entries;
use crate::harness::ledger::fresh::{
    Harness, TO, args, due, non_interactive, on_a_fresh_ledger, terms,
};
use crate::harness::wording::{last_line, lines_with, normalize};

const AUDIT_ARGS: [&str; 4] = ["--by", "anna", "--reason", "ticket 7"];

async fn run(h: &Harness, line: &[&str], piped: &[u8]) -> (u8, String) {
    let (mut out, mut piped) = (Vec::new(), piped);
    let mut terminal = Terminal {
        piped: Some(&mut piped),
        ..non_interactive(&mut out)
    };
    let args = args::<SuppressArgs>(line);
    let code = suppress::run(&h.ledger, &ConfiguredNames::default(), &args, &mut terminal).await;
    (code.unwrap(), String::from_utf8(out).unwrap())
}

#[test]
fn an_import_from_stdin_skips_invalid_lines_and_is_idempotent() {
    on_a_fresh_ledger(async |h| {
        let list = "phone\n020 7946 0018\n+44 20 7946 0018\nann@example.org\n112\n".as_bytes();
        let line = [&["add", "--file", "-", "--region", "GB"], &AUDIT_ARGS[..]].concat();
        let (code, text) = run(&h, &line, list).await;
        assert_eq!(code, 3);
        insta::assert_snapshot!(text, @r#"
        Read column 1, "phone": +4420******18, a***@example.org.
        line 5 is not a single phone number in international form, such as +442079460018, without extension or letters.
        Added 2 recipients; 0 already on the list.
        "#);

        let (_, text) = run(&h, &[&line[..], &["--json"]].concat(), list).await;
        let report: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(
            (&report["added"], &report["unchanged"]),
            (&json!(0), &json!(2))
        );
        assert_eq!(report["refused"][0]["line"], 5);
        assert_eq!(report["columns"][0]["name"], "phone");

        let line = [
            &["remove", "--file", "-", "--region", "GB"],
            &AUDIT_ARGS[..],
        ]
        .concat();
        let (_, text) = run(&h, &line, list).await;
        insta::assert_snapshot!(last_line(&text), @"Removed 2 recipients; 0 not on the list.");
        let (_, text) = run(&h, &[&line[..], &["--json"]].concat(), list).await;
        let report: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(
            (&report["removed"], &report["unchanged"]),
            (&json!(0), &json!(2))
        );
    });
}

#[test]
fn an_import_of_several_batches_is_complete_and_one_audit_entry() {
    on_a_fresh_ledger(async |h| {
        let list: String = (0..2500).map(|n| format!("+4420{n:08}\n")).collect();
        let line = [&["add", "--file", "-"], &AUDIT_ARGS[..]].concat();
        let (code, text) = run(&h, &line, list.as_bytes()).await;
        assert_eq!(code, 0);
        let last = text.lines().last();
        assert_eq!(last, Some("Added 2500 recipients; 0 already on the list."));
        let (_, text) = run(&h, &["list", "--json"], b"").await;
        let report: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(report[0]["people"], 2500);
        assert_eq!(
            (&report[0]["kind"], &report[0]["told_by"]),
            (&json!("sms"), &json!("anna"))
        );
        let line = [&["remove", "--file", "-"], &AUDIT_ARGS[..]].concat();
        assert_eq!(run(&h, &line, list.as_bytes()).await.0, 0);
        assert_eq!(
            audit_entries(&h.url).await,
            [
                json!(["suppress_remove", "anna", 2500]),
                json!(["suppress_add", "anna", 2500])
            ]
        );
    });
}

#[test]
fn a_csv_import_adds_every_recipient_and_a_dry_run_only_counts_them() {
    on_a_fresh_ledger(async |h| {
        let table = "\u{feff}E-Mail;Telefon;Abgemeldet am\r\n\
            ann@example.org;491711234567;10.02.2026\r\n\
            'bob@example.org;(+44) 20 7946 0018;11.02.2026\r\n\
            cleo@example.org;;11.02.2026\r\n"
            .as_bytes();
        let line = [&["add", "--file", "-", "--region", "DE"], &AUDIT_ARGS[..]].concat();
        let dry = [&line[..], &["--dry-run"]].concat();
        let (code, text) = run(&h, &dry, table).await;
        let report = "Read column 1, \"E-Mail\": a***@example.org, b***@example.org, c***@example.org.\n\
            Read column 2, \"Telefon\": +4917******67, +4420******18.\n";
        let summary = "Would add 5 recipients; 0 already on the list.\n";
        assert_eq!((code, text), (0, format!("{report}{summary}")));
        assert_eq!(h.ledger.suppressions().await.unwrap(), []);

        let (code, text) = run(&h, &line, table).await;
        let added = "Added 5 recipients; 0 already on the list.\n";
        assert_eq!((code, text), (0, format!("{report}{added}")));
        for to in [
            "ann@example.org",
            "bob@example.org",
            "cleo@example.org",
            "+491711234567",
            "+442079460018",
        ] {
            assert_eq!(run(&h, &["check", to], b"").await.0, 0, "{to}");
        }
        let dry = [&dry[..], &["--json"]].concat();
        let report: Value = serde_json::from_str(&run(&h, &dry, table).await.1).unwrap();
        assert_eq!(
            (&report["would_add"], &report["unchanged"]),
            (&json!(0), &json!(5))
        );
    });
}

#[test]
fn an_ambiguous_column_must_be_named_before_anything_is_imported() {
    on_a_fresh_ledger(async |h| {
        let table = "from,to\nann@example.org,bob@example.org\n".as_bytes();
        let line = [&["add", "--file", "-"], &AUDIT_ARGS[..]].concat();
        let (mut out, mut piped) = (Vec::new(), table);
        let mut terminal = Terminal {
            piped: Some(&mut piped),
            ..non_interactive(&mut out)
        };
        let refused = suppress::run(
            &h.ledger,
            &ConfiguredNames::default(),
            &args::<SuppressArgs>(&line),
            &mut terminal,
        )
        .await;
        let refused = refused.unwrap_err().to_string();
        assert!(
            refused.contains("\"to\" (b***@example.org)") && refused.contains("--column"),
            "{refused}"
        );
        assert_eq!(h.ledger.suppressions().await.unwrap(), []);

        let (code, _) = run(&h, &[&line[..], &["--column", "to"]].concat(), table).await;
        assert_eq!(code, 0);
        assert_eq!(run(&h, &["show", "bob@example.org"], b"").await.0, 0);
        assert_eq!(run(&h, &["show", "ann@example.org"], b"").await.0, 1);
    });
}

#[test]
fn a_customer_export_suppresses_nobody_until_rows_are_selected() {
    on_a_fresh_ledger(async |h| {
        let table = "Email,Accepts Email Marketing,Phone,Accepts SMS Marketing\n\
            ann@example.org,yes,+442079460011,yes\n\
            bo@example.org,yes,+442079460012,no\n"
            .as_bytes();
        let line = [&["add", "--file", "-"], &AUDIT_ARGS[..]].concat();
        let (mut out, mut piped) = (Vec::new(), table);
        let mut terminal = Terminal {
            piped: Some(&mut piped),
            ..non_interactive(&mut out)
        };
        let args = args::<SuppressArgs>(&line);
        let refused =
            suppress::run(&h.ledger, &ConfiguredNames::default(), &args, &mut terminal).await;
        let refused = refused.unwrap_err().to_string();
        assert!(
            refused.contains("\"Accepts SMS Marketing\"") && refused.contains("--where"),
            "{refused}"
        );
        assert_eq!(h.ledger.suppressions().await.unwrap(), []);

        let line = [&line[..], &["--where", "Accepts SMS Marketing=no"]].concat();
        let (code, text) = run(&h, &line, table).await;
        assert_eq!(code, 0);
        insta::assert_snapshot!(text, @r#"
        Read column 3, "Phone": +4420******12.
        Skipped 1 recipient not matching --where.
        Skipped 2 recipients because a column about SMS selects only phone numbers, and one about email only addresses.
        Added 1 recipient; 0 already on the list.
        "#);
    });
}

#[test]
fn an_unreadable_file_or_missing_stdin_is_a_usage_error() {
    on_a_fresh_ledger(async |h| {
        for file in ["/nowhere/list", "-"] {
            let line = [&["add", "--file", file], &AUDIT_ARGS[..]].concat();
            let mut out = Vec::new();
            let args = args::<SuppressArgs>(&line);
            let refused = suppress::run(
                &h.ledger,
                &ConfiguredNames::default(),
                &args,
                &mut non_interactive(&mut out),
            )
            .await;
            assert!(matches!(refused, Err(OpsError::Usage(_))), "{file}");
        }
    });
}

#[test]
fn show_prints_current_and_past_entries_but_never_the_address() {
    on_a_fresh_ledger(async |h| {
        assert_eq!(
            run(&h, &["show", TO], b"").await,
            (
                1,
                "+4917*****67 is not on the suppression list for sms.\n".to_owned()
            )
        );
        let cause = SuppressionCause {
            reason: SuppressionReason::Complained,
            told_by: "gateway",
            detail: "a receipt",
        };
        let to = [TO.to_owned()];
        assert_eq!(h.ledger.suppress(Kind::Sms, &to, cause).await.unwrap(), 1);
        run(&h, &[&["remove", TO], &AUDIT_ARGS[..]].concat(), b"").await;
        // A recipient who is already listed keeps the first reason.
        h.ledger.suppress(Kind::Sms, &to, cause).await.unwrap();
        run(&h, &[&["add", TO], &AUDIT_ARGS[..]].concat(), b"").await;

        let (code, text) = run(&h, &["show", "+49 171 234567"], b"").await;
        assert_eq!(code, 0);
        insta::assert_snapshot!(normalize(&text), @r"
        +4917*****67 is on the suppression list for sms.
          since TIME, SPAN ago: reported a message as spam, according to gateway: a receipt.
          from TIME, SPAN ago: reported a message as spam, according to gateway: a receipt.
          until TIME, SPAN ago: removed by anna: ticket 7.
        ");
        let (_, text) = run(&h, &["list"], b"").await;
        insta::assert_snapshot!(lines_with(&text, "gateway"), @"sms reported a message as spam gateway 1 TIME TIME (SPAN)");
        assert!(!text.contains("171"), "{text}");
    });
}

#[test]
fn a_resend_whose_recipient_is_then_suppressed_stays_in_doubt_and_counts_no_duplicate() {
    on_a_fresh_ledger(async |h| {
        let id = h.parked("k", Doubt::Timeout).await;
        let (code, text) = h.resolve(&["k", "--attempt", "1", "--resend"]).await;
        assert_eq!(code, 0, "{text}");
        run(&h, &[&["add", TO], &AUDIT_ARGS[..]].concat(), b"").await;

        let terms = terms("sms".into());
        let page = h.ledger.claim_due(&due(&terms)).await.unwrap();
        assert_eq!((page.claimed.len(), page.finalized.len()), (0, 1));
        let row = h.row(id).await;
        assert_eq!((row.phase, row.sends), (Phase::Unconfirmed, 1));
        assert_eq!(row.possible_duplicates, 0);
        let (_, text) = h.explain(&["k"]).await;
        insta::assert_snapshot!(lines_with(&text, "suppression"), @"The recipient is on the suppression list (see `nuncio suppress show`), so nothing is sent to them unless the channel has `ignores_suppression`.");
    });
}

#[test]
fn show_says_that_an_entry_applies_only_to_a_category() {
    on_a_fresh_ledger(async |h| {
        let list = SuppressionList {
            kind: Kind::Sms,
            category: Some("news"),
        };
        let cause = SuppressionCause {
            reason: SuppressionReason::OptedOut,
            told_by: "gateway",
            detail: "texted STOP",
        };
        h.ledger
            .suppress(list, &[TO.to_owned()], cause)
            .await
            .unwrap();
        let (code, text) = run(&h, &["show", TO], b"").await;
        assert_eq!(code, 1);
        insta::assert_snapshot!(normalize(&text), @r"
        +4917*****67 is on the suppression list for sms only in these categories, and gets other messages.
          since TIME, SPAN ago: opted out (category news), according to gateway: texted STOP.
        ");
    });
}

#[test]
fn a_removal_by_file_shows_its_plan_and_asks_on_a_terminal() {
    on_a_fresh_ledger(async |h| {
        let file = format!(
            "{}/opt-ins-{}.txt",
            env!("CARGO_TARGET_TMPDIR"),
            uuid::Uuid::new_v4()
        );
        std::fs::write(&file, TO).unwrap();
        let remove = ["remove", "--file", file.as_str()];
        for (flags, reply, expected) in [(&[][..], "n", 3), (&[], "y", 0), (&["--yes"], "n", 0)] {
            run(&h, &[&["add", TO], &AUDIT_ARGS[..]].concat(), b"").await;
            let (mut out, mut reply) = (Vec::new(), reply.as_bytes());
            let mut terminal = Terminal {
                input: Some(&mut reply),
                ..non_interactive(&mut out)
            };
            let args = args::<SuppressArgs>(&[&remove[..], flags, &AUDIT_ARGS[..]].concat());
            let code =
                suppress::run(&h.ledger, &ConfiguredNames::default(), &args, &mut terminal).await;
            let text = String::from_utf8(out).unwrap();
            assert_eq!(code.unwrap(), expected, "{text}");
            assert_eq!(text.contains("Would remove 1 "), flags.is_empty(), "{text}");
            assert_eq!(run(&h, &["show", TO], b"").await.0 == 0, expected == 3);
        }
        std::fs::remove_file(file).unwrap();
    });
}

#[test]
fn an_ambiguous_file_changes_nothing_with_or_without_a_terminal_until_rows_are_selected() {
    on_a_fresh_ledger(async |h| {
        let file = "email,lettre\na@example.org,Oui\nb@example.org,Non\nc@example.org,Oui\n";
        let refusal = "--all-rows if you mean everyone in the file. Nothing was changed";
        for (flags, reply, expected, total) in [
            (&["add"][..], None, refusal, 0),
            (&["add", "--json"], None, refusal, 0),
            (&["add", "--dry-run"], None, refusal, 0),
            (&["add"], Some("y"), refusal, 0),
            (&["add", "--yes"], Some("y"), refusal, 0),
            (&["add", "--where", "lettre=Non"], None, "Added 1 ", 1),
            (&["add", "--all-rows"], None, "Added 2 ", 3),
            (&["remove"], None, refusal, 3),
            (&["remove"], Some("y"), refusal, 3),
        ] {
            let names = ConfiguredNames::default();
            let (mut out, mut piped, mut reply) =
                (Vec::new(), file.as_bytes(), reply.map(str::as_bytes));
            let mut terminal = Terminal {
                out: &mut out,
                input: reply.as_mut().map(|it| it as _),
                piped: Some(&mut piped),
            };
            let args = args::<SuppressArgs>(&[flags, &["--file", "-"], &AUDIT_ARGS[..]].concat());
            let text = match suppress::run(&h.ledger, &names, &args, &mut terminal).await {
                Err(OpsError::Usage(text)) => text,
                other => other.map(|_| String::from_utf8(out).unwrap()).unwrap(),
            };
            assert!(text.contains(expected), "{text}");
            let groups: Value =
                serde_json::from_str(&run(&h, &["list", "--json"], b"").await.1).unwrap();
            assert_eq!(groups[0]["people"].as_u64().unwrap_or(0), total, "{text}");
        }
    });
}
