//! `resolve --proof-file` and `suppress add --file` on providers' exports. The data in `exports/` is made up.

use chrono::{DateTime, TimeDelta, Utc};
use nuncio::cli::terminal::Terminal;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::Value;
use sqlx::PgPool;

use crate::harness::ledger::fresh::{Harness, non_interactive, on_a_fresh_ledger};
use crate::harness::wording::normalize;
use crate::harness::{Channel, Supports, World};

/// Order N is requested N seconds after this.
const START: &str = "2026-12-25T01:57:41Z";
const PHONE: &str = "+442079460%2$s";
pub const EMAIL: &str = "p%s@example.org";
const RESEND: &str = "--rest resend";
const COMPLETE: &str = "--rest resend --proof-complete";
const NONE: [i32; 0] = [];
pub const SENDGRID: &str = include_str!("exports/sendgrid-spamreport.csv");

/// Inserts orders that are `parked` or `sent`. They were scheduled a day before their requests.
pub async fn stage(pool: &PgPool, to: &str, phase: &str, orders: impl IntoIterator<Item = i32>) {
    sqlx::query(
        "insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, token, accepted_at, first_request_at,
            last_request_at, doubt_since, doubt_cause, doubt_generation, parked_at, settled_by, settled_at, provider_id)
         select gen_random_uuid(), 'sms', n, format($1, n, to_char(n, 'FM999000')),
            convert_to(json_build_object('text', 'Order cut ' || n, 'subject', 'Your order ' || n)::text, 'UTF8'),
            $2::phase, 1, 1, 'gateway', gen_random_uuid(), at - interval '1 day', at, at, parked.*, sent.*
         from unnest($3::int[]) n
         cross join lateral (select $4::timestamptz + n * interval '1 s' as at) request
         left join lateral (select at as since, 'timeout' as cause, 1 as generation, at as parked_at) parked on $2 = 'parked'
         left join lateral (select 'answer' as proof, at as settled, 'SM000000' || n as sid) sent on $2 = 'sent'"
    )
    .bind(to)
    .bind(phase)
    .bind(orders.into_iter().collect::<Vec<_>>())
    .bind(START)
    .execute(pool)
    .await
    .unwrap();
}

/// An export of delivered orders, dated `delay` seconds after their requests.
fn export(orders: impl Iterator<Item = i32>, delay: i32) -> String {
    let start: DateTime<Utc> = START.parse().unwrap();
    let lines = orders.map(|n| {
        let at = (start + TimeDelta::seconds((n + delay).into())).to_rfc3339();
        format!("SM000000{n},+442079460{n:03},{at},delivered\n")
    });
    format!("Sid,To,SentDate,Status\n{}", lines.collect::<String>())
}

async fn resolve(h: &Harness, file: impl AsRef<[u8]>, options: &str) -> Result<Value, String> {
    let (mut out, mut file) = (Vec::new(), file.as_ref());
    let mut terminal = Terminal {
        piped: Some(&mut file),
        ..non_interactive(&mut out)
    };
    let line = format!("--proof-file - --json {options}");
    let line: Vec<&str> = line.split_whitespace().collect();
    h.try_resolve(&line, &mut terminal)
        .await
        .map_err(|error| error.to_string())?;
    Ok(serde_json::from_slice(&out).unwrap())
}

/// Plans and applies a decision. Returns what it reports about the file.
async fn apply(h: &Harness, file: impl AsRef<[u8]>, options: &str) -> Value {
    let plan = resolve(h, &file, &format!("{options} --dry-run"))
        .await
        .unwrap();
    resolve(
        h,
        &file,
        &format!("{options} --yes --expect {}", plan["fit"]),
    )
    .await
    .unwrap()["file"]
        .take()
}

async fn assert_refused(h: &Harness, file: &str, options: &str, remedy: &str) {
    let error = resolve(h, file, options).await.unwrap_err();
    assert!(error.contains(remedy), "{error}");
}

async fn orders(h: &Harness, phase: Phase) -> Vec<i32> {
    let query = sqlx::query_scalar("select key::int from entry where phase::text = $1 order by 1");
    query.bind(phase.as_str()).fetch_all(&h.pool).await.unwrap()
}

#[test]
fn an_export_of_failures_resends_only_what_it_lists() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, PHONE, "parked", (0..120).step_by(3)).await;
        let file = apply(
            &h,
            include_str!("exports/twilio-only-undelivered.csv"),
            RESEND,
        )
        .await;
        assert_eq!(file["unverified"], 35);
        assert_eq!(orders(&h, Phase::Queued).await, [27, 45, 63, 81, 99]);
    });
}

#[test]
fn one_failed_request_of_several_allows_a_resend_only_if_the_file_covers_them_all() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, PHONE, "parked", [10, 20, 900]).await;
        let retry = "update entry set sends = 2, attempt = 2;
            update entry set last_request_at = last_request_at + interval '1 hour' where key = '20'";
        sqlx::raw_sql(retry).execute(&h.pool).await.unwrap();
        let failures = export([10, 20].into_iter(), 0).replace("delivered", "failed");
        let plan = resolve(&h, &failures, "--rest resend --dry-run").await;
        assert_eq!(plan.unwrap()["again"], 0);

        let file = export([10, 20, 900].into_iter(), 0).replacen("delivered", "failed", 2);
        assert_refused(&h, &file, RESEND, "--proof-complete").await;
        assert_eq!(apply(&h, &file, COMPLETE).await["newer"], 1);
        assert_eq!(orders(&h, Phase::Queued).await, [10]);
    });
}

#[test]
fn an_unknown_status_needs_a_mapping_and_dropped_mail_is_not_marked_sent() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, EMAIL, "parked", [3, 21, 27, 30]).await;
        for header in [",event,", ",what,"] {
            assert_refused(
                &h,
                &SENDGRID.replace(",event,", header),
                "",
                "spamreport=sent",
            )
            .await;
        }
        apply(
            &h,
            SENDGRID,
            "--proof-status spamreport=sent --proof-zone UTC",
        )
        .await;
        assert_eq!(orders(&h, Phase::Sent).await, [3, 21, 30]);
        // The id that receipts and the API have, without the export's suffix.
        let id = sqlx::query_scalar("select provider_id from entry where key = '30'");
        let id: String = id.fetch_one(&h.pool).await.unwrap();
        assert_eq!(id, "cacabdac9bb44759886494");
    });
}

#[test]
fn permanent_failures_are_resent_and_temporary_ones_count_as_sent() {
    let permanent = include_str!("exports/mailgun-at-timestamp.csv");
    for (file, sent, queued) in [
        (permanent, &[21][..], &[27][..]),
        (&permanent.replace("@timestamp", "iso8601"), &[21], &[27]),
        (
            include_str!("exports/mailgun-temporary.csv"),
            &[21, 27],
            &[],
        ),
    ] {
        on_a_fresh_ledger(async |h| {
            stage(&h.pool, EMAIL, "parked", [21, 27]).await;
            assert_eq!(
                apply(&h, file, RESEND).await["sent_twice"],
                Value::Array(vec![])
            );
            assert_eq!(orders(&h, Phase::Sent).await, sent);
            assert_eq!(orders(&h, Phase::Queued).await, queued);
        });
    }
}

#[test]
fn another_text_or_sender_proves_nothing() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, PHONE, "parked", [60, 63, 66, 69]).await;
        let file = include_str!("exports/twilio-other-text.csv");
        for (file, options, unclear) in [
            // An unknown sender is another application's only if it is in `other_senders`.
            (file, "", 1),
            (&file.replace("0009", "0006"), "", 1),
            // Only the earlier matches tie the sender to us, so without a text its third line is unclear too.
            (file, "--proof-column text=none", 2),
        ] {
            let report = apply(&h, file, options).await;
            assert_eq!(report["unclear"].as_array().unwrap().len(), unclear);
            assert_eq!(orders(&h, Phase::Sent).await, [66, 69]);
        }
    });
}

#[test]
fn inbound_lines_are_counted_and_skipped() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, PHONE, "parked", [111, 114, 117]).await;
        let report = apply(&h, include_str!("exports/twilio-inbound.csv"), RESEND).await;
        assert!(report["inbound"] == 1 && report["lines"] == 3, "{report}");
        assert_eq!(orders(&h, Phase::Sent).await, [111, 114, 117]);
    });
}

#[test]
fn an_ambiguous_time_zone_must_be_given_explicitly() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, PHONE, "parked", [21, 27]).await;
        let file = include_str!("exports/twilio-cst.csv");
        assert_refused(&h, file, RESEND, "--proof-zone").await;
        apply(&h, file, "--rest resend --proof-zone America/Chicago").await;
        assert_eq!(orders(&h, Phase::Sent).await, [21]);
        assert_eq!(orders(&h, Phase::Queued).await, [27]);
    });
}

#[test]
fn absence_counts_only_if_the_export_lists_all_confirmed_sends() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, PHONE, "parked", [105, 205, 305]).await;
        stage(&h.pool, PHONE, "sent", (0..900).step_by(10)).await;
        let delivered = || (20..800).filter(|n| n % 10 == 0 || [105, 305].contains(n));
        for filtered in [
            export(delivered().filter(|n| *n != 400), 0),
            export([105, 305].into_iter(), 0),
        ] {
            assert_refused(&h, &filtered, COMPLETE, "unfiltered export").await;
        }
        for (options, queued) in [("--rest leave", &[][..]), (RESEND, &[205])] {
            assert_eq!(
                apply(&h, export(delivered(), 0), options).await["controls"],
                78
            );
            assert_eq!(orders(&h, Phase::Queued).await, queued);
        }
    });
}

#[test]
fn resending_without_controls_needs_proof_complete_even_on_a_second_run() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, PHONE, "parked", [10, 20, 30, 500]).await;
        let file = export([10, 30, 500].into_iter(), 0).replace("+44", "0");
        apply(&h, &file, "--proof-column id=none").await;
        assert_refused(&h, &file, RESEND, "--proof-complete").await;
        apply(&h, &file, COMPLETE).await;
        assert_eq!(orders(&h, Phase::Queued).await, [20]);
    });
}

#[test]
fn lines_dated_long_after_their_requests_cause_no_duplicates() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, PHONE, "parked", [200, 210, 220]).await;
        stage(&h.pool, PHONE, "sent", [0, 300, 800]).await;
        let file = export([0, 200, 220, 300, 800].into_iter(), 90);
        apply(&h, &file, RESEND).await;
        assert_eq!(orders(&h, Phase::Parked).await, [200, 220]);
        apply(&h, &file, "--rest resend --proof-tolerance 2m").await;
        assert_eq!(orders(&h, Phase::Parked).await, NONE);
        assert_eq!(orders(&h, Phase::Queued).await, [210]);
    });
}

#[test]
fn a_line_with_a_masked_recipient_blocks_resending() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, EMAIL, "parked", [200]).await;
        stage(&h.pool, EMAIL, "sent", [0, 800]).await;
        let file = export([0, 200, 800].into_iter(), 0).replace("+44", "p***@x");
        insta::assert_snapshot!(normalize(&resolve(&h, &file, RESEND).await.unwrap_err()), @"nothing was changed, because the file is not sufficient evidence for the rest: line 3 could be about any notification, for lack of a known id or a readable recipient. Use --region or --proof-column to=COLUMN, or --rest leave. Do not delete lines: their messages would be sent again");
    });
}

#[test]
fn an_export_of_several_pages_is_checked_against_every_control() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, PHONE, "parked", [500]).await;
        let delivered = || (0..12_000).filter(|n| *n != 500);
        stage(&h.pool, PHONE, "sent", delivered()).await;
        let batches = "update entry set accepted_at = date_trunc('minute', first_request_at)";
        sqlx::query(batches).execute(&h.pool).await.unwrap();
        let plan = resolve(&h, export(delivered(), 0), "--rest resend --dry-run")
            .await
            .unwrap();
        assert!(
            plan["again"] == 1 && plan["file"]["controls"] == 11_999,
            "{plan}"
        );
    });
}

#[tokio::test]
async fn suppress_uses_the_default_region_and_skips_opt_ins_and_decorated_addresses() {
    let world = World::new().await;
    let channel =
        Channel::new("sms", AtMostOnce, Supports::Nothing).setting("default_region = \"GB\"");
    let config = world.config().channel(channel);
    let file = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/it/ops/exports/consent-with-opt-in.csv"
    );
    let mut output = Vec::new();
    for (line, code) in [
        (&["add", "--file", file][..], 0),
        (&["add", "07700 900001"], 0),
        (&["add", "--file", file, "--where", "status=opt-in"], 0),
        (&["remove", "--file", file], 0),
        (&["remove", "07700 900002"], 0),
        (&["add", "•ann@example.org"], 3),
    ] {
        let line = [&["suppress"], line, &["--by", "ann", "--reason", "import"]].concat();
        let ended = world.nuncio(&config, &line).await;
        assert_eq!(ended.code, Some(code), "{ended:?}");
        output.push(ended.stdout);
    }
    insta::assert_snapshot!(output.join("\n"), @r#"
    Read column 1, "contact_id": +4477******01.
    Skipped 1 recipient marked as opt-in (--all-rows includes them).
    Added 1 recipient; 0 already on the list.

    Added 0 recipients; 1 already on the list.

    Read column 1, "contact_id": +4477******02.
    Skipped 1 recipient not matching --where.
    Added 1 recipient; 0 already on the list.

    Read column 1, "contact_id": +4477******02.
    Skipped 1 recipient marked as opt-out (--all-rows includes them).
    Removed 1 recipient; 0 not on the list.

    Removed 0 recipients; 1 not on the list.

    address 1 seems to include a bullet, a label or a trailing id: remove that, or put the address in <angle brackets> if it is right.
    Added 0 recipients; 0 already on the list.
    "#);
}

#[test]
fn absence_proves_nothing_for_rows_affected_by_a_restore_gap() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, PHONE, "parked", [10, 20, 30, 500]).await;
        let mark = sqlx::query("update entry set doubt_generation = 0 where key = '30'");
        mark.execute(&h.pool).await.unwrap();
        apply(&h, export([10, 500].into_iter(), 0), COMPLETE).await;
        assert_eq!(orders(&h, Phase::Queued).await, [20]);
        assert_eq!(orders(&h, Phase::Parked).await, [30]);
    });
}

#[test]
fn an_unrecognized_status_column_must_be_named_explicitly() {
    on_a_fresh_ledger(async |h| {
        stage(&h.pool, PHONE, "parked", [10, 20]).await;
        let file = export([10, 20].into_iter(), 0).replace("Status", "Fate");
        for (first, second) in [("17", "30003"), ("5.1.1", "5.1.1"), ("mislaid", "mislaid")] {
            let file = file
                .replacen("delivered", first, 1)
                .replace("delivered", second);
            assert_refused(&h, &file, "", "--proof-column status=4").await;
        }
    });
}
