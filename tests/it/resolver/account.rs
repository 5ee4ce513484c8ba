//! An account at a Postmark mock whose log, failures and time a test controls.

use std::sync::{Arc, Mutex};

use nuncio::domain::phase::Phase::{self, Sent};
use nuncio::domain::policy::Policy;
use nuncio::ledger::doubt::lookup_failures::WHOLE_LOG;
use serde_json::{Value, json};

use crate::harness::fake::postmark::postmark;
use crate::harness::fake::{Fake, FakeRequest, Fault, Reply};
use crate::harness::ledger::health::findings;
use crate::harness::{Channel, Config, Supports, World, execute, wait_until};

/// Whether the log shows the message with this key, given the keys that were looked up before.
pub type Visibility = fn(&str, &[String]) -> bool;

pub const COMPLETE: Visibility = |_, _| true;
pub const EMPTY: Visibility = |_, _| false;
pub const NO_LATER_CONTROL: &str = "no message was accepted later";

struct Log {
    shows: Visibility,
    lookups: Vec<String>,
}

/// An email channel at a Postmark mock whose log settles in ten minutes.
pub struct Account {
    pub world: World,
    pub fake: Fake,
    log: Arc<Mutex<Log>>,
    policy: Policy,
    pub settings: &'static str,
    pub channel_settings: &'static str,
}

impl Account {
    pub async fn new(policy: Policy) -> Self {
        let log = Arc::new(Mutex::new(Log {
            shows: COMPLETE,
            lookups: Vec::new(),
        }));
        let shared = log.clone();
        let fake = Fake::serve(move |state, request| {
            if request.method == "GET" && !request.is_credentials_test() {
                let mut taken = state.accepted.iter();
                let message =
                    taken.find(|one| one.reference == request.query_param("metadata_ref"));
                let key = message.map_or("", |one| one.request["Subject"].as_str().unwrap());
                let mut log = shared.lock().unwrap();
                let is_shown = (log.shows)(key, &log.lookups) && !key.ends_with("@broadcast");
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
            let reply = postmark(state, &request);
            let subject = || request.json()["Subject"].to_string();
            match request.method == "POST" && subject().contains("incident") {
                true => Reply::text(504, "Gateway Timeout"),
                false => reply,
            }
        });
        Self {
            world: World::new().await,
            fake: fake.await,
            log,
            policy,
            channel_settings: "",
            settings: "server_token = \"first\"",
        }
    }

    pub fn config(&self) -> Config {
        let mut channel = Channel::new("mail", self.policy, Supports::Lookup)
            .setting("from = \"shop@example.com\"\nresolve_within = \"1h\"")
            .setting(self.channel_settings);
        channel.kind = "email";
        channel.service = Some(format!(
            "kind = \"postmark\"\ntest_url = \"{}\"\nsettle = \"10m\"\nretention = \"7d\"\n{}",
            self.fake.url, self.settings
        ));
        self.world.config().channel(channel)
    }

    /// Sends one message per key. `lost-request` never arrives, and `lost-response` is sent but stays in doubt.
    /// Every request for `incident` is sent and gets a 504. The ending `@STREAM` adds a header with that stream.
    pub async fn send(&self, keys: &[&str]) {
        let config = self.config();
        let worker = self.world.start_with_roles(&config, "worker").await;
        let publisher = self.world.publisher(&config).await;
        for key in keys {
            if key.starts_with("lost-request") {
                self.fake.inject(Fault::LoseRequest);
            } else if key.starts_with("lost-response") {
                self.fake.inject(Fault::LoseResponse);
            }
            publisher.json("mail", &email(key)).await;
            let has_outcome =
                |row: &crate::harness::Row| row.phase == Sent || row.doubt_cause.is_some();
            self.world
                .wait_for_row("an outcome", "mail", key, has_outcome)
                .await;
        }
        wait_until("nothing is queued or in flight", async || {
            let sql = "select from notification where phase = 'queued' or phase = 'sending' and last_request_at > now()";
            let open = sqlx::query(sql).fetch_all(&self.world.database.pool).await;
            open.unwrap().is_empty().then_some(())
        })
        .await;
        worker.stop().await;
    }

    /// After each of these times, runs the resolver and sends what it has queued.
    pub async fn run(&self, times: &[&str], shows: Visibility) {
        for time in times {
            self.advance_time(time).await;
            self.resolve(shows).await;
            let rows = self.world.rows().await;
            if rows.iter().any(|row| row.phase == Phase::Queued) {
                self.send(&[]).await;
            }
        }
    }

    /// How many emails were sent for each key.
    pub fn copies<const N: usize>(&self, keys: [&str; N]) -> [usize; N] {
        let sent = self.fake.state().accepted.clone();
        keys.map(|key| {
            sent.iter()
                .filter(|it| it.request["Subject"] == key)
                .count()
        })
    }

    /// The output of `nuncio explain`, on one line.
    pub async fn explain(&self, key: &str) -> String {
        let id = World::reference("mail", key).to_string();
        let ended = self.world.nuncio(&self.config(), &["explain", &id]).await;
        Vec::from_iter(ended.stdout.split_whitespace()).join(" ")
    }

    /// Whether the ledger holds a failed lookup or a missing control against the log.
    pub async fn blames_log(&self) -> bool {
        let sql = "select exists (select from lookup_failure where notification_id = $1)
            or exists (select from missing_control)";
        let query = sqlx::query_scalar(sql).bind(WHOLE_LOG);
        query.fetch_one(&self.world.database.pool).await.unwrap()
    }

    /// Moves everything that has happened into the past.
    pub async fn advance_time(&self, time: &str) {
        let sql = "update entry set accepted_at = accepted_at - T, due_at = due_at - T, doubt_since = doubt_since - T,
                first_request_at = first_request_at - T, last_request_at = last_request_at - T, settled_at = settled_at - T;
            update claim_batch set lease_ends = lease_ends - T;
            update acceptance set at = at - T;
            update request_scope set last_request_at = last_request_at - T;
            update lookup_failure set failed_at = failed_at - T, failing_for = failing_for + extract(epoch from T);
            update missing_control set missed_at = missed_at - T";
        execute(&self.world, sql.replace('T', &format!("interval '{time}'"))).await;
    }

    /// Runs the resolver once, and returns the number of lookups.
    pub async fn resolve(&self, shows: Visibility) -> usize {
        *self.log.lock().unwrap() = Log {
            shows,
            lookups: Vec::new(),
        };
        let ended = self.world.reconcile(&self.config(), &[]).await;
        assert!(matches!(ended.code, Some(0 | 1)), "{ended:?}");
        self.log.lock().unwrap().lookups.len()
    }

    pub async fn assert_row(&self, key: &str, phase: Phase, reason: &str) {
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

    pub async fn findings(&self) -> Vec<String> {
        let list = ["list", "--stuck", "--json"];
        let mut all = findings(&self.world.nuncio(&self.config(), &list).await.stdout);
        all.retain(|one| one.contains("log_unreliable"));
        all
    }
}

pub fn email(key: &str) -> Value {
    let mut email = json!({ "key": key, "to": "ann@example.org", "subject": key, "text": "Hello" });
    if let Some((_, stream)) = key.split_once('@') {
        email["headers"] = json!({ "X-PM-Message-Stream": stream });
    }
    email
}
