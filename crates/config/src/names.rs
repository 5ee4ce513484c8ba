//! The settings that need no secret or template, so every command has them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::ChannelSettings;
use nuncio_domain::event::Destination;
use nuncio_domain::evidence::capability::Capability;
use nuncio_provider::ProviderSettings;

/// What a configuration has, by name.
#[derive(Clone, Default)]
pub struct ConfiguredNames {
    pub channels: BTreeMap<String, ChannelSettings>,
    pub providers: BTreeMap<String, ProviderSettings>,
    pub outboxes: Vec<String>,
    /// Where events go.
    pub events: Vec<Destination>,
    /// `retention.keep`.
    pub keep: Option<Duration>,
}

impl ConfiguredNames {
    pub fn channel_names(&self) -> Vec<String> {
        self.channels.keys().cloned().collect()
    }

    pub fn provider_names(&self) -> Vec<String> {
        self.providers.keys().cloned().collect()
    }

    /// A channel's providers, in failover order.
    pub fn providers_of(&self, channel: &str) -> &[String] {
        let channel = self.channels.get(channel);
        channel.map_or(&[], |channel| &channel.provider_names)
    }

    /// Whether some channel has this provider and another.
    pub fn has_spare(&self, provider: &str) -> bool {
        let mut lists = self.channels.values().map(|it| &it.provider_names);
        lists.any(|list| list.len() > 1 && list.iter().any(|name| name == provider))
    }

    pub fn queue_of(&self, channel: &str) -> Option<&String> {
        Some(&self.channels.get(channel)?.queue)
    }

    /// The name of the channel that reads a queue.
    pub fn reader_of(&self, queue: &str) -> Option<&String> {
        let mut channels = self.channels.iter();
        channels.find_map(|(name, it)| (it.queue == queue).then_some(name))
    }

    pub fn category_of(&self, channel: &str) -> Option<&str> {
        self.channels.get(channel)?.consent.category.as_deref()
    }

    pub fn capability_of(&self, provider: &str) -> Option<Capability> {
        self.providers.get(provider)?.capability
    }
}

impl ConfiguredNames {
    /// For tests: SMS channels, each with its providers and further keys.
    #[doc(hidden)]
    #[expect(clippy::expect_used, reason = "only tests call it")]
    pub fn of_sms(channels: &[(&str, &[&str], &str)]) -> Self {
        let mut tables = std::collections::BTreeSet::new();
        for (name, providers, keys) in channels {
            tables.insert(format!(
                "[channels.{name}]\nkind = 'sms'\npolicy = 'at-most-once'\nproviders = {providers:?}\n{keys}\n"
            ));
            let provider = |name| {
                format!(
                    "[providers.{name}]\nkind = 'vonage-sms'\napi_key = 'k'\napi_secret = 's'\n"
                )
            };
            tables.extend(providers.iter().map(provider));
        }
        let env = |name: &str| (name == "NUNCIO_DATABASE_URL").then(|| "postgres://db/n".into());
        let text = String::from_iter(tables);
        super::Loader::from_text("nuncio.toml", &text, &env)
            .outline()
            .expect("valid")
            .names
    }
}
