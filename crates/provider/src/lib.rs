//! Provider adapters, and the HTTP client that they share.
//!
//! An [`Adapter`] turns a message into a [`Request`] and a [`Response`] into an [`Outcome`], without I/O, so it can be
//! tested and fuzzed as plain functions. Only [`client`] decides on timeouts, redirects and retries.
//!
//! It may depend on `nuncio-toml` and the crates below it, so an adapter knows nothing of channels or the ledger.
//! Start with [`Adapter`], and then read one of the [`adapters`].

pub mod adapters;
pub mod attachments;
pub mod base_url;
#[cfg(test)]
pub(crate) mod bytes_tests;
pub mod client;
pub mod credentials;
pub mod details;
pub mod email;
pub mod email_headers;
pub mod extra;
pub mod facts;
pub mod guarantees;
pub mod listing;
pub mod log;
mod mime;
pub mod multipart;
pub mod read_slots;
pub mod request;
pub mod response;
pub mod retry_after;
pub mod service;
pub mod settings;
pub mod standard_webhooks;
pub mod template;
pub mod tls;
pub mod token;
pub mod webhook;

use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use chrono::{DateTime, TimeDelta, Utc};
use reqwest::header::{HeaderName, HeaderValue};
use serde::Serialize;
use thiserror::Error;
use uuid::Uuid;

use nuncio_domain::evidence::capability::Capability;
use nuncio_domain::evidence::scope_header::ScopeHeader;
use nuncio_domain::limit::rate::Rate;
use nuncio_domain::message::copies::PrivateCopies;
use nuncio_domain::message::notification::{Content, Kind, Notification};
use nuncio_domain::message::unsubscribe;
use nuncio_domain::recipient::mailbox;
use nuncio_domain::sanitize::{redact, sanitize};
use nuncio_domain::send::outcome::Outcome;
pub use nuncio_domain::send::provider_override::ProviderOverride;

pub use adapters::SERVICES;
pub use client::Transport;
pub use log::LookupStep;
pub use request::{Credentials, Request};
pub use response::Response;
pub use settings::ProviderSettings;
pub use template::RequestTemplate;
pub use webhook::{BasicAuth, WebhookAction, WebhookError, WebhookRequest};

/// What an adapter renders: one notification under one send key.
#[derive(Clone, Copy)]
pub struct Message<'a> {
    /// Both the idempotency key and the reference for lookups and receipts.
    pub send_key: Uuid,
    pub kind: Kind,
    /// Recipient in canonical form.
    pub to: &'a str,
    pub content: &'a Content,
    pub default_from: Option<&'a str>,
    /// The expiry, for providers that support one.
    pub expires_at: Option<DateTime<Utc>>,
    /// Whether to mark an email as automated. Set from [`ProviderSettings::auto_submitted`].
    pub auto_submitted: bool,
    /// Whether to turn off open and click tracking. It is not in the stored request template, so an adapter that
    /// replays requests must ignore it.
    pub untracked: bool,
    /// What its channel sets for single providers. [`Provider`] applies it before an adapter sees the message.
    pub overrides: &'a [ProviderOverride],
    /// How long the vendor may try to deliver it, in seconds. Set from `overrides` or [`ProviderSettings::validity`].
    pub validity: Option<u64>,
}

impl<'a> Message<'a> {
    /// The `Idempotency-Key` header. Unquoted, because quotes would become part of the key.
    #[must_use]
    pub fn idempotency_key(&self) -> (HeaderName, HeaderValue) {
        let mut text = Uuid::encode_buffer();
        let text = self.send_key.hyphenated().encode_lower(&mut text);
        // A UUID is always a valid header value.
        let value = HeaderValue::from_str(text).unwrap_or(HeaderValue::from_static(""));
        (HeaderName::from_static("idempotency-key"), value)
    }

    /// The message's sender, or else the channel's.
    ///
    /// # Errors
    /// If neither has one.
    pub fn sender(&self) -> Result<&'a str, RenderError> {
        let from = mailbox::effective_sender(self.content.from.as_deref(), self.default_from);
        from.ok_or_else(|| {
            RenderError::Message("neither the message nor its channel has a `from`".into())
        })
    }
}

/// A mailbox as `{email, name}`, the format of several services.
#[derive(Serialize)]
pub struct NamedAddress<'a> {
    email: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
}

impl<'a> From<&'a str> for NamedAddress<'a> {
    fn from(mailbox: &'a str) -> Self {
        let (name, email) = mailbox::split(mailbox);
        Self { email, name }
    }
}

/// How far a provider's clock may be from the database's.
const MAX_CLOCK_SKEW: TimeDelta = TimeDelta::seconds(60);

/// A lookup of one message in a provider's log.
#[derive(Clone, Copy)]
pub struct LookupQuery<'a> {
    /// The message that is in doubt.
    pub message: Message<'a>,
    /// The earliest time at which a request can have arrived.
    pub from: DateTime<Utc>,
    /// The latest such time.
    pub until: DateTime<Utc>,
}

impl LookupQuery<'_> {
    /// The time range of a matching record, widened for clock skew.
    #[must_use]
    pub fn time_range(&self) -> (DateTime<Utc>, DateTime<Utc>) {
        let from = self.from.checked_sub_signed(MAX_CLOCK_SKEW);
        let until = self.until.checked_add_signed(MAX_CLOCK_SKEW);
        (from.unwrap_or(self.from), until.unwrap_or(self.until))
    }

    /// Fails the lookup with `why` and the provider's response, with the recipient redacted.
    #[must_use]
    pub fn failed(&self, response: &Response, why: &str) -> LookupStep {
        let detail = format!("{why}: {}", response.text(""));
        LookupStep::Done(Err(log::LookupFailure {
            retry_after: response.retry_after(),
            text: redact(&detail, self.message.to).into_owned(),
        }))
    }
}

/// Why no request can be built from a message. Nothing was sent.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum RenderError {
    /// A field is missing, or has a value that the request cannot carry.
    #[error("{0}")]
    Message(String),
    /// The provider cannot carry a field.
    #[error("{field}: {reason}")]
    Unsupported { field: String, reason: &'static str },
    #[error("nuncio panicked while it built the request, which is a bug: see the log")]
    Panicked,
}

impl RenderError {
    fn unsupported(field: &str, reason: &'static str) -> Self {
        let field = field.to_owned();
        Self::Unsupported { field, reason }
    }
}

/// The protocol of one provider.
pub trait Adapter: Send + Sync {
    fn capability(&self) -> Capability;

    /// The request that sends a message.
    ///
    /// # Errors
    /// [`RenderError`] when no request can be built from the message.
    fn request(&self, message: &Message<'_>) -> Result<Request, RenderError>;

    /// What [`Adapter::request`] can attach. `None` if it ignores attachments: it is then never called with any.
    fn attachment_limits(&self) -> Option<attachments::AttachmentLimits> {
        None
    }

    /// Whether [`Adapter::request`] can express this part of an email.
    fn supports(&self, _feature: email::EmailFeature) -> bool {
        false
    }

    /// Whether its requests have no place for an email's headers.
    fn omits_headers(&self) -> bool {
        false
    }

    /// Whether a control header's options about consent may take effect. Vendors document them only for SMTP.
    fn honours_consent_in(&self, _header: &str) -> bool {
        false
    }

    /// What the account may track in spite of [`Message::untracked`].
    fn remaining_tracking(&self) -> Option<&'static str> {
        Some("open and click tracking")
    }

    /// Whether it uses the `MAIL FROM` of an email that was submitted by SMTP, which is otherwise not stored.
    fn keeps_return_path(&self) -> bool {
        false
    }

    /// Classifies the response to [`Adapter::request`]. Never `Accepted` without positive proof.
    fn outcome(&self, response: &Response) -> Outcome;

    /// Explains [`Adapter::outcome`] for configured rules: one line per rule that was evaluated.
    fn reasons(&self, response: &Response) -> Vec<String> {
        let _ = response;
        Vec::new()
    }

    /// The transport, if it is not HTTP.
    fn transport(&self) -> Option<&dyn Transport> {
        None
    }

    /// Whether the provider's text in a throttling response names a limit on connections.
    fn is_connection_limit(&self, _text: &str) -> bool {
        false
    }

    /// Whether a refusal with this code means that the recipient's address does not exist. It is then suppressed.
    fn is_hard_bounce(&self, _error_code: &str) -> bool {
        false
    }

    /// The next step of a lookup, given the responses so far (initially none). Its records have the send key, or else
    /// the recipient and time, whatever their status. Others must be discarded, even if the provider was asked to filter.
    fn look_up(&self, lookup: &LookupQuery<'_>, responses: &[Response]) -> LookupStep {
        let _ = (lookup, responses);
        LookupStep::failed("the provider does not support lookups")
    }

    /// Whether [`Adapter::look_up`] may miss an email that was sent with this header.
    fn is_hidden_by(&self, _header: ScopeHeader, _value: &str) -> bool {
        false
    }

    /// The protocol for listing the whole log, if it can be listed.
    fn listing(&self) -> Option<&dyn listing::LogListing> {
        None
    }

    /// The documented rate limit of the log, which is the default for `lookup_rate`.
    fn lookup_rate(&self) -> Option<Rate> {
        None
    }

    /// A request without side effects that verifies the credentials.
    fn credentials_test(&self) -> Option<Request> {
        None
    }

    /// Interprets the response to [`Adapter::credentials_test`].
    ///
    /// # Errors
    /// A message that contains no secret.
    fn check_credentials(&self, response: &Response) -> Result<(), String> {
        match response.status {
            200..=299 => Ok(()),
            status => Err(format!("HTTP {status}: {}", sanitize(&response.body, 200))),
        }
    }

    /// Classifies a response that failed [`Adapter::check_credentials`].
    fn credentials_fault(&self, response: &Response) -> credentials::CredentialsFault {
        credentials::CredentialsFault::of_status(response.status)
    }

    /// A request for the account's status, if the response to the credentials test lacks it.
    fn account_request(&self) -> Option<Request> {
        None
    }

    /// Why the account reaches no customer, with the remedy. `body` is the response to [`Adapter::account_request`], or
    /// else to the credentials test.
    fn account_restriction(&self, _body: &serde_json::Value) -> Option<&'static str> {
        None
    }

    /// Basic authentication for unsigned webhooks. Checked before the body is read.
    fn basic_auth(&self) -> Option<&BasicAuth> {
        None
    }

    /// Verifies and parses a webhook.
    ///
    /// # Errors
    /// If it is not authentic or cannot be parsed. Nothing is recorded then.
    fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        let _ = webhook;
        Err(WebhookError::NotConfigured)
    }
}

/// An account with a provider: its settings, and what needs its secrets.
#[derive(Clone)]
pub struct Provider {
    pub settings: ProviderSettings,
    /// The adapter with the secrets of the start. See [`Provider::current_adapter`].
    pub adapter: Arc<dyn Adapter>,
    /// The rate limit of lookups.
    pub lookup_rate: Option<Rate>,
    /// Each request to its log holds one.
    pub read_slots: Arc<read_slots::ReadSlots>,
    pub extra: Arc<extra::ExtraValues>,
    /// Whether it may send a copy that does not show the other recipients. Only a channel's own providers forbid it,
    /// so that a replay does not depend on the setting.
    pub private_copies: PrivateCopies,
    /// The request template, which is stored so that a replay survives a configuration change.
    pub template: Arc<RequestTemplate>,
}

impl Deref for Provider {
    type Target = ProviderSettings;

    fn deref(&self) -> &ProviderSettings {
        &self.settings
    }
}

impl Provider {
    /// This provider as the first release rendered it. That release stored no templates, and a replay needs the same
    /// bytes.
    #[must_use]
    pub fn of_first_release(&self) -> Self {
        let mut provider = self.clone();
        provider.settings.auto_submitted = false;
        provider
    }

    /// Whether routing may choose it for this notification.
    #[must_use]
    pub fn serves(&self, notification: &Notification) -> bool {
        self.serves_region_of(&notification.to) && self.check_content(&notification.content).is_ok()
    }

    /// A message with this provider's settings applied.
    pub fn message<'a>(&'a self, message: &Message<'a>) -> Message<'a> {
        Message {
            auto_submitted: self.auto_submitted,
            default_from: self.default_sender(message.overrides, message.default_from),
            validity: self.validity_on(message.overrides),
            ..*message
        }
    }

    /// The `validity` of its messages on a channel with these settings, in seconds.
    #[must_use]
    pub fn validity_on(&self, overrides: &[ProviderOverride]) -> Option<u64> {
        let own = self.find_override(overrides);
        own.and_then(|it| it.validity).or(self.validity)
    }

    /// Calls [`Adapter::request`]. A panic fails only this message.
    ///
    /// # Errors
    /// When no request can be built from the message.
    pub fn request(&self, message: &Message<'_>) -> Result<Request, RenderError> {
        let message = self.message(message);
        self.check_content(message.content)?;
        let content = message.content.with_whole_bodies();
        let content = content.ok_or_else(|| RenderError::Message("a body is not loaded".into()))?;
        let content = unsubscribe::insert_link(content);
        let request = catch_unwind(AssertUnwindSafe(|| {
            let stored = message.content.simplifications();
            let email = self.fit(content, stored, message.to, message.default_from);
            let content = self.adapt(&email.content)?;
            let request = self.current_adapter().request(&Message {
                content: &content,
                default_from: email.default_from,
                ..message
            })?;
            self.extra.add_to(request, &content.metadata)
        }));
        let mut request = request.unwrap_or(Err(RenderError::Panicked))?;
        request.own_sender |=
            mailbox::overrides(message.content.from.as_deref(), message.default_from);
        Ok(request)
    }

    /// Calls [`Adapter::outcome`]. A refusal without a code of the provider's gets its status, such as `http_400`.
    #[must_use]
    pub fn outcome(&self, response: &Response) -> Outcome {
        let mut outcome = self.adapter.outcome(response);
        if let Outcome::Refused { error_code, .. } = &mut outcome {
            let protocol = response.protocol.to_lowercase();
            error_code.get_or_insert_with(|| format!("{protocol}_{}", response.status));
        }
        outcome
    }

    /// Whether an outcome is a refusal for the [limits of this account](facts::VendorFacts::is_account_limit).
    #[must_use]
    pub fn is_account_limit(&self, outcome: &Outcome) -> bool {
        matches!(outcome, Outcome::Refused { opted_out: false, error_code, text, .. }
            if (self.facts.is_account_limit)(error_code.as_deref().unwrap_or_default(), text))
    }

    /// Calls [`Adapter::receipts`]. A panic fails only this webhook.
    ///
    /// # Errors
    /// If the webhook is rejected.
    pub fn receipts(&self, webhook: &WebhookRequest<'_>) -> Result<WebhookAction, WebhookError> {
        catch_unwind(AssertUnwindSafe(|| {
            self.current_adapter().receipts(webhook)
        }))
        .unwrap_or(Err(WebhookError::Panicked))
    }
}
