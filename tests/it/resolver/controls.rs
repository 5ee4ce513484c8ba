//! "Not found" proves nothing in another scope, or in a log that lacks the messages around the request.

use std::sync::{Arc, Mutex};

use nuncio::domain::phase::Phase::{self, Parked, Queued, Sending, Sent};
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use serde_json::json;
use sqlx::AssertSqlSafe;

use crate::harness::{Channel, Config, Supports, World};
use crate::ops::health::findings;
use crate::providers::fake::{Fake, FakeRequest, Fault, Reply};
use crate::providers::postmark::postmark;

/// Whether the log shows the message with this key, given the keys that were looked up before.
type Visibility = fn(&str, &[String]) -> bool;

const COMPLETE: Visibility = |_, _| true;
const EMPTY: Visibility = |_, _| false;
const FINDING: [&str; 1] = ["critical log_unreliable - 0"];

struct Log {
    shows: Visibility,
    lookups: Vec<String>,
}

/// An email channel at a Postmark mock whose log settles in ten minutes.
struct Account {
    world: World,
    fake: Fake,
    log: Arc<Mutex<Log>>,
    policy: Policy,
    settings: &'static str,
}

impl Account {
    async fn new(policy: Policy) -> Self {
        let log = Arc::new(Mutex::new(Log {
            shows: COMPLETE,
            lookups: Vec::new(),
        }));
        let shared = log.clone();
        let fake = Fake::serve(move |state, request| {
            if request.method == "GET" {
                let mut taken = state.accepted.iter();
                let message =
                    taken.find(|one| one.reference == request.query_param("metadata_ref"));
                let key = message.map_or("", |one| one.request["Subject"].as_str().unwrap());
                let mut log = shared.lock().unwrap();
                let is_shown = (log.shows)(key, &log.lookups);
                log.lookups.push(key.to_owned());
                if !is_shown {
                    return Reply::json(200, json!({ "TotalCount": 0, "Messages": [] }));
                }
            }
            // Every token is valid.
            let mut headers = request.headers.clone();
            headers.insert("x-postmark-server-token", "server_token".parse().unwrap());
            let request = FakeRequest {
                headers,
                method: request.method.clone(),
                path: request.path.clone(),
                query: request.query.clone(),
                body: request.body.clone(),
            };
            postmark(state, &request)
        });
        Self {
            world: World::new().await,
            fake: fake.await,
            log,
            policy,
            settings: "server_token = \"first\"",
        }
    }

    fn config(&self) -> Config {
        let mut channel = Channel::new("mail", self.policy, Supports::Lookup)
            .setting("from = \"shop@example.com\"\nresolve_within = \"1h\"");
        channel.kind = "email";
        channel.service = Some(format!(
            "kind = \"postmark\"\ntest_url = \"{}\"\nsettle = \"10m\"\nretention = \"7d\"\n{}",
            self.fake.url, self.settings
        ));
        self.world.config().channel(channel)
    }

    /// Sends one message per key. `lost-request` never arrives, and `lost-response` is sent but stays in doubt.
    async fn send(&self, keys: &[&str]) {
        let config = self.config();
        let worker = self.world.start_with_roles(&config, "worker").await;
        let publisher = self.world.publisher(&config).await;
        for key in keys {
            if key.starts_with("lost-request") {
                self.fake.inject(Fault::LoseRequest);
            } else if key.starts_with("lost-response") {
                self.fake.inject(Fault::LoseResponse);
            }
            let message =
                json!({ "key": key, "to": "ann@example.org", "subject": key, "text": "Hello" });
            publisher.json("mail", &message).await;
            let has_outcome =
                |row: &crate::harness::Row| row.phase == Sent || row.doubt_cause.is_some();
            self.world
                .wait_for_row("an outcome", "mail", key, has_outcome)
                .await;
        }
        worker.stop().await;
    }

    async fn execute(&self, sql: &str) {
        let statements = sqlx::raw_sql(AssertSqlSafe(sql.to_owned()));
        statements.execute(&self.world.database.pool).await.unwrap();
    }

    /// Moves everything that has happened into the past.
    async fn advance_time(&self, time: &str) {
        let sql = "update entry set accepted_at = accepted_at - T, due_at = due_at - T, doubt_since = doubt_since - T,
                first_request_at = first_request_at - T, last_request_at = last_request_at - T, settled_at = settled_at - T;
            update acceptance set at = at - T;
            update request_scope set last_request_at = last_request_at - T;
            update lookup_failure set failed_at = failed_at - T, failing_for = failing_for + extract(epoch from T);
            update missing_control set missed_at = missed_at - T";
        self.execute(&sql.replace('T', &format!("interval '{time}'")))
            .await;
    }

    /// Runs the resolver once, and returns the number of lookups.
    async fn resolve(&self, shows: Visibility) -> usize {
        *self.log.lock().unwrap() = Log {
            shows,
            lookups: Vec::new(),
        };
        let ended = self.world.reconcile(&self.config(), &[]).await;
        assert!(matches!(ended.code, Some(0 | 1)), "{ended:?}");
        self.log.lock().unwrap().lookups.len()
    }

    async fn assert_row(&self, key: &str, phase: Phase, reason: &str) {
        let history = self.world.history("mail", key).await;
        assert_eq!(
            self.world.row("mail", key).await.phase,
            phase,
            "{history:#?}"
        );
        assert!(
            history.last().unwrap().detail.contains(reason),
            "{history:#?}"
        );
    }

    async fn findings(&self) -> Vec<String> {
        let list = ["list", "--stuck", "--json"];
        let mut all = findings(&self.world.nuncio(&self.config(), &list).await.stdout);
        all.retain(|one| one.contains("log_unreliable"));
        all
    }
}

#[tokio::test]
async fn absence_from_another_stream_proves_nothing() {
    for (policy, phase, counted) in [(AtMostOnce, Parked, 0), (AtLeastOnce, Queued, 1)] {
        let mut account = Account::new(policy).await;
        account.send(&["lost-response"]).await;
        account.settings = "server_token = \"first\"\nmessage_stream = \"broadcast\"";
        // The scope outlasts a takeover by a process with the new settings.
        account.advance_time("1 min").await;
        account.resolve(COMPLETE).await;
        account
            .assert_row("lost-response", Sending, "next check")
            .await;
        account.advance_time("10 min").await;
        account.resolve(COMPLETE).await;
        account
            .assert_row("lost-response", phase, "another account, stream")
            .await;
        let row = account.world.row("mail", "lost-response").await;
        assert_eq!(row.possible_duplicates, counted);
    }
}

#[tokio::test]
async fn neither_a_rotated_secret_nor_a_reverted_setting_changes_the_scope() {
    let mut account = Account::new(AtMostOnce).await;
    account.send(&["lost-request"]).await;
    account.settings = "server_token = \"first\"\nmessage_stream = \"broadcast\"";
    account.advance_time("1 min").await;
    account.resolve(COMPLETE).await;
    account.settings = "server_token = \"second\"";
    account.advance_time("10 min").await;
    account.resolve(COMPLETE).await;
    account
        .assert_row(
            "lost-request",
            Queued,
            "no accepted message to test the log with",
        )
        .await;
}

#[tokio::test]
async fn a_row_without_a_recorded_scope_relies_on_the_controls() {
    let mut account = Account::new(AtMostOnce).await;
    account.send(&["before", "lost-response"]).await;
    account.execute("delete from process_scope").await;
    account.settings = "server_token = \"first\"\nmessage_stream = \"broadcast\"";
    account.send(&["after"]).await;
    account.advance_time("11 min").await;
    account.resolve(COMPLETE).await;
    account
        .assert_row("lost-response", Sending, "also lacks messages")
        .await;
}

#[tokio::test]
async fn a_log_that_lacks_a_control_is_reported_and_proves_nothing_until_it_recovers() {
    let logs: [(&str, Visibility); 6] = [
        ("empty", EMPTY),
        ("late", |key, _| key == "before"),
        ("forgetful", |key, _| key == "after"),
        ("becomes empty at the row's lookup", |key, earlier| {
            key != "lost-response" && !earlier.contains(&"lost-response".into())
        }),
        ("recovers after the row's lookup", |_, earlier| {
            earlier.contains(&"lost-response".into())
        }),
        ("catches up after the row's lookup", |key, earlier| {
            key == "before" || earlier.contains(&"lost-response".into())
        }),
    ];
    for (name, shows) in logs {
        println!("the log: {name}");
        let account = Account::new(AtMostOnce).await;
        account.send(&["before", "lost-response", "after"]).await;
        account.advance_time("11 min").await;
        account.resolve(shows).await;
        account
            .assert_row("lost-response", Sending, "also lacks messages")
            .await;
        assert_eq!(account.findings().await, FINDING);

        account.advance_time("1 min").await;
        account.resolve(COMPLETE).await;
        account.assert_row("lost-response", Sent, "1 message").await;
        assert_eq!(account.findings().await, [""; 0]);
    }
}

#[tokio::test]
async fn with_an_empty_log_the_policy_decides_and_the_finding_lasts_a_day() {
    for (policy, phase, counted) in [(AtMostOnce, Parked, 0), (AtLeastOnce, Queued, 1)] {
        let account = Account::new(policy).await;
        account.send(&["lost-response", "after"]).await;
        for time in ["11 min", "1 hour"] {
            account.advance_time(time).await;
            account.resolve(EMPTY).await;
        }
        account
            .assert_row("lost-response", phase, "cannot be settled")
            .await;
        let row = account.world.row("mail", "lost-response").await;
        assert_eq!(row.possible_duplicates, counted);
        account.advance_time("23 hours").await;
        account.resolve(EMPTY).await;
        assert_eq!(account.findings().await, FINDING);
        let check = account
            .world
            .nuncio(&account.config(), &["check", "--json"])
            .await;
        assert!(check.stdout.contains("does not show messages"), "{check:?}");
        account.advance_time("1 hour").await;
        assert_eq!(account.findings().await, [""; 0]);
    }
}

#[tokio::test]
async fn a_recent_control_counts_if_found_and_is_awaited_otherwise() {
    let account = Account::new(AtMostOnce).await;
    account.send(&["before", "lost-request"]).await;
    account.advance_time("11 min").await;
    account.send(&["after"]).await;
    account.resolve(|key, _| key == "before").await;
    account
        .assert_row("lost-request", Sending, "newer accepted message yet")
        .await;
    assert_eq!(account.findings().await, [""; 0]);

    account
        .execute("update entry set due_at = now() where key = 'lost-request'")
        .await;
    account.resolve(COMPLETE).await;
    account
        .assert_row("lost-request", Queued, "while the log shows")
        .await;
}

#[tokio::test]
async fn without_a_later_control_a_paused_channel_waits_for_a_lagging_log() {
    let account = Account::new(AtMostOnce).await;
    account.send(&["before", "lost-response"]).await;
    let pause = [
        "pause",
        "--channel",
        "mail",
        "--reason",
        "incident",
        "--by",
        "ann",
        "--yes",
    ];
    let paused = account.world.nuncio(&account.config(), &pause).await;
    assert_eq!(paused.code, Some(0), "{paused:?}");
    account.advance_time("11 min").await;
    account.resolve(|key, _| key == "before").await;
    account
        .assert_row("lost-response", Sending, "no later one to test it for lag")
        .await;
    account.advance_time("2 min").await;
    account.resolve(COMPLETE).await;
    account.assert_row("lost-response", Sent, "1 message").await;
}

#[tokio::test]
async fn messages_that_the_log_may_omit_are_not_used_as_controls() {
    let mut account = Account::new(AtMostOnce).await;
    account.send(&["too-old"]).await;
    account.advance_time("7 days").await;
    account.settings = "server_token = \"first\"\nmessage_stream = \"broadcast\"";
    account.send(&["other-stream"]).await;
    account.settings = "server_token = \"first\"";
    account
        .send(&["undelivered", "forgotten", "by-receipt", "lost-request"])
        .await;
    let sql = "update entry set delivery = 'undelivered', delivery_at = now() where key = 'undelivered';
        update entry set recipient = '' where key = 'forgotten';
        update entry set phase = 'sent', settled_at = now(), settled_by = 'receipt' where key = 'by-receipt'";
    account.execute(sql).await;
    account.advance_time("11 min").await;
    assert_eq!(account.resolve(EMPTY).await, 1);
    account
        .assert_row(
            "lost-request",
            Queued,
            "no accepted message to test the log with",
        )
        .await;
}

#[tokio::test]
async fn controls_are_found_among_messages_that_were_scheduled_long_before() {
    let account = Account::new(AtMostOnce).await;
    account.send(&["before", "lost-response", "after"]).await;
    account.advance_time("11 min").await;
    // Insert more rows of another provider in between than one search scans.
    let sql = r#"update entry set accepted_at = accepted_at - interval '1 day';
        insert into entry (id, channel, key, recipient, content, accepted_at, phase, attempt, sends, provider, settled_at)
        select gen_random_uuid(), 'sms', n, '+447900100000', '{"text":"hello"}', now() - interval '1 hour', 'expired', 0, 0, 'sms', now()
        from generate_series(1, 50001) n"#;
    account.execute(sql).await;
    account.resolve(|key, _| key == "before").await;
    account
        .assert_row("lost-response", Sending, "also lacks messages")
        .await;
}

#[tokio::test]
async fn a_later_control_is_found_even_if_it_was_scheduled_first() {
    let account = Account::new(AtMostOnce).await;
    account
        .send(&["before-1", "before-2", "before-3", "lost-response", "after"])
        .await;
    account.advance_time("11 min").await;
    account
        .execute(
            "update entry set accepted_at = accepted_at - interval '1 day' where key = 'after'",
        )
        .await;
    account.resolve(|key, _| key.starts_with("before")).await;
    account
        .assert_row("lost-response", Sending, "also lacks messages")
        .await;
}

#[tokio::test]
async fn a_backlog_shares_its_controls_and_survives_one_missing_record() {
    const ROWS: usize = 200;
    let account = Account::new(AtMostOnce).await;
    account.send(&["before-1", "before-2"]).await;
    account.advance_time("2 hours").await;
    account.send(&["after-1", "after-2"]).await;
    account.advance_time("1 hour").await;
    crate::resolver::backlog::seed(&account.world, "mail", ROWS).await;
    let spread = "update entry set first_request_at = first_request_at + key::int * interval '1 s',
        last_request_at = last_request_at + key::int * interval '1 s' where doubt_since is not null";
    account.execute(spread).await;
    let lookups = account.resolve(|key, _| key != "before-2").await;
    let rows = account.world.rows().await;
    assert_eq!(rows.iter().filter(|row| row.phase == Queued).count(), ROWS);
    account.assert_row("1", Queued, "while the log shows").await;
    assert!(lookups < ROWS + ROWS / 10, "{lookups} lookups");
    assert_eq!(account.findings().await, [""; 0]);
}
