//! Messages that do not reach people, and evidence that has stopped, have a finding.

use std::time::Duration;

use nuncio::domain::policy::Policy::{AtLeastOnce, AtMostOnce};
use nuncio::domain::send::outcome::Doubt;
use nuncio::ledger::doubt::lookup_failures::WHOLE_LOG;
use serde_json::{Value, json};

use super::health::stuck;
use crate::harness::ledger::fresh::on_a_fresh_ledger;
use crate::harness::ledger::harness;
use crate::harness::ledger::health::findings;
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{
    Channel, Config, Flow, HttpClient, Proxy, Supports, World, body, execute, wait_until,
};

const NONE: [&str; 0] = [];

async fn list(world: &World, config: &Config) -> String {
    world
        .nuncio(config, &["list", "--stuck", "--json"])
        .await
        .stdout
}

#[test]
fn due_notifications_are_reported_as_without_a_worker_or_else_as_overdue() {
    on_a_fresh_ledger(async |h| {
        let id = h.sending("due").await;
        h.set(id, "phase = 'queued', due_at = now() + interval '1 day'")
            .await;
        assert_eq!(stuck(&h, &[]).await, NONE);
        h.set(id, "due_at = now() - interval '6 min'").await;
        assert_eq!(stuck(&h, &[]).await, ["critical no_worker - 1"]);
        assert_eq!(stuck(&h, &["--channel", "mail"]).await, NONE);
        let text = h.list(&["--stuck"]).await;
        assert!(
            text.starts_with("CRITICAL: No worker is running for sms\n"),
            "{text}"
        );
        assert!(!text.contains("RabbitMQ"), "{text}");

        let running = "insert into process (id, host, pid, version, roles, started_at, seen_at)
            values ('a', 'web-1', 1, '1', 'worker', now(), now() + interval '1 hour')";
        execute(&h, running).await;
        assert_eq!(stuck(&h, &[]).await, ["critical overdue - 1"]);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_draining_backlog_is_a_warning_unless_it_is_paced_and_under_an_hour_old() {
    let world = World::new().await;
    let h = harness(&world);
    h.ledger.migrate().await.unwrap();
    let running = "insert into process (id, host, pid, version, roles, started_at, seen_at)
        values ('a', 'web-1', 1, '1', 'worker', now(), now() + interval '1 hour')";
    execute(&h, running).await;
    let due = "phase = 'queued', provider = 'sms', due_at = now() - interval '6 min'";
    let id = h.sending("due").await;
    h.set(id, due).await;
    // Also dated ahead, so that the rate holds however long the test takes.
    for minutes_ago in -5..3 {
        let sent = Sent {
            provider: "sms",
            ..Sent::new(6, Some("delivered"))
        };
        sent.ago(minutes_ago).insert(&h).await;
    }
    let accepted = "update entry set accepted_at = now() - interval '10 min'";
    execute(&h, accepted).await;
    collect(&h).await;
    let overdue = || vec!["warning overdue - 1"];
    for (rate, minutes, expected) in [
        ("60/m", 6, overdue()),
        ("6/m", 6, vec![]),
        ("6/m", 61, overdue()),
    ] {
        h.set(id, &format!("due_at = now() - interval '{minutes} min'"))
            .await;
        let mut channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
        channel.provider_extra = format!("rate = \"{rate}\"");
        let config = world.config().channel(channel);
        assert_eq!(findings(&list(&world, &config).await), expected);
    }
}

#[test]
fn lasting_doubt_and_retries_are_reported_while_they_back_off() {
    on_a_fresh_ledger(async |h| {
        let (doubtful, retried) = (h.doubtful("doubtful").await, h.sending("retried").await);
        h.set(
            retried,
            "phase = 'queued', due_at = now() + interval '1 hour'",
        )
        .await;
        assert_eq!(h.list(&["--stuck"]).await, "Nothing is stuck.\n");

        h.set(doubtful, "doubt_since = now() - interval '6 min'")
            .await;
        h.set(retried, "accepted_at = now() - interval '16 min'")
            .await;
        let list = h.list(&["--stuck", "--json"]).await;
        assert_eq!(
            findings(&list),
            ["warning retrying - 1", "warning in_doubt - 1"]
        );
        let list: Value = serde_json::from_str(&list).unwrap();
        assert_eq!(list["rows"][0]["key"], "doubtful");
        assert_eq!(list["groups"][0]["past_lease"], 1);

        let failure =
            h.ledger
                .record_lookup_failure("gateway", WHOLE_LOG, std::time::Duration::ZERO);
        failure.await.unwrap();
        assert_eq!(stuck(&h, &[]).await.len(), 2);
        execute(&h, "update lookup_failure set failing_for = 300").await;
        assert_eq!(stuck(&h, &[]).await[2], "warning lookups_failing - 0");
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn one_message_that_cannot_connect_is_critical_until_another_is_accepted() {
    let world = World::new().await;
    // Bound, but not listening.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let mut channel = Channel::new("sms", AtLeastOnce, Supports::Nothing);
    channel.provider = closed.local_addr().ok();
    let (config, h) = (world.config().channel(channel), harness(&world));
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher
        .send_all([("sms".to_owned(), "code/1".to_owned())].into_iter())
        .await;
    wait_until("three connections have failed", async || {
        let backoff = "update entry e set due_at = now() + interval '1 hour' where phase = 'queued' and attempt > 2";
        let done = sqlx::query(backoff).execute(&h.pool).await.unwrap();
        (done.rows_affected() == 1).then_some(())
    })
    .await;
    worker.stop().await;
    // On a slow machine, there were enough failures to trip the breaker.
    execute(&h, "delete from closed_provider").await;
    assert_eq!(findings(&list(&world, &config).await), NONE);

    execute(
        &h,
        "update entry set accepted_at = now() - interval '16 min'",
    )
    .await;
    execute(
        &h,
        "update failed_request set first_at = now() - interval '20 min', last_at = now() - interval '11 min'",
    )
    .await;
    let both = ["critical channel_failing - 1", "warning retrying - 1"];
    for (accepted_ago, expected) in [(30, &both[..]), (12, &both[1..])] {
        Sent::new(1, None).ago(accepted_ago).insert(&h).await;
        collect(&h).await;
        assert_eq!(findings(&list(&world, &config).await), expected);
    }
    let same_minute = "update failed_request set last_at = now(),
        first_at = (select date_trunc('minute', max(settled_at)) from entry)";
    execute(&h, same_minute).await;
    assert_eq!(findings(&list(&world, &config).await), both[1..]);
    assert!(h.list(&["--phase", "retrying"]).await.contains("code/1"));
}

#[test]
fn failed_requests_are_forgotten_after_a_resend_by_an_operator_or_pruning() {
    on_a_fresh_ledger(async |h| {
        for key in ["resent", "pruned", "kept"] {
            h.parked(key, Doubt::ReplayedFailure).await;
        }
        let failed = "insert into failed_request (notification_id, channel, attempt, reason)
            select id, channel, attempt, 'unreachable' from entry on conflict do nothing";
        execute(&h, failed).await;
        let count = async || {
            let query = sqlx::query_scalar::<_, i64>("select count(*) from failed_request");
            query.fetch_one(&h.pool).await.unwrap()
        };

        let (code, output) = h.resolve(&["resent", "--resend", "--yes"]).await;
        assert_eq!((code, count().await), (0, 2), "{output}");

        execute(&h, "delete from entry where key = 'pruned'").await;
        h.ledger
            .prune_error_details(Duration::ZERO, 10)
            .await
            .unwrap();
        assert_eq!(count().await, 1);
    });
}

#[test]
fn receipts_that_stopped_days_ago_are_still_reported() {
    on_a_fresh_ledger(async |h| {
        Sent::new(30, None).ago(30).insert(&h).await;
        collect(&h).await;
        assert_eq!(stuck(&h, &[]).await, NONE);
        Sent::new(20, Some("delivered"))
            .ago(3 * 24 * 60)
            .insert(&h)
            .await;
        collect(&h).await;
        assert_eq!(stuck(&h, &[]).await, ["warning receipts_stopped - 30"]);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_that_drops_messages_is_reported_only_on_an_at_least_once_channel() {
    let world = World::new().await;
    let limited = |name, policy| {
        Channel::new(name, policy, Supports::Nothing).setting("per_recipient = \"2/h\"")
    };
    let config = (world.config().channel(limited("orders", AtLeastOnce)))
        .channel(limited("news", AtMostOnce));
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for channel in ["orders", "news"] {
        for number in 0..3 {
            let mut message = body(channel, &format!("copy/{number}"));
            message["to"] = "+447400123456".into();
            publisher.json(channel, &message).await;
        }
    }
    world.wait_until_terminal(6).await;
    worker.stop().await;
    collect(&harness(&world)).await;
    let listed = list(&world, &config).await;
    assert_eq!(findings(&listed), ["warning dropped - 1"]);
    let listed: Value = serde_json::from_str(&listed).unwrap();
    let finding = listed["health"].as_array().unwrap().last().unwrap();
    assert_eq!(
        json!([finding["channel"], finding["cause"]]),
        json!(["orders", "over_recipient_limit"])
    );
    let command: Vec<&str> = finding["command"].as_str().unwrap().split(' ').collect();
    let dropped = world.nuncio(&config, &command[1..]).await;
    assert!(dropped.stdout.contains("1 notification."), "{dropped:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_is_intended_on_a_channel_with_both_an_expiry_and_a_resend_deadline() {
    let world = World::new().await;
    let channels = [
        (
            "codes",
            "expires_after = \"1h\"\nresend.within = \"20s\"",
            0,
        ),
        ("orders", "resend.within = \"1m\"", 1),
        ("warnings", "expires_after = \"1h\"", 1),
    ];
    let mut config = world.config();
    for (name, settings, _) in channels {
        let channel = Channel::new(name, AtLeastOnce, Supports::Nothing).setting(settings);
        config = config.channel(channel.setting("per_recipient = \"1/h\""));
    }
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    for (name, ..) in channels {
        for key in ["first", "second"] {
            let mut message = body(name, key);
            message["to"] = "+447400123456".into();
            publisher.json(name, &message).await;
        }
    }
    world.wait_until_terminal(6).await;
    worker.stop().await;
    collect(&harness(&world)).await;
    let listed = list(&world, &config).await;
    assert_eq!(findings(&listed), ["warning dropped - 1"; 2]);
    let listed: Value = serde_json::from_str(&listed).unwrap();
    let rows = world.nuncio(&config, &["list", "--phase", "lost"]).await;
    for (index, (name, _, lost)) in channels.into_iter().enumerate() {
        assert_eq!(listed["balance"][index]["lost"], lost, "{name}");
        assert_eq!(rows.stdout.contains(name), lost > 0, "{name}: {rows:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exhausted_budget_says_how_many_wait_and_how_many_will_expire() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing).setting("budget = \"100/d\"");
    let (config, h) = (world.config().channel(channel), harness(&world));
    h.ledger.migrate().await.unwrap();
    // Dated ahead, so that midnight cannot reset it.
    execute(
        &h,
        "insert into budget_usage values ('sms', 86400, now() + interval '1 hour', 100)",
    )
    .await;
    for (key, expiry) in [("a", "now()"), ("b", "null"), ("c", "null")] {
        let queued = format!("phase = 'queued', due_at = now(), expires_at = {expiry}");
        h.set(h.sending(key).await, &queued).await;
    }
    world.publisher(&config).await.send("sms", "d").await;
    let finding = wait_until("the queue's message is counted", async || {
        let finding =
            serde_json::from_str::<Value>(&list(&world, &config).await).unwrap()["health"][0]
                .take();
        (finding["waiting"] == 4).then_some(finding)
    })
    .await;
    assert_eq!(
        json!([finding["code"], finding["expiring"]]),
        json!(["budget", 1])
    );
    let expected = "Waiting: 3 notifications in the ledger, and 1 in RabbitMQ. Up to 1 will expire";
    assert!(
        finding["details"].as_str().unwrap().contains(expected),
        "{finding}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_receipts_are_reported_only_while_sent_messages_have_none() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let (config, h) = (world.config().channel(channel).receipts(), harness(&world));
    let mut process = world.start_with_roles(&config, "receipts").await;
    let line = process
        .wait_for_log("listening for receipts address=")
        .await;
    let address = line
        .split("address=")
        .nth(1)
        .unwrap()
        .split_whitespace()
        .next();
    let url = format!("http://{}/receipts/sms", address.unwrap());
    for _ in 0..12 {
        let response = HttpClient::new()
            .request(reqwest::Method::POST, &url, "{}".into())
            .await;
        assert_eq!(response.status, 401);
    }
    wait_until("one row counts the rejections", async || {
        let counts = sqlx::query_scalar::<_, i64>("select requests from rejected_receipts");
        (counts.fetch_all(&h.pool).await.unwrap() == [12]).then_some(())
    })
    .await;
    process.stop().await;
    assert_eq!(findings(&list(&world, &config).await), NONE);

    let sent = |count, delivery| Sent {
        provider: "sms",
        ..Sent::new(count, delivery)
    };
    sent(25, None).ago(3).insert(&h).await;
    collect(&h).await;
    assert_eq!(
        findings(&list(&world, &config).await),
        ["warning receipts_rejected - 25"]
    );
    sent(1, Some("delivered")).ago(0).insert(&h).await;
    collect(&h).await;
    assert_eq!(findings(&list(&world, &config).await), NONE);
}

#[tokio::test(flavor = "multi_thread")]
async fn check_warns_about_abandoned_opt_outs_and_erasure_without_a_key() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing)
        .setting("category = \"offers\"\nkeep_content = \"1h\"");
    let (mut config, h) = (world.config().channel(channel), harness(&world));
    h.ledger.migrate().await.unwrap();
    let opt_outs = "insert into category_suppression (kind, category, recipient, reason, told_by, detail)
        values ('sms', 'offers', 'a', 'opted_out', 'ann', ''), ('sms', 'news', 'a', 'opted_out', 'ann', ''),
            ('sms', 'news', 'b', 'opted_out', 'ann', '')";
    execute(&h, "insert into suppression_key default values").await;
    execute(&h, opt_outs).await;
    let report = world.nuncio(&config, &["check"]).await.stdout;
    assert!(
        report.contains(r#"no sms channel has the category "news", so its opt-outs (2)"#),
        "{report}"
    );
    assert!(!report.contains(r#"category "offers""#), "{report}");
    assert!(report.contains("without `suppression.key`"), "{report}");

    config.end = format!("[suppression]\nkey = \"{}\"\n", "k".repeat(32));
    let report = world.nuncio(&config, &["check", "--offline"]).await;
    assert!(
        report.code == Some(0) && !report.stdout.contains("suppression.key"),
        "{report:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn queues_that_cannot_be_counted_are_not_an_all_clear() {
    let world = World::new().await;
    harness(&world).ledger.migrate().await.unwrap();
    let broker = Proxy::for_url(&world.broker.url).await;
    broker.set_flow(Flow::Refuse);
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing);
    let config = world.config().channel(channel).broker_via(broker.address);
    let listed: Value = serde_json::from_str(&list(&world, &config).await).unwrap();
    assert_eq!(listed["health"][0]["code"], "broker_unreachable");
}
