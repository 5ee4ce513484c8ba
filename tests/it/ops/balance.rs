//! The balance of a real ledger, and the commands of its findings.

use nuncio::domain::policy::Policy::AtLeastOnce;
use nuncio::domain::send::breaker::TripCause;
use nuncio::domain::send::outcome::Doubt;
use serde_json::{Value, json};

use super::health::stuck;
use crate::harness::ledger::fresh::{Harness, on_a_fresh_ledger};
use crate::harness::ledger::harness;
use crate::harness::ledger::health::findings;
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{Channel, Config, Supports, World, execute, wait_until};

fn ended(phase: &'static str, count: i32) -> Sent {
    Sent {
        phase,
        ..Sent::new(count, None)
    }
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

/// A balance's counts, in the order of the classes.
fn classes(balance: &Value) -> Value {
    let names = [
        "sent",
        "stopped",
        "waiting_on_time",
        "waiting_too_long",
        "lost",
    ];
    json!(names.map(|name| &balance[name]))
}

/// Runs the command of each finding that lists notifications. Returns "code count" for those.
async fn assert_commands_agree(h: &Harness) -> Vec<String> {
    let list = parse(&h.list(&["--stuck", "--json"]).await);
    let mut checked = Vec::new();
    for finding in list["health"].as_array().unwrap() {
        let command = finding["command"].as_str().unwrap();
        let Some(flags) = command.strip_prefix("nuncio list ") else {
            continue;
        };
        let flags: Vec<&str> = flags.split(' ').chain(["--json", "--limit=1000"]).collect();
        let listed = parse(&h.list(&flags).await);
        let rows = listed["rows"].as_array().unwrap().len();
        assert_eq!(json!(rows), finding["count"], "{command}");
        assert_eq!(listed["warnings"], json!([]), "{command}");
        checked.push(format!("{} {rows}", finding["code"].as_str().unwrap()));
    }
    checked
}

#[test]
fn findings_about_final_notifications_select_them_by_the_time_they_ended() {
    on_a_fresh_ledger(async |h| {
        Sent::new(80, Some("undelivered")).insert(&h).await;
        ended("expired", 7).ago(65).insert(&h).await;
        ended("failed", 4).insert(&h).await;
        execute(
            &h,
            "insert into error_detail select id, 1, 'failed', settled_at, 'attempts_exhausted' from entry
                where phase = 'failed';
             update entry set send_at = accepted_at, accepted_at = now() - interval '3 days'",
        )
        .await;
        Sent::new(20, Some("undelivered")).insert(&h).await;
        let refused = Sent {
            to: "+491711234",
            ..ended("failed", 30)
        };
        refused.insert(&h).await;
        // Too old to count.
        Sent::new(9, Some("undelivered")).ago(1500).insert(&h).await;
        ended("expired", 9).ago(1500).insert(&h).await;
        let receipts = "insert into receipt_code select id, provider, delivery, false, 'recorded', delivery_at from entry
            where delivery is not null";
        execute(&h, receipts).await;
        collect(&h).await;
        let checked = assert_commands_agree(&h).await;
        assert_eq!(checked, ["undelivered 100", "refusals 30", "unsent 41"]);
        let text = h.list(&["--stuck"]).await;
        let causes = "29 % of 141 messages within the last day: 30 refused, 7 expired, 4 ran out of attempts.";
        assert!(text.contains(causes), "{text}");

        let flags = "--delivery undelivered --ended-since 1h --resend --dry-run";
        let (_, plan) = h.resolve(&flags.split(' ').collect::<Vec<_>>()).await;
        let is_total = |line: &str| line.split_whitespace().eq(["total", "100"]);
        assert!(plan.lines().any(is_total), "{plan}");
        let unindexed = ["--phase", "sent", "--ended-since", "1h", "--resend"];
        let mut out = Vec::new();
        let terminal = &mut crate::harness::ledger::fresh::non_interactive(&mut out);
        let error = h.try_resolve(&unindexed, terminal).await.unwrap_err();
        assert!(error.to_string().contains("--ended-since needs"), "{error}");
    });
}

#[test]
fn findings_about_open_notifications_select_only_those_that_they_count() {
    on_a_fresh_ledger(async |h| {
        let running = "insert into process (id, host, pid, version, roles, started_at, seen_at)
            values ('a', 'web-1', 1, '1', 'worker', now(), now() + interval '1 hour')";
        execute(&h, running).await;
        let later = "phase = 'queued', due_at = now() + interval '1 hour'";
        for (key, change) in [
            ("due", "phase = 'queued', due_at = now() - interval '6 min'"),
            ("retry", later),
            (
                "old retry",
                &format!("{later}, accepted_at = now() - interval '16 min'"),
            ),
        ] {
            h.set(h.sending(key).await, change).await;
        }
        h.sending("in flight").await;
        let doubtful = h.doubtful("doubtful").await;
        h.set(doubtful, "doubt_since = now() - interval '6 min'")
            .await;
        h.parked("timeout", Doubt::Timeout).await;
        h.parked("lost", Doubt::ConnectionLost).await;
        let checked = assert_commands_agree(&h).await;
        assert_eq!(
            checked,
            [
                "parked 1",
                "parked 1",
                "overdue 1",
                "retrying 1",
                "in_doubt 1"
            ]
        );
        let list = parse(&h.list(&["--stuck", "--json", "--channel", "sms"]).await);
        assert_eq!(classes(&list["balance"][0]), json!([0, 0, 2, 5, 0]));
    });
}

#[test]
fn an_unconfirmed_notification_is_lost_unless_it_was_closed_on_purpose() {
    on_a_fresh_ledger(async |h| {
        let ended =
            "phase = 'unconfirmed', parked_at = null, settled_at = now() - interval '1 min'";
        for key in ["a", "b", "c"] {
            h.parked(key, Doubt::Timeout).await;
            assert_eq!(h.resolve(&[key, "--close", "--yes"]).await.0, 0);
        }
        let overtaken = h.parked("overtaken", Doubt::Timeout).await;
        h.set(overtaken, &format!("{ended}, stream = 's', seq = 1"))
            .await;
        let newer = "insert into stream (channel, name, seq, taken_by) values ('sms', 's', 2, gen_random_uuid())";
        execute(&h, newer).await;
        collect(&h).await;
        assert_eq!(stuck(&h, &[]).await, [""; 0]);

        for key in ["d", "e", "f"] {
            let id = h.parked(key, Doubt::Timeout).await;
            h.set(id, ended).await;
            // An operator's later line in the history is no close.
            h.ledger.reveal(id, "ann").await.unwrap();
        }
        collect(&h).await;
        assert_eq!(assert_commands_agree(&h).await, ["unsent 3"]);
        let list = parse(&h.list(&["--stuck", "--json", "--channel", "sms"]).await);
        assert_eq!(classes(&list["balance"][0]), json!([0, 4, 0, 0, 3]));
    });
}

async fn list(world: &World, config: &Config, flags: &[&str]) -> String {
    let line = [&["list", "--stuck", "--json"], flags].concat();
    world.nuncio(config, &line).await.stdout
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_losses_within_any_hour_of_the_day_are_reported_on_an_at_least_once_channel() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtLeastOnce, Supports::Nothing);
    let (config, h) = (world.config().channel(channel), harness(&world));
    h.ledger.migrate().await.unwrap();
    // Consecutive numbers would be reported as SMS pumping.
    for _ in 0..20 {
        Sent::new(100, Some("delivered")).insert(&h).await;
    }
    for minutes_ago in [600, 670] {
        ended("expired", 5).ago(minutes_ago).insert(&h).await;
    }
    collect(&h).await;
    assert_eq!(findings(&list(&world, &config, &[]).await), [""; 0]);
    ended("expired", 5).ago(550).insert(&h).await;
    // A limit's losses are in the count and in the list, and opt-outs in neither.
    ended("suppressed", 2).insert(&h).await;
    let limited = "insert into error_detail select id, 1, 'suppressed', settled_at, 'outside_regions' from entry
        where phase = 'suppressed' limit 1";
    execute(&h, limited).await;
    collect(&h).await;
    assert_eq!(
        findings(&list(&world, &config, &[]).await),
        ["warning unsent - 16"]
    );
    let lost = ["list", "--phase", "lost", "--ended-since", "1d"];
    let lost = world.nuncio(&config, &lost).await;
    assert!(lost.stdout.contains("16 notifications."), "{lost:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_in_rabbitmq_and_in_quarantine_are_reported_for_as_long_as_they_wait() {
    let world = World::new().await;
    let mut slow = Channel::new("sms", AtLeastOnce, Supports::Nothing);
    slow.provider_extra = "rate = \"1/m\"".to_owned();
    let other = Channel::new("mail", AtLeastOnce, Supports::Nothing);
    let (config, h) = (world.config().channel(slow).channel(other), harness(&world));
    let worker = world.start(&config).await;
    let publisher = world.publisher(&config).await;
    publisher
        .json("mail", &json!({ "key": "no recipient" }))
        .await;
    let messages = (0..3000).map(|n| ("sms".to_owned(), format!("code/{n}")));
    publisher.send_all(messages).await;
    // Also dated ahead, so that the rate holds however long the test takes.
    for minutes_ago in -5..3 {
        let sent = Sent {
            provider: "sms",
            ..Sent::new(1, Some("delivered"))
        };
        sent.ago(minutes_ago).insert(&h).await;
    }
    execute(
        &h,
        "update entry set accepted_at = now() - interval '10 min' where phase = 'sent'",
    )
    .await;
    collect(&h).await;
    let listed = wait_until("both are reported", async || {
        execute(
            &h,
            "update quarantine set last_at = now() - interval '3 days'",
        )
        .await;
        let listed = parse(&list(&world, &config, &[]).await);
        (listed["health"][1]["code"] == "quarantined").then_some(listed)
    })
    .await;
    let overdue = &listed["health"][0];
    assert_eq!(
        json!([overdue["code"], overdue["cause"]]),
        json!(["overdue", "queue"])
    );
    let details = overdue["details"].as_str().unwrap();
    assert!(details.contains("is at its `rate` of 1/m"), "{details}");
    let mut balances = listed["balance"].as_array().unwrap().iter();
    let sms = balances.find(|one| one["channel"] == "sms").unwrap();
    assert_eq!(sms["waiting_too_long"], overdue["count"]);

    let mail = list(&world, &config, &["--channel", "mail"]).await;
    assert_eq!(findings(&mail), ["warning quarantined - 1"]);
    assert_eq!(classes(&parse(&mail)["balance"][0]), json!([0, 0, 0, 1, 0]));
    let sms = list(&world, &config, &["--channel", "sms"]).await;
    assert!(!sms.contains("quarantine"), "{sms}");
    worker.stop().await;
}

#[test]
fn the_default_hour_of_a_list_is_a_warning() {
    on_a_fresh_ledger(async |h| {
        let warnings = parse(&h.list(&["--json"]).await)["warnings"].to_string();
        assert!(warnings.contains("within the last hour"), "{warnings}");
        let explicit = parse(&h.list(&["--json", "--since", "1h"]).await);
        assert_eq!(explicit["warnings"], json!([]));
    });
}

#[test]
fn the_stuck_list_has_all_that_wait_too_long_or_for_an_unavailable_provider() {
    on_a_fresh_ledger(async |h| {
        let running = "insert into process (id, host, pid, version, roles, started_at, seen_at)
            values ('a', 'web-1', 1, '1', 'worker', now(), now() + interval '1 hour')";
        execute(&h, running).await;
        let queued = "phase = 'queued', due_at = now() + interval '1 hour'";
        let untried = "phase = 'queued', attempt = 0, sends = 0, token = null";
        for (key, change) in [
            ("retry", queued.to_owned()),
            (
                "late-retry",
                format!("{queued}, accepted_at = now() - interval '1 hour'"),
            ),
            (
                "scheduled",
                format!("{untried}, due_at = now() + interval '1 day'"),
            ),
            ("due", format!("{untried}, due_at = now()")),
        ] {
            h.set(h.sending(key).await, &change).await;
        }
        h.sending("in-flight").await;
        h.doubtful("doubt").await;
        let overdue = async |flags: &[&str]| {
            let list = parse(&h.list(&[&["--stuck", "--json"], flags].concat()).await);
            let rows = list["overdue"]["rows"].as_array().unwrap().iter();
            let rows =
                rows.map(|row| format!("{} {}", row["key"], row["overdue_cause"]).replace('"', ""));
            (Vec::from_iter(rows), list)
        };
        let (rows, list) = overdue(&[]).await;
        assert_eq!(rows, ["late-retry retrying"]);
        assert_eq!(list["rows"], json!([]));

        // An old doubt makes every doubt of its channel late, and an old due notification every due one.
        let old_doubt = h.doubtful("old-doubt").await;
        h.set(old_doubt, "doubt_since = now() - interval '6 min'")
            .await;
        let old = h.sending("old-due").await;
        h.set(old, "phase = 'queued', due_at = now() - interval '6 min'")
            .await;
        let (rows, list) = overdue(&["--channel", "sms"]).await;
        assert_eq!(
            rows,
            [
                "late-retry retrying",
                "due backlog",
                "doubt in_doubt",
                "old-due backlog"
            ]
        );
        assert_eq!(list["rows"].as_array().unwrap().len(), 1);
        assert_eq!(list["balance"][0]["waiting_too_long"], 5);
        assert_eq!(
            overdue(&["--key-prefix", "d"]).await.0,
            ["due backlog", "doubt in_doubt"]
        );
        assert_eq!(overdue(&["--cause", "timeout"]).await.0, ["doubt in_doubt"]);
        assert_eq!(overdue(&["--limit", "2"]).await.0, ["late-retry retrying"]);
        assert!(overdue(&["--channel", "mail"]).await.0.is_empty());
        let text = h.list(&["--stuck"]).await;
        assert!(
            text.contains("backlog (2 queued)") && text.contains("\n5 notifications."),
            "{text}"
        );

        // A young doubt is listed only while its provider is unavailable, even if the channel has another.
        h.set(old_doubt, "doubt_since = now()").await;
        assert!(overdue(&["--cause", "timeout"]).await.0.is_empty());
        let pause = std::time::Duration::from_hours(1);
        let marked = h
            .ledger
            .mark_unavailable("gateway", TripCause::Failing, "timeout", pause, 1);
        assert!(marked.await.unwrap());
        let (rows, _) = overdue(&["--cause", "timeout"]).await;
        assert_eq!(rows, ["doubt in_doubt", "old-doubt in_doubt"]);
    });
}
