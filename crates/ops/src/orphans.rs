//! What the configuration lacks for a notification whose channel or provider was removed or renamed.

use nuncio_config::ConfiguredNames;
use nuncio_ledger::query::row::Row;
use nuncio_output::format;

/// What a configuration lacks for a notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingConfig {
    /// Its channel, so it is not sent.
    Channel,
    /// The provider that it is in doubt about, so no lookup is possible.
    Provider,
}

/// Explains why no process with this configuration can continue with a notification.
pub fn describe_missing_config(row: &Row, names: &ConfiguredNames) -> Option<String> {
    let (channel, provider) = (format::name(&row.channel), format::name(&row.provider));
    Some(match missing_config(row, names)? {
        MissingConfig::Channel => format!(
            "Channel {channel} is not configured here. Unless another process serves it, this notification is \
             neither sent nor settled."
        ),
        MissingConfig::Provider => format!(
            "Provider {provider} is not configured here, so nuncio cannot ask it whether this was sent."
        ),
    })
}

/// The provider for a resend, if the row's provider no longer belongs to its channel.
#[must_use]
pub fn replacement_provider<'a>(row: &Row, names: &'a ConfiguredNames) -> Option<&'a str> {
    let providers = names.providers_of(&row.channel);
    let first = providers.first()?;
    (!providers.contains(&row.provider)).then_some(first)
}

/// What the configuration lacks for an open notification. One that is not in doubt can use any provider of its channel.
#[must_use]
pub fn missing_config(row: &Row, names: &ConfiguredNames) -> Option<MissingConfig> {
    if row.phase.is_final() {
        None
    } else if !names.channels.contains_key(&row.channel) {
        Some(MissingConfig::Channel)
    } else if row.in_doubt_since().is_some() && !names.providers.contains_key(&row.provider) {
        Some(MissingConfig::Provider)
    } else {
        None
    }
}
