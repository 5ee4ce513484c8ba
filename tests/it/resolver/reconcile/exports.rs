//! `nuncio reconcile --full --file`: comparison with a provider's export.

use chrono::{TimeDelta, Utc};
use nuncio::domain::evidence::receipt::Delivery;
use nuncio::domain::phase::Phase::{Parked, Sent};
use nuncio::simulation::sandbox::Fault;
use serde_json::json;

use super::{FULL, age_requests, count, counts, limitations, reconcile, send, sms};
use crate::harness::{World, recipient};

#[tokio::test]
async fn an_export_is_compared_like_a_listing() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    let lost = ["in-doubt", "refused"].map(|key| (World::reference("sms", key), vec![Fault::Drop]));
    world.sandbox.script(lost).await;
    let keys = ["fine", "in-doubt", "missing", "refused"];
    send(&world, &config, "worker,resolver", &keys).await;
    age_requests(&world).await;
    let fine = world.row("sms", "fine").await;
    let (id, at) = (
        fine.provider_id.unwrap(),
        fine.settled_at.unwrap().to_rfc3339(),
    );
    let line = |id: &str, key: &str, status: &str| {
        format!(
            "{id},{},content of {key},{status},{at},1,-0.05,EUR\n",
            recipient(key)
        )
    };
    let lines = [
        "Sid,To,Body,Status,SentDate,NumSegments,Price,PriceUnit\n".to_owned(),
        // Two events of one message, and a duplicate line.
        line(&id, "fine", "delivered"),
        line(&id, "fine", "sent"),
        line(&id, "fine", "sent"),
        line("SM000001", "in-doubt", "delivered"),
        line("SM000002", "refused", "failed"),
        line("SM000003", "stranger", "delivered"),
    ];
    let path = world.file(&config).with_extension("csv");
    let file = ["--file", path.to_str().unwrap()];

    std::fs::write(&path, lines.concat() + &line("SM000004", "fine", "odd")).unwrap();
    let before = world.snapshot().await;
    let refused = world.nuncio(&config, &[&FULL[..], &file].concat()).await;
    assert_eq!((refused.code, world.snapshot().await), (Some(64), before));
    assert_eq!(count(&world, "reconcile_run").await, 0);

    std::fs::write(&path, lines.concat()).unwrap();
    let (code, report) = reconcile(&world, &config, &file).await;
    assert_eq!((code, limitations(&report)), (1, vec!["not_covered"]));
    assert_eq!(
        counts(&report),
        "deliveries 2, in_doubt 1, ledger_messages 3, log_messages 4, matched 2, only_in_log 1, other_attempts 1, settled 1"
    );
    assert_eq!(
        world.row("sms", "fine").await.delivery,
        Some(Delivery::Delivered)
    );
    assert_eq!(world.row("sms", "in-doubt").await.phase, Sent);
    assert_eq!(world.row("sms", "refused").await.phase, Parked);

    let (_, report) = reconcile(&world, &config, &[file[0], file[1], "--proof-complete"]).await;
    assert_eq!(report["counts"]["missing"], 1);
    assert_eq!(report["not_compared"], json!([]));
}

#[tokio::test]
async fn an_export_of_another_period_neither_matches_nor_clears_a_finding() {
    let world = World::new().await;
    let config = world.config().channel(sms());
    let foreign = json!({"count": 1, "over": "1m"});
    world.sandbox.add_foreign_records(foreign).await;
    assert_eq!(reconcile(&world, &config, &[]).await.0, 1);
    let mut channel = sms();
    channel.provider_extra = "other_senders = [\"OtherApp\"]".into();
    let config = world.config().channel(channel);
    let path = world.file(&config).with_extension("csv");
    for (minutes_ago, flag, is_covered) in [
        ([20, 18], None, false),
        ([1500, 1440], None, false),
        ([1500, 1440], Some("--proof-complete"), false),
        ([20, 18], Some("--proof-complete"), true),
        ([40, -5], None, true),
    ] {
        let lines = minutes_ago.map(|minutes| {
            let at = (Utc::now() - TimeDelta::minutes(minutes)).to_rfc3339();
            format!(
                "SM{:032},OtherApp,+33612345678,delivered,{at}\n",
                minutes + 10
            )
        });
        let header = "Sid,From,To,Status,SentDate\n".to_owned();
        std::fs::write(&path, header + &lines.concat()).unwrap();
        let mut arguments = vec!["--file", path.to_str().unwrap()];
        arguments.extend(flag);
        let (code, report) = reconcile(&world, &config, &arguments).await;
        let expected = match is_covered {
            true => (0, vec![]),
            false => (2, vec!["not_covered"]),
        };
        assert_eq!((code, limitations(&report)), expected, "{report}");
        let stuck = world.nuncio(&config, &["list", "--stuck", "--json"]).await;
        assert_eq!(stuck.stdout.contains("log_discrepancies"), !is_covered);
    }
    let (code, report) = reconcile(&world, &config, &[]).await;
    let expected = "log_messages 1, other_senders 1";
    assert_eq!((code, &*counts(&report)), (0, expected));
}

#[tokio::test]
async fn extra_segments_lead_the_report_and_only_a_log_with_segments_clears_them() {
    use nuncio::domain::evidence::reconciliation::FindingKind;

    let world = World::new().await;
    let config = world.config().channel(sms());
    let row = send(&world, &config, "worker", &["a"]).await.remove(0);
    let (id, at) = (
        row.provider_id.unwrap(),
        row.settled_at.unwrap().to_rfc3339(),
    );
    let path = world.file(&config).with_extension("csv");
    let file = ["--file", path.to_str().unwrap(), "--proof-complete"];
    let write = |segments: &str| {
        let line = format!("{id},{},delivered,{at},{segments}\n", recipient("a"));
        std::fs::write(&path, format!("Sid,To,Status,SentDate,NumSegments\n{line}")).unwrap();
    };
    write("3");
    let ended = world.nuncio(&config, &[&FULL[..4], &file].concat()).await;
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let lines: Vec<String> = ended.stdout.lines().map(words).collect();
    assert_eq!(
        (ended.code, &*lines[2]),
        (Some(1), "More segments in the log: 1")
    );
    assert!(lines[3].starts_with("Next step: "), "{lines:#?}");
    assert!(lines.contains(&"sms GB 2 0".to_owned()), "{lines:#?}");

    let ledger = crate::harness::ledger::open(&world, 1);
    let stored = ledger
        .reconciliation_findings("sms", None, 0, 9)
        .await
        .unwrap();
    let stored: Vec<_> = stored
        .iter()
        .map(|it| (it.kind, it.expected, it.messages))
        .collect();
    assert_eq!(stored, [(FindingKind::ExtraSegments, 1, 3)]);

    for (segments, is_reported) in [("", true), ("1", false)] {
        write(segments);
        assert_eq!(reconcile(&world, &config, &file).await.0, 0);
        let stuck = world.nuncio(&config, &["list", "--stuck", "--json"]).await;
        assert_eq!(stuck.stdout.contains("log_discrepancies"), is_reported);
    }
}
