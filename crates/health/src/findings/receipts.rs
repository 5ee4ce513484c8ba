//! Findings about receipts, logs and credentials that no longer work.

use chrono::{DateTime, Utc};

use super::OVERDUE_AFTER;
use super::findings::{HealthFinding, age};
use super::health::HealthData;
use nuncio_domain::health::FindingCode;
use nuncio_ledger::doubt::evidence::EvidenceStatus;
use nuncio_ledger::doubt::log_controls::MissingControl;
use nuncio_output::format::{self, number};
use nuncio_output::plural;

/// A warning even if receipts are rejected, because anyone can cause rejections.
pub(super) fn missing_receipts(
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
pub(super) fn lost_callbacks(health: &HealthData, now: DateTime<Utc>) -> Vec<HealthFinding> {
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

pub(super) fn failing_lookups(status: &EvidenceStatus) -> Option<HealthFinding> {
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

pub(super) fn rejected_credentials(status: &EvidenceStatus) -> Option<HealthFinding> {
    let (provider, since) = (&status.provider, status.credentials_rejected_since?);
    let text = [
        format!("{provider} rejects its credentials"),
        "It has accepted no message for an hour, and failed two tests. It cannot send when it is needed: replace its key.".to_owned(),
        "nuncio check".to_owned(),
    ];
    Some(HealthFinding {
        provider: Some(provider.clone()),
        since: Some(since),
        ..HealthFinding::new(FindingCode::CredentialsRejected, text)
    })
}

/// An acknowledgement lasts until the restriction changes, since staging may use a sandbox.
pub(super) fn restricted_account(
    status: &EvidenceStatus,
    health: &HealthData,
) -> Option<HealthFinding> {
    let (provider, (why, since)) = (&status.provider, status.restriction.as_ref()?);
    let code = FindingCode::AccountRestricted;
    let text = [
        format!("The account of {provider} is restricted"),
        format!("It reaches no customer, because {why}."),
        "nuncio check".to_owned(),
    ];
    (health.acknowledged_at(code, None, Some(provider)) < Some(*since)).then(|| HealthFinding {
        provider: Some(provider.clone()),
        since: Some(*since),
        ..HealthFinding::new(code, text)
    })
}

pub(super) fn unreliable_log(MissingControl { provider, since }: &MissingControl) -> HealthFinding {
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
