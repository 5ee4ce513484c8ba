//! The subset of the configuration that ledger commands need.

use std::collections::HashMap;

use rlibphonenumber::Region;
use secrecy::SecretString;
use toml_span::Value;

use super::limits::parse_quota;
use super::process::queue_of;
use super::types::{Database, LogConfig, Retention};
use crate::domain::capability::Capability;
use crate::domain::event::Destination;
use crate::domain::quota::Quota;
use crate::domain::recipient;
use crate::section::{self, ConfigErrors, Env, ParseContext, RequiredSecrets, Section};

/// The settings that are available without provider and broker secrets.
pub struct Outline {
    /// The ledger's database.
    pub database: Database,
    /// Encrypts the key of the suppression list. Also `None` if the secret is unavailable.
    pub suppression_key: Option<SecretString>,
    /// How long notifications are kept.
    pub retention: Retention,
    /// Log settings.
    pub log: LogConfig,
    /// The channels, by name.
    pub channels: Vec<NamedChannel>,
    pub events: Vec<Destination>,
    /// The broker is disabled only because its URL is missing, which may differ in the workers' environment.
    pub lacks_broker_url: bool,
    /// Every outbox's name.
    pub outboxes: Vec<String>,
    /// Every provider's name.
    pub providers: Vec<String>,
    /// Each provider's capability, where it is known.
    pub capabilities: HashMap<String, Capability>,
    /// The providers that have `reconcile_every`.
    pub reconciled: Vec<String>,
}

/// The settings of a channel that commands need.
pub struct NamedChannel {
    pub name: String,
    /// The queue that it reads.
    pub queue: String,
    /// Its providers, in order of preference.
    pub providers: Vec<String>,
    /// The region of phone numbers without a country code.
    pub region: Option<Region>,
    /// The category of its messages.
    pub category: Option<String>,
    /// Its `budget`.
    pub budget: Option<Quota>,
}

pub(super) fn parse(name: &str, text: &str, env: Env<'_>) -> Result<Outline, ConfigErrors> {
    let reading = ParseContext {
        needs: RequiredSecrets::Database,
        ..ParseContext::new(env)
    };
    section::parse(name, text, reading, |file| {
        let channels = entries(&file, "channels").map(named).collect();
        let providers = entries(&file, "providers").map(|(name, _)| name.to_owned());
        let providers = providers.collect();
        let reconciled = entries(&file, "providers")
            .filter_map(|(name, value)| {
                value
                    .as_table()?
                    .get("reconcile_every")
                    .map(|_| name.to_owned())
            })
            .collect();
        let outboxes = entries(&file, "outbox")
            .map(|(name, _)| name.to_owned())
            .collect();
        let events = destinations(&file);
        let lacks_broker_url = !file.has("broker") && !super::broker::is_enabled(&file);
        let parts = super::read(file);
        let promises = parts.providers.iter();
        let promises =
            promises.filter_map(|(name, listed)| Some((name.clone(), listed.capability?)));
        Some(Outline {
            capabilities: promises.collect(),
            database: parts.database?,
            suppression_key: parts.suppression_key,
            retention: parts.retention,
            log: parts.log,
            channels,
            events,
            lacks_broker_url,
            outboxes,
            providers,
            reconciled,
        })
    })
}

/// Works without the webhook's secret.
fn destinations(file: &Section<'_, '_>) -> Vec<Destination> {
    let Some(events) = file.peek("events").and_then(Value::as_table) else {
        return Vec::new();
    };
    let webhook = events.get("webhook").map(|_| Destination::Webhook);
    let publishes = events.get("exchange").and_then(Value::as_bool) != Some(false)
        && super::broker::is_enabled(file);
    [publishes.then_some(Destination::Exchange), webhook]
        .into_iter()
        .flatten()
        .collect()
}

fn entries<'f, 'de>(
    file: &'f Section<'_, 'de>,
    table: &str,
) -> impl Iterator<Item = (&'f str, &'f Value<'de>)> {
    let entries = file.peek(table).and_then(Value::as_table).into_iter();
    let entries = entries.flatten();
    entries.map(|(key, value)| (&*key.name, value))
}

/// Ignores values of the wrong type, which the full parse reports.
fn named((name, value): (&str, &Value<'_>)) -> NamedChannel {
    let key = |key: &str| value.as_table()?.get(key);
    let providers = key("providers").and_then(Value::as_array).into_iter();
    let providers = providers.flatten().filter_map(Value::as_str);
    let queue = key("queue").and_then(Value::as_str);
    NamedChannel {
        name: name.to_owned(),
        queue: queue.map_or_else(|| queue_of(name), str::to_owned),
        providers: providers.map(str::to_owned).collect(),
        category: key("category").and_then(Value::as_str).map(str::to_owned),
        region: key("default_region")
            .and_then(Value::as_str)
            .and_then(recipient::region),
        budget: key("budget").and_then(Value::as_str).and_then(parse_quota),
    }
}
