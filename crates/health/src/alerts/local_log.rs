//! The log of the changes that a process cannot store. It has a copy of each change for each destination that gets it.

use std::collections::BTreeSet;
use std::time::Duration;

use chrono::{DateTime, Utc};
use uuid::Uuid;

use crate::lifecycle::local::{LocalChanges, REPEAT_AFTER, is_posted_by_incident};
use nuncio_config::AlertsConfig;
use nuncio_domain::health::alert::{AlertQueue, MAX_ALERT_AGE};
use nuncio_domain::health::history::{FindingChange, FindingEvent};
use nuncio_ledger::incident::alerts::{ClaimedAlert, DueAlert, LoggedChange};
use nuncio_runtime::lock::Mutex;

pub struct LocalLog {
    /// The name of this process's machine.
    pub(super) host: String,
    /// Oldest first. An entry is removed once it is posted or has expired.
    entries: Mutex<Vec<LocalEntry>>,
}

struct LocalEntry {
    id: Uuid,
    destination: String,
    change: FindingChange,
    attempts: u32,
    due_at: DateTime<Utc>,
    expires_at: DateTime<Utc>,
}

impl LocalLog {
    pub fn new(host: String) -> Self {
        Self {
            host,
            entries: Mutex::new(Vec::new()),
        }
    }

    pub fn append(&self, changes: &LocalChanges, destinations: &[AlertsConfig]) {
        for alerts in destinations {
            let is_chat = alerts.queue.by_incident && !alerts.is_pager();
            for change in &changes.for_all {
                if !is_chat || !is_posted_by_incident(change) {
                    self.push(&alerts.queue, change, MAX_ALERT_AGE);
                }
            }
            for change in changes.for_pagers.iter().filter(|_| alerts.is_pager()) {
                // A beginning is a repeated trigger, which the next one replaces.
                let max_age = if change.event == FindingEvent::Began {
                    REPEAT_AFTER
                } else {
                    MAX_ALERT_AGE
                };
                self.push(&alerts.queue, change, max_age);
            }
        }
    }

    fn push(&self, queue: &AlertQueue, change: &FindingChange, max_age: Duration) {
        self.entries.lock().push(LocalEntry {
            id: Uuid::new_v4(),
            destination: queue.name.clone(),
            change: change.clone(),
            attempts: 0,
            due_at: DateTime::<Utc>::MIN_UTC,
            expires_at: change.at + max_age,
        });
    }

    /// Chooses as the ledger does. An entry's subject is its code, because all outages share one alert at a pager.
    pub(super) fn due(&self, queues: &[&AlertQueue], now: DateTime<Utc>) -> Vec<DueAlert> {
        let mut entries = self.entries.lock();
        entries.retain(|it| now < it.expires_at);
        let due = queues.iter().filter_map(|queue| {
            let mut codes = BTreeSet::new();
            let entry = entries
                .iter()
                .filter(|it| {
                    it.destination == queue.name && codes.insert(it.change.finding.key.code.clone())
                })
                .filter(|it| it.due_at <= now)
                .min_by_key(|it| it.attempts)?;
            Some(DueAlert {
                destination: queue.name.clone(),
                id: entry.id,
                changed_at: entry.change.at,
            })
        });
        due.collect()
    }

    /// It needs no lease, because a destination makes one post at a time.
    pub(super) fn claim(&self, due: &DueAlert) -> Option<ClaimedAlert> {
        let mut entries = self.entries.lock();
        let entry = entries.iter_mut().find(|it| it.id == due.id)?;
        entry.attempts += 1;
        Some(ClaimedAlert {
            change: LoggedChange::Finding(Box::new(entry.change.clone())),
            attempts: entry.attempts,
        })
    }

    pub(super) fn finish(&self, due: &DueAlert, retry_in: Option<Duration>, now: DateTime<Utc>) {
        let mut entries = self.entries.lock();
        let Some(pause) = retry_in else {
            entries.retain(|it| it.id != due.id);
            return;
        };
        if let Some(entry) = entries.iter_mut().find(|it| it.id == due.id) {
            // A longer pause would delay the trigger that waits behind this entry.
            entry.due_at = now + pause.min(REPEAT_AFTER);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lifecycle::local::LocalFindings;
    use nuncio_domain::health::Level;

    #[test]
    fn a_refused_entry_holds_back_only_its_own_code_and_is_retried_within_a_minute() {
        let at = |second| DateTime::UNIX_EPOCH + Duration::from_secs(second);
        let queue = AlertQueue {
            name: "pagerduty 1".into(),
            by_incident: true,
            level: Level::Critical,
        };
        // The ends of the two alerts that a process may have left open before its start.
        let mut findings = LocalFindings::new(at(0));
        findings.observe(None, at(0), Uuid::nil);
        let ends = findings.observe(None, at(300), Uuid::nil).for_pagers;
        let log = LocalLog::new(String::new());
        let later = FindingChange {
            event: FindingEvent::Began,
            ..ends[0].clone()
        };
        for change in [&ends[0], &later, &ends[1]] {
            log.push(&queue, change, MAX_ALERT_AGE);
        }
        for (second, is_refused, expected) in [
            (300, true, "database_unreachable ended 1"),
            (301, false, "health_unknown ended 1"),
            (359, false, ""),
            (360, false, "database_unreachable ended 2"),
            (361, true, "database_unreachable began 1"),
            (3900, false, ""),
        ] {
            let post = log.due(&[&queue], at(second)).pop().map(|due| {
                let ClaimedAlert {
                    change: LoggedChange::Finding(change),
                    attempts,
                } = log.claim(&due).unwrap()
                else {
                    panic!("an incident");
                };
                log.finish(
                    &due,
                    is_refused.then_some(Duration::from_mins(5)),
                    at(second),
                );
                format!("{} {} {attempts}", change.finding.key.code, change.event)
            });
            assert_eq!(post.unwrap_or_default(), expected, "{second}");
        }
    }
}
