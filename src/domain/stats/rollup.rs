//! What a notification contributes to the rollups. A change subtracts its old contribution and adds its new one.

use std::borrow::Cow;
use std::collections::HashMap;

use chrono::{DateTime, Utc};

use super::period::{MINUTE, RESOLUTIONS, floor};
use super::{ACCEPTED, Histogram, status};
use crate::domain::evidence::receipt::Delivery;
use crate::domain::phase::Phase;
use crate::domain::send::failure::DEFERRED;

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
    pub status: &'static str,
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
        let key = |at, status| {
            let key = RollupKey {
                seconds: MINUTE.seconds,
                detail: detail(true, true),
                at: floor(at, MINUTE.seconds),
                channel: row.channel.to_owned(),
                provider: row.provider.to_owned(),
                country: row.country.unwrap_or_default().into(),
                error: error.unwrap_or_default().to_owned(),
                status,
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
            // In addition to `forwarded`, under which earlier releases count it as sent.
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
