//! `nuncio cancel` for keys whose messages have already ended, or have not arrived.

use std::io::Cursor;

use chrono::{TimeDelta, Utc};
use nuncio::cli::resolve::{self, CancelArgs};
use nuncio::cli::terminal::Terminal;
use nuncio::domain::message::identity::notification_id;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::ops::{OpsError, cancel_in_advance};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::harness::ledger::audit_entries;
use crate::harness::ledger::fresh::{
    Harness, args, disabled_broker, names, notification, on_a_fresh_ledger,
};
use crate::harness::{Channel, Supports, World, body};

/// Runs `nuncio cancel` as anna, with `piped` on standard input.
async fn cancel(h: &Harness, line: &str, piped: &str) -> Result<(u8, String), OpsError> {
    let line: Vec<&str> = line.split(' ').chain(["--by", "anna"]).collect();
    let args = args::<CancelArgs>(&line);
    let (mut out, mut piped) = (Vec::new(), Cursor::new(piped.as_bytes()));
    let mut terminal = Terminal {
        out: &mut out,
        input: None,
        piped: Some(&mut piped),
    };
    let code = resolve::cancel(&h.ledger, &names(), &disabled_broker, &args, &mut terminal).await?;
    Ok((code, String::from_utf8(out).unwrap()))
}

/// The exit code, followed by these fields of the JSON report.
async fn report(h: &Harness, line: &str, piped: &str, fields: &[&str]) -> Value {
    let (code, output) = cancel(h, &format!("{line} --json"), piped).await.unwrap();
    let report: Value = serde_json::from_str(&output).unwrap();
    let mut values = vec![json!(code)];
    values.extend(fields.iter().map(|field| report[*field].clone()));
    Value::Array(values)
}

async fn scheduled(h: &Harness, key: &str) -> Uuid {
    let mut message = notification("sms", key);
    message.send_at = Some(Utc::now() + TimeDelta::hours(1));
    h.accept(message).await
}

#[test]
fn a_keys_file_also_cancels_failed_suppressed_and_undelivered_messages() {
    on_a_fresh_ledger(async |h| {
        for (key, phase) in [("r/1", "failed"), ("r/2", "suppressed"), ("r/3", "failed")] {
            let id = h.sending(key).await;
            h.set(id, &format!("phase = '{phase}', settled_at = now()"))
                .await;
        }
        for (key, delivery) in [("r/4", "undelivered"), ("r/5", "delivered")] {
            let id = h.sent(key).await;
            h.set(id, &format!("delivery = '{delivery}', delivery_at = now()"))
                .await;
        }
        scheduled(&h, "r/6").await;
        let file = "r/1\nr/2\nr/3\nr/4\nr/5\nr/6\n";
        let (_, preview) = cancel(&h, "--keys - --dry-run", file).await.unwrap();
        assert!(
            preview.contains("4 that are failed, suppressed or undelivered"),
            "{preview}"
        );
        assert!(!preview.contains("filter skips"), "{preview}");

        let fields = ["fit", "changed", "stopped_resends", "already_ended"];
        for (flags, file, expected) in [
            ("--dry-run", file, json!([0, 1, 0, 0, 4])),
            ("--phase suppressed --dry-run", file, json!([0, 0, 0, 0, 1])),
            ("--yes --expect 0", "r/3\n", json!([0, 0, 0, 0, 1])),
            ("--yes --expect 1", file, json!([0, 1, 1, 0, 3])),
            ("--yes --expect 0", file, json!([0, 0, 0, 0, 0])),
            ("--yes --expect 0", "r/5\n", json!([0, 0, 0, 0, 0])),
            ("--yes --expect 0", "typo/1\n", json!([3, 0, 0, 0, 0])),
        ] {
            let line = format!("--keys - {flags}");
            assert_eq!(report(&h, &line, file, &fields).await, expected, "{flags}");
        }
        assert_eq!(
            audit_entries(&h.url).await,
            [
                json!(["decision", "anna", 4]),
                json!(["decision", "anna", 1])
            ]
        );
        for key in ["r/1", "r/2", "r/3", "r/4"] {
            let (_, output) = h.resolve(&[key, "--resend", "--yes"]).await;
            assert!(output.contains("its key was cancelled"), "{key}: {output}");
        }
    });
}

#[test]
fn a_key_prefix_also_cancels_ended_messages_unless_the_phase_excludes_them() {
    on_a_fresh_ledger(async |h| {
        for (key, phase) in [
            ("r/1", "failed"),
            ("r/2", "suppressed"),
            ("other", "failed"),
        ] {
            let id = h.sending(key).await;
            h.set(id, &format!("phase = '{phase}', settled_at = now()"))
                .await;
        }
        let id = h.sent("r/3").await;
        h.set(id, "delivery = 'undelivered', delivery_at = now()")
            .await;
        let receipt = sqlx::query(
            "insert into receipt_code select id, provider, delivery, false, 'none' from entry where id = $1",
        );
        receipt.bind(id).execute(&h.pool).await.unwrap();
        scheduled(&h, "r/4").await;

        let fields = ["fit", "changed", "already_ended"];
        for (flags, expected) in [
            ("r/ --dry-run", json!([0, 1, 0, 3])),
            ("r/ --phase queued --dry-run", json!([0, 1, 0, 0])),
            ("r/1 --yes --expect 0", json!([0, 0, 0, 1])),
            ("r/ --yes --expect 1", json!([0, 1, 1, 2])),
            ("r/ --yes --expect 0", json!([0, 0, 0, 0])),
            ("typo/ --yes --expect 0", json!([3, 0, 0, 0])),
        ] {
            let line = format!("--key-prefix {flags}");
            assert_eq!(report(&h, &line, "", &fields).await, expected, "{flags}");
        }
        for key in ["r/1", "r/2", "r/3", "other"] {
            let (_, output) = h.resolve(&[key, "--resend", "--yes"]).await;
            assert_eq!(
                output.contains("its key was cancelled"),
                key != "other",
                "{key}: {output}"
            );
        }
    });
}

#[test]
fn an_unknown_key_is_cancelled_only_with_in_advance() {
    on_a_fresh_ledger(async |h| {
        let (code, output) = cancel(&h, "r/1 --channel sms --yes", "").await.unwrap();
        assert!(code == 1 && output.contains("--in-advance"), "{output}");
        for line in [
            "r/1 --yes",
            "r/1 --channel typo --yes",
            "r/1 --channel sms",
            "--channel sms --yes",
            "--channel sms --keys - --key-prefix r/ --yes",
        ] {
            let result = cancel(&h, &format!("{line} --in-advance"), "r/1\n").await;
            assert!(
                matches!(result, Err(OpsError::Usage(_))),
                "{line}: {result:?}"
            );
        }
        for (flag, expected) in [
            ("--dry-run", json!([0, false, null])),
            ("--yes", json!([0, true, 1])),
            ("--yes", json!([3, false, null])),
        ] {
            let line = format!("r/1 --channel sms --in-advance {flag}");
            let fields = ["changed", "cancelled_in_advance"];
            assert_eq!(report(&h, &line, "", &fields).await, expected, "{flag}");
        }
        let id = notification_id("sms", "r/1");
        assert_eq!(h.row(id).await.phase, Phase::Cancelled);
        let (actor, event, _) = h.last_history_entry(id).await;
        assert_eq!((&*actor, &*event), ("anna", "cancel"));
        assert_eq!(
            audit_entries(&h.url).await,
            [json!(["cancel_in_advance", "anna", 1])]
        );
    });
}

#[test]
fn the_unknown_keys_of_a_file_are_counted_apart_from_its_notifications() {
    on_a_fresh_ledger(async |h| {
        scheduled(&h, "r/600").await;
        // More than a page, and no key of the sample identifies the column.
        let mut file = "Reminders,\n,\nname,key\n,\n".to_owned();
        file.extend((0..=600).map(|n| format!("Ann,r/{n}\n")));
        let fields = ["fit", "changed", "unknown_keys", "cancelled_in_advance"];
        for (flags, expected) in [
            ("--dry-run", json!([0, 1, 0, 600, null])),
            ("--yes --expect 1", json!([0, 1, 1, 600, 600])),
            ("--yes --expect 0", json!([0, 0, 0, 0, null])),
        ] {
            let line = format!("--channel sms --keys - --in-advance {flags}");
            assert_eq!(report(&h, &line, &file, &fields).await, expected, "{flags}");
        }
        for key in ["r/0", "r/599", "r/600"] {
            let row = h.row(notification_id("sms", key)).await;
            assert_eq!(row.phase, Phase::Cancelled, "{key}");
        }
        assert_eq!(
            audit_entries(&h.url).await,
            [
                json!(["decision", "anna", 1]),
                json!(["cancel_in_advance", "anna", 600])
            ]
        );
        let listed = &h.ledger.decisions(None, 10).await.unwrap()[1];
        assert_eq!(
            (&*listed.about, listed.done, listed.total),
            ("channel sms, unknown keys: cancel in advance", 600, 600)
        );
        let (_, repeated) = cancel(&h, "--channel sms --keys - --in-advance", &file)
            .await
            .unwrap();
        assert!(
            repeated
                .starts_with("601 notifications in the file are already cancelled.\nNothing else"),
            "{repeated}"
        );
    });
}

#[test]
fn a_file_of_unknown_keys_is_refused_without_expect_or_under_another_heading() {
    on_a_fresh_ledger(async |h| {
        scheduled(&h, "r/2").await;
        for (flags, file, expected) in [
            (
                "--yes",
                "r/1\n",
                "1 unknown key in advance, confirm with --expect 0",
            ),
            ("--yes", "r/1\nr/2\n", "1 notification matches: confirm"),
            (
                "--yes --expect 1",
                "\nreminder\nr/2\n",
                "line 2 may be a heading",
            ),
        ] {
            let line = format!("--channel sms --keys - --in-advance {flags}");
            let error = cancel(&h, &line, file).await.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(audit_entries(&h.url).await, [Value::Null; 0]);
    });
}

#[test]
fn a_message_that_arrives_after_the_preview_is_cancelled_or_reported_as_too_late() {
    on_a_fresh_ledger(async |h| {
        let keys = ["waiting", "in-flight", "sent"].map(str::to_owned);
        let ids = [
            scheduled(&h, "waiting").await,
            h.sending("in-flight").await,
            h.sent("sent").await,
        ];
        let result = cancel_in_advance::apply(&h.ledger, &names(), "sms", &keys, "anna", "test")
            .await
            .unwrap();
        assert_eq!(result.too_late, ids[1..]);
        assert_eq!(h.row(ids[0]).await.phase, Phase::Cancelled);
        assert_eq!(h.ledger.find_cancelled(&ids).await.unwrap().len(), 3);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn reminders_cancelled_in_advance_after_a_restore_are_not_sent_when_published_again() {
    let world = World::new().await;
    let config = world
        .config()
        .channel(Channel::new("sms", AtLeastOnce, Supports::Replay));
    let keys = ["r/1", "r/2", "r/3", "r/4", "r/5"];
    let worker = world.start(&config).await;
    let backup = world.database.dump().await;
    let publisher = world.publisher(&config).await;
    for key in keys {
        let mut reminder = body("sms", key);
        reminder["send_at"] = json!(Utc::now() + TimeDelta::hours(1));
        publisher.json("sms", &reminder).await;
        world
            .wait_for_row("waiting", "sms", key, |row| row.phase == Phase::Queued)
            .await;
    }
    worker.stop().await;
    world.database.restore(&backup).await;

    let file = world.folder().join("cancelled.txt");
    std::fs::write(&file, keys.join("\n")).unwrap();
    let cancel = format!(
        "cancel --channel sms --keys {} --in-advance --expect 0",
        file.display()
    );
    for (line, expected) in [
        ("restored", ""),
        (
            "cancel r/1 --channel sms --in-advance --dry-run",
            "ends as unconfirmed",
        ),
        (&format!("{cancel} --dry-run"), "ends as unconfirmed"),
        (
            &format!("{cancel} --dry-run --json"),
            "\"may_have_been_sent\": true",
        ),
        (&cancel, "Cancelled 5 keys"),
    ] {
        let arguments: Vec<&str> = line.split(' ').chain(["--yes", "--by", "ann"]).collect();
        let exit = world.nuncio(&config, &arguments).await;
        assert_eq!(exit.code, Some(0), "{exit:?}");
        assert!(exit.stdout.contains(expected), "{exit:?}");
    }

    let worker = world.start(&config).await;
    for key in keys.into_iter().chain(["wanted"]) {
        publisher.send("sms", key).await;
    }
    world.wait_until_terminal(6).await;
    worker.stop().await;
    for key in keys {
        assert_eq!(world.row("sms", key).await.phase, Phase::Unconfirmed);
    }
    assert_eq!(world.row("sms", "wanted").await.phase, Phase::Sent);
    assert_eq!(world.sandbox.summary().await["sent"], 1);
}
