//! What a comparison finds and changes.

use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase::{Failed, Parked, Sent};
use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::simulation::sandbox::{Fault, FaultPlan};
use serde_json::{Value, json};

use super::{FULL, age_requests, count, counts, limitations, reconcile, send, sms};
use crate::harness::{Channel, PgBouncer, Supports, World, recipient};

async fn script(world: &World, faults: &[(&str, Fault)]) {
    let scripts = faults.iter();
    let scripts = scripts.map(|(key, fault)| (World::reference("sms", key), vec![*fault]));
    world.sandbox.script(scripts).await;
}

#[tokio::test]
async fn every_kind_of_finding_is_reported_and_nothing_is_sent() {
    let world = World::new().await;
    let mut channel = sms();
    channel.page_size = 2;
    let config = world.config().channel(channel).pool(1);
    let faults = [
        ("in-doubt", Fault::CutAfterAccept),
        ("lost", Fault::Drop),
        ("missing", Fault::Lying2xx),
        ("twice", Fault::Twice),
    ];
    script(&world, &faults).await;
    let keys = ["fine", "in-doubt", "lost", "missing", "twice", "wrong"];
    send(&world, &config, "worker,resolver", &keys).await;
    sqlx::query("update entry set phase = 'failed', settled_at = now() where key = 'wrong'")
        .execute(&world.database.pool)
        .await
        .unwrap();
    world.sandbox.add_foreign_records(json!({"count": 3})).await;
    age_requests(&world).await;
    let (before, requests) = (world.snapshot().await, world.sandbox.counts().await);

    let (code, dry) = reconcile(&world, &config, &["--dry-run"]).await;
    assert_eq!((code, &world.snapshot().await), (1, &before));
    assert_eq!(count(&world, "reconciliation").await, 0);

    let csv = world.file(&config).with_extension("csv");
    let (code, report) = reconcile(&world, &config, &["--csv", csv.to_str().unwrap()]).await;
    assert_eq!((code, &report["status"]), (1, &json!("discrepancies")));
    assert_eq!(
        counts(&report),
        "contradicted 1, deliveries 4, extra_copies 1, in_doubt 1, ledger_messages 4, log_messages 8, \
         matched 3, missing 1, only_in_log 3, settled 1, uncounted_copies 1"
    );
    assert_eq!(counts(&dry), counts(&report));
    let findings = report["findings"].as_array().unwrap();
    let found = findings
        .iter()
        .map(|it| json!([it["kind"], it["key"], it["messages"]]));
    assert_eq!(
        found.collect::<Value>(),
        json!([
            ["contradicted", "wrong", 1],
            ["uncounted_copies", "twice", 2],
            ["missing", "missing", 0],
            ["only_in_log", null, 3],
            ["settled", "in-doubt", 1],
        ])
    );
    assert_eq!(findings[1]["provider_ids"].as_array().unwrap().len(), 2);
    assert_eq!(
        json!([findings[3]["sender"], findings[3]["country"]]),
        json!(["OtherApp", "FR"])
    );
    assert_eq!(report["totals"][0]["cost_micros"], json!({"USD": 3 * 7900}));
    assert_eq!(std::fs::read_to_string(csv).unwrap().lines().count(), 6);
    for (key, phase) in [("in-doubt", Sent), ("lost", Parked), ("wrong", Failed)] {
        assert_eq!(world.row("sms", key).await.phase, phase);
    }
    assert_eq!(
        world.row("sms", "fine").await.delivery,
        Some(Delivery::Delivered)
    );

    let applied = world.snapshot().await;
    let (_, again) = reconcile(&world, &config, &[]).await;
    assert_eq!(
        json!([again["counts"]["settled"], again["counts"]["deliveries"]]),
        json!([0, 0])
    );
    assert_eq!(world.snapshot().await, applied);
    assert_eq!(world.sandbox.counts().await, requests);
    assert_eq!(count(&world, "reconciliation_finding").await, 4);
    let personal =
        "reconciliation_finding where finding::jsonb ? 'key' or finding::text like '%+44%'";
    assert_eq!(count(&world, personal).await, 0);
    for table in ["reconcile_run", "reconcile_row", "reconcile_record"] {
        assert_eq!(count(&world, table).await, 0, "{table}");
    }
    let text = world.nuncio(&config, &FULL[..4]).await;
    assert_eq!(text.code, Some(1), "{}", text.stdout);

    sqlx::query("update reconciliation set finished_at = now() - interval '10 years'")
        .execute(&world.database.pool)
        .await
        .unwrap();
    assert_eq!(world.prune(&config, &[]).await.code, Some(0));
    assert_eq!(count(&world, "reconciliation").await, 0);
    assert_eq!(count(&world, "reconciliation_finding").await, 0);
}

#[tokio::test]
async fn an_acknowledged_broken_guarantee_returns_only_for_another_notification() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    send(&world, &config, "worker", &["a", "b"]).await;
    let is_reported = async |failed: &[&str]| {
        let record =
            "update entry set phase = case when key = any($1) then 'failed' else 'sent' end::phase,
            settled_by = case when key <> all($1) then 'answer' end, settled_at = now()";
        sqlx::query(record)
            .bind(failed)
            .execute(&world.database.pool)
            .await
            .unwrap();
        let (_, report) = reconcile(&world, &config, &[]).await;
        assert_eq!(report["counts"]["contradicted"], failed.len());
        let stuck = world.nuncio(&config, &["list", "--stuck", "--json"]).await;
        let stuck: Value = serde_json::from_str(&stuck.stdout).expect(&stuck.stderr);
        let health = stuck["health"].as_array().unwrap();
        health.iter().any(|one| one["code"] == "broken_guarantee")
    };
    assert!(is_reported(&["b"]).await);
    assert!(is_reported(&["b"]).await);

    let ack = Vec::from_iter("ack broken_guarantee --provider sms --reason known --yes".split(' '));
    assert_eq!(world.nuncio(&config, &ack).await.code, Some(0));
    for failed in [&["b"][..], &["b"], &[], &["b"]] {
        assert!(!is_reported(failed).await, "{failed:?}");
    }
    // A later run with only the acknowledged one must not hide the other.
    for failed in [["a"], ["a"], ["b"]] {
        assert!(is_reported(&failed).await, "{failed:?}");
    }
}

#[tokio::test]
async fn a_counted_resend_is_no_discrepancy_even_behind_pgbouncer() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing);
    let direct = world.config().channel(channel).pool(1);
    script(&world, &[("a", Fault::CutAfterAccept), ("b", Fault::Drop)]).await;
    send(&world, &direct, "worker,resolver", &["a", "b"]).await;
    let pgbouncer = PgBouncer::serve(&world, "max_prepared_statements = 50\n").await;
    let (code, report) = reconcile(&world, &pgbouncer.before(&direct, true), &[]).await;
    assert_eq!((code, &report["status"]), (0, &json!("matches")));
    assert_eq!(
        counts(&report),
        "deliveries 3, extra_copies 1, ledger_messages 2, log_messages 3, matched 2"
    );
}

#[tokio::test]
async fn a_log_without_references_settles_by_recipient_and_time() {
    let world = World::new().await;
    script(&world, &[("a", Fault::CutAfterAccept)]).await;
    send(
        &world,
        &world.config().channel(sms()),
        "worker,resolver",
        &["a", "b"],
    )
    .await;
    let fuzzy = Channel::new("sms", AtMostOnce, Supports::FuzzyLookup);
    let (code, report) = reconcile(&world, &world.config().channel(fuzzy), &[]).await;
    assert_eq!((code, &report["counts"]["matched"]), (0, &json!(2)));
    let row = world.row("sms", "a").await;
    assert_eq!(row.settled_by.as_deref(), Some("inferred"));
    assert!(row.provider_id.is_some());
}

#[tokio::test]
async fn another_applications_message_settles_nothing_in_a_log_with_references() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    script(&world, &[("a", Fault::Drop)]).await;
    send(&world, &config, "worker,resolver", &["a"]).await;
    world
        .sandbox
        .add_foreign_records(json!({ "to": recipient("a") }))
        .await;
    let (code, report) = reconcile(&world, &config, &[]).await;
    assert_eq!(world.row("sms", "a").await.phase, Parked, "{report}");
    assert_eq!((code, limitations(&report)), (2, vec!["ambiguous"]));
}

#[tokio::test]
async fn a_listed_bounce_suppresses_once_and_never_after_a_release() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    let plan = FaultPlan {
        undelivered: vec!["+44,status=bounced".parse().unwrap()],
        ..FaultPlan::default()
    };
    world.sandbox.plan(plan).await;
    send(&world, &config, "worker", &["a", "released"]).await;
    let (to, why) = (
        recipient("released"),
        ["--reason", "asked us", "--by", "ann"],
    );
    for action in ["add", "remove"] {
        let command = [&["suppress", action, &to][..], &why].concat();
        let ended = world.nuncio(&config, &command).await;
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    }
    for deliveries in [2, 0] {
        let (_, report) = reconcile(&world, &config, &[]).await;
        assert_eq!(report["counts"]["deliveries"], deliveries);
        assert_eq!(count(&world, "suppression").await, 1);
    }
    assert_eq!(
        world.row("sms", "released").await.delivery,
        Some(Delivery::Bounced)
    );
}

#[tokio::test]
async fn an_incomplete_comparison_never_exits_with_zero() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    script(&world, &[("a", Fault::Lying2xx)]).await;
    send(&world, &config, "worker", &["a"]).await;
    age_requests(&world).await;
    let (mut slow, mut brief) = (sms(), sms());
    (slow.settle, brief.retention) = ("10m".into(), "3s".into());
    for (channel, expected) in [
        (slow, "settle_time"),
        (brief, "log_retention"),
        (sms().without_listing(), "no_listing"),
    ] {
        let (code, report) = reconcile(&world, &world.config().channel(channel), &[]).await;
        assert_eq!((code, &report["status"]), (2, &json!("incomplete")));
        assert_eq!(limitations(&report), [expected]);
    }
    let unauthorized = serde_json::from_value(json!({"log": {"fail": "401"}})).unwrap();
    world.sandbox.plan(unauthorized).await;
    let (code, report) = reconcile(&world, &config, &[]).await;
    assert_eq!((code, limitations(&report)), (2, vec!["listing_failed"]));
}

#[tokio::test]
async fn a_copy_that_a_late_log_caused_names_that_cause() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Lookup).with_punctual_log();
    let config = world.config().channel(channel);
    let lagging = |seconds| FaultPlan {
        log_lag: Some(std::time::Duration::from_secs(seconds)),
        ..FaultPlan::default()
    };
    let script = [(recipient("late"), vec![Fault::AcceptThen504])].into();
    world
        .sandbox
        .plan(FaultPlan {
            script,
            ..lagging(3600)
        })
        .await;
    send(&world, &config, "worker,resolver", &["late"]).await;
    world.sandbox.plan(lagging(0)).await;
    age_requests(&world).await;
    let (_, report) = reconcile(&world, &config, &[]).await;
    assert_eq!(report["counts"]["resent_on_absence"], 1, "{report}");
    let finding = &report["findings"][0];
    assert_eq!(
        json!([finding["kind"], finding["resent_on_absence"]]),
        json!(["uncounted_copies", true])
    );
    let text = world.nuncio(&config, &FULL[..4]).await.stdout;
    assert!(text.contains("trust_absence"), "{text}");
}
