//! What a ledger handle is opened with.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use secrecy::SecretString;

use crate::url_file::UrlFile;
use crate::visibility::ContentVisibility;
use nuncio_domain::gate::consent::ConsentRules;
use nuncio_domain::recipient::regions::Regions;

/// The settings of a ledger handle. Only those from a `Config` are complete enough to claim and send.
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
    pub receipt_rules: Arc<[ChannelReceiptRules]>,
    pub offers: OfferSettings,
    /// Heartbeats publish it, to bound how long after a gap requests may have run.
    pub longest_lease: Duration,
    /// Receives the SMS that become `sent` through the handle.
    pub segment_counter: Option<Arc<dyn SegmentCounter>>,
    /// The content that the handle withholds from operators. By default, none.
    pub visibility: ContentVisibility,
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

impl LedgerSettings {
    /// For a separate pool that is idle between the requests that it serves.
    #[must_use]
    pub fn for_occasional_use(settings: impl Into<Self>, pool: u32) -> Self {
        Self {
            connection_test: ConnectionTest::Always,
            ..Self::with_pool(settings, pool)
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

/// When a connection is pinged before use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConnectionTest {
    /// Only after another connection was lost. For busy pools, whose callers retry: a ping costs a round trip.
    #[default]
    AfterFailure,
    /// For pools that may be idle throughout an outage, and would otherwise fail the first request after it.
    Always,
}

/// Receives each SMS that this process records as sent, whatever the evidence.
pub trait SegmentCounter: Debug + Send + Sync {
    /// Counts one SMS.
    fn count_segments(&self, channel: &Arc<str>, segments: u32);
}

/// What the offers need from the configuration. By default, no channel offers anything.
#[derive(Clone, Debug, Default)]
pub struct OfferSettings {
    /// The at-least-once channels.
    pub channels: Vec<String>,
    /// By provider.
    pub account_limits: BTreeMap<String, IsAccountLimit>,
}

/// Judges a refusal by its code and text.
pub type IsAccountLimit = fn(&str, &str) -> bool;

/// What decides the meaning of a failed delivery on one channel.
#[derive(Debug)]
pub struct ChannelReceiptRules {
    pub name: Arc<str>,
    /// In order of preference.
    pub providers: Vec<ProviderReceiptRules>,
}

#[derive(Debug)]
pub struct ProviderReceiptRules {
    pub name: Arc<str>,
    pub has_receipts: bool,
    /// The only regions that it sends to.
    pub regions: Option<Regions>,
    pub is_account_limit: IsAccountLimit,
    /// Judges a logged failure by its code.
    pub is_account_failure: fn(&str) -> bool,
    /// The codes that say that the configured `validity` ran out. Empty if it has none on this channel.
    pub expiry_codes: &'static [&'static str],
}

/// The names of the configured channels and providers.
pub struct KnownNames {
    pub channels: Vec<String>,
    pub providers: Vec<String>,
}
