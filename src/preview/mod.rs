//! Previews the request for a message and the classification of a response, without sending anything.
//!
//! Uses the same functions as a worker.

mod classification;
mod request;
mod response;

use std::borrow::Cow;

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use chrono::Utc;
use serde::Serialize;
use serde_json::{Map, Value};

use nuncio_config::{Channel, Config};
use nuncio_domain::gate::NOT_IN_ONLY_TO;
use nuncio_domain::gate::hours::{AllowedTimes, Opening};
use nuncio_domain::message::copies::Addressee;
use nuncio_domain::message::notification::{Kind, Notification};
use nuncio_domain::message::unsubscribe;
use nuncio_engine::intake::decode::DecodedMessage;
use nuncio_engine::intake::manual;
use nuncio_engine::intake::prepare::{render, unrenderable};

pub use classification::ResponsePreview;
use nuncio_engine::worker::gate::{not_in_only_to, region_fault};
use nuncio_provider::{Provider, RenderError, Request};
use nuncio_rules::EventOrigin;
use nuncio_toml::values::unknown_name;
pub use request::{MessageSize, RequestPreview};

#[derive(Default)]
pub struct PreviewInput<'a> {
    /// The provider to use instead of the channel's first.
    pub provider: Option<&'a str>,
    /// A message, as it would be published.
    pub message: Option<&'a [u8]>,
    /// What rules see besides the message.
    pub origin: EventOrigin,
    /// A response, as `curl -i` prints it, or only its body.
    pub response: Option<&'a [u8]>,
    /// The status of a response that has no status line.
    pub status: Option<u16>,
}

/// The output of `nuncio preview`.
#[derive(Serialize)]
pub struct Preview {
    pub(crate) channel: String,
    pub(crate) provider: String,
    /// For an event: its rule, and the message that the rule made.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rule: Option<String>,
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub(crate) message: Map<String, Value>,
    #[serde(skip)]
    pub(crate) html: Option<String>,
    pub(crate) request: Option<RequestPreview>,
    #[serde(skip)]
    pub(crate) size: Option<MessageSize>,
    segments: Option<u32>,
    /// Anything else that would happen to the message.
    pub(crate) notes: Vec<String>,
    #[serde(rename = "answer")]
    pub(crate) response: Option<ResponsePreview>,
}

/// Builds the preview.
///
/// # Errors
/// If the message would be quarantined, or the input cannot be parsed.
pub fn run(
    config: &Config,
    channel: &Channel,
    input: &PreviewInput<'_>,
) -> anyhow::Result<Preview> {
    let named = input
        .provider
        .map(|name| find(config, channel, name))
        .transpose()?;
    let mut provider = named.unwrap_or(&channel.providers[0]);
    let mut notes = Vec::new();
    let (mut shown, mut size, mut own_sender) = (None, None, false);
    let (mut rule, mut fields, mut html) = (None, Map::new(), None);
    if let Some(message) = input.message {
        let (text, decoded) = manual::read(channel, message, input.origin.clone())
            .map_err(|error| anyhow!("the message {}", manual::quarantined(&error)))?;
        if let Some(rules) = &channel.rules
            && let Ok(rendered) = rules.render(&text, Some(&input.origin), channel.smtputf8())
        {
            notes.extend(
                rendered
                    .missed
                    .iter()
                    .map(|when| format!("{when} reads a missing field, and did not match")),
            );
            notes.extend(rendered.missed_language.map(|language| {
                format!("{language} reads a missing field or null, so the default language is used")
            }));
            let dropped = &decoded.recipients.dropped;
            notes.extend(
                dropped
                    .iter()
                    .map(|it| format!("a recipient would be dropped: {}", it.detail)),
            );
            rule = Some(rendered.rule.to_owned());
            let first_copy = rendered
                .entries
                .iter()
                .filter(|entry| dropped.iter().all(|it| it.field != entry.field))
                .find_map(|entry| entry.copy.as_ref().ok());
            fields = serde_json::from_slice(first_copy.map_or(&rendered.json, |it| &it.json))?;
        }
        notes.extend(other_copies(channel, &decoded));
        let notification = as_claimed(channel, decoded);
        html = notification
            .content
            .with_whole_bodies()
            .and_then(|it| it.html.clone());
        notes.extend(self::notes(channel, &notification));
        let rendered = match named {
            Some(named) => {
                let request = named.request(&channel.message(&notification, 1));
                request.map_err(|error| unrenderable(named, &error))
            }
            None => render(
                channel,
                channel.first_provider_for(&notification),
                &notification,
            )
            .map(|(index, request)| {
                provider = &channel.providers[index];
                request
            }),
        };
        let request =
            rendered.map_err(|error| anyhow!("the message {}", manual::quarantined(&error)))?;
        own_sender = request.own_sender;
        notes.extend(simplifications(channel, provider, &notification));
        size = Some(MessageSize::of(
            channel.kind,
            &notification.content,
            &request,
        ));
        shown = Some(match notification.content.attachments.is_empty() {
            true => RequestPreview::new(request),
            false => {
                notes.push("the bytes of the attachments are not shown".into());
                RequestPreview::new(without_files(channel, provider, notification)?)
            }
        });
    }
    if provider.name != channel.providers[0].name && named.is_none() {
        let first = &channel.providers[0].name;
        notes.push(format!(
            "{first} cannot send this message, so {} is used",
            provider.name
        ));
    }
    let mut classified = None;
    if input.response.is_some() || input.status.is_some() {
        let text = input.response.unwrap_or_default();
        let mut response = response::parse(text, input.status, provider.adapter.transport())?;
        response.own_sender = own_sender;
        classified = Some(ResponsePreview::new(channel, provider, &response));
    }
    Ok(Preview {
        channel: channel.name.to_string(),
        provider: provider.name.to_string(),
        rule,
        message: fields,
        html,
        request: shown,
        segments: size.as_ref().and_then(|size| size.segments),
        size,
        notes,
        response: classified,
    })
}

/// The request with empty files, which a terminal can show.
fn without_files(
    channel: &Channel,
    provider: &Provider,
    mut notification: Notification,
) -> Result<Request, RenderError> {
    for attachment in &mut notification.content.attachments {
        attachment.bytes = Some(Bytes::new());
    }
    provider.request(&channel.message(&notification, 1))
}

/// Finds a provider that supports the channel's kind, even if the channel does not list it.
fn find<'c>(config: &'c Config, channel: &'c Channel, name: &str) -> anyhow::Result<&'c Provider> {
    let mut providers = channel.providers.iter().chain(&config.providers);
    let found = providers.find(|provider| *provider.name == *name);
    let provider = found.with_context(|| {
        let known = config.providers.iter().map(|provider| &*provider.name);
        unknown_name("provider", name, known)
    })?;
    let can = provider.carries.contains(&channel.kind);
    ensure!(can, "provider {name} cannot send {}", channel.kind);
    Ok(provider)
}

/// The notification that a worker would claim.
fn as_claimed(channel: &Channel, arrived: DecodedMessage) -> Notification {
    let mut notification = arrived.notification;
    arrived.recipients.address_for_trial(&mut notification);
    if let Some(after) = channel.expires_after {
        notification.set_default_expiry(after, Utc::now());
    }
    notification
}

/// The text or subject of each copy that the preview does not show, and what would happen to it.
fn other_copies(channel: &Channel, decoded: &DecodedMessage) -> Vec<String> {
    let recipients = &decoded.recipients;
    let is_shared_email = |one: &Addressee| channel.kind == Kind::Email && one.personal.is_none();
    let others = recipients
        .all
        .iter()
        .filter(|one| one.address != decoded.notification.to && !is_shared_email(one));
    let describe = |recipient: &Addressee| {
        let mut copy = decoded.notification.clone();
        recipients.address(recipient, &mut copy);
        let text = copy
            .content
            .subject
            .as_deref()
            .or(copy.content.text.as_deref());
        let mut parts = vec![format!(
            "{} gets a copy: {:?}",
            copy.to,
            text.unwrap_or_default()
        )];
        parts.extend(notes(channel, &copy));
        parts.join("; ")
    };
    others.map(describe).collect()
}

/// Why a message would be skipped or delayed.
fn notes(channel: &Channel, notification: &Notification) -> Vec<String> {
    let now = Utc::now();
    let not_allowed = not_in_only_to(channel, notification);
    let not_allowed = not_allowed.then(|| format!("it would not be sent: {NOT_IN_ONLY_TO}"));
    let expired = notification.expires_at.filter(|end| *end <= now);
    let expired = expired.map(|end| format!("it would not be sent: it expired at {end}"));
    let later = notification.send_at.filter(|at| *at > now);
    let later = later.map(|at| format!("it would wait until {at}"));
    let excluded = region_fault(channel, notification);
    let excluded = excluded.map(|fault| format!("it would not be sent: {fault}"));
    let due = notification.send_at.map_or(now, |at| at.max(now));
    let window = channel.limits.send_window.as_ref();
    let content = &notification.content;
    let setting = if content.hours.is_some() {
        "its `hours`"
    } else {
        "`send_window`"
    };
    let opens = match AllowedTimes::of(window, content).next_opening(due) {
        Opening::At(at) => Some(format!("it would wait for {setting} to open at {at}")),
        Opening::Now | Opening::Never => None,
    };
    let has_marker = content
        .extended
        .as_ref()
        .is_some_and(|it| it.has_unsubscribe_marker);
    let marker = (has_marker && unsubscribe::link(&content.headers).is_none())
        .then(|| format!("{} would become each recipient's link", unsubscribe::MARKER));
    let notes = [not_allowed, excluded, expired, later, opens, marker];
    notes.into_iter().flatten().collect()
}

/// What the provider's request changes in an email.
fn simplifications(
    channel: &Channel,
    provider: &Provider,
    notification: &Notification,
) -> Vec<String> {
    let (content, to) = (&notification.content, &notification.to);
    let stored = content.simplifications();
    let default = provider.default_sender(&channel.overrides, channel.from.as_deref());
    let email = provider.fit(Cow::Borrowed(content), stored, to, default);
    let notes = email.changes.iter().map(|change| {
        let cause = if stored.contains(change) {
            "no provider of the channel can".to_owned()
        } else {
            format!("{} cannot", provider.name)
        };
        format!("{cause} carry the email as it is, so {}", change.describe())
    });
    notes.collect()
}
