//! `nuncio find` and `nuncio forget`.

use std::io::Read as _;

use nuncio::cli::{find, forget};
use nuncio::config::ConfiguredNames;
use nuncio::domain::message::notification::Notification;
use nuncio::domain::phase::Phase;
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::claim::{Claim, NewClaim};
use nuncio::ledger::quarantine::{Quarantined, StoredMessage};
use nuncio::ops::OpsError;
use sqlx::AssertSqlSafe;
use uuid::Uuid;

use crate::harness::ledger::audit_entries;
use crate::harness::ledger::fresh::{
    Harness, SECRET, TO, args, no_broker, non_interactive, notification, on_a_fresh_ledger, terms,
};
use crate::harness::wait_until;
use crate::harness::wording::{lines_with, normalize};

async fn find(h: &Harness, line: &[&str]) -> (u8, String) {
    let mut out = Vec::new();
    let args = args::<find::FindArgs>(line);
    let code = find::run(
        &h.ledger,
        &ConfiguredNames::default(),
        &no_broker,
        &args,
        &mut non_interactive(&mut out),
    )
    .await;
    (code.unwrap(), String::from_utf8(out).unwrap())
}

async fn forget(h: &Harness, line: &[&str]) -> Result<(u8, String), OpsError> {
    let common = ["--by", "anna", "--reason", "ticket 7"];
    let mut out = Vec::new();
    let args = args::<forget::ForgetArgs>(&[line, &common].concat());
    let code = forget::run(
        &h.ledger,
        &ConfiguredNames::default(),
        &no_broker,
        &args,
        &mut non_interactive(&mut out),
    )
    .await?;
    Ok((code, String::from_utf8(out).unwrap()))
}

/// The concatenated contents of a ZIP archive.
fn unzip(file: &[u8]) -> String {
    let mut archive = zip::ZipArchive::new(std::io::Cursor::new(file)).unwrap();
    let mut parts = String::new();
    for index in 0..archive.len() {
        archive
            .by_index(index)
            .unwrap()
            .read_to_string(&mut parts)
            .unwrap();
    }
    parts
}

#[test]
fn find_reports_duplicate_texts_given_only_a_phone_number() {
    on_a_fresh_ledger(async |h| {
        for key in ["=1+2", "000017", "order 3"] {
            h.sent(key).await;
        }
        let mut other = notification("mail", "other");
        other.content.text = Some("another text".to_owned());
        h.accept(other).await;
        let mut stranger = notification("sms", "stranger");
        stranger.to = "+49171234568".to_owned();
        h.accept(stranger).await;

        let (code, text) = find(&h, &["+49", "171 / 23", "45-67", "--since", "7d"]).await;
        assert_eq!(code, 0);
        insta::assert_snapshot!(lines_with(&text, TO), @"+49171234567: 4 notifications.");
        insta::assert_snapshot!(lines_with(&text, "3 keys"), @"The producer repeated the message of TIME on sms. It was sent under 3 keys: it was published 3 times.");
        assert!(
            !text.contains("stranger") && !text.contains(SECRET),
            "{text}"
        );

        let file = std::env::temp_dir().join(format!("nuncio-{}.xlsx", Uuid::new_v4()));
        let path = file.to_str().unwrap();
        let (_, text) = find(&h, &[TO, "--xlsx", path]).await;
        assert!(text.contains(path), "{text}");
        let sheet = unzip(&std::fs::read(&file).unwrap());
        std::fs::remove_file(&file).unwrap();
        for cell in [TO, "=1+2", "000017", "SM-1", "sent"] {
            assert!(sheet.contains(&format!(">{cell}</t>")), "{cell}: {sheet}");
        }
        assert!(!sheet.contains(SECRET));

        let (code, text) = find(&h, &["nobody@example.org"]).await;
        assert_eq!(code, 1);
        insta::assert_snapshot!(lines_with(&text, "nobody@example.org"), @"Nothing for nobody@example.org in this period. Check for another number or address, or another sending system.");
    });
}

#[test]
fn find_gives_each_outcome_in_words_with_its_reason() {
    on_a_fresh_ledger(async |h| {
        let receipt = |status, minutes| {
            format!("delivery = '{status}', delivery_at = accepted_at + interval '{minutes} min'")
        };
        for (number, (assignment, expected)) in [
            ("sends = 1".to_owned(), "Sent: delivery is not confirmed"),
            (receipt("delivered", 0), "Delivered  "),
            (receipt("delivered", 12), "Delivered: after 12 min"),
            (receipt("complained", 0), "Delivered: reported as spam"),
            (
                receipt("undelivered", 0),
                "Not delivered: the provider gave up",
            ),
            (receipt("bounced", 0), "Not delivered: the address bounced"),
        ]
        .into_iter()
        .enumerate()
        {
            let key = format!("k-{number}");
            h.set(h.sent(&key).await, &assignment).await;
            let (_, text) = find(&h, &[TO, "--limit", "1"]).await;
            assert!(text.contains(expected), "{expected}: {text}");
            let (_, text) = h.explain(&[&key, "--channel", "sms"]).await;
            let label = expected.split(':').next().unwrap().trim();
            assert!(text.contains(&format!("Status\n  {label}")), "{text}");
        }
        h.parked("parked", Doubt::Timeout).await;
        let (mut later, mut expired) = (notification("sms", "later"), notification("sms", "old"));
        later.send_at = Some(chrono::Utc::now() + chrono::TimeDelta::days(1));
        expired.expires_at = Some(chrono::Utc::now() - chrono::TimeDelta::days(1));
        h.accept(later).await;
        h.accept(expired).await;
        let (_, text) = find(&h, &[TO, "--limit", "3"]).await;
        for expected in [
            "May have been sent: no complete response within the request timeout; parked",
            "parked is parked. Next: ",
            "Not sent yet: due in ",
            "Not sent: it expired",
            "No text was sent twice.",
        ] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
    });
}

#[test]
fn find_blames_the_producer_only_for_equal_texts_that_are_close_in_time() {
    on_a_fresh_ledger(async |h| {
        let first = h.parked("first", Doubt::Timeout).await;
        h.sent("second").await;
        for (assignment, expected) in [
            (
                "accepted_at = now() - interval '20 min'",
                "The producer repeated",
            ),
            (
                "accepted_at = now() - interval '5 days'",
                "earlier, which may be intended",
            ),
            (
                "sends = 2, possible_duplicates = 1",
                "nuncio resent the message of",
            ),
        ] {
            h.set(first, assignment).await;
            let (_, text) = find(&h, &[TO]).await;
            assert!(
                text.contains(expected) && !text.contains("No text"),
                "{text}"
            );
            assert_eq!(
                text.contains("producer"),
                expected.contains("producer"),
                "{text}"
            );
        }
    });
}

/// Every row of every table.
async fn dump(h: &Harness) -> String {
    let tables = "select tablename::text from pg_tables where schemaname = current_schema()";
    let tables: Vec<String> = sqlx::query_scalar(tables).fetch_all(&h.pool).await.unwrap();
    let mut all = String::new();
    for table in tables {
        // Escape encoding keeps printable bytes readable.
        let rows = format!("select encode(convert_to(t::text, 'UTF8'), 'escape') from {table} t");
        let rows: Vec<String> = sqlx::query_scalar(AssertSqlSafe(rows))
            .fetch_all(&h.pool)
            .await
            .unwrap();
        all += &format!("{table}: {}\n", rows.join("\n"));
    }
    all
}

async fn claim(h: &Harness, notification: Notification) -> Claim {
    let claim = NewClaim {
        request_hash: [7; 32],
        redelivered: false,
        reschedule: false,
        notification: notification.into(),
    };
    let terms = terms("sms".into());
    let claims = h.ledger.claim(&terms, &[claim], Uuid::new_v4()).await;
    claims.unwrap().remove(0)
}

#[test]
fn forget_leaves_only_hashes_that_recognize_a_duplicate() {
    on_a_fresh_ledger(async |h| {
        let sent = h.sent("login/49171234567").await;
        // A stream's name may also identify the recipient.
        h.set(sent, "stream = 'of/49171234567', seq = 7").await;
        sqlx::query("insert into stream (channel, name, seq, taken_by) values ('sms', 'of/49171234567', 7, $1)")
            .bind(sent)
            .execute(&h.pool)
            .await
            .unwrap();
        let parked = h.parked("doubt", Doubt::Timeout).await;
        h.set(parked, "last_text = 'no such number: +49171234567'")
            .await;
        let mut later = notification("sms", "later");
        later.send_at = Some(chrono::Utc::now() + chrono::TimeDelta::days(1));
        let later = h.accept(later).await;
        let unreadable = Quarantined {
            queue: "nuncio.sms".to_owned(),
            reason: "not_json",
            detail: "is not JSON".to_owned(),
            detail_without_hashes: None,
            person: None,
            message: StoredMessage {
                body: b"to: 0171 23 45 67, code 918273".to_vec(),
                ..StoredMessage::default()
            },
        };
        let to_another = Quarantined {
            queue: "nuncio.sms".to_owned(),
            reason: "taken_out",
            detail: "a test".to_owned(),
            detail_without_hashes: None,
            person: None,
            message: StoredMessage {
                body: br#"{"key":"k","to":"+442079460018","text":"Your driver: +49 171 234 567"}"#
                    .to_vec(),
                ..StoredMessage::default()
            },
        };
        h.ledger
            .quarantine(&[unreadable, to_another])
            .await
            .unwrap();

        let refused = forget(&h, &[TO, "--yes"]).await.unwrap_err().to_string();
        insta::assert_snapshot!(refused, @"the recipient has 2 open notifications: give --open cancel or --open leave");
        let before = dump(&h).await;
        let (code, text) = forget(&h, &[TO, "--dry-run"]).await.unwrap();
        assert_eq!(code, 0);
        insta::assert_snapshot!(lines_with(&text, "open"), @r"
        Still open: 2.
        With --yes, also give --open cancel or --open leave for the open notifications.
        ");
        assert_eq!(dump(&h).await, before);

        let (code, text) = forget(&h, &[TO, "--yes", "--open", "cancel"])
            .await
            .unwrap();
        assert_eq!(code, 0, "{text}");
        insta::assert_snapshot!(normalize(&text[text.rfind("Cancelled").expect("the result")..]), @r"
        Cancelled 2 open notifications.
        Erased 3 notifications by anna, and dropped 1 from quarantine.
        ");
        assert_eq!(
            audit_entries(&h.url).await,
            [serde_json::json!(["forget", "anna", null])]
        );
        let ids = [sent, parked, later];
        let mut phases = Vec::new();
        for id in ids {
            phases.push(h.row(id).await.phase);
        }
        assert_eq!(phases, [Phase::Sent, Phase::Unconfirmed, Phase::Cancelled]);
        let after = dump(&h).await;
        // `bytea` columns are dumped in hexadecimal.
        for erased in [
            "171234567",
            "918273",
            &hex::encode("171234567"),
            &hex::encode("918273"),
        ] {
            assert!(!after.contains(erased), "{erased}: {after}");
        }

        let repeat = notification("sms", "login/49171234567");
        assert_eq!(
            claim(&h, repeat.clone()).await,
            Claim::Duplicate(Phase::Sent)
        );
        let mut other = repeat;
        other.content.text = Some("another text".to_owned());
        assert!(matches!(claim(&h, other).await, Claim::Conflict { .. }));

        // Neither the command nor the schema allows a resend.
        h.set(sent, "delivery = 'undelivered', delivery_at = now()")
            .await;
        let (code, text) = h.resolve(&["login/49171234567", "--resend", "--yes"]).await;
        assert_eq!(code, 3, "{text}");
        let again = "update entry set phase = 'queued', due_at = now(), settled_at = null, settled_by = null";
        let again = sqlx::query(again)
            .execute(&h.pool)
            .await
            .unwrap_err()
            .to_string();
        assert!(again.contains("nobody_is_written_to"), "{again}");

        let (_, text) = find(&h, &[TO]).await;
        insta::assert_snapshot!(lines_with(&text, "ticket 7"), @"Data up to TIME UTC was erased by anna (3 notifications): ticket 7.");
    });
}

#[test]
fn a_claim_concurrent_with_an_erasure_keeps_its_stream_position() {
    on_a_fresh_ledger(async |h| {
        let sent = h.sent("newer").await;
        h.set(sent, "stream = 'of/49171234567', seq = 7").await;
        let advance = async |seq: i64| -> i64 {
            let upsert = "insert into stream as s (channel, name, seq, taken_by) values ('sms', 'of/49171234567', $1, $2)
                on conflict (name, channel) do update set seq = greatest(s.seq, excluded.seq) returning seq";
            let upsert = sqlx::query_scalar(upsert).bind(seq).bind(sent);
            upsert.fetch_one(&h.pool).await.unwrap()
        };
        let blocked = async |sessions: i64| {
            let count = "select count(*) from pg_stat_activity
                where datname = current_database() and wait_event_type = 'Lock'";
            wait_until("sessions wait for a lock", async || {
                let count: i64 = sqlx::query_scalar(count).fetch_one(&h.pool).await.unwrap();
                (count == sessions).then_some(())
            })
            .await;
        };
        advance(7).await;
        // The erasure writes this table after it has renamed the stream.
        let mut barrier = h.pool.begin().await.unwrap();
        let lock = sqlx::query("lock table erasure_backlog in share mode");
        lock.execute(&mut *barrier).await.unwrap();
        let older = async {
            blocked(1).await;
            advance(1).await
        };
        let release = async {
            blocked(2).await;
            barrier.rollback().await.unwrap();
        };
        let (erased, position, ()) = tokio::join!(forget(&h, &[TO, "--yes"]), older, release);
        assert_eq!((erased.unwrap().0, position), (0, 7));
    });
}

#[test]
fn forget_reports_what_it_cancelled_and_what_is_in_flight() {
    on_a_fresh_ledger(async |h| {
        h.parked("parked", Doubt::Timeout).await;
        h.sending("in flight").await;
        let line = [TO, "--yes", "--open", "cancel", "--json"];
        let (code, text) = forget(&h, &line).await.unwrap();
        let report: serde_json::Value = serde_json::from_str(&text).unwrap();
        let counts =
            ["cancelled", "not_cancelled", "erased", "left"].map(|name| report[name].as_u64());
        assert_eq!((code, counts), (3, [Some(1); 4]), "{report}");
    });
}

#[test]
fn forget_asks_before_it_erases_a_pending_event_of_a_recipient_without_notifications() {
    on_a_fresh_ledger(async |h| {
        let bounce = "insert into receipt (provider, provider_id, delivery, opted_out, said)
            values ('sms', 'lost', 'undelivered', false, $1)";
        for is_first in [true, false] {
            sqlx::query(bounce).bind(TO).execute(&h.pool).await.unwrap();
            let (_, text) = forget(&h, &[TO]).await.unwrap();
            assert_eq!(text.contains("Recorded the request"), is_first, "{text}");
            let said = sqlx::query_scalar::<_, String>("delete from receipt returning said");
            assert_eq!(said.fetch_one(&h.pool).await.unwrap(), "");
        }

        let reply = "insert into recipient_event (destination, event_id, type, recipient, data)
            select 'webhook', gen_random_uuid(), 'reply', recipient, '{\"text\": \"STOP\"}' from erasure";
        sqlx::query(reply).execute(&h.pool).await.unwrap();
        let data = async || {
            let query = sqlx::query_scalar::<_, String>("select data::text from recipient_event");
            query.fetch_one(&h.pool).await.unwrap()
        };

        assert!(matches!(forget(&h, &[TO]).await, Err(OpsError::Usage(_))));
        let (_, plan) = forget(&h, &[TO, "--dry-run", "--json"]).await.unwrap();
        let plan: serde_json::Value = serde_json::from_str(&plan).unwrap();
        assert_eq!(plan["events"], 1);
        assert!(data().await.contains("STOP"));
        let (code, text) = forget(&h, &[TO, "--yes"]).await.unwrap();
        assert!(text.contains("for your application: 1."), "{text}");
        assert_eq!((code, &*data().await), (0, "{}"));
        let (_, text) = forget(&h, &[TO]).await.unwrap();
        assert!(text.contains("No data for"), "{text}");
    });
}
