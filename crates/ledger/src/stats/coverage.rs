//! How much of a period the statistics cover.

use chrono::{DateTime, TimeDelta, Utc};
use serde::Serialize;

use super::destinations::MIN_RECIPIENTS;
use super::state::StatsState;
use nuncio_domain::stats::period::Resolution;

/// Collectors are seconds behind. Beyond this, none is running or they cannot keep up.
const MAX_LAG: TimeDelta = TimeDelta::minutes(2);

/// A period, and how much of it is known.
#[derive(Clone, Debug, Serialize)]
pub struct Coverage {
    /// The start of the period, after rounding.
    pub since: DateTime<Utc>,
    /// Its end, after rounding.
    pub until: DateTime<Utc>,
    /// The figures are current up to this time. `None` if nothing is collected.
    pub as_of: Option<DateTime<Utc>>,
    /// The figures lack what happened before this time, if that is in the period.
    pub missing_before: Option<DateTime<Utc>>,
    /// Older notifications are still being counted. They may have been sent in the period.
    pub backfilling: bool,
    /// The query asks for a domain or prefix that was not counted by name in the period.
    #[serde(skip)]
    pub is_unnamed: bool,
    /// The database's clock at the time of the query.
    pub now: DateTime<Utc>,
}

impl Coverage {
    /// `coarsest` is the longest-kept resolution that the query can use.
    pub(super) fn of(
        state: &StatsState,
        since: DateTime<Utc>,
        until: DateTime<Utc>,
        coarsest: Resolution,
    ) -> Self {
        let cursor = state.cursor.as_ref();
        let missing_before = cursor.and_then(|cursor| {
            let backfilled = cursor.backfilling.then_some(cursor.counted_from);
            let kept = Some(coarsest.kept_since(state.now));
            cursor.missing_before.max(backfilled).max(kept)
        });
        Self {
            since,
            until,
            as_of: cursor.map(|cursor| cursor.counted_until),
            missing_before: missing_before.filter(|before| *before > since),
            backfilling: cursor.is_some_and(|cursor| cursor.backfilling),
            is_unnamed: false,
            now: state.now,
        }
    }

    /// Whether the figures are out of date. Late receipts also change past periods.
    #[must_use]
    pub fn is_stale(&self) -> bool {
        self.as_of.is_none_or(|as_of| self.now - as_of > MAX_LAG)
    }

    /// Whether the figures are current and cover the whole period.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        !self.is_stale() && self.missing_before.is_none() && !self.backfilling && !self.is_unnamed
    }

    /// Whether any part of the period is covered.
    #[must_use]
    pub fn has_data(&self) -> bool {
        let start = self.missing_before.unwrap_or(self.since);
        start < self.until && self.as_of.is_some_and(|as_of| start < as_of)
    }

    /// What the figures lack, for people. Empty if they are complete.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let time = |at: DateTime<Utc>| at.format("%F %R UTC");
        let Some(as_of) = self.as_of else {
            return vec![
                "No statistics are collected yet. They begin when `nuncio run` starts. If it is running, \
                 run `nuncio migrate` as the ledger's owner."
                    .to_owned(),
            ];
        };
        let stale = self.is_stale().then(|| {
            format!(
                "Nothing after {} is counted: no process of this version is running, or it is catching up.",
                time(as_of)
            )
        });
        let missing = match (self.missing_before.map(time), self.backfilling) {
            (Some(before), true) => Some(format!(
                "Notifications from before {before} are missing: they are still being counted, newest first."
            )),
            (Some(before), false) => Some(format!("There are no statistics from before {before}.")),
            (None, true) => Some(
                "Older notifications are still being counted. Those that were sent in this period are missing."
                    .to_owned(),
            ),
            (None, false) => None,
        };
        let unnamed = self.is_unnamed.then(|| {
            format!(
                "Statistics name only domains and seven-digit prefixes with at least {MIN_RECIPIENTS} recipients. \
                 `nuncio list` finds the notifications of any other."
            )
        });
        stale.into_iter().chain(missing).chain(unnamed).collect()
    }

    /// Whether a step that starts then has figures.
    pub(super) fn includes(&self, start: DateTime<Utc>) -> bool {
        Some(start) >= self.missing_before && self.as_of.is_some_and(|as_of| start < as_of)
    }
}
