//! Restore detection: decides from heartbeats whether the ledger has lost a period of time.
//!
//! A ledger restored from a backup, or promoted from a lagging standby, does not know what was sent since. Heartbeats
//! reveal that through properties that a copy cannot preserve: see `migrations/schema/17_restores.sql`.

use std::fmt;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};

use crate::message::notification::Notification;
use crate::send::outcome::codes;

/// What a gap adds to a row's attempt number, so that a worker that still holds a lost attempt cannot change the row.
pub const FENCE: i32 = 1000;

/// How long after this process's last heartbeat others may still have used the lost ledger. They write one every
/// second, and one may be in flight.
pub const HEARTBEAT_SLACK: TimeDelta = TimeDelta::seconds(5);

/// How long after a gap a `reschedule` may concern a notification that was sent in it. A first message may have that
/// flag too, so a longer time would put more new notifications in doubt.
const RESCHEDULE_WITHIN: TimeDelta = TimeDelta::hours(1);

/// A heartbeat: a process had this ledger at that moment, by the database's clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// `ledger_identity()`: a table and a timeline, with a slash between them.
    pub identity: String,
    pub at: DateTime<Utc>,
}

/// A heartbeat read from the ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredHeartbeat {
    pub heartbeat: Heartbeat,
    /// A restore wrote the row, not the original process.
    pub copied: bool,
}

codes! {
    /// How a gap was detected. Its name is stored in the ledger.
    GapSignal {
        /// The tables were recreated from a dump.
        Restored = "restored",
        /// Its server has begun a new timeline: a standby was promoted, or a recovery ended at a point in time.
        Promoted = "promoted",
        /// A heartbeat that this process wrote is missing.
        WentBack = "went_back",
        /// An operator reported it.
        Manual = "by_hand",
    }
}

impl GapSignal {
    /// What happened, as part of a sentence about the ledger.
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Restored => "it was restored from a backup",
            Self::Promoted => "its server was promoted or recovered to a point in time",
            Self::WentBack => "it went back in time",
            Self::Manual => "it was restored, as reported by an operator",
        }
    }
}

/// The result of checking a ledger's heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreCheck {
    /// It is the same ledger.
    Same,
    /// It has no earlier heartbeat, and no sign of lost data.
    New,
    /// Data is missing.
    Gap {
        /// The last moment that it knows of; `None` if the restore did not include its heartbeat.
        since: Option<DateTime<Utc>>,
        sign: GapSignal,
    },
}

/// Compares the stored heartbeats with the ledger's current identity (`here`) and this process's last heartbeat.
#[must_use]
pub fn detect(
    found: &[StoredHeartbeat],
    here: &str,
    remembered: Option<&Heartbeat>,
) -> RestoreCheck {
    let gap = |since, sign| RestoreCheck::Gap { since, sign };
    let copies = found.iter().filter(|found| found.copied);
    // A worker that started too early may have added its own heartbeat beside the copy.
    if let Some(at) = copies.map(|copy| copy.heartbeat.at).min() {
        return gap(Some(at), GapSignal::Restored);
    }
    let Some(StoredHeartbeat { heartbeat, .. }) = found.first() else {
        return match remembered {
            Some(_) => gap(None, GapSignal::Restored),
            None => RestoreCheck::New,
        };
    };
    // Whatever its identity: a snapshot may be from before a promotion or an upgrade.
    let went_back = remembered.is_some_and(|last| heartbeat.at < last.at);
    if heartbeat.identity == here {
        return match went_back {
            true => gap(Some(heartbeat.at), GapSignal::WentBack),
            false => RestoreCheck::Same,
        };
    }
    let [(table, timeline), (table_now, timeline_now)] =
        [&heartbeat.identity, here].map(|identity| identity.split_once('/').unwrap_or_default());
    if table != table_now {
        // The heartbeat is older than the backup, which had none.
        gap(None, GapSignal::Restored)
    } else if timeline < timeline_now {
        gap(Some(heartbeat.at), GapSignal::Promoted)
    } else if went_back {
        gap(Some(heartbeat.at), GapSignal::WentBack)
    } else {
        // An upgrade of the server begins with the first timeline again, and loses nothing.
        RestoreCheck::New
    }
}

/// Whether a process `found` its `last` heartbeat on a promoted server, and was connected until the end. Only then
/// can it tell a promotion from a point-in-time recovery.
#[must_use]
pub fn survived(found: &Heartbeat, last: &Heartbeat) -> bool {
    found.identity == last.identity && (last.at..=last.at + HEARTBEAT_SLACK).contains(&found.at)
}

/// The last moment at which the lost ledger may have been used, for a gap detected `now`. A process that ran through
/// the gap knows when the ledger was lost; nothing was sent after that.
#[must_use]
pub fn end(
    since: DateTime<Utc>,
    now: DateTime<Utc>,
    remembered: Option<&Heartbeat>,
) -> DateTime<Utc> {
    // A process whose heartbeats stopped before the gap does not know how long the others continued.
    let lived = remembered.filter(|last| last.at + HEARTBEAT_SLACK >= since);
    let last = lived.map_or(now, |last| last.at.max(since) + HEARTBEAT_SLACK);
    last.min(now).max(since)
}

/// A period that is missing from the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The last moment before it that the ledger knows of.
    pub since: DateTime<Utc>,
    /// The last moment at which the lost ledger may have been used.
    pub until: DateTime<Utc>,
    /// No request of a lost claim goes out after this.
    pub sends_end: DateTime<Utc>,
    /// A notification scheduled for later may have been rescheduled and sent in it.
    pub covers_scheduled: bool,
}

impl Gap {
    /// Whether a notification without a row may have been sent in the gap. Without `occurred_at`, that depends on
    /// whether the broker may have delivered it during the gap (`again`).
    #[must_use]
    pub fn may_have_sent(&self, notification: &Notification, again: bool) -> bool {
        let was_due = notification.send_at.is_none_or(|at| at <= self.until);
        (was_due || self.covers_scheduled)
            && notification
                .occurred_at
                .map_or(again, |at| at <= self.until)
    }

    /// The same for a `reschedule`, whose timestamp is that of the change: the notification itself may be older.
    /// Without `occurred_at`, that depends on whether the gap is recent.
    #[must_use]
    pub fn may_have_sent_original(&self, reschedule: &Notification, is_recent: bool) -> bool {
        let is_soon_after = |at| at <= self.until + RESCHEDULE_WITHIN;
        self.covers_scheduled && reschedule.occurred_at.map_or(is_recent, is_soon_after)
    }

    /// Whether it may have lost an operator's resend of a notification that ended at this time.
    #[must_use]
    pub fn may_have_lost_resend(&self, ended_at: DateTime<Utc>) -> bool {
        ended_at <= self.until
    }
}

/// Whether a message may be older than the detection of a gap, so that a record with only its recipient and text may be its own.
#[must_use]
pub fn may_precede(notification: &Notification, noticed_at: DateTime<Utc>) -> bool {
    notification.occurred_at.is_none_or(|at| at <= noticed_at)
}

/// When the providers' logs are listed after a gap: at once, when resends fall due, and when the logs have settled.
///
/// Suppose that a gap is noticed at 09:00, `resend.within` is 1 min, and the logs settle at 09:16. A message that is
/// published again at 09:05 is compared with the listing of 09:01, and is resent at 09:06 if that listing lacks it.
#[derive(Clone, Copy, Debug)]
pub struct ListingSchedule {
    pub noticed_at: DateTime<Utc>,
    /// The channel's `resend.within`, if it resends.
    pub resend_within: Option<Duration>,
    pub settles_at: DateTime<Utc>,
    /// A log costs money, so it is listed only when it has settled.
    pub is_paid: bool,
}

impl ListingSchedule {
    /// The earliest start of a listing that is current `now`. `None` if no listing is due yet.
    #[must_use]
    pub fn current_from(&self, now: DateTime<Utc>) -> Option<DateTime<Utc>> {
        if self.settles_at <= now {
            return Some(self.settles_at.max(self.noticed_at));
        }
        let resends_at = self.resend_within.map(|it| self.noticed_at + it);
        let latest = resends_at.filter(|at| *at <= now);
        (!self.is_paid).then(|| latest.unwrap_or(self.noticed_at))
    }
}

#[cfg(test)]
#[path = "gap_tests.rs"]
mod tests;
