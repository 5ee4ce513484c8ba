//! The history of findings, their alerts, `/health` and `list --stuck --exit-code`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::StatusCode;
use axum::{Json, Router, routing::post};
use chrono::Utc;
use nuncio::domain::health::Level::{self, Critical, Warning};
use nuncio::domain::health::alert::AlertQueue;
use nuncio::domain::health::history::{FindingEvent, FindingKey};
use nuncio::domain::health::incident::ChannelState;
use nuncio::domain::health::incident::cause::{Cause, CauseKind};
use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::breaker::TripCause;
use nuncio::domain::send::outcome::Doubt;
use nuncio::health::lifecycle::ProviderState;
use nuncio::health::lifecycle::{Evaluation, Observation};
use nuncio::ledger::incident::alerts::{DueAlert, LoggedChange};
use serde_json::{Value, json};

use crate::harness::ledger::fresh::{Harness, on_a_fresh_ledger};
use crate::harness::ledger::harness;
use crate::harness::ledger::health::{age, findings};
use crate::harness::ledger::stats::{Sent, collect};
use crate::harness::{
    Channel, Config, Flow, HttpClient, Proxy, Supports, Worker, World, wait_until,
};

const URL_SECRET: &str = "B0secretB0";
const EXIT_CODE: [&str; 3] = ["list", "--stuck", "--exit-code"];

/// A webhook that responds to its first request with 500.
pub struct Chat {
    pub url: String,
    pub posts: Arc<Mutex<Vec<Value>>>,
}

impl Chat {
    pub async fn serve() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/{URL_SECRET}", listener.local_addr().unwrap());
        let posts = Arc::<Mutex<Vec<Value>>>::default();
        let received = posts.clone();
        let receive = move |Json(body)| async move {
            let mut posts = received.lock().unwrap();
            posts.push(body);
            if posts.len() == 1 {
                StatusCode::INTERNAL_SERVER_ERROR
            } else {
                StatusCode::OK
            }
        };
        let router = Router::new().route(&format!("/{URL_SECRET}"), post(receive));
        tokio::spawn(axum::serve(listener, router).into_future());
        Self { url, posts }
    }

    async fn wait_for(&self, count: usize) -> Vec<Value> {
        wait_until("the webhook gets its requests", async || {
            Some(self.posts.lock().unwrap().clone()).filter(|posts| posts.len() >= count)
        })
        .await
    }

    fn pager_section(&self) -> String {
        format!(
            "[[alerts]]\nurl = '{}'\nformat = 'pagerduty'\nrouting_key = 'R0'\n",
            self.url
        )
    }

    fn config(&self, world: &World, channel: &str) -> Config {
        let mut config =
            world
                .config()
                .channel(Channel::new(channel, AtMostOnce, Supports::Nothing));
        config.end = format!(
            "[console]\nlisten = \"127.0.0.1:0\"\n[alerts]\nurl = \"{}\"\nlevel = \"critical\"\n",
            self.url
        );
        config
    }
}

/// Starts a process that sends nothing, and returns the response of `/health` after its first evaluation.
pub async fn evaluate(world: &World, config: &Config) -> (Worker, Value) {
    let mut process = world.start_with_roles(config, "console").await;
    let health = wait_for_health(&mut process, |status| status != "stale").await;
    (process, health)
}

pub async fn wait_for_health(process: &mut Worker, is_expected: fn(&Value) -> bool) -> Value {
    let (http, url) = (
        HttpClient::new(),
        format!("http://{}/health", process.address().await),
    );
    wait_until("/health has the expected status", async || {
        let response = http.get(&url).await;
        let body = response.json();
        assert_eq!(
            response.status,
            if body["status"] == "ok" { 200 } else { 503 }
        );
        is_expected(&body["status"]).then_some(body)
    })
    .await
}

fn outage(level: Option<Level>) -> Evaluation {
    let mut evaluation = Evaluation::default();
    let gateway = ProviderState {
        channels: [("sms".into(), ChannelState::default())].into(),
        cause: Some(Cause {
            kind: CauseKind::Status,
            code: Some("502".into()),
        }),
        accepted_at: level.is_none().then(Utc::now),
        ..ProviderState::default()
    };
    evaluation.providers.insert("gateway".into(), gateway);
    if let Some(level) = level {
        let key = FindingKey {
            code: "provider_unavailable".into(),
            provider: Some("gateway".into()),
            ..FindingKey::default()
        };
        evaluation.add(
            key,
            Observation {
                level,
                count: 14,
                total: 14,
                since: None,
                sources: [].into(),
            },
        );
    }
    evaluation
}

/// Records an outage that began as a warning, became critical and ended.
pub async fn record_outage(h: &Harness) {
    for level in [Some(Warning), Some(Warning), Some(Critical), None, None] {
        age(h, 10).await;
        outage(level).record(&h.ledger).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_finding_is_logged_posted_and_remembered_once_for_all_processes() {
    let (world, chat) = tokio::join!(World::new(), Chat::serve());
    let (h, config) = (harness(&world), chat.config(&world, "sms"));
    Sent {
        provider: "sms",
        ..Sent::new(30, Some("undelivered"))
    }
    .ago(20)
    .insert(&h)
    .await;
    let receipts =
        "insert into receipt_code (notification_id, provider, delivery, opted_out, result)
        select id, provider, delivery, false, 'recorded' from entry where delivery = 'undelivered'";
    sqlx::query(receipts).execute(&h.pool).await.unwrap();
    collect(&h).await;
    let (mut first, health) = evaluate(&world, &config).await;
    assert_eq!(
        health,
        json!({ "status": "critical", "findings": ["undelivered"] })
    );
    assert_eq!(first.readiness().await.status, 200);
    let exit = world.nuncio(&config, &EXIT_CODE).await;
    assert!(
        exit.code == Some(1) && exit.stderr.contains("undelivered"),
        "{exit:?}"
    );

    age(&h, 1).await;
    let _second = evaluate(&world, &config).await;
    let posts = chat.wait_for(2).await;
    assert_eq!(posts[0], posts[1], "the failed post is repeated");
    let finding = &posts[1]["finding"];
    assert_eq!(
        json!(["code", "level", "channel", "count", "ended_at"].map(|field| &finding[field])),
        json!(["undelivered", "critical", "sms", 30, null])
    );
    assert!(posts[1].get("channel").is_none() && !posts[1].to_string().contains("+336"));

    let (_other, health) = evaluate(&world, &chat.config(&world, "mail")).await;
    assert_eq!(health["status"], "ok");
    let missed =
        sqlx::query_scalar("select count(absent_since) from finding where code = 'undelivered'");
    assert_eq!(missed.fetch_one(&h.pool).await.ok(), Some(0_i64));

    let ack = "ack undelivered --channel sms --provider sms --reason fixed --by ann";
    let exit = world.nuncio(&config, &Vec::from_iter(ack.split(' '))).await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
    let mut later = Vec::new();
    wait_until("the finding ends", async || {
        age(&h, 5).await;
        later.push(evaluate(&world, &config).await);
        (world.count_log_lines("finding ended: Messages are undelivered") > 0).then_some(())
    })
    .await;
    let end = &chat.wait_for(3).await[2];
    assert_eq!(
        (&end["event"], &end["finding"]["id"]),
        (&json!("ended"), &finding["id"])
    );
    assert_eq!(
        [": Messages are undelivered", URL_SECRET].map(|text| world.count_log_lines(text)),
        [2, 0]
    );

    let history: Value =
        serde_json::from_str(&world.nuncio(&config, &["findings", "--json"]).await.stdout).unwrap();
    let console = crate::harness::console::address(&mut first).await;
    let get = async |path: &str| {
        HttpClient::new()
            .get(&format!("http://{console}{path}"))
            .await
    };
    for list in history["findings"][0]["notifications"].as_array().unwrap() {
        let command = list["command"].as_str().unwrap().split(' ').skip(1);
        let listed = world.nuncio(&config, &Vec::from_iter(command)).await;
        let expected = if list["name"] == "undelivered" {
            "30 notifications."
        } else {
            "No notifications."
        };
        assert!(listed.stdout.contains(expected), "{list} {listed:?}");
        assert_eq!(
            get(list["href"].as_str().unwrap()).await.status,
            200,
            "{list}"
        );
    }
    for path in ["/", "/channels/sms", "/findings"] {
        let page = get(path).await.text;
        assert!(
            page.contains("route to FR failed to deliver") && page.contains("findings?period=24h"),
            "{page}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn health_fails_without_a_process_or_a_ledger_and_not_for_one_parked_message() {
    let (world, chat) = tokio::join!(World::new(), Chat::serve());
    let proxy = Proxy::for_postgres(&world.database.url).await;
    let mut config = chat.config(&world, "sms").database_via(proxy.address);
    let pager = Chat::serve().await;
    config.end = config.end.replace("[alerts]", "[[alerts]]") + &pager.pager_section();
    let h = harness(&world);
    h.set(h.parked("offer", Doubt::Timeout).await, "provider = 'sms'")
        .await;
    assert_eq!(world.nuncio(&config, &EXIT_CODE).await.code, Some(1));
    let (mut process, health) = evaluate(&world, &config).await;
    assert_eq!(health["status"], "ok");
    let exit = world.nuncio(&config, &EXIT_CODE).await;
    assert!(
        exit.code == Some(0) && exit.stdout.contains("1 parked"),
        "{exit:?}"
    );

    proxy.set_flow(Flow::Refuse);
    proxy.cut();
    let _never_connected = world.spawn(&config, &[]);
    assert_eq!(world.nuncio(&config, &EXIT_CODE).await.code, Some(1));
    wait_for_health(&mut process, |status| status == "failed").await;
    wait_until("each process alerts", async || {
        let mut posts = chat.wait_for(2).await;
        posts.retain(|post| post["finding"]["code"] == "database_unreachable");
        posts.dedup();
        (posts.len() > 1).then_some(())
    })
    .await;
    let events = pager.wait_for(3).await;
    let keys = events.iter().filter_map(|event| {
        event["dedup_key"]
            .as_str()?
            .strip_prefix("nuncio-database_unreachable-")
    });
    assert_eq!(
        std::collections::HashSet::<&str>::from_iter(keys).len(),
        1,
        "{events:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn check_posts_a_test_only_on_request_and_never_shows_the_url() {
    let (world, chat) = tokio::join!(World::new(), Chat::serve());
    let mut config = chat.config(&world, "sms");
    for (flag, expected) in [
        ("--json", "it needs --send-alert"),
        ("--send-alert", "alerts.url responded with status 500"),
        ("--send-alert", "ok       the webhook for alerts"),
    ] {
        let exit = world.nuncio(&config, &["check", flag]).await;
        assert!(
            exit.stdout.contains(expected) && !exit.stdout.contains(URL_SECRET),
            "{exit:?}"
        );
    }
    config.end = config.end.replace("http:", "ftp:");
    let exit = world.nuncio(&config, &["check", "--offline"]).await;
    assert!(
        exit.stderr.contains("alerts.url: expected a URL") && !exit.stderr.contains(URL_SECRET),
        "{exit:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn simultaneous_evaluations_open_one_record() {
    let world = World::new().await;
    let mut blocker = world.database.pool.begin().await.unwrap();
    sqlx::query("lock table finding in share mode")
        .execute(&mut *blocker)
        .await
        .unwrap();
    let record = async || {
        outage(Some(Critical))
            .record(&harness(&world).ledger)
            .await
            .unwrap()
    };
    tokio::join!(record(), record(), async {
        world.database.wait_for_blocked_sessions(2).await;
        blocker.commit().await.unwrap();
    });
    let records =
        sqlx::query_scalar("select count(*) from finding").fetch_one(&world.database.pool);
    assert_eq!(records.await.ok(), Some(1_i64));
}

#[tokio::test(flavor = "multi_thread")]
async fn each_destination_has_its_own_format_level_and_retries() {
    let (world, chat, pager) = tokio::join!(World::new(), Chat::serve(), Chat::serve());
    let unresponsive = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut config = chat.config(&world, "sms");
    config.end = format!(
        "[console]\nlisten = '127.0.0.1:0'\n[[alerts]]\nurl = 'http://{}'\nformat = 'slack'\n\
         [[alerts]]\nurl = '{}'\nformat = 'slack'\n{}",
        unresponsive.local_addr().unwrap(),
        chat.url,
        pager.pager_section(),
    );
    record_outage(&harness(&world)).await;
    let _processes = tokio::join!(evaluate(&world, &config), evaluate(&world, &config));
    let posts = chat.wait_for(4).await;
    let labels = posts
        .iter()
        .filter_map(|post| post["text"].as_str()?.split(':').next());
    assert_eq!(
        Vec::from_iter(labels.take(4)),
        [
            "nuncio WARNING",
            "nuncio WARNING",
            "nuncio now CRITICAL",
            "nuncio RESOLVED"
        ]
    );
    let events = pager.wait_for(3).await;
    assert_eq!(
        [0, 1, 2].map(|index| &events[index]["event_action"]),
        ["trigger", "trigger", "resolve"]
    );
}

fn queue(name: &str, by_incident: bool, level: Level) -> AlertQueue {
    AlertQueue {
        name: format!("{name} {by_incident}"),
        by_incident,
        level,
    }
}

/// Leases the queue's due entry, which a second process then cannot. Returns it with its event and attempts.
async fn claim(h: &Harness, queue: &AlertQueue) -> Option<(DueAlert, FindingEvent, u32)> {
    let due = h.ledger.due_alerts(&[queue]).await.unwrap().pop()?;
    let claim = async || {
        h.ledger
            .claim_alert(&due, Duration::from_mins(10))
            .await
            .unwrap()
    };
    let claimed = claim().await.unwrap();
    assert!(claim().await.is_none());
    let (event, is_incident) = match claimed.change {
        LoggedChange::Incident(_, change) => (change.event, true),
        LoggedChange::Finding(change) => (change.event, false),
    };
    assert_eq!(is_incident, queue.by_incident);
    Some((due, event, claimed.attempts))
}

#[test]
fn alerts_are_leased_in_order_from_their_least_level_and_for_an_hour() {
    on_a_fresh_ledger(async |h| {
        record_outage(&h).await;
        for by_incident in [false, true] {
            for (event, attempts, retry_in) in [
                (FindingEvent::Escalated, 1, Some(Duration::ZERO)),
                (FindingEvent::Escalated, 2, None),
                (FindingEvent::Ended, 1, None),
            ] {
                for queue in ["a", "b", "c"].map(|name| queue(name, by_incident, Critical)) {
                    let alert = claim(&h, &queue).await.unwrap();
                    assert_eq!((alert.1, alert.2), (event, attempts));
                    assert!(claim(&h, &queue).await.is_none());
                    h.ledger.finish_alert(&alert.0, retry_in).await.unwrap();
                }
            }
            let first = claim(&h, &queue("d", by_incident, Warning)).await.unwrap();
            assert_eq!(first.1, FindingEvent::Began);
            let lowered = claim(&h, &queue("a", by_incident, Warning)).await;
            assert!(lowered.is_none(), "a beginning after its end: {lowered:?}");
        }
        let old = "update incident_change set alert_states = null, at = at - interval '1 hour'";
        sqlx::query(old).execute(&h.pool).await.unwrap();
        for by_incident in [false, true] {
            assert!(claim(&h, &queue("d", by_incident, Warning)).await.is_none());
        }
    });
}

#[test]
fn a_refused_alert_holds_back_only_the_later_alerts_of_its_subject() {
    on_a_fresh_ledger(async |h| {
        record_outage(&h).await;
        record_outage(&h).await;
        for queue in [false, true].map(|by_incident| queue("a", by_incident, Critical)) {
            let (refused, ..) = claim(&h, &queue).await.unwrap();
            h.ledger
                .finish_alert(&refused, Some(Duration::ZERO))
                .await
                .unwrap();
            for expected in [
                (false, FindingEvent::Escalated),
                (false, FindingEvent::Ended),
                (true, FindingEvent::Escalated),
                (true, FindingEvent::Ended),
            ] {
                let (due, event, _) = claim(&h, &queue).await.unwrap();
                assert_eq!((due.id == refused.id, event), expected);
                h.ledger.finish_alert(&due, None).await.unwrap();
            }
        }
    });
}

#[test]
fn an_evaluation_keeps_the_lease_and_the_post_of_an_incidents_alert() {
    on_a_fresh_ledger(async |h| {
        let (record, queue) = (
            crate::harness::ledger::health::record_outage,
            queue("a", true, Warning),
        );
        record(&h).await;
        for (attempts, retry_in) in [(1, Some(Duration::ZERO)), (2, None)] {
            let alert = claim(&h, &queue).await.unwrap();
            assert_eq!(alert.2, attempts);
            record(&h).await;
            assert!(claim(&h, &queue).await.is_none());
            h.ledger.finish_alert(&alert.0, retry_in).await.unwrap();
        }
        record(&h).await;
        assert!(claim(&h, &queue).await.is_none());
    });
}

#[test]
fn prune_deletes_old_findings_with_their_changes() {
    on_a_fresh_ledger(async |h| {
        record_outage(&h).await;
        age(&h, 90 * 24 * 60).await;
        record_outage(&h).await;
        crate::harness::ledger::prune::run(&h, &[]).await;
        let left = sqlx::query_as(
            "select (select count(*) from finding), (select count(*) from incident_change), (select count(*) from incident)",
        );
        assert_eq!(
            left.fetch_one(&h.pool).await.ok(),
            Some((1_i64, 6_i64, 1_i64))
        );
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn receipts_that_never_came_are_a_finding_only_where_they_are_configured() {
    let world = World::new().await;
    let h = harness(&world);
    Sent {
        provider: "sms",
        ..Sent::new(30, None)
    }
    .ago(20)
    .insert(&h)
    .await;
    collect(&h).await;
    let without = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    for (config, expected) in [
        (without.clone().receipts(), "warning receipts_stopped - 30"),
        (without, ""),
    ] {
        let list = world.nuncio(&config, &["list", "--stuck", "--json"]).await;
        assert_eq!(findings(&list.stdout).join(", "), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_that_tripped_the_breaker_in_the_minute_of_an_acceptance_is_critical() {
    let world = World::new().await;
    let (h, config) = (
        harness(&world),
        world
            .config()
            .channel(Channel::new("sms", AtMostOnce, Supports::Nothing)),
    );
    Sent::new(1, None).ago(12).insert(&h).await;
    collect(&h).await;
    let failure = "insert into failed_request (notification_id, channel, attempt, reason, first_at)
        select $1, 'sms', 1, 'timeout', settled_at from entry where phase = 'sent'";
    sqlx::query(failure)
        .bind(h.doubtful("order/42").await)
        .execute(&h.pool)
        .await
        .unwrap();
    let is_failing = async || {
        world
            .nuncio(&config, &["list", "--stuck", "--json"])
            .await
            .stdout
            .contains("channel_failing")
    };
    assert!(!is_failing().await);
    h.ledger
        .mark_unavailable("sms", TripCause::Account, "HTTP 401", Duration::ZERO, 1)
        .await
        .unwrap();
    assert!(is_failing().await);
}
