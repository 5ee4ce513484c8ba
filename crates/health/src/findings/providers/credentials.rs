//! Findings about a provider's account that the test of its credentials reveals.

use crate::findings::definition::define;
use crate::findings::urgency::Urgency;
use crate::findings::{HealthFinding, Subject};
use crate::status::StatusSnapshot;
use crate::status::health::HealthData;
use crate::step::Step;
use nuncio_config::ConfiguredNames;
use nuncio_domain::health::FindingCode;
use nuncio_ledger::doubt::evidence::EvidenceStatus;

pub(in crate::findings) const SUBJECT: Subject = Subject {
    definitions: &[
        define(
            FindingCode::CredentialsRejected,
            Urgency::Warning,
            "Credentials are rejected",
            "runbook.md#task-rotate-a-key",
        )
        .alert("NuncioCredentialsRejected", 5)
        .remedy("Replace the token or key of {provider}, and restart the workers."),
        define(
            FindingCode::AccountRestricted,
            Urgency::Warning,
            "An account is restricted",
            "runbook.md#task-most-messages-are-refused",
        )
        .acknowledgeable()
        .alert("NuncioAccountRestricted", 5)
        .remedy("Ask {provider} to lift the restriction of your account, or acknowledge it if it is intended."),
    ],
    evaluate,
};

fn evaluate(status: &StatusSnapshot, _: &ConfiguredNames) -> Vec<HealthFinding> {
    let mut all = Vec::new();
    for evidence in &status.health.evidence {
        all.extend(rejected_credentials(evidence));
        all.extend(restricted_account(evidence, &status.health));
    }
    all
}

fn rejected_credentials(status: &EvidenceStatus) -> Option<HealthFinding> {
    let (provider, since) = (&status.provider, status.credentials_rejected_since?);
    let headline = format!("{provider} rejects its credentials");
    let details = "It has accepted no message for an hour, and failed two tests. It cannot send when it is needed: replace its key.";
    Some(HealthFinding {
        provider: Some(provider.clone()),
        since: Some(since),
        ..HealthFinding::new(
            FindingCode::CredentialsRejected,
            headline,
            details,
            Step::Check,
        )
    })
}

/// An acknowledgement lasts until the restriction changes, since staging may use a sandbox.
fn restricted_account(status: &EvidenceStatus, health: &HealthData) -> Option<HealthFinding> {
    let (provider, (why, since)) = (&status.provider, status.restriction.as_ref()?);
    let code = FindingCode::AccountRestricted;
    let headline = format!("The account of {provider} is restricted");
    let details = format!("It reaches no customer, because {why}.");
    (health.acknowledged_at(code, None, Some(provider)) < Some(*since)).then(|| HealthFinding {
        provider: Some(provider.clone()),
        since: Some(*since),
        ..HealthFinding::new(code, headline, details, Step::Check)
    })
}
