//! Erasure keeps only what the manual lists: nothing else contains the content, or lets someone test a guess at it.

mod search;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use axum::http::StatusCode;
use axum::routing::post;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::future::join_all;
use nuncio::domain::evidence::receipt::{Delivery, Receipt, ReceiptScope};
use nuncio::domain::phase::Phase::{Failed, Parked, Sent, Suppressed};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::receipt::IncomingReceipt;
use nuncio::receipts::record::ReceiptRecorder;
use nuncio::telemetry::metrics::Metrics;
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Connection as _};
use tokio::net::TcpListener;

use self::search::Dump;
use crate::harness::releases::{SECOND, THIRD};
use crate::harness::{Channel, Config, Supports, Worker, World, execute, execute_in, wait_until};

/// Without digits, so that it becomes part of a refusal's signature.
const SECRET: &str = "qzxwvkjmqzpt";
const OTHER_SECRET: &str = "hnrygtlsuwio";
const PHONE: &str = "+442079460018";
const EMAIL: &str = "ann@example.org";

const SETTINGS: &str = r#"
[suppression]
key = "0123456789abcdef0123456789abcdef"
[events.webhook]
url = "http://ADDRESS/hook"
secret = "whsec_bWFkZS11cC1zZWNyZXQtZm9yLWEtdGVzdC1sZWRnZXI="
"#;

/// The statements with which 5bacbaa erases, with a placeholder for the keyed hashes, and what the migration adds.
const ERASE_AS_RELEASED: &str = r#"
    update entry set content =
        '{"content_erased":{"erased":"","kind":"sms","content":"","key":""},"segments":1}';
    delete from unread_answer;
    insert into erasure_backlog select id from entry;
    select release_attachments(array(select id from entry))"#;

#[derive(Clone, Copy)]
enum Erasure {
    KeepContent,
    Forget,
    ByEarlierRelease,
}

/// Serves a provider that quotes a part of each text that it does not accept, and a webhook that accepts no event.
async fn serve_provider() -> SocketAddr {
    let send = async |body: String| {
        let request: Value = serde_json::from_str(&body).unwrap();
        let text = request["text"].as_str().unwrap();
        let (case, secret) = text.split_once(", your code is ").unwrap();
        let refuse = |message| (StatusCode::BAD_REQUEST, json!({ "message": message }));
        let (status, body) = match case {
            "refused" => refuse(format!("Invalid number for /reset?token={secret}")),
            "blocked" => refuse(format!("Forbidden word {secret} found")),
            "unclassified" => (StatusCode::OK, json!({ "echo": secret })),
            _ => (StatusCode::OK, json!({ "status": "accepted", "id": case })),
        };
        (status, body.to_string())
    };
    let routes = axum::Router::new()
        .route("/send", post(send))
        .route("/hook", post(async || StatusCode::UNPROCESSABLE_ENTITY));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, routes).into_future());
    address
}

fn sms(key: &str, case: &str, secret: &str) -> Value {
    json!({ "key": key, "to": PHONE, "text": format!("{case}, your code is {secret}") })
}

fn bounce(key: Option<&str>, provider_id: &str, secret: &str) -> IncomingReceipt {
    IncomingReceipt {
        provider: "sms".into(),
        receipt: Receipt {
            reference: key.map(|key| World::reference("sms", key)),
            provider_id: Some(provider_id.into()),
            delivery: Delivery::Undelivered,
            opted_out: false,
            at: None,
            text: format!("filtered (spam): {secret}"),
            error_code: Some("30007".into()),
            cause: None,
            beyond: ReceiptScope::Nothing,
        },
    }
}

async fn wait_for(world: &World, condition: &str) {
    wait_until(condition, async || {
        let query = sqlx::query_scalar(AssertSqlSafe(format!("select {condition}")));
        let holds: Option<bool> = query.fetch_one(&world.database.pool).await.unwrap();
        holds.filter(|holds| *holds)
    })
    .await;
}

async fn wait_until_scrubbed(world: &World) {
    let unscrubbed = "select from entry where is_erased(content) and request_hash <> 'erased'";
    wait_for(world, &format!("not exists ({unscrubbed})")).await;
}

/// A ledger whose notifications all have one secret, and have ended in every way that leaves a trace of it.
struct Scenario {
    worker: Worker,
    config: Config,
    world: World,
}

impl Scenario {
    async fn run(provider: SocketAddr, secret: &str) -> Self {
        let world = World::new().await;
        let channel = |name| {
            let channel = Channel::new(name, AtMostOnce, Supports::Nothing).provider_at(provider);
            channel.max_sends(2).setting("same_text_within = \"1d\"")
        };
        let mut mail = channel("mail")
            .setting("from = \"shop@example.org\"\nmax_attachments = \"1MB\"")
            .field("attachments", "{{ attachments }}");
        mail.kind = "email";
        let mut config = world.config().channel(channel("sms")).channel(mail);
        config.end = SETTINGS.replace("ADDRESS", &provider.to_string());
        let worker = world
            .start_with_roles(&config, "worker,resolver,events")
            .await;
        let publisher = world.publisher(&config).await;
        for (case, phase) in [
            ("sent", Sent),
            ("undelivered", Sent),
            ("refused", Failed),
            ("blocked", Failed),
            ("unclassified", Parked),
        ] {
            publisher.json("sms", &sms(case, case, secret)).await;
            world
                .wait_for_row("ended", "sms", case, |row| row.phase == phase)
                .await;
        }
        let file = json!({ "filename": "code.txt", "content": BASE64_STANDARD.encode(secret) });
        let mut email = sms("email", "email", secret);
        (email["to"], email["subject"]) = (EMAIL.into(), secret.into());
        email["attachments"] = json!([file]);
        publisher.json("mail", &email).await;
        let mut conflict = sms("sent", "conflict", "public");
        conflict["to"] = "+442079460019".into();
        publisher.json("sms", &conflict).await;
        world.wait_until_terminal(6).await;
        wait_for(&world, "exists (select from quarantine)").await;

        let scenario = Self {
            worker,
            config,
            world,
        };
        scenario
            .nuncio("resolve unclassified --channel sms --close")
            .await;
        let recorder = scenario.recorder();
        let receipt = bounce(Some("undelivered"), "undelivered", secret);
        recorder.record(&[receipt]).await.unwrap();
        // As if it had arrived before the response.
        let early = bounce(None, "sent", secret);
        let ledger = &recorder.ledger;
        ledger.store_unmatched_receipts(&[&early]).await.unwrap();
        let world = &scenario.world;
        let backdate =
            "update receipt set received_at = (select accepted_at from entry where key = 'sent')";
        execute(world, backdate).await;
        wait_for(world, "not exists (select from event)").await;
        execute(
            world,
            "insert into queued_event (destination, routing_key, notification_id, event_id, at, body, due_at)
             select other.*, notification_id, event_id, at, body, null
             from queued_event, (values ('exchange', ''), ('webhook:shop', null)) other",
        )
        .await;
        scenario
    }

    async fn erase(&self, erasure: Erasure) {
        match erasure {
            Erasure::KeepContent => {
                let mut config = self.config.clone();
                for channel in &mut config.channels {
                    channel.more += "keep_content = \"0s\"\n";
                }
                let eraser = self.world.start_with_roles(&config, "worker").await;
                wait_for(&self.world, "bool_and(is_erased(content)) from entry").await;
                eraser.stop().await;
            }
            Erasure::Forget => {
                for recipient in [PHONE, EMAIL] {
                    self.nuncio(&format!("forget {recipient}")).await;
                }
            }
            Erasure::ByEarlierRelease => {
                execute(&self.world, ERASE_AS_RELEASED).await;
                wait_until_scrubbed(&self.world).await;
            }
        }
    }

    async fn nuncio(&self, line: &str) {
        let line = format!("{line} --by ann --reason asked --yes");
        let arguments: Vec<&str> = line.split(' ').collect();
        let ended = self.world.nuncio(&self.config, &arguments).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    fn recorder(&self) -> ReceiptRecorder {
        ReceiptRecorder {
            ledger: crate::harness::ledger::open(&self.world, 1),
            metrics: Metrics::new().into(),
        }
    }

    async fn dump(&self) -> Dump {
        wait_for(&self.world, "not exists (select from erasure_backlog)").await;
        Dump::read(&self.world.database.pool).await
    }
}

async fn assert_leaves_no_trace(erasure: Erasure) {
    let provider = serve_provider().await;
    let secrets = [SECRET, SECRET, OTHER_SECRET];
    let scenarios = join_all(secrets.map(|secret| Scenario::run(provider, secret))).await;

    // Control: before the erasure, the search finds the secret.
    let dumps = join_all(scenarios.iter().map(Scenario::dump)).await;
    let texts = [
        "attachment_file.content",
        "entry.content",
        "entry.last_text",
        "history.detail",
        "queued_event.body",
        "receipt.said",
        "unread_answer.body",
    ];
    assert_eq!(dumps[0].columns_with(SECRET), texts.into());
    let hashes = dumps[0].columns_with_hashes(&dumps[1], &dumps[2]);
    for column in [
        "attachment.sha256",
        "entry.request_hash",
        "recent_text.hash",
    ] {
        assert!(hashes.contains(column), "{hashes:?}");
    }
    let before = scenarios[0].world.rows().await;

    join_all(scenarios.iter().map(|one| one.erase(erasure))).await;
    let dumps = join_all(scenarios.iter().map(Scenario::dump)).await;
    assert_eq!(dumps[0].columns_with(SECRET), BTreeSet::new());
    let hashes = dumps[0].columns_with_hashes(&dumps[1], &dumps[2]);
    assert_eq!(hashes, BTreeSet::new());

    let Scenario { world, config, .. } = &scenarios[0];
    let codes = sqlx::query_scalar("select exists (select from history where code is not null)");
    let has_codes: bool = codes.fetch_one(&world.database.pool).await.unwrap();
    assert_eq!(has_codes, !matches!(erasure, Erasure::Forget));
    for (before, after) in before.iter().zip(world.rows().await) {
        let mut kept = before.clone();
        (kept.request_hash, kept.last_text) = (Some(b"erased".into()), None);
        if let Erasure::Forget = erasure {
            kept.recipient.clear();
        }
        assert_eq!(format!("{after:?}"), format!("{kept:?}"));
    }
    let publisher = world.publisher(config).await;
    for (key, secret, phase) in [("same", SECRET, Suppressed), ("other", OTHER_SECRET, Sent)] {
        publisher.json("sms", &sms(key, "sent", secret)).await;
        let row = world.wait_for_row("final", "sms", key, |row| row.phase.is_final());
        assert_eq!(row.await.phase, phase, "{key}");
    }
    for scenario in scenarios {
        scenario.worker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_content_leaves_no_text_or_unkeyed_hash_in_any_table() {
    assert_leaves_no_trace(Erasure::KeepContent).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forget_leaves_no_text_or_unkeyed_hash_in_any_table() {
    assert_leaves_no_trace(Erasure::Forget).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backlog_scrubs_everything_that_an_earlier_release_left() {
    assert_leaves_no_trace(Erasure::ByEarlierRelease).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_were_erased_before_the_upgrade_are_scrubbed() {
    for (release, erased) in [(SECOND, 1), (THIRD, 11)] {
        let world = World::new().await;
        release.restore(&world).await;
        let worker = world
            .start_with_roles(&release.config(&world), "worker")
            .await;
        let scrubbed = "request_hash = 'erased' and last_text is null";
        let count = format!("count(*) = {erased} from entry where {scrubbed}");
        wait_for(&world, &count).await;
        wait_until_scrubbed(&world).await;
        worker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn provider_text_arriving_after_erasure_is_dropped_but_codes_are_kept() {
    let scenario = Scenario::run(serve_provider().await, SECRET).await;
    scenario.erase(Erasure::KeepContent).await;
    let (world, recorder) = (&scenario.world, scenario.recorder());
    for _ in 0..2 {
        let receipt = bounce(Some("sent"), "sent", SECRET);
        recorder.record(&[receipt]).await.unwrap();
    }
    for late in [
        "insert into unread_answer (notification_id, provider, sends, repeated, older_doubt, status, headers, body)
         select id, provider, 1, false, false, 200, '', $1 from entry",
        "insert into queued_event (destination, notification_id, event_id, at, body)
         select 'webhook', id, 'late', now(), without_erased_text(id, $1) from entry",
    ] {
        let body = json!({ "data": { "reason_text": SECRET } }).to_string();
        let insert = sqlx::query(late).bind(body);
        insert.execute(&world.database.pool).await.unwrap();
    }
    assert_eq!(scenario.dump().await.columns_with(SECRET), BTreeSet::new());

    let details = async |key| -> Vec<String> {
        let lines = world.history("sms", key).await;
        lines.into_iter().map(|line| line.detail).collect()
    };
    assert_eq!(details("sent").await, ["sms reports: undelivered"]);
    assert_eq!(details("refused").await, ["refused: erased"]);
    let closed = details("unclassified").await.pop().unwrap();
    assert!(closed.ends_with("Reason: asked"), "{closed}");
    let explained = ["explain", "sent", "--json"];
    let explained = world.nuncio(&scenario.config, &explained).await;
    let explained: Value = serde_json::from_str(&explained.stdout).unwrap();
    assert_eq!(explained["notifications"][0]["error_code"], "30007");
    scenario.worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_is_committed_during_the_erasure_is_scrubbed() {
    let scenario = Scenario::run(serve_provider().await, SECRET).await;
    scenario.nuncio(&format!("forget {EMAIL}")).await;
    let mut session = scenario.world.database.session().await;
    let mut late = session.begin().await.unwrap();
    let insert = sqlx::query(
        "insert into queued_event (destination, notification_id, event_id, at, body)
         select 'webhook', id, 'late', now(), without_erased_text(id, $1) from entry where key = 'refused'",
    );
    let body = json!({ "data": { "reason_text": SECRET } }).to_string();
    insert.bind(body).execute(&mut *late).await.unwrap();
    // Waiting for that transaction could deadlock, so a worker scrubs the row afterwards.
    scenario.nuncio(&format!("forget {PHONE}")).await;
    late.commit().await.unwrap();
    assert_eq!(scenario.dump().await.columns_with(SECRET), BTreeSet::new());
    scenario.worker.stop().await;
}

#[tokio::test]
async fn a_receipt_or_response_that_waits_for_an_erasure_loses_its_text() {
    let world = World::new().await;
    let install = "select install_erasure_trigger() from generate_series(1, 3)";
    execute(&world, install).await;
    let mut eraser = world.database.session().await;
    let mut writer = world.database.session().await;
    execute_in(&mut writer, "set application_name = 'nuncio'").await;
    let receipt = format!(
        "insert into history (notification_id, attempt, actor, event, detail)
         select id, 1, 'sms', 'receipt', 'sms reports: undelivered ({SECRET})' from entry where key = 'receipt'"
    );
    let response = format!(
        "insert into unread_answer (notification_id, provider, sends, repeated, older_doubt, status, headers, body)
         select id, provider, 1, false, false, 200, '', '{SECRET}' from entry where key = 'response'"
    );
    for (key, late) in [("receipt", receipt), ("response", response)] {
        let store = format!(
            "insert into entry (id, channel, key, recipient, content, provider, phase, attempt, sends, due_at)
             values (gen_random_uuid(), 'sms', '{key}', '{PHONE}', '{{}}', 'sms', 'queued', 0, 0, now())"
        );
        execute(&world, store).await;
        let erase = format!(
            r#"begin;
            update entry set content = '{{"content_erased":{{}}}}', request_hash = 'erased' where key = '{key}';
            select scrub_erased(array(select id from entry where key = '{key}'), '{{}}', '', '')"#
        );
        execute_in(&mut eraser, erase).await;
        tokio::join!(execute_in(&mut writer, late), async {
            world.database.wait_for_blocked_sessions(1).await;
            execute_in(&mut eraser, "commit").await;
        });
    }
    let texts =
        sqlx::query_scalar("select detail from history union all select body from unread_answer");
    let texts: Vec<String> = texts.fetch_all(&world.database.pool).await.unwrap();
    assert_eq!(texts, ["sms reports: undelivered"]);
}

#[tokio::test]
async fn no_trigger_is_installed_while_a_backup_is_being_restored() {
    let world = World::new().await;
    let without_foreign_keys = "do $$ declare key record; begin
        for key in select conrelid::regclass as on_table, conname from pg_constraint where confrelid = 'entry'::regclass
        loop execute format('alter table %s drop constraint %I', key.on_table, key.conname); end loop; end $$";
    execute(&world, without_foreign_keys).await;
    let backlog = "insert into erasure_backlog values (gen_random_uuid())";
    execute(&world, backlog).await;
    let ledger = crate::harness::ledger::open(&world, 1);
    assert!(ledger.scrub_backlog().await.unwrap());
    let triggers = sqlx::query("select from pg_trigger where tgname = 'guard_erased_text'");
    assert!(
        triggers
            .fetch_all(&world.database.pool)
            .await
            .unwrap()
            .is_empty()
    );
}

#[tokio::test]
async fn an_unmatched_receipt_loses_its_text_on_its_last_retry() {
    let world = World::new().await;
    let ledger = crate::harness::ledger::open(&world, 1);
    ledger.migrate().await.unwrap();
    let receipt = bounce(None, "unknown", SECRET);
    ledger.store_unmatched_receipts(&[&receipt]).await.unwrap();
    for (max_age, is_kept) in [(3600, true), (0, false)] {
        execute(&world, "update receipt set look_at = now()").await;
        let max_age = std::time::Duration::from_secs(max_age);
        let due = ledger.take_due_unmatched_receipts(1, max_age).await;
        assert_eq!(due.unwrap()[0].1.receipt.text, receipt.receipt.text);
        let dump = Dump::read(&world.database.pool).await;
        assert_eq!(dump.columns_with(SECRET).len(), usize::from(is_kept));
    }
}
