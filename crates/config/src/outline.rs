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
}

pub(super) fn read(file: Section<'_, '_>) -> Option<Outline> {
    let config = super::read(file, super::UsedSettings::Ledger)?;
    Some(Outline {
        database: config.database,
        suppression_key: config.suppression_key,
        retention: config.retention,
        log: config.log,
        names: config.names,
    })
}
