//! A configured provider and its fake service, without a worker or a ledger.

use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{TimeDelta, Utc};
use nuncio::config::{self, Config};
use nuncio::domain::evidence::log_record::LogRecord;
use nuncio::domain::evidence::receipt::{Delivery, Receipt};
use nuncio::domain::message::identity;
use nuncio::domain::message::notification::{Content, Notification};
use nuncio::domain::send::outcome::{LookupResult, Outcome, label};
use nuncio::provider::client::Client;
use nuncio::provider::{
    LookupQuery, Message, Provider, RenderError, Request, Response, SERVICES, WebhookAction,
    WebhookError, WebhookRequest, log,
};
use nuncio::telemetry::metrics::Metrics;
use nuncio::worker::request::attempt;
use reqwest::header::HeaderMap;
use serde_json::Value;
use url::Url;

use crate::harness::fake::{Fake, FakeRequest, Fault, Reply, ServiceState};

/// The public base URL for receipts.
const RECEIPTS_URL: &str = "https://hooks.example.com";

pub struct Account {
    pub fake: Fake,
    config: Config,
    client: Client,
    notification: Notification,
}

impl Account {
    /// Starts a fake service with this handler, and configures an account for it.
    pub async fn open(
        handler: impl Fn(&mut ServiceState, &FakeRequest) -> Reply + Send + Sync + 'static,
        settings: &str,
    ) -> Self {
        Self::new(&Fake::serve(handler).await, settings)
    }

    /// `settings` is the body of `[providers.p]`. Each environment variable evaluates to its own name in lower case.
    pub fn new(fake: &Fake, settings: &str) -> Self {
        let is_configured = |name: &str| settings.contains(&format!("kind = \"{name}\""));
        let service = SERVICES.iter().find(|(name, _)| is_configured(name));
        let kind = service.expect("a service").1.carries[0].as_str();
        Self::with_channel(fake, kind, "", settings)
    }

    /// Also sets the channel's kind and extra settings. `FAKE/` in `settings` is replaced by the fake's URL.
    pub fn with_channel(fake: &Fake, kind: &str, channel: &str, settings: &str) -> Self {
        Self::in_environment(fake, kind, channel, settings, &|name| {
            Some(name.to_lowercase())
        })
    }

    /// Also sets the environment.
    pub fn in_environment(
        fake: &Fake,
        kind: &str,
        channel: &str,
        settings: &str,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Self {
        // SMTP relays and HTTP gateways configure their own URL.
        let own_url_markers = ["kind = \"smtp\"", "kind = \"http\"", "test_url = "];
        let settings = settings.replace("FAKE/", fake.url.as_str());
        let test_url = match own_url_markers
            .iter()
            .any(|marker| settings.contains(marker))
        {
            true => String::new(),
            false => format!("test_url = \"{}\"\n", fake.url),
        };
        let text = format!(
            "[receipts]\nurl = \"{RECEIPTS_URL}\"\n\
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
            client: Client::new().expect("TLS is available"),
            notification,
        }
    }

    pub fn channel(&self) -> &config::Channel {
        &self.config.channels[0]
    }

    pub fn provider(&self) -> &Provider {
        &self.config.channels[0].providers[0]
    }

    /// The notification that this account sends.
    pub fn notification(&mut self) -> &mut Notification {
        &mut self.notification
    }

    /// The notification's send key.
    pub fn reference(&self) -> String {
        self.notification.send_key(1).to_string()
    }

    fn message(&self) -> Message<'_> {
        self.config.channels[0].message(&self.notification, 1)
    }

    /// The request that sends the message.
    pub fn request(&self) -> Request {
        self.try_request().expect("the request can be built")
    }

    /// The request, or why none can be built.
    pub fn try_request(&self) -> Result<Request, RenderError> {
        self.provider().request(&self.message())
    }

    /// Sends the message, and checks that its request is deterministic.
    pub async fn send(&self) -> Outcome {
        let provider = self.provider();
        assert_eq!(self.request().hash(), self.request().hash());
        attempt(&self.client, provider, self.request(), &Metrics::new())
            .await
            .outcome
    }

    /// Sends the message. The service accepts it, but the response is lost.
    pub async fn send_with_lost_response(&self) {
        self.fake.inject(Fault::LoseResponse);
        let outcome = self.send().await;
        assert!(matches!(outcome, Outcome::Unknown { .. }), "{outcome:?}");
    }

    /// Loses a response, and checks that a lookup finds `id` once the log has caught up.
    pub async fn assert_found_after_log_lag(&self, id: &str) {
        assert_eq!(self.look_up().await, LookupResult::Absent);
        self.send_with_lost_response().await;
        self.fake.state().log_lag = 1;
        assert_eq!(self.look_up().await, LookupResult::Absent);
        self.fake.state().log_lag = 0;
        assert_eq!(self.look_up().await, found(&[id]));
    }

    /// Sends once per fault, and checks each outcome's metric label.
    pub async fn assert_outcomes<'f>(&self, table: impl IntoIterator<Item = (Fault, &'f str)>) {
        for (fault, expected) in table {
            self.fake.inject(fault);
            let outcome = self.send().await;
            assert_eq!(label(&outcome), expected, "{outcome:?}");
        }
    }

    /// Checks that each fault fails the lookup, rather than reporting the message as absent.
    pub async fn assert_lookups_fail(&self, faults: impl IntoIterator<Item = Fault>) {
        for fault in faults {
            self.fake.inject(fault);
            self.assert_lookup_fails().await;
        }
    }

    /// Checks that a lookup fails.
    pub async fn assert_lookup_fails(&self) {
        let response = self.look_up().await;
        assert!(
            matches!(response, LookupResult::Failed { .. }),
            "{response:?}"
        );
    }

    /// Looks up the message as if it had been sent within the last minute. Found records keep only their ids.
    pub async fn look_up(&self) -> LookupResult {
        let query = LookupQuery {
            message: self.message(),
            from: Utc::now() - TimeDelta::minutes(1),
            until: Utc::now() + TimeDelta::minutes(1),
        };
        let records = log::look_up(&self.client, self.provider(), &query).await;
        match records.map_or_else(Into::into, LookupResult::of) {
            LookupResult::Found(records) => LookupResult::Found(
                records
                    .iter()
                    .map(|it| LogRecord::accepted(it.id()))
                    .collect(),
            ),
            other @ (LookupResult::Refused(_)
            | LookupResult::Absent
            | LookupResult::Failed { .. }) => other,
        }
    }

    /// Runs the provider's credentials check.
    pub async fn credentials(&self) -> Result<(), String> {
        let adapter = &self.provider().adapter;
        let request = adapter
            .credentials_test()
            .expect("the adapter has a credentials check");
        let response = self
            .client
            .exchange(request, self.provider().request_timeout)
            .await;
        adapter.check_credentials(&response.map_err(|failure| failure.to_string())?)
    }

    /// Delivers a webhook request. `query` is the callback URL's query string.
    pub fn post(
        &self,
        query: &str,
        headers: &[(&'static str, &str)],
        body: &str,
    ) -> Result<Vec<Receipt>, WebhookError> {
        self.post_at(SystemTime::now(), query, headers, body)
    }

    /// Like `post`, at the time `now`.
    pub fn post_at(
        &self,
        now: SystemTime,
        query: &str,
        headers: &[(&'static str, &str)],
        body: &str,
    ) -> Result<Vec<Receipt>, WebhookError> {
        match self.read(now, query, headers, body, &[])? {
            WebhookAction::Receipts(receipts) => Ok(receipts),
            WebhookAction::Fetch(request) => panic!("unexpected fetch of {}", request.url),
        }
    }

    /// Like `post_at`, for webhooks whose verification fetches URLs. The fake serves them, and `fetched` collects them.
    pub async fn post_and_fetch(
        &self,
        now: SystemTime,
        body: &str,
        fetched: &mut Vec<Url>,
    ) -> Result<Vec<Receipt>, WebhookError> {
        let mut responses = Vec::new();
        loop {
            let mut request = match self.read(now, "", &[], body, &responses)? {
                WebhookAction::Receipts(receipts) => return Ok(receipts),
                WebhookAction::Fetch(request) => *request,
            };
            fetched.push(request.url.clone());
            let mut url = self.fake.url.clone();
            url.set_path(request.url.path());
            url.set_query(request.url.query());
            request.url = url;
            let limit = self.provider().request_timeout;
            let response = self.client.exchange(request, limit).await;
            responses.push(response.expect("the fake responds"));
        }
    }

    fn read(
        &self,
        now: SystemTime,
        query: &str,
        headers: &[(&'static str, &str)],
        body: &str,
        responses: &[Response],
    ) -> Result<WebhookAction, WebhookError> {
        let url: Url = format!("{RECEIPTS_URL}/receipts/p{query}")
            .parse()
            .expect("a URL");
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
            fetched: responses,
        };
        self.provider().adapter.receipts(&post)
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

/// Each receipt's delivery status, and whether the recipient opted out.
pub fn statuses_of(receipts: Result<Vec<Receipt>, WebhookError>) -> Vec<(Delivery, bool)> {
    let receipts = receipts.expect("a valid webhook");
    let statuses = receipts
        .iter()
        .map(|receipt| (receipt.delivery, receipt.opted_out));
    statuses.collect()
}

/// A JSON response that replaces the service's own.
pub fn json_fault(status: u16, body: Value) -> Fault {
    Fault::Refuse(Reply::json(status, body))
}

pub fn accepted(id: &str) -> Outcome {
    Outcome::Accepted {
        provider_id: Some(id.into()),
        already: false,
    }
}

pub fn found(ids: &[&str]) -> LookupResult {
    LookupResult::Found(ids.iter().copied().map(LogRecord::accepted).collect())
}

/// The Unix timestamp.
pub fn seconds(at: SystemTime) -> u64 {
    let since = at.duration_since(UNIX_EPOCH);
    since.expect("after 1970").as_secs()
}

/// A Standard Webhooks signature for the message id "msg_1".
pub fn webhook_signature(key: &[u8], seconds: &str, body: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let signature = hmac::sign(&key, format!("msg_1.{seconds}.{body}").as_bytes());
    format!("v1,{}", STANDARD.encode(signature))
}
