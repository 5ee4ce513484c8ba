//! A channel's settings, without its providers' adapters, secrets and templates.

use std::sync::Arc;
use std::time::Duration;

use nuncio_domain::gate::consent::Consent;
use nuncio_domain::gate::only_to::OnlyTo;
use nuncio_domain::gate::quota::Quota;
use nuncio_domain::gate::send_window::SendWindow;
use nuncio_domain::limit::Priority;
use nuncio_domain::limit::rate::Rate;
use nuncio_domain::message::notification::Kind;
use nuncio_domain::ordering::stream::Ordering;
use nuncio_domain::policy::Policy;
use nuncio_domain::recipient::DefaultRegion;
use nuncio_domain::recipient::regions::{RegionFault, Regions};
use nuncio_domain::send::provider_override::ProviderOverride;
use nuncio_domain::send::resends::Resends;
use nuncio_domain::send::schedule::Schedule;

/// `[channels.NAME]`: a queue with its policy and providers.
#[derive(Clone)]
pub struct ChannelSettings {
    pub name: Arc<str>,
    pub kind: Kind,
    /// The values that it sets are in the other fields.
    pub purpose: Option<Purpose>,
    /// The queue that it reads; no other channel reads it.
    pub queue: String,
    /// The applications' exchanges that the queue is bound to.
    pub bind: Vec<Binding>,
    /// Some of its events leave no record.
    pub has_skip_rule: bool,
    /// A rule sets `send_at` or `expires_at`, so its message may outlive `expires_after`.
    pub has_timed_rule: bool,
    /// An HTTP post without a key is a new message each time.
    pub key_optional: bool,
    /// The top-level setting: an AMQP `message-id` is the key only of a message that has no other.
    pub amqp_message_id_last: bool,
    /// Whether the queue is a quorum queue rather than a classic one.
    pub quorum: bool,
    /// The queue's delivery limit. `None` uses the broker's default.
    pub delivery_limit: Option<u32>,
    /// What to do with a doubt that cannot be settled.
    pub policy: Policy,
    /// In order of preference; at least one, without duplicates.
    pub provider_names: Vec<String>,
    /// The maximum of in-flight requests per process, 1 to 4,096. Also bounds what one crash can leave in doubt.
    pub concurrency: usize,
    /// Its priority among the channels that share a provider's rate limit.
    pub priority: Priority,
    /// The most that all workers together send on it: emails, or SMS segments.
    pub rate: Option<Rate>,
    /// How long a claim belongs to its owner; at least `LEASE_MARGIN` longer than each
    /// provider's request timeout.
    pub lease: Duration,
    /// The maximum of requests per notification, 1 or more.
    pub max_sends: u32,
    /// The retry backoff.
    pub schedule: Schedule,
    /// At-least-once: the limit and backoff for resending unsettled notifications.
    pub resends: Resends,
    /// The ordering guarantee within a stream.
    pub ordering: Option<Ordering>,
    /// How long a failing lookup is retried before the row counts as undecidable.
    pub resolve_within: Duration,
    /// The expiry age of notifications without `expires_at`.
    pub expires_after: Option<Duration>,
    /// Only a recipient's newest message is sent.
    pub latest_only: bool,
    /// SMS: how numbers without a plus are read. If `None`, such numbers are rejected.
    pub default_region: Option<DefaultRegion>,
    /// SMS: the maximum of segments, 1 to 255.
    pub max_segments: u32,
    /// Limits on regions, volume and time of day.
    pub limits: SendLimits,
    /// Its category, and the scope of opt-outs.
    pub consent: Consent,
    /// Email: the maximum bytes of a message's attachments. `None` rejects attachments.
    pub max_attachments: Option<usize>,
    /// Email: whether providers may track opens and clicks.
    pub tracking: bool,
    /// Its `from`, unless that is a table. See `Channel::sender_at`.
    pub from: Option<String>,
    /// Its `from` and `validity` by provider.
    pub overrides: Vec<ProviderOverride>,
    /// The recipient allowlist. `None` allows everyone.
    pub only_to: Option<OnlyTo>,
    /// The window in which identical content to the same recipient is not sent under another key.
    pub same_text_within: Option<Duration>,
    /// How long a final notification keeps its content. `None`: as long as its row.
    pub keep_content: Option<Duration>,
    /// Whether the console hides its content: see [`crate::visibility`].
    pub hide_content: bool,
    /// Whether it also sends to suppressed recipients.
    pub ignores_suppression: bool,
}

/// An entry of a channel's `bind`.
#[derive(Clone)]
pub struct Binding {
    pub exchange: String,
    pub routing_key: String,
}

impl ChannelSettings {
    /// Whether it has the settings of a channel for codes.
    #[must_use]
    pub fn sends_codes(&self) -> bool {
        self.latest_only || (self.expires_after.is_some() && self.resends.within.is_some())
    }

    /// Whether it prefers a counted possible duplicate to a possible loss.
    #[must_use]
    pub fn allows_duplicates(&self) -> bool {
        self.policy == Policy::AtLeastOnce && self.resends.max > 0
    }

    /// Whether a message in doubt stops its repeats, which therefore must not overtake it.
    #[must_use]
    pub fn doubt_stops_repeats(&self) -> bool {
        self.same_text_within.is_some() && !self.allows_duplicates()
    }

    /// Whether a send limit causes a loss. With both `expires_after` and `resend.within`, a channel is for codes, and
    /// its limits are meant to stop abuse.
    #[must_use]
    pub fn has_lossy_limits(&self) -> bool {
        self.policy == Policy::AtLeastOnce
            && (self.expires_after.is_none() || self.resends.within.is_none())
    }

    /// Why it does not send to a recipient's region or kind of number. `is_served`: one of its providers sends there.
    #[must_use]
    pub fn region_fault(&self, to: &str, is_served: bool) -> Option<RegionFault> {
        // Strangers choose these recipients, in a login or sign-up form, and can earn from each text to a costly number.
        let excludes_costly = self.kind == Kind::Sms
            && matches!(self.purpose, Some(Purpose::Codes | Purpose::Marketing));
        RegionFault::of(to, self.limits.regions.as_ref(), excludes_costly, is_served)
    }

    /// How long its quarantined messages keep their bodies. Only a code has a limit, because the quarantine has the only
    /// copy of a message, and only an expired code is of no use.
    #[must_use]
    pub fn keep_quarantined_body(&self) -> Option<Duration> {
        (self.purpose == Some(Purpose::Codes) && !self.has_timed_rule)
            .then_some(self.keep_content?.max(self.expires_after?))
    }
}

/// Limits that protect recipients and the bill. All are off by default.
#[derive(Clone, Debug, Default)]
pub struct SendLimits {
    /// SMS: the allowed regions. Also excludes premium-rate numbers.
    pub regions: Option<Regions>,
    /// Notifications to one recipient, in a sliding window.
    pub per_recipient: Option<Quota>,
    /// Notifications of one stream to one recipient, in a sliding window. The excess waits.
    pub per_stream: Option<Quota>,
    /// Segments or emails, in fixed periods that begin at midnight UTC.
    pub budget: Option<Quota>,
    /// When requests may be made.
    pub send_window: Option<SendWindow>,
}

/// What a channel is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Codes,
    Transactional,
    Marketing,
}

impl Purpose {
    pub const NAMES: &[(&str, Self)] = &[
        (Self::Codes.as_str(), Self::Codes),
        (Self::Transactional.as_str(), Self::Transactional),
        (Self::Marketing.as_str(), Self::Marketing),
    ];

    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Codes => "codes",
            Self::Transactional => "transactional",
            Self::Marketing => "marketing",
        }
    }
}
