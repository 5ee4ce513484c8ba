//! A vendor's export gives the result of its API, and both apply inbound keywords. All data is made up.

mod matching;

use chrono::{DateTime, TimeDelta, Utc};
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::message::identity::{notification_id, notification_of};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};
use uuid::Uuid;

use super::effects::config;
use crate::harness::fake::{Fake, Reply};
use crate::harness::{Config, World};

const TWILIO: &str = "kind = \"twilio\"\naccount_sid = \"AC0123\"\nsecret = \"token\"";
const VONAGE: &str = "kind = \"vonage-sms\"\napi_key = \"abcd1234\"\napi_secret = \"secret\"";
const OUR_NUMBER: &str = "+442079460000";

/// A migrated ledger, and a provider whose API always returns one page, or one recipient's part of it.
struct Account {
    world: World,
    config: Config,
    fake: Fake,
}

impl Account {
    async fn open(kind: &'static str, service: &str, page: Value) -> Self {
        let world = World::new().await;
        let fake = Fake::serve(move |_, request| {
            let (mut page, to) = (page.clone(), request.query_param("To"));
            if let Some(Value::Array(messages)) = page.get_mut("messages") {
                messages.retain(|it| to.is_empty() || it["to"] == to);
            }
            Reply::json(200, page)
        })
        .await;
        let service = format!("{service}\ntest_url = \"{}\"", fake.url);
        let mut config = config(&world, kind, AtMostOnce, service);
        config.end += "[suppression]\nstop_keywords = [\"alto\"]\n";
        let migrated = world.nuncio(&config, &["migrate"]).await;
        assert_eq!(migrated.code, Some(0), "{}", migrated.stderr);
        Self {
            world,
            config,
            fake,
        }
    }

    /// Inserts a notification that was requested at noon, and whose key is its recipient. It is sent if it has a
    /// provider's id, and otherwise parked.
    async fn insert(&self, id: Uuid, to: &str, text: &str, provider_id: Option<&str>) {
        sqlx::query(
            "insert into entry (id, channel, key, recipient, content, phase, attempt, sends, provider, token, accepted_at,
                first_request_at, last_request_at, doubt_since, doubt_cause, doubt_generation, parked_at, settled_by, settled_at, provider_id)
             select $1, 'c', $2, $2, convert_to(json_build_object('text', $3::text)::text, 'UTF8'),
                (case when $4::text is null then 'parked' else 'sent' end)::phase, 1, 1, 'c', gen_random_uuid(), at, at, at,
                parked.*, sent.*, $4
             from (select $5::timestamptz as at) request
             left join lateral (select at as since, 'timeout' as cause, 1 as generation, at as parked_at) parked on $4 is null
             left join lateral (select 'answer' as proof, at as settled) sent on $4 is not null",
        )
        .bind(notification_of(id))
        .bind(to)
        .bind(text)
        .bind(provider_id)
        .bind(noon())
        .execute(&self.world.database.pool)
        .await
        .unwrap();
    }

    /// Compares the two hours around noon with an export, or with the API. Returns the report and its exit code.
    async fn reconcile(&self, export: Option<&str>, more: &[&str]) -> Value {
        let [since, until] = [-1, 1].map(|hours| (noon() + TimeDelta::hours(hours)).to_rfc3339());
        let mut line = vec!["reconcile", "--full", "--json"];
        line.extend(["--since", since.as_str(), "--until", until.as_str()]);
        let path = self.world.file(&self.config).with_extension("csv");
        if let Some(export) = export {
            std::fs::write(&path, export).unwrap();
            line.extend(["--file", path.to_str().unwrap()]);
            line.extend(["--proof-complete", "--proof-zone", "UTC"]);
        }
        line.extend(more);
        let ended = self.world.nuncio(&self.config, &line).await;
        let output: Value = serde_json::from_str(&ended.stdout).expect(&ended.stderr);
        let mut report = output["providers"][0].clone();
        report["exit"] = json!(ended.code);
        report
    }

    /// Decides from an export, and returns the JSON output.
    async fn resolve(&self, export: &str, options: &str) -> Value {
        let path = self.world.file(&self.config).with_extension("csv");
        std::fs::write(&path, export).unwrap();
        let line = "resolve --channel c --json --reason export --proof-zone UTC --proof-file";
        let line = line
            .split(' ')
            .chain(path.to_str())
            .chain(options.split(' '));
        let ended = self.world.nuncio(&self.config, &Vec::from_iter(line)).await;
        serde_json::from_str(&ended.stdout).expect(&ended.stderr)
    }

    /// The report of a dry run on the export, which must be that of the API.
    async fn compare(&self, export: &str) -> Value {
        let listed = self.reconcile(None, &["--dry-run"]).await;
        let exported = self.reconcile(Some(export), &["--dry-run"]).await;
        for field in ["exit", "counts", "totals", "not_compared", "findings"] {
            assert_eq!(exported[field], listed[field], "{field}");
        }
        exported
    }

    /// The reason why each recipient is suppressed, or null.
    async fn suppressed(&self, recipients: &[&str]) -> Value {
        let mut reasons = Vec::new();
        for to in recipients {
            let line = ["suppress", "show", *to, "--json"];
            let shown = self.world.nuncio(&self.config, &line).await;
            let shown: Value = serde_json::from_str(&shown.stdout).expect(&shown.stderr);
            let entry = &shown["entries"][0];
            reasons.push(match entry["until"].is_null() {
                true => entry["reason"].clone(),
                false => Value::Null,
            });
        }
        json!(reasons)
    }
}

/// Noon of a day that does not change while the tests run.
fn noon() -> DateTime<Utc> {
    static DAY: std::sync::LazyLock<DateTime<Utc>> = std::sync::LazyLock::new(Utc::now);
    let day = (*DAY - TimeDelta::days(2)).date_naive();
    day.and_hms_opt(12, 0, 0).unwrap().and_utc()
}

/// Twilio's page and export of messages, given by the other party, text, status, error code and minutes after noon.
fn twilio_log(messages: &[(&str, &str, &str, u32, i64)]) -> (Value, String) {
    let mut export =
        "From,To,Body,Status,SentDate,NumSegments,ErrorCode,Sid,Direction,Price,PriceUnit\n"
            .to_owned();
    let mut items = Vec::new();
    for (n, &(other, body, status, code, minutes)) in messages.iter().enumerate() {
        let (from, to, direction) = match status {
            "received" => (other, OUR_NUMBER, "inbound"),
            _ => (OUR_NUMBER, other, "outbound-api"),
        };
        let (sid, at) = (format!("SM{n:08}"), noon() + TimeDelta::minutes(minutes));
        let time = at.to_rfc3339();
        export +=
            &format!("{from},{to},{body},{status},{time},1,{code},{sid},{direction},-0.04,USD\n");
        items.push(json!({
            "sid": sid, "from": from, "to": to, "body": body, "status": status, "direction": direction,
            "error_code": (code > 0).then_some(code), "date_created": at.to_rfc2822(), "num_segments": "1",
            "price": "-0.04", "price_unit": "USD"
        }));
    }
    (json!({ "messages": items, "next_page_uri": null }), export)
}

#[tokio::test(flavor = "multi_thread")]
async fn twilios_export_has_the_refusals_and_failures_of_its_api() {
    let [stopped, lost, refused] = ["+442079460011", "+442079460012", "+442079460013"];
    let (page, export) = twilio_log(&[
        (stopped, "Hello", "failed", 21610, 0),
        (lost, "Hello", "undelivered", 30005, 0),
        (refused, "Hello", "failed", 21610, 0),
        (lost, "Thanks", "received", 0, 5),
        (lost, "Earlier", "delivered", 0, -600),
    ]);
    let account = Account::open("sms", TWILIO, page).await;
    for (to, id) in [(stopped, Some("SM00000000")), (lost, None)] {
        account.insert(Uuid::new_v4(), to, "Hello", id).await;
    }
    let report = account.compare(&export).await;
    let counts = ["matched", "settled", "only_in_log"].map(|name| &report["counts"][name]);
    assert_eq!(json!([report["exit"], counts]), json!([0, [2, 1, 0]]));
    let cells = json!({ "read": 4, "empty": 0, "unreadable": 0 });
    let expected = json!({
        "read": 3, "unreadable": 0, "unreadable_lines": [], "prices": cells, "segments": cells,
        "skipped": { "headings": 1, "inbound": 1, "engagement": 0, "outside_period": 1, "unrelated": 0 }
    });
    assert_eq!(report["export"], expected);

    for damaged in [
        format!("{export}{OUR_NUMBER},+4420"),
        export.replacen(",1,21610", ",one,21610", 1),
    ] {
        let report = account.reconcile(Some(&damaged), &["--dry-run"]).await;
        let result = json!([report["exit"], report["not_compared"][0]["reason"]]);
        assert_eq!(result, json!([2, "unreadable"]), "{damaged}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn both_commands_match_a_message_trace_by_message_id_or_recipient() {
    let account = Account::open("email", "kind = \"resend\"\napi_key = \"key\"", json!({})).await;
    let mut trace =
        "#TYPE Trace\nMessageId,Received,RecipientAddress,Status,MessageTraceId\n".to_owned();
    let at = noon().format("%-m/%-d/%Y %I:%M:%S %p");
    for (n, provider_id) in [Some("Q0"), Some("Q1"), None].into_iter().enumerate() {
        let to = format!("p{n}@example.org");
        let id = notification_id("c", &to);
        account.insert(id, &to, "Hello", provider_id).await;
        trace += &format!("<{id}@example.com>,{at},{to},Delivered,trace-000{n}\n");
    }
    let without_keys = trace.replace('<', "<x");
    let mask = |file: &str| file.replace("@example.org", "-masked");
    for file in [
        &trace,
        &trace.replace("trace-", "trace\0-"),
        &mask(&trace),
        &without_keys.replace("RecipientAddress", "Ontvanger"),
    ] {
        let report = account.reconcile(Some(file), &["--dry-run"]).await;
        let counts = ["matched", "settled"].map(|name| &report["counts"][name]);
        assert_eq!(
            json!([report["exit"], counts]),
            json!([0, [3, 1]]),
            "{file}"
        );
        let plan = account.resolve(file, "--dry-run").await;
        assert_eq!(
            json!([plan["fit"], plan["file"]["unmatched_lines"]]),
            json!([1, []]),
            "{file}"
        );
    }

    let report = account.reconcile(Some(&mask(&without_keys)), &[]).await;
    let result = json!([
        report["exit"],
        report["not_compared"][0]["messages"],
        report["findings"]
    ]);
    assert_eq!(result, json!([2, 3, []]), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rewritten_text_is_foreign_only_if_no_notification_lacks_its_message() {
    let [sent, lost] = ["+442079460011", "+442079460012"];
    let short = "See https://s.example.com/a";
    let (page, export) = twilio_log(&[
        (sent, short, "delivered", 0, 0),
        (lost, short, "delivered", 0, 0),
        (sent, "Leaked", "delivered", 0, 0),
        (lost, "Leaked", "delivered", 0, 30),
    ]);
    let account = Account::open("sms", TWILIO, page).await;
    for (to, id) in [(sent, Some("SM00000000")), (lost, None)] {
        account
            .insert(Uuid::new_v4(), to, "See https://example.com/offer", id)
            .await;
    }
    let report = account.compare(&export).await;
    let counts = ["matched", "in_doubt", "only_in_log"].map(|name| &report["counts"][name]);
    let result = json!([counts, report["not_compared"][0]["reason"]]);
    assert_eq!(result, json!([[1, 1, 2], "ambiguous"]), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_line_is_judged_by_its_code_and_no_resend_bypasses_an_opt_out() {
    // The result after `reconcile`, `--rest leave` and `--rest resend`.
    let cases = [
        ("failed", 63038, ["parked", "parked", "queued"]),
        ("failed", 21211, ["unconfirmed 21211", "parked", "queued"]),
        ("failed", 21408, ["unconfirmed 21408", "parked", "queued"]),
        ("undelivered", 30005, ["sent 30005", "sent 30005", "queued"]),
        ("undelivered", 30007, ["sent 30007"; 3]),
        ("failed", 30450, ["unconfirmed 30450"; 3]),
        ("failed", 21610, ["unconfirmed 21610"; 3]),
        // Has opted in again since.
        ("failed", 21610, ["unconfirmed 21610"; 3]),
        // From a number that is not known to be ours.
        ("failed", 21610, ["unconfirmed 21610"; 3]),
    ];
    let people = Vec::from_iter((0..cases.len()).map(|n| format!("+44207946001{n}")));
    let people = Vec::from_iter(people.iter().map(String::as_str));
    let mut messages = Vec::new();
    for (&to, (status, code, _)) in people.iter().zip(cases) {
        messages.extend([
            (to, "Hello", "failed", 20500, 0),
            (to, "Hello", status, code, 0),
        ]);
    }
    let (_, export) = twilio_log(&messages);
    let export = export.replace(
        &format!("{OUR_NUMBER},{}", people[8]),
        &format!("+442079460001,{}", people[8]),
    );
    let (start, _) = twilio_log(&[(people[7], "START", "received", 0, 5)]);
    let commands = [
        None,
        Some("--yes --expect 6"),
        Some("--rest resend --yes --expect 9"),
    ];
    for (index, options) in commands.into_iter().enumerate() {
        let account = Account::open("sms", TWILIO, start.clone()).await;
        account.reconcile(None, &[]).await;
        for to in &people {
            account.insert(Uuid::new_v4(), to, "Hello", None).await;
        }
        let output = match options {
            Some(options) => account.resolve(&export, options).await,
            None => account.reconcile(Some(&export), &[]).await,
        };
        let results = sqlx::query_scalar(
            "select concat_ws(' ', phase, (select max(code) from error_detail where notification_id = e.id))
             from entry e order by key",
        );
        let results: Vec<String> = results
            .fetch_all(&account.world.database.pool)
            .await
            .unwrap();
        assert_eq!(results, cases.map(|case| case.2[index]), "{output}");
        let suppressed = account.suppressed(&people[5..]).await;
        assert_eq!(
            suppressed,
            json!([null, "opted_out", null, null]),
            "{output}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_opt_out_in_an_export_stops_the_resend_of_another_text_to_that_person() {
    let to = "+442079460011";
    let (page, export) = twilio_log(&[
        (to, "First", "failed", 20500, 0),
        (to, "Second", "failed", 21610, 0),
        ("+442079460012", "Other", "failed", 21610, 0),
    ]);
    let account = Account::open("sms", TWILIO, page).await;
    account.insert(Uuid::new_v4(), to, "First", None).await;
    let rename = sqlx::query("update entry set key = 'first'");
    rename.execute(&account.world.database.pool).await.unwrap();
    account.insert(Uuid::new_v4(), to, "Second", None).await;
    let output = account
        .resolve(&export, "--rest resend --yes --expect 2")
        .await;
    assert_eq!(output["file"]["other_opt_outs"], 1);
    let first = account.world.row("c", "first").await;
    assert_eq!(first.phase, Phase::Unconfirmed);
}

#[tokio::test(flavor = "multi_thread")]
async fn resolve_records_the_opt_outs_of_notifications_that_it_does_not_decide() {
    let people = [1, 2, 3, 4, 5].map(|n| format!("+44207946001{n}"));
    let people @ [sent, closed, unclear, later, stranger] = people.each_ref().map(String::as_str);
    let (page, export) = twilio_log(&[
        (sent, "Hello", "failed", 21610, 0),
        (closed, "Hello", "failed", 21610, 0),
        (unclear, "Reworded", "failed", 21610, 0),
        (unclear, "Rewritten", "delivered", 0, 0),
        (later, "Hello", "failed", 21610, -600),
        (stranger, "Hello", "failed", 21610, 0),
    ]);
    let account = Account::open("sms", TWILIO, page).await;
    for to in &people[..4] {
        let id = (*to == sent).then_some("SM00000000");
        account.insert(Uuid::new_v4(), to, "Hello", id).await;
    }
    let close = "resolve --channel c --close --reason test --yes --expect 1 --to";
    let close = Vec::from_iter(close.split(' ').chain([closed]));
    let exit = account.world.nuncio(&account.config, &close).await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
    for (options, reason) in [("--dry-run", None), ("--yes --expect 0", Some("opted_out"))] {
        let output = account.resolve(&export, options).await;
        let counts = json!([
            output["fit"],
            output["opt_outs"],
            output["file"]["other_opt_outs"]
        ]);
        assert_eq!(counts, json!([0, 3, 2]), "{output}");
        let expected = json!([reason, reason, reason, null, null]);
        assert_eq!(account.suppressed(&people).await, expected, "{output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn resolve_records_no_opt_out_while_the_files_provider_is_ambiguous() {
    let to = "+442079460011";
    let (page, export) = twilio_log(&[(to, "Hello", "failed", 21610, 0)]);
    let mut account = Account::open("sms", TWILIO, page).await;
    let spare = (
        "spare".into(),
        account.fake.url.authority().parse().unwrap(),
    );
    account.config.channels[0].fallbacks.push(spare);
    let id = Some("SM00000000");
    account.insert(Uuid::new_v4(), to, "Hello", id).await;
    for (options, unrecorded, reason) in [
        ("--yes --expect 0", 1, None),
        ("--yes --expect 0 --provider c", 0, Some("opted_out")),
    ] {
        let output = account.resolve(&export, options).await;
        assert_eq!(output["file"]["other_opt_outs"], unrecorded, "{output}");
        assert_eq!(account.suppressed(&[to]).await, json!([reason]), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inferred_match_does_not_make_its_senders_redacted_records_proof() {
    let [ours, same_text, redacted] = ["+442079460011", "+442079460012", "+442079460013"];
    let (page, mut export) = twilio_log(&[
        (ours, "Hello", "delivered", 0, 0),
        (same_text, "Hello", "delivered", 0, 0),
        (redacted, "", "delivered", 0, 0),
    ]);
    for to in [same_text, redacted] {
        export = export.replace(
            &format!("{OUR_NUMBER},{to}"),
            &format!("+442079460001,{to}"),
        );
    }
    let account = Account::open("sms", TWILIO, page).await;
    for to in [ours, same_text, redacted] {
        let id = (to == ours).then_some("SM00000000");
        account.insert(Uuid::new_v4(), to, "Hello", id).await;
    }
    // The second time, the ledger has the id of the inferred match.
    for fit in [1, 0] {
        let plan = account.resolve(&export, "--dry-run").await;
        assert_eq!(plan["fit"], fit, "{plan}");
        account.reconcile(Some(&export), &[]).await;
        assert_eq!(account.world.row("c", redacted).await.phase, Phase::Parked);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sendgrids_export_is_matched_by_id_and_has_its_events() {
    let day = noon().format("%F").to_string();
    let export = include_str!("../ops/exports/sendgrid-sparse-first-lines.csv");
    let mut export = export.replace("2026-12-20", &day);
    let account = Account::open("email", "kind = \"sendgrid\"\napi_key = \"key\"", json!({})).await;
    let report = account.reconcile(Some(&export), &["--dry-run"]).await;
    assert_eq!(report["counts"]["only_in_log"], 4);

    let recipients = [0, 1, 2, 3].map(|n| format!("u{n}@example.org"));
    let events = [
        ("open", ""),
        ("spamreport", ""),
        ("bounce", "blocked"),
        ("bounce", "bounce"),
    ];
    for (to, (event, kind)) in recipients.iter().zip(events) {
        let line = export.lines().find(|it| it.contains(to.as_str())).unwrap();
        let mut cells: Vec<&str> = line.split(',').collect();
        // Without the column of plain ids, which not every export has.
        let id = std::mem::take(&mut cells[4]);
        (cells[2], cells[19]) = (event, kind);
        account.insert(Uuid::new_v4(), to, "Hello", Some(id)).await;
        let line = cells.join(",");
        export += &format!("{line}\n");
    }
    let report = account.reconcile(Some(&export), &[]).await;
    let result = json!([
        report["exit"],
        report["counts"]["matched"],
        report["export"]["skipped"]["engagement"]
    ]);
    assert_eq!(result, json!([0, 4, 1]), "{report}");
    let recipients = recipients.each_ref().map(String::as_str);
    let reasons = json!([null, "complained", null, "bounced"]);
    assert_eq!(account.suppressed(&recipients).await, reasons);
}

#[tokio::test(flavor = "multi_thread")]
async fn vonages_parts_are_one_message_in_its_export_and_its_api() {
    let reference = "f369863c-ae4e-8c3b-b907-97171f9b0001";
    let export = include_str!("../ops/exports/vonage-two-parts.csv");
    let export = export.replace("2026-12-26T08:24:55Z", &noon().to_rfc3339());
    let parts = ["1", "2"].map(|id| {
        json!({
            "message_id": id, "client_ref": reference, "to": "447400100000", "from": "Shop", "status": "delivered",
            "date_received": noon().to_rfc3339(), "total_price": "0.04", "currency": "EUR"
        })
    });
    let account = Account::open("sms", VONAGE, json!({ "records": parts })).await;
    let (id, to) = (reference.parse().unwrap(), "+447400100000");
    let first_part = Some("8af1569d-e6e2-4988-bc3a-95824997a5cd");
    (account.insert(id, to, &"word ".repeat(50), first_part)).await;
    // The first part is repeated until the second is on another page.
    let lines: Vec<&str> = export.split_inclusive('\n').collect();
    let spread = [lines[0], &*lines[1].repeat(2000), lines[2]].concat();
    for export in [&export, &spread] {
        let report = account.compare(export).await;
        let total = &report["totals"][0];
        let found = ["log_messages", "log_segments", "cost_micros"].map(|name| &total[name]);
        let expected = json!([0, [1, 2, { "EUR": 80_000 }]]);
        assert_eq!(json!([report["exit"], found]), expected, "{report}");
    }
    account.reconcile(Some(&export), &[]).await;
    let row = account.world.row("c", to).await;
    let expected = (Phase::Sent, Some(Delivery::Delivered));
    assert_eq!((row.phase, row.delivery), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn listed_keywords_apply_once_and_in_time_order() {
    let numbers = [1, 2, 3, 4, 5].map(|n| format!("+44207946001{n}"));
    let numbers = numbers.each_ref().map(String::as_str);
    let [stopped, restarted, removed, spanish, chatty] = numbers;
    let (page, export) = twilio_log(&[
        (stopped, "START", "received", 0, 1),
        (stopped, "Stop. Thank you", "received", 0, 2),
        (restarted, "STOP", "received", 0, 1),
        // After the period.
        (restarted, "START", "received", 0, 300),
        (removed, "STOP", "received", 0, 1),
        (spanish, "Alto", "received", 0, 1),
        (chatty, "Stop by at 5", "received", 0, 1),
    ]);
    for export in [None, Some(&*export)] {
        let account = Account::open("sms", TWILIO, page.clone()).await;
        let (world, pool) = (&account.world, &account.world.database.pool);
        let count = async |query: &'static str| -> i64 {
            sqlx::query_scalar(query).fetch_one(pool).await.unwrap()
        };
        let report = account.reconcile(export, &["--dry-run"]).await;
        assert_eq!(report["counts"]["keywords"], 6, "{report}");
        let written = "select (select count(*) from inbound_text) + (select count(*) from opt_in)
            + (select count(*) from suppression)";
        assert_eq!(count(written).await, 0);

        account.reconcile(export, &[]).await;
        let remove = ["suppress", "remove", removed, "--reason", "asked"];
        let ended = world.nuncio(&account.config, &remove).await;
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
        assert_eq!(account.reconcile(export, &[]).await["exit"], 0);
        let reasons = json!(["opted_out", null, null, "opted_out", null]);
        assert_eq!(account.suppressed(&numbers).await, reasons);
        // Only the operator's: an overridden STOP never applied.
        assert_eq!(count("select count(*) from suppression_past").await, 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listed_sentence_with_a_stop_word_opts_out_of_marketing_and_is_not_kept() {
    let (page, _) = twilio_log(&[
        ("+442079460011", "Stop texting me", "received", 0, 1),
        ("+442079460012", "It stopped working", "received", 0, 1),
    ]);
    let mut account = Account::open("sms", TWILIO, page).await;
    let channel = account.config.channels.remove(0);
    account
        .config
        .channels
        .push(channel.setting("purpose = \"marketing\""));
    let report = account.reconcile(None, &[]).await;
    assert_eq!(report["counts"]["keywords"], 1, "{report}");
    let written = "select array(select category from category_suppression), (select count(reply) from inbound_text)";
    let written = sqlx::query_as(written).fetch_one(&account.world.database.pool);
    let written: (Vec<String>, i64) = written.await.unwrap();
    assert_eq!(written, (vec!["marketing".to_owned()], 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn listed_keywords_apply_only_to_numbers_that_are_known_to_be_ours() {
    let people = [1, 2, 3, 4, 5].map(|n| format!("+44207946001{n}"));
    let people = people.each_ref().map(String::as_str);
    let [stopped, stranger, pooled, branch, serviced] = people;
    let [foreign, pool, own_from] = ["+442079460001", "+442079460002", "+442079460003"];
    let messages = [
        (OUR_NUMBER, (stopped, "STOP", "received", 0, 1)),
        (foreign, (stopped, "START", "received", 0, 2)),
        (foreign, (stranger, "Cancel", "received", 0, 2)),
        (pool, (pooled, "STOP", "received", 0, 2)),
        (own_from, (branch, "STOP", "received", 0, 2)),
        (pool, (pooled, "Hello", "delivered", 0, 0)),
        (pool, (stranger, "Leaked", "delivered", 0, 0)),
    ];
    let (mut page, export) = twilio_log(&messages.map(|(_, message)| message));
    let mut lines: Vec<String> = export.lines().map(str::to_owned).collect();
    for (n, (number, _)) in messages.into_iter().enumerate() {
        lines[n + 1] = lines[n + 1].replace(OUR_NUMBER, number);
        let item = page["messages"][n].to_string().replace(OUR_NUMBER, number);
        page["messages"][n] = serde_json::from_str(&item).unwrap();
    }
    // Only the API names the messaging service.
    let mut item = page["messages"][3].clone();
    (item["sid"], item["from"]) = (json!("SM00000009"), json!(serviced));
    (item["to"], item["messaging_service_sid"]) = (json!("+442079460004"), json!("MG0123"));
    page["messages"].as_array_mut().unwrap().push(item);

    let export = lines.join("\n");
    let declared = format!("{TWILIO}\nother_senders = [\"{foreign}\", \"{pool}\"]");
    for (service, export) in [(TWILIO, None), (&*declared, Some(&*export))] {
        let account = Account::open("sms", service, page.clone()).await;
        (account.insert(Uuid::new_v4(), pooled, "Hello", Some("SM00000005"))).await;
        for (to, from) in [(branch, own_from), (serviced, "MG0123")] {
            account.insert(Uuid::new_v4(), to, "Hello", Some(to)).await;
            let before_the_period = sqlx::query(
                "update entry set content = convert_to($2, 'UTF8'), accepted_at = $3, first_request_at = $3,
                    last_request_at = $3, settled_at = $3 where key = $1",
            );
            let content = json!({ "text": "Hello", "from": from }).to_string();
            let query = before_the_period.bind(to).bind(content);
            let query = query.bind(noon() - TimeDelta::days(3));
            query.execute(&account.world.database.pool).await.unwrap();
        }
        let report = account.reconcile(export, &[]).await;
        let by_service = export.is_none().then_some("opted_out");
        let reasons = json!(["opted_out", null, "opted_out", "opted_out", by_service]);
        assert_eq!(account.suppressed(&people).await, reasons, "{report}");
        let counts = ["skipped_keywords", "only_in_log"].map(|name| &report["counts"][name]);
        assert_eq!(json!(counts), json!([2, 1]), "{report}");
        let is_reported = report["not_compared"].to_string().contains(&foreign[1..]);
        assert_eq!(is_reported, service == TWILIO, "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_of_vonages_messages_api_is_rejected_and_its_setting_logged_once() {
    let service = format!("{VONAGE}\nreceipts = {{ secret = \"secret\" }}");
    let Account { world, config, .. } = Account::open("sms", &service, json!({})).await;
    let mut worker = world.start_with_roles(&config, "receipts").await;
    let line = worker.wait_for_log("listening for receipts address=").await;
    let address = line.split("address=").nth(1).unwrap().split(' ').next();
    let url = format!("http://{}/receipts/c", address.unwrap());
    let stop =
        json!({ "message_uuid": "1", "channel": "sms", "from": "442079460018", "text": "STOP" });
    for _ in 0..3 {
        let request = crate::harness::reqwest_client()
            .post(&url)
            .body(stop.to_string());
        let response = request.header("content-type", "application/json").send();
        assert_eq!(response.await.unwrap().status(), 401);
    }
    worker.stop().await;
    assert_eq!(world.count_log_lines("from Messages API to SMS API"), 1);
    assert_eq!(world.count_log_lines("2079460018"), 0);
}
