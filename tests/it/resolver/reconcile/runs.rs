//! Throttling, crashes, large logs and continuous runs.

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::simulation::sandbox::{Fault, FaultPlan};
use serde_json::{Value, json};

use super::{FULL, age_requests, count, reconcile, send, sms};
use crate::harness::{Channel, Supports, World, wait_until};

async fn plan(world: &World, plan: Value) {
    world
        .sandbox
        .plan(serde_json::from_value(plan).unwrap())
        .await;
}

#[tokio::test]
async fn a_listing_survives_throttling_and_server_errors() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    send(&world, &config, "worker", &["a"]).await;
    for fail in ["429", "500"] {
        plan(&world, json!({"log": {"fail": fail, "times": 2}})).await;
        let (code, report) = reconcile(&world, &config, &[]).await;
        assert_eq!(
            (code, &report["counts"]["matched"]),
            (0, &json!(1)),
            "{fail}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_full_run_says_so_and_exits_with_2() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    send(&world, &config, "worker", &["a"]).await;
    plan(&world, json!({"log_latency": "10m"})).await;
    let job = world.spawn_command(&config, &FULL);
    let has_begun = async || (count(&world, "reconcile_run").await > 0).then_some(());
    wait_until("the run has begun", has_begun).await;
    let exit = job.stop().await;
    assert_eq!(exit.code, Some(2), "{exit:?}");
    assert!(exit.stderr.contains("reconcile: interrupted"), "{exit:?}");
}

#[tokio::test]
async fn a_killed_run_resumes_at_its_page_and_forget_erases_its_records() {
    let world = World::new().await;
    let mut channel = sms();
    channel.page_size = 5;
    let config = world.config().channel(channel);
    send(&world, &config, "worker", &["a"]).await;
    let to = "+33612345678";
    world
        .sandbox
        .add_foreign_records(json!({"count": 199, "to": to}))
        .await;
    plan(&world, json!({"log_latency": "300ms"})).await;
    let mut killed = world.spawn_command(&config, &FULL);
    let staged = async || (count(&world, "reconcile_record").await >= 20).then_some(());
    wait_until("four pages are staged", staged).await;
    killed.kill().await;

    let of_recipient = "reconcile_record where recipient is not null";
    assert!(count(&world, of_recipient).await > 0);
    let forget = ["forget", to, "--reason", "ticket 7", "--by", "ann", "--yes"];
    let ended = world.nuncio(&config, &forget).await;
    assert_eq!(
        count(&world, of_recipient).await,
        0,
        "{}{}",
        ended.stdout,
        ended.stderr
    );

    world.sandbox.plan(FaultPlan::default()).await;
    let (_, report) = reconcile(&world, &config, &[]).await;
    assert_eq!(report["resumed"], true);
    assert_eq!(report["counts"]["log_messages"], 200);
    // 40 pages, perhaps an empty last one, and the one that was in flight.
    let pages = world.sandbox.summary().await["listings"].as_u64().unwrap();
    assert!(pages <= 42, "{pages}");
}

#[tokio::test]
async fn a_run_after_forget_stores_none_of_the_recipients_records_and_starts_again_if_killed() {
    let world = World::new().await;
    let mut channel = sms();
    channel.page_size = 5;
    let config = world.config().channel(channel);
    let rows = send(&world, &config, "worker", &["a"]).await;
    let to = &*rows[0].recipient;
    let unmatched = json!({"count": 199, "to": to});
    world.sandbox.add_foreign_records(unmatched).await;
    let forget = ["forget", to, "--reason", "ticket 7", "--by", "ann", "--yes"];
    assert_eq!(world.nuncio(&config, &forget).await.code, Some(0));

    plan(&world, json!({"log_latency": "300ms"})).await;
    let mut killed = world.spawn_command(&config, &FULL);
    let staged = async || (count(&world, "reconcile_record").await >= 20).then_some(());
    wait_until("four pages are staged", staged).await;
    killed.kill().await;
    let personal = "reconcile_record where recipient is not null or content is not null";
    assert_eq!(count(&world, personal).await, 0);

    world.sandbox.plan(FaultPlan::default()).await;
    let (_, report) = reconcile(&world, &config, &[]).await;
    assert_eq!(report["resumed"], false);
    assert_eq!(report["counts"]["log_messages"], 200);
    assert_eq!(count(&world, "reconcile_record").await, 0);
}

#[tokio::test]
async fn a_forgotten_recipients_record_still_settles_their_message_in_doubt() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    let faults = [(World::reference("sms", "a"), vec![Fault::AcceptThen502])];
    world.sandbox.script(faults).await;
    let rows = send(&world, &config, "worker,resolver", &["a"]).await;
    assert_eq!(rows[0].phase, Phase::Parked);
    let to = &*rows[0].recipient;
    let forget = ["forget", to, "--reason", "ticket 7", "--by", "ann", "--yes"];
    let forget = [&forget[..], &["--open", "leave"]].concat();
    world.nuncio(&config, &forget).await;
    assert_eq!(count(&world, "erasure").await, 1);

    let fuzzy = Channel::new("sms", AtMostOnce, Supports::FuzzyLookup);
    let (code, report) = reconcile(&world, &world.config().channel(fuzzy), &[]).await;
    assert_eq!((code, &report["counts"]["matched"]), (0, &json!(1)));
    let row = world.row("sms", "a").await;
    assert_eq!(row.settled_by.as_deref(), Some("inferred"));
}

/// Forgets the recipients of eight notifications in the middle of a listing, and checks that each counts once. The
/// other records fill several pages of the comparison, and are spread over the last `foreign_over`.
async fn assert_forget_changes_no_count(foreign_over: &str, own_records_staged: i64) {
    let world = World::new().await;
    let config = world.config().channel(sms());
    let keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let rows = send(&world, &config, "worker", &keys).await;
    age_requests(&world).await;
    let foreign = json!({"count": 10_200, "over": foreign_over});
    world.sandbox.add_foreign_records(foreign).await;
    plan(&world, json!({"log_latency": "1s"})).await;
    let mut killed = world.spawn_command(&config, &FULL);
    let staged = async || (count(&world, "reconcile_record").await > 0).then_some(());
    wait_until("a page is staged", staged).await;
    killed.kill().await;
    let own = count(&world, "reconcile_record where owner is not null").await;
    assert_eq!(own, own_records_staged);

    for to in rows.iter().map(|row| &*row.recipient) {
        let forget = ["forget", to, "--reason", "ticket 7", "--by", "ann", "--yes"];
        assert_eq!(world.nuncio(&config, &forget).await.code, Some(0));
    }
    world.sandbox.plan(FaultPlan::default()).await;
    let (_, report) = reconcile(&world, &config, &[]).await;
    assert_eq!(report["resumed"], true);
    let counts = &report["counts"];
    for (name, expected) in [("ledger_messages", 8), ("matched", 8), ("missing", 0)] {
        assert_eq!(counts[name], expected, "{name}: {counts}");
    }
    assert_eq!(report["not_compared"], json!([]));
}

#[tokio::test]
async fn a_notification_that_is_erased_after_its_record_was_listed_counts_once() {
    assert_forget_changes_no_count("1ms", 8).await;
}

#[tokio::test]
async fn a_notification_that_is_erased_before_its_record_is_listed_counts_once() {
    assert_forget_changes_no_count("29m", 0).await;
}

#[tokio::test]
async fn a_log_of_many_pages_is_counted_exactly() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    send(&world, &config, "worker", &["a", "b"]).await;
    for to in ["+336123#####", "+4915112345678"] {
        world
            .sandbox
            .add_foreign_records(json!({"count": 5100, "to": to}))
            .await;
    }
    let (_, report) = reconcile(&world, &config, &[]).await;
    assert_eq!(report["counts"]["only_in_log"], 10_200);
    assert_eq!(report["counts"]["matched"], 2);
}

#[tokio::test]
async fn continuous_runs_record_delivery_states_without_receipts() {
    let world = World::new().await;
    let mut channel = sms();
    channel.provider_extra = "reconcile_every = \"200ms\"".into();
    let config = world.config().channel(channel).pool(1);
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for key in ["a", "b"] {
        publisher.send("sms", key).await;
        world
            .wait_for_row("delivered", "sms", key, |row| {
                row.delivery == Some(Delivery::Delivered)
            })
            .await;
    }
    let matching = "reconciliation where is_continuous and report->>'status' = 'matches'
        and report->'counts'->>'matched' = '2'";
    let is_stored = async || (count(&world, matching).await == 1).then_some(());
    wait_until("a run has compared both", is_stored).await;
    assert_eq!(count(&world, "reconciliation").await, 1);
    assert_eq!(worker.stop().await.code, Some(0));
}

#[tokio::test]
async fn the_first_default_run_compares_what_the_ledger_sent_and_reports_no_earlier_traffic() {
    let world = World::new().await;
    let mut config = world.config().channel(sms()).pool(1);
    let earlier = json!({"count": 3, "to": "+4915112345678", "over": "3h"});
    world.sandbox.add_foreign_records(earlier).await;
    // As after an upgrade, the ledger has traffic but no earlier run.
    send(&world, &config, "worker", &["a"]).await;
    age_requests(&world).await;
    config.reconciles_by_default = true;
    let mut worker = world.start(&config).await;
    worker.wait_for_log("reconciled the provider's log").await;
    let matching = "reconciliation where report->'counts'->>'matched' = '1'";
    assert_eq!(count(&world, matching).await, 1);
    let status = world.nuncio(&config, &["status", "--json"]).await;
    let status: Value = serde_json::from_str(&status.stdout).unwrap();
    assert_eq!(status["health"], json!([]));
    worker.stop().await;
}

#[tokio::test]
async fn runs_are_exclusive_and_a_preempted_run_is_fenced() {
    use std::time::Duration;

    use nuncio::domain::evidence::reconciliation::Reconciliation;
    use nuncio::ledger::Ledger;
    use nuncio::ledger::reconcile::runs::{NewRun, RunResult};

    let world = World::new().await;
    let ledger = Ledger::open(world.database.url.as_str()).unwrap();
    ledger.migrate().await.unwrap();
    let new = NewRun {
        provider: "p",
        name: "continuous",
        preempts: false,
        resumes: true,
        every: Some(Duration::from_hours(1)),
        checkpoint: "1",
    };
    let (first, _) = ledger.claim_run(new).await.unwrap().unwrap();
    assert!(ledger.claim_run(new).await.unwrap().is_none());
    assert!(ledger.renew_run(first, Some("2")).await.unwrap());
    let preempting = NewRun {
        preempts: true,
        ..new
    };
    let (second, checkpoint) = ledger.claim_run(preempting).await.unwrap().unwrap();
    assert_eq!(checkpoint.as_deref(), Some("2"));
    let result = RunResult {
        report: &Reconciliation::default(),
        findings: &[],
        is_continuous: true,
        scan_from: None,
    };
    assert!(!ledger.renew_run(first, None).await.unwrap());
    assert!(!ledger.finish_run(first, Some(result)).await.unwrap());
    assert!(ledger.finish_run(second, Some(result)).await.unwrap());
    assert!(ledger.claim_run(new).await.unwrap().is_none(), "not due");
}

#[tokio::test]
async fn a_discrepancy_is_reported_until_a_complete_run_covers_its_time() {
    use chrono::{TimeDelta, Utc};
    use nuncio::domain::evidence::reconciliation::{Limitation, LimitationReason, Reconciliation};
    use nuncio::ledger::reconcile::runs::{NewRun, RunResult};

    let world = World::new().await;
    let config = world.config().channel(sms());
    let ledger = crate::harness::ledger::open(&world, 1);
    ledger.migrate().await.unwrap();
    let now = Utc::now();
    let at = now - TimeDelta::hours(5);
    // Whether it is continuous, its period in hours, its result, and whether the warning is shown afterwards.
    for step @ (is_continuous, hours, result, is_reported) in [
        (false, 24, "missing", true),
        (false, 1, "matches", true),
        (true, 1, "matches", true),
        (false, 24, "truncated", true),
        (false, 6, "matches", false),
        (true, 24, "missing", true),
        (false, 1, "matches", true),
        (false, 6, "matches", false),
        (true, 24, "missing", true),
        (true, 1, "matches", true),
        (true, 24, "truncated", true),
        (true, 6, "matches", false),
        (true, 24, "missing", true),
        (true, 1, "missing", true),
        (true, 1, "missing", true),
        (true, 1, "matches", true),
        (true, 6, "matches", false),
    ] {
        let at = at.max(now - TimeDelta::hours(hours));
        let mut report = Reconciliation {
            provider: "sms".into(),
            since: now - TimeDelta::hours(hours),
            until: now,
            finished_at: Utc::now(),
            discrepancy_period: (result == "missing").then_some((at, at)),
            ..Reconciliation::default()
        };
        report.counts.missing = u64::from(result == "missing");
        report
            .not_compared
            .extend((result == "truncated").then(|| Limitation {
                reason: LimitationReason::Truncated,
                messages: 1,
                detail: String::new(),
            }));
        let new = NewRun {
            provider: "sms",
            name: "test",
            preempts: true,
            resumes: false,
            every: None,
            checkpoint: "1",
        };
        let (claim, _) = ledger.claim_run(new).await.unwrap().unwrap();
        let result = RunResult {
            report: &report,
            findings: &[],
            is_continuous,
            scan_from: None,
        };
        assert!(ledger.finish_run(claim, Some(result)).await.unwrap());
        let stuck = world.nuncio(&config, &["list", "--stuck", "--json"]).await;
        let stuck: Value = serde_json::from_str(&stuck.stdout).expect(&stuck.stderr);
        let mut health = stuck["health"].as_array().unwrap().iter();
        let is_shown = health.any(|one| one["code"] == "log_discrepancies");
        assert_eq!(is_shown, is_reported, "{step:?}");
        assert!(count(&world, "reconciliation where is_continuous").await <= 2);
    }
    assert_eq!(count(&world, "reconciliation").await, 2);
}
