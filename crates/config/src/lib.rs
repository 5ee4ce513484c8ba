//! Loads and validates the configuration file, and reports every error at once.
//!
//! A [`Loader`] turns it into a [`Config`], with what a command [`Needs`]. Rules that span several keys are
//! checked here, before any port is bound or queue declared. `docs/reference/configuration.md` lists every key.
//!
//! Commands that only use the ledger get an [`Outline`], which needs no secret but the database's URL. It has the
//! same [`ChannelSettings`] and provider settings as a worker, to which a [`Channel`] adds secrets and templates.
//!
//! It may depend on `nuncio-provider`, and on `nuncio-settings` and the crates below it, but not on the ledger. Start
//! with [`Loader`].

mod alerts;
mod broker;
mod channel;
mod consent;
pub mod console;
mod copies;
pub mod effective;
mod environment;
mod events;
mod file;
pub mod intake;
mod ledger;
mod limits;
mod loader;
mod names;
pub mod outbox;
mod outline;
mod overrides;
mod process;
pub mod purpose;
mod retention;
mod rules;
mod samples;
pub mod smtp;
#[cfg(test)]
mod tests;
pub mod timeout;
mod tolerance;
mod types;
mod visibility;

use std::path::Path;
use std::sync::Arc;

pub use alerts::{AlertFormat, AlertsConfig};
pub use copies::{describe_copies, describe_times, max_copies};
use environment::UsedSettings;
pub use events::{EventsConfig, WebhookConfig};
pub use loader::{Loader, Needs};
pub use names::ConfiguredNames;
pub use nuncio_settings::channel::{Binding, ChannelSettings};
pub use nuncio_settings::url_file::UrlFile;
pub use outline::Outline;
pub use retention::MAX_PRODUCER_CLOCK_SKEW;
pub use rules::template_suffixes;
pub use samples::Sample;
pub use samples::SampleResult;
pub use types::{
    Broker, Channel, Config, Database, HttpConfig, LEASE_MARGIN, LogConfig, LogFormat,
    ReceiptsConfig, ResolverConfig, Retention,
};

use nuncio_provider::settings::{self, ProviderEntries};
use nuncio_toml::{self as section, RequiredSecrets, Section};
pub use nuncio_toml::{ConfigError, ConfigErrors, Env};

/// Reads and validates the file at `path`. `env` reads environment variables.
///
/// # Errors
/// Every error in the file, or that it is unreadable.
pub fn load(path: &Path, env: Env<'_>) -> Result<Config, ConfigErrors> {
    Loader::new(path, env).load(Needs::ALL)
}

/// Validates a configuration. `name` is the file name for errors.
///
/// # Errors
/// Every error in the text.
pub fn parse(name: &str, text: &str, env: Env<'_>) -> Result<Config, ConfigErrors> {
    Loader::from_text(name, text, env).load(Needs::ALL)
}

/// Returns `None` only after recording an error.
fn read(mut file: Section<'_, '_>, used: UsedSettings) -> Option<Config> {
    let unchecked_variables = environment::substitute(&mut file, used);
    let explicit_keys = effective::explicit_keys(&file);
    let context = file.context;
    let database = process::database(&mut file);
    let has_broker = broker::is_enabled(&file);
    let broker = broker::broker(&mut file);
    let http = process::http(&mut file);
    let resolver = process::resolver(&mut file);
    let process::SuppressionSection {
        key: suppression_key,
        stop_keywords,
    } = process::suppression(&mut file);
    let retention = retention::retention(&mut file);
    let alerts = alerts::alerts(&mut file);
    let log = process::log(&mut file);
    let receipts = process::receipts(&mut file);
    let events = events::events(&mut file, has_broker);
    let mut providers = settings::read_all(&mut file, |name| Some(receipts.as_ref()?.url_of(name)));
    timeout::raise_defaults(&file, &mut providers);
    let (channel_settings, channels) = channel::read_all(&mut file, &providers, receipts.as_ref());
    if !has_broker && channels.iter().any(|channel| !channel.bind.is_empty()) {
        file.warn(
            "broker",
            "is disabled, so `bind` has no effect, and no event arrives from an exchange",
        );
    }
    let (outbox_names, outboxes) = outbox::outboxes(&mut file);
    let provider_settings = providers
        .iter()
        .map(|(name, it)| (name.clone(), it.settings.clone()));
    let names = ConfiguredNames {
        channels: channel_settings,
        providers: provider_settings.collect(),
        outboxes: outbox_names,
        events: events
            .as_ref()
            .map_or(Vec::new(), |it| it.destinations.clone()),
        keep: Some(retention.keep),
    };
    let decode_ce_headers = file.optional("decode_ce_headers", section::values::boolean);
    let intake = intake::intake(&mut file, &names, &channels);
    let console = console::console(&mut file);
    let smtp = intake.as_ref().and_then(|intake| intake.smtp.as_ref());
    let listeners = [
        ("http.listen", Some(http.listen)),
        (
            "receipts.listen",
            receipts.as_ref().map(|receipts| receipts.listen),
        ),
        (
            "intake.listen",
            intake.as_ref().and_then(|intake| intake.listen),
        ),
        ("intake.smtp.listen", smtp.and_then(|smtp| smtp.listen)),
        (
            "intake.smtp.listen_tls",
            smtp.and_then(|smtp| smtp.listen_tls),
        ),
        (
            "console.listen",
            console.as_ref().map(|console| console.listen),
        ),
    ];
    let has_tokens = intake.as_ref().is_some_and(|it| !it.callers.is_empty());
    let shared_address = process::find_shared_address(&file, &listeners, has_tokens);
    let shutdown_grace = process::shutdown_grace(&mut file, &providers);
    let shutdown_delay = file.optional("shutdown_delay", section::values::duration_or_zero);
    file.finish();
    // A URL that the command does not need may be missing.
    let (database, broker) = match context.needs {
        RequiredSecrets::Names => (Database::default(), Broker::default()),
        RequiredSecrets::Database => (database?, broker.unwrap_or_default()),
        RequiredSecrets::All | RequiredSecrets::Available | RequiredSecrets::Queues => {
            (database?, broker?)
        }
    };
    Some(Config {
        database,
        broker,
        http,
        shared_address,
        resolver,
        shutdown_grace,
        shutdown_delay: shutdown_delay.unwrap_or_default(),
        suppression_key,
        stop_keywords,
        retention,
        alerts,
        log,
        receipts,
        intake,
        decode_ce_headers: decode_ce_headers.unwrap_or(true),
        console,
        outboxes,
        events,
        warnings: [context.warnings.take(), unused(&providers, &channels)].concat(),
        unchecked_secrets: Vec::from_iter(context.unchecked.take()),
        unchecked_variables,
        explicit_keys,
        channels,
        providers: settings::all(providers),
        names,
    })
}

/// Warnings for unused providers. They are not errors, because a provider may be configured ahead of use.
fn unused(providers: &ProviderEntries, channels: &[Arc<Channel>]) -> Vec<String> {
    providers
        .iter()
        .filter(|(name, _)| {
            let mut used = channels.iter().flat_map(|channel| &channel.providers);
            used.all(|provider| *provider.name != ***name)
        })
        .map(|(_, listed)| format!("{} is not used by any channel", listed.location.path))
        .collect()
}
