//! The guarantees of each channel, which depend on its policy and its provider's capabilities.

use std::collections::BTreeSet;

use nuncio::domain::evidence::gap::FENCE;
use nuncio::domain::message::identity::send_key;
use nuncio::domain::phase::Phase;
use serde::{Deserialize, Serialize};

use crate::action::Action;
use crate::harness::{Audit, Config, World};
use crate::load::{CHANNELS, is_undated};
use crate::saved::Violation;
use crate::schedule::Schedule;

/// The limit for a debug-build worker with 64 concurrent requests and a few hundred rows.
const MAX_MEMORY: u64 = 150 * 1024 * 1024;
/// The limit for all logs of a round. It allows a line per message and fault, but not a logging loop.
const MAX_LOG_BYTES: u64 = 5 * 1024 * 1024;

/// The end of the history line with which a later listing counts a second copy.
const LISTED_LATE: &str = "from a gap in the ledger: a possible duplicate";

/// The judge's whole input, which a failed round saves.
#[derive(Serialize, Deserialize)]
pub struct ScheduleHistory {
    schedule: String,
    notifications: Vec<Notification>,
}

/// What the ledger and the provider have of one notification.
#[derive(Debug, Serialize, Deserialize)]
struct Notification {
    channel: String,
    key: String,
    phase: Phase,
    attempt: i32,
    generation: i32,
    doubt_cause: Option<String>,
    /// The copies that a worker could have prevented: see [`Audit::preventable`].
    sent: u64,
    /// The other copies, from requests after their lease.
    excused: u64,
    history: Vec<String>,
}

impl Notification {
    /// Whether it has no timestamp, and was counted because a later listing showed its copy from the gap. The log lags, so
    /// the first listing can lack that.
    fn is_listed_late(&self) -> bool {
        is_undated(&self.key) && self.history.iter().any(|line| line.ends_with(LISTED_LATE))
    }
}

impl ScheduleHistory {
    /// Call it once all rows are final or parked.
    pub async fn read(world: &World, schedule: &Schedule, audit: &Audit) -> Self {
        let counts = world.sandbox.counts().await;
        let mut notifications = Vec::new();
        for row in world.rows().await {
            let copies: u64 = (1..=row.generation.unsigned_abs())
                .filter_map(|generation| {
                    let key = send_key(&row.channel, &row.key, generation);
                    counts.get(&key.to_string())
                })
                .sum();
            let sent = audit.preventable(row.id, copies);
            let history = world.history(&row.channel, &row.key).await;
            notifications.push(Notification {
                channel: row.channel,
                key: row.key,
                phase: row.phase,
                attempt: row.attempt,
                generation: row.generation,
                doubt_cause: row.doubt_cause,
                sent,
                excused: copies - sent,
                history: history
                    .iter()
                    .map(|it| format!("attempt {} {}: {}", it.attempt, it.event, it.detail))
                    .collect(),
            });
        }
        Self {
            schedule: schedule.to_string(),
            notifications,
        }
    }

    /// See [`Audit::listed_late`].
    pub fn listed_late(&self) -> BTreeSet<String> {
        let late = self.notifications.iter().filter(|it| it.is_listed_late());
        late.map(|it| it.key.clone()).collect()
    }

    pub fn violations(&self) -> Vec<Violation> {
        let schedule: Schedule = self.schedule.parse().expect("a printed schedule is valid");
        let no_worker_lost =
            !schedule.does(|action| matches!(action, Action::Kill(_) | Action::Stop(_)));
        let no_write_lost = !schedule.does(Action::loses_writes);
        let exact = no_worker_lost && no_write_lost && !schedule.setup.storm;
        // The race window is microseconds wide. A worker that skipped its lease check would hit it often.
        let excused: u64 = self.notifications.iter().map(|row| row.excused).sum();
        let found = self.notifications.iter().filter_map(|row| {
            let in_gap = !no_write_lost && row.attempt >= FENCE;
            let is_inexact = exact && (row.sent != 1 || row.phase != Phase::Sent);
            let is_late = excused > 1 && row.excused > 0;
            let rule = violated_guarantee(row, schedule.setup.unclassified, in_gap)
                .or(is_inexact.then_some("exactly once, when only Postgres or RabbitMQ failed"))
                .or(is_late.then_some("no request after its lease"))?;
            Some(Violation {
                rule: rule.to_owned(),
                evidence: format!("{row:#?}"),
            })
        });
        found.collect()
    }
}

/// Asserts that every message became a row, and that every queue is still consumed.
pub async fn assert_all_consumed(world: &World, config: &Config, messages: usize) {
    assert_eq!(
        world.rows().await.len(),
        messages,
        "as many rows as notifications"
    );
    assert!(
        world.quarantine().await.is_empty(),
        "no message is quarantined"
    );
    for channel in CHANNELS {
        // A poll may land while a worker resubscribes because another has left. These retries finish long before a
        // lost consumer would reconnect.
        let mut polls = 10;
        while world.broker.ready(&config.queue(channel)).await.1 == 0 {
            polls -= 1;
            assert!(polls > 0, "{channel} has a consumer at the end");
        }
    }
}

fn violated_guarantee(
    row: &Notification,
    has_unclassified: bool,
    in_gap: bool,
) -> Option<&'static str> {
    let sent = row.sent - u64::from(row.sent > 1 && row.is_listed_late());
    let is_sent = row.phase == Phase::Sent;
    // After an unclassified response, only a spare may resend without evidence, and these channels have none.
    let unclassified = row.doubt_cause.as_deref() == Some("unintelligible");
    match &*row.channel {
        // At-most-once without evidence: sent, or parked for an operator.
        "amo" if sent > 1 => Some("at most once"),
        "amo" if !is_sent && row.phase != Phase::Parked => Some("sent or parked"),
        "alo" if row.phase == Phase::Parked && unclassified => None,
        "alo" if sent == 0 => Some("at least once"),
        "alo" if !is_sent => Some("sent"),
        // It may have been sent in the gap under any send key, so an empty log does not prove that it was not.
        "amo-full" if in_gap && sent == 0 && row.phase == Phase::Parked => None,
        // Otherwise doubt always ends by evidence.
        "amo-full" | "alo-log" if sent != 1 => Some("exactly once, given provider evidence"),
        "amo-full" | "alo-log" if !is_sent => Some("sent"),
        // For the same reason at-least-once resends it, under a new key.
        "alo-log" if in_gap && row.generation == 2 => None,
        // Reusing the key of a request with an unclassified response would only repeat that response.
        _ if row.generation != 1 && !has_unclassified => Some("one send key"),
        _ => None,
    }
}

/// Checks the largest worker's memory and the total log size.
pub fn assert_bounded_resources(world: &World, largest: u64) {
    assert!(
        largest < MAX_MEMORY,
        "a worker has {largest} bytes in memory"
    );
    let logged = world.log_bytes();
    assert!(
        logged < MAX_LOG_BYTES,
        "the programs have logged {logged} bytes"
    );
}

#[test]
fn a_second_copy_is_allowed_only_without_a_timestamp_and_if_a_listing_has_counted_it() {
    for channel in ["amo", "amo-full", "alo-log"] {
        for (key, is_counted, sent, is_allowed) in [
            ("order-2", true, 2, true),
            ("order-2", true, 1, true),
            ("order-2", true, 3, false),
            ("order-2", false, 2, false),
            ("order-1", true, 2, false),
        ] {
            let row = Notification {
                channel: channel.to_owned(),
                key: key.to_owned(),
                phase: Phase::Sent,
                attempt: 1,
                generation: 1,
                doubt_cause: None,
                sent,
                excused: 0,
                history: Vec::from_iter(is_counted.then(|| LISTED_LATE.to_owned())),
            };
            let violation = violated_guarantee(&row, false, false);
            assert_eq!(violation.is_none(), is_allowed, "{row:?}");
        }
    }
}
