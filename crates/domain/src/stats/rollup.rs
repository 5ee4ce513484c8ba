//! What a notification contributes to the rollups. A change subtracts its old contribution and adds its new one.

use std::borrow::Cow;
use std::collections::HashMap;

use chrono::{DateTime, Utc};

use super::period::{MINUTE, RESOLUTIONS, floor};
use super::{
    ACCEPTED, Histogram, REPLACED_PREFIX, REQUEST_PREFIX, RESCUE_PREFIX, RESENT, SENT_TWICE, status,
};
use crate::evidence::receipt::Delivery;
use crate::phase::Phase;
use crate::request::{ProviderRequest, RequestOutcome};
use crate::send::failure::DEFERRED;

/// The state of a notification, as far as statistics depend on it.
#[derive(Clone, Copy, Debug)]
pub struct Snapshot<'s> {
    pub channel: &'s str,
    /// The provider of its last attempt.
    pub provider: &'s str,
    /// Its recipient's region.
    pub country: Option<&'static str>,
    /// Its recipient's domain or prefix, if that is counted by name.
    pub destination: Option<&'s str>,
    /// Zero for an email.
    pub segments: u32,
    pub phase: Phase,
    pub delivery: Option<Delivery>,
    /// Why it failed or did not arrive.
    pub reason: Option<&'s str>,
    /// The provider's code for that.
    pub error_code: Option<&'s str>,
    pub accepted_at: DateTime<Utc>,
    /// The earliest time to send it.
    pub send_at: Option<DateTime<Utc>>,
    /// The latest time at which a request can have been made.
    pub last_request_at: Option<DateTime<Utc>>,
    /// When it became final.
    pub settled_at: Option<DateTime<Utc>>,
    /// Its accepted requests, oldest first, if it was resent. Some may be missing.
    pub requests: Option<&'s [AcceptedRequest]>,
    /// The provider to which it was [diverted](crate::send::diversion).
    pub diverted_to: Option<&'s str>,
}

impl<'s> Snapshot<'s> {
    /// The provider and status of each count under [`RESCUE_PREFIX`]. `status` is the notification's own.
    fn rescues(&self, status: &'s str) -> Vec<(&'s str, &'s str)> {
        let requests = self.requests.unwrap_or_default();
        let mut rescues: Vec<_> = requests
            .iter()
            .filter(|it| it.is_delivery_resend || self.diverted_to == Some(&*it.provider))
            .filter(|it| !it.is_replaced)
            .map(|it| (&*it.provider, &*it.status))
            .collect();
        if self.phase == Phase::Sent && self.diverted_to == Some(self.provider) {
            if requests.iter().all(|it| it.provider != self.provider) {
                rescues.push((self.provider, status));
            }
            if self.reason == Some(DEFERRED) {
                rescues.push((self.provider, DEFERRED));
            }
        }
        rescues
    }
}

/// A request of a resent notification, as far as statistics depend on it. The ledger stores it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct AcceptedRequest {
    provider: String,
    /// See [`status`].
    status: String,
    /// The error code or reason of a failure. Otherwise empty.
    error: String,
    /// See [`REPLACED_PREFIX`].
    is_replaced: bool,
    /// See [`RESCUE_PREFIX`].
    #[serde(default)]
    is_delivery_resend: bool,
}

impl AcceptedRequest {
    /// `None` unless a provider has accepted the request.
    #[must_use]
    pub fn of(request: &ProviderRequest, resent_generation: Option<u32>) -> Option<Self> {
        let failure = request.delivery.filter(|it| it.is_failure());
        let error = failure.map(|it| request.error_code.as_deref().unwrap_or(it.as_str()));
        Some(Self {
            provider: request
                .provider
                .clone()
                .filter(|_| request.outcome == RequestOutcome::Accepted)?,
            status: status(Phase::Sent, request.delivery, None).to_owned(),
            error: error.unwrap_or_default().to_owned(),
            is_replaced: request.is_replaced(resent_generation),
            is_delivery_resend: request.resend_reason.is_some(),
        })
    }
}

/// Identifies a row of the rollups. Empty strings stand for no value.
#[derive(Clone, Debug, PartialEq, Eq, Hash, serde::Serialize)]
pub struct RollupKey {
    /// The length of its period.
    pub seconds: i32,
    /// See [`detail`].
    pub detail: i16,
    /// The start of its period.
    pub at: DateTime<Utc>,
    pub channel: String,
    pub provider: String,
    /// The region code. At [`DESTINATION_DETAIL`], a space and the destination follow.
    pub country: Cow<'static, str>,
    /// The error code or reason.
    pub error: String,
    /// See [`status`].
    pub status: Cow<'static, str>,
}

/// The level of the rows of named destinations, which also distinguish countries and errors.
pub const DESTINATION_DETAIL: i16 = 4;

/// The level of detail of rows that distinguish countries, errors, both or neither.
#[must_use]
pub fn detail(by_country: bool, by_error: bool) -> i16 {
    i16::from(by_country) + 2 * i16::from(by_error)
}

/// The values of a row of the rollups, or a change to them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RollupValues {
    /// Notifications.
    pub count: i64,
    /// SMS segments.
    pub segments: i64,
    /// From due to sent.
    pub time_to_send: Histogram,
}

impl RollupValues {
    pub fn merge(&mut self, other: &Self) {
        self.count += other.count;
        self.segments += other.segments;
        self.time_to_send.merge(&other.time_to_send);
    }

    /// Whether it counts nothing.
    #[must_use]
    pub fn is_zero(&self) -> bool {
        *self == Self::default()
    }
}

/// Accumulated changes, per minute and named destination.
#[derive(Debug, Default)]
pub struct RollupDelta(HashMap<(RollupKey, Option<String>), RollupValues>);

impl RollupDelta {
    /// Adds a notification's contribution, or subtracts it if `sign` is -1.
    pub fn record(&mut self, row: &Snapshot<'_>, sign: i64) {
        let error = row.settled_at.and(row.error_code.or(row.reason));
        let key = |at, status: &'static str| {
            let key = RollupKey {
                seconds: MINUTE.seconds,
                detail: detail(true, true),
                at: floor(at, MINUTE.seconds),
                channel: row.channel.to_owned(),
                provider: row.provider.to_owned(),
                country: row.country.unwrap_or_default().into(),
                error: error.unwrap_or_default().to_owned(),
                status: status.into(),
            };
            (key, row.destination.map(str::to_owned))
        };
        let accepted = self.0.entry(key(row.accepted_at, ACCEPTED)).or_default();
        accepted.count += sign;
        let Some(mut at) = row.settled_at else {
            return;
        };
        let is_sent = row.phase == Phase::Sent;
        if is_sent {
            // The proof may have come long after the request.
            at = at.min(row.last_request_at.unwrap_or(at));
        }
        if is_sent && row.reason == Some(DEFERRED) {
            // In addition to `forwarded`, under which it counts as sent.
            self.0.entry(key(at, DEFERRED)).or_default().count += sign;
        }
        let status = status(row.phase, row.delivery, row.reason);
        let values = self.0.entry(key(at, status)).or_default();
        values.count += sign;
        if is_sent {
            let due_at = row.accepted_at.max(row.send_at.unwrap_or(row.accepted_at));
            let wait = (at - due_at).to_std().unwrap_or_default();
            values.time_to_send.record(wait, sign);
            values.segments += sign * i64::from(row.segments);
        }
        for (provider, rescued) in row.rescues(status) {
            let (mut key, destination) = key(at, status);
            key.provider = provider.to_owned();
            key.status = format!("{RESCUE_PREFIX}{rescued}").into();
            key.error.clear();
            self.0.entry((key, destination)).or_default().count += sign;
        }
        let Some(requests) = row.requests else { return };
        self.0.entry(key(at, RESENT)).or_default().count += sign;
        let copies = requests
            .iter()
            .filter(|it| !matches!(&*it.status, "undelivered" | "bounced"));
        if is_sent && copies.count() > 1 {
            self.0.entry(key(at, SENT_TWICE)).or_default().count += sign;
        }
        self.record_requests(row, requests, &key(at, status).0, sign);
    }

    /// Adds the difference between a notification, which is counted under `counted`, and its requests.
    fn record_requests(
        &mut self,
        row: &Snapshot<'_>,
        requests: &[AcceptedRequest],
        counted: &RollupKey,
        sign: i64,
    ) {
        let mut add = |provider: &str, status: &str, error: &str, count: i64, segments: u32| {
            let key = RollupKey {
                provider: provider.to_owned(),
                status: format!("{REQUEST_PREFIX}{status}").into(),
                error: error.to_owned(),
                ..counted.clone()
            };
            let values = self
                .0
                .entry((key, row.destination.map(str::to_owned)))
                .or_default();
            values.count += sign * count;
            values.segments += sign * i64::from(segments);
        };
        let mut others = requests.to_vec();
        if row.phase == Phase::Sent {
            let own = others
                .iter()
                .rposition(|it| it.provider == row.provider)
                .map(|index| others.remove(index));
            let (status, error) = own
                .as_ref()
                .map_or(("sent", ""), |it| (&*it.status, &*it.error));
            // A higher status that no other request has is from a receipt that an earlier release took.
            let is_unrecorded = Delivery::from_name(status) < Delivery::from_name(&counted.status)
                && others.iter().all(|it| it.status != counted.status);
            if !is_unrecorded && (status != counted.status || !error.is_empty()) {
                add(row.provider, &counted.status, &counted.error, -1, 0);
                add(row.provider, status, error, 1, 0);
            }
        }
        for other in &others {
            let prefix = if other.is_replaced {
                REPLACED_PREFIX
            } else {
                ""
            };
            add(
                &other.provider,
                &format!("{prefix}{}", other.status),
                &other.error,
                1,
                row.segments,
            );
        }
    }

    /// The changes at every resolution and level of detail, except to periods that are frozen or no longer kept.
    #[must_use]
    pub fn into_rows(
        self,
        frozen_before: Option<DateTime<Utc>>,
        now: DateTime<Utc>,
    ) -> Vec<(RollupKey, RollupValues)> {
        let mut rows: HashMap<RollupKey, RollupValues> = HashMap::new();
        for ((minute, destination), values) in self.0 {
            for resolution in RESOLUTIONS {
                if Some(minute.at) < frozen_before.max(Some(resolution.kept_since(now))) {
                    continue;
                }
                let period = RollupKey {
                    seconds: resolution.seconds,
                    at: floor(minute.at, resolution.seconds),
                    ..minute.clone()
                };
                for (by_country, by_error) in
                    [(false, false), (true, false), (false, true), (true, true)]
                {
                    let mut key = period.clone();
                    key.detail = detail(by_country, by_error);
                    if !by_country {
                        key.country = "".into();
                    }
                    if !by_error {
                        key.error.clear();
                    }
                    rows.entry(key).or_default().merge(&values);
                }
                if let Some(name) = &destination {
                    let key = RollupKey {
                        detail: DESTINATION_DETAIL,
                        country: format!("{} {name}", minute.country).into(),
                        ..period
                    };
                    rows.entry(key).or_default().merge(&values);
                }
            }
        }
        rows.retain(|_, values| !values.is_zero());
        rows.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// The requests by provider and status of a notification that is sent at `p`, and its segments. A request at `r` is
    /// a delivery resend.
    fn counted(
        delivery: Option<Delivery>,
        requests: &[(&str, &str)],
        diverted_to: Option<&str>,
    ) -> (String, i64) {
        let requests: Vec<_> = requests
            .iter()
            .map(|&(provider, status)| AcceptedRequest {
                provider: provider.into(),
                status: status.into(),
                error: String::new(),
                is_replaced: false,
                is_delivery_resend: provider == "r",
            })
            .collect();
        let at = DateTime::UNIX_EPOCH;
        let row = Snapshot {
            channel: "sms",
            provider: "p",
            country: None,
            destination: None,
            segments: 2,
            phase: Phase::Sent,
            delivery,
            reason: None,
            error_code: None,
            accepted_at: at,
            send_at: None,
            last_request_at: None,
            settled_at: Some(at),
            requests: Some(&requests),
            diverted_to,
        };
        let mut delta = RollupDelta::default();
        delta.record(&row, 1);
        let (mut counts, mut segments) = (BTreeMap::<String, i64>::new(), 0);
        for ((key, _), values) in delta.0 {
            let status = key.status.trim_start_matches(REQUEST_PREFIX);
            if ![ACCEPTED, RESENT].contains(&status) {
                *counts
                    .entry(format!("{} {status}", key.provider))
                    .or_default() += values.count;
            }
            segments += values.segments;
        }
        let lines = counts
            .iter()
            .filter(|(_, count)| **count != 0)
            .map(|(name, count)| format!("{name} {count}"));
        (lines.collect::<Vec<_>>().join(", "), segments)
    }

    #[test]
    fn each_accepted_request_counts_at_its_provider() {
        let delivered = Some(Delivery::Delivered);
        for (delivery, requests, expected, segments) in [
            (None, &[][..], "p sent 1", 2),
            (delivered, &[], "p delivered 1", 2),
            // An earlier release took the receipt.
            (delivered, &[("p", "sent")], "p delivered 1", 2),
            (
                delivered,
                &[("q", "delivered"), ("p", "sent")],
                "p sent 1, p sent_twice 1, q delivered 1",
                4,
            ),
            (
                delivered,
                &[("p", "delivered"), ("p", "delivered")],
                "p delivered 2, p sent_twice 1",
                4,
            ),
            (
                delivered,
                &[("p", "undelivered"), ("q", "delivered")],
                "p undelivered 1, q delivered 1",
                4,
            ),
            // The row's `undelivered` is withheld.
            (
                Some(Delivery::Accepted),
                &[("p", "undelivered"), ("q", "sent")],
                "p undelivered 1, q sent 1",
                4,
            ),
        ] {
            assert_eq!(
                counted(delivery, requests, None),
                (expected.to_owned(), segments)
            );
        }
    }

    #[test]
    fn delivery_resends_and_diverted_messages_are_also_counted_as_rescues() {
        let resent = [("p", "undelivered"), ("r", "undelivered")];
        for (requests, diverted_to, expected) in [
            (
                &[][..],
                Some("p"),
                "p rescue_undelivered 1, p undelivered 1",
            ),
            // It has failed over to the usual provider.
            (&[], Some("q"), "p undelivered 1"),
            (
                &resent,
                None,
                "p undelivered 1, r rescue_undelivered 1, r undelivered 1",
            ),
            (
                &resent,
                Some("p"),
                "p rescue_undelivered 1, p undelivered 1, r rescue_undelivered 1, r undelivered 1",
            ),
        ] {
            let (counts, _) = counted(Some(Delivery::Undelivered), requests, diverted_to);
            assert_eq!(counts, expected);
        }
    }
}
