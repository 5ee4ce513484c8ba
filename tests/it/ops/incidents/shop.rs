//! A shop that texts through a mock of Twilio and has a webhook for alerts. Time passes between restarts.

use std::sync::{Arc, LazyLock, Mutex};

use axum::http::{Method, StatusCode};
use axum::{Json, Router};
use regex::Regex;
use serde_json::{Value, json};
use sqlx::AssertSqlSafe;
use uuid::Uuid;

use crate::harness::ledger::harness;
use crate::harness::ledger::stats::collect;
use crate::harness::twilio::signed_post;
use crate::harness::wording::normalize;
use crate::harness::{Config, Worker, World, recipient, wait_until};
use crate::ops::alerts::{Chat, wait_for_health};

/// A row in doubt does not become overdue, which would look like a stalled resolver.
const AGE: &str = "
    update entry set accepted_at = accepted_at - T, settled_at = settled_at - T, doubt_since = doubt_since - T,
        first_request_at = first_request_at - T, last_request_at = last_request_at - T, expires_at = expires_at - T,
        due_at = case when doubt_since is not null and due_at - T < now() then now() else due_at - T end;
    update last_acceptance set requested_at = requested_at - T, failing_since = failing_since - T, failed_at = failed_at - T;
    update closed_provider set closed_since = closed_since - T, opens_at = opens_at - T, probe_ends_at = null;
    update account_refusal set refused_at = refused_at - T;
    update receipt_code set at = at - T;
    update acceptance set at = at - T;
    update failed_request set first_at = first_at - T, last_at = last_at - T;
    update provider_request set requested_at = requested_at - T, ended_at = ended_at - T, recorded_at = recorded_at - T;
    update finding set counted_since = counted_since - T;
    update finding set began_at = began_at - T, milder_since = milder_since - T, absent_since = absent_since - T;
    update incident_change set alert_states = (select jsonb_object_agg(key, value
        || jsonb_build_object('due_at', (value->>'due_at')::timestamptz - T)) from jsonb_each(alert_states));
    update incident set record = record || jsonb_build_object(
        'began_at', (record->>'began_at')::timestamptz - T, 'recovered_at', (record->>'recovered_at')::timestamptz - T)";

pub struct Shop {
    pub world: World,
    pub config: Config,
    chat: Chat,
    /// Twilio's status and error code, while it fails.
    fault: Arc<Mutex<Option<(u16, u32)>>>,
    received: Arc<Mutex<Vec<String>>>,
    process: Option<Worker>,
}

impl Shop {
    /// `alerts` and `console` are further keys of these sections.
    pub async fn open(alerts: &str, console: &str) -> Self {
        let (world, chat) = tokio::join!(World::new(), Chat::serve());
        let fault = Arc::<Mutex<Option<(u16, u32)>>>::default();
        let received = Arc::<Mutex<Vec<String>>>::default();
        let (current, recipients) = (fault.clone(), received.clone());
        let respond = move |method: Method, form: String| async move {
            let (status, body) = match *current.lock().unwrap() {
                Some((status, code)) => {
                    (status, json!({ "code": code, "message": "Ask @channel" }))
                }
                None if method == Method::GET => (200, json!({ "messages": [] })),
                None => (
                    201,
                    json!({ "sid": format!("SM{}", Uuid::new_v4().simple()) }),
                ),
            };
            let to = url::form_urlencoded::parse(form.as_bytes())
                .filter(|(name, _)| name == "To" && status == 201);
            recipients
                .lock()
                .unwrap()
                .extend(to.map(|(_, to)| to.into_owned()));
            (StatusCode::from_u16(status).unwrap(), Json(body))
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let twilio = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, Router::new().fallback(respond)).into_future());
        let channel = "kind = 'sms'\nproviders = ['twilio']\nfrom = '+15005550006'\npolicy = 'at-least-once'\nresend.within = '5m'";
        let mut config = world.config();
        config.whole = Some(format!(
            "database.url = '{}'\ndatabase.pool = 2\nbroker.enabled = false\nresolver.every = '200ms'\n\
             http.listen = '127.0.0.1:0'\nintake.listen = '127.0.0.1:0'\n\
             [receipts]\nlisten = '127.0.0.1:0'\nurl = 'https://hooks.example.com'\n\
             [console]\nlisten = '127.0.0.1:0'\n{console}\n[alerts]\nurl = '{}'\n{alerts}\n\
             [channels.codes]\n{channel}\n[channels.orders]\n{channel}\n[channels.events]\n{channel}\n\
             [[channels.events.rules]]\nkey = '{{{{ event.id }}}}'\noccurred_at = '{{{{ event.time }}}}'\n\
             to = '+442079460018'\ntext = '{{{{ event.typo }}}}'\n\
             [providers.twilio]\nkind = 'twilio'\naccount_sid = 'AC0123'\nsecret = 'SWORDFISH'\n\
             test_url = 'http://{twilio}'\nreceipts.secret = 'SWORDFISH'\n",
            world.database.url, chat.url,
        ));
        let mut shop = Self {
            world,
            config,
            chat,
            fault,
            received,
            process: None,
        };
        shop.start().await;
        shop
    }

    /// Adds the email channels `logins` and `invoices`, with a mock of Postmark.
    pub async fn add_email(&mut self) {
        let recipients = self.received.clone();
        let accept = move |Json(email): Json<Value>| async move {
            let to = email["To"].as_str().unwrap().to_owned();
            recipients.lock().unwrap().push(to);
            Json(json!({ "MessageID": Uuid::new_v4() }))
        };
        let empty_log = async || Json(json!({ "TotalCount": 0, "Messages": [] }));
        let router = Router::new()
            .route("/email", axum::routing::post(accept))
            .fallback(empty_log);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let postmark = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, router).into_future());
        let channel = "kind = 'email'\nfrom = 'shop@example.com'\npolicy = 'at-most-once'";
        let provider = format!(
            "kind = 'postmark'\nserver_token = 'SWORDFISH'\ntest_url = 'http://{postmark}'\n\
             receipts = {{ user = 'nuncio', password = 'SWORDFISH-SWORDFISH' }}"
        );
        *self.config.whole.as_mut().unwrap() += &format!(
            "[channels.logins]\n{channel}\nproviders = ['postmark']\n[channels.invoices]\n{channel}\nproviders = ['postmark']\n\
             [channels.letters]\n{channel}\nproviders = ['broadcast']\n[providers.postmark]\n{provider}\n\
             [providers.broadcast]\n{provider}\nmessage_stream = 'broadcast'\n"
        );
        self.pass(0, "").await;
    }

    /// Sends an email, and posts its receipt: a `Delivery`, or a `Bounce` of the type `Blocked`.
    pub async fn email(&mut self, channel: &str, to: &str, record_type: &str) {
        let email = json!({ "key": to, "to": to, "subject": "Hello", "text": "Hello" });
        assert_eq!(self.post(channel, email).await, 202);
        let row = self
            .world
            .wait_for_row("is sent", channel, to, |row| row.provider_id.is_some())
            .await;
        let bounce = (record_type == "Bounce").then_some("Blocked");
        let event =
            json!({ "RecordType": record_type, "Type": bounce, "MessageID": row.provider_id });
        let request = crate::harness::reqwest_client()
            .post(self.url("listening for receipts").await + "/receipts/" + &row.provider)
            .basic_auth("nuncio", Some("SWORDFISH-SWORDFISH"))
            .body(event.to_string());
        assert!(request.send().await.unwrap().status().is_success());
    }

    pub fn fail(&self, fault: Option<(u16, u32)>) {
        *self.fault.lock().unwrap() = fault;
    }

    /// The recipients of the messages that the providers have accepted.
    pub fn received(&self) -> Vec<String> {
        self.received.lock().unwrap().clone()
    }

    /// Starts a process, and waits for its first evaluation.
    async fn start(&mut self) {
        let mut process = self.world.spawn(&self.config, &[]);
        process.ready().await;
        wait_for_health(&mut process, |status| status != "stale").await;
        self.process = Some(process);
    }

    /// Lets these minutes pass, after the statement `meanwhile`.
    pub async fn pass(&mut self, minutes: u32, meanwhile: &str) {
        self.process.take().unwrap().stop().await;
        let age = AGE.replace(" T", &format!(" interval '{minutes} min'"));
        let statements = sqlx::raw_sql(AssertSqlSafe(format!("{meanwhile}; {age}")));
        statements.execute(&self.world.database.pool).await.unwrap();
        // Refusals count once the statistics have reached them.
        collect(&harness(&self.world)).await;
        self.start().await;
    }

    /// Records the current findings and their incidents, while the messages keep their times.
    pub async fn confirm_findings(&mut self) {
        self.pass(0, "").await;
        let age = "update finding set began_at = began_at - interval '30 s' where not is_confirmed";
        self.pass(0, age).await;
    }

    /// Every request that the webhook has received so far.
    pub fn posted(&self) -> Vec<Value> {
        self.chat.posts.lock().unwrap().clone()
    }

    /// Lets time pass until there are this many different posts. The webhook has refused the first once.
    pub async fn posts(&mut self, count: usize) -> Vec<Value> {
        for _ in 0..12 {
            let posts = self.chat.posts.lock().unwrap().clone();
            if posts.len() > count {
                return posts[1..].to_vec();
            }
            self.pass(3, "").await;
        }
        panic!("expected {count} posts: {:?}", self.chat.posts);
    }

    pub async fn wait_for(&self, condition: &str) {
        wait_for(&self.world, condition).await;
    }

    pub async fn wait_for_log(&mut self, text: &str) -> String {
        self.process.as_mut().unwrap().wait_for_log(text).await
    }

    pub async fn url(&mut self, listener: &str) -> String {
        let line = self.wait_for_log(listener).await;
        format!("http://{}", line.split_once("address=").unwrap().1.trim())
    }

    pub async fn post(&mut self, channel: &str, body: Value) -> u16 {
        let url = format!(
            "{}/v1/notifications?channel={channel}",
            self.url("listening for notifications").await
        );
        let request = crate::harness::reqwest_client()
            .post(url)
            .header("content-type", "application/json");
        request
            .body(body.to_string())
            .send()
            .await
            .unwrap()
            .status()
            .as_u16()
    }

    pub async fn send(&mut self, channel: &str, key: &str) {
        assert_eq!(
            self.post(
                channel,
                json!({ "key": key, "to": recipient(key), "text": "Hello" })
            )
            .await,
            202
        );
    }

    /// Posts the receipt of a message, once it is sent.
    pub async fn report(&mut self, channel: &str, key: &str, status: &str, code: &str) {
        let row = self
            .world
            .wait_for_row("is sent", channel, key, |row| row.provider_id.is_some())
            .await;
        let fields = [
            ("ErrorCode", code),
            ("MessageSid", row.provider_id.as_deref().unwrap()),
            ("MessageStatus", status),
        ];
        let (client, listener) = (
            crate::harness::reqwest_client(),
            self.url("listening for receipts").await,
        );
        let url = "https://hooks.example.com/receipts/twilio";
        let response = signed_post(&client, &listener, url, "SWORDFISH", &fields)
            .send()
            .await;
        assert!(response.unwrap().status().is_success());
    }

    /// This array of `status --json`.
    pub async fn incidents(&self, field: &str) -> Vec<Value> {
        let status: Value = serde_json::from_str(&self.nuncio("status --json").await).unwrap();
        status[field].as_array().unwrap().clone()
    }

    pub async fn nuncio(&self, line: &str) -> String {
        let exit = self
            .world
            .nuncio(&self.config, &Vec::from_iter(line.split(' ')))
            .await;
        assert_eq!(exit.code, Some(0), "{exit:?}");
        exit.stdout
    }
}

pub async fn wait_for(world: &World, condition: &str) {
    wait_until(condition, async || {
        let query =
            sqlx::query_scalar::<_, Option<bool>>(AssertSqlSafe(format!("select ({condition})")));
        (query.fetch_one(&world.database.pool).await.unwrap() == Some(true)).then_some(())
    })
    .await;
}

/// One post a line, without times, ids and paths.
pub fn stable(posts: &[Value]) -> String {
    static TIMES: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(\d{4}-\d\d-\d\d[ T])?\d\d:\d\d(:\d\d|Z)?\b|\b\d+ (min|s)\b").unwrap()
    });
    let lines = posts
        .iter()
        .map(|post| normalize(&TIMES.replace_all(&post.to_string(), "TIME")));
    Vec::from_iter(lines).join("\n")
}
