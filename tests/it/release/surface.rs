//! Released commands, flags, JSON fields, columns, metrics and configurations still work.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use nuncio::domain::event::Destination;
use nuncio::domain::health::balance::ChannelOutcomes;
use nuncio::domain::health::outbox::{OutboxStatus, RelayReport, WaitingRows};
use nuncio::domain::health::rates::Cohort;
use nuncio::domain::policy::Policy;
use nuncio::domain::stats::{Count, Totals};
use nuncio::ledger::process::health::{InDoubt, OpenRows};
use nuncio::telemetry::metrics::http::ByOperation;
use nuncio::telemetry::metrics::{
    ByApi, ByOutbox, ByProvider, ByProviderCause, ByProviderReason, ByProviderResult, ByReason,
    Metrics, channel, events, result,
};
use serde_json::Value;

use crate::harness::World;
use crate::harness::releases::{EIGHTH, ELEVENTH, NINTH, RELEASES, SEVENTH, SIXTH, TENTH};

/// The `surface.txt` lines of one kind, from all releases.
fn lines(kind: &str) -> BTreeSet<String> {
    RELEASES
        .iter()
        .flat_map(|release| release.surface(kind))
        .collect()
}

pub fn assert_present(released: impl IntoIterator<Item = String>, found: &BTreeSet<String>) {
    let missing: Vec<String> = released
        .into_iter()
        .filter(|name| !found.contains(name))
        .collect();
    assert!(missing.is_empty(), "{missing:#?}");
}

fn help(command: &str) -> String {
    let mut words = command.split(' ');
    let program = match words.next() {
        Some("nuncio") => env!("CARGO_BIN_EXE_nuncio"),
        Some("reconcile") => env!("CARGO_BIN_EXE_reconcile"),
        Some("prune") => env!("CARGO_BIN_EXE_prune"),
        other => panic!("unknown program {other:?}"),
    };
    let output = Command::new(program).args(words).arg("--help").output();
    let output = output.expect("the program can be started");
    assert!(output.status.success(), "{command} no longer exists");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn every_released_command_and_flag_still_exists() {
    let mut helps = BTreeMap::new();
    for program in ["nuncio", "reconcile", "prune"] {
        for rest in lines(program) {
            let line = format!("{program} {rest}");
            let (command, flag) = line.split_once(" --").unwrap_or((line.trim(), "help"));
            let text = helps
                .entry(command.to_owned())
                .or_insert_with(|| help(command));
            let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
            let flag = format!("--{flag}");
            assert!(words.any(|word| word == flag), "{command} has no {flag}");
        }
    }
}

/// Collects the path of every field in a JSON value.
pub fn fields(value: &Value, path: String, found: &mut BTreeSet<String>) {
    match value {
        Value::Object(all) => {
            for (name, value) in all {
                let path = format!("{path}.{name}");
                found.insert(path.clone());
                fields(value, path, found);
            }
        }
        Value::Array(all) => {
            for value in all {
                fields(value, format!("{path}[]"), found);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

pub fn field_paths(value: &Value) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    fields(value, String::new(), &mut found);
    found
}

/// Every part of a release's OpenAPI description must still be served, though it may have moved behind a reference.
/// Only the unions of one message and a batch are gone: batches have their own path.
pub fn assert_described(released: &str, served: &Value) {
    const POST: &str = "./v1/notifications.post";
    let (mut old, mut new) = (BTreeSet::new(), BTreeSet::new());
    fields(
        &serde_json::from_str(released).expect("JSON"),
        String::new(),
        &mut old,
    );
    let served = crate::harness::openapi::expand(served, served);
    fields(&served, String::new(), &mut new);
    fields(
        &served["paths"]["/v1/notifications/batch"]["post"],
        format!(".paths{POST}"),
        &mut new,
    );
    old.retain(|path| !(path.contains(POST) && path.contains(".oneOf")));
    assert_present(old, &new);
}

#[tokio::test]
async fn every_released_json_field_and_view_column_still_exists() {
    for release in RELEASES {
        let world = World::new().await;
        release.restore(&world).await;
        let ledger = crate::harness::ledger::open(&world, 1);
        ledger.migrate().await.expect("the migrations succeed");
        let config = release.config(&world);
        let mut found = BTreeSet::new();
        for command in release.commands {
            let command: Vec<&str> = command.split(' ').chain(["--json"]).collect();
            let output = world.nuncio(&config, &command).await;
            let json = serde_json::from_str(&output.stdout);
            let json = json.unwrap_or_else(|error| panic!("{command:?}: {error}: {output:?}"));
            fields(&json, command[0].to_owned(), &mut found);
            // `surface.txt` lists this part of `list --stuck` under its own name.
            fields(&json["balance"], "balance".to_owned(), &mut found);
        }
        let columns: Vec<String> = sqlx::query_scalar(
            "select table_name || '.' || column_name from information_schema.columns
         where table_schema = 'public'",
        )
        .fetch_all(&world.database.pool)
        .await
        .expect("the catalog can be read");
        found.extend(columns);
        assert_present(release.surface("json "), &found);
        assert_present(release.surface("column "), &found);
    }
}

/// Renders the metrics, with a sample for each so that none is omitted.
fn metrics() -> String {
    let metrics = Metrics::new();
    let sms: Arc<str> = "sms".into();
    let by_channel = channel(&sms);
    for counter in [
        &metrics.received,
        &metrics.sms_segments,
        &metrics.duplicates_dropped,
        &metrics.skipped,
        &metrics.cancel_events,
        &metrics.possible_duplicates,
    ] {
        counter.get_or_create(&by_channel).inc();
    }
    for gauge in [
        &metrics.consumer_attached,
        &metrics.channel_paused,
        &metrics.channel_stopped,
    ] {
        gauge.get_or_create(&by_channel).set(1);
    }
    for counter in [
        &metrics.claims,
        &metrics.changed_times,
        &metrics.stream_gaps,
        &metrics.turns_not_awaited,
        &metrics.outcomes,
        &metrics.settled,
        &metrics.verdicts,
        &metrics.spare_resends,
    ] {
        counter.get_or_create(&result(&sms, "r")).inc();
    }
    let by_provider = ByProvider {
        provider: "p".into(),
    };
    metrics
        .request_seconds
        .get_or_create(&by_provider)
        .observe(1.0);
    metrics.provider_rate.get_or_create(&by_provider).set(1.0);
    metrics.provider_turns.get_or_create(&by_provider).inc();
    metrics
        .provider_wait_seconds
        .get_or_create(&by_provider)
        .inc();
    metrics.unread_answers.get_or_create(&by_provider).inc();
    let (provider, api) = ("p".into(), "send".into());
    let by_api = ByApi { provider, api };
    for gauge in [
        &metrics.provider_rate_limit,
        &metrics.provider_concurrency_limit,
    ] {
        gauge.get_or_create(&by_api).set(1.0);
    }
    metrics.health.set_findings(std::iter::empty());
    let cohorts = [Cohort::default()];
    metrics.health.set_recent(&cohorts, cohorts[0].start);
    let counts = [(Some("sms"), Count::Sent, 1)];
    metrics.health.set_last_day(counts.into_iter());
    let mut totals = Totals::default();
    totals.time_to_send.record(Duration::from_secs(1), 1);
    metrics.health.set_times_to_send(&[ChannelOutcomes {
        channel: "sms".into(),
        policy: Policy::AtMostOnce,
        has_lossy_limits: false,
        ignores_suppression: false,
        groups: Vec::new(),
        totals,
        peak_hour: 0,
        locked_out: 0,
        route_refusals: 0,
    }]);
    let by_outbox = ByOutbox { outbox: "o".into() };
    metrics.outbox_errors.get_or_create(&by_outbox).inc();
    metrics.outbox_rows_read.get_or_create(&by_outbox).inc();
    let (count, oldest) = (1, Duration::ZERO);
    let report = RelayReport {
        waiting: Some(WaitingRows { count, oldest }),
        ..RelayReport::default()
    };
    metrics.health.set_outboxes(&[OutboxStatus {
        reports: vec![report],
        ..OutboxStatus::default()
    }]);
    metrics.http.listener("intake").open.inc();
    metrics.smtp.errors(550).inc();
    let (route, method) = ("/", "GET");
    let (requests, _) = metrics.http.request(ByOperation { route, method }, 200);
    requests.inc();
    metrics.dead_letters.replace([(by_channel.clone(), 1)]);
    metrics.channel_paused_by_hand.replace([(by_channel, 1)]);
    let webhook = events::destination(Destination::Webhook);
    metrics.events.sent.get_or_create(&webhook).inc();
    metrics.events.waiting.replace([(webhook.clone(), 1)]);
    metrics.events.oldest.replace([(webhook, 1.0)]);
    let by_reason = ByReason { reason: "r".into() };
    metrics.quarantined.get_or_create(&by_reason).inc();
    let (provider, label) = ("p".into(), "w".into());
    let by_result = ByProviderResult {
        provider,
        result: label,
    };
    metrics.receipts.get_or_create(&by_result).inc();
    let (provider, reason) = ("p".into(), "w".into());
    let by_reason = ByProviderReason { provider, reason };
    metrics.receipts_refused.get_or_create(&by_reason).inc();
    let (provider, cause) = ("p".into(), "w".into());
    let by_cause = ByProviderCause { provider, cause };
    metrics.provider_closed.replace([(by_cause, 1)]);
    let parked = InDoubt {
        channel: "sms".into(),
        phase: "parked".into(),
        cause: "timeout".into(),
        rows: 1,
    };
    let rows = OpenRows {
        in_doubt: vec![parked],
        ..OpenRows::default()
    };
    metrics.update_ledger_gauges(Some(&rows), &[]);
    metrics.text()
}

#[test]
fn every_released_metric_still_exists() {
    let text = metrics();
    for name in lines("metric ") {
        let type_line = format!("# TYPE {name} ");
        assert!(
            text.contains(&type_line),
            "{name} no longer exists:\n{text}"
        );
    }
}

#[test]
fn every_released_alert_still_exists() {
    let alerts = include_str!("../../../deploy/alerts.yaml")
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "))
        .map(str::to_owned)
        .collect();
    for release in [SIXTH, SEVENTH, EIGHTH, NINTH, TENTH, ELEVENTH] {
        assert_present(release.surface("alert "), &alerts);
    }
}

#[test]
fn released_configurations_are_still_accepted() {
    for release in RELEASES {
        release.load("nuncio.toml");
        release.load("example.toml");
    }
}
