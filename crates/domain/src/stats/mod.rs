//! Delivery statistics: what is counted, and how counts add up.

mod count;
mod histogram;
pub mod period;
pub mod rollup;

use std::fmt;

use serde::Serialize;

pub use self::count::Count;
pub use self::histogram::Histogram;
use super::phase::Phase;
use crate::evidence::receipt::Delivery;
use crate::send::failure::{ATTEMPTS_EXHAUSTED, DEFERRED};
use crate::send::outcome::codes;

codes! {
    /// What statistics can be grouped by. Its name is used on the command line and in JSON.
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(rename_all = "snake_case")]
    Dimension {
        Channel = "channel",
        /// The provider of each accepted request, or else of the last attempt.
        Provider = "provider",
        /// See [`crate::recipient::country`].
        Country = "country",
        /// Of an email address: one of the largest, or [`crate::recipient::destination::OTHER`].
        Domain = "domain",
        /// Up to seven digits of a phone number, likewise.
        Prefix = "prefix",
        /// The provider's error code, or else the reason: see [`crate::send::failure`].
        Error = "error",
    }
}

/// What a group has in common. A field is `None` if it is not grouped by, or has no value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
pub struct GroupKey {
    pub channel: Option<String>,
    pub provider: Option<String>,
    /// The region code.
    pub country: Option<String>,
    pub domain: Option<String>,
    pub prefix: Option<String>,
    /// The error code or reason.
    pub error: Option<String>,
}

impl GroupKey {
    /// The value of one dimension.
    #[must_use]
    pub fn get(&self, dimension: Dimension) -> Option<&str> {
        match dimension {
            Dimension::Channel => self.channel.as_deref(),
            Dimension::Provider => self.provider.as_deref(),
            Dimension::Country => self.country.as_deref(),
            Dimension::Domain => self.domain.as_deref(),
            Dimension::Prefix => self.prefix.as_deref(),
            Dimension::Error => self.error.as_deref(),
        }
    }

    /// Whether it has every value that `scope` has.
    #[must_use]
    pub fn is_in(&self, scope: &Self) -> bool {
        Dimension::ALL
            .into_iter()
            .all(|one| scope.get(one).is_none() || scope.get(one) == self.get(one))
    }

    /// The key with only these dimensions.
    #[must_use]
    pub fn project(&self, by: &[Dimension]) -> Self {
        let [channel, provider, country, domain, prefix, error] = Dimension::ALL.map(|one| {
            self.get(one)
                .filter(|_| by.contains(&one))
                .map(str::to_owned)
        });
        Self {
            channel,
            provider,
            country,
            domain,
            prefix,
            error,
        }
    }
}

/// Counts of notifications by their current status. All but `accepted` count a notification at the time it was sent or
/// became final. By provider, `sent` and the delivery statuses count each accepted request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Totals {
    /// Recorded in the ledger.
    pub accepted: u64,
    /// Accepted by the provider.
    pub sent: u64,
    /// Sent and delivered.
    pub delivered: u64,
    /// Sent, and deferred by the recipient's mail server.
    pub deferred: u64,
    /// Sent and reported undelivered.
    pub undelivered: u64,
    /// Sent and bounced.
    pub bounced: u64,
    /// Sent and reported as spam.
    pub complained: u64,
    /// Sent, with no receipt of any kind.
    pub without_receipt: u64,
    /// Refused, or out of attempts.
    pub failed: u64,
    /// Failed, and not known to have run out of attempts.
    pub refused: u64,
    /// Expired before it was sent.
    pub expired: u64,
    /// Stopped by the suppression list or a guard.
    pub suppressed: u64,
    /// Overtaken in its stream.
    pub superseded: u64,
    pub cancelled: u64,
    /// Closed in doubt.
    pub unconfirmed: u64,
    /// Sent again after a request that was, or may have been, accepted.
    pub resent: u64,
    /// With at least two accepted requests, not counting those that did not arrive.
    pub sent_twice: u64,
    /// Still open, and waiting too long. Rollups do not have them: the console adds them.
    #[serde(skip)]
    pub overdue: u64,
    /// The suppressed and unconfirmed ones that were stopped on purpose. Rollups do not say: `health::stopped` adds them.
    #[serde(skip)]
    pub on_purpose: u64,
    /// SMS segments of all accepted requests.
    pub segments: u64,
    /// From due to sent.
    pub time_to_send: Histogram,
}

impl Totals {
    pub fn merge(&mut self, other: &Self) {
        self.accepted += other.accepted;
        self.sent += other.sent;
        self.delivered += other.delivered;
        self.deferred += other.deferred;
        self.undelivered += other.undelivered;
        self.bounced += other.bounced;
        self.complained += other.complained;
        self.without_receipt += other.without_receipt;
        self.failed += other.failed;
        self.refused += other.refused;
        self.expired += other.expired;
        self.suppressed += other.suppressed;
        self.superseded += other.superseded;
        self.cancelled += other.cancelled;
        self.unconfirmed += other.unconfirmed;
        self.resent += other.resent;
        self.sent_twice += other.sent_twice;
        self.overdue += other.overdue;
        self.on_purpose += other.on_purpose;
        self.segments += other.segments;
        self.time_to_send.merge(&other.time_to_send);
    }

    /// The notifications that ended in this phase.
    #[must_use]
    pub const fn in_phase(&self, phase: Phase) -> u64 {
        match phase {
            Phase::Queued | Phase::Sending | Phase::Parked => 0,
            Phase::Sent => self.sent,
            Phase::Failed => self.failed,
            Phase::Expired => self.expired,
            Phase::Superseded => self.superseded,
            Phase::Suppressed => self.suppressed,
            Phase::Cancelled => self.cancelled,
            Phase::Unconfirmed => self.unconfirmed,
        }
    }

    /// The messages that did not arrive, by the name and value of the list's filter that selects them.
    #[must_use]
    pub fn by_filter(&self) -> Vec<(&'static str, &'static str, u64)> {
        let mut parts = vec![
            ("delivery", "undelivered", self.undelivered),
            ("delivery", "bounced", self.bounced),
        ];
        parts.extend(Phase::ALL.map(|phase| ("phase", phase.as_str(), self.in_phase(phase))));
        parts.retain(|(_, value, count)| *count > 0 && *value != Phase::Sent.as_str());
        parts
    }

    /// Adds notifications with a stored [`status`]. An unknown one is ignored.
    pub fn add(&mut self, status: &str, count: u64) {
        let counters: &mut [&mut u64] = match status {
            ACCEPTED => &mut [&mut self.accepted],
            "sent" => &mut [&mut self.sent, &mut self.without_receipt],
            "forwarded" => &mut [&mut self.sent],
            DEFERRED => &mut [&mut self.deferred],
            "delivered" => &mut [&mut self.sent, &mut self.delivered],
            "undelivered" => &mut [&mut self.sent, &mut self.undelivered],
            "bounced" => &mut [&mut self.sent, &mut self.bounced],
            "complained" => &mut [&mut self.sent, &mut self.complained],
            "failed" => &mut [&mut self.failed, &mut self.refused],
            ATTEMPTS_EXHAUSTED => &mut [&mut self.failed],
            "expired" => &mut [&mut self.expired],
            "suppressed" => &mut [&mut self.suppressed],
            "superseded" => &mut [&mut self.superseded],
            "cancelled" => &mut [&mut self.cancelled],
            "unconfirmed" => &mut [&mut self.unconfirmed],
            RESENT => &mut [&mut self.resent],
            SENT_TWICE => &mut [&mut self.sent_twice],
            _ => &mut [],
        };
        for counter in counters {
            **counter += count;
        }
    }
}

/// The status under which every notification is counted, at the time it was recorded.
const ACCEPTED: &str = "accepted";

/// Further statuses of a final notification: see [`Totals`].
const RESENT: &str = "resent";
const SENT_TWICE: &str = "sent_twice";

/// Precedes a [`status`] in the signed counts that turn its notifications into requests. Readers that do not know it
/// count notifications.
pub const REQUEST_PREFIX: &str = "request_";

/// Follows [`REQUEST_PREFIX`] for a request that an operator has resent as undelivered. It is counted at the time of the
/// resend, so the findings leave it out: the remedy would otherwise raise them again.
pub const REPLACED_PREFIX: &str = "replaced_";

/// Precedes a [`status`] in the additional counts of delivery resends and diverted messages. They go to those who are
/// hard to reach, so delivery rates leave them out.
pub const RESCUE_PREFIX: &str = "rescue_";

/// The status under which a final notification is counted, in addition to being accepted.
#[must_use]
pub fn status(phase: Phase, delivery: Option<Delivery>, reason: Option<&str>) -> &'static str {
    match (phase, delivery) {
        (Phase::Sent, Some(Delivery::Accepted)) => Delivery::Forwarded.as_str(),
        (Phase::Sent, Some(delivery)) => delivery.as_str(),
        (Phase::Failed, _) if reason == Some(ATTEMPTS_EXHAUSTED) => ATTEMPTS_EXHAUSTED,
        (_, _) => phase.as_str(),
    }
}
