//! The filters that all commands share.

use std::io::Cursor;

use chrono::{TimeDelta, Utc};
use nuncio::cli::terminal::Terminal;
use nuncio::cli::{list, resolve};
use nuncio::domain::message::notification::Notification;
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ops::OpsError;
use serde_json::Value;

use crate::harness::ledger::fresh::{
    Harness, args, disabled_broker, names, notification, on_a_fresh_ledger, try_args,
};

/// Runs `list` with `piped` on stdin, and returns the sorted keys.
async fn listed(h: &Harness, line: &[&str], piped: &str) -> String {
    let args = args::<list::ListArgs>(&[line, &["--json"]].concat());
    let (mut out, mut piped) = (Vec::new(), Cursor::new(piped.as_bytes()));
    let mut terminal = Terminal {
        out: &mut out,
        input: None,
        piped: Some(&mut piped),
    };
    let result = list::run(
        &h.ledger,
        &names(),
        async |_| Ok(Vec::new()),
        &args,
        &mut terminal,
    )
    .await;
    assert_eq!(result.unwrap(), 0);
    let json: Value = serde_json::from_slice(&out).unwrap();
    let keys = json["rows"].as_array().unwrap().iter();
    let mut keys: Vec<&str> = keys.map(|row| row["key"].as_str().unwrap()).collect();
    keys.sort_unstable();
    keys.join(" ")
}

async fn cancel(h: &Harness, line: &[&str]) -> (Result<u8, OpsError>, String) {
    let args = args::<resolve::CancelArgs>(&[line, &["--by", "anna"]].concat());
    let mut out = Vec::new();
    let mut terminal = crate::harness::ledger::fresh::non_interactive(&mut out);
    let result = resolve::cancel(&h.ledger, &names(), &disabled_broker, &args, &mut terminal).await;
    (result, String::from_utf8(out).unwrap())
}

/// A campaign message that is due in an hour.
fn campaign_message(key: &str, campaign: &str) -> Notification {
    let mut message = notification("sms", key);
    message.send_at = Some(Utc::now() + TimeDelta::hours(1));
    let metadata = [("campaign", campaign), ("run", "7"), ("a\\b%", "50%_")];
    message.content.metadata = metadata
        .map(|(name, value)| (name.into(), value.into()))
        .into();
    message
}

#[test]
fn filters_on_message_fields_match_the_same_rows_in_each_list() {
    on_a_fresh_ledger(async |h| {
        h.accept(campaign_message("spring/1", "spring")).await;
        let mut other = campaign_message("spring/2", "autumn");
        other.content.text = Some(r#"{"metadata":{"campaign":"spring"}}"#.into());
        h.accept(other).await;
        let mut mail = notification("mail", "news/1");
        mail.to = "Ann@example.org".into();
        h.accept(mail).await;
        let mut stream = notification("sms", "news/2");
        (stream.stream, stream.seq) = (Some("order/7".into()), Some(1));
        h.accept(stream).await;
        h.parked("stuck", Doubt::Timeout).await;
        for (line, found) in [
            (&["--metadata", "campaign=spring"][..], "spring/1"),
            (
                &["--metadata", "campaign=spring", "--metadata", "run=7"],
                "spring/1",
            ),
            (&["--metadata", "a\\b%=50%_"], "spring/1 spring/2"),
            (&["--metadata", "campaign=sprin_"], ""),
            (&["--metadata", "text=code 918273"], ""),
            (&["--to", "Ann <ann@EXAMPLE.org>"], "news/1"),
            (
                &["--to", "+49 171 234567", "--phase", "queued"],
                "spring/1 spring/2",
            ),
            (&["--stream", "order/7"], "news/2"),
            (&["--key-prefix", "news/"], "news/1 news/2"),
            (&["--send-at", "now..2h"], "spring/1 spring/2"),
            (&["--send-at", "..30m"], ""),
            (&["--stuck", "--to", "+49171234567"], "stuck"),
            (&["--stuck", "--key-prefix", "news"], ""),
        ] {
            assert_eq!(listed(&h, line, "").await, found, "{line:?}");
            if !line.contains(&"--stuck") {
                // The index on open rows must give the same result.
                let open = [line, &["--phase", "queued,sending,parked"]].concat();
                if !line.contains(&"--phase") {
                    assert_eq!(listed(&h, &open, "").await, found, "{open:?}");
                }
            }
        }
        let stuck = h.list(&["--stuck", "--key-prefix", "news"]).await;
        assert_eq!(stuck, "Nothing is stuck.\n");
    });
}

#[test]
fn the_metadata_filter_gives_the_same_rows_with_and_without_its_index() {
    const METADATA: [(&str, &str); 14] = [
        ("sep", ","),
        ("x", "1"),
        ("list", "a,b"),
        ("empty", ""),
        ("quote", "\""),
        ("quotes", "a\",\"b"),
        ("back\\slash", "\\"),
        ("umläut", "ü😀"),
        (",", ":"),
        ("lines", "one\ntwo\t"),
        ("y", ",\""),
        ("say", "a\","),
        ("a\",", "1"),
        ("\\\",", "\\\\\","),
    ];
    on_a_fresh_ledger(async |h| {
        for first in 0..METADATA.len() {
            let mut message = notification("sms", &format!("k{first}"));
            let pairs = (0..3).map(|next| METADATA[(first + next) % METADATA.len()]);
            message.content.metadata = pairs
                .map(|(name, value)| (name.into(), value.into()))
                .collect();
            h.accept(message).await;
        }
        let search_all = async || {
            let mut found = Vec::new();
            for (name, value) in METADATA {
                let pair = format!("{name}={value}");
                found.push(listed(&h, &["--metadata", &pair], "").await);
            }
            found
        };
        let without_index = search_all().await;
        for (pair, keys) in METADATA.iter().zip(&without_index) {
            assert_eq!(keys.split(' ').count(), 3, "{pair:?}: {keys}");
        }
        let page = crate::harness::manual::page("docs/operations/scaling.md");
        let statement = page.lines().find(|line| line.contains("entry_metadata on"));
        let statement = statement.expect("scaling.md has the index statement");
        sqlx::raw_sql(sqlx::AssertSqlSafe(statement.to_owned()))
            .execute(&h.pool)
            .await
            .unwrap();
        assert_eq!(search_all().await, without_index);
    });
}

#[test]
fn keys_are_read_from_plain_lists_and_spreadsheet_exports() {
    on_a_fresh_ledger(async |h| {
        for key in ["order/1", "order/2", "order,3", "0017", " blank "] {
            h.sending(key).await;
        }
        h.accept(notification("mail", "order/1")).await;
        let old = h.sending("old").await;
        h.set(old, "accepted_at = now() - interval '1 day'").await;
        let send_key = old.to_string().replace("0001", "0003");
        for (file, found) in [
            ("order/1\r\norder/2\r\n", "order/1 order/2"),
            ("\u{feff}order,3\n blank ", " blank  order,3"),
            ("order/2   \n'0017\n=\"0017\"\n", "0017 order/2"),
            (
                "name;Key;paid\n\"Smith; Ann\";order/2;1\nBob;order/1;0\n",
                "order/1 order/2",
            ),
            (
                "Reference,Text\norder/1,\"two\nlines\"\n\"order,3\",x\n",
                "order,3 order/1",
            ),
            (&send_key, "old"),
            ("nobody/1\n", ""),
        ] {
            let line = ["--keys", "-", "--channel", "sms"];
            assert_eq!(listed(&h, &line, file).await, found, "{file:?}");
        }
        let on_both = listed(&h, &["--keys", "-"], "order/1\n").await;
        assert_eq!(on_both, "order/1 order/1");
        let mut errors = Vec::new();
        for file in ["\n\n", "order/1;order/2\n"] {
            let args = args::<list::ListArgs>(&["--keys", "-"]);
            let (mut out, mut piped) = (Vec::new(), Cursor::new(file.as_bytes()));
            let mut terminal = Terminal {
                out: &mut out,
                input: None,
                piped: Some(&mut piped),
            };
            let result = list::run(
                &h.ledger,
                &names(),
                async |_| Ok(Vec::new()),
                &args,
                &mut terminal,
            )
            .await;
            errors.push(result.expect_err(file).to_string());
        }
        insta::assert_snapshot!(errors.join("\n"), @r#"
        -: has no keys
        -: columns 1 and 2 both have keys, of different notifications: write "key" above the right one
        "#);
    });
}

#[test]
fn cancel_changes_exactly_the_previewed_rows_of_a_campaign() {
    on_a_fresh_ledger(async |h| {
        let mut ids = Vec::new();
        for n in 0..230 {
            let campaign = if n < 210 { "spring" } else { "autumn" };
            let mut message = campaign_message(&format!("c/{n}"), campaign);
            // One stream per message, so that cancelling has to advance many streams.
            (message.stream, message.seq) = (Some(format!("to/{n}")), Some(1));
            ids.push(h.accept(message).await);
        }
        // The plan counts by minute, and also has the total.
        let earlier = "update entry set accepted_at = accepted_at - interval '5 minutes' where key like 'c/1_'";
        sqlx::query(earlier).execute(&h.pool).await.unwrap();
        let line = ["--channel", "sms", "--metadata", "campaign=spring"];
        let (result, output) = cancel(&h, &[&line[..], &["--dry-run"]].concat()).await;
        assert_eq!(result.unwrap(), 0, "{output}");
        assert!(
            output.contains("210") && !output.contains("918273"),
            "{output}"
        );
        assert_eq!(h.row(ids[0]).await.phase, Phase::Queued);
        let wrong = [&line[..], &["--yes", "--expect", "230"]].concat();
        let refused = cancel(&h, &wrong).await.0.expect_err("the count differs");
        assert!(refused.to_string().contains("210"), "{refused}");
        let right = [&line[..], &["--yes", "--expect", "210"]].concat();
        let (result, output) = cancel(&h, &right).await;
        assert_eq!(result.unwrap(), 0, "{output}");
        for (n, id) in ids.iter().enumerate() {
            let expected = if n < 210 {
                Phase::Cancelled
            } else {
                Phase::Queued
            };
            assert_eq!(h.row(*id).await.phase, expected, "{n}");
        }
        let (result, output) = cancel(&h, &["c/229", "--channel", "sms", "--yes"]).await;
        assert_eq!(result.unwrap(), 0, "{output}");
        assert_eq!(h.row(ids[229]).await.phase, Phase::Cancelled);
        let all = cancel(&h, &["--yes", "--expect", "19"]).await.0;
        insta::assert_snapshot!(all.expect_err("there is no filter"), @"this would cancel every waiting notification on all channels: add a filter, at least --channel NAME");
    });
}

#[test]
fn an_empty_or_malformed_filter_is_rejected() {
    for line in [
        &["--to", ""][..],
        &["--key-prefix", ""],
        &["--stream", ""],
        &["--metadata", "=x"],
        &["--metadata", "campaign"],
        &["--send-at", "06:00"],
    ] {
        assert!(try_args::<list::ListArgs>(line).is_err(), "{line:?}");
    }
    let key = ["k", "--channel", "sms", "--metadata", "a=b"];
    assert!(try_args::<resolve::CancelArgs>(&key).is_err());
}

#[test]
fn cancel_finds_the_channel_of_a_key_unless_several_have_it() {
    on_a_fresh_ledger(async |h| {
        let only = h.accept(campaign_message("only", "spring")).await;
        let (code, text) = cancel(&h, &["only", "--dry-run", "--yes"]).await;
        assert_eq!(
            (code.unwrap(), &*text),
            (
                0,
                "only on sms: would change from queued to cancelled. Outcome: Not sent.\n"
            )
        );
        assert_eq!(cancel(&h, &["only", "--yes"]).await.0.unwrap(), 0);
        assert!(h.row(only).await.phase.is_final());
        assert_eq!(cancel(&h, &["unknown", "--yes"]).await.0.unwrap(), 1);

        let both = h.accept(campaign_message("both", "spring")).await;
        h.accept(notification("mail", "both")).await;
        let error = cancel(&h, &["both", "--yes"]).await.0.unwrap_err();
        assert!(error.to_string().contains("(mail, sms)"), "{error}");
        assert!(!h.row(both).await.phase.is_final());
    });
}
