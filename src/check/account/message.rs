//! The test message of each provider, and the guards that apply to it.

use chrono::Utc;
use serde_json::{Value, json};
use uuid::Uuid;

use nuncio_config::{Channel, Config};
use nuncio_domain::gate::{Blocked, Facts, Path, evaluate};
use nuncio_domain::message::notification::{Kind, Notification};
use nuncio_domain::send::outcome::NotSent;
use nuncio_engine::intake::decode::decode_finished;
use nuncio_engine::intake::envelope::Envelope;
use nuncio_engine::worker::gate::{not_in_only_to, region_fault};
use nuncio_ledger::claim::gate_batch::{GateQuery, GateTerms};
use nuncio_ledger::{Ledger, LedgerError};
use nuncio_ops::OpsError;
use nuncio_provider::{Message, Provider, Request};
use nuncio_toml::values::unknown_name;

/// A message for one provider, as one of its channels would send it.
pub(crate) struct TestMessage<'c> {
    pub provider: &'c Provider,
    pub channel: &'c Channel,
    pub(super) notification: Notification,
    /// The text, and the subject of an email. No other message has it.
    pub(super) text: String,
    /// Why it may not be sent.
    pub blocked: Option<Blocked>,
}

impl<'c> TestMessage<'c> {
    /// One message for each provider that sends to such an address, or only for the one named. Each uses the first of
    /// its provider's channels that may send it.
    pub(crate) async fn prepare_all(
        config: &'c Config,
        ledger: &Ledger,
        to: &str,
        only: Option<&str>,
    ) -> Result<Vec<Self>, OpsError> {
        let names = || config.providers.iter().map(|provider| &*provider.name);
        if let Some(name) = only.filter(|name| !names().any(|known| known == *name)) {
            return Err(OpsError::Usage(unknown_name("provider", name, names())));
        }
        let kind = Kind::of(to);
        let mut error = match only {
            Some(name) => format!("no {kind} channel uses provider {name}"),
            None => format!("there is no {kind} channel"),
        };
        let mut messages = Vec::new();
        for provider in &config.providers {
            if only.is_some_and(|name| *provider.name != *name) {
                continue;
            }
            let mut candidates = Vec::new();
            for channel in config.channels.iter().filter(|it| it.kind == kind) {
                if !channel.providers.iter().any(|it| it.name == provider.name) {
                    continue;
                }
                match Self::new(provider, channel, to) {
                    Ok(mut message) => {
                        message.blocked = message.request(ledger).await?.err();
                        candidates.push(message);
                    }
                    Err(detail) => error = format!("--send-to: {detail}"),
                }
            }
            messages.extend(candidates.into_iter().min_by_key(|it| it.blocked.is_some()));
        }
        match messages.is_empty() {
            true => Err(OpsError::Usage(error)),
            false => Ok(messages),
        }
    }

    fn new(provider: &'c Provider, channel: &'c Channel, to: &str) -> Result<Self, String> {
        let key = Uuid::new_v4().to_string();
        let text = format!("nuncio test message {}", &key[..8]);
        let mut body = json!({ "key": format!("nuncio check {key}"), "to": to, "text": text });
        if channel.kind == Kind::Email {
            body["subject"] = text.clone().into();
        }
        let body = body.to_string();
        let decoded = decode_finished(channel, body.as_bytes(), &Envelope::default())
            .map_err(|it| it.detail)?;
        let mut notification = decoded.notification;
        if let Some(after) = channel.expires_after {
            notification.set_default_expiry(after, Utc::now());
        }
        Ok(Self {
            provider,
            channel,
            notification,
            text,
            blocked: None,
        })
    }

    /// The request, if the guards on recipients and the pauses permit one now. Guards on volume and time do not apply.
    /// The suppression list always does: no test is important enough for `ignores_suppression`.
    pub(super) async fn request(
        &self,
        ledger: &Ledger,
    ) -> Result<Result<Request, Blocked>, LedgerError> {
        let (channel, provider, notification) = (self.channel, self.provider, &self.notification);
        let terms = GateTerms {
            channel: channel.name.clone(),
            provider: Some(provider.name.clone()),
            suppression: Some(channel.kind),
            category: channel.consent.category.as_deref().map(str::to_owned),
            ..GateTerms::default()
        };
        let query = GateQuery::facts_of(notification);
        let snapshot = ledger.query_gate(terms, query).await?;
        let facts = Facts {
            suppressed: snapshot.suppressed,
            not_in_only_to: not_in_only_to(channel, notification),
            region_fault: region_fault(channel, notification),
            range_blocked: snapshot.range_blocked,
            channel_paused: snapshot.channel_paused,
            provider_paused: snapshot.provider_paused,
            ..Facts::default()
        };
        let blocked = |cause, detail| Blocked {
            cause,
            detail,
            retry_after: None,
        };
        Ok(evaluate(Path::FirstClaim, &facts).and_then(|()| {
            if !provider.serves_region_of(&notification.to) {
                let detail = "`regions` of this provider excludes the recipient";
                return Err(blocked(NotSent::OutsideRegions, detail.to_owned()));
            }
            let request = provider.request(&self.message());
            request.map_err(|error| blocked(NotSent::Unrenderable, error.to_string()))
        }))
    }

    pub(super) fn message(&self) -> Message<'_> {
        self.channel.message(&self.notification, 1)
    }

    /// The provider's `kind`.
    pub(super) fn provider_kind(&self) -> &str {
        let kind = self.provider.template.as_json().get("kind");
        kind.and_then(Value::as_str).unwrap_or_default()
    }
}
