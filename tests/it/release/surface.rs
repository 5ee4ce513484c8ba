//! What the previous release's manual shows still works: commands, flags, JSON fields, routes, columns, metrics, alerts and
//! configurations.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use nuncio::domain::event::Destination;
use nuncio::domain::health::balance::ChannelOutcomes;
use nuncio::domain::health::cohort::Cohort;
use nuncio::domain::health::outbox::{OutboxStatus, RelayReport, WaitingRows};
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy;
use nuncio::domain::stats::{Count, Totals};
use nuncio::ledger::process::health::{InDoubt, OpenRows};
use nuncio::telemetry::metrics::http::ByOperation;
use nuncio::telemetry::metrics::{
    ByApi, ByOutbox, ByProvider, ByProviderCause, ByProviderReason, ByProviderResult, ByReason,
    Metrics, channel, events, result,
};
use serde_json::json;

use super::ledger::command_outputs;
use super::upgraded::{
    assert_present, call, field_paths, fields, post_incident_again, report, start,
};
use crate::harness::releases::PREVIOUS;
use crate::harness::{World, openapi};

/// The released names that were removed together with their subject. The upgrade guide lists each.
const REMOVED: [&str; 2] = ["NuncioApiExposed", "check.channels[].settings.strict_rules"];

fn kept(kind: &str) -> impl Iterator<Item = String> {
    let names = PREVIOUS.surface(kind).into_iter();
    names.filter(|name| !REMOVED.iter().any(|removed| name.starts_with(removed)))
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
        for rest in PREVIOUS.surface(program) {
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

#[tokio::test]
async fn every_released_json_field_and_view_column_still_exists() {
    let world = World::new().await;
    let mut found = BTreeSet::new();
    for (command, output) in command_outputs(&PREVIOUS, &world).await {
        fields(&output, command.to_owned(), &mut found);
    }
    let columns: Vec<String> = sqlx::query_scalar(
        "select table_name || '.' || column_name from information_schema.columns
         where table_schema = 'public'",
    )
    .fetch_all(&world.database.pool)
    .await
    .expect("the catalog can be read");
    found.extend(columns);
    assert_present(kept("json "), &found);
    assert_present(PREVIOUS.surface("column "), &found);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_and_the_alert_webhook_keep_their_fields() {
    let (upgraded, receiver) = start(&PREVIOUS).await;
    let code =
        json!({ "channel": "codes", "key": "login/9/1", "to": "+442079460409", "text": "123456" });
    let search = |to| ("search", "notifications/search", Some(json!({ "to": to })));
    let mut found = BTreeSet::new();
    for (name, path, body) in [
        ("get", "notifications?channel=codes&key=login/1/1", None),
        search("+442079460401"),
        search("bob@example.org"),
        ("wait", "notifications", Some(code.clone())),
    ] {
        fields(&call(&upgraded, path, body).await, name.into(), &mut found);
    }
    upgraded
        .world
        .wait_for_row("is sent", "codes", "login/9/1", |row| {
            row.phase == Phase::Sent
        })
        .await;
    let repeated = call(&upgraded, "notifications", Some(code)).await;
    fields(&repeated, "wait".into(), &mut found);
    fields(&report(&upgraded, 3).await, "list".into(), &mut found);
    assert_present(PREVIOUS.surface("http "), &found);

    // A part of the description may have moved behind a reference.
    let served = call(&upgraded, "openapi.json", None).await;
    let served = field_paths(&openapi::expand(&served, &served));
    let released_fields = |file| field_paths(&serde_json::from_str(&PREVIOUS.read(file)).unwrap());
    assert_present(released_fields("openapi.json"), &served);

    let alert = post_incident_again(&PREVIOUS, &upgraded.world, &receiver, &["/finding/id"]).await;
    assert_present(released_fields("alert.json"), &field_paths(&alert));
    upgraded.worker.stop().await;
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
    for name in PREVIOUS.surface("metric ") {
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
    assert_present(kept("alert "), &alerts);
}

#[test]
fn the_released_example_configuration_is_still_accepted() {
    PREVIOUS.load("example.toml");
}

#[test]
fn the_file_that_init_wrote_keeps_its_policies_and_first_resends() {
    let config = PREVIOUS.load("init.toml");
    assert_eq!(config.channels.len(), 6);
    for channel in &config.channels {
        let expected = match channel.name.split_once('-').unwrap().1 {
            "codes" => (true, Some(20)),
            "transactional" => (true, Some(60)),
            _ => (false, None),
        };
        let within = channel.resends.within.map(|time| time.as_secs());
        assert_eq!(
            (channel.allows_duplicates(), within),
            expected,
            "{}",
            channel.name
        );
    }
}
