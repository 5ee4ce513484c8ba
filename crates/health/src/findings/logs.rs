//! Findings about providers' logs: those that cannot be searched, and those that differ from the ledger.

use chrono::{DateTime, TimeDelta, Utc};

use crate::findings::backlog::overdue::OVERDUE_AFTER;
use crate::findings::definition::define;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::status::health::HealthData;
use crate::step::{Since, Step};
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::reconciliation::Reconciliation;
use nuncio_domain::health::FindingCode;
use nuncio_ledger::doubt::evidence::EvidenceStatus;
use nuncio_ledger::doubt::log_controls::MissingControl;
use nuncio_output::format::{self, number};

/// How long a reconciliation's discrepancies are reported, unless a later run covers them.
const DISCREPANCY_WINDOW: TimeDelta = TimeDelta::hours(24);

/// A continuous reconciliation is stale after this many intervals without a result.
const MISSED_RUNS: u64 = 3;

/// Allows for a deployment and a slow listing when the interval is short.
const MIN_STALE: TimeDelta = TimeDelta::minutes(15);

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::BrokenGuarantee,
            Urgency::Critical,
            "Messages recorded as not sent were sent",
            "runbook.md#task-the-log-or-the-bill-differs-from-the-ledger",
        )
        .acknowledgeable()
        .alert("NuncioBrokenGuarantee", 0)
        .remedy("Correct the response rule that took these messages as not sent by {provider}, or report a bug if the provider is built in, unless a restore lost an operator's resend of them."),
        define(
            FindingCode::LogUnreliable,
            Urgency::Critical,
            "A log lacks accepted messages",
            "runbook.md#task-a-log-does-not-show-accepted-messages",
        )
        .alert("NuncioLogUnreliable", 0)
        .remedy("Point the lookup of {provider} at the account that sends, or correct its `settle` or `retention`."),
        define(
            FindingCode::LogDiscrepancies,
            Urgency::Warning,
            "A log differs from the ledger",
            "runbook.md#task-the-log-or-the-bill-differs-from-the-ledger",
        )
        .acknowledgeable()
        .alert("NuncioLogDiscrepancies", 0)
        .remedy("Find the cause of each difference; if messages are only in the log, add your other applications' senders to `other_senders` of {provider}, or else replace its key."),
        define(
            FindingCode::ReconcileStale,
            Urgency::Warning,
            "Reconciliation is overdue",
            "runbook.md#task-continuous-reconciliation-is-failing",
        )
        // The first run can take a while.
        .alert("NuncioReconciliationFailing", 30)
        .remedy("Start a process that has the role `resolver`, and `reconcile_every` for {provider}."),
        define(
            FindingCode::ReconcileIncomplete,
            Urgency::Warning,
            "Reconciliation is incomplete",
            "runbook.md#task-continuous-reconciliation-is-failing",
        )
        // The next run repeats a failed one.
        .alert("NuncioReconciliationFailing", 30)
        .remedy("Remove the obstacle that the reconciliation reports, usually by letting the credentials of {provider} read its log."),
        define(
            FindingCode::LookupsFailing,
            Urgency::Warning,
            "A log cannot be searched",
            "runbook.md#task-why-is-it-still-in-doubt",
        )
        .alert("NuncioLookupsFailing", 5)
        .remedy("Let the credentials of {provider} read its log, or wait if it has an outage."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    let health = &status.health;
    let mut all = Vec::from_iter(health.evidence.iter().filter_map(failing_lookups));
    all.extend(health.missing_controls.iter().map(unreliable_log));
    let running = status.processes.iter().filter(|one| one.is_running());
    let running_since = running.map(|one| one.started_at).min();
    for provider in names.providers.keys() {
        let acknowledged_at = |code| health.acknowledged_at(code, None, Some(provider));
        let history = history_of(health, names, provider, running_since);
        all.extend(history.findings(provider, now, acknowledged_at));
    }
    all
}

/// One provider's reconciliations.
#[derive(Clone, Copy, Debug, Default)]
struct ReconciliationHistory<'a> {
    /// It has `reconcile_every`.
    is_continuous: bool,
    /// When the oldest running process started. The first continuous run is expected from then on.
    running_since: Option<DateTime<Utc>>,
    /// Its last result.
    last: Option<&'a Reconciliation>,
    /// Its last continuous result. A manual run may cover any period, and says nothing about those.
    continuous: Option<&'a Reconciliation>,
    /// Its last result with a broken guarantee, if that is recent.
    contradicted: Option<&'a Reconciliation>,
    /// Its last result with other discrepancies that no later run has covered.
    unresolved: Option<&'a Reconciliation>,
}

fn history_of<'a>(
    health: &'a HealthData,
    names: &ConfiguredNames,
    provider: &str,
    running_since: Option<DateTime<Utc>>,
) -> ReconciliationHistory<'a> {
    let is_for_provider = |run: &&Reconciliation| run.provider == provider;
    let settings = names.providers.get(provider);
    ReconciliationHistory {
        is_continuous: settings.is_some_and(|it| it.reconcile.is_some()),
        running_since,
        last: health.reconciliations.iter().find(is_for_provider),
        continuous: health.continuous.iter().find(is_for_provider),
        contradicted: health.contradictions.iter().find(is_for_provider),
        unresolved: health.unresolved.iter().find(is_for_provider),
    }
}

impl ReconciliationHistory<'_> {
    fn findings(
        self,
        provider: &str,
        now: DateTime<Utc>,
        acknowledged_at: impl Fn(FindingCode) -> Option<DateTime<Utc>>,
    ) -> Vec<HealthFinding> {
        let mut all = Vec::new();
        let mut add =
            |code, run: Option<&Reconciliation>, count, headline: String, details: &str| {
                if run.is_none_or(|run| Some(newest_affected(code, run)) > acknowledged_at(code)) {
                    let finding = run_finding(code, provider, run, headline, details, now);
                    all.push(HealthFinding { count, ..finding });
                }
            };
        if let Some(run) = self.contradicted {
            let count = run.counts.contradicted;
            let headline = format!(
                "{} recorded as not sent, but sent by {provider}",
                number(count)
            );
            let details =
                "They are in the provider's log, so a retry or a resend may have duplicated them.";
            add(
                FindingCode::BrokenGuarantee,
                Some(run),
                count,
                headline,
                details,
            );
        }
        let differing = self.unresolved.into_iter().chain(self.last).find(|run| {
            run.counts.discrepancies() > run.counts.contradicted
                && now - run.finished_at < DISCREPANCY_WINDOW
        });
        if let Some(run @ Reconciliation { counts, .. }) = differing {
            let count = counts.discrepancies() - counts.contradicted;
            let headline = format!("{} unexplained in the log of {provider}", number(count));
            let details = format!(
                "Only in the log: {}. Uncounted copies: {}. Sent, but not in the log: {}. With more segments: {}.",
                number(counts.only_in_log),
                number(counts.uncounted_copies),
                number(counts.missing),
                number(counts.extra_segments)
            );
            add(
                FindingCode::LogDiscrepancies,
                Some(run),
                count,
                headline,
                &details,
            );
        }
        if !self.is_continuous {
            return all;
        }
        let is_stale = match self.continuous {
            Some(last) => is_overdue(last, now),
            None => self.running_since.is_some_and(|at| now - at > MIN_STALE),
        };
        if is_stale {
            let headline = format!("Reconciliation of {provider} is overdue");
            let details = "It needs a process with the role `resolver`.";
            add(
                FindingCode::ReconcileStale,
                self.continuous,
                0,
                headline,
                details,
            );
        } else if let Some(limitation) = self.continuous.and_then(Reconciliation::limitation) {
            let headline = format!("Reconciliation of {provider} is incomplete");
            add(
                FindingCode::ReconcileIncomplete,
                self.continuous,
                limitation.messages,
                headline,
                &limitation.detail,
            );
        }
        all
    }
}

/// A finding that rests on this result. Its step repeats the run.
fn run_finding(
    code: FindingCode,
    provider: &str,
    run: Option<&Reconciliation>,
    headline: String,
    details: &str,
    now: DateTime<Utc>,
) -> HealthFinding {
    let details = match run.map(|run| format::ago(run.finished_at, now)) {
        Some(at) => format!("The reconciliation finished at {at}. {details}"),
        None => format!("No reconciliation has finished yet. {details}"),
    };
    let command = Step::Reconcile {
        since: run.map_or(Since::Hours(24), |run| Since::covering(run.since, now)),
        provider: provider.to_owned(),
        from_file: run.is_some_and(|run| run.from_file),
    };
    HealthFinding {
        provider: Some(provider.to_owned()),
        total: run.map_or(0, |run| {
            run.counts.log_messages.max(run.counts.ledger_messages)
        }),
        since: run.map(|run| run.since),
        ..HealthFinding::new(code, headline, details, command)
    }
}

/// No message that a result reports is newer than this. Runs overlap, so a later one may report the same messages.
fn newest_affected(code: FindingCode, run: &Reconciliation) -> DateTime<Utc> {
    if code == FindingCode::BrokenGuarantee {
        return run.contradicted_since.unwrap_or(run.finished_at);
    }
    run.discrepancy_period
        .map_or(run.finished_at, |(_, until)| until.min(run.finished_at))
}

fn is_overdue(last: &Reconciliation, now: DateTime<Utc>) -> bool {
    let age = now - last.finished_at;
    let allowed = last.every_seconds.unwrap_or_default();
    age > MIN_STALE && age.num_seconds().cast_unsigned() > allowed.saturating_mul(MISSED_RUNS)
}

fn failing_lookups(status: &EvidenceStatus) -> Option<HealthFinding> {
    let (provider, time) = (&status.provider, status.log_failing_for?);
    let headline = format!("The log of {provider} cannot be searched");
    let details = format!(
        "Lookups have been failing for {}. After `resolve_within`, the policy decides about notifications in doubt.",
        format::duration(time)
    );
    (time.as_secs_f64() >= OVERDUE_AFTER.as_seconds_f64()).then(|| HealthFinding {
        provider: Some(provider.clone()),
        ..HealthFinding::new(FindingCode::LookupsFailing, headline, details, Step::Check)
    })
}

fn unreliable_log(MissingControl { provider, since }: &MissingControl) -> HealthFinding {
    let headline = format!("The log of {provider} does not show messages that it accepted");
    let details = "Notifications in doubt cannot be proved unsent, so after `resolve_within` their policy decides. Likely causes: \
         the lookup reads another account, stream or domain; the provider changed its filter; the log lags by more than \
         `settle`; or it keeps records for less than `retention`.";
    let command = Step::SendTest {
        provider: provider.clone(),
    };
    HealthFinding {
        provider: Some(provider.clone()),
        since: Some(*since),
        ..HealthFinding::new(FindingCode::LogUnreliable, headline, details, command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nuncio_domain::evidence::reconciliation::{Limitation, LimitationReason};

    const NOW: DateTime<Utc> = DateTime::UNIX_EPOCH;

    fn run(minutes_ago: i64) -> Reconciliation {
        Reconciliation {
            finished_at: NOW - TimeDelta::minutes(minutes_ago),
            every_seconds: Some(600),
            ..Reconciliation::default()
        }
    }

    fn codes(is_continuous: bool, last: Option<&Reconciliation>) -> Vec<&'static str> {
        let history = ReconciliationHistory {
            is_continuous,
            running_since: Some(NOW - TimeDelta::minutes(16)),
            last,
            continuous: last,
            ..ReconciliationHistory::default()
        };
        codes_of(history)
    }

    fn codes_of(history: ReconciliationHistory<'_>) -> Vec<&'static str> {
        let findings = history.findings("a", NOW, |_| None);
        findings.iter().map(|it| it.code.as_str()).collect()
    }

    #[test]
    fn only_a_continuous_reconciliation_becomes_stale() {
        assert!(codes(true, Some(&run(30))).is_empty());
        assert_eq!(codes(true, Some(&run(31))), ["reconcile_stale"]);
        assert_eq!(codes(true, None), ["reconcile_stale"]);
        assert!(codes(false, Some(&run(9000))).is_empty());
        assert!(codes(false, None).is_empty());
    }

    #[test]
    fn the_first_run_is_not_overdue_before_a_process_has_had_time_for_it() {
        for running_since in [None, Some(NOW - MIN_STALE)] {
            let history = ReconciliationHistory {
                is_continuous: true,
                running_since,
                ..ReconciliationHistory::default()
            };
            assert!(codes_of(history).is_empty());
        }
    }

    #[test]
    fn recent_messages_do_not_make_a_continuous_reconciliation_incomplete() {
        let limited = |reason| Reconciliation {
            not_compared: vec![Limitation {
                reason,
                messages: 1,
                detail: String::new(),
            }],
            ..run(1)
        };
        assert!(codes(true, Some(&limited(LimitationReason::SettleTime))).is_empty());
        let failed = limited(LimitationReason::ListingFailed);
        assert_eq!(codes(true, Some(&failed)), ["reconcile_incomplete"]);
        assert!(codes(false, Some(&failed)).is_empty());
    }

    #[test]
    fn a_manual_run_does_not_hide_that_continuous_runs_have_stopped() {
        let (manual, continuous) = (run(1), run(31));
        let history = ReconciliationHistory {
            is_continuous: true,
            last: Some(&manual),
            continuous: Some(&continuous),
            ..ReconciliationHistory::default()
        };
        assert_eq!(codes_of(history), ["reconcile_stale"]);
    }

    #[test]
    fn discrepancies_are_reported_for_a_day() {
        for (minutes_ago, expected) in [(1439, &["log_discrepancies"][..]), (1440, &[])] {
            let mut last = run(minutes_ago);
            last.counts.only_in_log = 3;
            assert_eq!(codes(false, Some(&last)), expected);
        }
    }
}
