//! `[events]`: where status events are published.

use std::collections::BTreeSet;
use std::sync::Arc;

use secrecy::SecretString;
use toml_span::Value;
use url::Url;

use super::process::amqp_name;
use nuncio_domain::event::{
    CONTENT_TYPE, Destination, EventFilter, MAX_WEBHOOK_NAME, OPTIONAL_TYPES, find_type,
    short_types,
};
use nuncio_provider::standard_webhooks::SigningSecret;
use nuncio_toml::secret_reload::{Reloadable, SecretsByPath};
use nuncio_toml::values::{boolean, choice, integer, one_or_more, string, unknown_name};
use nuncio_toml::{Section, secret_file};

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
    /// Includes a webhook even if this command lacks its secret.
    pub destinations: Vec<Destination>,
    /// Whether events include the recipient.
    pub recipient: bool,
    /// The optional topics of the exchange and of `[events.webhook]`.
    topics: Vec<&'static str>,
    /// The HTTP destinations.
    pub webhooks: Vec<WebhookConfig>,
}

/// An application's webhook.
#[derive(Clone)]
pub struct WebhookConfig {
    pub destination: Destination,
    /// Its table in the file.
    path: String,
    pub filter: EventFilter,
    pub url: Url,
    pub secret: Arc<Reloadable<SigningSecret>>,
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
        self.secret.reload(&self.path, |files| {
            let secrets = self.sources.iter().map(|(first, path)| {
                let current = path.as_ref().and_then(|path| files.get(path));
                current.unwrap_or(first).clone()
            });
            SigningSecret::new(secrets.collect()).ok_or_else(|| INVALID_SECRET.to_owned())
        });
    }
}

impl EventsConfig {
    /// Sends the events of all of `original`'s destinations to these instead. `None` if there is neither.
    pub fn redirect(
        original: Option<&Self>,
        exchange: Option<String>,
        webhook: Option<(Url, SecretString)>,
    ) -> Option<Self> {
        let first = original.and_then(|it| it.webhooks.first());
        let webhook = webhook.and_then(|(url, secret)| {
            Some(WebhookConfig {
                destination: Destination::Webhook,
                path: "events.webhook".into(),
                filter: EventFilter::default(),
                url,
                secret: Arc::new(Reloadable::new(
                    SecretsByPath::new(),
                    SigningSecret::new(vec![secret])?,
                )),
                sources: Vec::new(),
                content_type: first.map_or(CONTENT_TYPE, |it| it.content_type),
                concurrency: first.map_or(DEFAULT_CONCURRENCY, |it| it.concurrency),
            })
        });
        let mut destinations = Vec::from_iter(exchange.is_some().then_some(Destination::Exchange));
        destinations.extend(webhook.is_some().then_some(Destination::Webhook));
        let topics = original.map_or(BTreeSet::from(["quarantine"]), |events| {
            events
                .destinations
                .iter()
                .flat_map(|it| events.topics(*it))
                .collect()
        });
        (!destinations.is_empty()).then(|| Self {
            exchange: exchange.unwrap_or_default(),
            destinations,
            recipient: original.is_some_and(|it| it.recipient),
            topics: Vec::from_iter(topics),
            webhooks: Vec::from_iter(webhook),
        })
    }

    /// Whether events are published to the exchange.
    #[must_use]
    pub fn publishes(&self) -> bool {
        self.destinations.contains(&Destination::Exchange)
    }

    /// The optional topics that are recorded for a destination.
    #[must_use]
    pub fn topics(&self, destination: Destination) -> Vec<&'static str> {
        if !destination.is_named() {
            return self.topics.clone();
        }
        let webhook = self
            .webhooks
            .iter()
            .find(|it| it.destination == destination);
        let types = webhook.map_or(&[][..], |it| &it.filter.types);
        let mut topics = Vec::new();
        for (kind, topic) in OPTIONAL_TYPES {
            let is_default =
                types.is_empty() && topic == "quarantine" && self.topics.contains(&topic);
            if is_default || types.iter().any(|listed| listed == kind) {
                topics.push(topic);
            }
        }
        topics.dedup();
        topics
    }
}

/// `None` disables events.
pub(super) fn events(file: &mut Section<'_, '_>, has_broker: bool) -> Option<EventsConfig> {
    let mut section = file.section("events")?;
    let channels = file.peek("channels").and_then(Value::as_table);
    let channels: Vec<&str> = channels
        .iter()
        .flat_map(|table| table.keys())
        .map(|key| &*key.name)
        .collect();
    let exchange = section.optional("exchange", |value| match value.as_bool() {
        Some(false) => Ok(None),
        Some(true) => Err("expected the name of an exchange, or false".into()),
        None => amqp_name(value).map(Some),
    });
    let (publishes, has_webhook) = (exchange != Some(None), section.has("webhook"));
    let mut destinations =
        Vec::from_iter((publishes && has_broker).then_some(Destination::Exchange));
    destinations.extend(has_webhook.then_some(Destination::Webhook));
    let webhooks = section.section("webhook");
    let webhooks =
        webhooks.and_then(|table| webhook(table, Destination::Webhook, EventFilter::default()));
    let mut webhooks = Vec::from_iter(webhooks);
    let named = section.section("webhooks").map_or_else(Vec::new, |tables| {
        tables.read_tables(check_webhook_name, |name, mut table| {
            let destination = Destination::named(&name)?;
            let filter = filter(&mut table, &channels);
            Some((destination, webhook(table, destination, filter)))
        })
    });
    let has_named = !named.is_empty();
    for (destination, config) in named.into_iter().flatten() {
        destinations.push(destination);
        webhooks.extend(config);
    }
    if !publishes && !has_webhook && !has_named {
        let message =
            "false leaves events without a destination: add [events.webhook], or remove [events]";
        section.error("exchange", message);
    }
    let recipient = section.optional("recipient", boolean);
    let topics = [
        ("suppressions", "suppression", false),
        ("replies", "reply", false),
        ("quarantine", "quarantine", true),
        ("key_conflicts", "key_conflict", true),
    ];
    let topics = topics.into_iter().filter_map(|(key, topic, default)| {
        let is_enabled = section.optional(key, boolean).unwrap_or(default);
        is_enabled.then_some(topic)
    });
    let topics = topics.collect();
    section.finish();
    Some(EventsConfig {
        exchange: exchange.flatten().unwrap_or_else(|| "nuncio.events".into()),
        destinations,
        recipient: recipient.unwrap_or_default(),
        topics,
        webhooks,
    })
}

fn check_webhook_name(name: &str) -> Result<(), String> {
    match Destination::named(name) {
        Some(_) => Ok(()),
        None => Err(format!(
            "a webhook's name must have 1 to {MAX_WEBHOOK_NAME} characters from a-z, 0-9 and -"
        )),
    }
}

fn filter(section: &mut Section<'_, '_>, known_channels: &[&str]) -> EventFilter {
    let channels = section.optional("channels", |value| {
        one_or_more(value, |value| {
            let name = string(value)?;
            if known_channels.contains(&name.as_str()) {
                return Ok(name);
            }
            Err(unknown_name(
                "channel",
                &name,
                known_channels.iter().copied(),
            ))
        })
    });
    let known_types = short_types();
    let types = section.optional("types", |value| {
        one_or_more(value, |value| {
            let name = string(value)?;
            find_type(&name).ok_or_else(|| {
                unknown_name("event type", &name, known_types.iter().map(String::as_str))
            })
        })
    });
    EventFilter {
        channels: channels.unwrap_or_default(),
        types: types.unwrap_or_default(),
    }
}

fn webhook(
    mut section: Section<'_, '_>,
    destination: Destination,
    filter: EventFilter,
) -> Option<WebhookConfig> {
    let path = section.own_location().path;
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
        destination,
        path,
        filter,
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
        let rest = include_str!("../../../examples/nuncio.toml");
        let env = |name: &str| {
            Some(match name {
                "NUNCIO_DATABASE_URL" => "postgres://localhost/nuncio".to_owned(),
                "NUNCIO_AMQP_URL" => "amqp://localhost".to_owned(),
                "NUNCIO_SUPPRESSION_KEY" => "k".repeat(32),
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
        let topics = events.topics(Destination::Exchange);
        assert!(topics.contains(&"key_conflict"), "{topics:?}");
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

    const ENDPOINT: &str = "url = 'http://localhost'\nsecret = 'whsec_c2VjcmV0'";

    #[test]
    fn a_named_webhook_gets_optional_types_only_by_listing_them() {
        let cases: [(&str, &str, &[&str]); 4] = [
            ("replies = true\nkey_conflicts = true", "", &["quarantine"]),
            ("quarantine = false", "", &[]),
            ("", "types = 'sent'", &[]),
            (
                "",
                "types = ['key_conflict', 'added', 'nuncio.suppression.removed']",
                &["key_conflict", "suppression"],
            ),
        ];
        for (global, own, topics) in cases {
            let text = format!(
                "[events]\nexchange = false\n{global}\n[events.webhooks.shop]\n{ENDPOINT}\n{own}"
            );
            let events = read(&text).expect("valid").expect("set");
            let shop = Destination::named("shop").expect("valid");
            assert_eq!(events.destinations, [shop]);
            assert_eq!(events.topics(shop), topics, "{text}");
        }
    }

    #[test]
    fn a_named_webhook_needs_a_valid_name_and_known_channels_and_types() {
        for (name, keys, expected) in [
            ("Shop", "", "1 to 40 characters"),
            (
                "shop",
                "channels = ['none']",
                "events.webhooks.shop.channels",
            ),
            ("shop", "types = ['deliverd']", "did you mean delivered?"),
            ("shop", "types = []", "must not be empty"),
        ] {
            let error = read(&format!("[events.webhooks.{name}]\n{ENDPOINT}\n{keys}"));
            let error = error.err().expect("invalid");
            assert!(error.contains(expected), "{error}");
        }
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
