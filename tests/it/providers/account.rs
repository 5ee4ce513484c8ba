//! A configured account with a service, as a worker has it, without the ledger around it.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{TimeDelta, Utc};
use nuncio::config::{self, Config};
use nuncio::domain::identity;
use nuncio::domain::notification::{Content, Notification};
use nuncio::domain::outcome::{LookupResult, Outcome, label};
use nuncio::domain::receipt::{Delivery, Receipt};
use nuncio::provider::client::Client;
use nuncio::provider::{
    LookupQuery, Message, Provider, RenderError, Request, Response, SERVICES, WebhookAction,
    WebhookError, WebhookRequest, log,
};
use nuncio::telemetry::metrics::Metrics;
use nuncio::worker::request::attempt;
use reqwest::header::HeaderMap;
use ring::hmac;
use serde_json::Value;
use url::Url;

use super::fake::{Book, Fake, Fault, Reply, Seen};

/// Under which providers reach us, in these tests.
const HOOKS: &str = "https://hooks.example.com";

pub struct Account {
    /// The service.
    pub fake: Fake,
    config: Config,
    client: Client,
    notification: Notification,
}

impl Account {
    /// An account with a service of its own, which answers so.
    pub async fn open(
        dialect: impl Fn(&mut Book, &Seen) -> Reply + Send + Sync + 'static,
        settings: &str,
    ) -> Self {
        Self::new(&Fake::serve(dialect).await, settings)
    }

    /// An account with a fake. `settings` are the lines of `[providers.p]`; every secret that they
    /// take from the environment is its variable's name in lower case.
    pub fn new(fake: &Fake, settings: &str) -> Self {
        let names_it = |name: &str| settings.contains(&format!("kind = \"{name}\""));
        let service = SERVICES.iter().find(|(name, _)| names_it(name));
        let kind = service.expect("a service").1.carries[0].as_str();
        Self::with_channel(fake, kind, "", settings)
    }

    /// As above, with a kind of channel and more lines for it. `FAKE` in the settings is the fake's address.
    pub fn with_channel(fake: &Fake, kind: &str, channel: &str, settings: &str) -> Self {
        Self::in_environment(fake, kind, channel, settings, &|name| {
            Some(name.to_lowercase())
        })
    }

    /// As above, with these variables.
    pub fn in_environment(
        fake: &Fake,
        kind: &str,
        channel: &str,
        settings: &str,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Self {
        // A relay is at an address of its own anyway, and so is a described gateway.
        let is_elsewhere = ["kind = \"smtp\"", "kind = \"http\"", "test_url = "];
        let settings = settings.replace("FAKE/", fake.url.as_str());
        let test_url = match is_elsewhere.iter().any(|has| settings.contains(has)) {
            true => String::new(),
            false => format!("test_url = \"{}\"\n", fake.url),
        };
        let text = format!(
            "[receipts]\nurl = \"{HOOKS}\"\n\
             [channels.c]\nkind = \"{kind}\"\npolicy = \"at-most-once\"\nproviders = [\"p\"]\n\
             resolve_within = \"90d\"\n{channel}\n\
             [providers.p]\nrequest_timeout = \"10s\"\n{test_url}{settings}\n"
        );
        let env = |name: &str| match name {
            "NUNCIO_DATABASE_URL" => Some("postgres://db/nuncio".to_owned()),
            "NUNCIO_AMQP_URL" => Some("amqp://mq".to_owned()),
            name => variable(name),
        };
        let config = config::parse("test.toml", &text, &env);
        let config = config.unwrap_or_else(|errors| panic!("{errors}\n{text}"));
        let (to, content) = match kind {
            "sms" => ("+442079460018", sms("Your code is 1234")),
            _ => (
                "ann@example.org",
                mail("Your invoice", "It is in your account."),
            ),
        };
        let notification = Notification {
            id: identity::notification_id("c", "order/42"),
            channel: "c".into(),
            key: "order/42".into(),
            to: to.into(),
            content,
            send_at: None,
            expires_at: None,
            occurred_at: None,
            stream: None,
            seq: None,
        };
        Self {
            fake: fake.clone(),
            config,
            client: Client::new().expect("there is TLS"),
            notification,
        }
    }

    pub fn provider(&self) -> &Provider {
        &self.config.channels[0].providers[0]
    }

    /// The message that this account sends, to be changed.
    pub fn notification(&mut self) -> &mut Notification {
        &mut self.notification
    }

    /// Our reference for it.
    pub fn reference(&self) -> String {
        self.notification.send_key(1).to_string()
    }

    fn message(&self) -> Message<'_> {
        Message::new(&self.config.channels[0], &self.notification, 1)
    }

    /// The request that sends the message.
    pub fn request(&self) -> Request {
        self.try_request().expect("it has a form")
    }

    /// The request, or why none can be built.
    pub fn try_request(&self) -> Result<Request, RenderError> {
        self.provider().request(&self.message())
    }

    /// Sends the message; twice gives the same bytes.
    pub async fn send(&self) -> Outcome {
        let provider = self.provider();
        assert_eq!(self.request().hash(), self.request().hash());
        attempt(&self.client, provider, self.request(), &Metrics::new())
            .await
            .outcome
    }

    /// Sends the message. The service takes it, and its answer is lost.
    pub async fn loses_an_answer(&self) {
        self.fake.next(Fault::LoseAnswer);
        let outcome = self.send().await;
        assert!(matches!(outcome, Outcome::Unknown { .. }), "{outcome:?}");
    }

    /// As above, with a log that shows the message under `id` after a while.
    pub async fn learns_from_the_log(&self, id: &str) {
        assert_eq!(self.look_up().await, LookupResult::Absent);
        self.loses_an_answer().await;
        self.fake.book().log_lags = 1;
        assert_eq!(self.look_up().await, LookupResult::Absent);
        self.fake.book().log_lags = 0;
        assert_eq!(self.look_up().await, found(&[id]));
    }

    /// Sends into one fault after another, and expects the names that metrics have for the outcomes.
    pub async fn learns<'f>(&self, table: impl IntoIterator<Item = (Fault, &'f str)>) {
        for (fault, expected) in table {
            self.fake.next(fault);
            let outcome = self.send().await;
            assert_eq!(label(&outcome), expected, "{outcome:?}");
        }
    }

    /// The log's faults are never taken for "not there".
    pub async fn learns_nothing(&self, faults: impl IntoIterator<Item = Fault>) {
        for fault in faults {
            self.fake.next(fault);
            self.cannot_look_up().await;
        }
    }

    /// There is no log, or it does not say anything.
    pub async fn cannot_look_up(&self) {
        let answer = self.look_up().await;
        assert!(matches!(answer, LookupResult::Failed { .. }), "{answer:?}");
    }

    /// Asks the log about the message, as if it had been sent within the last minute.
    pub async fn look_up(&self) -> LookupResult {
        let question = LookupQuery {
            message: self.message(),
            from: Utc::now() - TimeDelta::minutes(1),
            until: Utc::now() + TimeDelta::minutes(1),
        };
        log::look_up(&self.client, self.provider(), &question).await
    }

    /// Tries the credentials.
    pub async fn credentials(&self) -> Result<(), String> {
        let adapter = &self.provider().adapter;
        let request = adapter
            .credentials_test()
            .expect("there is a harmless request");
        let answer = self
            .client
            .exchange(request, self.provider().request_timeout)
            .await;
        adapter.check_credentials(&answer.map_err(|failure| failure.to_string())?)
    }

    /// The provider posts this to us. `query` is what the URL that it was given ends with.
    pub fn post(
        &self,
        query: &str,
        headers: &[(&'static str, &str)],
        body: &str,
    ) -> Result<Vec<Receipt>, WebhookError> {
        self.post_at(SystemTime::now(), query, headers, body)
    }

    /// As above, at a certain time.
    pub fn post_at(
        &self,
        now: SystemTime,
        query: &str,
        headers: &[(&'static str, &str)],
        body: &str,
    ) -> Result<Vec<Receipt>, WebhookError> {
        match self.read(now, query, headers, body, &[])? {
            WebhookAction::Receipts(receipts) => Ok(receipts),
            WebhookAction::Fetch(request) => panic!("asks {}", request.url),
        }
    }

    /// As above, for a provider that has us ask before it is believed. The fake stands in for whoever
    /// is asked; `asked` gets the addresses.
    pub async fn post_and_ask(
        &self,
        now: SystemTime,
        body: &str,
        asked: &mut Vec<Url>,
    ) -> Result<Vec<Receipt>, WebhookError> {
        let mut answers = Vec::new();
        loop {
            let mut request = match self.read(now, "", &[], body, &answers)? {
                WebhookAction::Receipts(receipts) => return Ok(receipts),
                WebhookAction::Fetch(request) => *request,
            };
            asked.push(request.url.clone());
            let mut url = self.fake.url.clone();
            url.set_path(request.url.path());
            url.set_query(request.url.query());
            request.url = url;
            let limit = self.provider().request_timeout;
            let answer = self.client.exchange(request, limit).await;
            answers.push(answer.expect("the fake answers"));
        }
    }

    fn read(
        &self,
        now: SystemTime,
        query: &str,
        headers: &[(&'static str, &str)],
        body: &str,
        answers: &[Response],
    ) -> Result<WebhookAction, WebhookError> {
        let url: Url = format!("{HOOKS}/receipts/p{query}").parse().expect("a URL");
        let headers: HeaderMap = headers
            .iter()
            .map(|(name, value)| {
                (
                    name.parse().expect("a name"),
                    value.parse().expect("a value"),
                )
            })
            .collect();
        let post = WebhookRequest {
            url: &url,
            headers: &headers,
            body: body.as_bytes(),
            now,
        };
        self.provider().adapter.receipts(&post, answers)
    }
}

fn sms(text: &str) -> Content {
    Content {
        text: Some(text.into()),
        from: Some("+442079460000".into()),
        ..Content::default()
    }
}

fn mail(subject: &str, text: &str) -> Content {
    Content {
        subject: Some(subject.into()),
        text: Some(text.into()),
        from: Some("Billing <billing@example.com>".into()),
        ..Content::default()
    }
}

/// What a receipt says, in short: what happened, and whether the recipient opted out.
pub fn in_short(receipts: Result<Vec<Receipt>, WebhookError>) -> Vec<(Delivery, bool)> {
    let receipts = receipts.expect("it is understood");
    let short = receipts
        .iter()
        .map(|receipt| (receipt.delivery, receipt.opted_out));
    short.collect()
}

/// An answer of JSON that replaces the service's own.
pub fn says(status: u16, body: Value) -> Fault {
    Fault::Refuse(Reply::json(status, body))
}

/// Accepted under an id.
pub fn accepted(id: &str) -> Outcome {
    Outcome::Accepted {
        provider_id: Some(id.into()),
        already: false,
    }
}

/// The log has these.
pub fn found(ids: &[&str]) -> LookupResult {
    LookupResult::Found(ids.iter().map(ToString::to_string).collect())
}

/// Seconds since 1970.
pub fn seconds(at: SystemTime) -> u64 {
    let since = at.duration_since(UNIX_EPOCH);
    since.expect("after 1970").as_secs()
}

/// The signature of a post by "Standard Webhooks", under the id "msg_1".
pub fn webhook_signature(key: &[u8], seconds: &str, body: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let signature = hmac::sign(&key, format!("msg_1.{seconds}.{body}").as_bytes());
    format!("v1,{}", STANDARD.encode(signature))
}
