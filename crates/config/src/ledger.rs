//! The parts of the configuration that the ledger takes.

use super::{Channel, Config, ConfiguredNames, Outline};
use nuncio_domain::policy::Policy;
use nuncio_settings::ledger::{
    ChannelReceiptRules, ConnectionTest, KnownNames, LedgerSettings, OfferSettings,
    ProviderReceiptRules,
};
use nuncio_settings::visibility::ContentVisibility;

/// One connection for an operator command.
impl From<&Outline> for LedgerSettings {
    fn from(outline: &Outline) -> Self {
        Self {
            url: outline.database.url.clone(),
            url_file: outline.database.url_file.clone(),
            pool: 1,
            pgbouncer: outline.database.pgbouncer,
            synchronous_replication: outline.database.synchronous_replication,
            suppression_key: outline.suppression_key.clone(),
            offers: (&outline.names).into(),
            ..Self::default()
        }
    }
}

impl From<&Config> for LedgerSettings {
    fn from(config: &Config) -> Self {
        let database = &config.database;
        let leases = config.channels.iter().map(|channel| channel.lease);
        Self {
            url: database.url.clone(),
            url_file: database.url_file.clone(),
            pool: database.pool,
            connection_test: ConnectionTest::AfterFailure,
            pgbouncer: database.pgbouncer,
            synchronous_replication: database.synchronous_replication,
            // PgBouncer shares sessions, and ends them when it likes.
            marks_sessions: !database.pgbouncer && !database.synchronous_replication,
            suppression_key: config.suppression_key.clone(),
            consent: config.consent_rules(),
            receipt_rules: config.channels.iter().map(|it| receipt_rules(it)).collect(),
            offers: (&config.names).into(),
            longest_lease: leases.max().unwrap_or_default(),
            segment_counter: None,
            visibility: ContentVisibility::default(),
        }
    }
}

impl From<&ConfiguredNames> for OfferSettings {
    fn from(names: &ConfiguredNames) -> Self {
        let (channels, providers) = (names.channels.iter(), names.providers.iter());
        Self {
            channels: channels
                .filter(|(_, it)| it.policy == Policy::AtLeastOnce)
                .map(|(name, _)| name.clone())
                .collect(),
            account_limits: providers
                .map(|(name, it)| (name.clone(), it.facts.is_account_limit))
                .collect(),
        }
    }
}

impl From<&ConfiguredNames> for KnownNames {
    fn from(names: &ConfiguredNames) -> Self {
        Self {
            channels: names.channel_names(),
            providers: names.provider_names(),
        }
    }
}

fn receipt_rules(channel: &Channel) -> ChannelReceiptRules {
    let providers = channel
        .providers
        .iter()
        .map(|provider| ProviderReceiptRules {
            name: provider.name.clone(),
            has_receipts: provider.has_receipts,
            regions: provider.regions.clone(),
            is_account_limit: provider.facts.is_account_limit,
            is_account_failure: provider.facts.is_account_failure,
            expiry_codes: match provider.validity_on(&channel.overrides) {
                Some(_) => provider.facts.expiry_codes,
                None => &[],
            },
        });
    ChannelReceiptRules {
        name: channel.name.clone(),
        providers: providers.collect(),
    }
}
