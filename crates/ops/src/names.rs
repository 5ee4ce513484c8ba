//! Rejects unknown names. Otherwise a typo would return an empty result, which reads as good news.

use super::OpsError;
use nuncio_config::{Channel, Config, ConfiguredNames};
use nuncio_domain::event;
use nuncio_engine::intake::REASONS;
use nuncio_ledger::Ledger;
use nuncio_ledger::query::filter::Filter;
use nuncio_toml::values::unknown_name;

/// Checks that the channel and provider exist in the configuration or in the ledger. Only needed for an empty result.
#[nuncio_runtime::boxed]
pub async fn require_exist(
    ledger: &Ledger,
    names: &ConfiguredNames,
    channel: Option<&str>,
    provider: Option<&str>,
) -> Result<(), OpsError> {
    if channel.is_none_or(|name| names.channels.contains_key(name))
        && provider.is_none_or(|name| names.providers.contains_key(name))
    {
        return Ok(());
    }
    let (mut channels, mut providers) = ledger.known_names(channel).await?;
    channels.extend(names.channel_names());
    providers.extend(names.provider_names());
    providers.extend(ledger.recent_providers().await?);
    for left in ledger.orphans(names, &Filter::default()).await? {
        channels.push(left.channel);
        providers.push(left.provider);
    }
    require_known("channel", channel, &channels)?;
    require_known("provider", provider, &providers)
}

/// The same check for the queue and reasons of a quarantine filter.
#[nuncio_runtime::boxed]
pub async fn require_exist_in_quarantine(
    ledger: &Ledger,
    names: &ConfiguredNames,
    queue: Option<&str>,
    reasons: &[String],
) -> Result<(), OpsError> {
    let mut queues: Vec<String> = names.channels.values().map(|it| it.queue.clone()).collect();
    let mut known: Vec<String> = REASONS.map(str::to_owned).into();
    let has_queue = queue.is_none_or(|queue| queues.iter().any(|known| known == queue));
    if has_queue && reasons.iter().all(|reason| known.contains(reason)) {
        return Ok(());
    }
    let stored = ledger.known_in_quarantine().await?;
    queues.extend(stored.0);
    known.extend(stored.1);
    for reason in reasons {
        require_known("reason", Some(reason), &known)?;
    }
    require_known("queue", queue, &queues).map_err(|error| {
        // The operator may have given the channel's name.
        match queue.and_then(|name| Some((name, names.queue_of(name)?))) {
            Some((name, own)) => OpsError::Usage(format!(
                "there is no queue {name:?}: channel {name} reads {own}"
            )),
            None => error,
        }
    })
}

/// Checks that an event type exists. Its leading words are optional, as in `delivered`.
pub(crate) fn require_event_type(name: Option<&str>) -> Result<(), OpsError> {
    if name.is_none_or(|name| event::find_type(name).is_some()) {
        return Ok(());
    }
    require_known("event type", name, &event::short_types())
}

/// The configured channel with this name.
pub fn channel<'c>(config: &'c Config, name: &str) -> Result<&'c Channel, OpsError> {
    let channels = || config.channels.iter().map(|channel| &**channel);
    let unknown = || unknown_name("channel", name, channels().map(|channel| &*channel.name));
    let channel = channels().find(|channel| *channel.name == *name);
    channel.ok_or_else(|| OpsError::Usage(unknown()))
}

pub(super) fn require_known(
    what: &str,
    name: Option<&str>,
    known: &[String],
) -> Result<(), OpsError> {
    match name.filter(|name| !known.iter().any(|known| known == name)) {
        Some(name) => Err(OpsError::Usage(unknown_name(
            what,
            name,
            known.iter().map(String::as_str),
        ))),
        None => Ok(()),
    }
}
