//! The validated configuration.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use secrecy::SecretString;
use url::Url;

use super::alerts::AlertsConfig;
use super::console::ConsoleConfig;
use super::effective::EffectiveSettings;
use super::events::EventsConfig;
use super::intake::IntakeConfig;
use super::names::ConfiguredNames;
use super::outbox::Outbox;
use super::{ChannelSettings, UrlFile};
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_domain::message::attachment::max_body_bytes;
use nuncio_domain::message::notification::{Kind, Notification};
use nuncio_domain::ordering::stream::Ordering;
use nuncio_domain::policy::Policy;
use nuncio_provider::{Message, Provider};

/// The contents of `nuncio.toml`.
pub struct Config {
    pub database: Database,
    pub broker: Broker,
    /// The listener for health and metrics.
    pub http: HttpConfig,
    /// The address that at least two of `http`, `intake` and `receipts` have.
    pub shared_address: Option<SocketAddr>,
    /// The listener for provider webhooks.
    pub receipts: Option<ReceiptsConfig>,
    pub intake: Option<IntakeConfig>,
    /// Percent-decode the headers of a CloudEvent in binary mode.
    pub decode_ce_headers: bool,
    pub console: Option<ConsoleConfig>,
    /// Outbox tables in application databases.
    pub outboxes: Vec<Outbox>,
    pub events: Option<EventsConfig>,
    /// `[alerts]`, or each of `[[alerts]]`.
    pub alerts: Vec<AlertsConfig>,
    pub resolver: ResolverConfig,
    /// How long a stopping process may take to finish in-flight requests. Longer than every request timeout.
    pub shutdown_grace: Duration,
    /// How long a process with listeners keeps working after a stop signal, while it reports that it is not ready.
    pub shutdown_delay: Duration,
    /// Encrypts the key of the suppression list.
    pub suppression_key: Vec<SecretString>,
    /// Further keywords that opt out, normalized.
    pub stop_keywords: Vec<String>,
    /// How long notifications are kept.
    pub retention: Retention,
    pub log: LogConfig,
    /// The channels, by name; at least one.
    pub channels: Vec<Arc<Channel>>,
    /// Every provider, by name. Unused ones still serve lookups and receipts for earlier messages.
    pub providers: Vec<Provider>,
    pub names: ConfiguredNames,
    /// Each `TABLE.KEY` that the file sets, even to its default.
    pub explicit_keys: BTreeSet<String>,
    /// Logged at every start.
    pub warnings: Vec<String>,
    /// The secrets that [validation](super::Needs::VALIDATION) did not find.
    pub unchecked_secrets: Vec<String>,
    /// The same for the variables of other settings.
    pub unchecked_variables: Vec<String>,
}

impl Config {
    /// The largest [`Channel::max_body_bytes`].
    #[must_use]
    pub fn max_body_bytes(&self) -> usize {
        let limits = self.channels.iter().map(|channel| channel.max_body_bytes());
        limits.max().unwrap_or(0)
    }

    /// The files that hold the URLs of the ledger, the broker and the outboxes.
    pub fn url_files(&self) -> impl Iterator<Item = &UrlFile> {
        [&self.database.url_file, &self.broker.url_file]
            .into_iter()
            .chain(self.outboxes.iter().map(|it| &it.url_file))
            .filter_map(|file| file.as_deref())
    }
}

/// `[database]`.
#[derive(Default)]
pub struct Database {
    /// Postgres URL.
    pub url: SecretString,
    pub url_file: Option<Arc<UrlFile>>,
    /// Connections in the pool, 1 or more.
    pub pool: u32,
    /// Whether PgBouncer in transaction mode is in use, which rules out named prepared statements.
    pub pgbouncer: bool,
    /// Only standbys that have every acknowledged commit are promoted.
    pub synchronous_replication: bool,
}

/// `[broker]`.
#[derive(Clone, Default)]
pub struct Broker {
    /// One AMQP URL for each host; they differ in nothing else. Empty if the broker is disabled.
    pub urls: Vec<SecretString>,
    pub url_file: Option<Arc<UrlFile>>,
    /// The maximum of unacknowledged deliveries per consumer, 1 or more.
    pub prefetch: u16,
    /// The exchange to which producers publish.
    pub exchange: String,
    /// Whether nuncio declares its exchanges, queues and bindings.
    pub declare: bool,
    /// The broker deletes queues that are no longer used. Only `nuncio dev` sets it.
    pub has_temporary_queues: bool,
}

impl Broker {
    /// Whether RabbitMQ is used. If not, there are no queues, dead letters or event exchange.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.urls.is_empty()
    }
}

/// `[http]`: the listener for health and metrics.
pub struct HttpConfig {
    pub listen: SocketAddr,
}

/// `[receipts]`: the listener for provider webhooks.
pub struct ReceiptsConfig {
    /// This listener is public.
    pub listen: SocketAddr,
    /// The public base URL, without a query. `receipts/PROVIDER` is appended.
    pub url: Url,
}

impl ReceiptsConfig {
    /// The path of the public URL, without a trailing slash. It is empty for most.
    #[must_use]
    pub fn base_path(&self) -> &str {
        self.url.path().trim_end_matches('/')
    }

    /// A provider's webhook URL.
    #[must_use]
    pub fn url_of(&self, provider: &str) -> Url {
        let mut url = self.url.clone();
        url.set_path(&format!("{}/receipts/{provider}", self.base_path()));
        url
    }
}

/// `[resolver]`.
pub struct ResolverConfig {
    /// The poll interval for expired leases and due rows.
    pub every: Duration,
    /// Concurrent lookups per provider, 1 or more.
    pub batch: u32,
    /// The maximum of resends per process and interval, so that a provider that lost its log does not cause a mass
    /// resend.
    pub max_resends: u32,
}

/// `[retention]`. Longer than the latest that a duplicate can arrive.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// How long a notification in a final phase keeps its row. Workers reject an older message that has no row.
    pub keep: Duration,
    /// How long a quarantined message is kept after it last arrived. `None`: until an operator drops it.
    pub quarantine: Option<Duration>,
    /// How often `nuncio run` prunes. `None`: only `nuncio prune` does.
    pub prune_every: Option<Duration>,
}

/// `[log]`.
pub struct LogConfig {
    /// The format of each line.
    pub format: LogFormat,
}

/// The format of a log line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// A running channel: its settings, and what needs secrets or templates.
#[derive(Clone)]
pub struct Channel {
    pub settings: ChannelSettings,
    pub effective: Arc<EffectiveSettings>,
    /// Those of [`ChannelSettings::provider_names`].
    pub providers: Vec<Provider>,
    /// With rules, it takes only events.
    pub rules: Option<Arc<nuncio_rules::Rules>>,
    /// Events that `check` renders.
    pub samples: Vec<super::Sample>,
}

impl Deref for Channel {
    type Target = ChannelSettings;

    fn deref(&self) -> &ChannelSettings {
        &self.settings
    }
}

impl Channel {
    /// Builds the message for one generation of a notification.
    #[must_use]
    pub fn message<'a>(&'a self, notification: &'a Notification, generation: u32) -> Message<'a> {
        Message {
            send_key: notification.send_key(generation),
            kind: self.kind,
            to: &notification.to,
            content: &notification.content,
            default_from: self.from.as_deref(),
            expires_at: notification.expires_at,
            auto_submitted: false,
            untracked: !self.tracking,
            overrides: &self.overrides,
            validity: None,
        }
    }

    /// Whether it is set to [resend undelivered messages](nuncio_domain::request::delivery_resend), and can.
    #[must_use]
    pub fn has_delivery_resends(&self) -> bool {
        let has_receipts =
            |provider: &Provider| provider.adapter.capability().receipts != ReceiptSupport::None;
        let has_timer = self.resends.undelivered_after.is_some() && self.providers.len() > 1;
        (self.resends.undelivered || has_timer)
            && self.policy == Policy::AtLeastOnce
            && !matches!(self.ordering, Some(Ordering::Strict { .. }))
            && self.providers.iter().any(has_receipts)
    }

    /// `resend.undelivered_after`, if it can act. Unlike `resend.undelivered`, it needs a spare.
    #[must_use]
    pub fn resend_timer(&self) -> Option<Duration> {
        let can_act = self.has_delivery_resends() && self.providers.len() > 1;
        self.resends.undelivered_after.filter(|_| can_act)
    }

    /// How far back it looks for a reason to [divert](nuncio_domain::send::diversion) a message. `None` if it diverts
    /// none: with a category, only one provider may know who has opted out.
    #[must_use]
    pub fn diversion_look_back(&self) -> Option<Duration> {
        let diverts =
            self.latest_only && self.consent.category.is_none() && self.providers.len() > 1;
        self.expires_after.filter(|_| diverts)
    }

    /// Whether SMTP clients can submit to it.
    #[must_use]
    pub fn takes_smtp(&self) -> bool {
        self.kind == Kind::Email && self.rules.is_none()
    }

    /// The suppression list that applies, if any.
    #[must_use]
    pub fn suppression(&self) -> Option<Kind> {
        (!self.ignores_suppression).then_some(self.kind)
    }

    /// Whether any of its providers is limited to `regions`.
    #[must_use]
    pub fn routes_by_region(&self) -> bool {
        let mut providers = self.providers.iter();
        providers.any(|provider| provider.regions.is_some())
    }

    /// The index of the first provider that can send a notification, or 0.
    #[must_use]
    pub fn first_provider_for(&self, notification: &Notification) -> usize {
        let mut providers = self.providers.iter();
        let first = providers.position(|provider| provider.serves(notification));
        first.unwrap_or_default()
    }

    /// The maximum size of a message as it is published, in bytes.
    #[must_use]
    pub fn max_body_bytes(&self) -> usize {
        max_body_bytes(self.max_attachments.unwrap_or(0))
    }

    /// Whether every provider accepts non-ASCII local parts. Otherwise such an email could not fail over.
    #[must_use]
    pub fn smtputf8(&self) -> bool {
        self.providers.iter().all(|provider| provider.smtputf8)
    }
}

/// The part of a lease, beyond the request timeout, that is reserved for committing the claim and the outcome. With
/// less, the resolver could take rows from a live worker.
pub const LEASE_MARGIN: Duration = Duration::from_secs(5);
