//! `nuncio cancel` for keys whose messages have already ended.

use std::io::Cursor;

use chrono::{TimeDelta, Utc};
use nuncio::cli::resolve::{self, CancelArgs};
use nuncio::cli::terminal::Terminal;
use nuncio::ops::OpsError;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::harness::ledger::audit_entries;
use crate::harness::ledger::fresh::{
    Harness, args, names, no_broker, notification, on_a_fresh_ledger,
};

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
    let code = resolve::cancel(&h.ledger, &names(), &no_broker, &args, &mut terminal).await?;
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
        assert!(!preview.contains("A filter skips"), "{preview}");

        let fields = ["fit", "changed", "stopped_resends", "already_ended"];
        for (flags, file, expected) in [
            ("--dry-run", file, json!([0, 1, 0, 0, 4])),
            ("--phase suppressed --dry-run", file, json!([0, 0, 0, 0, 1])),
            ("--yes --expect 0", "r/3\n", json!([3, 0, 0, 0, 1])),
            ("--yes --expect 1", file, json!([0, 1, 1, 0, 3])),
            ("--yes --expect 0", file, json!([3, 0, 0, 0, 0])),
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
