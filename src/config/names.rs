//! The names of channels, providers and outboxes. They are read without any secret, so every command has them.

use std::collections::HashMap;
use std::time::Duration;

use toml_span::Value;

use super::limits::parse_quota;
use super::process::queue_of;
use crate::domain::event::Destination;
use crate::domain::evidence::capability::Capability;
use crate::domain::gate::only_to::OnlyTo;
use crate::domain::gate::quota::Quota;
use crate::domain::limit::rate::Rate;
use crate::domain::recipient::DefaultRegion;
use crate::domain::recipient::regions::Regions;
use crate::provider::SERVICES;
use crate::section::Section;

/// The names in a configuration, and how they relate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfiguredNames {
    pub channels: Vec<String>,
    /// Those of them that send SMS.
    pub sms_channels: Vec<String>,
    /// The category of each channel that has one.
    pub categories: HashMap<String, String>,
    pub outboxes: Vec<String>,
    /// Where events go.
    pub events: Vec<Destination>,
    pub providers: Vec<String>,
    /// Each channel's providers, in failover order.
    pub channel_providers: HashMap<String, Vec<String>>,
    /// The `from` of each channel that has one.
    pub senders: HashMap<String, String>,
    /// The entries of each `from` that is a table, by channel and provider.
    pub provider_senders: HashMap<(String, String), String>,
    /// The SMTP providers, and their own `from`.
    pub smtp_senders: HashMap<String, Option<String>>,
    /// The queue of each channel.
    pub queues: HashMap<String, String>,
    /// The default region for phone numbers, for the channels that have one.
    pub regions: HashMap<String, DefaultRegion>,
    /// The channels that have a budget.
    pub budgets: Vec<(String, Quota)>,
    /// The channels whose policy prefers a duplicate to a loss.
    pub at_least_once: Vec<String>,
    /// Those of them on which a send limit causes a loss. With both `expires_after` and `resend.within`, a channel is
    /// for codes, and its limits are meant to stop abuse.
    pub lossy_limits: Vec<String>,
    /// The providers that have a `rate`.
    pub rates: HashMap<String, Rate>,
    /// Each provider's capability, where it is known.
    pub capabilities: HashMap<String, Capability>,
    /// The `kind` of each provider.
    pub kinds: HashMap<String, String>,
    /// The providers whose log can be listed.
    pub listable: Vec<String>,
    /// The providers whose log is reconciled continuously.
    pub reconciled: Vec<String>,
    /// The providers that have a `receipts` key.
    pub with_receipts: Vec<String>,
    /// `retention.keep`.
    pub keep: Option<Duration>,
    /// What the send gate enforces on each channel.
    pub gates: HashMap<String, GateSettings>,
}

/// A channel's settings with which the [send gate](crate::domain::gate) ends notifications. Commands that lack a
/// provider's secret have no [`Channel`](super::Channel).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GateSettings {
    pub ignores_suppression: bool,
    pub only_to: Option<OnlyTo>,
    pub regions: Option<Regions>,
    /// The `regions` of its providers, if all of them have some.
    pub provider_regions: Option<Vec<Regions>>,
    pub per_recipient: Option<Quota>,
    pub latest_only: bool,
    pub checks_same_text: bool,
}

impl ConfiguredNames {
    /// Reads all but `capabilities`, `keep` and `gates`, before any section is consumed. Ignores values of the wrong
    /// type, which the full parse reports.
    pub(super) fn read(file: &Section<'_, '_>) -> Self {
        let mut names = Self::default();
        for (name, channel) in entries(file, "channels") {
            names.add_channel(name, channel);
        }
        for (name, provider) in entries(file, "providers") {
            names.providers.push(name.to_owned());
            let text = |path| provider.pointer(path).and_then(Value::as_str);
            let kind = text("/kind").unwrap_or_default();
            names.kinds.insert(name.to_owned(), kind.to_owned());
            if SERVICES
                .iter()
                .any(|(name, it)| *name == kind && it.facts.is_listable)
                || provider.pointer("/listing").is_some()
            {
                names.listable.push(name.to_owned());
            }
            if kind == "smtp" {
                let from = text("/from").map(str::to_owned);
                names.smtp_senders.insert(name.to_owned(), from);
            }
            if let Some(Ok(rate)) = text("/rate").map(str::parse) {
                names.rates.insert(name.to_owned(), rate);
            }
            if provider.pointer("/receipts").is_some() {
                names.with_receipts.push(name.to_owned());
            }
            if provider.pointer("/reconcile_every").is_some() {
                names.reconciled.push(name.to_owned());
            }
        }
        let outboxes = entries(file, "outbox").map(|(name, _)| name.to_owned());
        names.outboxes.extend(outboxes);
        names.events = destinations(file);
        names
    }

    /// Whether some channel has this provider and another.
    #[must_use]
    pub fn has_spare(&self, provider: &str) -> bool {
        let mut lists = self.channel_providers.values();
        lists.any(|list| list.len() > 1 && list.iter().any(|name| name == provider))
    }

    fn add_channel(&mut self, name: &str, channel: &Value<'_>) {
        let key = |key: &str| channel.as_table()?.get(key);
        let text = |name: &str| key(name).and_then(Value::as_str);
        let providers = key("providers").and_then(Value::as_array).into_iter();
        let providers = providers.flatten().filter_map(Value::as_str);
        let providers = providers.map(str::to_owned).collect();
        let queue = text("queue").map_or_else(|| queue_of(name), str::to_owned);
        let category = text("category").map(str::to_owned);
        let region = text("default_region").and_then(DefaultRegion::parse);
        let budget = text("budget").and_then(parse_quota);
        if text("policy") == Some("at-least-once") {
            self.at_least_once.push(name.to_owned());
            if key("expires_after").is_none() || channel.pointer("/resend/within").is_none() {
                self.lossy_limits.push(name.to_owned());
            }
        }
        if text("kind") == Some("sms") {
            self.sms_channels.push(name.to_owned());
        }
        self.channels.push(name.to_owned());
        self.channel_providers.insert(name.to_owned(), providers);
        self.queues.insert(name.to_owned(), queue);
        (self.categories).extend(category.map(|it| (name.to_owned(), it)));
        (self.senders).extend(text("from").map(|it| (name.to_owned(), it.to_owned())));
        for (provider, from) in key("from").and_then(Value::as_table).into_iter().flatten() {
            let key = (name.to_owned(), provider.name.to_string());
            self.provider_senders
                .extend(from.as_str().map(|from| (key, from.to_owned())));
        }
        self.regions.extend(region.map(|it| (name.to_owned(), it)));
        self.budgets.extend(budget.map(|it| (name.to_owned(), it)));
    }

    /// Whether a channel also sends to suppressed recipients.
    pub(crate) fn ignores_suppression(&self, channel: &str) -> bool {
        self.gates
            .get(channel)
            .is_some_and(|gate| gate.ignores_suppression)
    }

    /// A channel's providers, in failover order.
    pub(crate) fn providers_of(&self, channel: &str) -> &[String] {
        self.channel_providers
            .get(channel)
            .map_or(&[], Vec::as_slice)
    }
}

fn entries<'f, 'de>(
    file: &'f Section<'_, 'de>,
    table: &str,
) -> impl Iterator<Item = (&'f str, &'f Value<'de>)> {
    let entries = file.peek(table).and_then(Value::as_table).into_iter();
    entries.flatten().map(|(key, value)| (&*key.name, value))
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
