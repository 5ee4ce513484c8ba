//! Findings about background jobs that do not run: the collection of statistics, and pruning.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};

use crate::findings::definition::define;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_output::format;

/// Statistics are normally seconds old. Older ones make the rate rules blind.
pub(crate) const STATS_STALE_AFTER: TimeDelta = TimeDelta::minutes(5);

/// How long prunable rows may outlast `retention.keep`: enough for a weekly job.
pub(crate) const PRUNE_GRACE: Duration = Duration::from_hours(7 * 24);

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::StatsStale,
            Urgency::Warning,
            "Statistics are stale",
            "runbook.md#task-statistics-are-stale",
        )
        // After downtime, the collector needs a few minutes to catch up.
        .alert("NuncioStatsStale", 15)
        .remedy(
            "Start a process if none runs, or else migrate the database as the schema's owner.",
        ),
        define(
            FindingCode::PruneOverdue,
            Urgency::Warning,
            "Pruning is overdue",
            "runbook.md#task-retention",
        )
        .alert("NuncioPruneOverdue", 0)
        .remedy("Set `retention.prune_every`, or run `nuncio prune` daily."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    let mut all = Vec::from_iter(status.health.is_prune_overdue.then(overdue_prune));
    // A process begins to collect them when it starts.
    let first_start = status.processes.iter().map(|one| one.started_at).min();
    let expected_since = status.health.counted_until.or(first_start);
    if expected_since.is_some_and(|at| now - at > STATS_STALE_AFTER) {
        all.push(stale_stats(status.health.counted_until, now));
    }
    all
}

fn stale_stats(counted_until: Option<DateTime<Utc>>, now: DateTime<Utc>) -> HealthFinding {
    let (details, command) = match counted_until.map(|at| format::ago(at, now)) {
        Some(at) => (
            format!("Statistics were last collected at {at}. Every running process collects them."),
            Step::Workers,
        ),
        None => (
            "No statistics are collected. Run this command as the schema's owner.".to_owned(),
            Step::Migrate,
        ),
    };
    let headline = "Delivery health is unknown";
    HealthFinding::new(FindingCode::StatsStale, headline, details, command)
}

fn overdue_prune() -> HealthFinding {
    let headline = "Old notifications are not being deleted";
    let details = "Some have outlasted `retention.keep` by more than a week. Set `retention.prune_every`, or run `nuncio prune` daily. Both keep those whose events still wait.";
    HealthFinding::new(
        FindingCode::PruneOverdue,
        headline,
        details,
        Step::PreviewPrune,
    )
}
