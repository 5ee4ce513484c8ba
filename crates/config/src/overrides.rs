//! A channel's `from` and `validity` by provider.

use std::collections::BTreeMap;

use serde_json::{Map, Value};
use toml_span::value::ValueInner;

use super::Channel;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::recipient::mailbox;
use nuncio_provider::settings::{ProviderEntries, ProviderEntry};
use nuncio_provider::{Provider, ProviderOverride, log};
use nuncio_toml::Section;
use nuncio_toml::values::{duration, line, unknown_name};

impl Channel {
    /// The sender of its messages at a provider, unless they have their own.
    #[must_use]
    pub fn sender_at<'a>(&'a self, provider: &'a Provider) -> Option<&'a str> {
        provider.default_sender(&self.overrides, self.from.as_deref())
    }

    /// The [part of a provider's log](log::scope) that lookups search for its messages.
    #[must_use]
    pub fn log_scope(&self, provider: &Provider) -> String {
        let mut own = provider.clone();
        own.settings.from = self.sender_at(provider).map(str::to_owned);
        log::scope(&own, None)
    }

    /// Its request template at a provider. The overrides are stored as the provider's own keys, so that releases
    /// without them replay the same bytes.
    #[must_use]
    pub fn template_at(&self, provider: &Provider) -> Map<String, Value> {
        let mut template = provider.template.as_json().clone();
        if let Some(own) = provider.find_override(&self.overrides) {
            template.extend(own.from.as_deref().map(|from| ("from".into(), from.into())));
            template.extend(
                own.validity
                    .map(|seconds| ("validity".into(), format!("{seconds}s").into())),
            );
        }
        template
    }
}

/// Reads `validity`, and `from` if it is a table. `listed` names the channel's providers.
pub(super) fn read(
    section: &mut Section<'_, '_>,
    kind: Option<Kind>,
    listed: &[String],
    providers: &ProviderEntries,
) -> Vec<ProviderOverride> {
    let mut senders = senders(section, kind.unwrap_or(Kind::Sms), listed, providers);
    let validities = validities(section, listed, providers);
    providers
        .keys()
        .map(|name| ProviderOverride {
            provider: name.clone(),
            from: senders.remove(name),
            validity: validities.get(name).copied(),
        })
        .filter(|it| it.from.is_some() || it.validity.is_some())
        .collect()
}

fn senders(
    section: &mut Section<'_, '_>,
    kind: Kind,
    listed: &[String],
    providers: &ProviderEntries,
) -> BTreeMap<String, String> {
    if !section.has_table("from") {
        return BTreeMap::new();
    }
    let senders = by_provider(section, "from", providers, |entry, value| {
        let from = mailbox::sender(kind, &line(value)?, entry.settings.smtputf8)?;
        if entry
            .provider
            .iter()
            .any(|it| mailbox::has_sender(&it.other_senders, &from))
        {
            return Err("is in the provider's `other_senders`: list only senders of other applications there".into());
        }
        Ok(from)
    });
    for name in listed.iter().filter(|name| !senders.contains_key(*name)) {
        let provider = providers.get(name).and_then(|it| it.provider.as_ref());
        if provider.is_some_and(|it| it.from.is_none()) {
            section.warn(
                "from",
                format!("has no sender for {name}, so each message may need its own: add one"),
            );
        }
    }
    senders
}

fn validities(
    section: &mut Section<'_, '_>,
    listed: &[String],
    providers: &ProviderEntries,
) -> BTreeMap<String, u64> {
    if section.has_table("validity") {
        return by_provider(section, "validity", providers, |entry, value| {
            let limits = entry.settings.facts.validity.as_ref();
            limits
                .ok_or("this kind of provider takes no validity: remove it")?
                .check(duration(value)?)
        });
    }
    let Some(validity) = section.optional("validity", duration) else {
        return BTreeMap::new();
    };
    let of_provider = |name: &String| {
        let Some(limits) = &providers.get(name)?.settings.facts.validity else {
            section.warn(
                "validity",
                format!("has no effect at {name}, which takes none"),
            );
            return None;
        };
        let seconds = limits
            .check(validity)
            .map_err(|error| section.error("validity", format!("for {name}, {error}")));
        Some((name.clone(), seconds.ok()?))
    };
    listed.iter().filter_map(of_provider).collect()
}

/// Reads a table whose keys are providers. One may have left the channel: its earlier messages are still looked up.
fn by_provider<T>(
    section: &mut Section<'_, '_>,
    key: &'static str,
    providers: &ProviderEntries,
    read: impl Fn(&ProviderEntry, ValueInner<'_>) -> Result<T, String>,
) -> BTreeMap<String, T> {
    let entries = section.section(key).map(|table| {
        table.valid_entries(|name, value| match providers.get(&name) {
            Some(entry) => Ok((name, read(entry, value)?)),
            None => Err(unknown_name(
                "provider",
                &name,
                providers.keys().map(String::as_str),
            )),
        })
    });
    entries.into_iter().flatten().collect()
}
