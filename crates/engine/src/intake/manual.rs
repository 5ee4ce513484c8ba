//! A message given on the command line, validated as a worker would.

use std::borrow::Cow;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::decode::body;
use super::decode::{DecodedMessage, Rejection, decode_message};
use super::envelope::Envelope;
use super::prepare::body_too_large;
use nuncio_config::Channel;
use nuncio_domain::message::notification::Kind;
use nuncio_provider::attachments::Base64;
use nuncio_rules::EventOrigin;
use nuncio_toml::values::unknown_name;

/// The options that describe a message.
#[derive(clap::Args, Debug)]
pub struct MessageArgs {
    /// Name of the channel.
    #[arg(long)]
    channel: String,
    #[command(flatten)]
    fields: MessageFields,
    /// File with the whole message as JSON (see docs/reference/messages.md), or an event for a channel with rules;
    /// - reads standard input.
    #[arg(long, value_name = "FILE", conflicts_with_all = field_ids(), conflicts_with = "json_body")]
    message: Option<String>,
    /// The whole message as JSON; - reads standard input.
    #[arg(long, value_name = "JSON", conflicts_with_all = field_ids())]
    json_body: Option<String>,
    /// For a channel with rules: the routing key that they see.
    #[arg(long, value_name = "KEY")]
    routing_key: Option<String>,
    /// For a channel with rules: an attribute of a CloudEvent in binary mode; can be repeated.
    #[arg(long = "attribute", value_name = "NAME=VALUE", value_parser = header)]
    attributes: Vec<(String, String)>,
    /// For a channel with rules: one of its `event_headers`; can be repeated.
    #[arg(long = "event-header", value_name = "NAME=VALUE", value_parser = header)]
    event_headers: Vec<(String, String)>,
}

/// The options that set the message field of the same name.
#[derive(clap::Args, Debug, Serialize)]
struct MessageFields {
    /// Unique key of the notification. A second message with the same key is a duplicate and is not sent.
    #[arg(long)]
    key: Option<String>,
    /// Recipient: a phone number with its country code, or an email address.
    #[arg(long)]
    to: Option<String>,
    /// Plain text.
    #[arg(long)]
    text: Option<String>,
    /// Subject of an email.
    #[arg(long)]
    subject: Option<String>,
    /// HTML body of an email.
    #[arg(long)]
    html: Option<String>,
    /// Unsubscribe link of an email: an https:// or mailto: URL.
    #[arg(long, value_name = "URL")]
    unsubscribe: Option<String>,
    /// Additional email header; can be repeated.
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = header)]
    #[serde(skip)]
    headers: Vec<(String, String)>,
    /// Attach a file to an email; can be repeated. Its extension decides the content type.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    attach: Vec<PathBuf>,
    /// Do not send it before this time, such as 2027-01-31T09:00:00+01:00. Without an offset, it needs
    /// --time-zone.
    #[arg(long, value_name = "TIME")]
    send_at: Option<String>,
    /// Do not send it after this time; same format as --send-at.
    #[arg(long, value_name = "TIME")]
    expires_at: Option<String>,
    /// Time zone of times without an offset, such as Europe/Berlin.
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// When the underlying event occurred, with an offset.
    #[arg(long, value_name = "TIME")]
    occurred_at: Option<String>,
    /// Apply these times to the existing notification with this key, if no request has been made for it yet.
    #[arg(long)]
    reschedule: bool,
}

fn field_ids() -> Vec<clap::Id> {
    let command = <MessageFields as clap::Args>::augment_args(clap::Command::new(""));
    command
        .get_arguments()
        .map(|arg| arg.get_id().clone())
        .collect()
}

fn header(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl MessageArgs {
    /// Finds the channel given with `--channel`. Fails if it does not accept the files of `--attach`.
    pub fn channel<'c>(&self, channels: &'c [Arc<Channel>]) -> anyhow::Result<&'c Arc<Channel>> {
        let named = |channel: &&Arc<Channel>| *channel.name == self.channel;
        let channel = channels.iter().find(named).with_context(|| {
            let known = channels.iter().map(|channel| &*channel.name);
            unknown_name("channel", &self.channel, known)
        })?;
        let name = &channel.name;
        if channel.rules.is_some() && self.fields.to.is_some() {
            bail!("{name} has rules, so it takes only events: give one with --message FILE");
        }
        if channel.rules.is_none() && self.origin() != EventOrigin::default() {
            bail!(
                "--routing-key, --attribute and --event-header are for events, and {name} has no rules"
            );
        }
        if let Some(rules) = &channel.rules
            && let Some(header) = self
                .origin()
                .headers
                .keys()
                .find(|it| !rules.event_headers.contains(it))
        {
            bail!("{name} does not list {header} in `event_headers`");
        }
        if self.attributes.iter().any(|(name, _)| name.len() > 200) {
            bail!("the name of an --attribute has at most 200 bytes");
        }
        if self.fields.attach.is_empty() || channel.max_attachments.is_some() {
            return Ok(channel);
        }
        match channel.kind {
            Kind::Sms => bail!("--attach needs an email channel, and {name} sends SMS"),
            Kind::Email => {
                bail!("--attach needs `max_attachments` in [channels.{name}], such as \"7MB\"")
            }
        }
    }

    /// What rules see besides the body.
    #[must_use]
    pub fn origin(&self) -> EventOrigin {
        let headers = self.event_headers.iter();
        EventOrigin {
            headers: headers
                .map(|(name, value)| (name.to_ascii_lowercase(), value.clone()))
                .collect(),
            routing_key: self.routing_key.clone().unwrap_or_default(),
            attributes: self.attributes.iter().cloned().collect(),
            forced_language: None,
        }
    }

    /// Whether a recipient or a whole message was given.
    #[must_use]
    pub fn has_message(&self) -> bool {
        self.fields.to.is_some() || self.message.is_some() || self.json_body.is_some()
    }

    /// Whether the message comes from standard input.
    #[must_use]
    pub fn is_piped(&self) -> bool {
        let is_input = |given: &Option<String>| given.as_deref() == Some("-");
        is_input(&self.message) || is_input(&self.json_body)
    }

    /// The message as JSON. `key` is the default for a message built from options.
    pub fn json(&self, key: Option<&str>) -> anyhow::Result<Vec<u8>> {
        if let Some(file) = &self.message {
            return input(file);
        }
        match self.json_body.as_deref() {
            Some("-") => return input("-"),
            Some(name) if !name.trim_start().starts_with('{') && Path::new(name).is_file() => {
                bail!(
                    "--json-body takes the message itself, and {name} is a file: use --message {name}"
                )
            }
            Some(json) => return Ok(json.as_bytes().to_vec()),
            None => {}
        }
        let fields = &self.fields;
        let mut message: Map<_, _> = serde_json::from_value(serde_json::to_value(fields)?)?;
        message.insert("version".into(), 1.into());
        message.insert("channel".into(), self.channel.as_str().into());
        message.insert("key".into(), fields.key.as_deref().or(key).into());
        if !fields.headers.is_empty() {
            message.insert("headers".into(), fields.headers.iter().cloned().collect());
        }
        if !fields.attach.is_empty() {
            let attachments = fields.attach.iter().map(|path| attachment(path));
            message.insert("attachments".into(), attachments.collect::<Result<_, _>>()?);
        }
        message.retain(|_, value| !matches!(value, Value::Null | Value::Bool(false)));
        Ok(serde_json::to_vec(&message)?)
    }
}

fn attachment(path: &Path) -> anyhow::Result<Value> {
    let bytes = std::fs::read(path);
    let bytes = bytes.map_err(|error| anyhow!("{} cannot be read: {error}", path.display()))?;
    let filename = path.file_name().and_then(|name| name.to_str());
    let filename = filename.with_context(|| format!("the name of {path:?} is not UTF-8"))?;
    Ok(json!({ "filename": filename, "content": Base64(&bytes) }))
}

/// Reads a file, or standard input for `-`.
pub fn input(file: &str) -> anyhow::Result<Vec<u8>> {
    if file != "-" {
        let read = std::fs::read(Path::new(file));
        return read.map_err(|error| anyhow!("{file} cannot be read: {error}"));
    }
    let mut text = Vec::new();
    std::io::stdin().read_to_end(&mut text)?;
    Ok(text)
}

/// Like [`read_in_envelope`], for a message that is only inspected. It counts as an HTTP post.
pub fn read<'b>(
    channel: &Channel,
    given: &'b [u8],
    origin: EventOrigin,
) -> Result<(Cow<'b, [u8]>, DecodedMessage), Rejection> {
    let envelope = Envelope {
        random_id: Some(uuid::Uuid::nil()),
        event: Some(origin.into()),
        ..Envelope::default()
    };
    read_in_envelope(channel, given, &envelope)
}

/// Returns the text to publish, decompressed and without a byte order mark, and the decoded message.
pub fn read_in_envelope<'b>(
    channel: &Channel,
    given: &'b [u8],
    envelope: &Envelope,
) -> Result<(Cow<'b, [u8]>, DecodedMessage), Rejection> {
    if given.len() > channel.max_body_bytes() {
        return Err(body_too_large(channel, given.len()));
    }
    let text = body::text(channel.max_body_bytes(), given, None)?;
    let arrived = decode_message(channel, &text, envelope)?;
    Ok((text, arrived))
}

/// Formats a rejection for the command line.
#[must_use]
pub fn quarantined(rejection: &Rejection) -> String {
    if let Some(key) = rejection.cancelled_key() {
        return format!("would cancel the key {key:?}, by {}", rejection.detail);
    }
    if rejection.is_skip() {
        return format!("would be skipped by {}", rejection.detail);
    }
    format!(
        "would be quarantined ({}): {}",
        rejection.reason, rejection.detail
    )
}
