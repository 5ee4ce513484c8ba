//! `[events]`: where status events are published.

use secrecy::SecretString;
use url::Url;

use super::process::amqp_name;
use crate::domain::event::Destination;
use crate::provider::standard_webhooks::SigningSecret;
use crate::section::Section;
use crate::section::values::{boolean, string};

/// Event destinations and options.
#[derive(Clone)]
pub struct EventsConfig {
    /// The topic exchange.
    pub exchange: String,
    /// Whether events include the recipient.
    pub recipient: bool,
    /// The optional topics: `suppression` and `reply`.
    pub topics: Vec<&'static str>,
    /// An additional HTTP destination.
    pub webhook: Option<WebhookConfig>,
}

/// The application's webhook.
#[derive(Clone)]
pub struct WebhookConfig {
    /// The endpoint.
    pub url: Url,
    /// The signing secret.
    pub secret: SigningSecret,
}

impl EventsConfig {
    /// Every configured destination.
    #[must_use]
    pub fn destinations(&self) -> Vec<Destination> {
        let webhook = self.webhook.as_ref().map(|_| Destination::Webhook);
        [Some(Destination::Exchange), webhook]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// `None` disables events.
pub(super) fn events(file: &mut Section<'_, '_>) -> Option<EventsConfig> {
    let mut section = file.section("events")?;
    let exchange = section.optional("exchange", amqp_name);
    let recipient = section.optional("recipient", boolean);
    let topics = [("suppressions", "suppression"), ("replies", "reply")].into_iter();
    let topics = topics.filter(|(key, _)| section.optional(key, boolean) == Some(true));
    let topics = topics.map(|(_, topic)| topic).collect();
    let webhook = section.section("webhook").and_then(webhook);
    section.finish();
    Some(EventsConfig {
        exchange: exchange.unwrap_or_else(|| "nuncio.events".into()),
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
    let secret = section.secret_as("secret", |secret: &SecretString| {
        SigningSecret::new(secret.clone())
            .ok_or("expected a base64 secret after \"whsec_\": generate one with `echo whsec_$(openssl rand -base64 32)`")
    });
    section.finish();
    Some(WebhookConfig {
        url: url?,
        secret: secret?,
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
        assert_eq!(events.destinations(), [Destination::Exchange]);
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
