//! Findings about providers' logs: those that cannot be searched, and those that differ from the ledger.

use chrono::{DateTime, Utc};

use crate::findings::definition::define;
use crate::findings::finding::age;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::{OVERDUE_AFTER, StatusSnapshot};
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::reconciliation::Reconciliation;
use nuncio_domain::health::{FindingCode, runs};
use nuncio_ledger::doubt::evidence::EvidenceStatus;
use nuncio_ledger::doubt::log_controls::MissingControl;
use nuncio_output::format::{self, number};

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
        let history = health.history_of(names, provider, running_since);
        for (code, run) in history.evaluate(now) {
            let acknowledged_at = health.acknowledged_at(code, None, Some(provider));
            if run.is_none_or(|run| Some(runs::newest_affected(code, run)) > acknowledged_at) {
                all.push(reconciliation(code, provider, run, now));
            }
        }
    }
    all
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "a reconciliation yields four codes"
)]
fn reconciliation(
    code: FindingCode,
    provider: &str,
    run: Option<&Reconciliation>,
    now: DateTime<Utc>,
) -> HealthFinding {
    let counts = run.map(|run| run.counts).unwrap_or_default();
    let last_run = run.map_or_else(
        || "No reconciliation has finished yet".to_owned(),
        |run| {
            format!(
                "The reconciliation finished at {}",
                format::ago(run.finished_at, now)
            )
        },
    );
    let (count, headline, details) = match code {
        FindingCode::BrokenGuarantee => (
            counts.contradicted,
            format!(
                "{} recorded as not sent, but sent by {provider}",
                number(counts.contradicted)
            ),
            "They are in the provider's log, so a retry or a resend may have duplicated them."
                .to_owned(),
        ),
        FindingCode::LogDiscrepancies => {
            let count = counts.discrepancies() - counts.contradicted;
            let [only_in_log, copies, missing, segments] = [
                counts.only_in_log,
                counts.uncounted_copies,
                counts.missing,
                counts.extra_segments,
            ]
            .map(number);
            (
                count,
                format!("{} unexplained in the log of {provider}", number(count)),
                format!(
                    "Only in the log: {only_in_log}. Uncounted copies: {copies}. Sent, but not in the log: {missing}. With more segments: {segments}."
                ),
            )
        }
        FindingCode::ReconcileIncomplete => {
            let limitation = run.and_then(runs::limitation);
            (
                limitation.map_or(0, |one| one.messages),
                format!("Reconciliation of {provider} is incomplete"),
                limitation.map(|one| one.detail.clone()).unwrap_or_default(),
            )
        }
        _ => (
            0,
            format!("Reconciliation of {provider} is overdue"),
            "It needs a process with the role `resolver`.".to_owned(),
        ),
    };
    let since = run.map(|run| run.since);
    let period = since.map_or_else(|| "24h".to_owned(), |since| age(since, now));
    let mut command = format!("nuncio reconcile --full --since {period} --provider {provider}");
    if run.is_some_and(|run| run.from_file) {
        command += " --file FILE";
    }
    let text = [headline, format!("{last_run}. {details}"), command];
    HealthFinding {
        provider: Some(provider.to_owned()),
        count,
        total: counts.log_messages.max(counts.ledger_messages),
        since,
        ..HealthFinding::new(code, text)
    }
}

pub(crate) fn failing_lookups(status: &EvidenceStatus) -> Option<HealthFinding> {
    let (provider, time) = (&status.provider, status.log_failing_for?);
    let text = [
        format!("The log of {provider} cannot be searched"),
        format!(
            "Lookups have been failing for {}. After `resolve_within`, the policy decides about notifications in doubt.",
            format::duration(time)
        ),
        "nuncio check".to_owned(),
    ];
    (time.as_secs_f64() >= OVERDUE_AFTER.as_seconds_f64()).then(|| HealthFinding {
        provider: Some(provider.clone()),
        ..HealthFinding::new(FindingCode::LookupsFailing, text)
    })
}

pub(crate) fn unreliable_log(MissingControl { provider, since }: &MissingControl) -> HealthFinding {
    let text = [
        format!("The log of {provider} does not show messages that it accepted"),
        "Notifications in doubt cannot be proved unsent, so after `resolve_within` their policy decides. Likely causes: \
         the lookup reads another account, stream or domain; the provider changed its filter; the log lags by more than \
         `settle`; or it keeps records for less than `retention`."
            .to_owned(),
        format!("nuncio check --provider {provider} --send-to ADDRESS"),
    ];
    HealthFinding {
        provider: Some(provider.clone()),
        since: Some(*since),
        ..HealthFinding::new(FindingCode::LogUnreliable, text)
    }
}
