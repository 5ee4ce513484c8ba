//! The default `request_timeout` of a provider that has no spare.

use std::time::Duration;

use toml_span::Value;

use super::LEASE_MARGIN;
use super::effective::{EffectiveSetting, SettingSource};
use nuncio_domain::duration;
use nuncio_domain::duration::format_duration;
use nuncio_provider::settings::{ProviderEntries, ProviderSettings};
use nuncio_toml::Section;

/// Without a spare, giving up on a slow response only causes doubt and duplicates. This is the most that fits into the
/// default `shutdown_grace`.
pub const TIMEOUT_WITHOUT_SPARE: Duration = Duration::from_secs(24);

/// Raises the default of each provider whose channels have no spare, if the file's other times allow it.
/// Call it before the channels are read, because their leases follow.
pub(super) fn raise_defaults(file: &Section<'_, '_>, providers: &mut ProviderEntries) {
    let is_longer = |time: Option<&Value<'_>>, min| {
        time.and_then(|it| duration::parse(it.as_str()?).ok())
            .is_none_or(|it| it > min)
    };
    let allows = |channel: &&Value<'_>| {
        provider_names(channel).count() == 1
            && is_longer(
                channel.pointer("/lease"),
                TIMEOUT_WITHOUT_SPARE + LEASE_MARGIN,
            )
    };
    let Some(channels) = file.peek("channels").and_then(Value::as_table) else {
        return;
    };
    for (name, entry) in providers {
        let own = Vec::from_iter(
            channels
                .values()
                .filter(|it| provider_names(it).any(|it| it == name)),
        );
        let window = entry.settings.capability.and_then(|it| it.dedupe.window());
        if !entry.settings.has_explicit_timeout
            && !own.is_empty()
            && own.iter().all(allows)
            && window.is_none_or(|it| it >= 2 * TIMEOUT_WITHOUT_SPARE)
            && is_longer(file.peek("shutdown_grace"), TIMEOUT_WITHOUT_SPARE)
        {
            entry.settings.request_timeout = TIMEOUT_WITHOUT_SPARE;
            if let Some(provider) = &mut entry.provider {
                provider.settings.request_timeout = TIMEOUT_WITHOUT_SPARE;
            }
        }
    }
}

/// A provider's timeout, and where it comes from.
pub fn effective(provider: &ProviderSettings) -> EffectiveSetting {
    let source = if provider.has_explicit_timeout {
        SettingSource::File
    } else {
        SettingSource::Default
    };
    let value = format_duration(provider.request_timeout).into();
    EffectiveSetting { value, source }
}

fn provider_names<'a>(channel: &'a Value<'_>) -> impl Iterator<Item = &'a str> {
    let names = channel.pointer("/providers").and_then(Value::as_array);
    names.into_iter().flatten().filter_map(Value::as_str)
}
