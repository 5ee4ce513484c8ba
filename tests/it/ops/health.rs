//! Health findings from a real ledger and broker, in `nuncio list --stuck` and in the metrics.

use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::ledger::operator::pauses::PauseTarget;
use serde_json::{Value, json};

use crate::harness::ledger::fresh::{Harness, on_a_fresh_ledger};
use crate::harness::ledger::harness;
use crate::harness::ledger::health::{findings, record_reconciliation};
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{Channel, Config, Supports, World, wait_until};

pub async fn stuck(h: &Harness, filter: &[&str]) -> Vec<String> {
    findings(&h.list(&[&["--stuck", "--json"], filter].concat()).await)
}

fn expiring_channel(world: &World) -> Config {
    let channel =
        Channel::new("sms", AtLeastOnce, Supports::Nothing).setting("expires_after = \"20m\"");
    world.config().channel(channel)
}

async fn publish(world: &World, config: &Config, count: usize) {
    let messages = (0..count).map(|n| ("sms".to_owned(), format!("code/{n}")));
    world.publisher(config).await.send_all(messages).await;
}

#[test]
fn recent_and_hourly_statistics_both_reach_the_rules() {
    on_a_fresh_ledger(async |h| {
        let germany = |sent| Sent {
            to: "+491711234",
            ..sent
        };
        let refused = Sent {
            phase: "failed",
            ..Sent::new(30, None)
        };
        for sent in [
            Sent::new(50, Some("delivered")).ago(600),
            Sent::new(15, Some("bounced")).ago(600),
            Sent::new(40, Some("undelivered")).ago(200),
            germany(Sent::new(100, Some("delivered")).ago(40)),
            germany(refused),
        ] {
            sent.insert(&h).await;
        }
        collect(&h).await;
        let expected = [
            "critical refusals DE 30",
            "warning undelivered FR 40",
            "warning bounces - 15",
            "warning unsent - 30",
        ];
        assert_eq!(stuck(&h, &[]).await, expected);
        // The last concerns only the channel, for which this fixture names no provider.
        assert_eq!(stuck(&h, &["--provider", "gateway"]).await, expected[..3]);
        assert_eq!(stuck(&h, &["--channel", "mail"]).await, [""; 0]);
        assert!(!h.list(&["--stuck"]).await.contains("Nothing is stuck"));

        Sent::new(300, Some("delivered")).ago(0).insert(&h).await;
        germany(Sent::new(20, Some("delivered")).ago(0))
            .insert(&h)
            .await;
        collect(&h).await;
        assert_eq!(h.list(&["--stuck"]).await, "Nothing is stuck.\n");
    });
}

#[test]
fn a_later_clean_reconciliation_does_not_hide_a_broken_guarantee() {
    on_a_fresh_ledger(async |h| {
        record_reconciliation(&h, "gateway", 20, json!({"contradicted": 2, "missing": 3})).await;
        record_reconciliation(&h, "removed", 20, json!({"contradicted": 9})).await;
        let broken = "critical broken_guarantee - 2";
        assert_eq!(
            stuck(&h, &[]).await,
            [broken, "warning log_discrepancies - 3"]
        );
        record_reconciliation(&h, "gateway", 10, json!({"matched": 5})).await;
        assert_eq!(stuck(&h, &[]).await, [broken]);
    });
}

#[tokio::test]
async fn a_backlog_that_drains_too_slowly_to_beat_expiry_is_critical() {
    let world = World::new().await;
    let (config, ledger) = (expiring_channel(&world), harness(&world));
    publish(&world, &config, 200).await;
    // Five a minute, each with ten minutes left. Minute 0 keeps the test valid when the minute changes.
    for minutes_ago in 0..4 {
        let sent = Sent {
            provider: "sms",
            lifetime_minutes: Some(10),
            ..Sent::new(5, None).ago(minutes_ago)
        };
        sent.insert(&ledger).await;
    }
    // One statement, so that each group has a minute of its own.
    let spread = "update entry e set (accepted_at, last_request_at, settled_at, expires_at) = (
            select at, at, at, at + interval '10 min' from (
                select now() - round(extract(epoch from now() - e.accepted_at) / 60) * interval '1 min' as at) t)";
    sqlx::query(spread)
        .execute(&ledger.pool)
        .await
        .expect("rows are updated");
    collect(&ledger).await;
    let list = world.nuncio(&config, &["list", "--stuck", "--json"]).await;
    assert_eq!(
        findings(&list.stdout),
        [
            "critical backlog_expiring - 150",
            "critical no_worker - 200"
        ]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_backlog_that_will_expire_is_reported_until_it_is_sent() {
    let world = World::new().await;
    let (config, ledger) = (expiring_channel(&world), harness(&world).ledger);
    let paused = ledger.pause(PauseTarget::Channel, "sms", None, "ann", "maintenance");
    paused.await.expect("the channel is paused");
    publish(&world, &config, 50).await;
    let mut worker = world.start(&config).await;

    let list = world.nuncio(&config, &["list", "--json"]).await;
    let list: Value = serde_json::from_str(&list.stdout).expect("JSON");
    assert_eq!(list["waiting"][0]["expire_within_an_hour"], 50);
    let stuck = async || {
        findings(
            &world
                .nuncio(&config, &["list", "--stuck", "--json"])
                .await
                .stdout,
        )
    };
    assert_eq!(
        stuck().await,
        ["warning backlog_expiring - 50", "warning paused - 50"]
    );
    let labels = r#"code="backlog_expiring",level="warning",channel="sms""#;
    wait_until("the finding is in the metrics", async || {
        (worker.metrics().await.sum("nuncio_health_finding", labels) > 0.0).then_some(())
    })
    .await;

    world
        .nuncio(&config, &["resume", "--channel", "sms", "--by", "ann"])
        .await;
    world.wait_until_terminal(50).await;
    assert_eq!(stuck().await, [""; 0]);
    worker.stop().await;
}
