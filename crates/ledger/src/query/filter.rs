//! The filter that selects notifications, and positions in its results.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::fmt;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use uuid::Uuid;

use super::row::Row;
use crate::seconds;
use nuncio_domain::evidence::receipt::Delivery;
use nuncio_domain::health::incident::effect::Effect;
use nuncio_domain::phase::Phase;
use nuncio_domain::recipient::{country, destination};
use nuncio_domain::send::outcome::{Doubt, codes};

/// An absolute or relative time. Queries resolve relative times with the database's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Moment {
    At(DateTime<Utc>),
    /// This long ago.
    Ago(Duration),
    /// This long from now.
    In(Duration),
}

impl Moment {
    /// The absolute time, given the current one.
    #[must_use]
    pub fn at(self, now: DateTime<Utc>) -> DateTime<Utc> {
        match self {
            Self::At(time) => time,
            Self::Ago(age) => now - age,
            Self::In(wait) => now + wait,
        }
    }
}

codes! {
    /// A part of some phases that a finding or statistics count. Operators name it like a phase.
    #[derive(serde::Serialize, serde::Deserialize)]
    #[serde(rename_all = "snake_case")]
    Subset {
        /// See [`nuncio_domain::health::balance`].
        Lost = "lost",
        /// Ended without being sent, and not lost.
        Stopped = "stopped",
        /// Refused by the provider, in its response or according to its log. An opt-out is not a refusal.
        Refused = "refused",
        /// Failed, and its channel [offers to resend it](super::offers).
        Offered = "offered",
        /// Queued, and its time has come.
        Due = "due",
        /// Queued, and its time is still to come.
        Scheduled = "scheduled",
        /// Queued for a retry, 15 minutes or more after it first came due.
        Retrying = "retrying",
        /// Sending, and in doubt.
        Resolving = "resolving",
        /// Sent again after a request that was, or may have been, accepted.
        Resent = "resent",
        /// Providers have confirmed at least two of its messages, not counting those that did not arrive.
        SentTwice = "sent_twice",
        /// Sent, and its delivery resend waits for its claim.
        ResendWaiting = "resend_waiting",
        /// Sent, and a delivery resend waits or may still follow.
        Resendable = "resendable",
    }
}

impl Subset {
    /// The phases that it is a part of. Only at-least-once channels also lose `suppressed` notifications.
    #[must_use]
    pub const fn phases(self) -> &'static [Phase] {
        match self {
            Self::Lost => &[Phase::Failed, Phase::Expired, Phase::Unconfirmed],
            Self::Stopped => &[
                Phase::Suppressed,
                Phase::Superseded,
                Phase::Cancelled,
                Phase::Unconfirmed,
            ],
            Self::Refused => &[Phase::Failed, Phase::Unconfirmed],
            Self::Offered => &[Phase::Failed],
            Self::Due | Self::Scheduled | Self::Retrying => &[Phase::Queued],
            Self::Resolving => &[Phase::Sending],
            Self::Resent => &Phase::ALL,
            Self::SentTwice | Self::ResendWaiting | Self::Resendable => &[Phase::Sent],
        }
    }
}

/// Selects notifications, quarantined messages or messages in a queue. All given conditions must hold, and the default
/// selects everything. `ops::filter` says which conditions operators can set, and what each applies to.
///
/// Only a bulk cancel serializes it, to finish later. The recipient is left out, because `forget` would miss it.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Filter {
    /// One of these notifications.
    pub ids: Option<Vec<Uuid>>,
    /// Affected by this incident, in this way.
    pub incident: Option<(Uuid, Option<Effect>)>,
    /// Also rows that only cancel further copies of a message.
    pub with_markers: bool,
    /// One of these keys. For messages, which have no id yet.
    pub keys: Option<HashSet<String>>,
    /// Parked, past its lease, or in doubt for five minutes. Sorts the oldest doubt first.
    pub stuck: bool,
    /// In one of these phases.
    pub phases: Vec<Phase>,
    /// In this part of those phases.
    pub subset: Option<Subset>,
    /// For [`Subset::Lost`] and [`Subset::Stopped`]: the channels on which a send limit causes a loss.
    pub lossy_limits: Vec<String>,
    /// For [`Subset::Lost`] and [`Subset::Stopped`]: the channels on which a provider's opt-out does.
    pub lossy_opt_outs: Vec<String>,
    /// On this channel.
    pub channel: Option<String>,
    /// On one of these channels. Only lists of notifications evaluate it.
    pub channels: Option<Vec<String>>,
    /// Last sent, or to be sent, through this provider.
    pub provider: Option<String>,
    pub cause: Option<Doubt>,
    /// With one of these delivery statuses.
    pub deliveries: Vec<Delivery>,
    /// To this region: see [`country`].
    pub country: Option<String>,
    /// To an address at this domain.
    pub domain: Option<String>,
    /// To a phone number that starts with this.
    pub prefix: Option<String>,
    /// With this error code, or with this reason and no code.
    pub error: Option<String>,
    /// Accepted, or last quarantined, at or after this time.
    pub since: Option<Moment>,
    /// Accepted, or last quarantined, before this time.
    pub until: Option<Moment>,
    /// Sent, or else final, at or after this time, which is when statistics count it.
    pub ended_since: Option<Moment>,
    /// To this recipient, in canonical form. Case-insensitive.
    #[serde(skip)]
    pub to: Option<String>,
    pub stream: Option<String>,
    /// With all of these names and values in its metadata.
    pub metadata: Vec<(String, String)>,
    /// With a key, or as a copy of a message with a key, that starts with this.
    pub key_prefix: Option<String>,
    /// With a `send_at` at or after this time.
    pub send_from: Option<Moment>,
    /// With a `send_at` before this time.
    pub send_before: Option<Moment>,
    /// Quarantined for one of these reasons.
    pub reasons: Vec<String>,
    /// Quarantined from this queue.
    pub queue: Option<String>,
    /// Still in quarantine: not released or dropped.
    pub held: bool,
    /// Notifications that sort after this one, for keyset pagination.
    pub after: Option<RowPosition>,
}

/// Orders notifications newest first.
pub(super) type SortKey = (Reverse<DateTime<Utc>>, Uuid);

/// A notification's sort key in [`crate::Ledger::rows`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct RowPosition {
    /// When its doubt began, or else when it was accepted. Only stuck notifications are sorted by it.
    pub doubt_since: DateTime<Utc>,
    pub accepted_at: DateTime<Utc>,
    pub id: Uuid,
}

impl Row {
    pub fn position(&self) -> RowPosition {
        let lease_end = self.due_at.filter(|_| self.phase == Phase::Sending);
        RowPosition {
            doubt_since: self.doubt_since.or(lease_end).unwrap_or(self.accepted_at),
            accepted_at: self.accepted_at,
            id: self.id,
        }
    }
}

impl Filter {
    /// Selects what goes to one recipient, in canonical form.
    pub fn for_recipient(to: &str) -> Self {
        Self {
            to: Some(to.to_owned()),
            ..Self::default()
        }
    }

    /// The filter for the page that follows this row.
    pub fn starting_after(mut self, last: RowPosition) -> Self {
        self.after = Some(last);
        if !self.stuck {
            // Lets the index scan start at the cursor, so that late pages are as fast as the first.
            let end = (last.accepted_at).checked_add_signed(TimeDelta::microseconds(1));
            self.until = end.map(Moment::At).or(self.until);
        }
        self
    }

    /// Whether its list has what waits on channels that are not configured.
    pub fn includes_orphans(&self) -> bool {
        self.stuck && self.cause.is_none()
    }

    /// Whether it has conditions that the summary queries do not evaluate. They call `matching_ids` instead.
    pub(crate) fn has_details(&self) -> bool {
        self.to.is_some()
            || !self.recipient_patterns().is_empty()
            || self.error.is_some()
            || self.stream.is_some()
            || !self.metadata.is_empty()
            || self.key_prefix.is_some()
            || self.send_from.is_some()
            || self.send_before.is_some()
    }

    /// Whether it asks only for delivery statuses whose receipts write a history line, and so have an index.
    pub(crate) fn has_only_bad_deliveries(&self) -> bool {
        let is_bad = |delivery: &Delivery| match delivery {
            Delivery::Undelivered | Delivery::Bounced | Delivery::Complained => true,
            Delivery::Accepted | Delivery::Forwarded | Delivery::Delivered => false,
        };
        !self.deliveries.is_empty() && self.deliveries.iter().all(is_bad)
    }

    /// Whether an index finds its matches without a time of acceptance, as `ended_since` requires.
    pub fn has_only_failures(&self) -> bool {
        let is_unsent = |phase: &Phase| phase.is_final() && *phase != Phase::Sent;
        self.has_only_bad_deliveries()
            || (!self.phases.is_empty() && self.phases.iter().all(is_unsent))
    }

    /// The channels that both `channel` and `channels` allow. `None` allows all.
    pub(super) fn allowed_channels(&self) -> Option<Vec<String>> {
        let mut allowed = self
            .channels
            .clone()
            .or_else(|| Some(vec![self.channel.clone()?]))?;
        allowed.retain(|name| self.channel.as_ref().is_none_or(|only| only == name));
        Some(allowed)
    }

    /// The regular expressions that the recipient must match.
    pub(super) fn recipient_patterns(&self) -> Vec<String> {
        let patterns = [
            self.country.as_deref().map(country::pattern),
            self.domain.as_deref().map(destination::domain_pattern),
            self.prefix.as_deref().map(destination::range_pattern),
        ];
        patterns.into_iter().flatten().collect()
    }
}

/// A moment as two query parameters: an absolute time, or seconds before the database's `now()`.
pub(crate) fn moment_params(moment: Option<Moment>) -> (Option<DateTime<Utc>>, Option<f64>) {
    match moment {
        Some(Moment::At(time)) => (Some(time), None),
        Some(Moment::Ago(age)) => (None, Some(seconds(age))),
        Some(Moment::In(wait)) => (None, Some(-seconds(wait))),
        None => (None, None),
    }
}
