//! What a [`Ledger`] is opened with.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use secrecy::SecretString;

use super::query::offers::OfferSettings;
use super::{ConnectionTest, Ledger, SegmentCounter};

use nuncio_config::visibility::ContentVisibility;
use nuncio_config::{Channel, Config, Outline, UrlFile};
use nuncio_domain::gate::consent::ConsentRules;

/// The settings of a ledger handle. Only those from a [`Config`] are complete enough to claim and send.
#[derive(Default)]
pub struct LedgerSettings {
    pub url: SecretString,
    pub url_file: Option<Arc<UrlFile>>,
    /// The maximum number of connections.
    pub pool: u32,
    pub connection_test: ConnectionTest,
    /// Connections go through PgBouncer in transaction mode.
    pub pgbouncer: bool,
    /// Only standbys that have every acknowledged commit are promoted.
    pub synchronous_replication: bool,
    /// Each connection leaves a marker, by which a promotion that lost nothing is recognized.
    pub marks_sessions: bool,
    /// Any of these secrets opens the suppression list's key, and the first seals it.
    pub suppression_key: Vec<SecretString>,
    /// Selects the suppression list for a provider's report. By default, it applies to all messages.
    pub consent: ConsentRules,
    /// Some receipts depend on their channel. By default, they mean what they do at a first provider.
    pub channels: ChannelList,
    pub offers: OfferSettings,
    /// Heartbeats publish it, to bound how long after a gap requests may have run.
    pub longest_lease: Duration,
    /// Receives the SMS that become `sent` through the handle.
    pub segment_counter: Option<Arc<dyn SegmentCounter>>,
    /// The content that the handle withholds from operators. By default, none.
    pub visibility: ContentVisibility,
}

/// Channels, without their secrets in debug output.
#[derive(Clone, Default)]
pub struct ChannelList(pub Arc<[Arc<Channel>]>);

impl fmt::Debug for ChannelList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChannelList").finish_non_exhaustive()
    }
}

/// One direct connection to a URL.
impl From<&str> for LedgerSettings {
    fn from(url: &str) -> Self {
        Self {
            url: url.into(),
            pool: 1,
            ..Self::default()
        }
    }
}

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
            channels: ChannelList(config.channels.as_slice().into()),
            offers: (&config.names).into(),
            longest_lease: leases.max().unwrap_or_default(),
            segment_counter: None,
            visibility: ContentVisibility::default(),
        }
    }
}

impl Ledger {
    /// A handle that knows the channels of this configuration, for a command that has opened the ledger without them.
    #[must_use]
    pub fn with_channels(&self, config: &Config) -> Self {
        let settings = LedgerSettings::from(config);
        Self {
            consent: settings.consent.into(),
            channels: settings.channels,
            ..self.clone()
        }
    }
}

impl LedgerSettings {
    /// For a separate pool that is idle between the requests that it serves.
    #[must_use]
    pub fn for_occasional_use(config: &Config, pool: u32) -> Self {
        Self {
            connection_test: ConnectionTest::Always,
            ..Self::with_pool(config, pool)
        }
    }

    /// The same settings with another pool size.
    #[must_use]
    pub fn with_pool(settings: impl Into<Self>, pool: u32) -> Self {
        Self {
            pool,
            ..settings.into()
        }
    }
}
