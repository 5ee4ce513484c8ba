//! Findings about receipts that no longer arrive.

use chrono::{DateTime, Utc};

use super::rates::by_rule;
use crate::findings::definition::{Input, define};
use crate::findings::finding::age;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::status::health::HealthData;
use nuncio_config::ConfiguredNames;
use nuncio_domain::evidence::capability::ReceiptSupport;
use nuncio_domain::health::FindingCode;
use nuncio_ledger::doubt::evidence::EvidenceStatus;
use nuncio_output::format::{self, number};
use nuncio_output::plural;

pub(super) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::ReceiptsRejected,
            Urgency::Warning,
            "Receipts are rejected",
            "runbook.md#task-receipts-are-missing",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioReceiptsRejected", 5)
        .remedy("Give nuncio the receipt secret and URL that are set at {provider}, and restart it."),
        define(
            FindingCode::LostCallbacks,
            Urgency::Warning,
            "Callbacks use an old provider name",
            "runbook.md#task-rename-a-channel-or-provider",
        )
        .acknowledgeable()
        .alert("NuncioReceiptsRejected", 5)
        .remedy("Change the callback URLs of {provider} to its new name, or restore the old name, and then import its opt-outs."),
        define(
            FindingCode::ReceiptsStopped,
            Urgency::Warning,
            "Receipts are missing",
            "runbook.md#task-receipts-were-lost",
        )
        .reads(&[Input::Statistics])
        .acknowledgeable()
        .alert("NuncioReceiptsStopped", 5)
        .remedy("Correct the receipt URL in the settings of {provider}, or the proxy in front of nuncio."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, names: &ConfiguredNames) -> Vec<HealthFinding> {
    let Some(now) = status.health.now else {
        return Vec::new();
    };
    let health = &status.health;
    let mut all = by_rule(status, names, now);
    all.retain(|it| it.code == FindingCode::ReceiptsStopped);
    let expected = health
        .evidence
        .iter()
        .filter(|it| posts_receipts(names, &it.provider));
    all.extend(expected.filter_map(|it| missing_receipts(it, health, now)));
    all.extend(lost_callbacks(health, now));
    add_rests(&mut all, health, now);
    all
}

/// A warning even if receipts are rejected, because anyone can cause rejections.
pub(crate) fn missing_receipts(
    status: &EvidenceStatus,
    health: &HealthData,
    now: DateTime<Utc>,
) -> Option<HealthFinding> {
    let provider = &status.provider;
    let own = Vec::from_iter(
        health
            .cohorts
            .iter()
            .filter(|one| one.provider == *provider),
    );
    let acknowledged_at = |code| health.acknowledged_at(code, None, Some(provider));
    let (code, missing) = status.receipts.evaluate(&own, now, acknowledged_at)?;
    let (headline, cause) = match code == FindingCode::ReceiptsRejected {
        true => (
            format!("Receipts from {provider} are rejected"),
            format!(
                "{} requests failed authentication: compare the secret and the URL with the provider's settings.",
                number(status.receipts.rejected)
            ),
        ),
        false if !status.receipts.has_worked => (
            format!("No receipts arrive from {provider}"),
            "They are configured: check the URL in the provider's settings, and the proxy in front of nuncio.".to_owned(),
        ),
        false => (
            format!("Receipts from {provider} have stopped"),
            "They arrived on earlier days.".to_owned(),
        ),
    };
    let details = format!(
        "{} messages sent since {} have no receipt. {cause} Failed deliveries and opt-outs go unnoticed.",
        number(missing.count),
        format::since(missing.since, now)
    );
    let command = format!(
        "nuncio reconcile --full --since {} --provider {provider}",
        age(missing.since, now)
    );
    Some(HealthFinding {
        provider: Some(provider.clone()),
        count: missing.count,
        total: missing.count,
        since: Some(missing.since),
        ..HealthFinding::new(code, [headline, details, command])
    })
}

/// Also reported once the name is configured again, because the opt-outs among them are still missing.
pub(crate) fn lost_callbacks(health: &HealthData, now: DateTime<Utc>) -> Vec<HealthFinding> {
    let code = FindingCode::LostCallbacks;
    let mut findings = Vec::new();
    for lost in &health.lost_callbacks {
        if Some(lost.last_at) <= health.acknowledged_at(code, None, Some(&lost.provider)) {
            continue;
        }
        let (name, count) = (format::name(&lost.provider), lost.count.unsigned_abs());
        let text = [
            format!("{} for {name} lost", plural(lost.count, "callback")),
            format!(
                "Requests to /receipts/{name} got 404, most recently at {}, because no provider had that name. They may \
                 include STOP replies. Restore the name or change the URL at the provider, and then import its opt-outs.",
                format::ago(lost.last_at, now)
            ),
            "nuncio check".to_owned(),
        ];
        findings.push(HealthFinding {
            provider: Some(lost.provider.clone()),
            count,
            total: count,
            ..HealthFinding::new(code, text)
        });
    }
    findings
}

/// Reports each rest as `receipts_stopped`, as part of the provider's finding if it has one already.
pub(crate) fn add_rests(all: &mut Vec<HealthFinding>, health: &HealthData, now: DateTime<Utc>) {
    let code = FindingCode::ReceiptsStopped;
    for rest in &health.timer_rests {
        let (provider, spare) = (&rest.provider, &rest.spare);
        let effect = format!(
            "No receipt has come from {provider} or {spare} since {}, not even for {} resends. `resend.undelivered_after` rests until the next one.",
            format::since(rest.since, now),
            number(rest.count)
        );
        let is_own =
            |it: &&mut HealthFinding| it.code == code && it.provider.as_ref() == Some(provider);
        if let Some(finding) = all.iter_mut().find(is_own) {
            finding.details = finding.details.clone().then(format!(" {effect}"));
        } else if health.acknowledged_at(code, None, Some(provider)) < Some(rest.since) {
            let text = [
                format!("Receipts from {provider} have stopped"),
                format!("{effect} Check the proxy in front of nuncio."),
                "nuncio check".to_owned(),
            ];
            all.push(HealthFinding {
                provider: Some(provider.clone()),
                count: rest.count,
                total: rest.count,
                since: Some(rest.since),
                ..HealthFinding::new(code, text)
            });
        }
    }
}

pub(super) fn posts_receipts(names: &ConfiguredNames, provider: &str) -> bool {
    names
        .capability_of(provider)
        .is_none_or(|of| of.receipts != ReceiptSupport::None)
}
