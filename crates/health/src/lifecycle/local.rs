//! The findings about a process's own access to the ledger, which therefore cannot be stored there.
//!
//! A pager keeps one alert for all processes, and outlives each of them. So a process repeats its trigger, which a healthy
//! one may have resolved, and resolves the alert that it may have left open before its start.
//!
//! A process resolves the pager's alert once it has been able to use the database for five minutes, also after a start.
//! It retries a failed post at least once a minute.
//!
//! In the count of refused requests, a batch counts once, and each retry counts again. A process keeps its alerts and
//! its count only in memory. After a restart during the outage, it tells no destination but the pager that the alert
//! has ended, though a chat gets the incident's post anyway. A process that starts during the outage dates it from the
//! last heartbeat that any process wrote in the previous hour. If the only process crashed at 10:00 and the database
//! failed at 10:20, the outage is dated from 10:00.

use std::collections::BTreeSet;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use super::{Evaluation, Observation};
use nuncio_domain::health::Level;
use nuncio_domain::health::alert::{DATABASE_UNREACHABLE, HEALTH_UNKNOWN};
use nuncio_domain::health::history::{FindingChange, FindingEvent, FindingKey, FindingRecord};

/// How long a pager's alert can stay resolved while a process is cut off.
pub const REPEAT_AFTER: Duration = Duration::from_mins(1);

pub struct LocalFindings {
    open: Vec<FindingRecord>,
    /// Those that may have been open before the start.
    inherited: Vec<FindingRecord>,
    triggered_at: DateTime<Utc>,
}

/// The result of one observation.
pub struct LocalChanges {
    pub for_all: Vec<FindingChange>,
    pub for_pagers: Vec<FindingChange>,
}

impl LocalFindings {
    #[must_use]
    pub fn new(now: DateTime<Utc>) -> Self {
        let mut inherited = Vec::new();
        evaluation(&[DATABASE_UNREACHABLE, HEALTH_UNKNOWN]).advance_members(
            &mut inherited,
            now,
            Uuid::nil,
        );
        for record in &mut inherited {
            record.tracking.is_confirmed = true;
        }
        Self {
            open: Vec::new(),
            inherited,
            triggered_at: now,
        }
    }

    /// `code` is what is wrong now, if anything.
    pub fn observe(
        &mut self,
        code: Option<&str>,
        now: DateTime<Utc>,
        new_id: impl FnMut() -> Uuid,
    ) -> LocalChanges {
        let evaluation = evaluation(code.as_slice());
        // Only an uninterrupted failure begins one, since every start has a short one.
        self.open.retain(|record| {
            // Time without the database does not count towards `health_unknown`.
            let continues = code.is_some_and(|it| it == HEALTH_UNKNOWN || it == record.key.code);
            record.ended_at.is_none() && (record.tracking.is_confirmed || continues)
        });
        let for_all = evaluation.advance_members(&mut self.open, now, new_id);
        let mut for_pagers = evaluation.advance_members(&mut self.inherited, now, Uuid::nil);
        self.inherited.retain(|record| {
            let is_replaced = for_all
                .iter()
                .any(|change| change.finding.key == record.key);
            record.tracking.is_confirmed && record.ended_at.is_none() && !is_replaced
        });
        if for_all
            .iter()
            .any(|change| change.event == FindingEvent::Began)
        {
            self.triggered_at = now;
        } else if now >= self.triggered_at + REPEAT_AFTER
            && let Some(finding) = code.and_then(|code| self.confirmed(code)).cloned()
        {
            self.triggered_at = now;
            for_pagers.push(FindingChange {
                event: FindingEvent::Began,
                at: now,
                finding,
            });
        }
        LocalChanges {
            for_all,
            for_pagers,
        }
    }

    /// The finding with this code, if it has been reported.
    #[must_use]
    pub fn confirmed(&self, code: &str) -> Option<&FindingRecord> {
        self.open
            .iter()
            .find(|it| it.key.code == code && it.tracking.is_confirmed)
    }
}

/// A chat gets the end of a database outage from its incident, which has the counts.
#[must_use]
pub fn is_posted_by_incident(change: &FindingChange) -> bool {
    change.event == FindingEvent::Ended && change.finding.key.code == DATABASE_UNREACHABLE
}

fn evaluation(codes: &[&str]) -> Evaluation {
    let mut evaluation = Evaluation::default();
    for code in codes {
        let key = FindingKey {
            code: (*code).to_owned(),
            ..FindingKey::default()
        };
        let seen = Observation {
            level: Level::Critical,
            count: 0,
            total: 0,
            since: None,
            sources: BTreeSet::new(),
        };
        evaluation.add(key, seen);
    }
    evaluation
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::*;

    #[test]
    fn an_outage_just_after_the_start_is_not_also_reported_as_unknown_health() {
        let (mut local, mut began) = (LocalFindings::new(DateTime::UNIX_EPOCH), Vec::new());
        for second in 0..50 {
            let code = if (1..40).contains(&second) {
                DATABASE_UNREACHABLE
            } else {
                HEALTH_UNKNOWN
            };
            let now = DateTime::UNIX_EPOCH + TimeDelta::seconds(second);
            let changes = local.observe(Some(code), now, Uuid::new_v4).for_all;
            began.extend(changes.into_iter().map(|it| it.finding.key.code));
        }
        assert_eq!(began, [DATABASE_UNREACHABLE]);
    }

    #[test]
    fn the_end_of_a_database_outage_is_left_to_its_incident() {
        for (code, event, expected) in [
            (DATABASE_UNREACHABLE, FindingEvent::Ended, true),
            (DATABASE_UNREACHABLE, FindingEvent::Began, false),
            (HEALTH_UNKNOWN, FindingEvent::Ended, false),
        ] {
            let (mut records, at) = (Vec::new(), DateTime::UNIX_EPOCH);
            evaluation(&[code]).advance_members(&mut records, at, Uuid::nil);
            let finding = records.remove(0);
            let change = FindingChange { event, at, finding };
            assert_eq!(is_posted_by_incident(&change), expected);
        }
    }

    #[test]
    fn a_pager_is_triggered_every_minute_and_resolved_after_five_healthy_ones() {
        for (outage, expected) in [
            (0..2, "302 ended pager"),
            (100..110, "410 ended pager"),
            (
                0..160,
                "30 began all, 90 began pager, 150 began pager, 460 ended all",
            ),
            (400..440, "300 ended pager, 430 began all, 740 ended all"),
        ] {
            let (mut local, mut posts) = (LocalFindings::new(DateTime::UNIX_EPOCH), Vec::new());
            for second in 0..2000 {
                let code = outage.contains(&second).then_some(DATABASE_UNREACHABLE);
                let changes = local.observe(
                    code,
                    DateTime::UNIX_EPOCH + TimeDelta::seconds(second),
                    Uuid::nil,
                );
                for (to, changes) in [("all", changes.for_all), ("pager", changes.for_pagers)] {
                    let own = changes
                        .iter()
                        .filter(|it| it.finding.key.code == DATABASE_UNREACHABLE);
                    posts.extend(own.map(|it| format!("{second} {} {to}", it.event)));
                }
            }
            assert_eq!(posts.join(", "), expected, "{outage:?}");
        }
    }
}
