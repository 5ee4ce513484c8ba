//! `nuncio check --send-to`, against honest and dishonest providers.

use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::routing::{get, post};
use axum::{Router, extract::RawQuery, http::StatusCode};
use nuncio::domain::policy::Policy;
use nuncio::simulation::sandbox::{Fault, FaultPlan, Settings};
use reqwest::Method;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::TcpListener;
use tokio::process::{Child, ChildStderr, Command};

use crate::harness::fake::{Fake, infobip};
use crate::harness::twilio::{Twilio, TwilioAccount};
use crate::harness::{
    Channel, Config, HttpClient, Sandbox, Supports, WAIT_TIMEOUT, World, wait_until,
};

const TO: &str = "+447400123456";
const CHECK: [&str; 5] = ["check", "--send-to", TO, "--yes", "--json"];
const HOUR: Duration = Duration::from_hours(1);

/// Long enough for evidence to arrive in time on a busy machine.
const LONG: &str = "30m";

fn channel(supports: Supports, settle: &str) -> Channel {
    let mut channel = Channel::new("sms", Policy::AtMostOnce, supports);
    channel.settle = settle.into();
    channel
}

async fn migrated(settings: Settings) -> World {
    let world = World::with_sandbox(settings).await;
    let config = world.config().channel(channel(Supports::Nothing, LONG));
    assert_eq!(world.nuncio(&config, &["migrate"]).await.code, Some(0));
    world
}

/// The exit code and the JSON of a run.
#[derive(Debug)]
struct Report(Option<i32>, Value);

impl Report {
    async fn of(world: &World, config: &Config, more: &[&str]) -> Self {
        let ended = world.nuncio(config, &[&CHECK, more].concat()).await;
        let json = serde_json::from_str(&ended.stdout);
        Self(ended.code, json.unwrap_or_else(|_| panic!("{ended:?}")))
    }

    fn get(&self, assumption: &str) -> &Value {
        let all = self.1["providers"][0]["assumptions"].as_array().unwrap();
        all.iter()
            .find(|it| it["assumption"] == assumption)
            .unwrap()
    }

    #[track_caller]
    fn assert(&self, assumption: &str, result: &str) {
        assert_eq!(self.get(assumption)["result"], result, "{self:#?}");
    }

    #[track_caller]
    fn assert_contradicts(&self, assumption: &str, setting: &str) {
        self.assert(assumption, "contradicted");
        assert_eq!(self.get(assumption)["settings"][0], setting, "{self:#?}");
        assert_eq!((self.0, &self.1["ok"]), (Some(1), &json!(false)));
    }
}

/// A run whose progress a test follows.
struct Running(Child, Lines<BufReader<ChildStderr>>);

impl Running {
    fn start(world: &World, config: &Config, more: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_nuncio"));
        command
            .args(CHECK)
            .args(more)
            .arg("--config")
            .arg(world.file(config));
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn().unwrap();
        let lines = BufReader::new(child.stderr.take().unwrap()).lines();
        Self(child, lines)
    }

    /// Waits for a line with this text, and returns the rest of it.
    async fn prints(&mut self, text: &str) -> String {
        let reading = async {
            loop {
                let line = self.1.next_line().await.unwrap().expect(text);
                if let Some((_, rest)) = line.split_once(text) {
                    return rest.to_owned();
                }
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, reading)
            .await
            .expect(text)
    }

    /// Starts a run that listens for receipts itself, and holds its message until the sandbox knows the address.
    async fn with_own_listener(world: &World, config: &Config, token: &str) -> Self {
        world.sandbox.script([("*", vec![Fault::HangBefore])]).await;
        let mut running = Self::start(world, config, &[]);
        let address = running.prints("listening for receipts on ").await;
        let webhook = json!({"url": format!("http://{address}/receipts/sms"), "token": token});
        let url = format!("http://{}/receipts", world.sandbox.address);
        HttpClient::new()
            .request(Method::PUT, &url, webhook.to_string())
            .await;
        let is_held = async || (world.sandbox.summary().await["holding"] == 1).then_some(());
        wait_until("the request arrives", is_held).await;
        world.sandbox.release().await;
        running
    }

    async fn interrupt(self) -> Report {
        let id = i32::try_from(self.0.id().unwrap()).unwrap();
        kill_process(Pid::from_raw(id).unwrap(), Signal::INT).unwrap();
        self.report().await
    }

    async fn report(self) -> Report {
        let output = tokio::time::timeout(WAIT_TIMEOUT, self.0.wait_with_output()).await;
        let output = output.expect("the process exits").unwrap();
        Report(
            output.status.code(),
            serde_json::from_slice(&output.stdout).unwrap(),
        )
    }
}

async fn serve(routes: Router) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async { axum::serve(listener, routes).await });
    address
}

async fn sent(world: &World) -> u64 {
    world.sandbox.summary().await["sent"].as_u64().unwrap()
}

#[tokio::test]
async fn an_honest_account_is_confirmed_with_one_message_and_no_worker() {
    let world = migrated(Settings::default()).await;
    let config = world
        .config()
        .channel(channel(Supports::Lookup, LONG))
        .receipts();
    let report = Running::with_own_listener(&world, &config, "sandbox")
        .await
        .report()
        .await;
    for assumption in ["accepted", "log", "listing", "receipt"] {
        report.assert(assumption, "confirmed");
    }
    report.assert("repeated_key", "not_tested");
    assert_eq!((report.0, &report.1["ok"]), (Some(0), &json!(true)));
    assert!(report.get("log")["seconds"].is_number());
    assert_eq!(report.get("log")["limit_seconds"], 1800.0);
    assert_eq!((sent(&world).await, world.rows().await.len()), (1, 0));
}

#[tokio::test]
async fn a_receipt_is_confirmed_through_a_running_workers_listener() {
    let world = World::new().await;
    let mut config = world
        .config()
        .channel(channel(Supports::Nothing, LONG))
        .receipts();
    let mut worker = world.start_with_roles(&config, "receipts").await;
    world.sandbox.post_receipts_to(&mut worker, "sms").await;
    let line = worker.wait_for_log("listening for receipts address=").await;
    let address = line
        .split("address=")
        .nth(1)
        .unwrap()
        .split(' ')
        .next()
        .unwrap();
    let listen = |address| format!("[receipts]\nlisten = \"{address}\"");
    config.whole = Some(
        config
            .toml()
            .replace(&listen("127.0.0.1:0"), &listen(address)),
    );
    let mut running = Running::start(&world, &config, &[]);
    running.prints("a running worker must receive").await;
    let report = running.report().await;
    report.assert("receipt", "confirmed");
    assert_eq!(report.0, Some(0));
}

#[tokio::test]
async fn a_message_that_is_reported_undelivered_is_contradicted_with_the_code() {
    let world = migrated(Settings::default()).await;
    let plan = FaultPlan {
        undelivered: vec!["+44,code=30034".parse().unwrap()],
        ..FaultPlan::default()
    };
    world.sandbox.plan(plan).await;
    let by_listing = world.config().channel(channel(Supports::Lookup, LONG));
    let by_receipt = world
        .config()
        .channel(channel(Supports::Nothing, LONG))
        .receipts();
    let mut worker = world.start_with_roles(&by_receipt, "receipts").await;
    world.sandbox.post_receipts_to(&mut worker, "sms").await;
    for config in [by_receipt, by_listing] {
        let report = Report::of(&world, &config, &[]).await;
        report.assert_contradicts("accepted", "providers.sms");
        let detail = report.get("accepted")["detail"].as_str().unwrap();
        assert!(detail.contains("30034"), "{detail}");
    }
}

#[tokio::test]
async fn a_failure_that_follows_the_first_receipt_is_awaited() {
    let world = migrated(Settings::default()).await;
    let accept = post(async || json!({"status": "accepted", "id": "1"}).to_string());
    let address = serve(Router::new().route("/send", accept)).await;
    let channel = channel(Supports::Nothing, LONG).provider_at(address);
    let config = world.config().channel(channel).receipts();
    let mut running = Running::start(&world, &config, &["--wait", "1h"]);
    let report = async |delivery: &str| {
        let insert = "insert into receipt (notification_id, provider, delivery, opted_out, said)
                      select $1, 'sms', $2::delivery, false, ''";
        let key = sqlx::query_scalar("select send_key from test_message");
        let key: uuid::Uuid = key.fetch_one(&world.database.pool).await.unwrap();
        let insert =
            sqlx::query(insert).bind(nuncio::domain::message::identity::notification_of(key));
        insert
            .bind(delivery)
            .execute(&world.database.pool)
            .await
            .unwrap();
    };
    running.prints("waiting for the receipt of sms").await;
    report("forwarded").await;
    running
        .prints("waiting for the delivery status of sms")
        .await;
    report("undelivered").await;
    running
        .report()
        .await
        .assert_contradicts("accepted", "providers.sms");
}

#[tokio::test]
async fn a_wrong_receipt_secret_is_contradicted() {
    let world = migrated(Settings::default()).await;
    let config = world
        .config()
        .channel(channel(Supports::Nothing, LONG))
        .receipts();
    let mut running = Running::with_own_listener(&world, &config, "another").await;
    running.prints("waiting for the receipt of sms").await;
    let is_dropped =
        async || (world.sandbox.summary().await["receipts_dropped"] == 1).then_some(());
    wait_until("the receipt is rejected", is_dropped).await;
    let report = running.interrupt().await;
    report.assert_contradicts("receipt", "providers.sms.receipts");
}

#[tokio::test]
async fn a_receipt_that_never_arrives_is_contradicted() {
    let world = migrated(Settings::default()).await;
    let config = world
        .config()
        .channel(channel(Supports::Nothing, "1s"))
        .receipts();
    let report = Report::of(&world, &config, &[]).await;
    report.assert_contradicts("receipt", "receipts.url");
}

#[tokio::test]
async fn a_receipt_without_the_reference_is_contradicted() {
    let world = migrated(Settings::default()).await;
    let mut config = world
        .config()
        .channel(channel(Supports::Nothing, "1s"))
        .receipts();
    let field = |name| format!("records = \"$.events\"\nreference = \"$.{name}\"");
    config.whole = Some(config.toml().replace(&field("reference"), &field("absent")));
    let mut worker = world.start_with_roles(&config, "receipts").await;
    world.sandbox.post_receipts_to(&mut worker, "sms").await;
    let mut running = Running::start(&world, &config, &["--wait", "1h"]);
    let is_posted = async || (world.sandbox.summary().await["receipts_posted"] == 1).then_some(());
    wait_until("the receipt is stored", is_posted).await;
    running.prints("the receipt of sms (overdue)").await;
    let report = running.interrupt().await;
    report.assert_contradicts("receipt", "providers.sms.receipts.reference");
}

#[tokio::test]
async fn a_log_that_misses_the_message_is_contradicted() {
    let world = migrated(Settings::default()).await;
    world.sandbox.script([("*", vec![Fault::Lying2xx])]).await;
    let config = world.config().channel(channel(Supports::Lookup, "1s"));
    let report = Report::of(&world, &config, &[]).await;
    report.assert("accepted", "confirmed");
    report.assert_contradicts("log", "providers.sms.lookup");
    report.assert_contradicts("listing", "providers.sms.listing");
}

#[tokio::test]
async fn a_late_log_is_contradicted_and_its_delay_measured() {
    let world = migrated(Settings::default()).await;
    let late = FaultPlan {
        log_lag: Some(HOUR),
        ..FaultPlan::default()
    };
    world.sandbox.plan(late).await;
    let config = world.config().channel(channel(Supports::Lookup, "1s"));
    let mut running = Running::start(&world, &config, &["--wait", "1h"]);
    running
        .prints("the listing of sms (overdue), the log of sms (overdue)")
        .await;
    world.sandbox.plan(FaultPlan::default()).await;
    let report = running.report().await;
    report.assert_contradicts("log", "providers.sms.lookup.settle");
    report.assert_contradicts("listing", "providers.sms.listing.settle");
    assert!(report.get("log")["seconds"].is_number());
}

#[tokio::test]
async fn a_wait_that_ends_before_settle_proves_nothing_and_exits_2() {
    let world = migrated(Settings {
        log_lag: HOUR,
        ..Settings::default()
    })
    .await;
    let config = world.config().channel(channel(Supports::Lookup, LONG));
    let mut running = Running::start(&world, &config, &[]);
    running.prints("the log of sms").await;
    for report in [
        running.interrupt().await,
        Report::of(&world, &config, &["--wait", "1s"]).await,
    ] {
        report.assert("log", "not_tested");
        assert_eq!((report.0, &report.1["ok"]), (Some(2), &json!(false)));
    }
}

#[tokio::test]
async fn an_earlier_message_does_not_confirm_a_lookup_by_recipient() {
    let world = migrated(Settings::default()).await;
    let config = |settle| {
        world
            .config()
            .channel(channel(Supports::FuzzyLookup, settle))
    };
    let report = Report::of(&world, &config(LONG), &[]).await;
    report.assert("log", "confirmed");
    report.assert("listing", "confirmed");
    world.sandbox.script([("*", vec![Fault::Lying2xx])]).await;
    let report = Report::of(&world, &config("1s"), &[]).await;
    report.assert_contradicts("log", "providers.sms.lookup");
    report.assert_contradicts("listing", "providers.sms.listing");
}

#[tokio::test]
async fn a_log_that_finds_everything_or_cannot_be_read_is_contradicted() {
    let world = migrated(Settings::default()).await;
    let echo = get(async |RawQuery(query): RawQuery| {
        let reference = query.unwrap().replace("reference=", "");
        json!({"records": [{"id": "1", "reference": reference}]}).to_string()
    });
    for log in [echo, get(async || StatusCode::FORBIDDEN)] {
        let accept = post(async || json!({"status": "accepted", "id": "1"}).to_string());
        let address = serve(Router::new().route("/send", accept).route("/log", log)).await;
        let channel = channel(Supports::Lookup, LONG)
            .without_listing()
            .provider_at(address);
        let report = Report::of(&world, &world.config().channel(channel), &[]).await;
        report.assert_contradicts("log", "providers.sms.lookup");
    }
}

#[tokio::test]
async fn a_log_that_fails_instead_of_finding_nothing_is_not_confirmed() {
    let world = migrated(Settings::default()).await;
    let was_sent = Arc::new(AtomicBool::new(false));
    let is_logged = was_sent.clone();
    let accept = post(move || async move {
        was_sent.store(true, Ordering::SeqCst);
        json!({"status": "accepted", "id": "1"}).to_string()
    });
    let log = get(move |RawQuery(query): RawQuery| async move {
        let reference = query.unwrap().replace("reference=", "");
        let found = json!({"records": [{"id": "1", "reference": reference}]}).to_string();
        let found = is_logged.load(Ordering::SeqCst).then_some(found);
        found.ok_or(StatusCode::BAD_REQUEST)
    });
    let address = serve(Router::new().route("/send", accept).route("/log", log)).await;
    let channel = channel(Supports::Lookup, LONG)
        .without_listing()
        .provider_at(address);
    let report = Report::of(&world, &world.config().channel(channel), &[]).await;
    report.assert("log", "not_tested");
    assert!(report.get("log")["seconds"].is_number());
    assert_eq!(report.0, Some(2));
}

#[tokio::test]
async fn a_repeated_key_is_confirmed_only_if_the_provider_deduplicates() {
    for idempotency in [true, false] {
        let world = migrated(Settings {
            idempotency,
            ..Settings::default()
        })
        .await;
        let without_log = channel(Supports::Tombstone, "1s").without_listing();
        let with_listing = channel(Supports::Replay, "1s");
        for channel in [
            channel(Supports::ReplayAndLookup, "1s"),
            with_listing,
            without_log,
        ] {
            let report = Report::of(&world, &world.config().channel(channel), &[]).await;
            match idempotency {
                true => report.assert("repeated_key", "confirmed"),
                false => report.assert_contradicts("repeated_key", "providers.sms.dedupe"),
            }
        }
        assert_eq!(sent(&world).await, if idempotency { 3 } else { 6 });
    }
}

#[tokio::test]
async fn a_second_copy_in_the_log_outweighs_a_replayed_response() {
    let world = migrated(Settings::default()).await;
    world.sandbox.script([("*", vec![Fault::Twice])]).await;
    let config = world
        .config()
        .channel(channel(Supports::ReplayAndLookup, "1s"));
    let report = Report::of(&world, &config, &[]).await;
    report.assert_contradicts("repeated_key", "providers.sms.dedupe");
}

#[tokio::test]
async fn a_lost_response_is_not_resent_but_a_throttled_request_is() {
    let world = migrated(Settings::default()).await;
    let faults = vec![
        Fault::Throttle(Duration::from_secs(1)),
        Fault::CutAfterAccept,
    ];
    world.sandbox.script([("*", faults)]).await;
    let config = world.config().channel(channel(Supports::Lookup, LONG));
    let report = Report::of(&world, &config, &[]).await;
    report.assert("accepted", "not_tested");
    assert_eq!((report.0, sent(&world).await), (Some(2), 1));
}

#[tokio::test]
async fn a_refusal_is_quoted_in_the_text_but_not_in_the_json() {
    let world = migrated(Settings::default()).await;
    let refusal = json!({"message": format!("key sk_live_1 may not text {TO}")}).to_string();
    let refuse = post(async || (StatusCode::BAD_REQUEST, refusal));
    let address = serve(Router::new().route("/send", refuse)).await;
    let config = world
        .config()
        .channel(channel(Supports::Nothing, LONG).provider_at(address));
    let report = Report::of(&world, &config, &[]).await;
    report.assert_contradicts("accepted", "providers.sms");
    for private in ["sk_live", &TO[3..], "127.0.0.1"] {
        assert!(!report.1.to_string().contains(private), "{report:#?}");
    }
    let text = world.nuncio(&config, &CHECK[..4]).await.stdout;
    insta::assert_snapshot!(text, @r"
    provider sms (http)
      contradicted  a message is accepted: refused (`refused`). Check the account, the sender and the recipient
                    error: HTTP 400: key sk_live_1 may not text [recipient]
                    change: providers.sms or channels.sms.from
      not tested    a lookup finds it in time: it needs an accepted message
      not tested    the listing has it in time: it needs an accepted message
      not tested    a repeated key sends nothing: it needs an accepted message
      not tested    an authentic receipt arrives: it needs an accepted message
    ");
}

#[tokio::test]
async fn nothing_is_sent_without_confirmation_or_with_invalid_arguments() {
    let world = migrated(Settings::default()).await;
    let config = world.config().channel(channel(Supports::Nothing, LONG));
    for (arguments, error) in [
        (&[TO][..], "give --yes"),
        (&["12", "--yes"], "--send-to: "),
        (&["ann@example.org", "--yes"], "no email channel"),
        (&[TO, "--yes", "--provider", "smss"], "smss"),
    ] {
        let arguments = [&CHECK[..2], arguments].concat();
        let ended = world.nuncio(&config, &arguments).await;
        assert_eq!(ended.code, Some(64), "{ended:?}");
        assert!(ended.stderr.contains(error), "{ended:?}");
    }
    assert_eq!(world.sandbox.summary().await["requests"], 0);
}

#[tokio::test]
async fn only_to_regions_pauses_and_the_suppression_list_stop_a_test_message() {
    let world = migrated(Settings::default()).await;
    let plain = || channel(Supports::Nothing, LONG);
    let is_stopped = async |channel: Channel, cause: &str| {
        let report = Report::of(&world, &world.config().channel(channel), &[]).await;
        let detail = report.get("accepted")["detail"].as_str().unwrap();
        assert!(report.0 == Some(2) && detail.contains(cause), "{report:#?}");
    };
    is_stopped(
        plain().setting("only_to = [\"+447400123457\"]"),
        "not_in_only_to",
    )
    .await;
    is_stopped(plain().setting("regions = [\"DE\"]"), "outside_regions").await;
    let mut regional = plain().fallback("spare", world.sandbox.address);
    regional.first_provider_extra = "regions = [\"DE\"]".into();
    let config = world.config().channel(regional);
    let report = Report::of(&world, &config, &["--provider", "sms"]).await;
    report.assert("accepted", "not_tested");
    let config = world.config().channel(plain());
    for (command, cause) in [
        (
            &["pause", "--channel", "sms", "--yes"][..],
            "channel_paused",
        ),
        (&["suppress", "add", TO], "suppressed"),
    ] {
        let command = [command, &["--by", "ann", "--reason", "test"]].concat();
        let ended = world.nuncio(&config, &command).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
        is_stopped(plain().setting("ignores_suppression = true"), cause).await;
    }
    assert_eq!(world.sandbox.summary().await["requests"], 0);
}

#[tokio::test]
async fn every_provider_of_a_channel_is_tested_unless_one_is_named() {
    let world = migrated(Settings::default()).await;
    let spare = Sandbox::serve(Settings::default()).await;
    let mut email = channel(Supports::Lookup, LONG).fallback("spare", spare.address);
    email.kind = "email";
    let config = world.config().channel(email);
    let check = ["check", "--send-to", "ann@example.org", "--yes"];
    for (more, expected) in [(&[][..], (1, 1)), (&["--provider", "spare"], (1, 2))] {
        let ended = world.nuncio(&config, &[&check, more].concat()).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
        assert_eq!((sent(&world).await, spare.counts().await.len()), expected);
    }
}

#[tokio::test]
async fn built_in_adapters_are_verified_and_name_their_own_settings() {
    let world = migrated(Settings::default()).await;
    let check = async |fake: &Fake, settings: &str, settle: &str| {
        let mut channel = channel(Supports::Nothing, LONG).setting("from = \"+15005550006\"");
        let url = &fake.url;
        channel.service = Some(format!(
            "{settings}\ntest_url = \"{url}\"\nsettle = \"{settle}\""
        ));
        // A log may never report a final status.
        Report::of(&world, &world.config().channel(channel), &["--wait", "2s"]).await
    };
    let twilio = Twilio::serve(TwilioAccount::tidy()).await;
    let settings = "kind = \"twilio\"\naccount_sid = \"AC0123\"\nsecret = \"twilio_token\"";
    let report = check(&twilio.fake, settings, LONG).await;
    assert_eq!(report.0, Some(0), "{report:#?}");
    report.assert("listing", "confirmed");
    twilio.account().log_lag = 1;
    let report = check(&twilio.fake, settings, "1s").await;
    report.assert_contradicts("log", "providers.sms");
    assert_eq!(report.get("log")["settings"][1], "providers.sms.settle");

    let fake = Fake::serve(infobip::infobip).await;
    let settings = "kind = \"infobip\"\nhost = \"abc12.api.infobip.com\"\napi_key = \"api_key\"";
    let settings = &format!("{settings}\ndedupe_window = \"1h\"\nlookup_rate = \"100/s\"");
    check(&fake, settings, "1s")
        .await
        .assert_contradicts("repeated_key", "providers.sms.dedupe_window");
    let fake = Fake::serve(infobip::idempotent_infobip).await;
    check(&fake, settings, "1s")
        .await
        .assert("repeated_key", "confirmed");
    assert_eq!(fake.state().accepted.len(), 1);
}

#[tokio::test]
async fn reconciliation_recognizes_a_test_message() {
    for supports in [Supports::Lookup, Supports::FuzzyLookup] {
        let world = migrated(Settings::default()).await;
        let config = world.config().channel(channel(supports, "1s"));
        Report::of(&world, &config, &[]).await;
        let arguments = ["reconcile", "--full", "--since", "30m", "--json"];
        let ended = world.nuncio(&config, &arguments).await;
        let report: Value = serde_json::from_str(&ended.stdout).unwrap();
        let counts = &report["providers"][0]["counts"];
        assert_eq!(
            (ended.code, &counts["test_messages"]),
            (Some(0), &json!(1)),
            "{report:#}"
        );
    }
}
