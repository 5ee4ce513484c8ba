//! The balance and its findings, on generated days.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use fastrand::Rng;

use super::StatusSnapshot;
use super::balance::Balance;
use crate::next_step::posted_command;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode::{self, Dropped, Overdue, Unsent};
use nuncio_domain::health::balance::{ChannelOutcomes, FinalGroup};
use nuncio_domain::health::cohort::Cohort;
use nuncio_domain::health::outbox::{OutboxStatus, RelayReport, WaitingRows};
use nuncio_domain::health::paced::PacedBacklog;
use nuncio_domain::phase::Phase::{
    self, Cancelled, Expired, Failed, Sent, Superseded, Suppressed, Unconfirmed,
};
use nuncio_domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};
use nuncio_engine::broker::queue_depth::QueueDepth;
use nuncio_ledger::operator::pauses::{Pause, PauseTarget};
use nuncio_ledger::process::processes::ProcessRecord;
use nuncio_ledger::quarantine::review::HeldMessages;
use nuncio_ledger::query::stuck::StuckGroup;
use nuncio_ledger::traffic::channel_stats::ChannelCounts;
use nuncio_ledger::unsent::missing_template::MissingTemplate;
use nuncio_ops::queues::ChannelQueues;

const NOW: DateTime<Utc> = DateTime::UNIX_EPOCH;

type Outcome = (Phase, &'static str);

const INTENDED: [Outcome; 8] = [
    (Cancelled, "cancelled"),
    (Superseded, "superseded"),
    (Suppressed, "suppressed"),
    (Suppressed, "opted_out"),
    (Suppressed, "21610"),
    (Suppressed, "same_text"),
    (Suppressed, "not_in_only_to"),
    (Unconfirmed, "closed"),
];
const LIMITS: [Outcome; 2] = [
    (Suppressed, "over_recipient_limit"),
    (Suppressed, "outside_regions"),
];
const LOSSES: [Outcome; 3] = [
    (Failed, "attempts_exhausted"),
    (Expired, "expired"),
    (Unconfirmed, "unconfirmed"),
];
const REFUSALS: [Outcome; 2] = [(Failed, "21211"), (Failed, "refused")];

/// A day of the channel `sms`, with a running worker.
struct Day {
    status: StatusSnapshot,
    names: ConfiguredNames,
}

impl Day {
    fn new(policy: Policy, per_minute: u64) -> Self {
        let mut status = StatusSnapshot::default();
        (status.health.now, status.health.counted_until) = (Some(NOW), Some(NOW));
        status.health.outcomes.push(ChannelOutcomes {
            channel: "sms".into(),
            policy,
            ignores_suppression: false,
            has_lossy_limits: policy == Policy::AtLeastOnce,
            groups: Vec::new(),
            totals: Default::default(),
            peak_hour: 0,
            locked_out: 0,
            route_refusals: 0,
        });
        let minutes = (1..5).filter(|_| per_minute > 0);
        status.health.cohorts.extend(minutes.map(|age| Cohort {
            start: NOW - TimeDelta::minutes(age),
            channel: "sms".into(),
            provider: "gateway".into(),
            sent: per_minute,
            ..Cohort::default()
        }));
        status.channels.push(ChannelCounts {
            channel: "sms".into(),
            ..ChannelCounts::default()
        });
        status.processes.push(ProcessRecord {
            roles: "worker".into(),
            ..ProcessRecord::default()
        });
        let queue = QueueDepth {
            channel: "sms".into(),
            queue: "nuncio.sms".into(),
            messages: 0,
            consumers: 1,
        };
        status.queues.queues.push(ChannelQueues {
            own: queue.clone(),
            is_missing: false,
            dead: Some(queue),
            skip_dead_until: None,
            expires_after: None,
        });
        let names = ConfiguredNames::of_sms(&[("sms", &["gateway"], "")]);
        Self { status, names }
    }

    fn set_rate(&mut self, rate: Option<&str>) {
        let gateway = self.names.providers.get_mut("gateway").expect("configured");
        gateway.rate = rate.and_then(|rate| rate.parse().ok());
    }

    /// Spreads `count` final notifications over these outcomes.
    fn end(&mut self, rng: &mut Rng, outcomes: &[Outcome], mut count: u64) {
        for (index, (phase, cause)) in outcomes.iter().enumerate() {
            let part = if index + 1 == outcomes.len() {
                count
            } else {
                rng.u64(..=count)
            };
            count -= part;
            let groups = &mut self.status.health.outcomes[0].groups;
            groups.extend((part > 0).then(|| FinalGroup {
                phase: *phase,
                cause: (*cause).to_owned(),
                count: part,
            }));
        }
    }

    fn queue(&mut self, depth: u64) {
        self.status.queues.queues[0].own.messages = depth as u32;
    }

    /// Adds `count` messages that wait too long, in one of ten ways.
    fn delay(&mut self, way: u8, count: u64, per_minute: u64) -> u64 {
        let (status, rows) = (&mut self.status, count.cast_signed());
        let (counts, earlier) = (&mut status.channels[0], NOW - TimeDelta::minutes(6));
        match way {
            0 => (counts.waiting, counts.waiting_since) = (rows, Some(earlier)),
            1 => (counts.retrying, counts.later) = (rows, counts.later + rows),
            2 => (counts.in_doubt, counts.doubt_since) = (rows, Some(earlier)),
            3 => {
                counts.parked = rows;
                status.stuck.push(StuckGroup {
                    channel: "sms".into(),
                    provider: "gateway".into(),
                    cause: "timeout".into(),
                    parked: rows,
                    waiting: 0,
                    past_lease: 0,
                    oldest: earlier,
                    now: NOW,
                });
            }
            4 => status.queues.queues[0].dead.as_mut().unwrap().messages = count as u32,
            5 => status.quarantined.push(HeldMessages {
                invalid: 0,
                recent_invalid: 0,
                queue: "nuncio.sms".into(),
                count: rows,
                last_at: NOW - TimeDelta::days(3),
                reason: "not_json".into(),
                now: NOW,
            }),
            6 => status.health.outboxes.push(OutboxStatus {
                reports: vec![RelayReport {
                    waiting: Some(WaitingRows {
                        count,
                        oldest: Duration::from_mins(6),
                    }),
                    ..RelayReport::default()
                }],
                ..OutboxStatus::default()
            }),
            7 => {
                (counts.waiting, counts.waiting_since) = (rows, Some(NOW));
                status.outages.pauses.push(Pause {
                    category_change: None,
                    part: PauseTarget::Channel,
                    name: "sms".into(),
                    since: NOW,
                    until: None,
                    by: "ann".into(),
                    reason: "ticket 7".into(),
                    now: NOW,
                });
            }
            8 => {
                counts.later += rows;
                status.missing_templates.push(MissingTemplate {
                    channel: "sms".into(),
                    provider: "gateway".into(),
                    rows,
                    since: NOW,
                    key: "order/42".into(),
                    now: NOW,
                });
            }
            _ => {
                self.queue(count + 6 * per_minute);
                return count + 6 * per_minute;
            }
        }
        count
    }

    /// The codes of its findings, and the sum of its balances in the order of the classes.
    fn assess(&self) -> (Vec<FindingCode>, [u64; 5]) {
        let findings = self.status.findings(&self.names);
        let balances = self.status.balances(&self.names, &findings);
        let classes: [fn(&Balance) -> u64; 5] = [
            |one| one.sent,
            |one| one.stopped,
            |one| one.waiting_on_time,
            |one| one.waiting_too_long,
            |one| one.lost,
        ];
        let sums = classes.map(|class| balances.iter().map(class).sum());
        (findings.iter().map(|one| one.code).collect(), sums)
    }
}

/// From 0 to `max`, and as often small as large.
fn some(rng: &mut Rng, max: u64) -> u64 {
    ((max + 2) as f64).powf(rng.f64()) as u64 - 1
}

#[test]
fn every_message_is_in_one_class_and_only_a_healthy_day_has_no_finding() {
    let (mut healthy, mut lossy) = (0, 0);
    for seed in 0..5000 {
        let rng = &mut Rng::with_seed(seed);
        let volume = 10 + some(rng, 999_990);
        let (policy, per_minute) = (Policy::ALL[rng.usize(..2)], volume.div_ceil(1440));
        let mut day = Day::new(policy, per_minute);
        let mut sometimes = |max| if rng.bool() { some(rng, max) } else { 0 };
        let [stopped, limited, lost, refused] = [volume; 4].map(&mut sometimes);
        let (scheduled, peak) = (sometimes(9999), sometimes(lost));
        let sent = volume.saturating_sub(lost + refused);
        day.end(rng, &[(Sent, "sent"), (Sent, "30005")], sent);
        day.end(rng, &INTENDED, stopped);
        let foreign = if rng.bool() {
            limited
        } else {
            rng.u64(..=limited)
        };
        day.end(rng, &LIMITS[..1], limited - foreign);
        day.end(rng, &LIMITS[1..], foreign);
        day.end(rng, &LOSSES, lost);
        day.end(rng, &REFUSALS, refused);
        day.status.health.outcomes[0].peak_hour = peak;
        day.status.channels[0].later = scheduled.cast_signed();
        let (mut young, mut late) = (0, 0);
        if rng.u8(..3) == 0 {
            let count = 1 + some(rng, 9999);
            late = day.delay(rng.u8(..10), count, per_minute);
        } else {
            young = some(rng, 5 * per_minute);
            day.queue(young);
        }

        let (codes, classes) = day.assess();
        let dropped = if policy == AtLeastOnce { limited } else { 0 };
        let all_lost = lost + refused + dropped;
        let expected = [
            sent,
            stopped + limited - dropped,
            scheduled + young,
            late,
            all_lost,
        ];
        assert_eq!(classes, expected, "seed {seed}");
        let reaches = |count, percent| count >= 3 && count * 100 >= (sent + all_lost) * percent;
        let is_lossy = reaches(lost, 1)
            || (refused >= 5 && reaches(refused, 10))
            || (foreign >= 5 && foreign * 10 >= sent + lost + refused + dropped.max(foreign))
            || dropped > foreign
            || (policy == AtLeastOnce && peak >= 10);
        let is_loss = |code: &FindingCode| [Unsent, Dropped].contains(code);
        let has_loss = codes.iter().any(is_loss);
        assert_eq!(has_loss, is_lossy, "seed {seed}: {codes:?}");
        assert_eq!(
            !codes.iter().all(is_loss),
            late > 0,
            "seed {seed}: {codes:?}"
        );
        healthy += u32::from(codes.is_empty());
        lossy += u32::from(is_lossy);
    }
    assert!(healthy > 500 && lossy > 500, "{healthy} {lossy}");
}

#[test]
fn losses_are_reported_from_their_thresholds() {
    let (expired, refused) = (LOSSES[1], REFUSALS[0]);
    for (policy, sent, outcome, count, peak, expected) in [
        (AtMostOnce, 0, expired, 2, 0, None),
        (AtMostOnce, 297, expired, 3, 0, Some(Unsent)),
        (AtMostOnce, 298, expired, 3, 0, None),
        (AtMostOnce, 100_000, expired, 900, 900, None),
        (AtLeastOnce, 100_000, expired, 900, 10, Some(Unsent)),
        (AtLeastOnce, 100_000, expired, 200, 9, None),
        (AtLeastOnce, 150, refused, 100, 0, Some(Unsent)),
        (AtLeastOnce, 900, refused, 100, 0, Some(Unsent)),
        (AtLeastOnce, 901, refused, 100, 0, None),
        (AtLeastOnce, 100_000, LIMITS[0], 1, 0, Some(Dropped)),
        (AtLeastOnce, 0, refused, 4, 0, None),
        (AtLeastOnce, 0, LIMITS[1], 4, 0, None),
        (AtLeastOnce, 45, LIMITS[1], 5, 0, Some(Dropped)),
        (AtLeastOnce, 46, LIMITS[1], 5, 0, None),
        (AtMostOnce, 45, LIMITS[1], 5, 0, Some(Dropped)),
        (AtMostOnce, 46, LIMITS[1], 5, 0, None),
        (
            AtMostOnce,
            0,
            (Suppressed, "blocked_range"),
            1,
            0,
            Some(Dropped),
        ),
        // No rule lists this cause as intended.
        (
            AtMostOnce,
            0,
            (Suppressed, "over_budget"),
            3,
            0,
            Some(Unsent),
        ),
    ] {
        let (mut day, rng) = (Day::new(policy, 0), &mut Rng::with_seed(0));
        day.end(rng, &[(Sent, "sent")], sent);
        day.end(rng, &[outcome], count);
        day.status.health.outcomes[0].peak_hour = peak;
        let case = format!("{policy} {sent} {outcome:?} {count}");
        assert_eq!(day.assess().0, Vec::from_iter(expected), "{case}");
    }
}

#[test]
fn a_queue_is_overdue_by_its_estimated_wait_and_the_finding_names_what_holds_it() {
    for (depth, per_minute, rate, learned, expected) in [
        (600, 120, None, None, None),
        (6400, 120, None, None, Some("providers cannot keep up")),
        (6400, 120, None, Some(2.0), Some("slowed to 2.0 a second")),
        (6400, 120, Some("2/s"), None, None),
        (6400, 60, Some("1/s"), None, Some("is at its `rate` of 1/s")),
        (6400, 60, Some("9/s"), Some(1.0), Some("slowed to 1.0")),
        (1, 0, None, None, Some("nothing has been taken or sent")),
    ] {
        let mut day = Day::new(AtLeastOnce, per_minute);
        day.queue(depth);
        day.set_rate(rate);
        let learned = learned.map(|rate| ("gateway".to_owned(), rate));
        day.status.health.learned_rates.extend(learned);
        let findings = day.status.findings(&day.names);
        match (&findings[..], expected) {
            ([], None) => {}
            ([one], Some(text)) if one.details.to_string().contains(text) => {
                assert_eq!((one.code, one.count), (Overdue, depth));
            }
            (_, _) => panic!("{depth} at {per_minute}: {findings:#?}"),
        }
    }
}

#[test]
fn a_paced_queue_is_overdue_once_the_channel_has_been_at_its_rate_for_an_hour() {
    for (minutes, depth, expected) in [(30, 6400, None), (60, 6400, Some(Overdue)), (60, 600, None)]
    {
        let mut day = Day::new(AtLeastOnce, 120);
        day.queue(depth);
        day.set_rate(Some("2/s"));
        let recent = day.status.health.cohorts[0].clone();
        day.status
            .health
            .cohorts
            .extend((5..minutes).map(|age| Cohort {
                start: NOW - TimeDelta::minutes(age),
                ..recent.clone()
            }));
        assert_eq!(
            day.assess().0,
            Vec::from_iter(expected),
            "{minutes} {depth}"
        );
    }
}

#[test]
fn a_queue_whose_rate_is_not_measured_yet_is_on_time_while_its_consumer_works() {
    let mut day = Day::new(AtLeastOnce, 5);
    day.queue(6400);
    day.status.health.cohorts.truncate(1);
    assert_eq!(day.assess(), (vec![], [0, 0, 6400, 0, 0]));
}

#[test]
fn statistics_that_were_never_collected_are_not_an_all_clear() {
    let mut day = Day::new(AtLeastOnce, 0);
    day.status.health.counted_until = None;
    assert_eq!(day.assess().0, []);
    day.status.processes[0].started_at = NOW - TimeDelta::minutes(6);
    assert_eq!(day.assess().0, [FindingCode::StatsStale]);
}

#[test]
fn only_a_campaign_that_keeps_pace_may_wait_for_hours() {
    for (purpose, per_minute, minutes, expected) in [
        ("'marketing'", 30, 600, false),
        ("'marketing'", 5, 6, true),
        ("'marketing'", 0, 6, true),
        ("false", 30, 59, false),
        ("false", 30, 61, true),
    ] {
        let mut status = Day::new(AtMostOnce, per_minute).status;
        let names =
            ConfiguredNames::of_sms(&[("sms", &["gateway"], &format!("purpose = {purpose}"))]);
        status.channels[0].waiting = 9000;
        status.channels[0].waiting_since = Some(NOW - TimeDelta::minutes(minutes));
        status.health.paced.push(PacedBacklog {
            channel: "sms".into(),
            units_each: 2.0,
            per_second: 1.0,
            ..PacedBacklog::default()
        });
        let is_overdue = status.findings(&names).iter().any(|it| it.code == Overdue);
        assert_eq!(is_overdue, expected, "{purpose} {per_minute} {minutes}");
    }
}

#[test]
fn a_campaign_that_bounces_is_to_be_paused_while_more_of_it_waits() {
    for (purpose, in_ledger, in_queue, expected) in [
        (
            "'marketing'",
            1,
            0,
            "nuncio pause --channel sms --reason bounces",
        ),
        ("'marketing'", 0, 1, "nuncio pause"),
        ("'marketing'", 0, 0, "nuncio list"),
        ("false", 1, 1, "nuncio list"),
    ] {
        let mut day = Day::new(AtMostOnce, 500);
        let names =
            ConfiguredNames::of_sms(&[("sms", &["gateway"], &format!("purpose = {purpose}"))]);
        day.queue(in_queue);
        day.status.channels[0].waiting = in_ledger;
        for cohort in &mut day.status.health.cohorts {
            (cohort.reported, cohort.delivered, cohort.bounced) = (500, 400, 100);
        }
        let findings = day.status.findings(&names);
        let bounces = findings.iter().find(|it| it.code == FindingCode::Bounces);
        let mut at_domain = bounces.expect("a finding").clone();
        at_domain.domain = Some("example.org".into());
        assert_eq!(
            posted_command(&at_domain).is_some(),
            expected.contains("pause")
        );
        let posted = bounces.and_then(posted_command).expect("a step");
        let command = crate::step::Step::from(posted).to_string();
        assert!(command.starts_with(expected), "{purpose}: {command}");
    }
}
