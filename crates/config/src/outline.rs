//! The subset of the configuration that ledger commands need.

use secrecy::SecretString;

use super::ConfiguredNames;
use super::types::{Database, LogConfig, Retention};
use nuncio_toml::Section;

/// The settings that are available without provider and broker secrets.
pub struct Outline {
    pub database: Database,
    /// Encrypts the key of the suppression list. Also empty if a secret is unavailable.
    pub suppression_key: Vec<SecretString>,
    /// How long notifications are kept.
    pub retention: Retention,
    pub log: LogConfig,
    pub names: ConfiguredNames,
    /// The broker is disabled only because its URL is missing, which may differ in the workers' environment.
    pub lacks_broker_url: bool,
}

pub(super) fn read(file: Section<'_, '_>) -> Option<Outline> {
    let lacks_broker_url = !file.has("broker") && !super::broker::is_enabled(&file);
    let config = super::read(file, super::UsedSettings::Ledger)?;
    Some(Outline {
        database: config.database,
        suppression_key: config.suppression_key,
        retention: config.retention,
        log: config.log,
        names: config.names,
        lacks_broker_url,
    })
}
