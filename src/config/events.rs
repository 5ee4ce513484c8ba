//! `[events]`: where status events are published.

use std::sync::Arc;

use secrecy::SecretString;
use url::Url;

use super::process::amqp_name;
use crate::domain::event::{CONTENT_TYPE, Destination};
use crate::provider::standard_webhooks::SigningSecret;
use crate::section::secret_reload::{Reloadable, SecretsByPath};
use crate::section::values::{boolean, choice, integer, string};
use crate::section::{Section, secret_file};

/// Enough for 2,000 events per second if responses take 50 ms and 1 % of them take seconds.
const DEFAULT_CONCURRENCY: usize = 200;

const CONTENT_TYPES: &[(&str, &str)] = &[
    (CONTENT_TYPE, CONTENT_TYPE),
    ("application/json", "application/json"),
];

const INVALID_SECRET: &str = "expected a base64 secret after \"whsec_\": generate one with `echo whsec_$(openssl rand -base64 32)`";

/// Event destinations and options.
#[derive(Clone)]
pub struct EventsConfig {
    /// The topic exchange.
    pub exchange: String,
    /// Includes the webhook even if this command lacks its secret.
    pub destinations: Vec<Destination>,
    /// Whether events include the recipient.
    pub recipient: bool,
    /// The optional topics: `suppression`, `reply` and `quarantine`.
    pub topics: Vec<&'static str>,
    /// The HTTP destination.
    pub webhook: Option<WebhookConfig>,
}

/// The application's webhook.
#[derive(Clone)]
pub struct WebhookConfig {
    pub url: Url,
    pub(crate) secret: Arc<Reloadable<SigningSecret>>,
    /// Each secret as read at the start, and its file.
    sources: Vec<(SecretString, Option<String>)>,
    /// The requests' media type.
    pub content_type: &'static str,
    /// The most concurrent requests.
    pub concurrency: usize,
}

impl WebhookConfig {
    /// Replaces the signing secrets whose files have changed.
    pub fn reload_secrets(&self) {
        self.secret.reload("events.webhook", |files| {
            let secrets = self.sources.iter().map(|(first, path)| {
                let current = path.as_ref().and_then(|path| files.get(path));
                current.unwrap_or(first).clone()
            });
            SigningSecret::new(secrets.collect()).ok_or_else(|| INVALID_SECRET.to_owned())
        });
    }
}

impl EventsConfig {
    /// Whether events are published to the exchange.
    #[must_use]
    pub fn publishes(&self) -> bool {
        self.destinations.contains(&Destination::Exchange)
    }
}

/// `None` disables events.
pub(super) fn events(file: &mut Section<'_, '_>, has_broker: bool) -> Option<EventsConfig> {
    let mut section = file.section("events")?;
    let exchange = section.optional("exchange", |value| match value.as_bool() {
        Some(false) => Ok(None),
        Some(true) => Err("expected the name of an exchange, or false".into()),
        None => amqp_name(value).map(Some),
    });
    let (publishes, has_webhook) = (exchange != Some(None), section.has("webhook"));
    let mut destinations =
        Vec::from_iter((publishes && has_broker).then_some(Destination::Exchange));
    destinations.extend(has_webhook.then_some(Destination::Webhook));
    if !publishes && !has_webhook {
        let message =
            "false leaves events without a destination: add [events.webhook], or remove [events]";
        section.error("exchange", message);
    }
    let recipient = section.optional("recipient", boolean);
    let topics = [
        ("suppressions", "suppression", false),
        ("replies", "reply", false),
        ("quarantine", "quarantine", true),
    ];
    let topics = topics.into_iter().filter_map(|(key, topic, default)| {
        let is_enabled = section.optional(key, boolean).unwrap_or(default);
        is_enabled.then_some(topic)
    });
    let topics = topics.collect();
    let webhook = section.section("webhook").and_then(webhook);
    section.finish();
    Some(EventsConfig {
        exchange: exchange.flatten().unwrap_or_else(|| "nuncio.events".into()),
        destinations,
        recipient: recipient.unwrap_or_default(),
        topics,
        webhook,
    })
}

fn webhook(mut section: Section<'_, '_>) -> Option<WebhookConfig> {
    let url = section.required("url", |value| {
        let url = Url::parse(&string(value)?).map_err(|error| format!("not a URL: {error}"))?;
        let is_web = ["http", "https"].contains(&url.scheme());
        is_web
            .then_some(url)
            .ok_or_else(|| "expected a URL that begins with https:// or http://".into())
    });
    let paths = secret_file::paths(section.peek("secret"));
    let secrets = section.secrets("secret");
    let secret = secrets.clone().and_then(SigningSecret::new);
    if secrets.is_some() && secret.is_none() {
        section.error("secret", INVALID_SECRET);
    }
    let content_type = section.optional("content_type", choice(CONTENT_TYPES));
    let concurrency = section.optional("concurrency", integer(1..=1000));
    section.finish();
    let sources: Vec<_> = secrets?.into_iter().zip(paths).collect();
    let files = sources.iter();
    let files = files.filter_map(|(secret, path)| Some((path.clone()?, secret.clone())));
    let files: SecretsByPath = files.collect();
    Some(WebhookConfig {
        url: url?,
        secret: Arc::new(Reloadable::new(files, secret?)),
        sources,
        content_type: content_type.unwrap_or(CONTENT_TYPE),
        concurrency: concurrency.unwrap_or(DEFAULT_CONCURRENCY),
    })
}

#[cfg(test)]
mod tests {
    use super::super::parse;
    use super::*;

    fn read(section: &str) -> Result<Option<EventsConfig>, String> {
        let rest = include_str!("../../examples/nuncio.toml");
        let env = |name: &str| {
            Some(match name {
                "NUNCIO_DATABASE_URL" => "postgres://localhost/nuncio".to_owned(),
                "NUNCIO_AMQP_URL" => "amqp://localhost".to_owned(),
                _ => "a token".to_owned(),
            })
        };
        let parsed = parse("nuncio.toml", &format!("{rest}\n{section}"), &env);
        parsed
            .map(|config| config.events)
            .map_err(|errors| errors.to_string())
    }

    #[test]
    fn events_are_disabled_by_default_and_an_empty_section_enables_them() {
        assert!(read("").expect("right").is_none());
        let events = read("[events]").expect("right").expect("there");
        assert_eq!(events.exchange, "nuncio.events");
        assert!(!events.recipient);
        assert_eq!(events.destinations, [Destination::Exchange]);
    }

    #[test]
    fn the_exchange_can_be_disabled_only_if_there_is_a_webhook() {
        let section = "[events]\nexchange = false\n";
        let error = read(section).err().expect("no destination");
        assert!(error.contains("events.exchange"), "{error}");
        let webhook = "[events.webhook]\nurl = \"http://localhost\"\nsecret = \"whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\"";
        let events = read(&format!("{section}{webhook}")).expect("valid");
        assert_eq!(events.expect("set").destinations, [Destination::Webhook]);
    }

    #[test]
    fn a_webhook_needs_a_valid_url_and_secret() {
        let section = "[events.webhook]\nurl = \"ftp://example.com\"\nsecret = \"secret!\"";
        let error = read(section).err().expect("two mistakes");
        for part in ["events.webhook.url: expected a URL", "after \"whsec_\""] {
            assert!(error.contains(part), "{error}");
        }
        let error = read("[events.webhook]").err().expect("two are missing");
        assert!(error.contains("2 errors"), "{error}");
    }
}
