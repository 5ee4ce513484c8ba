//! `nuncio ack`, and the findings that look back for weeks.

use nuncio::domain::health::FindingCode::TopologyRecreated;
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::ledger::incident::broker_incidents::BrokerIncident;
use nuncio::ledger::traffic::intake_refusals::RefusalTally;
use serde_json::{Value, json};

use super::health::stuck;
use crate::harness::ledger::fresh::{Harness, on_a_fresh_ledger};
use crate::harness::ledger::harness;
use crate::harness::ledger::health::{findings, record_reconciliation};
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{Channel, Config, Supports, World, execute, wait_until};

const NONE: [&str; 0] = [];

/// In minutes.
const DAY: i32 = 1440;

/// The channel `sms`, with the provider `sms`.
struct Shop {
    h: Harness,
    config: Config,
    world: World,
}

impl Shop {
    async fn new() -> Self {
        let world = World::new().await;
        let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
        let (config, h) = (world.config().channel(channel), harness(&world));
        h.ledger.migrate().await.unwrap();
        Self { h, config, world }
    }

    async fn insert(&self, phase: &'static str, sent: Sent) {
        let provider = "sms";
        Sent {
            phase,
            provider,
            ..sent
        }
        .insert(&self.h)
        .await;
    }

    /// Runs a command as an operator, and returns its exit code.
    async fn change(&self, command: &str) -> i32 {
        let line =
            Vec::from_iter(
                command
                    .split(' ')
                    .chain(["--reason=fixed", "--by=ann", "--yes"]),
            );
        self.world.nuncio(&self.config, &line).await.code.unwrap()
    }

    async fn list(&self) -> Value {
        let list = self
            .world
            .nuncio(&self.config, &["list", "--stuck", "--json"])
            .await;
        serde_json::from_str(&list.stdout).expect(&list.stderr)
    }

    async fn findings(&self) -> Vec<String> {
        findings(&self.list().await.to_string())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledged_finding_counts_only_newer_messages_and_leaves_the_balance() {
    let shop = Shop::new().await;
    let fail = async |count: i32, minutes_ago| {
        shop.insert("sent", Sent::new(count, Some("bounced")).ago(minutes_ago))
            .await;
        shop.insert("expired", Sent::new(count, None).ago(minutes_ago))
            .await;
        let refusals = [(
            ("sms".into(), "too_large"),
            RefusalTally {
                count: count.into(),
                ..RefusalTally::default()
            },
        )]
        .into();
        shop.h
            .ledger
            .record_intake_refusals(&refusals)
            .await
            .unwrap();
        let counts = json!({ "contradicted": count });
        record_reconciliation(&shop.h, "sms", minutes_ago.into(), counts).await;
        let incident = BrokerIncident::new(TopologyRecreated, None, "the exchange");
        shop.h
            .ledger
            .record_broker_incidents(&[incident])
            .await
            .unwrap();
        collect(&shop.h).await;
    };
    fail(600, 200).await;
    let before = shop.list().await;
    for (command, code) in [
        ("ack parked --channel sms", 64),
        ("ack bounce --provider sms", 64),
        ("ack unsent --channel smss", 64),
        ("ack unsent", 3),
        ("ack complaints --provider sms", 3),
        ("ack bounces --provider sms --json", 0),
        ("ack bounces --provider sms", 3),
        ("ack unsent --channel sms", 0),
        ("ack pumping --channel sms", 0),
        ("ack intake_refused --channel sms", 0),
        ("ack broken_guarantee --provider sms", 0),
        ("ack topology_recreated", 0),
    ] {
        assert_eq!(shop.change(command).await, code, "{command}");
    }
    let after = shop.list().await;
    assert_eq!(findings(&after.to_string()), NONE);
    for class in ["sent", "lost", "refused_at_intake"] {
        assert_eq!(
            [&before["balance"][0][class], &after["balance"][0][class]],
            [600, 600]
        );
    }
    let first = ["code", "provider", "by", "reason"].map(|field| &after["acknowledged"][5][field]);
    assert_eq!(first, ["bounces", "sms", "ann", "fixed"]);
    let audit_log = shop.h.ledger.audit_log(Some("ann"), None, 9).await.unwrap();
    assert_eq!(
        Vec::from_iter(audit_log.iter().map(|one| &*one.kind)),
        ["ack"; 6]
    );

    // Hours later, the statistics still separate the minutes before and after it.
    let backdate = "update acknowledgement set at = (select max(finished_at) + interval '1 second' from reconciliation)
        where code not in ('intake_refused', 'topology_recreated')";
    execute(&shop.h, backdate).await;
    fail(12, 198).await;
    let expected = [
        "critical broken_guarantee - 12",
        "warning bounces - 12",
        "warning topology_recreated - 0",
        "warning unsent - 12",
        "warning intake_refused - 12",
    ];
    assert_eq!(shop.findings().await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_channel_names_its_cause_until_it_is_acknowledged_or_sends() {
    let shop = Shop::new().await;
    for age in (2 * DAY..17 * DAY).step_by(240) {
        shop.insert("sent", Sent::new(5, None).ago(age)).await;
    }
    let cause = async || {
        collect(&shop.h).await;
        let list = shop.list().await;
        assert_eq!(findings(&list.to_string()), ["warning silent - 0"]);
        list["health"].as_array().unwrap().last().unwrap()["cause"].clone()
    };
    assert_eq!(cause().await, "nothing_arrived");
    shop.insert("suppressed", Sent::new(30, None)).await;
    let only_to = "insert into error_detail select id, 1, 'suppressed', settled_at, 'not_in_only_to' from entry
        where phase = 'suppressed'";
    execute(&shop.h, only_to).await;
    assert_eq!(cause().await, "not_in_only_to");
    assert_eq!(shop.change("pause --channel sms").await, 0);
    assert_eq!(shop.findings().await, ["warning paused - 0"]);
    assert_eq!(shop.change("resume --channel sms").await, 0);

    let worker = shop.world.start(&shop.config).await;
    wait_until("the silence is recorded", async || {
        let rows = sqlx::query("select from silent_channel").fetch_optional(&shop.h.pool);
        rows.await.unwrap().map(drop)
    })
    .await;
    worker.stop().await;
    execute(&shop.h, "delete from stats_rollup").await;
    assert_eq!(shop.change("ack silent --channel sms").await, 0);
    let months_later = "update silent_channel set detected_at = now() - interval '90 days';
        update acknowledgement set at = now() - interval '89 days'";
    execute(&shop.h, months_later).await;
    assert_eq!(shop.findings().await, NONE);
    // With its history back, the channel has sent since the acknowledgement.
    assert_eq!(cause().await, "not_in_only_to");
    shop.insert("sent", Sent::new(3, None)).await;
    collect(&shop.h).await;
    assert_eq!(shop.findings().await, NONE);
}

#[test]
fn a_few_failures_a_day_are_found_on_a_small_ledger_and_on_a_large_one() {
    on_a_fresh_ledger(async |h| {
        for days in 1..=5 {
            Sent::new(4, Some("delivered"))
                .ago((days + 10) * DAY)
                .insert(&h)
                .await;
            let refused = Sent {
                phase: "failed",
                // Different people on each day.
                to: [
                    "+491711231",
                    "+491711232",
                    "+491711233",
                    "+491711234",
                    "+491711235",
                ][days as usize - 1],
                ..Sent::new(2, None)
            };
            refused.ago(days * DAY).insert(&h).await;
            Sent::new(3, None).ago(days * DAY).insert(&h).await;
        }
        collect(&h).await;
        let expected = ["warning refusals DE 10", "warning receipts_stopped - 15"];
        assert_eq!(stuck(&h, &[]).await, expected);
        // Only the daily rollups of earlier days may be read now.
        let large = "delete from stats_rollup where seconds = 3600 and at < now() - interval '49 hours';
            insert into stats_rollup select 3600, 1, date_trunc('hour', now()), 'other', n::text, '', '', 'sent', 1, 1, ''
            from generate_series(0, 10000) n";
        sqlx::raw_sql(large).execute(&h.pool).await.unwrap();
        assert_eq!(stuck(&h, &[]).await, expected);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_run_over_acknowledged_discrepancies_does_not_report_them_again() {
    let shop = Shop::new().await;
    record_reconciliation(&shop.h, "sms", 1, json!({ "missing": 3 })).await;
    assert_eq!(shop.change("ack log_discrepancies --provider sms").await, 0);
    record_reconciliation(&shop.h, "sms", 0, json!({ "missing": 3 })).await;
    let same = "update reconciliation
        set discrepancies_from = now() - interval '1 hour', discrepancies_until = now() - interval '30 min'";
    execute(&shop.h, same).await;
    assert_eq!(shop.findings().await, NONE);
    execute(
        &shop.h,
        "update reconciliation set discrepancies_until = now()",
    )
    .await;
    assert_eq!(shop.findings().await, ["warning log_discrepancies - 3"]);
}
