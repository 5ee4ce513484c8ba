//! The evidence about each finding, from the evaluations of all processes.
//!
//! A finding that is no longer seen stays open in three cases:
//!
//! - The problem has spread or narrowed, as when `undelivered` for France becomes `undelivered` for the whole channel.
//!   It is downgraded if the new finding is only a warning.
//! - It reports a backlog, and a pause, an outage or an exhausted budget now stops the channel.
//! - It belongs to a provider's incident, and the provider has not recovered.
//!
//! To check a finding, a process must have the finding's channel, provider and outbox in its configuration. For a
//! finding about a queue, it must be a worker that can reach RabbitMQ. For a failure rate, the statistics must be
//! current.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::Evaluation;
use super::machine::{Evidence, State};
use nuncio_domain::health::FindingCode;
use nuncio_domain::health::history::{
    FindingChange, FindingEvent, FindingKey, FindingRecord, Tracking,
};

impl Evaluation {
    /// Updates the open `records`, which are sorted oldest first, and adds new ones. Returns the changes to report.
    pub fn advance_members(
        &self,
        records: &mut Vec<FindingRecord>,
        now: DateTime<Utc>,
        mut new_id: impl FnMut() -> Uuid,
    ) -> Vec<FindingChange> {
        // A restore under a running process can leave two records of one finding.
        let mut known = BTreeSet::new();
        records.retain(|record| known.insert(record.key.clone()));
        let mut changes = Vec::new();
        records.retain_mut(|record| {
            let event = self.advance_member(record, now);
            changes.extend(event.map(|event| FindingChange {
                event,
                at: now,
                finding: record.clone(),
            }));
            record.tracking.is_confirmed || record.ended_at.is_none()
        });
        let new = self.findings.iter().filter(|(key, _)| !known.contains(key));
        records.extend(new.map(|(key, seen)| FindingRecord {
            id: new_id(),
            key: key.clone(),
            level: seen.level,
            highest_level: seen.level,
            count: seen.count,
            total: seen.total,
            began_at: now,
            ended_at: None,
            tracking: Tracking {
                sources: seen.sources.clone(),
                counted_since: seen.since,
                checked_at: now,
                ..Tracking::default()
            },
        }));
        changes
    }

    fn advance_member(
        &self,
        record: &mut FindingRecord,
        now: DateTime<Utc>,
    ) -> Option<FindingEvent> {
        let evidence = self
            .later_gap(record, now)
            .unwrap_or_else(|| self.track(record, now));
        let mut state = State {
            is_confirmed: record.tracking.is_confirmed,
            level: record.level,
            highest_level: record.highest_level,
            ended_at: None,
        };
        let event = state.advance(evidence, now);
        if event.is_some() && state.ended_at.is_none() {
            record.tracking.milder_since = None;
        }
        (record.level, record.highest_level) = (state.level, state.highest_level);
        (record.tracking.is_confirmed, record.ended_at) = (state.is_confirmed, state.ended_at);
        event
    }

    /// Adds this evaluation to what earlier ones have stored in the record, and returns the sum.
    fn track(&self, record: &mut FindingRecord, now: DateTime<Utc>) -> Evidence {
        let tracking = &mut record.tracking;
        let seen = self.findings.get(&record.key);
        // The most urgent level sorts first.
        let sustained = seen.filter(|seen| seen.level <= record.level);
        let is_checked = sustained.is_some() || tracking.sources.is_subset(&self.sources);
        if let Some(seen) = sustained {
            tracking.sources.clone_from(&seen.sources);
        }
        if let Some(seen) = seen {
            (record.count, record.total) =
                (record.count, record.total).max((seen.count, seen.total));
        }
        // A successor keeps a confirmed finding open, but does not escalate it.
        let successors = self
            .findings
            .iter()
            .filter(|(key, _)| tracking.is_confirmed && is_continued_by(&record.key, key))
            .map(|(_, successor)| successor.level.max(record.level));
        let level = seen.map(|seen| seen.level).or(successors.min());
        if level.is_some() {
            tracking.absent_since = None;
        }
        if level.is_some_and(|level| level <= record.level) {
            tracking.milder_since = None;
        } else if is_checked {
            tracking.milder_since.get_or_insert(now);
        }
        if !is_checked {
            return Evidence::Unchecked {
                since: tracking.checked_at,
            };
        }
        tracking.checked_at = now;
        let Some(level) = level else {
            return Evidence::Cleared {
                since: *tracking.absent_since.get_or_insert(now),
            };
        };
        let since = if tracking.is_confirmed {
            tracking.milder_since.unwrap_or(now)
        } else if self.is_pending(&record.key) {
            now
        } else {
            record.began_at
        };
        Evidence::Present { level, since }
    }

    /// Whether the finding would get no incident. Its confirmation then waits for an evaluation in which it does.
    fn is_pending(&self, key: &FindingKey) -> bool {
        let signs = self.signs_of(key);
        !signs.is_empty() && signs.iter().all(|sign| sign.is_pending)
    }

    /// A later gap is always reported. If the earlier gaps are acknowledged, their finding ends at once, and the later
    /// gap begins a new one. Otherwise the open finding is reported again, with the times of the later gap.
    fn later_gap(&self, record: &mut FindingRecord, now: DateTime<Utc>) -> Option<Evidence> {
        let (first, last) = (self.gaps.first()?, self.gaps.last()?);
        let reported = record.tracking.counted_since;
        if !is_ledger_gap(&record.key) || Some(last.since) <= reported {
            return None;
        }
        if Some(first.since) > reported {
            let at = *record.tracking.absent_since.get_or_insert(now);
            return Some(Evidence::Closed { at });
        }
        record.tracking.counted_since = Some(last.since);
        Some(Evidence::Renewed)
    }
}

/// Whether a key stands for the gaps of the whole ledger. Releases up to 0.10.0 stored a finding for each channel.
pub(super) fn is_ledger_gap(key: &FindingKey) -> bool {
    key.code == FindingCode::LedgerGap.as_str() && key.channel.is_none()
}

/// Whether `other` may be the same trouble under another key, as when it spreads from one country to all.
pub(super) fn is_continued_by(key: &FindingKey, other: &FindingKey) -> bool {
    let overlaps = |a: &Option<String>, b: &Option<String>| a.is_none() || b.is_none() || a == b;
    let has_lost_worker =
        key.code == FindingCode::Overdue.as_str() && other.code == FindingCode::NoWorker.as_str();
    (key.code == other.code || has_lost_worker)
        && (&key.provider, &key.outbox) == (&other.provider, &other.outbox)
        && overlaps(&key.channel, &other.channel)
        && overlaps(&key.country, &other.country)
}
